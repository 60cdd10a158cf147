//! The settings that a new copy gets from its source (spec/30-fleets.md).

use super::{Entry, LogOptions, Retention, Setting, Settings, WhenFull};
use crate::keys::Keys;
use crate::types::{ChannelName, Durability};

impl Settings {
    /// Adds the protection of a `source` to these settings of its copy `name`. It overrides their mere defaults, and is not required of
    /// an existing channel.
    ///
    /// Limits would make an archive delete. Holds and minimums stay behind too, since they are sized for those limits.
    #[doc(hidden)]
    #[must_use]
    pub fn for_copy_of(&self, source: &Settings, name: &ChannelName) -> Settings {
        // A map syncs and has an index, and it cannot be a queue.
        if self.key_mode() == Some(Keys::Latest) {
            return self.clone();
        }
        let (mut defaults, chosen): (Vec<Entry>, Vec<Entry>) = self.0.iter().partition(|it| it.only_if_new);
        let options = source.apply_to(&LogOptions::default());
        let mut protection = Settings::default();
        // A weaker mode could only take away from what the destination's node would choose.
        if options.durability == Durability::Sync {
            protection = protection.durability(Durability::Sync);
        }
        if options.retention.is_queue() {
            protection = protection.hold_cursors(Retention::QUEUE);
        }
        let can_be_map = name.partition().is_none() && chosen.iter().all(Entry::fits_map);
        match source.key_mode().unwrap_or_default() {
            Keys::None => {}
            Keys::Latest if can_be_map => {
                defaults.retain(Entry::fits_map);
                protection = protection.keys(Keys::Latest);
            }
            _ => protection = protection.keys(Keys::Indexed),
        }
        Settings(defaults).and(protection.only_if_new()).and(Settings(chosen))
    }
}

impl Entry {
    /// Returns true if a channel with [`Keys::Latest`] can have this value.
    fn fits_map(&self) -> bool {
        match self.setting {
            Setting::KEYS => self.value == u64::from(Keys::Latest.code()),
            Setting::HOLD_CURSORS => Some(self.value) != Retention::QUEUE,
            Setting::WHEN_FULL => self.value != u64::from(WhenFull::TrimOldest.code()),
            setting
                if setting == Setting::DURABILITY
                    || (Setting::MAX_AGE..=Setting::CEILING).contains(&setting) =>
            {
                self.value == setting.of(&LogOptions::default())
            }
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// NC-HST-009
    #[test]
    fn the_protection_of_the_source_ranks_between_defaults_and_chosen_settings() {
        let none = Settings::default;
        let sync = || none().durability(Durability::Sync);
        let os = || none().durability(Durability::Os);
        let limit = || none().max_records(Some(9));
        let map = || sync().keys(Keys::Latest);
        let index = || sync().keys(Keys::Indexed);
        let queue = || sync().hold_cursors(Retention::QUEUE);
        for (given, source, name, expected) in [
            (none(), os().and(limit()).hold_cursors(Some(7)).keep_bytes(Some(7)), "a", none()),
            (os().only_if_new(), queue().and(limit()), "a", queue()),
            (os().hold_cursors(None), queue(), "a", os().hold_cursors(None)),
            (map(), queue(), "a", map()),
            (limit().only_if_new(), map(), "a", map()),
            (limit(), map(), "a", index().and(limit())),
            (none(), map(), "a@0", index()),
            (none().keys(Keys::None), map(), "a", sync().keys(Keys::None)),
        ] {
            let settings = given.for_copy_of(&source, &ChannelName::new(name).unwrap());
            assert_eq!(settings.required(), given.required());
            assert_eq!(settings.only_if_new(), expected.only_if_new(), "{given:?} for {source:?}");
        }
    }
}
