//! Sharing the records of a channel among workers, and waiting for their results.
//!
//! Every receiver gets every record, while each record goes to one worker of a group. `node.worker(name)` returns a
//! [`WorkerBuilder`](crate::generic::WorkerBuilder).
//!
//! | name | used by | meaning |
//! |---|---|---|
//! | [`Worker`](crate::generic::Worker) | the worker | It takes jobs from the channel. |
//! | [`Job`](crate::generic::Job) | the worker | This is one record, which the worker has to answer. A [`TypedJob`](crate::typed::TypedJob) has its value too. |
//! | [`Outcome`] | the worker | A function for jobs returns this: nothing, or a result. |
//! | [`Stopper`] | another task or thread | It stops the worker. |
//! | [`Call`](netchan_node::api::sender::Call) | the sender | It sends a job, and waits for the result. |
//! | [`GroupInfo`](crate::admin::GroupInfo) | an operator | It counts a group's workers and jobs. |

#[doc(inline)]
pub use netchan_node::api::prelude::{Outcome, Stopper};
#[cfg(feature = "tokio")]
#[doc(inline)]
pub use netchan_tokio::{Call, Job, Worker, WorkerBuilder};
