//! The listeners of a node: on the socket in its data directory, and on its port.
//!
//! A node listens on its port once it holds its data directory, or on request beside the holder. A holder that has the port only because it
//! was free gives it up for a program that was told to listen there (FREE_PORT in spec/37-relays.md).

use std::future::poll_fn;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::Path;
use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::{Duration, SystemTime};

use netchan_proto::wire::Request;

use super::{Stage, repeat, was_shut_down};
use crate::core::config::{is_reachable, may_listen};
use crate::core::location;
use crate::core::spare_port::ANY_PORT;
use crate::driver::cluster::listen_for_both;
use crate::driver::waiting::{pause, within};
use crate::driver::{NodeRuntime, Runtime};
use crate::error::{Error, ErrorKind};
use crate::wake::lock;

/// Pause after a failed accept, for instance because the process has no free file descriptor.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How often to ask the holder of the data directory for its port, and how long it may take to answer and to close it.
const PORT_ASK_INTERVAL: Duration = Duration::from_secs(10);
const PORT_ASK_TIME: Duration = Duration::from_secs(1);
const PORT_PAUSE: Duration = Duration::from_millis(20);
/// How often a node that lacks its port looks whether that is free.
const PORT_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A listener, and whether its connections prove the peer's identity.
pub(super) type TrustedListener<Rt> = (<Rt as Runtime>::Listener, bool);

impl<Rt: Runtime> NodeRuntime<Rt> {
    /// See [`Node::hold`](crate::Node::hold).
    pub(crate) async fn hold(self: &Arc<Self>) -> Result<bool, Error> {
        if self.stage() != Stage::Running {
            return Err(was_shut_down());
        }
        match self.find().await {
            // The node with the bucket may come back. For a standby, no program is left that it could succeed.
            Err(error) if error.kind() == ErrorKind::NeedsBucket && !self.settings.standby => {}
            found => drop(found?),
        }
        if self.directory.custody(|custody| custody.has_directory()) {
            return self.wait_for_role().await.map(|()| true);
        }
        if self.settings.standby {
            self.stand_by().await?;
        }
        if self.settings.role().may_relay()
            && !self.listens_beside_the_holder().await?
            && let Some(port) = self.port_to_ask_for()
            && self.ask_holder(port).await
        {
            self.listens_beside_the_holder().await?;
        }
        Ok(false)
    }

    /// Becomes the standby of the data directory, unless there is one.
    async fn stand_by(self: &Arc<Self>) -> Result<(), Error> {
        let standby = self.node().standby().clone();
        if Rt::spawn_blocking(move || standby.is_waiting()).await? {
            return Ok(());
        }
        // This comes first: a borrower that has returned the directory cannot be asked, and would keep a port that needs no token.
        if !self.tokens.get().0.is_empty() {
            self.ask_holder(ANY_PORT).await;
        }
        let runtime = Arc::clone(self);
        Rt::spawn_blocking(move || runtime.claim_directory()).await
    }

    /// The port of the settings, if it is time to ask the holder of the data directory for it. That may have taken it because it was free.
    fn port_to_ask_for(&self) -> Option<u16> {
        let address = self.settings.listen.as_ref().filter(|_| self.settings.must_listen)?;
        let (port, now) = (address.rsplit_once(':')?.1.parse().ok()?, self.now());
        // It asks again, because another program may hold the directory by now.
        let mut asked_at = lock(&self.port_asked_at);
        if asked_at.is_some_and(|at| now.since(at) < PORT_ASK_INTERVAL) {
            return None;
        }
        *asked_at = Some(now);
        Some(port)
    }

    /// Asks the holder of the data directory to close `port`, and gives it time for that. Returns whether it has agreed.
    async fn ask_holder(self: &Arc<Self>, port: u16) -> bool {
        let asking = Arc::clone(self).request(Request::FreePort(port), None);
        let asking = async { asking.await.map_err(io::Error::other) };
        let has_agreed = within(&mut self.runtime.timer(), PORT_ASK_TIME, asking).await.is_ok();
        if has_agreed {
            self.pause(PORT_PAUSE).await;
        }
        has_agreed
    }

    pub(super) async fn listens_beside_the_holder(self: &Arc<Self>) -> Result<bool, Error> {
        let runtime = Arc::clone(self);
        Rt::spawn_blocking(move || runtime.listen_beside_the_holder()).await?
    }

    /// Listens if [`hold`](Self::hold) has found the port in use, and it is free now. In a deploy, the old version has it at first. Blocks.
    pub(super) fn retry_port(self: &Arc<Self>) -> Result<(), Error> {
        let has_asked = lock(&self.port_asked_at).is_some();
        if has_asked { self.listen_beside_the_holder().map(drop) } else { Ok(()) }
    }

    /// Listens on the configured address while another program holds the data directory. Blocks. `false`: the port is in use.
    fn listen_beside_the_holder(self: &Arc<Self>) -> Result<bool, Error> {
        let _turn = lock(&self.directory.turn);
        let Some(address) = self.settings.listen.as_ref().filter(|_| self.local_addr().is_none()) else {
            return Ok(true);
        };
        if self.directory.custody(|custody| custody.has_directory()) || self.is_closing() {
            return Ok(true);
        }
        match self.bind(address)? {
            Ok(listener) => {
                self.accept((listener, false));
                self.join_cluster(&self.node())?;
            }
            // Most likely the holder itself listens there.
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Ok(false),
            Err(error) => return Err(cannot_listen(address, &error)),
        }
        Ok(true)
    }

    /// Listens on the socket in the data directory, whose lock is held, and on the configured address. Blocks.
    pub(super) fn listeners(&self, dir: &Path) -> Result<Vec<TrustedListener<Rt>>, Error> {
        let socket = match Rt::listen_unix(&dir.join(location::SOCKET_NAME)) {
            // Each program opens a read-only directory itself.
            Err(error) if error.kind() == io::ErrorKind::ReadOnlyFilesystem => None,
            Err(error) => {
                let what = format!("cannot listen on the socket in {}: {error}", dir.display());
                return Err(Error::new(ErrorKind::Io, what));
            }
            Ok(socket) => socket,
        };
        Ok(socket.map(|listener| (listener, true)).into_iter().chain(self.port_listener()?).collect())
    }

    /// Listens on the configured address as a member without channels, and joins. Blocks.
    pub(super) fn listen_without_directory(self: &Arc<Self>) -> Result<(), Error> {
        let listener = self.port_listener()?;
        self.join_cluster(&self.node())?;
        listener.into_iter().for_each(|listener| self.accept(listener));
        Ok(())
    }

    /// Listens on the configured address, unless this node does so already, or need not and cannot. Blocks.
    fn port_listener(&self) -> Result<Option<TrustedListener<Rt>>, Error> {
        // A node that takes the directory during its shutdown only stores its last records.
        let is_needed = self.local_addr().is_none() && self.stage() == Stage::Running;
        let Some(address) = self.settings.listen.as_ref().filter(|_| is_needed) else {
            return Ok(None);
        };
        let bound = self.bind(address);
        if matches!(&bound, Ok(Err(error)) if error.kind() == io::ErrorKind::AddrInUse)
            && self.directory.custody(|custody| custody.is_standing_by())
        {
            // The program that has returned the directory may have the port, and passes its connections on to this node.
            if self.settings.must_listen {
                tracing::warn!(
                    address,
                    "another program has the port; this node listens there once it is free"
                );
            }
            return Ok(None);
        }
        match bound.and_then(|bound| bound.map_err(|error| cannot_listen(address, &error))) {
            Ok(listener) => Ok(Some((listener, false))),
            Err(error) if self.settings.must_listen || error.kind() == ErrorKind::Config => Err(error),
            Err(error) => {
                tracing::info!(%error, "nobody can call this node");
                Ok(None)
            }
        }
    }

    /// Listens on the configured address as soon as that is free, if this node does not listen yet.
    pub(super) fn listen_when_free(self: &Arc<Self>) {
        let Some(address) = self.settings.listen.clone().filter(|_| self.local_addr().is_none()) else {
            return;
        };
        self.spawn_until_shutdown(retry(Arc::downgrade(self), move |runtime| {
            let Ok(Ok(listener)) = runtime.bind(&address) else { return false };
            runtime.accept((listener, false));
            let node = runtime.node();
            // A node with a bucket joins by itself once it has its role.
            if let Some(Err(error)) = node.cluster().map(|_| runtime.join_cluster(&node)) {
                tracing::warn!(%error, "the cluster does not learn of this node's port");
            }
            true
        }));
    }

    /// Checks that the tokens and settings allow listening on these addresses.
    pub(super) fn check_addresses(&self, addresses: &[SocketAddr]) -> Result<(), Error> {
        let (tokens, _) = self.tokens.get();
        let knows_peers = self.knows_its_peers(&tokens);
        addresses.iter().try_for_each(|&address| may_listen(address, knows_peers, self.settings.insecure))?;
        if addresses.iter().any(|address| is_reachable(*address)) { tokens.refuse_weak(None) } else { Ok(()) }
    }

    /// Listens on `HOST:PORT`, if the settings allow it. The inner error is that of the system. Blocks.
    fn bind(&self, address: &str) -> Result<io::Result<Rt::Listener>, Error> {
        self.tls.accepting()?;
        let addresses: Vec<SocketAddr> = match address.to_socket_addrs() {
            Ok(addresses) => addresses.collect(),
            Err(error) => return Ok(Err(error)),
        };
        self.check_addresses(&addresses)?;
        // These systems would let it take the local clients of a node that listens on all addresses.
        if cfg!(not(target_os = "linux"))
            && !self.settings.must_listen
            && addresses.iter().any(has_wildcard_listener)
        {
            return Ok(Err(io::ErrorKind::AddrInUse.into()));
        }
        let is_member = self.settings.joining.is_member;
        let listening = match self.given_listener.take() {
            // If another program has the port for datagrams, joining waits for it as with any other port.
            Some((listener, address)) => Ok((
                listener,
                address,
                is_member.then(|| Rt::datagrams(address).ok().map(Arc::new)).flatten(),
            )),
            None if is_member => listen_for_both::<Rt>(&addresses),
            None => Rt::listen(&addresses).map(|(listener, address)| (listener, address, None)),
        };
        let (listener, local_addr, datagrams) = match listening {
            Ok(listening) => listening,
            Err(error) => return Ok(Err(error)),
        };
        if let Some(datagrams) = datagrams {
            let _ = self.datagrams.set(datagrams);
        }
        tracing::info!(address = %local_addr, has_token = !self.tokens.get().0.is_empty(), "listening");
        let _ = self.local_addr.set(local_addr);
        Ok(Ok(listener))
    }

    /// Accepts and serves connections in the background.
    pub(super) fn accept(self: &Arc<Self>, (listener, trusted): TrustedListener<Rt>) {
        let (runtime, listener) = (Arc::downgrade(self), Arc::new(listener));
        let keepalive = self.settings.keepalive;
        let is_spare = !trusted && !self.settings.must_listen && !self.settings.joining.is_member;
        let spare = self.local_addr().filter(|_| is_spare).map(|address| {
            self.spare_port.set(address.port());
            (Arc::clone(&self.spare_port), address)
        });
        let open = is_spare.then(|| self.spare_port.listeners.add());
        let mut own_user = if trusted { None } else { self.own_user_of_connections() };
        let tasks = if trusted { &self.socket_task } else { &self.tasks };
        tasks.add_listener(Rt::spawn(Box::pin(async move {
            loop {
                let mut accepting = Rt::accept(&listener, keepalive);
                let accepted = poll_fn(|cx| match &spare {
                    Some((spare, address)) if spare.poll_freed(cx).is_ready() => Poll::Ready(Err(*address)),
                    _ => accepting.as_mut().poll(cx).map(Ok),
                });
                let accepted = match accepted.await {
                    Ok(accepted) => accepted,
                    Err(address) => {
                        drop((accepting, listener, open, own_user));
                        // They come back through the program that has the port now, whose tokens and limits then apply.
                        runtime.upgrade().inspect(|runtime| runtime.peers.end_all());
                        return retry(runtime, move |runtime| runtime.listen_again(address)).await;
                    }
                };
                let Some(runtime) = runtime.upgrade() else { return };
                match accepted {
                    Ok(accepted) => runtime.serve_accepted(accepted, trusted, own_user.as_mut()),
                    Err(error) => {
                        runtime.node().stats().accepts().accepts_failed.add(1);
                        tracing::warn!(%error, "accepting a connection failed");
                        let timer = runtime.runtime.timer();
                        drop(runtime);
                        pause(timer, ACCEPT_PAUSE).await;
                    }
                }
            }
        })));
    }

    /// Tries to listen on a spare port that was given up. Blocks.
    fn listen_again(self: &Arc<Self>, address: SocketAddr) -> bool {
        if self.node().standby().is_waiting() {
            return false;
        }
        // Without the directory it tries only once. A holder that has taken the port must find it free after a restart.
        let is_lent = self.spare_port.take_lent();
        let Some(Ok((listener, _))) = (is_lent || self.keeps_directory()).then(|| Rt::listen(&[address]))
        else {
            return false;
        };
        let since = self.holder_since();
        self.accept((listener, false));
        if !self.keeps_directory() && self.tokens.get().0.is_empty() {
            // The next holder may have a token, and could not ask this node to close a port that needs none.
            self.spawn_until_shutdown(retry(Arc::downgrade(self), move |runtime| {
                let has_changed = runtime.holder_since() != since;
                if has_changed && !runtime.keeps_directory() {
                    runtime.spare_port.free(ANY_PORT);
                }
                has_changed
            }));
        }
        true
    }

    /// The time at which the holder has bound the socket of the data directory. Blocks.
    fn holder_since(&self) -> Option<SystemTime> {
        location::socket_path(self.data_dir().ok()?).metadata().ok()?.modified().ok()
    }
}

/// Calls `act` from time to time until it returns true. It may block, and has the turn of the directory.
async fn retry<Rt: Runtime>(
    runtime: Weak<NodeRuntime<Rt>>,
    act: impl FnOnce(&Arc<NodeRuntime<Rt>>) -> bool + Clone + Send + 'static,
) {
    let attempt = move |runtime: Arc<NodeRuntime<Rt>>| {
        let _turn = lock(&runtime.directory.turn);
        if runtime.stage() != Stage::Running || act(&runtime) { Poll::Ready(()) } else { Poll::Pending }
    };
    let _ = repeat(runtime, PORT_RETRY_INTERVAL, PORT_RETRY_INTERVAL, attempt).await;
}

fn cannot_listen(address: &str, error: &io::Error) -> Error {
    Error::new(ErrorKind::Unreachable, format!("cannot listen on {address}: {error}"))
}

/// Returns true if a program listens on this port of all addresses. The probe is only bound, so nobody can reach it.
fn has_wildcard_listener(address: &SocketAddr) -> bool {
    let any = if address.is_ipv4() { [0; 4].into() } else { [0_u16; 8].into() };
    let probe = || {
        let socket =
            socket2::Socket::new(socket2::Domain::for_address(*address), socket2::Type::STREAM, None)?;
        socket.set_reuse_address(cfg!(unix))?; // or closed connections would count
        socket.bind(&SocketAddr::new(any, address.port()).into())
    };
    probe().is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
}
