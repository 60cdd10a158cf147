//! The state that the server's frames have reported to a publisher. It decides which faults give it a reason to fail.

use crate::layouts::TABLES;
use crate::value::{Item, NONE};

#[derive(Default)]
pub(super) struct Told {
    pub(super) has_opened: bool,
    /// The numbers of records that were acknowledged at any level, and as durable.
    pub(super) written: u64,
    pub(super) durable: u64,
    /// F of NC-PUB-035, for a publisher that only trusts durable acknowledgements.
    pub(super) floor: u64,
}

impl Told {
    pub(super) fn add(&mut self, frame: &Item) -> Result<(), String> {
        let (end, is_durable, floor) = match frame.name {
            "PUBLISH_OPENED" => {
                self.has_opened = true;
                let known = TABLES.layout("KNOWN")?.decode(frame.bytes("parameters")?)?;
                (frame.number("next")?, true, known.number("end")?)
            }
            "PUBLISH_ACK" => {
                let (count, offset) = (frame.number("count")?, frame.number("offset")?);
                let floor = if offset == NONE { 0 } else { offset + count };
                (frame.number("sequence")?.saturating_add(count), frame.number("level")? == 2, floor)
            }
            _ => return Ok(()),
        };
        self.written = self.written.max(end);
        if is_durable {
            (self.durable, self.floor) = (self.durable.max(end), self.floor.max(floor));
        }
        Ok(())
    }
}
