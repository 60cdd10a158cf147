//! The rules for a channel's settings, whoever gives them.

use std::time::Duration;

use netchan_proto::{LogOptions, Settings};
use netchan_store::{MAX_SEGMENT_BYTES, MIN_SEGMENT_BYTES};

use crate::error::{Error, ErrorKind};

/// With less, a channel could expire before its first record. A 0 may also be meant as "never".
pub(super) const MIN_IDLE: Duration = Duration::from_secs(1);

/// Refuses a compression that this build lacks: the records would be stored without it.
pub(crate) fn check_compression(options: &LogOptions) -> Result<(), Error> {
    if options.compression.is_known() {
        return Ok(());
    }
    let what =
        format!("this node was built without {} compression; nothing was changed", options.compression);
    Err(Error::new(ErrorKind::Unsupported, what))
}

/// `options` with the given settings applied, within the limits that a log has.
pub(crate) fn merge(settings: &Settings, options: &LogOptions) -> LogOptions {
    let mut options = settings.apply_to(options);
    options.segment_bytes = options.segment_bytes.clamp(MIN_SEGMENT_BYTES, MAX_SEGMENT_BYTES);
    options
}
