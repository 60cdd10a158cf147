//! Everything that is written to the terminal beside records: status lines, logs, progress bars, tables, questions.

pub(crate) mod blocking;
pub(crate) mod closed_stream;
pub(crate) mod events;
pub(crate) mod formats;
pub(crate) mod log;
pub(crate) mod progress;
pub(crate) mod prompt;
pub(crate) mod rate_limit;
pub(crate) mod status;
pub(crate) mod stdout;
pub(crate) mod table;
pub(crate) mod units;
