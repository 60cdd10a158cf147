//! Old public names of this crate, each forwarding to the one that replaced it.
#![allow(missing_docs, clippy::missing_errors_doc)] // the notes name what is documented

#[doc(hidden)]
#[deprecated(note = "use `PendingRequest`, with `Request` and `Reply` of netchan-proto")]
pub mod question;

#[allow(deprecated)]
#[doc(hidden)]
pub use self::question::{Answer, Ask, Question};
#[doc(hidden)]
#[deprecated(note = "use `Runtime`")]
pub use crate::driver::Runtime as Adapter;
#[doc(hidden)]
#[deprecated(note = "use `ConnectingMachine`")]
pub use crate::machine::ConnectingMachine as Dialling;
#[allow(deprecated)]
pub use crate::target::parse_place;

#[doc(hidden)]
#[deprecated(note = "use `DialOut`")]
pub type Calling = crate::server::DialOut;

impl<T> crate::reply::ReplySender<T> {
    #[doc(hidden)]
    #[deprecated(note = "use `send`")]
    pub fn give(self, value: T) {
        self.send(value);
    }
}

impl<T> crate::reply::ReplyFuture<T> {
    #[doc(hidden)]
    #[deprecated(note = "use `is_ready`")]
    pub fn is_given(&self) -> bool {
        self.is_ready()
    }
}

impl crate::ReceiverCore {
    #[doc(hidden)]
    #[deprecated(note = "use `take_confirmed`")]
    pub fn has_told(&mut self) -> bool {
        self.take_confirmed()
    }
}

#[allow(non_snake_case)]
impl crate::core::location::Location {
    #[doc(hidden)]
    #[deprecated(note = "use `Owned`")]
    pub fn Own(store: netchan_store::Store) -> Self {
        Self::Owned(store)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `Socket`")]
    pub fn Guest(socket: std::path::PathBuf) -> Self {
        Self::Socket(socket)
    }
}

#[doc(hidden)]
#[deprecated(note = "use `Node`")]
pub type Handle<Rt> = crate::Node<Rt>;

#[doc(hidden)]
#[deprecated(note = "use `DisconnectReason`")]
pub type Lost = crate::DisconnectReason;

#[doc(hidden)]
#[deprecated(note = "use `core::config`")]
pub mod config {
    pub use crate::core::config::*;
}

#[doc(hidden)]
#[deprecated(note = "use `api` and `driver`")]
pub mod handles {
    #[allow(deprecated)]
    pub use super::Handle;
    pub use crate::api::*;
    #[allow(deprecated)]
    pub use crate::driver::Left;
    pub use crate::driver::{
        Accepted as Entered, BoxFuture as Task, ConnectWith as Connects, Connected as Reached,
        Connector as Way, FAR_FUTURE as FAR, FromStream as Brings, NodeRuntime as Hub, ReadSize as Gulp,
        Runtime as Adapter, TaskHandle as Running, Timer as Alarm,
    };

    #[doc(hidden)]
    #[deprecated(note = "use `driver::Keepalive`")]
    pub const KEEPALIVE: std::time::Duration = std::time::Duration::from_secs(60);

    pub mod blocking {
        pub use crate::api::blocking::{BlockingRuntime as Blocks, *};
    }
}

#[doc(hidden)]
#[deprecated(note = "use `NodeCore`")]
pub mod node {
    pub type Node = crate::NodeCore;
}

#[doc(hidden)]
#[deprecated(note = "use `core::location`")]
pub mod place {
    pub use crate::core::location::{Location as Place, *};
}

#[doc(hidden)]
#[deprecated(note = "use `client::publisher`")]
pub mod publisher {
    pub use crate::client::publisher::*;
}

#[doc(hidden)]
#[deprecated(note = "use `client::receiver`")]
pub mod receiver {
    pub use crate::client::pattern::{ChannelPositions, MERGE_WINDOW, PatternCore, PatternOptions, Received};
    pub use crate::client::receiver::*;
}

#[doc(hidden)]
#[deprecated(note = "use `api::sender`")]
pub mod sender {
    pub use crate::api::sender::{AckFuture as Reached, *};
}

#[doc(hidden)]
#[deprecated(note = "use `server`")]
pub mod serve {
    pub use crate::server::{DialOut as Calling, *};
}

#[doc(hidden)]
#[deprecated(note = "use `api::prelude`")]
pub mod words {
    pub use crate::api::prelude::*;
}
