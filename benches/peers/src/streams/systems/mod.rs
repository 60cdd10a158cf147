//! The systems that are compared. To add one, implement [`System`] in a new file and list it in [`SYSTEMS`].

mod baseline;
mod disk;
mod jetstream;
mod nats;
mod netchan;
mod netchan_cli;
mod rabbitmq;
mod redis;
mod tcp;
#[cfg(feature = "zenoh")]
mod zenoh;
#[cfg(feature = "zeromq")]
mod zeromq;

use std::path::Path;

use anyhow::Result;
use serde::Serialize;

pub use self::baseline::Baseline;
use super::case::{Case, Setup, Variant, Work};
use super::sink::{Sink, Tally};
use super::source::Source;
use crate::server::Program;

pub const SYSTEMS: &[&dyn System] = &[
    &netchan::Netchan::Sync,
    #[cfg(feature = "borrowed")]
    &netchan::Netchan::Borrowed,
    &netchan::Netchan::Tls,
    #[cfg(feature = "borrowed")]
    &netchan::Netchan::BorrowedTls,
    &netchan::Netchan::Pattern,
    &netchan::Netchan::Worker,
    &netchan::Netchan::Os,
    &netchan::Netchan::Remote,
    &netchan_cli::NetchanCli,
    &tcp::Tcp,
    &disk::Disk,
    &redis::Redis::Default,
    &redis::Redis::Syncing,
    &jetstream::JetStream::Default,
    &jetstream::JetStream::Syncing,
    &rabbitmq::RabbitMq::Plain,
    &rabbitmq::RabbitMq::Tls,
    &nats::Nats,
    #[cfg(feature = "zeromq")]
    &zeromq::ZeroMq,
    #[cfg(feature = "zenoh")]
    &zenoh::Zenoh,
];

/// `send` and `receive` each have a process to themselves, and choose their own threads or runtime.
pub trait System {
    fn about(&self) -> About;

    /// Returns the reason if the system cannot do this work.
    fn lacks(&self, _: &Case) -> Option<&'static str> {
        None
    }

    /// The build of this program that runs the clients, and the id that it knows the system by.
    fn clients(&self) -> (&Path, &'static str) {
        // Unlike the program's path, this is still the same program after a rebuild.
        (Path::new("/proc/self/exe"), self.about().id)
    }

    /// True if it is also measured with the netchan of `--baseline`.
    fn has_baseline(&self) -> bool {
        false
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

    /// True for the modes of netchan that the other systems are compared with.
    pub fn is_base(&self) -> bool {
        ["netchan", "netchan-borrowed", "netchan-borrowed-tls", "netchan-os"].contains(&self.id)
    }
}

/// [`System::lacks`] for a system that only forwards records.
fn without_storage(work: Work) -> Option<&'static str> {
    work.needs_storage().then_some("stores nothing")
}

/// [`System::lacks`] for a mode of a system that changes nothing for its receivers.
fn differs_in_writes(case: &Case) -> Option<&'static str> {
    (case.work.reads_backlog() || case.needs_calibration()).then_some("reads as in its default mode")
}

/// [`System::lacks`] for the mode of a system with TLS.
fn with_tls(case: &Case) -> Option<&'static str> {
    (!matches!(case.work, Work::Stream | Work::CatchUp | Work::FanOut) || case.variant != Variant::Plain)
        .then_some("not measured with TLS")
}
