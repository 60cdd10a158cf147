//! The families of channels, and the settings that a seed gives to each.

use std::time::Duration;

use netchan_proto::{Compression, Durability, Keys, Partitions, Retention, Settings, WhenFull};

use super::plan::{DEVICE, Focus, HUB};
use super::{DAY, SECOND};
use crate::rng::Rng;
use crate::runtime::{Machine, wall_time};

/// An idle time that passes while programs run.
pub(super) const SHORT_IDLE: Duration = Duration::from_secs(20);
/// No disk has this many bytes free.
pub(super) const NEVER_FREE: u64 = u64::MAX - 1;

/// The partitions of [`Family::Parts`].
pub(super) fn partitions() -> Partitions {
    Partitions::new(3).expect("a channel can have three partitions")
}

/// Channels that have the same settings and the same readers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Family {
    Events,
    Derived,
    Jobs,
    /// Those of calls whose caller has gone.
    Results,
    /// The partitions of one channel.
    Parts,
    Rooms,
    /// All channels of the device.
    Logs,
    /// Their copies on the hub.
    Copies,
    Accounts,
    /// It keeps the latest record of each key.
    Prices,
}

impl Family {
    /// Those of a life without keys.
    pub(super) const PLAIN: [Family; 8] = {
        use Family::*;
        [Events, Derived, Jobs, Results, Parts, Rooms, Logs, Copies]
    };

    pub(super) fn of(name: &str) -> Family {
        let has_name =
            |family: &Family| family.pattern().split(['/', '@']).next() == name.split(['/', '@']).next();
        let mut all = Family::PLAIN.into_iter().chain([Family::Accounts, Family::Prices]);
        all.find(has_name).unwrap_or_else(|| panic!("no role creates {name}"))
    }

    pub(super) fn pattern(self) -> &'static str {
        match self {
            Family::Events => "events",
            Family::Derived => "derived",
            Family::Jobs => "jobs",
            Family::Results => "jobs.results",
            Family::Parts => "parts@*",
            Family::Rooms => "rooms/*",
            Family::Logs => "logs/**",
            Family::Copies => "hosts/**",
            Family::Accounts => "accounts",
            Family::Prices => "prices",
        }
    }

    /// The pattern of a node's defaults, which has no partition.
    pub(super) fn name(self) -> &'static str {
        self.pattern().trim_end_matches("@*")
    }

    fn can_expire(self) -> bool {
        self != Family::Parts
    }

    pub(super) fn machine(self) -> Machine {
        if self == Family::Logs { DEVICE } else { HUB }
    }
}

/// The one who gives a family's channels their settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Giver {
    Node,
    Creator,
    /// The creator gives only those that cannot be changed.
    Operator,
}

#[derive(Clone, Debug)]
pub(super) struct Setup {
    pub(super) giver: Giver,
    /// The settings that cannot be changed later.
    fixed: Settings,
    pub(super) first: Limits,
    /// The operator may change to these, and back.
    pub(super) second: Limits,
}

/// The settings that can be changed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) retention: Retention,
    compression: Compression,
    pub(super) idle: Option<Duration>,
    /// The time from the request to the date at which the channel expires.
    pub(super) lifetime: Option<Duration>,
    pub(super) keys: Option<Keys>,
}

impl Setup {
    pub(super) fn any(family: Family, rng: &mut Rng) -> Setup {
        let mut fixed = Settings::default().segment_bytes(rng.pick(&[8 << 10, 16 << 10]));
        if let Some(durability) = maybe(rng, 45, &[Durability::Interval, Durability::Os]) {
            fixed = fixed.durability(durability).interval(rng.pick(&[SECOND / 5, 3 * SECOND]));
        }
        let giver = rng.pick(&[Giver::Node, Giver::Creator, Giver::Operator]);
        let mut first = Limits::any(family, rng);
        // A node gives no date, and a push would give all its copies the same one.
        first
            .lifetime
            .take_if(|_| giver == Giver::Node || (giver, family) == (Giver::Creator, Family::Copies));
        Setup { giver, fixed: fixed.unsealable(rng.percent(30)), first, second: Limits::any(family, rng) }
    }

    /// Settings with which a channel keeps the latest record of each key. They allow no limit but the hold for cursors.
    pub(super) fn latest(family: Family, rng: &mut Rng) -> Setup {
        let [first, second] = [(); 2].map(|()| {
            let limits = Limits::any(family, rng);
            let (hold_cursors, when_full) =
                (limits.retention.hold_cursors, rng.pick(&[WhenFull::Fail, WhenFull::Block]));
            let retention = Retention { hold_cursors, when_full, ..Retention::default() };
            Limits { retention, keys: Some(Keys::Latest), ..limits }
        });
        Setup { giver: Giver::Creator, fixed: Settings::default().segment_bytes(8 << 10), first, second }
    }

    /// Settings with which the family stops growing.
    pub(super) fn steady(family: Family) -> Setup {
        let hold_cursors = if family == Family::Jobs { Retention::QUEUE } else { Some(128 << 10) };
        let limits = Limits {
            retention: Retention { max_bytes: Some(32 << 10), hold_cursors, ..Retention::default() },
            compression: Compression::None,
            idle: matches!(family, Family::Rooms | Family::Copies).then_some(SHORT_IDLE),
            lifetime: None,
            keys: None,
        };
        Setup { giver: Giver::Node, fixed: Settings::default(), first: limits, second: limits }
    }

    pub(super) fn focus_on(&mut self, family: Family, focus: Focus) {
        let Limits { retention, compression, idle, lifetime, .. } = &mut self.first;
        *lifetime = None;
        match focus {
            Focus::PowerCut => self.fixed = self.fixed.clone().durability(Durability::Os),
            Focus::TrimOldest => {
                // A queue without a limit would remove its finished jobs before it is full.
                let (max_age, ceiling, hold_cursors) = (Some(DAY), Some(48 << 10), retention.hold_cursors);
                *retention = Retention {
                    max_age,
                    ceiling,
                    hold_cursors,
                    when_full: WhenFull::TrimOldest,
                    ..Retention::default()
                };
                *compression = Compression::None;
            }
            Focus::Idle => *idle = family.can_expire().then_some(SHORT_IDLE),
        }
    }

    pub(super) fn may_have_ceiling(&self) -> bool {
        self.first.retention.ceiling.or(self.second.retention.ceiling).is_some()
    }

    /// The settings that this giver gives to a new channel.
    pub(super) fn given_by(&self, giver: Giver) -> Settings {
        match giver {
            _ if giver == self.giver => self.first.added_to(self.fixed.clone()),
            Giver::Creator if self.giver == Giver::Operator => self.fixed.clone(),
            _ => Settings::default(),
        }
    }
}

impl Limits {
    fn any(family: Family, rng: &mut Rng) -> Limits {
        // The first limit that is reached hides the others, so most families get few.
        let share = rng.pick(&[10, 25, 40]);
        let hold = maybe(rng, 60, &[64 << 10, 4 << 20, 4 << 20]);
        let mut retention = Retention {
            max_age: maybe(rng, share, &[30 * SECOND, DAY]),
            max_bytes: maybe(rng, share, &[8 << 10, 32 << 10]),
            max_records: maybe(rng, share, &[5, 50]),
            min_free: maybe(rng, share, &[100_000, NEVER_FREE, NEVER_FREE]),
            keep_bytes: maybe(rng, 15, &[12 << 10]),
            keep_records: maybe(rng, 15, &[3, 30]),
            ceiling: maybe(rng, 30, &[48 << 10]),
            hold_cursors: if family == Family::Jobs { Retention::QUEUE } else { hold },
            when_full: rng.pick(&[
                WhenFull::Fail,
                WhenFull::Block,
                WhenFull::TrimOldest,
                WhenFull::TrimOldest,
            ]),
        };
        // A node refuses a ceiling that is too close to the size that it must keep.
        if retention.keep_bytes.is_some()
            || (retention.max_bytes.is_some() && retention.when_full != WhenFull::TrimOldest)
        {
            retention.ceiling = retention.ceiling.and(Some(160 << 10));
        }
        Limits {
            retention,
            compression: maybe(rng, 25, &[Compression::Lz4, Compression::Lz4, Compression::Zstd])
                .unwrap_or(Compression::None),
            idle: maybe(rng, 45, &[SHORT_IDLE, SHORT_IDLE, 7 * DAY]).filter(|_| family.can_expire()),
            lifetime: maybe(rng, 20, &[40 * SECOND, 10 * DAY]).filter(|_| family.can_expire()),
            keys: None,
        }
    }

    pub(super) fn added_to(&self, settings: Settings) -> Settings {
        let settings =
            settings.retention(self.retention).compression(self.compression).expire_idle(self.idle);
        let settings = self.keys.into_iter().fold(settings, Settings::keys);
        let date = self.lifetime.map(|time| wall_time().plus_nanos(time.as_nanos() as i64));
        if date.is_some() { settings.expire_at(date) } else { settings }
    }
}

fn maybe<T: Copy>(rng: &mut Rng, percent: u64, values: &[T]) -> Option<T> {
    rng.percent(percent).then(|| rng.pick(values))
}
