//! Connections to other nodes: to the first address that answers, with TLS or without; and from them, for a receiver that
//! listens.

mod list;
mod search;

use std::collections::HashMap;
use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use netchan_proto::Side;

use crate::driver::connect::first_connected;
use crate::driver::lan::with_scopes;
use crate::driver::silence::Sign;
use crate::driver::tls::Security;
use crate::driver::{Accepted, BoxFuture, Connected, Keepalive, NodeRuntime, Runtime, TaskHandle};
use crate::machine::DisconnectReason;
use crate::reply::{ReplyFuture, ReplySender, oneshot};
use crate::sync::Mutex;
use crate::target::Remote;
use crate::wake::lock;

type Addresses = io::Result<Vec<SocketAddr>>;
type Waiting = Vec<ReplySender<Addresses>>;

/// Look-ups of names that are under way: their tasks, and who waits for each. The system's cannot be cancelled and keep a thread, so
/// there is only one for each name, also if those who waited have given up.
#[derive(Debug)]
pub(super) struct LookUps<Task>(Mutex<HashMap<Remote, (Task, Waiting)>>);

impl<Task> Default for LookUps<Task> {
    fn default() -> LookUps<Task> {
        LookUps(Mutex::default())
    }
}

impl<Task: TaskHandle> LookUps<Task> {
    /// Waits for a look-up, which `begin` starts if it is not under way. One whose task has ended still has an entry if no thread could
    /// be started for it, or if it has panicked: the next one is for those who waited too.
    fn wait(&self, remote: &Remote, begin: impl FnOnce() -> Task) -> ReplyFuture<Addresses> {
        let (sender, reply) = oneshot();
        let mut all = lock(&self.0);
        let (task, mut waiting) = match all.remove(remote) {
            Some((task, waiting)) if !task.is_finished() => (task, waiting),
            ended => (begin(), ended.map_or_else(Waiting::new, |(_, waiting)| waiting)),
        };
        waiting.retain(ReplySender::is_awaited);
        waiting.push(sender);
        all.insert(remote.clone(), (task, waiting));
        reply
    }

    fn finish(&self, remote: &Remote, found: &Addresses) {
        let done = lock(&self.0).remove(remote);
        for waiting in done.into_iter().flat_map(|(_, waiting)| waiting) {
            waiting.send(match found {
                Ok(addresses) => Ok(addresses.clone()),
                Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
            });
        }
    }
}

impl<Rt: Runtime> NodeRuntime<Rt> {
    /// The addresses of a node. The future does not keep this one open.
    pub(super) fn resolve(&self, remote: Remote) -> impl Future<Output = Addresses> + Send + use<Rt> {
        let address = remote.host.parse().map(|ip: IpAddr| SocketAddr::new(ip, remote.port));
        let look_ups = Arc::downgrade(&self.look_ups);
        let found = address.is_err().then(|| {
            self.look_ups.wait(&remote.clone(), || {
                Rt::spawn(Box::pin(async move {
                    let found = Rt::resolve(remote.clone()).await;
                    if let Some(look_ups) = look_ups.upgrade() {
                        look_ups.finish(&remote, &found);
                    }
                }))
            })
        });
        async move {
            match found {
                Some(found) => found.await.map_err(io::Error::other)?,
                None => Ok(address.into_iter().collect()),
            }
        }
    }

    /// Connects to a node by its name or address.
    pub(super) async fn dial(
        self: &Arc<Self>,
        remote: Remote,
    ) -> Result<Connected<Rt::Stream>, DisconnectReason> {
        let addresses = self.in_time(self.resolve(remote.clone())).await?;
        self.dial_any(Some(remote), addresses).await
    }

    /// Connects to the first of the addresses of a member of the cluster.
    pub(super) async fn dial_member(
        self: Arc<Self>,
        addresses: Vec<SocketAddr>,
    ) -> Result<Connected<Rt::Stream>, DisconnectReason> {
        let member = addresses.first().map(ToString::to_string).unwrap_or_default();
        self.dial_any(None, addresses).await.map_err(|lost| match lost {
            DisconnectReason::Io(error) => {
                DisconnectReason::Io(format!("{member} has the channel and cannot be reached: {error}"))
            }
            lost => lost,
        })
    }

    /// Each step has a time limit of its own, since each takes a round trip.
    pub(super) async fn dial_any(
        self: &Arc<Self>,
        remote: Option<Remote>,
        addresses: Vec<SocketAddr>,
    ) -> Result<Connected<Rt::Stream>, DisconnectReason> {
        let keepalive = self.settings.keepalive;
        let connect = |address| -> BoxFuture<io::Result<(Rt::Stream, SocketAddr)>> {
            let connecting = Rt::connect(address, keepalive);
            Box::pin(async move { Ok((connecting.await?, address)) })
        };
        let addresses = addresses.into_iter().flat_map(with_scopes).collect();
        let (mut stream, address) =
            self.in_time(first_connected(addresses, connect, self.runtime().timer())).await?;
        Sign::Accepted.give();
        if !self.tls().is_wanted(address.ip()) {
            return Ok(Connected { address: address.into(), ..Connected::new(stream, Side::Dialler) });
        }
        let remote =
            &remote.unwrap_or_else(|| Remote { host: address.ip().to_string(), port: address.port() });
        let security = Security::Tls(self.in_time(self.tls().dial::<Rt>(&mut stream, remote)).await?);
        Ok(Connected { security, address: address.into(), ..Connected::new(stream, Side::Dialler) })
    }

    /// The next connection of a node that calls this one, on a listener of the program.
    pub(crate) async fn accept_one(
        self: Arc<Self>,
        listener: Arc<Rt::Listener>,
    ) -> Result<Connected<Rt::Stream>, DisconnectReason> {
        let runtime = Arc::clone(&self);
        let accepting = Rt::spawn_blocking(move || runtime.tls().accepting()).await.flatten();
        let accepting = accepting.map_err(|error| DisconnectReason::Final(error.to_string()))?;
        let Accepted { stream, address } = Rt::accept(&listener, Keepalive::default()).await?;
        let security = Security::Undecided(accepting, self.caller(address));
        Ok(Connected { security, ..Connected::new(stream, Side::Listener) })
    }
}

#[cfg(test)]
mod tests {
    use std::pin::{Pin, pin};
    use std::task::{Context, Poll, Waker};

    use super::*;

    struct Task {
        has_ended: bool,
    }

    impl Future for Task {
        type Output = ();

        fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<()> {
            Poll::Pending
        }
    }

    impl TaskHandle for Task {
        fn is_finished(&self) -> bool {
            self.has_ended
        }

        fn end(self) -> BoxFuture<()> {
            Box::pin(self)
        }
    }

    #[test]
    fn a_name_is_looked_up_again_if_the_task_has_ended_without_an_answer() {
        let look_ups = LookUps::default();
        let remote = Remote { host: "build7".into(), port: 4747 };
        let waiting = [true, false].map(|has_ended| look_ups.wait(&remote, || Task { has_ended }));
        look_ups.finish(&remote, &Ok(Vec::new()));
        assert!(waiting.iter().all(ReplyFuture::is_ready));
        assert!(lock(&look_ups.0).is_empty());
    }

    #[test]
    fn a_name_is_looked_up_once_at_a_time_whoever_waits() {
        let (look_ups, mut begun) = (LookUps::default(), 0);
        let remote = Remote { host: "build7".into(), port: 4747 };
        let mut begin = || {
            begun += 1;
            Task { has_ended: false }
        };
        let mut wait = || look_ups.wait(&remote, &mut begin);
        (0..1000).for_each(|_| drop(wait()));
        let waiting = [wait(), wait()];
        assert_eq!(lock(&look_ups.0)[&remote].1.len(), 2, "the others have given up");
        look_ups.finish(&remote, &Ok(vec![([10, 0, 0, 7], 4747).into()]));
        for waiting in waiting {
            let found = pin!(waiting).poll(&mut Context::from_waker(Waker::noop()));
            assert!(matches!(found, Poll::Ready(Ok(Ok(found))) if found.len() == 1));
        }
        drop(wait());
        assert_eq!(begun, 2);
    }
}
