//! Checks that nothing keeps growing under a steady load, by comparing a short run of all programs with a long one.
//!
//! Rooms come and go meanwhile, their copies expire, and readers leave for good.
//!
//! The memory of a program is what its kill frees. So every table counts, also one that nobody has thought of.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use netchan_store::disk::{Disk, SimDisk};

use super::plan::{APPS, DEVICE, HUB, Program};
use super::{DAY, LONG_SILENCE, Life, SECOND};
use crate::runtime::{lock, note, now, sleep};

/// The time between two jumps of a month, each of which ends the holds of readers that have left.
const PERIOD: Duration = Duration::from_secs(300);
/// The time in which a node with shrunk tables acts on a long silence.
const GRACE: Duration = Duration::from_secs(190);
/// The periods of both runs. The first is long enough to fill the shrunk tables, and to begin retention.
const RUNS: [u32; 2] = [3, 8];

/// A measured value, and the amount by which it varies at the same load. The hub has up to twenty copies more or fewer, while the longer run
/// has over a hundred further ones.
struct Size {
    value: u64,
    slack: u64,
}

impl Life {
    pub(super) async fn check_growth(self: &Arc<Self>) {
        self.measure_after(0).await;
        let short = self.measure_after(RUNS[0]).await;
        let mut grown = compare(&short, self.measure_after(RUNS[1]).await);
        if !grown.is_empty() {
            // A run may end just after a burst of new rooms. What grows with time does so in every long run.
            let again = compare(&short, self.measure_after(RUNS[1]).await);
            grown.retain(|what, _| again.contains_key(what));
        }
        for text in grown.into_values() {
            self.ledger().violate(text);
        }
        self.ledger().report.count("steady runs");
    }

    async fn measure_after(self: &Arc<Self>, periods: u32) -> BTreeMap<String, Size> {
        for period in 0..periods {
            if period > 0 {
                self.freeze(LONG_SILENCE + DAY);
                // A visit is a use, after which the guests would hold a copy for another month.
                *lock(&self.no_visits_until) = now().plus(GRACE);
            }
            sleep(PERIOD).await;
        }
        [HUB, DEVICE].into_iter().chain(APPS).for_each(|machine| self.note_crash(machine, SECOND));
        let mut sizes = BTreeMap::new();
        // The programs of a machine count together.
        for (program, process) in std::mem::take(&mut *lock(&self.running)) {
            let freed = -allocation_counter::measure(|| process.kill()).bytes_current;
            let what = format!("the bytes in the memory of {:?}", program.machine());
            sizes.entry(what).or_insert(Size { value: 0, slack: 384 << 10 }).value +=
                freed.max(0).cast_unsigned();
        }
        for machine in [HUB, DEVICE] {
            let disk = machine.disk().fork(0);
            let mut add = |what, value, slack| {
                sizes.insert(format!("the {what} of {machine:?}"), Size { value, slack })
            };
            add("bytes on the disk", disk.used(), 512 << 10);
            add("files", count_files(&disk, ""), 75);
            let store = machine.copy_of_store();
            add("keys in the state log", store.state().scan(b"").len() as u64, 110);
        }
        // Both runs need the same holder, since a server that passes connections on has buffers for each.
        let holder = Program::Server;
        self.start(holder);
        sleep(SECOND).await;
        Program::ALL.into_iter().filter(|program| *program != holder).for_each(|program| self.start(program));
        sizes
    }
}

/// Returns what has grown by more than its slack, each with a sentence that says so.
fn compare(short: &BTreeMap<String, Size>, long: BTreeMap<String, Size>) -> BTreeMap<String, String> {
    let mut grown = BTreeMap::new();
    for (what, long) in long {
        let before = short.get(&what).map_or(0, |size| size.value);
        let text = format!("{what} grow from {before} to {}", long.value);
        note(&text);
        if long.value > before + long.slack {
            grown.insert(what, text);
        }
    }
    grown
}

fn count_files(disk: &SimDisk, path: &str) -> u64 {
    1 + disk
        .list(path)
        .unwrap_or_default()
        .iter()
        .map(|name| count_files(disk, &format!("{path}/{name}")))
        .sum::<u64>()
}
