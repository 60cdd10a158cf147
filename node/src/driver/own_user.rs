//! Keeps a port without a token to the node's own user and root (NC-ADM-070).

use std::net::SocketAddr;
use std::sync::Arc;

use super::{NodeRuntime, Runtime};
use crate::core::tokens::{AcceptedTokens, CurrentTokens};
use crate::os::users::{PeerUsers, Stranger};

/// Checks the users of a port's peers, for as long as nothing else tells the node who they are.
///
/// A node that has had a token never does without one again, so a peer that passes here cannot meet a node without tokens later.
pub(super) struct OwnUser {
    users: PeerUsers,
    tokens: Arc<CurrentTokens>,
    needs_token: fn(&AcceptedTokens) -> bool,
}

impl OwnUser {
    pub(super) fn check(&mut self, peer: SocketAddr) -> Result<(), Stranger> {
        if (self.needs_token)(&self.tokens.get().0) { Ok(()) } else { self.users.check(peer) }
    }
}

impl<Rt: Runtime> NodeRuntime<Rt> {
    /// The check for the connections to this node's port, if they need one.
    pub(super) fn own_user_of_connections(&self) -> Option<OwnUser> {
        let address = self.local_addr()?;
        if !self.keeps_others_out() || self.knows_its_peers(&self.tokens.get().0) {
            return None;
        }
        let users = PeerUsers::of_listener(address);
        Some(OwnUser { users, tokens: Arc::clone(&self.tokens), needs_token: |tokens| !tokens.is_empty() })
    }

    /// The same for the datagrams of members, which only the main token protects.
    pub(super) fn own_user_of_datagrams(&self, address: SocketAddr) -> Option<OwnUser> {
        if !self.keeps_others_out() {
            return None;
        }
        let users = PeerUsers::of_datagrams(address);
        Some(OwnUser { users, tokens: Arc::clone(&self.tokens), needs_token: |tokens| tokens.main.is_some() })
    }

    fn keeps_others_out(&self) -> bool {
        Rt::USES_SYSTEM_SOCKETS && !self.settings.insecure
    }
}
