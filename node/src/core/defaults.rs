//! The settings that a node gives a new channel, as far as its creator has not chosen them (spec/19-administration.md).

use std::sync::Arc;

use netchan_proto::settings::Setting;
use netchan_proto::{ChannelName, Keys, LogOptions, Pattern, Settings, retirement};
use netchan_store::{ChannelDefaults, Standby, Store};

use super::options::{MIN_IDLE, check_compression, merge};
use crate::error::{Error, ErrorKind};

/// Each new channel is matched against all patterns, and the file of a standby must hold them.
const MAX_PATTERNS: usize = 256;

/// The pattern whose defaults are the general ones, unless another pattern comes before it.
pub(crate) const ALL: &str = "**";

/// The sources of a node's defaults. Each overrides those before it, so that a channel is the same whichever program creates it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Defaults {
    /// Those that this program has given.
    pub(crate) own: Arc<ChannelDefaults>,
    /// Those of the data directory, while this program holds it.
    pub(crate) kept: ChannelDefaults,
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
        let of_standby = self.standby.defaults();
        let sources = [&*self.own, &self.kept, &of_standby];
        let general = if takes_general { &sources[..] } else { &[] };
        let general = general.iter().map(|source| &source.general);
        let by_pattern = sources.iter().flat_map(|source| &source.by_pattern);
        let matching = by_pattern.filter(|(pattern, _)| takes(pattern)).map(|(_, settings)| settings);
        // No general default overrides that of a pattern, wherever it comes from.
        overlay(general.chain(matching).flat_map(Settings::iter))
    }
}

/// Has the store keep the `given` defaults together with its `earlier` ones, and returns them all. Blocks.
///
/// A general setting that is not given stays, since it may have been forgotten. Patterns depend on their order, so they are replaced together.
pub(crate) fn keep(
    store: &Store,
    earlier: ChannelDefaults,
    given: &ChannelDefaults,
) -> Result<ChannelDefaults, Error> {
    let general = overlay(earlier.general.iter().chain(given.general.iter()));
    let by_pattern = if given.by_pattern.is_empty() { earlier.by_pattern } else { given.by_pattern.clone() };
    let all = ChannelDefaults { general: without_plain(&general), by_pattern };

    let general = merge(&all.general, &LogOptions::default());
    let of_patterns = all.by_pattern.iter().map(|(_, settings)| merge(settings, &general));
    of_patterns.chain([general]).try_for_each(|options| netchan_store::check_limits(&options)).map_err(|why| {
        let text = format!(
            "the defaults do not fit those that the data directory keeps from an earlier run: {why}; or reset the directory's defaults"
        );
        Error::new(ErrorKind::Config, text)
    })?;

    // A node has to start on a full disk, so that channels can be deleted.
    if !store.is_read_only()
        && let Err(error) = store.set_defaults(&all)
    {
        tracing::warn!(%error, "cannot store the defaults of new channels: they hold only while this node runs");
    }
    Ok(all)
}

/// Leaves out the values that a channel has without any default.
fn without_plain(settings: &Settings) -> Settings {
    let plain = Settings::from(&LogOptions::default()).expire_idle(None).expire_at(None).keys(Keys::None);
    overlay(settings.iter().filter(|(setting, value)| plain.get(*setting) != Some(*value)))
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
pub(crate) fn check(given: Vec<(String, Settings)>, created: &LogOptions) -> Result<ChannelDefaults, Error> {
    // Only its creator gives a channel partitions.
    let general = without_plain(&Settings::from(&LogOptions { partitions: None, ..*created }));
    let mut defaults = ChannelDefaults { general, by_pattern: Vec::new() };
    for (text, settings) in given {
        let pattern = check_one(&text, &settings, &merge(&defaults.general, created))
            .map_err(|why| Error::new(ErrorKind::Config, format!("the defaults for {text:?}: {why}")))?;
        if text == ALL && defaults.by_pattern.is_empty() {
            defaults.general = overlay(defaults.general.iter().chain(settings.iter()));
        } else {
            defaults.by_pattern.push((pattern, settings));
        }
    }
    let count = defaults.by_pattern.len();
    if count > MAX_PATTERNS {
        let text = format!("a node can have defaults for {MAX_PATTERNS} patterns, not {count}");
        return Err(Error::new(ErrorKind::Config, text));
    }
    Ok(defaults)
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
