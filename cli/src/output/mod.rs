//! Hands received records to a command ([`exec`], in a [`batch`]), and notices when stdout is [`closed`]. `netchan_pipeline` writes files and tables.

pub(crate) mod batch;
pub(crate) mod closed;
pub(crate) mod exec;
