//! The exact bridges. In both, the destination stores the position together with the data.
//!
//! `api` and `consumer` talk to the server. `write` fills a stream; `read` fills a channel, which keeps a `checkpoint`.

mod api;
mod checkpoint;
mod consumer;
mod read;
mod write;
