//! Tells the user that another program has the database locked.

use std::path::Path;
use std::time::Duration;

use netchan_pipeline::sqlite::Event;

use crate::connect::timeout::REPORT_INTERVAL;
use crate::terminal::status::Status;

/// How long the database may be locked before that is reported. The transactions of other programs are usually shorter.
const SLOW_LOCK: Duration = Duration::from_secs(3);

/// Returns a function that prints the events about the lock of `database`.
pub(super) fn reporter(database: &Path, status: Status) -> impl FnMut(Event<'_>) {
    let (path, mut reported) = (database.display(), None);
    move |event| match event {
        Event::Locked(waited) if waited >= reported.map_or(SLOW_LOCK, |last| last + REPORT_INTERVAL) => {
            status.warn(format_args!("another program has {path} locked: waiting for it"));
            reported = Some(waited);
        }
        Event::Unlocked if reported.take().is_some() => {
            status.tell(format_args!("{path} is no longer locked"))
        }
        _ => {}
    }
}
