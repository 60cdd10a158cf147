//! The last events of a case with their bytes, which a failure shows.

use std::collections::VecDeque;
use std::fmt;

use crate::value::hex;

const MAX_EVENTS: usize = 40;
const MAX_EVENT_BYTES: usize = 192;

#[derive(Default)]
pub(crate) struct Transcript {
    events: VecDeque<Event>,
    dropped: usize,
}

struct Event {
    title: String,
    bytes: Vec<u8>,
    cut: usize,
}

impl Transcript {
    pub(crate) fn add(&mut self, title: String, bytes: &[u8]) {
        if self.events.len() == MAX_EVENTS {
            self.events.pop_front();
            self.dropped += 1;
        }
        let (kept, cut) = bytes.split_at(bytes.len().min(MAX_EVENT_BYTES));
        self.events.push_back(Event { title, bytes: kept.to_vec(), cut: cut.len() });
    }
}

impl fmt::Display for Transcript {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.dropped > 0 {
            writeln!(out, "({} earlier events)", self.dropped)?;
        }
        for Event { title, bytes, cut } in &self.events {
            writeln!(out, "{title}")?;
            for row in bytes.chunks(32) {
                writeln!(out, "        {}", hex(row, " "))?;
            }
            if *cut > 0 {
                writeln!(out, "        ({cut} more bytes)")?;
            }
        }
        Ok(())
    }
}
