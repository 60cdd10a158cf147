//! Has the node also send the records that follow a sender's loss, whatever the filter: a search is not to seem complete.

use netchan::{BorrowedRecord, Filter, Timestamp};
use netchan_formats::Loss;
use netchan_formats::headers::AFTER_LOSS;
use netchan_proto::filter::View;
use netchan_proto::filter::terms::Field;

use crate::args;
use crate::terminal::formats;
use crate::terminal::status::Status;

/// Returns true if the filter tests the age of each key's value. A node would take the time of a move for it, so the command applies it.
fn tests_age_of_keys(args: &args::Recv) -> bool {
    args.each_key && args.filter.iter().flat_map(Filter::terms).any(|term| term.field == Field::Time)
}

/// The same command with a filter that lets these records pass too, unless that would be too large.
pub(super) fn with_marked(args: &args::Recv) -> args::Recv {
    if tests_age_of_keys(args) {
        return args::Recv { filter: None, ..args.clone() };
    }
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
    tests_age: bool,
}

impl Wanted {
    pub(super) fn new(args: &args::Recv) -> Wanted {
        let from = args.wanted_from.filter(|_| args.start.last.is_none());
        Wanted {
            filter: args.filter.clone(),
            from,
            until: args.events_until,
            is_by_event_time: args.without_event_time.is_some(),
            tests_age: tests_age_of_keys(args),
        }
    }

    /// Warns of a loss before a record of `channel`, if it concerns the command. Returns false if the node has sent a record that the filter does not select.
    #[inline]
    pub(super) fn see(
        &self,
        record: &BorrowedRecord<'_>,
        channel: impl FnOnce() -> String,
        status: Status,
    ) -> bool {
        if record.headers().get(AFTER_LOSS).is_none() && !self.tests_age {
            return true;
        }
        let record = &record.to_record();
        match Loss::before(record) {
            Some(loss) if loss.may_be_in(self.from, self.until, self.is_by_event_time) => {
                formats::print_loss(&loss, &channel(), status);
            }
            None if !self.tests_age => return true,
            _ => {}
        }
        let timestamp = if self.tests_age { record.first_timestamp() } else { record.timestamp };
        let view = View { timestamp, ..record.into() };
        self.filter.as_ref().is_none_or(|filter| filter.matches(&view) != Ok(false))
    }
}
