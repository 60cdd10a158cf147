//! Tools for a data directory: `verify` reads everything and changes nothing, `repair` sets damage aside.
//!
//! Each file uses only those above it:
//!
//! | file | contents |
//! |---|---|
//! | `files` | a data directory's segments and small files |
//! | `verify_report`, `verify_segment` | what is reported of a log; checks one segment |
//! | `close_notes` | how logs ended when they were closed, from the state log's files |
//! | `verify` | checks a data directory |
//! | `segment_scan` | which parts of a segment are intact |
//! | `repair_log` | the report of a repair, and its log lines |
//! | `repair_segments`, `repair` | repairs the segments of a log; a data directory |
//! | `copy_log`, `renew` | copies a log under another id; gives a data directory new ids |

pub(crate) mod close_notes;
mod copy_log;
mod files;
pub(crate) mod renew;
pub(crate) mod repair;
pub(crate) mod repair_log;
mod repair_segments;
mod segment_scan;
pub(crate) mod verify;
pub(crate) mod verify_report;
mod verify_segment;
