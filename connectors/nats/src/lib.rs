#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod bridge;
mod connection;
mod error;
mod jetstream;
mod memory;
mod message;
mod pubsub;
mod relay;
mod source;
mod subject;
mod window;

pub use self::bridge::{Bridge, Event};
pub use self::connection::{Nats, NatsBuilder, NatsSubscription};
pub use self::error::Error;
pub use self::memory::{Memory, MemorySubscription};
pub use self::message::Message;
pub use self::pubsub::{PubSub, Subscription};
