//! Compares what a driver has printed about one channel with that channel's log.

use super::log::Log;
use super::model::{number, shown, unexpected};

#[derive(Default)]
pub(super) struct Deliveries {
    /// The offset that the driver has to report next.
    pub(super) next: u64,
    /// The records that the program has got, and was not told to discard.
    records: Vec<(u64, String)>,
}

impl Deliveries {
    pub(super) fn on_line(&mut self, words: &[&str], log: &Log) -> Result<(), String> {
        let name = &log.name;
        match *words {
            ["record", offset, payload] => {
                let offset = number(offset)?;
                ensure!(log.has_had(offset, payload), "wrong: {name} has no {} at {offset}", shown(payload));
                self.advance(offset, offset + 1, name)?;
                self.records.push((offset, payload.into()));
            }
            ["gap", from, to] => {
                ensure!(number(to)? <= log.first, "lost: a gap covers record {} of {name}", log.first);
                self.advance(number(from)?, number(to)?, name)?;
            }
            ["truncated", end] => {
                let end = number(end)?;
                for (offset, payload) in self.rewind(end) {
                    ensure!(
                        !log.has(offset, &payload),
                        "doubled: record {offset} of {name} was not rolled back"
                    );
                }
            }
            _ => return Err(unexpected(words)),
        }
        Ok(())
    }

    fn advance(&mut self, from: u64, to: u64, name: &str) -> Result<(), String> {
        let next = std::mem::replace(&mut self.next, to);
        ensure!(from >= next, "doubled: {name} went back from offset {next} to {from}");
        ensure!(from == next, "lost: records {next} to {} of {name} were left out", from - 1);
        Ok(())
    }

    fn rewind(&mut self, end: u64) -> Vec<(u64, String)> {
        self.next = self.next.min(end);
        self.records.split_off(self.records.partition_point(|(offset, _)| *offset < end))
    }

    pub(super) fn on_committed(&self, log: &Log) -> Result<(), String> {
        let Some((last, _)) = self.records.last() else { return Ok(()) };
        let is_stored = log.cursor.is_some_and(|(_, cursor)| cursor > *last);
        ensure!(is_stored, "doubled: record {last} of {} was committed, but would come again", log.name);
        Ok(())
    }

    /// Expects the next process to continue at the cursor.
    pub(super) fn on_exit(&mut self, log: &Log) -> Result<(), String> {
        let Some((_, cursor)) = log.cursor else { return Ok(()) };
        ensure!(
            cursor <= self.next,
            "lost: the cursor of {} has passed the undelivered record {}",
            log.name,
            self.next
        );
        self.rewind(cursor);
        Ok(())
    }

    pub(super) fn missing(&self, log: &Log) -> Option<String> {
        let (name, next, end) = (&log.name, self.next, log.end());
        match self.records.iter().find(|(offset, payload)| !log.has(*offset, payload)) {
            Some((offset, _)) => Some(format!("the rollback of {name} from offset {next} to {offset}")),
            None => (next < end).then(|| format!("records {next} to {} of {name}", end - 1)),
        }
    }
}
