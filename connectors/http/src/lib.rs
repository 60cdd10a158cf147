#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod access;
mod cache;
mod fields;
mod jobs;
mod jwt;
mod limits;
mod listen;
mod lock;
#[doc(hidden)]
pub mod members;
mod metrics;
mod overview;
mod page;
mod public;
mod response;
mod server;
mod service;
mod slots;
mod stall;
mod stream;
mod tls;
mod users;

pub use self::metrics::MetricsServer;
pub use self::response::Body;
pub use self::server::{Server, ServerBuilder};
pub use self::service::{Service, ServiceBuilder};
#[doc(hidden)]
pub use self::stream::fuzzing;
