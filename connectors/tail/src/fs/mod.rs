//! Reads directories and files. Nothing here decides what is sent.

pub(crate) mod content;
pub(crate) mod inputs;
pub(crate) mod listing;
pub(crate) mod probe;
pub(crate) mod reader;
pub(crate) mod snapshot;
