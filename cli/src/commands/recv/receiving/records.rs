//! Chooses the records that `recv` writes or gives to its command, and counts them.

use netchan::BorrowedRecord;
use netchan_pipeline::Source;
use netchan_pipeline::export::{Choice, Chooser};

use crate::args;
use crate::commands::recv::last::Bound;
use crate::commands::recv::losses::Wanted;
use crate::output::batch::{Batch, Entry};
use crate::stop::Stop;
use crate::terminal::status::Status;

pub(super) struct Records {
    /// How many records are still wanted. `None`: all.
    pub(super) left: Option<u64>,
    pub(super) received: u64,
    /// The last step has brought a record, wanted or not.
    pub(super) has_new: bool,
    pub(super) bound: Option<Bound>,
    /// The records that the command of `--exec` has not taken yet.
    pub(super) batch: Batch,
    has_command: bool,
    wanted: Wanted,
    stop: Stop,
    status: Status,
}

impl Records {
    pub(super) fn new(args: &args::Recv, stop: Stop, status: Status) -> Records {
        Records {
            left: args.count,
            received: 0,
            has_new: false,
            bound: None,
            batch: Batch::default(),
            has_command: args.exec.is_some(),
            wanted: Wanted::new(args),
            stop,
            status,
        }
    }

    pub(super) fn count(&mut self, records: u64) {
        self.received += records;
        if let Some(left) = &mut self.left {
            *left -= records;
        }
    }

    #[inline]
    fn is_after_end(&mut self, source: &Source, record: &BorrowedRecord<'_>) -> bool {
        let Some(bound) = &mut self.bound else { return false };
        let place = source.channel().zip(source.position_at(record.offset));
        place.is_some_and(|(channel, position)| bound.excludes(channel, position, record))
    }

    fn add_to_batch(&mut self, source: &Source, record: &BorrowedRecord<'_>) -> Choice {
        let Some(channel) = source.channel().cloned() else { return Choice::Skip };
        let entry =
            Entry { channel, after: source.position_after(record.offset), record: record.to_record() };
        self.batch.push(entry, || source.label());
        Choice::Hold
    }
}

impl Chooser for Records {
    fn most(&self) -> usize {
        // After a command has run, the position of the source is saved. So that must not have passed further records.
        let most = if self.has_command { Some(1) } else { self.left };
        most.and_then(|most| usize::try_from(most).ok()).unwrap_or(usize::MAX)
    }

    #[inline]
    fn choose(&mut self, source: &Source, record: &BorrowedRecord<'_>) -> Choice {
        self.has_new = true;
        let is_selected = self.wanted.see(record, || source.label(), self.status);
        if self.is_after_end(source, record) || !is_selected {
            return Choice::Skip;
        }
        if self.has_command {
            return self.add_to_batch(source, record);
        }
        self.count(1);
        Choice::Write
    }

    fn is_stopped(&self) -> bool {
        self.stop.asked().is_some()
    }
}
