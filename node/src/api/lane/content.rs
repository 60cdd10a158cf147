//! Gives a new copy the content of its source, so that it can be received as values (NC-VAL-024).

use std::future::poll_fn;
use std::task::{Poll, ready};

use netchan_proto::{Content, LogId};

use super::has_records;
use crate::api::sender::Sender;
use crate::api::{Handles, PatternReceiver, Receiver, SenderBuilder};
use crate::client::payloads::Payloads;
use crate::client::receiver::Wanted;
use crate::driver::Runtime;
use crate::error::{Error, ErrorKind};

/// Returns the content of the log that `receiver` has begun to read.
pub async fn content_of<Rt: Runtime>(receiver: &mut Receiver<Rt>) -> Result<Option<Content>, Error> {
    Ok(receiver.payloads().await?.into_content())
}

/// Returns the content of a `log` that `receiver` is reading. A log that was empty when it was opened may have got one since, so
/// `common` has to tell then.
pub async fn content_in<Rt: Handles>(
    receiver: &mut PatternReceiver<Rt>,
    log: LogId,
    common: impl Future<Output = Result<Option<Content>, Error>>,
) -> Result<Option<Content>, Error> {
    match receiver.payloads_of(log) {
        None | Some(Payloads::Undecided) => common.await,
        Some(payloads) => Ok(payloads.into_content()),
    }
}

/// Returns the content of all `logs`, if they have the same. The receiver must not follow, since its end says that all were opened.
pub async fn common_content<Rt: Handles>(mut logs: PatternReceiver<Rt>) -> Option<Content> {
    poll_fn(|cx| {
        loop {
            // The copy's own receiver reports the nodes and logs that cannot be read.
            let polled = logs.poll_recv(cx).map(drop);
            let payloads = logs.payloads();
            // No further log can turn bytes into values, so a node that is down does not delay that answer.
            if logs.is_closed() || payloads == Payloads::Bytes {
                return Poll::Ready(payloads.into_content());
            }
            ready!(polled);
        }
    })
    .await
}

/// Declares the `content` for the channel of `sender`, unless that has one or has had records. `to` names the same channel.
///
/// Call it before the first record is sent, because only an empty channel accepts a content. It takes a second sender, since a
/// refusal would end the first.
pub async fn declare<Rt: Runtime>(
    sender: &Sender,
    to: SenderBuilder<Rt>,
    content: impl Future<Output = Result<Option<Content>, Error>>,
) -> Result<(), Error> {
    // A token that may not read cannot check this, and tries to declare in any case.
    if has_records(sender).await.unwrap_or(false) {
        return Ok(());
    }
    let Some(content) = content.await? else { return Ok(()) };
    let declared = async {
        let sender = to.create(false).sending(Wanted { content, trust: false }).opened().await?;
        match sender.publisher() {
            // Another node has stored the content once it has answered.
            Some(publisher) => publisher.producer().await.map(drop),
            None => Ok(()),
        }
    };
    // The channel's rules decide which of the records it takes.
    declared.await.or_else(|error| if error.kind() == ErrorKind::Content { Ok(()) } else { Err(error) })
}
