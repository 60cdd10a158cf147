//! Finds the nodes of the local network through multicast DNS (DNS-SD, `_netchan._tcp`), and lets them find this one.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr, SocketAddrV6};

use mdns_sd::{
    DaemonStatus, EnabledIntf, IfKind, Membership, Receiver, ScopedIp, ServiceDaemon, ServiceEvent,
    ServiceInfo,
};
use netchan_proto::NodeId;
use netchan_proto::limits::MAX_SEEDS;

use crate::error::{Error, ErrorKind};

const SERVICE: &str = "_netchan._tcp.local.";

/// The announcement of this node, and what others announce. The crate's thread ends when this is dropped.
#[derive(derive_more::Debug)]
pub(super) struct Lan {
    #[debug(skip)]
    daemon: ServiceDaemon,
    #[debug(skip)]
    events: Receiver<ServiceEvent>,
    found: BTreeMap<String, Vec<SocketAddr>>,
    /// It is known whether the network can be used.
    is_checked: bool,
}

impl Lan {
    /// Looks for nodes, and announces this one if others can connect to `port`.
    ///
    /// # Errors
    /// The network cannot be used.
    pub(super) fn start(node: NodeId, port: Option<u16>) -> Result<Lan, Error> {
        let failed = |error: mdns_sd::Error| {
            Error::new(ErrorKind::Io, format!("cannot look for nodes of the local network: {error}"))
        };
        let daemon = ServiceDaemon::new().map_err(failed)?;
        // Nodes of this machine have its other addresses too.
        daemon.disable_interface(IfKind::LoopbackV4).map_err(failed)?;
        daemon.disable_interface(IfKind::LoopbackV6).map_err(failed)?;
        if let Some(port) = port {
            let (name, host) = (node.to_string(), format!("netchan-{node}.local."));
            let properties: [(&str, &str); 0] = [];
            let me = ServiceInfo::new(SERVICE, &name, &host, "", port, &properties[..]).map_err(failed)?;
            daemon.register(me.enable_addr_auto()).map_err(failed)?;
        }
        let events = daemon.browse(SERVICE).map_err(failed)?;
        Ok(Lan { daemon, events, found: BTreeMap::new(), is_checked: false })
    }

    /// Waits until other nodes are found, or others are gone. Cancel safe.
    pub(super) async fn changed(&mut self) {
        if !self.is_checked {
            self.check().await;
        }
        while let Ok(event) = self.events.recv_async().await {
            if self.take(event) {
                return;
            }
        }
        std::future::pending().await
    }

    /// Warns if there is no network interface for multicast DNS. Cancel safe.
    async fn check(&mut self) {
        let status = match self.daemon.status() {
            Ok(status) => status.recv_async().await.ok(),
            Err(_) => None,
        };
        self.is_checked = true;
        let Some(DaemonStatus::Running(running)) = status else { return };
        let interfaces = running.enabled_intfs().iter().filter(|interface| is_used(interface));
        let interfaces: Vec<&str> = interfaces.map(EnabledIntf::name).collect();
        if interfaces.is_empty() {
            tracing::warn!(
                "no network interface can be used for multicast DNS: nodes of the local network are not found, and have to be named"
            );
        } else {
            tracing::info!(
                ?interfaces,
                "looking for nodes through multicast DNS; where the network does not pass it, they have to be named"
            );
        }
    }

    /// The addresses of all nodes found, except these nodes.
    pub(super) fn addresses(&self, except: &BTreeSet<NodeId>) -> Vec<SocketAddr> {
        let node = |name: &str| name.split_once('.')?.0.parse().ok();
        let wanted =
            self.found.iter().filter(|(name, _)| node(name).is_none_or(|node| !except.contains(&node)));
        wanted.flat_map(|(_, addresses)| addresses).copied().collect()
    }

    /// Returns whether the addresses have changed.
    fn take(&mut self, event: ServiceEvent) -> bool {
        match event {
            ServiceEvent::ServiceResolved(node) => {
                let port = node.get_port();
                let usable = node.get_addresses().iter().filter(|ip| is_usable(ip));
                let mut addresses: Vec<_> = usable.map(|ip| SocketAddr::new(ip.to_ip_addr(), port)).collect();
                addresses.sort();
                if self.found.len() >= MAX_SEEDS && !self.found.contains_key(node.get_fullname()) {
                    return false;
                }
                self.found.insert(node.get_fullname().to_owned(), addresses.clone()) != Some(addresses)
            }
            ServiceEvent::ServiceRemoved(_, name) => self.found.remove(&name).is_some(),
            _ => false,
        }
    }
}

/// Returns false for a link-local address, unless this machine has no other kind on that link: members pass addresses on to other links.
fn is_usable(ip: &ScopedIp) -> bool {
    let ScopedIp::V6(scoped) = ip else { return true };
    let mut own = interfaces().filter(|(index, _)| *index == scoped.scope_id().index);
    !is_link_local(ip.to_ip_addr()) || own.all(|(_, ip)| is_link_local(ip))
}

/// The address as the system needs it. Members tell a link-local address without an interface, so it is tried on each.
pub(super) fn with_scopes(address: SocketAddr) -> Vec<SocketAddr> {
    let unscoped = match address {
        SocketAddr::V6(v6) if v6.scope_id() == 0 && is_link_local(address.ip()) => *v6.ip(),
        _ => return vec![address],
    };
    let links: BTreeSet<u32> =
        interfaces().filter(|(_, ip)| is_link_local(*ip)).map(|(index, _)| index).collect();
    if links.is_empty() {
        return vec![address];
    }
    links.into_iter().map(|link| SocketAddrV6::new(unscoped, address.port(), 0, link).into()).collect()
}

/// The addresses of this machine, each with the index of its interface.
fn interfaces() -> impl Iterator<Item = (u32, IpAddr)> {
    let all = if_addrs::get_if_addrs().unwrap_or_default();
    all.into_iter().filter_map(|interface| Some((interface.index?, interface.ip())))
}

fn is_link_local(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
}

/// Whether multicast DNS is sent and received on this interface.
fn is_used(interface: &EnabledIntf) -> bool {
    [interface.ipv4(), interface.ipv6()].into_iter().flatten().any(Membership::is_joined)
}

impl Drop for Lan {
    fn drop(&mut self) {
        // Says goodbye, if there is time for it.
        let _ = self.daemon.shutdown();
    }
}
