//! The settings that a node gives a new channel, as far as its creator has not chosen them (spec/19-administration.md).

use std::sync::Arc;

use netchan_proto::settings::Setting;
use netchan_proto::{ChannelName, Keys, LogOptions, Pattern, Settings, retirement};
use netchan_store::Standby;

use super::options::{MIN_IDLE, check_compression, merge};
use crate::error::{Error, ErrorKind};

/// Each new channel is matched against all patterns, and the file of a standby must hold them.
const MAX_PATTERNS: usize = 256;

/// The sources of a node's defaults, besides its settings for all new channels.
#[derive(Clone, Debug, Default)]
pub(crate) struct Defaults {
    /// A later one overrides an earlier one.
    pub(crate) by_pattern: Arc<[(Pattern, Settings)]>,
    /// Its settings override this node's, so that a channel is the same whichever of the two creates it.
    pub(crate) standby: Standby,
}

impl Defaults {
    /// Returns the settings that the creator of a channel has `chosen`, and the defaults for the others. Blocks.
    pub(crate) fn complete(&self, name: &ChannelName, chosen: &Settings) -> Settings {
        // All partitions are created together, and alike.
        let base = name.base();
        let defaults = self.select(true, |pattern| matches(pattern, &base));
        // A creator that gives a date has said how long the channel is to stay. Without its notices, a cluster would wait for retired nodes.
        let may_expire = chosen.expires_at().is_none()
            && name.partition().is_none()
            && name.as_str() != retirement::CHANNEL;
        overlay(
            defaults.iter().filter(|(setting, _)| may_expire || !setting.is_expiry()).chain(chosen.iter()),
        )
    }

    /// Returns the settings of the patterns that match `name` and not `other`. Blocks.
    pub(crate) fn only_for(&self, name: &ChannelName, other: &ChannelName) -> Settings {
        self.select(false, |pattern| matches(pattern, name) && !matches(pattern, other))
    }

    fn select(&self, takes_general: bool, takes: impl Fn(&Pattern) -> bool) -> Settings {
        let (general, of_standby) = self.standby.all_defaults();
        let [own, of_standby] = [&*self.by_pattern, &of_standby]
            .map(|all| all.iter().filter(|(pattern, _)| takes(pattern)).map(|(_, settings)| settings));
        overlay(own.chain(takes_general.then_some(&general)).chain(of_standby).flat_map(Settings::iter))
    }
}

fn matches(pattern: &Pattern, name: &ChannelName) -> bool {
    // The prefix saves compiling most patterns.
    name.as_str().starts_with(pattern.prefix()) && pattern.matches(name)
}

/// Of two values for a setting, the later one holds.
fn overlay(values: impl Iterator<Item = (Setting, u64)>) -> Settings {
    let mut all = Settings::default();
    for (setting, value) in values {
        let _ = all.set(setting, value); // it comes from other settings, so it is valid
    }
    all
}

/// Parses the patterns, and refuses defaults with which the creators of channels would get an error.
pub(crate) fn check(
    given: Vec<(String, Settings)>,
    created: &LogOptions,
) -> Result<Arc<[(Pattern, Settings)]>, Error> {
    if given.len() > MAX_PATTERNS {
        let text = format!("a node can have defaults for {MAX_PATTERNS} patterns, not {}", given.len());
        return Err(Error::new(ErrorKind::Config, text));
    }
    let checked = given.into_iter().map(|(text, settings)| match check_one(&text, &settings, created) {
        Ok(pattern) => Ok((pattern, settings)),
        Err(why) => Err(Error::new(ErrorKind::Config, format!("the defaults for {text:?}: {why}"))),
    });
    checked.collect()
}

fn check_one(text: &str, settings: &Settings, created: &LogOptions) -> Result<Pattern, String> {
    let pattern = Pattern::new(text).map_err(|error| format!("this is not a pattern: {error}"))?;
    let why = if text.contains('@') {
        "all partitions of a channel get the same settings; give the pattern without @"
    } else if settings.get(Setting::PARTITIONS).is_some_and(|count| count > 0) {
        "only the creator of a channel can give it partitions, since its senders must know of them"
    } else if merge(settings, created).retention.is_latest() || settings.key_mode() == Some(Keys::Latest) {
        "only the creator of a channel can have it keep the latest record of each key, since its senders must know of that"
    } else if settings.expires_at().is_some() {
        "a date of expiry would pass, and no channel could be created then; give an idle time"
    } else if settings.expires_idle().is_some_and(|idle| idle < MIN_IDLE) {
        "the idle time before a channel expires must be a second at least"
    } else {
        let options = merge(settings, created);
        check_compression(&options).map_err(|error| error.to_string())?;
        netchan_store::check_limits(&options).map_err(|error| error.to_string())?;
        return Ok(pattern);
    };
    Err(why.to_owned())
}
