//! The exact bridges. In both, the destination stores the position together with the data.
//!
//! `api` and `consumer` talk to the server, and `config` says what a stream's settings allow. `write` fills a stream, in which
//! `search` finds its position. `read` fills a channel, which keeps a `checkpoint`; `history` checks that against the stream.

mod api;
mod checkpoint;
mod config;
mod consumer;
mod history;
mod read;
mod search;
mod write;
