//! Basic types of the protocol: offsets, timestamps, epochs, ids, names, positions.
//!
//! [`wire`](crate::wire) and [`batch`](crate::batch) encode them; all integers are little-endian and have a
//! fixed width (spec/02-types.md).

use std::fmt;
use std::sync::Arc;

use crate::limits::{MAX_CONTENT, MAX_NAME, MAX_PARTITIONS};

/// A record's number in its channel. The first record has offset 0, and there are no holes. The number itself is the field `0`:
/// `record.offset.0`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Offset(pub u64);

impl Offset {
    /// The offset of a channel's first record.
    pub const ZERO: Offset = Offset(0);
    /// "No offset", in fields of frames and of stored batches.
    pub const NONE: Offset = Offset(u64::MAX);

    /// The offset `count` records later. Saturates at [`Offset::NONE`].
    #[inline]
    pub fn plus(self, count: u64) -> Offset {
        Offset(self.0.saturating_add(count))
    }
}

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl From<Offset> for u64 {
    fn from(offset: Offset) -> u64 {
        offset.0
    }
}

impl From<u64> for Offset {
    fn from(offset: u64) -> Offset {
        Offset(offset)
    }
}

/// Nanoseconds since the Unix epoch, UTC. Timestamps strictly increase within a channel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(pub i64);

impl Timestamp {
    /// Earlier than the timestamp of every record.
    pub const MIN: Timestamp = Timestamp(i64::MIN);

    /// The time `nanos` nanoseconds later. Saturates.
    #[inline]
    pub fn plus_nanos(self, nanos: i64) -> Timestamp {
        Timestamp(self.0.saturating_add(nanos))
    }

    /// The time elapsed since `earlier`; zero if `earlier` is later.
    pub fn since(self, earlier: Timestamp) -> std::time::Duration {
        let nanos = i128::from(self.0) - i128::from(earlier.0);
        std::time::Duration::from_nanos(u64::try_from(nanos).unwrap_or(0))
    }
}

/// Times outside the range of a timestamp (the years 1677 to 2262) become its first or last one.
#[expect(clippy::disallowed_types, reason = "a conversion reads no clock")]
impl From<std::time::SystemTime> for Timestamp {
    fn from(time: std::time::SystemTime) -> Timestamp {
        let nanos = |time: std::time::Duration| i64::try_from(time.as_nanos()).unwrap_or(i64::MAX);
        match time.duration_since(std::time::UNIX_EPOCH) {
            Ok(after) => Timestamp(nanos(after)),
            Err(before) => Timestamp(nanos(before.duration()).saturating_neg()),
        }
    }
}

#[expect(clippy::disallowed_types, reason = "a conversion reads no clock")]
impl From<Timestamp> for std::time::SystemTime {
    fn from(time: Timestamp) -> std::time::SystemTime {
        let distance = std::time::Duration::from_nanos(time.0.unsigned_abs());
        let epoch = std::time::UNIX_EPOCH;
        let time = if time.0 < 0 { epoch.checked_sub(distance) } else { epoch.checked_add(distance) };
        time.unwrap_or(epoch) // not on systems whose times have 64 bits
    }
}

/// A log's generation. A new one, with a higher number, begins each time the log is opened and written; 0 means
/// "none".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Epoch(pub u32);

/// A time on a monotonic clock, in nanoseconds since an origin that the caller chooses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(pub u64);

impl Instant {
    /// The time `after` later. Saturates.
    pub fn plus(self, after: std::time::Duration) -> Instant {
        Instant(self.0.saturating_add(u64::try_from(after.as_nanos()).unwrap_or(u64::MAX)))
    }

    /// The time elapsed since `earlier`; zero if `earlier` is later.
    pub fn since(self, earlier: Instant) -> std::time::Duration {
        std::time::Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

macro_rules! identity {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub [u8; 16]);

        impl $name {
            /// All zeros: "none".
            pub const NONE: $name = $name([0; 16]);
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({})"), self)
            }
        }

        impl std::str::FromStr for $name {
            type Err = InvalidIdentity;

            fn from_str(text: &str) -> Result<Self, InvalidIdentity> {
                let digits = text.as_bytes();
                if digits.len() != 32 || !digits.iter().fold(true, |all, it| all & it.is_ascii_hexdigit()) {
                    return Err(InvalidIdentity);
                }
                // Without branches, which random digits would defeat: a start parses the id of each channel.
                let value = |digit: u8| (digit & 0xF) + 9 * (digit >> 6);
                Ok($name(std::array::from_fn(|at| value(digits[2 * at]) << 4 | value(digits[2 * at + 1]))))
            }
        }
    };
}

identity!(
    /// The id of one log. A channel that is deleted and created again gets a new one.
    LogId
);
identity!(
    /// The id of one node.
    NodeId
);
identity!(
    /// The id of one producer. Together with sequence numbers it makes retried records count once.
    ProducerId
);
identity!(
    /// The id of one run of a member of a cluster: every start has a new one.
    SessionId
);

impl ProducerId {
    /// Ids that begin with these bytes are for the node's own use. Their notes can make it seal or delete a channel.
    pub const RESERVED_PREFIX: [u8; 6] = *b"\xffnode\xff";
}

/// The text is not an id, which has 32 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("an id has 32 hexadecimal digits")]
pub struct InvalidIdentity;

/// A position in one log that stays valid over restarts and detects a changed log.
///
/// To continue later, store its text, or the value itself with serde:
///
/// ```
/// use netchan_proto::{Epoch, LogId, Offset, Position};
/// let position = Position { log: LogId([7; 16]), epoch: Epoch(2), offset: Offset(42) };
/// let text = position.to_string(); // 07070707070707070707070707070707:2:42
/// assert_eq!(text.parse(), Ok(position));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Position {
    /// The log.
    pub log: LogId,
    /// The epoch of the record before `offset`.
    pub epoch: Epoch,
    /// The offset of the next record to read.
    pub offset: Offset,
}

impl Position {
    /// Added to the offset of a restored cursor. No log reaches it, and the sum still fits the signed integers of databases.
    const RESTORED: u64 = 1 << 62;

    /// The position at which a receiver is told that the log was rolled back to this one (NC-POS-036).
    #[doc(hidden)]
    #[must_use]
    pub fn restored(self) -> Position {
        Position { offset: Offset(self.offset.0 | Position::RESTORED), ..self }
    }

    /// The position from which [`restored`](Self::restored) has made this one.
    #[doc(hidden)]
    #[must_use]
    pub fn before_restore(self) -> Option<Position> {
        let offset = self.offset.0.checked_sub(Position::RESTORED)?;
        (offset < Position::RESTORED).then_some(Position { offset: Offset(offset), ..self })
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.log, self.epoch.0, self.offset)
    }
}

impl std::str::FromStr for Position {
    type Err = InvalidPosition;

    fn from_str(text: &str) -> Result<Position, InvalidPosition> {
        let mut parts = text.split(':');
        let (Some(log), Some(epoch), Some(offset), None) =
            (parts.next(), parts.next(), parts.next(), parts.next())
        else {
            return Err(InvalidPosition);
        };
        Ok(Position {
            log: log.parse().map_err(|_| InvalidPosition)?,
            epoch: Epoch(epoch.parse().map_err(|_| InvalidPosition)?),
            offset: Offset(offset.parse().map_err(|_| InvalidPosition)?),
        })
    }
}

/// The text is not a position, which has a log, an epoch and an offset: `LOG:EPOCH:OFFSET`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a position has the form LOG:EPOCH:OFFSET, where LOG has 32 hexadecimal digits")]
pub struct InvalidPosition;

/// When an append is acknowledged and becomes visible to receivers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Durability {
    /// After fdatasync: records survive a power failure.
    #[default]
    Sync,
    /// After the write: records survive SIGKILL. They are synced after an interval at most.
    Interval,
    /// After the write: records survive SIGKILL. The operating system decides when to sync them.
    Os,
}

impl Durability {
    /// The number of this mode in frames and on disk.
    pub fn code(self) -> u8 {
        match self {
            Durability::Sync => 0,
            Durability::Interval => 1,
            Durability::Os => 2,
        }
    }

    /// The mode with the number `code`.
    pub fn from_code(code: u8) -> Option<Durability> {
        match code {
            0 => Some(Durability::Sync),
            1 => Some(Durability::Interval),
            2 => Some(Durability::Os),
            _ => None,
        }
    }
}

impl fmt::Display for Durability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Durability::Sync => "sync",
            Durability::Interval => "interval",
            Durability::Os => "os",
        })
    }
}

/// A channel's name: 1 to 255 bytes of UTF-8, compared bytewise. Cheap to clone.
///
/// A name cannot contain control characters, white space or `@ : * #`, nor a segment between slashes that is
/// empty, `.` or `..`. The name of a partition ends in `@` and the partition's number: `orders@3`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChannelName(Arc<str>);

impl ChannelName {
    /// Validates `name`.
    ///
    /// # Errors
    /// [`InvalidName`] tells which rule `name` breaks.
    pub fn new(name: &str) -> Result<ChannelName, InvalidName> {
        if name.is_empty() {
            return Err(InvalidName::Empty);
        }
        if name.len() > MAX_NAME {
            return Err(InvalidName::TooLong { len: name.len() });
        }
        let base = match name.rsplit_once('@') {
            None => name,
            Some((base, number)) if partition_number(number).is_some() => base,
            Some(_) => return Err(InvalidName::Partition),
        };
        let refused = |c: char| c.is_control() || c.is_whitespace() || matches!(c, '@' | ':' | '*' | '#');
        if let Some(found) = base.chars().find(|&c| refused(c)) {
            return Err(InvalidName::Character { found });
        }
        if base.split('/').any(|segment| matches!(segment, "" | "." | "..")) {
            return Err(InvalidName::Segment);
        }
        Ok(ChannelName(name.into()))
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The partition's number if this is the name of a partition: 3 for `orders@3`.
    #[must_use]
    pub fn partition(&self) -> Option<u16> {
        partition_number(self.0.rsplit_once('@')?.1)
    }

    /// The name without a partition's number: `orders` for both `orders@3` and `orders`.
    #[must_use]
    pub fn base(&self) -> ChannelName {
        match self.0.rsplit_once('@') {
            Some((base, _)) => ChannelName(base.into()),
            None => self.clone(),
        }
    }

    /// The name of this channel's partition `number`: `orders@3`.
    ///
    /// # Errors
    /// [`InvalidName::Partition`] if this is the name of a partition already or `number` is too high;
    /// [`InvalidName::TooLong`].
    pub fn with_partition(&self, number: u16) -> Result<ChannelName, InvalidName> {
        if self.partition().is_some() {
            return Err(InvalidName::Partition);
        }
        ChannelName::new(&format!("{self}@{number}"))
    }
}

/// Parses a partition's number: decimal, without leading zeros.
fn partition_number(digits: &str) -> Option<u16> {
    let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
    if !is_number || (digits.len() > 1 && digits.starts_with('0')) {
        return None;
    }
    digits.parse().ok().filter(|&number| number < MAX_PARTITIONS)
}

impl fmt::Display for ChannelName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for ChannelName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", &*self.0)
    }
}

impl std::str::FromStr for ChannelName {
    type Err = InvalidName;

    fn from_str(name: &str) -> Result<Self, InvalidName> {
        ChannelName::new(name)
    }
}

/// Why a text is not a channel's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidName {
    /// The text is empty.
    #[error("a channel name cannot be empty")]
    Empty,
    /// The text has too many bytes.
    #[error("channel name too long: {len} bytes, at most {MAX_NAME} are allowed")]
    TooLong {
        /// Its length in bytes.
        len: usize,
    },
    /// The text contains a character that is not allowed.
    #[error(
        "a channel name cannot contain {found:?}: white space, control characters and @ : * # are not allowed"
    )]
    Character {
        /// The first such character.
        found: char,
    },
    /// A segment between slashes that is empty, `.` or `..`.
    #[error("a channel name cannot contain an empty, '.' or '..' segment between slashes")]
    Segment,
    /// An `@` that is not followed by a partition's number at the end.
    #[error("in a channel name, @ must be followed by a partition number from 0 to {} at the end", MAX_PARTITIONS - 1)]
    Partition,
}

/// The format of a channel's payloads: the name of the codec, followed by the transforms in the order in
/// which they were applied, separated by `+`: `postcard`, `json`, `postcard+lz4+xchacha20poly1305`. Cheap to
/// clone.
///
/// It has 1 to 96 bytes. Names consist of `a-z 0-9 . _ -` and are not empty.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Content(Arc<str>);

impl Content {
    /// Validates `names`.
    ///
    /// # Errors
    /// [`InvalidContent`] tells which rule `names` breaks.
    pub fn new(names: &str) -> Result<Content, InvalidContent> {
        if names.len() > MAX_CONTENT {
            return Err(InvalidContent::TooLong { len: names.len() });
        }
        let may_be = |c: char| matches!(c, 'a'..='z' | '0'..='9' | '.' | '_' | '-' | '+');
        if let Some(found) = names.chars().find(|&c| !may_be(c)) {
            return Err(InvalidContent::Character { found });
        }
        if names.split('+').any(str::is_empty) {
            return Err(InvalidContent::Empty);
        }
        Ok(Content(names.into()))
    }

    /// The names as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether payloads were transformed after encoding. Filters on their content are then of no use.
    #[must_use]
    pub fn is_transformed(&self) -> bool {
        self.0.contains('+')
    }
}

impl fmt::Display for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", &*self.0)
    }
}

impl std::str::FromStr for Content {
    type Err = InvalidContent;

    fn from_str(names: &str) -> Result<Self, InvalidContent> {
        Content::new(names)
    }
}

/// Why a text is not a payload format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidContent {
    /// The name of the codec or of a transform is empty.
    #[error("the name of a codec or transform cannot be empty")]
    Empty,
    /// The text has too many bytes.
    #[error("payload format too long: {len} bytes, at most {MAX_CONTENT} are allowed")]
    TooLong {
        /// Its length in bytes.
        len: usize,
    },
    /// The text contains a character that is not allowed.
    #[error("the name of a codec or transform cannot contain {found:?} (only a-z 0-9 . _ -)")]
    Character {
        /// The first such character.
        found: char,
    },
}

/// A SHA-256 hash, or an HMAC made with SHA-256.
pub type Hash = [u8; 32];

/// One end of a byte stream. It is independent of which peer serves the channels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Side {
    /// Opened the byte stream. Its streams have odd ids.
    Dialler,
    /// Accepted the byte stream. Its streams have even ids.
    Listener,
}

impl Side {
    /// The opposite side.
    #[must_use]
    pub fn other(self) -> Side {
        match self {
            Side::Dialler => Side::Listener,
            Side::Listener => Side::Dialler,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn channel_names_are_validated() {
        for good in ["a", "my_log", "orders/eu/2026", "ünï", "a.b-c", &"x".repeat(255)] {
            assert_eq!(ChannelName::new(good).unwrap().as_str(), good);
        }
        for bad in
            ["", "a b", "a\n", "@x", "h:1", "a*", "#", "/a", "a/", "a//b", "..", "a/../b", &"x".repeat(256)]
        {
            assert!(ChannelName::new(bad).is_err(), "{bad:?}");
        }
    }

    // NC-TYP-016
    #[test]
    fn a_partition_name_consists_of_the_channel_name_and_a_number() {
        for (name, base, number) in
            [("x@0", "x", 0), ("a/b@7", "a/b", 7), ("x@1023", "x", 1023), ("\u{fc}@10", "\u{fc}", 10)]
        {
            let read = ChannelName::new(name).unwrap();
            assert_eq!((read.partition(), read.base().as_str()), (Some(number), base), "{name}");
            assert_eq!(read.base().with_partition(number), Ok(read.clone()));
            assert_eq!(read.with_partition(1), Err(InvalidName::Partition));
        }
        let plain = ChannelName::new("x").unwrap();
        assert_eq!((plain.partition(), plain.base()), (None, plain.clone()));
        assert_eq!(plain.with_partition(MAX_PARTITIONS), Err(InvalidName::Partition));
        let longest = ChannelName::new(&"x".repeat(MAX_NAME - 1)).unwrap();
        assert_eq!(longest.with_partition(0), Err(InvalidName::TooLong { len: MAX_NAME + 1 }));
        for bad in ["@0", "x@", "x@00", "x@01", "x@1024", "x@65536", "x@+1", "x@-1", "x@1@2", "a@1/b", "a/@1"]
            .into_iter()
            .chain(["x@1 ", "x@ 1", "..@1", "x@1/", "x@\u{661}", "x@1:", "x@*", "x@18446744073709551616"])
        {
            assert!(ChannelName::new(bad).is_err(), "{bad:?}");
        }
    }

    // NC-TYP-015
    #[test]
    fn payload_formats_are_validated() {
        for good in ["postcard", "postcard+lz4", "a.b-c_9", &"x".repeat(MAX_CONTENT)] {
            assert_eq!(Content::new(good).unwrap().as_str(), good);
        }
        for bad in ["", "+", "a+", "+a", "a++b", "A", "a b", "\u{fc}", &"x".repeat(MAX_CONTENT + 1)] {
            assert!(Content::new(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn positions_parse_from_their_display_form() {
        let position = Position { log: LogId([0xab; 16]), epoch: Epoch(3), offset: Offset(u64::MAX) };
        assert_eq!(position.to_string().parse(), Ok(position));
        let log = position.log;
        for bad in ["", "1:2", &format!("{log}:3"), &format!("{log}:3:4:5"), &format!("{log}:-1:4")] {
            assert_eq!(bad.parse::<Position>(), Err(InvalidPosition), "{bad}");
        }
    }

    #[test]
    #[expect(clippy::disallowed_types, reason = "conversions read no clock")]
    fn timestamps_convert_to_and_from_system_times() {
        for nanos in [0, 1, -1, 1_767_225_600_000_000_042, i64::MAX, i64::MIN + 1] {
            assert_eq!(Timestamp::from(std::time::SystemTime::from(Timestamp(nanos))), Timestamp(nanos));
        }
    }

    #[test]
    fn ids_parse_from_their_display_form() {
        let id = LogId([0xab; 16]);
        assert_eq!(id.to_string().parse::<LogId>(), Ok(id));
        assert_eq!("zz".parse::<LogId>(), Err(InvalidIdentity));
        assert_eq!("+1".repeat(16).parse::<LogId>(), Err(InvalidIdentity));
    }
}
