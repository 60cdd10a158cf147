//! Gives the first record after lines that may be lost the header [`AFTER_LOSS`], also if only a later run has one to send.

use netchan::Timestamp;
use netchan_formats::RecordBuilder;
use netchan_formats::headers::{AFTER_LOSS, LOST_SINCE};

use super::continuing::Begin;
use crate::input::follow::{Place, SavedPlace, SentLog};

/// The loss of one source that its next record has to report, if there is one.
pub(super) struct Loss {
    log: String,
    /// When the file was modified that was sent last.
    sent_until: Option<Timestamp>,
    /// If no record has told of a loss yet, when that began; empty if this is not known.
    since: Option<String>,
    /// Keeps `since` for the next run.
    saved: Option<SavedPlace>,
}

impl Loss {
    pub(super) fn new(begin: &Begin, log: String) -> Loss {
        let saved = begin.sent.as_ref().map(|list| list.saved().loss_mark());
        let since = saved
            .as_ref()
            .filter(|_| begin.sequence > 0)
            .and_then(|saved| String::from_utf8(saved.read()?.0).ok());
        Loss { log, sent_until: begin.sent.as_ref().and_then(SentLog::modified).map(Timestamp), since, saved }
    }

    /// All lines before this place are sent.
    pub(super) fn pass(&mut self, place: &Place) {
        if place.line() > 0 {
            self.sent_until = Some(Timestamp(place.modified));
        }
    }

    /// Lines after those that were sent may be lost.
    pub(super) fn begin(&mut self) {
        let since =
            self.since.get_or_insert_with(|| self.sent_until.map(Timestamp::to_rfc3339).unwrap_or_default());
        // Without it, only a later run lacks the header.
        self.saved.iter().for_each(|saved| drop(saved.write(since.as_bytes(), false)));
    }

    #[inline]
    pub(super) fn is_untold(&self) -> bool {
        self.since.is_some()
    }

    /// The builder for the next record, if that gets the header.
    #[inline]
    pub(super) fn builder(&self, usual: &RecordBuilder) -> Option<RecordBuilder> {
        let since = self.since.as_ref()?;
        let builder = usual.clone().header(AFTER_LOSS, &self.log);
        Some(if since.is_empty() { builder } else { builder.header(LOST_SINCE, since) })
    }

    /// A record was sent.
    #[inline]
    pub(super) fn end(&mut self) {
        if self.since.take().is_some() {
            self.saved.iter().for_each(SavedPlace::clear);
        }
    }
}
