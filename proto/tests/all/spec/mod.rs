//! Compares the specification to the code: examples, tables, and citations of statements in tests.
#![allow(clippy::disallowed_methods)] // the pages are read from the disk; proto itself does no IO

mod datagrams;
pub(crate) mod examples;
mod first_client;
mod form;
mod jobs;
mod notation;
pub(crate) mod pages;
mod sessions;
mod statements;
mod tables;
mod vectors;
