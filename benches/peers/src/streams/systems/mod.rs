//! The systems that are compared. To add one, implement [`System`] in a new file and list it in [`SYSTEMS`].

mod disk;
mod jetstream;
mod nats;
mod netchan;
mod rabbitmq;
mod redis;
mod tcp;
mod zenoh;
mod zeromq;

use anyhow::Result;
use serde::Serialize;

use super::case::{Setup, Work};
use super::sink::{Sink, Tally};
use super::source::Source;
use crate::server::Program;

pub const SYSTEMS: [&dyn System; 10] = [
    &netchan::Netchan::Sync,
    &netchan::Netchan::Os,
    &tcp::Tcp,
    &disk::Disk,
    &redis::Redis,
    &jetstream::JetStream,
    &rabbitmq::RabbitMq,
    &nats::Nats,
    &zeromq::ZeroMq,
    &zenoh::Zenoh,
];

/// `send` and `receive` each have a process to themselves, and choose their own threads or runtime.
pub trait System {
    fn about(&self) -> About;

    /// Returns the reason if the system cannot do this work.
    fn lacks(&self, _: Work) -> Option<&'static str> {
        None
    }

    /// False if only the sender is measured.
    fn has_receiver(&self) -> bool {
        true
    }

    /// Creates the channels, calls [`Source::ready`], sends all records, waits for their acknowledgements if the
    /// system has any, and calls [`Source::finish`].
    fn send(&self, setup: &Setup, source: &mut Source) -> Result<()>;

    /// Subscribes, calls [`Sink::ready`], and receives until no tally expects more.
    fn receive(&self, setup: &Setup, sink: &Sink) -> Result<Vec<Tally>>;
}

#[derive(Serialize)]
pub struct About {
    /// The name on the command line.
    pub id: &'static str,
    pub name: &'static str,
    /// The state of a record when it is acknowledged.
    pub durability: &'static str,
    #[serde(skip)]
    pub server: Option<Program>,
}

impl About {
    pub fn is_netchan(&self) -> bool {
        self.id.starts_with("netchan")
    }
}

/// [`System::lacks`] for a system that only forwards records.
fn without_storage(work: Work) -> Option<&'static str> {
    work.needs_storage().then_some("stores nothing")
}
