//! The sender and receiver types of a runtime.

use crate::api::receiver::Receiver;
use crate::api::sender::Sender;
use crate::driver::runtime::Runtime;

/// A runtime with its sender and receiver types: those whose methods return futures, or those that
/// [block](crate::api::blocking).
pub trait Handles: Runtime {
    /// The type that [`SenderBuilder::open`](crate::SenderBuilder::open) returns.
    type Sender: From<Sender> + Send + 'static;
    /// The type that [`ReceiverBuilder::open`](crate::ReceiverBuilder::open) returns.
    type Receiver: From<Receiver<Self>> + Send + 'static;
}

/// Names the handles of a runtime that have the same methods in all of them.
#[doc(hidden)]
#[macro_export]
macro_rules! common_handles {
    ($runtime:ty) => {
        /// The cluster that a node has joined. Made by [`Node::members`].
        ///
        /// The [generic type](netchan_node::api::Members) has the full description and an example.
        pub type Members = $crate::api::Members<$runtime>;

        /// Finds the records of a key. Made by [`Node::lookup`].
        ///
        /// The [generic type](netchan_node::api::Lookup) has the full description and an example.
        pub type Lookup = $crate::api::Lookup<$runtime>;

        /// Settings of a [`Lookup`].
        ///
        /// The [generic type](netchan_node::api::LookupBuilder) has the full description and an example.
        pub type LookupBuilder = $crate::api::LookupBuilder<$runtime>;

        /// Reads a channel as a map. Made by [`ReceiverBuilder::open_map`].
        ///
        /// The [generic type](netchan_node::api::MapReader) has the full description and an example.
        pub type MapReader = $crate::api::MapReader<$runtime>;

        /// Gets jobs: the records of a channel, shared with other workers. Made by [`Node::worker`].
        ///
        /// The [generic type](netchan_node::api::Worker) has the full description and an example.
        pub type Worker = $crate::api::Worker<$runtime>;

        /// Settings of a [`Worker`].
        ///
        /// The [generic type](netchan_node::api::WorkerBuilder) has the full description and an example.
        pub type WorkerBuilder = $crate::api::WorkerBuilder<$runtime>;

        /// Settings of a push. Made by [`Node::push`].
        ///
        /// The [generic type](netchan_node::api::PushBuilder) has the full description and an example.
        pub type PushBuilder = $crate::api::PushBuilder<$runtime>;

        /// A job that a [`Worker`] has.
        ///
        /// The [generic type](netchan_node::api::Job) has the full description and an example.
        pub type Job = $crate::api::Job<$runtime>;

        /// Settings of a [`PatternReceiver`]. Made by [`Node::receiver_of`].
        ///
        /// The [generic type](netchan_node::api::PatternBuilder) has the full description and an example.
        pub type PatternBuilder<Rt = $runtime> = $crate::PatternBuilder<Rt>;

        /// Receives from all channels whose names match a pattern. Receivers of values are a
        /// [`Typed<PatternReceiver, T>`](Typed).
        ///
        /// The [generic type](netchan_node::api::PatternReceiver) has the full description and an example.
        pub type PatternReceiver<Rt = $runtime, R = <Rt as $crate::api::Handles>::Receiver> =
            $crate::PatternReceiver<Rt, R>;

        /// Settings of a [`PartitionedSender`]. Made by [`SenderBuilder::partitions`].
        ///
        /// The [generic type](netchan_node::api::PartitionedBuilder) has the full description and an example.
        pub type PartitionedBuilder<Rt = $runtime> = $crate::PartitionedBuilder<Rt>;

        /// Sends into a channel with partitions. Senders of values are a [`Typed<PartitionedSender, T>`](Typed).
        ///
        /// The [generic type](netchan_node::api::PartitionedSender) has the full description and an example.
        pub type PartitionedSender<Rt = $runtime, S = <Rt as $crate::api::Handles>::Sender> =
            $crate::PartitionedSender<Rt, S>;
    };
}
