//! Connects to the node of a list of addresses that serves the channels now. The others follow it, or are down.

use std::sync::Arc;
use std::time::Duration;

use netchan_proto::ChannelName;
use netchan_proto::wire::{List, NamePrefix, Request};

use super::search::{Probe, first_found};
use crate::client::locate::patience;
use crate::client::request::PendingRequest;
use crate::driver::client_driver::{Replaced, drive};
use crate::driver::{Connected, Connector, NodeRuntime, Runtime};
use crate::error::{Error, ErrorKind};
use crate::machine::DisconnectReason;
use crate::sync::Mutex;
use crate::target::Remote;
use crate::wake::lock;

/// The list of one client.
struct AddressList<Rt: Runtime> {
    runtime: Arc<NodeRuntime<Rt>>,
    /// The one that was found last comes first.
    addresses: Mutex<Vec<Remote>>,
    /// Searches in a row that have failed.
    failures: Mutex<u32>,
}

impl<Rt: Runtime> NodeRuntime<Rt> {
    /// Like [`connector`](Self::connector), for the node of a target, which may be a list.
    pub(crate) fn target_connector(
        self: &Arc<Self>,
        remote: Option<Remote>,
    ) -> Result<Connector<Rt::Stream>, Error> {
        let addresses: Vec<_> = remote.iter().flat_map(Remote::addresses).collect();
        if addresses.len() < 2 {
            return self.connector(remote);
        }
        let (runtime, addresses) = (Arc::clone(self), Mutex::new(addresses));
        let list = Arc::new(AddressList { runtime, addresses, failures: Mutex::new(0) });
        Ok(Box::new(move || Box::pin(Arc::clone(&list).connect())))
    }

    /// Returns the address if its node serves channels. Only such a node says that the token lacks the right to ask.
    async fn probe(self: Arc<Self>, address: Remote) -> Result<Remote, Error> {
        // Hardly a name comes after this one, so the reply is empty.
        let list = List { after: ChannelName::new("\u{10fffd}").ok(), prefix: NamePrefix::default() };
        let request = PendingRequest::new(&self.node(), Request::List(list), address.to_string());
        let connector = self.connector(Some(address.clone()))?;
        match drive(self, request, connector, PendingRequest::take_replies).await {
            Err(error) if error.kind() != ErrorKind::Permission => Err(error),
            _ => Ok(address),
        }
    }
}

impl<Rt: Runtime> AddressList<Rt> {
    async fn connect(self: Arc<Self>) -> Result<Connected<Rt::Stream>, DisconnectReason> {
        let failures = *lock(&self.failures);
        let found = self.search(patience(failures)).await;
        *lock(&self.failures) = if found.is_ok() { 0 } else { failures.saturating_add(1) };
        let address = found.or_else(|errors| {
            let reasons: Vec<_> = errors.iter().map(|(_, error)| error.to_string()).collect();
            // A refusal, as of the token, is left to the client: it meets the same on its own connection.
            let refusing = errors.into_iter().find(|(_, error)| !error.is_retryable());
            let text = format!("no node of the list serves ({})", reasons.join("; "));
            refusing.map(|(address, _)| address).ok_or(DisconnectReason::Io(text))
        })?;
        let connected = self.runtime.dial(address.clone()).await?;
        let replaced: Replaced = Box::new(move || {
            let (list, address) = (Arc::clone(&self), address.clone());
            Box::pin(async move { list.search(Duration::ZERO).await.is_ok_and(|found| found != address) })
        });
        Ok(connected.until_replaced(Some(replaced)))
    }

    async fn search(&self, patience: Duration) -> Result<Remote, Vec<(Remote, Error)>> {
        let addresses = lock(&self.addresses).clone();
        let mut probes = Vec::<Probe<_>>::new();
        for address in addresses.clone() {
            let runtime = Arc::clone(&self.runtime);
            probes.push(Box::new(move || Box::pin(Arc::clone(&runtime).probe(address.clone()))));
        }
        match first_found(probes, patience, self.runtime.runtime().timer()).await {
            Ok(found) => {
                let mut addresses = lock(&self.addresses);
                let index = addresses.iter().position(|address| *address == found);
                addresses.rotate_left(index.unwrap_or(0));
                Ok(found)
            }
            Err(errors) => Err(addresses.into_iter().zip(errors).collect()),
        }
    }
}
