//! A channel's settings (spec/19-administration.md).
//!
//! This module defines them and their encoding; the store applies them.

mod copies;
mod protection;

use std::fmt;
use std::num::NonZeroU16;
use std::time::Duration;

pub use self::protection::Protection;
use crate::batch::compression::Compression;
use crate::keys::Keys;
use crate::limits::MAX_PARTITIONS;
use crate::partition::Partitions;
use crate::types::{Durability, Timestamp};

/// Which records may be deleted, and what happens to appends when there is no space left. Off by default.
///
/// Closed segments are deleted as a whole, oldest first; the active segment never is. Receivers that have not
/// read them are told about a gap. Each limit that is exceeded is sufficient to delete a segment, unless
/// `keep_bytes` or `keep_records` would be violated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// Delete records that are older than this. They are deleted with their segment, which takes records for
    /// up to half this time, so the oldest may be kept for one and a half times as long.
    pub max_age: Option<Duration>,
    /// Delete the oldest segments while the log's other files have at least this many bytes. Segments are made
    /// small enough for this, so the log has at most twice as many, and a few MiB.
    ///
    /// This is `--keep-size` of the program.
    pub max_bytes: Option<u64>,
    /// Delete the oldest records beyond this number. The log has at most twice as many for longer than a
    /// moment.
    ///
    /// This is `--keep-records` of the program, and `keep_records` in Python.
    pub max_records: Option<u64>,
    /// Delete the oldest segments while the volume has fewer free bytes than this, whatever uses the space.
    pub min_free: Option<u64>,
    /// Never delete a segment if the log's files would then have fewer bytes than this.
    ///
    /// This is a minimum, `--least-size` of the program. Its `--keep-size` is [`max_bytes`](Self::max_bytes).
    pub keep_bytes: Option<u64>,
    /// Never delete a segment if the log would then have fewer records than this.
    ///
    /// This is a minimum, `--least-records` of the program. Its `--keep-records` is [`max_records`](Self::max_records).
    pub keep_records: Option<u64>,
    /// The maximum size of the log's files in bytes. Records that were queued when it was reached are still
    /// written. `when_full` determines what happens then.
    pub ceiling: Option<u64>,
    /// Do not delete the oldest segment before all durable cursors of the channel have passed it, until the
    /// log's files have more bytes than this. `None` and 0 mean that cursors do not delay deletion. The
    /// setting does not apply to explicit truncation, nor to segments that are deleted because of
    /// [`WhenFull::TrimOldest`]. The value [`Retention::QUEUE`] makes the channel a queue.
    pub hold_cursors: Option<u64>,
    /// What happens to appends when `ceiling` is reached or the volume is almost full.
    pub when_full: WhenFull,
}

impl Retention {
    /// The value of [`hold_cursors`](Self::hold_cursors) for a queue. A queue deletes only jobs that all its groups of workers have
    /// finished, and none before it has a group. Without a limit of age, size, number or free space, it deletes all of those.
    pub const QUEUE: Option<u64> = Some(u64::MAX - 1);

    /// The retention of a [queue](Self::QUEUE).
    #[must_use]
    pub fn queue() -> Retention {
        Retention { hold_cursors: Retention::QUEUE, ..Retention::default() }
    }

    /// Returns true for a [queue](Self::QUEUE).
    #[must_use]
    pub fn is_queue(&self) -> bool {
        self.hold_cursors == Retention::QUEUE
    }

    /// The value of [`keep_records`](Self::keep_records) that stands for [`Keys::Latest`]. A release that does not know that setting reads
    /// it as a minimum, and so removes nothing.
    #[doc(hidden)]
    pub const LATEST: Option<u64> = Some(u64::MAX - 1);

    /// Returns true for a channel with [`Keys::Latest`].
    #[must_use]
    pub fn is_latest(&self) -> bool {
        self.keep_records == Retention::LATEST
    }
}

/// What happens to appends when there is no space for them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum WhenFull {
    /// They fail with an error that gives the reason.
    #[default]
    Fail,
    /// They wait until there is space, as they do when the queue is full.
    Block,
    /// The oldest segments are deleted to make space, as far as `keep_bytes` and `keep_records` allow. After
    /// that, appends fail.
    TrimOldest,
}

impl WhenFull {
    /// The number of this value in frames and on disk.
    #[must_use]
    pub fn code(self) -> u8 {
        match self {
            WhenFull::Fail => 0,
            WhenFull::Block => 1,
            WhenFull::TrimOldest => 2,
        }
    }

    /// The value with the number `code`.
    #[must_use]
    pub fn from_code(code: u8) -> Option<WhenFull> {
        [WhenFull::Fail, WhenFull::Block, WhenFull::TrimOldest].into_iter().find(|full| full.code() == code)
    }
}

/// The settings of one log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogOptions {
    /// When an append is acknowledged and becomes visible to receivers.
    pub durability: Durability,
    /// With [`Durability::Interval`]: the time after which written records are synced. Default: 1 s.
    pub interval: Duration,
    /// The largest size in bytes at which a segment is closed. Default: 256 MiB. Values outside 8 KiB to 1 GiB
    /// are clamped. Limits of the log's size and a small volume make segments smaller. A batch that is larger
    /// than a segment gets its own.
    pub segment_bytes: u64,
    /// What may be deleted, and what happens when there is no space. Default: nothing is deleted, and appends
    /// fail.
    pub retention: Retention,
    /// Whether the channel can never be sealed. This cannot be changed later. Default: false.
    pub unsealable: bool,
    /// How closed batches are compressed, on disk and on the wire. Batches that would hardly shrink are
    /// stored uncompressed, as are all batches if the codec is not compiled in. Default: no compression.
    pub compression: Compression,
    /// The number of partitions of the channel that this log is a partition of. This cannot be changed later.
    /// Default: the log is not a partition.
    pub partitions: Option<NonZeroU16>,
}

impl Default for LogOptions {
    fn default() -> LogOptions {
        LogOptions {
            durability: Durability::Sync,
            interval: Duration::from_secs(1),
            segment_bytes: 256 << 20,
            retention: Retention::default(),
            unsealable: false,
            compression: Compression::None,
            partitions: None,
        }
    }
}

/// "No limit" in frames.
const NONE: u64 = u64::MAX;

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(NONE - 1).min(NONE - 1)
}

macro_rules! settings {
    ($($(#[$doc:meta])* $id:ident = $number:literal $name:literal;)*) => {
        /// One of the settings, identified by its number in frames.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct Setting(u8);

        impl Setting {
            $($(#[$doc])* pub const $id: Setting = Setting($number);)*

            /// All settings of [`LogOptions`], ordered by number. Those of [expiry](Self::is_expiry) and [`KEYS`](Self::KEYS) are not among them.
            pub const ALL: &'static [Setting] = &[$(Setting::$id,)*];

            /// The name of the setting.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self.0 {
                    $($number => $name,)*
                    17 => "expire_idle",
                    18 => "expire_at",
                    19 => "keys",
                    _ => "unknown",
                }
            }
        }
    };
}

settings! {
    /// [`LogOptions::durability`].
    DURABILITY = 1 "durability";
    /// [`LogOptions::interval`].
    INTERVAL = 2 "interval";
    /// [`LogOptions::segment_bytes`].
    SEGMENT_BYTES = 3 "segment_bytes";
    /// [`LogOptions::compression`].
    COMPRESSION = 4 "compression";
    /// [`LogOptions::unsealable`].
    UNSEALABLE = 5 "unsealable";
    /// [`LogOptions::partitions`].
    PARTITIONS = 6 "partitions";
    /// [`Retention::max_age`].
    MAX_AGE = 7 "max_age";
    /// [`Retention::max_bytes`].
    MAX_BYTES = 8 "max_bytes";
    /// [`Retention::max_records`].
    MAX_RECORDS = 9 "max_records";
    /// [`Retention::min_free`].
    MIN_FREE = 10 "min_free";
    /// [`Retention::keep_bytes`].
    KEEP_BYTES = 11 "keep_bytes";
    /// [`Retention::keep_records`].
    KEEP_RECORDS = 12 "keep_records";
    /// [`Retention::ceiling`].
    CEILING = 13 "ceiling";
    /// [`Retention::hold_cursors`].
    HOLD_CURSORS = 14 "hold_cursors";
    /// [`Retention::when_full`].
    WHEN_FULL = 15 "when_full";
}

impl Setting {
    /// [`Settings::expire_idle`].
    pub const EXPIRE_IDLE: Setting = Setting(17);
    /// [`Settings::expire_at`].
    pub const EXPIRE_AT: Setting = Setting(18);
    /// [`Settings::keys`].
    pub const KEYS: Setting = Setting(19);

    /// Returns true for the settings by which a whole channel is deleted.
    #[must_use]
    pub fn is_expiry(self) -> bool {
        matches!(self, Setting::EXPIRE_IDLE | Setting::EXPIRE_AT)
    }

    /// The setting with this number, if this version knows it.
    #[must_use]
    pub fn from_number(number: u8) -> Option<Setting> {
        Some(Setting(number)).filter(|it| it.is_expiry() || *it == Setting::KEYS || Setting::ALL.contains(it))
    }

    /// The setting's number in frames.
    #[must_use]
    pub fn number(self) -> u8 {
        self.0
    }

    /// Whether the setting can be changed after the channel was created.
    #[must_use]
    pub fn may_change(self) -> bool {
        self >= Setting::MAX_AGE || self == Setting::COMPRESSION
    }

    fn of(self, options: &LogOptions) -> u64 {
        let none = |limit: Option<u64>| limit.unwrap_or(NONE);
        let retention = &options.retention;
        match self {
            Setting::DURABILITY => options.durability.code().into(),
            Setting::INTERVAL => nanos(options.interval),
            Setting::SEGMENT_BYTES => options.segment_bytes,
            Setting::COMPRESSION => options.compression.code().into(),
            Setting::UNSEALABLE => options.unsealable.into(),
            Setting::PARTITIONS => options.partitions.map_or(0, |number| number.get().into()),
            Setting::MAX_AGE => retention.max_age.map_or(NONE, nanos),
            Setting::MAX_BYTES => none(retention.max_bytes),
            Setting::MAX_RECORDS => none(retention.max_records),
            Setting::MIN_FREE => none(retention.min_free),
            Setting::KEEP_BYTES => none(retention.keep_bytes),
            Setting::KEEP_RECORDS => none(retention.keep_records),
            Setting::CEILING => none(retention.ceiling),
            Setting::HOLD_CURSORS => retention.hold_cursors.unwrap_or(0),
            Setting::EXPIRE_IDLE | Setting::EXPIRE_AT => NONE,
            Setting::KEYS => if retention.is_latest() { Keys::Latest } else { Keys::None }.code().into(),
            _ => retention.when_full.code().into(),
        }
    }

    /// Sets the value in `options`; `None` if it is invalid.
    fn put(self, value: u64, options: &mut LogOptions) -> Option<()> {
        let code = u8::try_from(value);
        let limit = (value != NONE).then_some(value);
        let retention = &mut options.retention;
        match self {
            Setting::DURABILITY => options.durability = Durability::from_code(code.ok()?)?,
            Setting::INTERVAL => options.interval = Duration::from_nanos(value),
            Setting::SEGMENT_BYTES => options.segment_bytes = value,
            Setting::COMPRESSION => options.compression = Compression::from_code(code.ok()?)?,
            Setting::UNSEALABLE if value > 1 => return None,
            Setting::UNSEALABLE => options.unsealable = value == 1,
            Setting::PARTITIONS if value > u64::from(MAX_PARTITIONS) => return None,
            Setting::PARTITIONS => options.partitions = NonZeroU16::new(u16::try_from(value).ok()?),
            Setting::MAX_AGE => retention.max_age = limit.map(Duration::from_nanos),
            Setting::MAX_BYTES => retention.max_bytes = limit,
            Setting::MAX_RECORDS => retention.max_records = limit,
            Setting::MIN_FREE => retention.min_free = limit,
            Setting::KEEP_BYTES => retention.keep_bytes = limit,
            Setting::KEEP_RECORDS => retention.keep_records = limit,
            Setting::CEILING => retention.ceiling = limit,
            Setting::HOLD_CURSORS => retention.hold_cursors = Some(value).filter(|bytes| *bytes > 0),
            Setting::EXPIRE_IDLE | Setting::EXPIRE_AT => {}
            Setting::KEYS => {
                let is_latest = Keys::from_code(code.ok()?)? == Keys::Latest;
                // A minimum that was asked for stays, so that the node can refuse the two together.
                retention.keep_records = retention.keep_records.or(Retention::LATEST.filter(|_| is_latest));
            }
            _ => retention.when_full = WhenFull::from_code(code.ok()?)?,
        }
        Some(())
    }
}

impl fmt::Debug for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Values for some of a channel's settings. The node chooses the others when it creates a channel, and leaves
/// them unchanged when it changes one.
///
/// ```
/// use netchan_proto::{Durability, LogOptions, Settings};
///
/// let settings = Settings::default().durability(Durability::Os).max_bytes(Some(1 << 30));
/// let options = settings.apply_to(&LogOptions::default());
/// assert_eq!((options.durability, options.retention.max_bytes), (Durability::Os, Some(1 << 30)));
/// ```
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Settings(Vec<Entry>);

#[derive(Clone, Copy, PartialEq, Eq)]
struct Entry {
    setting: Setting,
    value: u64,
    /// See [`Settings::only_if_new`].
    only_if_new: bool,
}

impl Settings {
    /// [`LogOptions::durability`]. Can only be set when the channel is created.
    #[must_use]
    pub fn durability(self, durability: Durability) -> Settings {
        self.with(Setting::DURABILITY, |options| options.durability = durability)
    }

    /// [`LogOptions::interval`]. Can only be set when the channel is created.
    #[must_use]
    pub fn interval(self, interval: Duration) -> Settings {
        self.with(Setting::INTERVAL, |options| options.interval = interval)
    }

    /// [`LogOptions::segment_bytes`]. Can only be set when the channel is created.
    #[must_use]
    pub fn segment_bytes(self, bytes: u64) -> Settings {
        self.with(Setting::SEGMENT_BYTES, |options| options.segment_bytes = bytes)
    }

    /// [`LogOptions::compression`].
    #[must_use]
    pub fn compression(self, compression: Compression) -> Settings {
        self.with(Setting::COMPRESSION, |options| options.compression = compression)
    }

    /// [`LogOptions::unsealable`]. Can only be set when the channel is created.
    #[must_use]
    pub fn unsealable(self, unsealable: bool) -> Settings {
        self.with(Setting::UNSEALABLE, |options| options.unsealable = unsealable)
    }

    /// [`LogOptions::partitions`]. Can only be set when the channel is created.
    #[must_use]
    pub fn partitions(self, partitions: Option<Partitions>) -> Settings {
        let count = partitions.and_then(|count| NonZeroU16::new(count.get()));
        self.with(Setting::PARTITIONS, |options| options.partitions = count)
    }

    /// Sets all fields of `retention`, including those that are `None`.
    #[must_use]
    pub fn retention(mut self, retention: Retention) -> Settings {
        let options = LogOptions { retention, ..LogOptions::default() };
        let all = Setting::ALL.iter().filter(|setting| **setting >= Setting::MAX_AGE);
        all.for_each(|setting| self.insert(*setting, setting.of(&options)));
        self
    }

    /// [`Retention::max_age`].
    #[must_use]
    pub fn max_age(self, limit: Option<Duration>) -> Settings {
        self.with(Setting::MAX_AGE, |options| options.retention.max_age = limit)
    }

    /// [`Retention::max_bytes`].
    #[must_use]
    pub fn max_bytes(self, limit: Option<u64>) -> Settings {
        self.with(Setting::MAX_BYTES, |options| options.retention.max_bytes = limit)
    }

    /// [`Retention::max_records`].
    #[must_use]
    pub fn max_records(self, limit: Option<u64>) -> Settings {
        self.with(Setting::MAX_RECORDS, |options| options.retention.max_records = limit)
    }

    /// [`Retention::min_free`].
    #[must_use]
    pub fn min_free(self, limit: Option<u64>) -> Settings {
        self.with(Setting::MIN_FREE, |options| options.retention.min_free = limit)
    }

    /// [`Retention::keep_bytes`], a minimum. The maximum is [`max_bytes`](Self::max_bytes).
    #[must_use]
    pub fn keep_bytes(self, limit: Option<u64>) -> Settings {
        self.with(Setting::KEEP_BYTES, |options| options.retention.keep_bytes = limit)
    }

    /// [`Retention::keep_records`], a minimum. The maximum is [`max_records`](Self::max_records).
    #[must_use]
    pub fn keep_records(self, limit: Option<u64>) -> Settings {
        self.with(Setting::KEEP_RECORDS, |options| options.retention.keep_records = limit)
    }

    /// [`Retention::ceiling`].
    #[must_use]
    pub fn ceiling(self, limit: Option<u64>) -> Settings {
        self.with(Setting::CEILING, |options| options.retention.ceiling = limit)
    }

    /// [`Retention::hold_cursors`].
    #[must_use]
    pub fn hold_cursors(self, limit: Option<u64>) -> Settings {
        self.with(Setting::HOLD_CURSORS, |options| options.retention.hold_cursors = limit)
    }

    /// [`Retention::when_full`].
    #[must_use]
    pub fn when_full(self, when_full: WhenFull) -> Settings {
        self.with(Setting::WHEN_FULL, |options| options.retention.when_full = when_full)
    }

    /// Has the node delete the whole channel after this time without a new record, a receiver or a worker. The time must be a second at
    /// least, and begins anew when it is set. It needs the right `delete`, and a channel without partitions.
    #[must_use]
    pub fn expire_idle(mut self, time: Option<Duration>) -> Settings {
        self.insert(Setting::EXPIRE_IDLE, time.map_or(NONE, nanos));
        self
    }

    /// Has the node delete the whole channel when its clock shows this time, which must not have passed. It needs the right `delete`,
    /// and a channel without partitions.
    #[must_use]
    pub fn expire_at(mut self, time: Option<Timestamp>) -> Settings {
        self.insert(Setting::EXPIRE_AT, time.map_or(NONE, |time| time.0.max(0).cast_unsigned()));
        self
    }

    /// Gives the channel an index of its keys, or has it keep only the newest record of each key. An index can be added and removed at
    /// any time. [`Keys::Latest`] can only be set when the channel is created, without partitions, and with no limit of retention
    /// but [`hold_cursors`](Self::hold_cursors).
    #[must_use]
    pub fn keys(mut self, keys: Keys) -> Settings {
        self.insert(Setting::KEYS, keys.code().into());
        self
    }

    /// Adds the `other` settings. Where both have a value, that of `other` holds.
    #[must_use]
    pub fn and(mut self, other: Settings) -> Settings {
        other.0.into_iter().for_each(|entry| self.insert_entry(entry));
        self
    }

    /// Makes the values so far mere defaults. A sender gives them to a channel that it creates, and accepts an existing channel that
    /// lacks their [`Protection`].
    #[must_use]
    pub fn only_if_new(mut self) -> Settings {
        self.0.iter_mut().for_each(|entry| entry.only_if_new = true);
        self
    }

    /// Removes the value of a setting if it is a mere default.
    pub(crate) fn remove_default(&mut self, setting: Setting) {
        self.0.retain(|entry| entry.setting != setting || !entry.only_if_new);
    }

    /// The values that a sender with these settings requires of an existing channel.
    #[doc(hidden)]
    #[must_use]
    pub fn required(&self) -> Settings {
        let is_required = |entry: &Entry| !entry.only_if_new && Protection::SETTINGS.contains(&entry.setting);
        Settings(self.0.iter().copied().filter(is_required).collect())
    }

    /// The value of [`keys`](Self::keys), if it is included.
    #[must_use]
    pub fn key_mode(&self) -> Option<Keys> {
        Keys::from_code(self.get(Setting::KEYS)?.try_into().ok()?)
    }

    /// The value of [`expire_idle`](Self::expire_idle).
    #[must_use]
    pub fn expires_idle(&self) -> Option<Duration> {
        self.get(Setting::EXPIRE_IDLE).filter(|value| *value != NONE).map(Duration::from_nanos)
    }

    /// The value of [`expire_at`](Self::expire_at).
    #[must_use]
    pub fn expires_at(&self) -> Option<Timestamp> {
        self.get(Setting::EXPIRE_AT).and_then(|value| value.try_into().ok()).map(Timestamp)
    }

    /// Returns true if a channel with these settings expires.
    #[must_use]
    pub fn expires(&self) -> bool {
        self.expires_idle().is_some() || self.expires_at().is_some()
    }

    fn with(mut self, setting: Setting, set: impl FnOnce(&mut LogOptions)) -> Settings {
        let mut options = LogOptions::default();
        set(&mut options);
        self.insert(setting, setting.of(&options));
        self
    }

    fn insert(&mut self, setting: Setting, value: u64) {
        self.insert_entry(Entry { setting, value, only_if_new: false });
    }

    /// Keeps the settings ordered by number.
    fn insert_entry(&mut self, entry: Entry) {
        match self.0.binary_search_by_key(&entry.setting, |entry| entry.setting) {
            Ok(at) => self.0[at] = entry,
            Err(at) => {
                self.0.reserve_exact(1); // most channels have few settings
                self.0.insert(at, entry);
            }
        }
    }

    /// Returns `options` with these settings applied.
    #[must_use]
    pub fn apply_to(&self, options: &LogOptions) -> LogOptions {
        let mut options = *options;
        for (setting, value) in self.iter() {
            let _ = setting.put(value, &mut options); // validated when it was added
        }
        options
    }

    /// Whether `options` have all these values.
    #[must_use]
    pub fn match_options(&self, options: &LogOptions) -> bool {
        self.iter().all(|(setting, value)| setting.of(options) == value)
    }

    /// The value of a setting as in frames; `None` if it is not included.
    #[must_use]
    pub fn get(&self, setting: Setting) -> Option<u64> {
        self.0.iter().find(|entry| entry.setting == setting).map(|entry| entry.value)
    }

    /// Whether there are no settings.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The settings and their values, ordered by number.
    pub fn iter(&self) -> impl Iterator<Item = (Setting, u64)> {
        self.0.iter().map(|entry| (entry.setting, entry.value))
    }

    /// Sets a setting to its value in a frame; returns false if the value is invalid.
    #[must_use]
    pub fn set(&mut self, setting: Setting, value: u64) -> bool {
        let is_valid = setting.put(value, &mut LogOptions::default()).is_some();
        if is_valid {
            self.insert(setting, value);
        }
        is_valid
    }
}

impl From<&LogOptions> for Settings {
    fn from(options: &LogOptions) -> Settings {
        let entry = |&setting: &Setting| Entry { setting, value: setting.of(options), only_if_new: false };
        Settings(Setting::ALL.iter().map(entry).collect())
    }
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}
