//! Reads a whole log, as after a crash.

use netchan_proto::Record;
use netchan_proto::batch::BatchStream;
use netchan_store::Log;

/// Size of a read in bytes.
const READ: usize = 1 << 20;

/// Returns what `identify` makes of each record of a log that has removed none. Fails for an unreadable or unknown record.
pub(crate) fn read_all<T>(log: &Log, identify: impl Fn(&Record) -> Option<T>) -> Result<Vec<T>, String> {
    let name = log.name();
    let mut found = Vec::new();
    let mut at = log.first();
    let mut inflow = BatchStream::new(log.id().0);
    while at < log.visible() {
        let run = log.read(at, READ).map_err(|error| format!("{name} cannot be read at {at}: {error}"))?;
        inflow.push(run.bytes);
        while let Ok(Some(batch)) = inflow.next_batch() {
            for record in batch.records().flatten().filter(|record| record.offset >= at) {
                let unknown = || format!("{name} has bytes at {} that were never sent", record.offset);
                found.push(identify(&record).ok_or_else(unknown)?);
            }
        }
        if run.next <= at {
            return Err(format!("reading {name} at {at} leads back to {}", run.next));
        }
        at = run.next;
    }
    if found.len() as u64 != log.visible().0 {
        return Err(format!("{name} holds {} records, but ends at {}", found.len(), log.visible()));
    }
    Ok(found)
}
