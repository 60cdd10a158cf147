//! The users behind connections. A node without a token serves only its own.

use std::net::SocketAddr;
use std::sync::Arc;

use netchan::gateway::{PeerUsers, Stranger, refusal_of_stranger};

/// The user at the other end of a connection, which decides on a node without a token. The server puts this into the extensions of each
/// request.
#[derive(Clone, Debug, Default)]
pub(crate) enum User {
    /// The node's own user, or root.
    Own,
    /// Any user, of an `insecure` server or service.
    Welcome,
    /// Says why the user does not count as the node's own.
    Other(Arc<Stranger>),
    /// Nobody has looked, as behind a program's own server.
    #[default]
    Unknown,
}

impl User {
    /// Refuses a user who needs a token that the node does not have.
    pub(crate) fn check(&self) -> Result<(), String> {
        let why = match self {
            User::Own | User::Welcome => return Ok(()),
            User::Other(stranger) => stranger.to_string(),
            User::Unknown => "its server does not show the peer's user".to_owned(),
        };
        Err(refusal_of_stranger(why))
    }
}

/// Finds the users behind the connections of a port.
#[derive(Debug)]
pub(crate) struct Users(Option<PeerUsers>);

impl Users {
    pub(crate) fn new(address: SocketAddr, insecure: bool) -> Users {
        Users((!insecure).then(|| PeerUsers::of_listener(address)))
    }

    /// `has_tokens` saves the question to the system: a node that has had tokens never does without.
    pub(crate) fn of(&mut self, peer: SocketAddr, has_tokens: bool) -> User {
        match &mut self.0 {
            None => User::Welcome,
            Some(_) if has_tokens => User::Unknown,
            Some(users) => users.check(peer).map_or_else(|why| User::Other(why.into()), |()| User::Own),
        }
    }
}
