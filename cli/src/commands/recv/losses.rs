//! Has the node also send the records that follow a sender's loss, whatever the filter: a search is not to seem complete.

use netchan::{BorrowedRecord, Filter, Timestamp};
use netchan_formats::Loss;
use netchan_formats::headers::AFTER_LOSS;

use crate::args;
use crate::terminal::formats;
use crate::terminal::status::Status;

/// The same command with a filter that lets these records pass too, unless that would be too large.
pub(super) fn with_marked(args: &args::Recv) -> args::Recv {
    let wider = |own: &Filter| Filter::parse(&format!("({}) or header.{AFTER_LOSS} exists", own.text())).ok();
    args::Recv {
        filter: args.filter.as_ref().and_then(wider).or_else(|| args.filter.clone()),
        ..args.clone()
    }
}

/// The records that the command itself selects.
pub(super) struct Wanted {
    filter: Option<Filter>,
    from: Option<Timestamp>,
    until: Option<Timestamp>,
    is_by_event_time: bool,
}

impl Wanted {
    pub(super) fn new(args: &args::Recv) -> Wanted {
        let from = args.wanted_from.filter(|_| args.start.last.is_none());
        Wanted {
            filter: args.filter.clone(),
            from,
            until: args.events_until,
            is_by_event_time: args.without_event_time.is_some(),
        }
    }

    /// Warns of a loss before a record of `channel`, if it concerns the command. Returns false if the record has come only for that.
    #[inline]
    pub(super) fn see(
        &self,
        record: &BorrowedRecord<'_>,
        channel: impl FnOnce() -> String,
        status: Status,
    ) -> bool {
        if record.headers().get(AFTER_LOSS).is_none() {
            return true;
        }
        let record = &record.to_record();
        let Some(loss) = Loss::before(record) else { return true };
        if loss.may_be_in(self.from, self.until, self.is_by_event_time) {
            formats::print_loss(&loss, &channel(), status);
        }
        self.filter.as_ref().is_none_or(|filter| filter.matches(&record.into()) != Ok(false))
    }
}
