//! A served connection: a peer reads, publishes and manages this node's channels over it.
//!
//! Owns the streams of the connection, the order in which they take turns, and their share of the node's memory. Never blocks:
//! work that may is handed to the driver as a [`Job`](crate::Job), whose result comes back through a queue. Frames are encoded
//! and checked by `netchan_proto`, records are stored by `netchan_store`. Knows neither the [`client`](crate::client) nor the
//! [`driver`](crate::driver).
//!
//! | file | owns |
//! |---|---|
//! | `served` | the connection: frames to streams, turns, shutdown |
//! | `shared` | what its streams share |
//! | `read_streams` | the order in which streams that read have their turns |
//! | `read_stream`, `log_sender`, `filtering` | a stream that reads: its requests, its batches, its filter |
//! | `confirmations` | what the receiver of such a stream is asked to confirm |
//! | `publish_streams`, `publish_stream` | which of the streams that publish have a turn; one of them |
//! | `watch_stream` | a stream that reports which channels exist, and where they end |
//! | `job_streams`: `work_stream`, `call_stream` | streams of workers, and of those who call them |
//! | `unconfirmed` | the results of a worker that are on their way to callers |
//! | `work`, `call_finder`, `outcomes` | what workers and callers need from the disk |
//! | `requests`, `cursors`, `lookups` | handlers of requests with one reply |
//! | `visible` | lists of what the peer may see |
//! | `connection_budget`, `read_memory` | the connection's part of the node's memory, and of that the part for reading logs |
//! | `job_queue`, `job_result` | jobs that may block, and their results |
//! | `run` | log data that is being sent, and positions in it |
//! | `deletion` | wakes a stream when its channel is deleted |
//! | `error_frame`, `log` | errors as the peer gets them; what is logged |
//! | `gateway` | reading and producing without a connection, for the HTTP connector |
//! | `dial_out` | a node that connects to its peers, instead of being connected to |

mod call_finder;
mod call_stream;
mod confirmations;
mod connection_budget;
mod cursors;
mod deletion;
mod dial_out;
mod error_frame;
mod filtering;
pub mod gateway;
mod job_queue;
mod job_result;
mod job_streams;
mod log;
mod log_sender;
mod lookups;
mod outcomes;
mod publish_stream;
mod publish_streams;
mod read_memory;
mod read_stream;
mod read_streams;
mod requests;
mod run;
mod served;
mod shared;
mod unconfirmed;
mod visible;
mod watch_stream;
mod work;
mod work_stream;

pub use self::dial_out::DialOut;
pub use self::served::Served;
