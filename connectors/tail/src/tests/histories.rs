//! Random histories of a log that is written, rotated, compressed and touched, while its follower is killed and its channel is restored.
//!
//! `NETCHAN_SEEDS=10000` runs more of them. `NETCHAN_SEED=7` runs one, and prints it.

use std::collections::{BTreeMap, BTreeSet};

use netchan_formats::Split;

use super::disk::{Change, gzip};
use super::world::{Channel, World};
use crate::disk::{MILLISECOND, SECOND};
use crate::{EventKind, Reason};

const LOG: &str = "app.log";

/// Seeds with rare races, which each run includes.
const RARE: [u64; 2] = [25_196, 28_218];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Text {
    Unique,
    /// Each file begins with the same line, which may be longer than a mark covers.
    Banner(usize),
    /// A job writes the same line again and again.
    Equal,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Naming {
    Falling,
    BeforeExtension,
    Rising,
    Dated,
}

/// The choices that hold for a whole history.
#[derive(Clone, Copy, Debug)]
struct Setup {
    text: Text,
    naming: Naming,
    /// The chances in 4 that a rotation copies, and that it compresses.
    copies: u8,
    compresses: u8,
    /// The rotated files that are kept, if some are deleted.
    kept: Option<usize>,
    has_late_lines: bool,
    is_multiline: bool,
    loses_ledgers: bool,
    input: &'static str,
}

impl Setup {
    fn new(random: &mut fastrand::Rng) -> Setup {
        let text = random
            .choice([
                Text::Unique,
                Text::Unique,
                Text::Unique,
                Text::Banner(5),
                Text::Banner(5000),
                Text::Equal,
            ])
            .unwrap();
        let (is_unique, extra) = (text == Text::Unique, random.u8(..6));
        let naming = random
            .choice([
                Naming::Falling,
                Naming::Falling,
                Naming::BeforeExtension,
                Naming::Rising,
                Naming::Dated,
            ])
            .unwrap();
        let input = random.choice([LOG, LOG, "", "*.log"]).unwrap();
        Setup {
            text,
            naming,
            copies: random.choice([0, 4, if is_unique { 2 } else { 4 }]).unwrap(),
            compresses: random.u8(..=4),
            // Late lines of a file that is deleted unseen leave no trace.
            kept: (random.u8(..4) == 0 && extra != 0).then(|| random.usize(1..4)),
            has_late_lines: is_unique && extra == 0,
            is_multiline: is_unique && extra == 1,
            // In a directory, `app.1.log` is a log of its own if neither its log nor a ledger is there.
            loses_ledgers: is_unique
                && extra == 2
                && (input == LOG || matches!(naming, Naming::Falling | Naming::Rising)),
            input,
        }
    }
}

struct History {
    world: World,
    setup: Setup,
    written: Vec<String>,
    /// Lines from between a copy and its truncation, which no reader is sure to get.
    dropped: BTreeSet<String>,
    /// The names of the rotated files, the oldest first, and the number of rotations.
    rotated: Vec<String>,
    rotations: usize,
    has_deleted: bool,
    /// The newest rotated file was renamed, so that a writer may still have it open.
    was_renamed: bool,
    backup: Channel,
    trace: Vec<String>,
}

impl History {
    fn queue(&mut self, change: Change) {
        self.trace.push(match &change {
            Change::Append(name, bytes) => {
                format!("  {name} += {} bytes, up to line {}", bytes.len(), self.written.len())
            }
            change => format!("  {change:?}"),
        });
        self.world.disk.files().queued.push_back(change);
    }

    /// Writes in two parts, so that the follower may see half a line, or half a file.
    fn append(&mut self, name: &str, bytes: &[u8]) {
        let (first, rest) = bytes.split_at(self.world.random.usize(..=bytes.len().saturating_sub(1)));
        if !first.is_empty() {
            self.queue(Change::Append(name.into(), first.to_vec()));
        }
        self.queue(Change::Append(name.into(), rest.to_vec()));
    }

    fn get(&self, name: &str) -> Option<(Vec<u8>, i64)> {
        self.world.disk.files().get(name)
    }

    fn write(&mut self, name: &str, count: usize) {
        let first = self.written.len();
        if let (Text::Banner(len), true) =
            (self.setup.text, self.get(name).is_none_or(|(bytes, _)| bytes.is_empty()))
        {
            self.written.push("b".repeat(len));
        }
        for _ in 0..count {
            let padding = "x".repeat(self.world.random.choice([0, 0, 60, 3000]).unwrap());
            self.written.push(if self.setup.text == Text::Equal {
                "ok".into()
            } else {
                format!("{} {padding}", self.written.len())
            });
        }
        if self.written.len() > first {
            self.append(name, (self.written[first..].join("\n") + "\n").as_bytes());
        }
    }

    fn rotate(&mut self) {
        let Some((bytes, _)) = self.get(LOG) else { return };
        self.rotations += 1;
        let (naming, rotations) = (self.setup.naming, self.rotations);
        let name = |age: usize| match naming {
            Naming::Falling => format!("app.log.{}", age + 1),
            Naming::BeforeExtension => format!("app.{}.log", age + 1),
            Naming::Rising => format!("app.log.{}", rotations - age),
            Naming::Dated => format!("app.log-{}0101", 2000 + rotations - age),
        };
        if Some(self.rotated.len()) >= self.setup.kept.or(Some(usize::MAX)) {
            let oldest = self.rotated.remove(0);
            self.queue(Change::Remove(oldest));
            self.has_deleted = true;
        }
        for (at, old) in self.rotated.clone().into_iter().enumerate() {
            self.rotated[at] = name(self.rotated.len() - at) + if old.ends_with(".gz") { ".gz" } else { "" };
            if self.rotated[at] != old {
                self.queue(Change::Rename(old, self.rotated[at].clone()));
            }
        }
        self.rotated.push(name(0));
        self.was_renamed = self.world.random.u8(..4) >= self.setup.copies;
        if self.was_renamed {
            self.queue(Change::Rename(LOG.into(), name(0)));
            if self.world.random.bool() {
                self.append(LOG, b"");
            }
            return;
        }
        self.append(&name(0), &bytes);
        if self.setup.text == Text::Unique && !self.setup.loses_ledgers && self.world.random.u8(..8) == 0 {
            self.written.push(format!("{} dropped", self.written.len()));
            self.dropped.extend(self.written.last().cloned());
            self.queue(Change::Append(LOG.into(), format!("{}\n", self.written.last().unwrap()).into()));
        }
        self.queue(Change::Truncate(LOG.into()));
    }

    /// Compresses a file in one or two members, with its time or a new one.
    fn compress(&mut self, at: usize) {
        let name = self.rotated[at].clone();
        let Some((bytes, time)) = self.get(&name).filter(|_| !name.ends_with(".gz")) else { return };
        let (packed, halves) = (format!("{name}.gz"), bytes.split_at(bytes.len() / 2));
        let members = if self.world.random.u8(..4) == 0 {
            [gzip(halves.0), gzip(halves.1)].concat()
        } else {
            gzip(&bytes)
        };
        self.append(&packed, &members);
        if self.world.random.u8(..4) > 0 {
            self.queue(Change::Touch(packed.clone(), Some(time)));
        }
        self.queue(Change::Remove(name));
        self.rotated[at] = packed;
    }

    /// Gives a file a new time, and perhaps a new inode.
    fn touch(&mut self, at: usize) {
        let name = self.rotated[at].clone();
        if self.world.random.u8(..3) == 0 {
            self.append(".copy", &self.get(&name).unwrap().0);
            self.queue(Change::Rename(".copy".into(), name));
        } else {
            self.queue(Change::Touch(name, None));
        }
    }

    /// Lets the queued changes race with the follower, which may then be left in the middle of anything.
    fn race(&mut self) {
        for _ in 0..self.world.random.u8(1..4) {
            self.world.pass(100 * MILLISECOND);
            let steps = self.world.random.choice([0, 3, 10, 100, 100]).unwrap();
            (0..self.world.random.usize(..=steps)).all(|_| self.world.step());
        }
        self.world.disk.files().drain();
        self.world.pass(10 * MILLISECOND);
        self.trace.push(format!(
            "    {} records, {} events",
            self.world.channel.records.len(),
            self.world.events.len()
        ));
    }

    fn act(&mut self) {
        let random = &mut self.world.random;
        let (choice, count, any) = (random.u8(..24), random.usize(..4), random.choice(0..self.rotated.len()));
        let what = match (choice, any) {
            (0..4, _) => {
                self.rotate();
                self.race();
                let at = self
                    .rotated
                    .len()
                    .checked_sub(1 + count % 2)
                    .filter(|_| self.world.random.u8(..4) < self.setup.compresses);
                at.inspect(|at| self.compress(*at));
                "rotate"
            }
            (4, Some(at)) => {
                self.touch(at);
                "touch"
            }
            (5 | 6, Some(_))
                if self.setup.has_late_lines
                    && self.was_renamed
                    && !self.rotated.last().unwrap().ends_with(".gz") =>
            {
                self.write(&self.rotated.last().unwrap().clone(), count);
                "write late"
            }
            (7..10, _) => {
                self.world.kill();
                if count == 0 {
                    self.world.disk.files().cut_ledgers();
                } else if count == 1 && self.setup.loses_ledgers {
                    self.world.disk.files().state.clear();
                }
                "kill"
            }
            (10..14, _) => {
                self.world.run.take_if(|run| run.follower.is_done());
                self.world.options.follows = count > 0 || self.setup.input != LOG || self.get(LOG).is_none();
                self.world.start();
                if self.world.options.follows { "follow" } else { "resume" }
            }
            (14, _) => {
                self.world.is_reachable = !self.world.is_reachable || count > 1;
                if self.world.is_reachable { "node up" } else { "node down" }
            }
            (15, _) if count < 2 => {
                self.backup = self.world.channel.clone();
                "back up"
            }
            (15, _) => {
                self.world.kill();
                self.world.channel = self.backup.clone();
                "restore"
            }
            (16, _) => {
                self.world.work(2 * SECOND);
                self.world.pass(100 * SECOND * count as i64);
                "wait"
            }
            _ => {
                self.write(LOG, count);
                "write"
            }
        };
        self.trace.push(format!("{what} {count}"));
        self.race();
    }

    fn run(seed: u64) -> History {
        let setup = Setup::new(&mut fastrand::Rng::with_seed(!seed));
        let (written, dropped, rotated, backup, trace) = Default::default();
        let world = World::new(seed, setup.input);
        let mut it = History {
            world,
            setup,
            written,
            dropped,
            rotated,
            rotations: 0,
            has_deleted: false,
            was_renamed: false,
            backup,
            trace,
        };
        if setup.is_multiline {
            it.world.options.split = Split::Before(regex::bytes::Regex::new(r"^\d*[048] ").unwrap().into());
        }
        it.write(LOG, 1);
        it.race();
        // Without its ledger, a follower needs the channel's first note.
        if setup.loses_ledgers {
            it.world.send()
        } else {
            it.world.start()
        }
        it.backup = it.world.channel.clone();
        (0..50).for_each(|_| it.act());
        it.write(LOG, 1);
        (it.world.is_reachable, it.world.options.follows) = (true, true);
        for _ in 0..2 {
            it.world.send();
            it.world.kill();
        }
        it
    }

    /// Returns the kind of outcome, or what is wrong with it.
    fn judge(&self) -> Result<&'static str, String> {
        let (mut sent, mut written, mut surplus) =
            (self.world.lines(), self.written.clone(), BTreeMap::new());
        written.retain(|line| !self.dropped.contains(line) || sent.contains(line));
        for (lines, sign) in [(&sent, 1), (&written, -1)] {
            lines
                .iter()
                .for_each(|line| *surplus.entry(format!("{line:.4}..{}", line.len())).or_insert(0) += sign);
        }
        surplus.retain(|_, count| *count != 0);
        if self.setup.has_late_lines {
            sent.sort();
            written.sort();
        }
        let has_loss = self.world.has_event(|it| matches!(it, EventKind::Lost { .. }));
        let may_miss = self.world.has_event(|it| {
            matches!(it, EventKind::MayMiss(_) | EventKind::Rewritten(_) | EventKind::Edited(_))
        });
        let may_repeat = self.world.has_event(|it| matches!(it, EventKind::MayRepeat(_)));
        let has_copy = self.world.has_event(|it| matches!(it, EventKind::LeftOut(Reason::Copy(_))));
        let (lacks, repeats) =
            (surplus.values().any(|count| *count < 0), surplus.values().any(|count| *count > 0));
        let is_unique = self.setup.text == Text::Unique;
        match () {
            _ if has_loss
                && !self.has_deleted
                && self.dropped.is_empty()
                && (is_unique || !may_miss && !has_copy) =>
            {
                Err("a loss is reported, though nothing was deleted".into())
            }
            _ if sent == written => Ok("exact"),
            _ if surplus.is_empty() => Err("the order is wrong".into()),
            _ if lacks && !repeats && self.has_deleted && has_loss => Ok("reported loss"),
            _ if lacks && !repeats && self.has_deleted && may_miss => Ok("reported doubt"),
            // An empty rotated file that gets late lines and is compressed cannot be recognised.
            _ if !repeats
                && self.setup.has_late_lines
                && self.world.has_event(|it| matches!(it, EventKind::LeftOut(Reason::Stray(_)))) =>
            {
                Ok("reported doubt")
            }
            _ if !is_unique && (has_copy || may_miss || (!lacks || has_loss) && (!repeats || may_repeat)) => {
                Ok("reported doubt")
            }
            _ => Err(format!("lines too many: {surplus:?}")),
        }
    }
}

/// NC-FIL-003, NC-FIL-004
#[test]
#[ignore = "slow"]
fn each_line_arrives_once_or_a_loss_or_a_doubt_is_reported() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let seeds: BTreeSet<u64> = match number("NETCHAN_SEED") {
        Some(seed) => [seed].into(),
        None => (0..number("NETCHAN_SEEDS").unwrap_or(150)).chain(RARE).collect(),
    };
    let (mut outcomes, mut failures) = (BTreeMap::new(), Vec::new());
    for seed in seeds {
        let history = History::run(seed);
        if number("NETCHAN_SEED").is_some() {
            println!("{}\n{:?}", history.trace.join("\n"), history.world.events);
        }
        match history.judge() {
            Ok(outcome) => *outcomes.entry(outcome).or_insert(0) += 1,
            Err(why) => failures.push(format!("seed {seed}: {:?}: {why:.150}", history.setup)),
        }
    }
    println!("{outcomes:?}");
    assert!(failures.is_empty(), "{} histories:\n{}", failures.len(), failures.join("\n"));
}
