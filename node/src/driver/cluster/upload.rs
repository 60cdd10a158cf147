//! Takes a long message to a member, over a connection.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use netchan_proto::limits::{LONG_MESSAGE_TIME, MAX_MEMBER_MESSAGE};
use netchan_proto::wire::Request;

use crate::client::request::PendingRequest;
use crate::core::cluster::{Cluster, Upload};
use crate::driver::client_driver::drive;
use crate::driver::{Connector, NodeRuntime, Runtime, Timer};
use crate::error::{Error, ErrorKind};

/// Sends all parts, and tells the cluster how that went. Gives up as soon as the member is gone.
pub(super) async fn upload<Rt: Runtime>(runtime: Arc<NodeRuntime<Rt>>, cluster: Cluster, upload: Upload) {
    let mut timer = runtime.runtime().timer();
    let until = timer.now().plus(LONG_MESSAGE_TIME);
    let mut sending = pin!(send_parts(runtime, &upload));
    let result = poll_fn(|cx| {
        if let Poll::Ready(gone) = cluster.poll(cx, |members| upload.check(members).err()) {
            return Poll::Ready(Err(gone));
        }
        let late = || {
            Error::new(
                ErrorKind::Unreachable,
                format!("the message could not be sent within {LONG_MESSAGE_TIME:?}"),
            )
        };
        match sending.as_mut().poll(cx) {
            Poll::Pending => timer.poll(Some(until), cx).map(|()| Err(late())),
            done => done.map_err(explained),
        }
    });
    cluster.uploaded(&upload, result.await);
}

async fn send_parts<Rt: Runtime>(runtime: Arc<NodeRuntime<Rt>>, upload: &Upload) -> Result<(), Error> {
    let mut parts = upload.parts.iter().cloned().map(Request::MessagePart);
    let Some((first, address)) = parts.next().zip(upload.addresses.first()) else {
        return Err(Error::new(ErrorKind::Unreachable, "its address is not known yet"));
    };
    let request = PendingRequest::new(&runtime.node(), first, address.to_string()).followed_by(parts);
    let (dialler, addresses) = (Arc::clone(&runtime), upload.addresses.clone());
    let connector: Connector<Rt::Stream> = Box::new(move || {
        let (runtime, addresses) = (Arc::clone(&dialler), addresses.clone());
        Box::pin(async move { runtime.dial_any(None, addresses).await })
    });
    drive(runtime, request, connector, PendingRequest::take_replies).await.map(drop)
}

fn explained(error: Error) -> Error {
    let (kind, need) = match error.kind() {
        ErrorKind::Busy => return error,
        ErrorKind::Unsupported => (ErrorKind::Unsupported, "a later release of netchan on the member"),
        _ => (ErrorKind::Unreachable, "a connection to the member"),
    };
    Error::new(
        kind,
        format!("a message of more than {MAX_MEMBER_MESSAGE} bytes needs {need}, and was not sent: {error}"),
    )
}
