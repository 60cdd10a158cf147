//! The settings that new channels get, and their text in the state log and in the file of a standby (spec/08-disk.md).

use netchan_proto::Pattern;
use netchan_proto::settings::{Setting, Settings};

/// The settings of new channels, as far as their creators do not choose their own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChannelDefaults {
    /// Those of all channels.
    pub general: Settings,
    /// Those of the channels that match a pattern. They override the general ones, and a later one overrides an earlier one.
    pub by_pattern: Vec<(Pattern, Settings)>,
}

impl ChannelDefaults {
    pub(crate) fn to_text(&self) -> String {
        let of_pattern = |(pattern, settings): &(Pattern, Settings)| {
            format!("for {pattern} {}\n", numbers(settings).join(" "))
        };
        let general = numbers(&self.general).into_iter().map(|line| line + "\n");
        general.chain(self.by_pattern.iter().map(of_pattern)).collect()
    }

    /// Leaves out the lines and settings that this version does not know.
    pub(crate) fn from_text(text: &str) -> ChannelDefaults {
        let mut defaults = ChannelDefaults::default();
        for line in text.lines() {
            match &line.split(' ').collect::<Vec<_>>()[..] {
                ["for", pattern, words @ ..] => {
                    let mut settings = Settings::default();
                    add(&mut settings, words);
                    defaults.by_pattern.extend(Pattern::new(pattern).ok().map(|pattern| (pattern, settings)));
                }
                words @ [_, _] => add(&mut defaults.general, words),
                _ => {}
            }
        }
        defaults
    }
}

/// The number and the value of each setting.
fn numbers(settings: &Settings) -> Vec<String> {
    settings.iter().map(|(setting, value)| format!("{} {value}", setting.number())).collect()
}

/// Adds the valid ones of the settings that [`numbers`] has written.
fn add(settings: &mut Settings, words: &[&str]) {
    let parse = |[number, value]: &[&str; 2]| {
        Some((Setting::from_number(number.parse().ok()?)?, value.parse().ok()?))
    };
    for (setting, value) in words.as_chunks().0.iter().filter_map(parse) {
        let _ = settings.set(setting, value);
    }
}
