//! Stores with a bucket that loses answers, creates objects late and goes away, on hosts that are killed, wiped, frozen and cut off.
//!
//! Of three seeds, two have three hosts in safe mode. The third has one in backup mode, whose directory is also used without the bucket.
//! Those with an odd number keep a history.
//!
//! | file | contents |
//! |---|---|
//! | `objects` | the bucket |
//! | `history` | what the bucket had at each time |
//! | `world` | time, requests on their way, and faults |
//! | `oracle` | what was acknowledged, and whether a store has it |
//! | `program` | what runs on a host |
//! | `keys` | the keys of records and their lookups, in the runs that have them |

mod history;
mod keys;
pub(crate) mod objects;
mod oracle;
mod program;
mod world;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use netchan_store::bucket::{BucketError, BucketMode, restore};
use netchan_store::disk::SimDisk;
use netchan_store::{Store, StoreError};

use self::oracle::Oracle;
use self::program::Program;
use self::world::World;
use crate::members::Report;

/// The time with faults, which is spent in rounds with a restore after each, and the time that the hosts get to recover.
const ROUND: Duration = Duration::from_secs(5);
const ROUNDS: u32 = 3;
const RECOVERY: Duration = Duration::from_secs(60);

struct Simulation {
    world: Mutex<World>,
    oracle: Mutex<Oracle>,
    programs: Vec<Mutex<Program>>,
    has_keys: bool,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Simulation {
    /// Lets a moment pass. A program that waits for the bucket calls this too, so all others go on meanwhile.
    fn tick(self: &Arc<Self>) {
        lock(&self.world).tick();
        for program in &self.programs {
            if let Ok(mut program) = program.try_lock()
                && let Err(violation) = program.run(self)
            {
                lock(&self.world).violate(violation);
            }
        }
    }

    fn run_until(self: &Arc<Self>, is_done: impl Fn(&World) -> bool) -> Result<(), String> {
        while !is_done(&lock(&self.world)) {
            self.tick();
            lock(&self.world).report.violation.clone().map_or(Ok(()), Err)?;
        }
        Ok(())
    }

    /// Restores the bucket as it is, and checks the result. With `is_complete` it must have all that was acknowledged.
    fn check_bucket(&self, is_complete: bool) -> Result<(), String> {
        let (disk, world) = (SimDisk::new(1), lock(&self.world));
        match restore(Arc::new(disk.clone()), Arc::clone(&world.objects) as _, &mut |_| ()) {
            Ok(_) | Err(StoreError::Bucket { source: BucketError::Empty, .. }) => disk.lose_all(),
            Err(error) => return Err(format!("restore: {error}")),
        }
        let store = Store::open(Arc::new(disk), world.store_options(1)).map_err(|error| error.to_string())?;
        let found =
            oracle::read(&store, self.has_keys).map_err(|error| format!("after a restore: {error}"))?;
        let term = if is_complete { u64::MAX } else { 0 };
        lock(&self.oracle).check(&found, term).map_err(|violation| format!("after a restore: {violation}"))
    }

    fn run(self: &Arc<Self>) -> Result<(), String> {
        let is_safe = lock(&self.world).mode == BucketMode::Safe;
        for round in 1..=ROUNDS {
            self.run_until(|world| world.elapsed() >= ROUND * round)?;
            self.check_bucket(is_safe)?;
            lock(&self.world).check_history()?;
        }
        self.run_until(|world| world.has_finished)?;
        self.check_bucket(true)
    }
}

/// Runs a seed. With `trace`, the report tells what happened.
#[must_use]
pub fn run(seed: u64, trace: bool) -> Report {
    simulate(seed, trace, false)
}

/// Like [`run`], with indexes, and a channel that keeps the latest record of each key.
#[must_use]
pub fn run_with_keys(seed: u64, trace: bool) -> Report {
    netchan_store::shrink_tables(true);
    let report = simulate(seed, trace, true);
    netchan_store::shrink_tables(false);
    report
}

fn simulate(seed: u64, trace: bool, has_keys: bool) -> Report {
    let world = World::new(seed, trace);
    let programs = (0..world.hosts.len()).map(|host| Mutex::new(Program::new(host, seed))).collect();
    let simulation =
        Arc::new(Simulation { world: Mutex::new(world), oracle: Mutex::default(), programs, has_keys });
    let violation = simulation.run().err();
    Report { violation, ..lock(&simulation.world).report.clone() }
}
