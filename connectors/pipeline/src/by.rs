//! The two times by which one record can be newer than another.

/// The time that decides which record is the newest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum By {
    /// When the record was added to its channel.
    #[default]
    Time,
    /// Its event time, if it has a valid one of its own.
    EventTime,
}
