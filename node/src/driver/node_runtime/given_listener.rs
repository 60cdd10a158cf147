//! A listener that the program has given its node, as for socket activation.
//!
//! The node treats it as the address of [`listen`](crate::NodeBuilder::listen) whose binding cannot fail. So all rules for a port apply to
//! it, and it is never given up for another program: the node could not get it back.

#![allow(clippy::disallowed_types, reason = "the adapter does all IO on this socket")]

use std::io;
use std::net::{SocketAddr, TcpListener};

use super::Settings;
use crate::driver::{NodeRuntime, Runtime};
use crate::error::{Error, ErrorKind};
use crate::sync::Mutex;
use crate::wake::lock;

/// Keeps the listener and its address from the start until the node accepts connections.
#[derive(derive_more::Debug)]
#[debug("GivenListener")]
pub(super) struct GivenListener<Rt: Runtime>(Mutex<Option<(Rt::Listener, SocketAddr)>>);

impl<Rt: Runtime> GivenListener<Rt> {
    pub(super) fn none() -> GivenListener<Rt> {
        GivenListener(Mutex::new(None))
    }

    pub(super) fn take(&self) -> Option<(Rt::Listener, SocketAddr)> {
        lock(&self.0).take()
    }
}

impl Settings {
    /// Takes the program's listener out, and makes its address the one that the node must listen on.
    pub(super) fn take_listener(&mut self) -> Result<Option<(TcpListener, SocketAddr)>, Error> {
        let Some(listener) = self.listener.take() else { return Ok(None) };
        let contradictions = [
            ("listen", self.must_listen, "a node has one port"),
            ("listen_if_free", self.listen.is_some(), "a node has one port"),
            ("guest", self.guest, "a guest accepts no connections"),
            ("only_reads", self.only_reads, "such a node may accept no connections"),
        ];
        if let Some((name, _, why)) = contradictions.into_iter().find(|(_, is_set, _)| *is_set) {
            let what = format!("listen_on() cannot be combined with {name}(): {why}");
            return Err(Error::new(ErrorKind::Config, what));
        }
        let address = listener.local_addr().map_err(|error| unusable(&error))?;
        (self.listen, self.must_listen) = (Some(address.to_string()), true);
        Ok(Some((listener, address)))
    }
}

impl<Rt: Runtime> NodeRuntime<Rt> {
    /// Checks the listener, and keeps it for the moment at which the node would bind its port. A node with a bucket may reach that moment
    /// long after its start, which is too late to report a mistake.
    pub(super) fn adopt_listener(&self, listener: TcpListener, address: SocketAddr) -> Result<(), Error> {
        self.check_addresses(&[address])?;
        // Every accept would fail, and the node would only warn of it.
        if !crate::os::may_accept(&listener) {
            return Err(unusable(&io::Error::other("it is not listening")));
        }
        let listener = Rt::listener_from_std(listener).map_err(|error| unusable(&error))?;
        *lock(&self.given_listener.0) = Some((listener, address));
        Ok(())
    }
}

fn unusable(error: &io::Error) -> Error {
    Error::new(ErrorKind::Config, format!("cannot use the socket that was passed to listen_on(): {error}"))
}
