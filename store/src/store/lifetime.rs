//! A channel's expiry as the state log stores it, and the time since its last use (spec/08-disk.md).

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use netchan_proto::settings::Setting;
use netchan_proto::{LogId, Settings, Timestamp};

use crate::clock::Clock;
use crate::log::Reading;
use crate::log::gate::Grace;
use crate::state_log::{NOTE, StateLog, notes};

/// Stands for the last use while a channel is read. After a restart, its idle time then begins anew.
pub(super) const IN_USE: Timestamp = Timestamp(i64::MAX);
const SETTINGS: [Setting; 2] = [Setting::EXPIRE_IDLE, Setting::EXPIRE_AT];
/// If an idle time is overdue by more at a start, the clock was set.
const MAX_OVERDUE: Duration = Duration::from_secs(365 * 86_400);

#[derive(Clone)]
pub(super) struct Expiry {
    /// Has both settings of expiry, and no others.
    pub(super) settings: Settings,
    /// No read was later. A record may be.
    pub(super) used: Timestamp,
    /// It was set since the store was opened, and so applies also without other time limits.
    pub(super) is_own: bool,
}

impl Expiry {
    /// Takes each setting from `changes`, or else from `earlier`.
    pub(super) fn new(changes: &Settings, earlier: Option<&Expiry>, used: Timestamp) -> Expiry {
        let value =
            |setting| changes.get(setting).or_else(|| earlier?.settings.get(setting)).unwrap_or(u64::MAX);
        Expiry { is_own: true, ..Expiry::with(SETTINGS.map(value), used) }
    }

    fn with(values: [u64; 2], used: Timestamp) -> Expiry {
        let mut settings = Settings::default();
        for (setting, value) in SETTINGS.into_iter().zip(values) {
            let _ = settings.set(setting, value); // every value is valid
        }
        Expiry { settings, used, is_own: false }
    }

    /// It has the prefix of notes, so that every release deletes and renames it with its log.
    pub(super) fn key(log: LogId) -> Vec<u8> {
        [&notes::prefix(log)[..], b"!"].concat()
    }

    /// The stored ones, by their logs.
    pub(super) fn all(state: &StateLog) -> HashMap<LogId, Expiry> {
        let decode = |(key, value): (&Bytes, &Bytes)| {
            let log = LogId(*key[NOTE.len()..].first_chunk()?);
            (*key == Expiry::key(log)).then(|| Expiry::decode(value).map(|expiry| (log, expiry)))?
        };
        state.read(|values| values.scan_after(NOTE, None).filter_map(decode).collect())
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let values = self.settings.iter().map(|(_, value)| value);
        values.chain([self.used.0.cast_unsigned()]).flat_map(u64::to_le_bytes).collect()
    }

    pub(super) fn decode(value: &[u8]) -> Option<Expiry> {
        let [idle, at, used] = value.as_chunks().0.first_chunk()?.map(u64::from_le_bytes);
        Some(Expiry::with([idle, at], Timestamp(used.cast_signed())))
    }

    /// The time since the stored use, in a store that has been open since `opened`.
    pub(super) fn unused_for(&self, opened: Reading, clock: &dyn Clock) -> Duration {
        let (before, since) = (opened.time().since(self.used), opened.elapsed(clock));
        if before.saturating_sub(self.settings.expires_idle().unwrap_or_default()) > MAX_OVERDUE {
            return since;
        }
        // If the clock was set since, the shorter of the two times counts.
        clock.now().since(self.used).clamp(since, since.saturating_add(before))
    }
}

/// An idle channel that stays because its records are needed.
pub(super) struct Held {
    /// When the gate was last asked.
    pub(super) asked: Reading,
    pub(super) grace: Grace,
}

/// The uses of a channel since the store was opened.
#[derive(Default)]
pub(super) struct Uses {
    /// The receivers and groups of workers that it has now.
    pub(super) readers: usize,
    /// The [senders](super::OpenSender) that keep it.
    pub(super) senders: usize,
    /// A moment, and how long the channel had been unused by then.
    pub(super) last: Option<(Reading, Duration)>,
}

impl Uses {
    pub(super) fn unused_for(&self, clock: &dyn Clock) -> Option<Duration> {
        if self.readers > 0 {
            return Some(Duration::ZERO);
        }
        self.last.map(|(moment, before)| before.saturating_add(moment.elapsed(clock)))
    }
}
