//! Drives the state machines of [`client`](crate::client) and [`server`](crate::server): moves bytes between them and a
//! runtime's streams, keeps their deadlines, and runs their blocking jobs.
//!
//! Owns the [`Runtime`] trait, which is all that a runtime has to implement, and the loop that polls a machine. It also
//! owns TLS, the sockets of a member, and the task that stores and reads retirement notices. It knows nothing of the handles that programs hold.

mod carry;
pub(crate) mod client_driver;
mod clients;
pub(crate) mod cluster;
mod connect;
mod delete;
mod dial;
mod direct_send;
mod ending;
#[doc(hidden)]
pub mod fuzzing;
#[cfg_attr(not(feature = "lan"), path = "no_lan.rs")]
mod lan;
mod links;
pub(crate) mod lookups;
pub(crate) mod node_runtime;
mod notices;
mod own_user;
pub(crate) mod pattern_driver;
pub(crate) mod pool_driver;
pub(crate) mod read_size;
mod relay;
pub(crate) mod retire;
pub(crate) mod route;
pub(crate) mod runtime;
mod searches;
mod silence;
mod spare_buffers;
pub(crate) mod stream_driver;
pub(crate) mod tasks;
pub(crate) mod tls;
pub(crate) mod token_file;
mod tokens;
mod vanished;
mod waiting;
mod write_vectored;

pub use self::node_runtime::NodeRuntime;
pub use self::read_size::ReadSize;
pub use self::runtime::{
    Accepted, BoxFuture, ConnectWith, Connected, Connector, Datagrams, FAR_FUTURE, FromStream, Keepalive,
    Runtime, TaskHandle, Timer,
};
#[doc(hidden)]
pub use self::silence::unless_silent;
pub use self::tls::TlsMode;
pub use self::write_vectored::write_vectored;
pub use crate::client::locate::Located;
pub use crate::error::ShutdownReport;
#[cfg(windows)]
#[doc(hidden)]
pub use crate::os::windows::{bind_tcp, bind_udp, socket_pair, socket_pair_through};
