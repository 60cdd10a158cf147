//! The types that programs use: [`Node`], [`Sender`](sender::Sender), [`Receiver`] and their builders.
//!
//! They are written once for all runtimes. A [`Runtime`](crate::driver::Runtime) decides how to wait, and whether a method
//! returns a future or blocks until it has the result.

#[doc(hidden)]
pub use crate::server::gateway;

pub mod blocking;
mod failure;
mod handles;
#[doc(hidden)]
pub mod lane;
#[doc(hidden)]
pub use netchan_store::files;
mod lookup;
mod map_reader;
mod members;
mod node;
mod node_builder;
mod partitioned_builder;
mod partitioned_sender;
mod pattern_builder;
mod pattern_receiver;
pub mod prelude;
mod push;
mod receiver;
mod receiver_builder;
pub mod sender;
mod sender_builder;
mod settings;
mod source;
mod time_limit;
mod typed;
pub mod worker;

pub use self::handles::Handles;
pub use self::lookup::{History, Lookup, LookupBuilder, Newest};
pub use self::map_reader::{MapChange, MapReader};
pub use self::members::{MemberEvent, Members};
pub use self::node::Node;
pub use self::node_builder::NodeBuilder;
pub use self::partitioned_builder::PartitionedBuilder;
pub use self::partitioned_sender::PartitionedSender;
pub use self::pattern_builder::PatternBuilder;
pub use self::pattern_receiver::PatternReceiver;
pub use self::push::PushBuilder;
pub use self::receiver::Receiver;
pub use self::receiver_builder::ReceiverBuilder;
pub use self::sender_builder::SenderBuilder;
pub use self::time_limit::with_time_limit;
#[cfg(feature = "sink")]
pub use self::typed::ValueSink;
pub use self::typed::{Typed, TypedBuilder, TypedJob, TypedPatternReceiver};
pub use self::worker::{Job, Worker, WorkerBuilder};
