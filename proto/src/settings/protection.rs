//! The settings that protect records, and the rule by which a channel lacks one (spec/10-publish.md).

use super::{LogOptions, Retention, Setting, Settings};
use crate::keys::Keys;
use crate::types::Durability;

/// Something that a sender has asked for, and without which its records could be lost or not be found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Protection {
    /// A [`Durability`], or a longest [interval](LogOptions::interval) between two syncs.
    Durability,
    /// [`Keys::Latest`].
    Latest,
    /// [`Keys::Indexed`].
    Index,
    /// [`Retention::QUEUE`].
    Queue,
    /// [`Retention::hold_cursors`].
    Hold,
    /// [`Retention::keep_bytes`].
    KeepBytes,
    /// [`Retention::keep_records`].
    KeepRecords,
}

impl Protection {
    /// Those that no change can add come first, so that nobody changes a channel in vain.
    const ALL: [Protection; 7] = [
        Protection::Durability,
        Protection::Latest,
        Protection::Index,
        Protection::Queue,
        Protection::Hold,
        Protection::KeepBytes,
        Protection::KeepRecords,
    ];

    /// The settings that can ask for one.
    pub(super) const SETTINGS: [Setting; 6] = [
        Setting::DURABILITY,
        Setting::INTERVAL,
        Setting::KEEP_BYTES,
        Setting::KEEP_RECORDS,
        Setting::HOLD_CURSORS,
        Setting::KEYS,
    ];

    /// The first protection that `required` asks for, and that a channel with the `actual` settings lacks.
    #[must_use]
    pub fn lacking(required: &Settings, actual: &Settings) -> Option<Protection> {
        let has = actual.apply_to(&LogOptions::default());
        // Whatever is not asked for stays equal.
        let asked = required.apply_to(&has);
        let has_keys = actual.key_mode().unwrap_or_default();
        Protection::ALL.into_iter().find(|protection| match protection {
            Protection::Durability => {
                let is_slower = has.durability == Durability::Interval
                    && asked.durability == Durability::Interval
                    && has.interval > asked.interval;
                // A higher code is a weaker mode.
                has.durability.code() > asked.durability.code() || is_slower
            }
            Protection::Latest => required.key_mode() == Some(Keys::Latest) && has_keys != Keys::Latest,
            Protection::Index => required.key_mode() == Some(Keys::Indexed) && has_keys == Keys::None,
            Protection::Queue => asked.retention.is_queue() && !has.retention.is_queue(),
            Protection::Hold => {
                has.retention.hold_cursors < asked.retention.hold_cursors.min(Retention::QUEUE)
            }
            Protection::KeepBytes => is_less(has.retention.keep_bytes, asked.retention.keep_bytes),
            Protection::KeepRecords => is_less(has.retention.keep_records, asked.retention.keep_records),
        })
    }

    /// The number of this protection in frames.
    #[must_use]
    pub fn code(self) -> u8 {
        self as u8
    }

    /// The protection with the number `code`.
    #[must_use]
    pub fn from_code(code: u8) -> Option<Protection> {
        Protection::ALL.into_iter().find(|protection| protection.code() == code)
    }
}

fn is_less(minimum: Option<u64>, other: Option<u64>) -> bool {
    minimum.unwrap_or(0) < other.unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// NC-PUB-070
    #[test]
    fn a_channel_lacks_a_protection_only_if_it_has_less_than_is_asked_for() {
        let none = Settings::default;
        let every = |millis| none().durability(Durability::Interval).interval(Duration::from_millis(millis));
        let hold = |bytes| none().hold_cursors(bytes);
        for (less, more, protection) in [
            (none().durability(Durability::Os), every(500), Protection::Durability),
            (every(500), every(100), Protection::Durability),
            (every(100), none().durability(Durability::Sync), Protection::Durability),
            (none().keys(Keys::Indexed), none().keys(Keys::Latest), Protection::Latest),
            (none().keys(Keys::None), none().keys(Keys::Indexed), Protection::Index),
            (hold(None), hold(Retention::QUEUE), Protection::Queue),
            (hold(Some(u64::MAX)), hold(Retention::QUEUE), Protection::Queue),
            (hold(None), hold(Some(1)), Protection::Hold),
            (hold(Some(1)), hold(Some(2)), Protection::Hold),
            (none().keep_bytes(Some(0)), none().keep_bytes(Some(2)), Protection::KeepBytes),
            (none().keep_records(None), none().keep_records(Some(2)), Protection::KeepRecords),
        ] {
            assert_eq!(Protection::lacking(&more.required(), &less), Some(protection), "{more:?}");
            assert_eq!(Protection::from_code(protection.code()), Some(protection));
            for (asked, actual) in [(&less, &more), (&more, &more), (&none(), &less)] {
                assert_eq!(Protection::lacking(asked, actual), None, "{asked:?} of {actual:?}");
            }
            assert!(more.only_if_new().required().is_empty());
        }
    }
}
