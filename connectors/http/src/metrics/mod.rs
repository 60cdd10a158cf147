//! Routes for monitoring: metrics, probes of health, and where channels are.

mod format;
mod gauge;
mod lister;
mod monitor;
mod process;
mod server;
mod text;
mod traffic;

pub(crate) use self::monitor::{Monitor, health, ready};
pub use self::server::MetricsServer;
pub(crate) use self::traffic::Traffic;
