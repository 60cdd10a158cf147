//! The settings of a channel, and the four places from which a new channel can get them.

use serde_json::{Value, json};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Setting {
    /// The option of `create`, without its dashes.
    pub(crate) option: &'static str,
    /// Empty for a flag.
    pub(crate) value: &'static str,
    /// Its place in the output of `info --json`, and the JSON that stands there.
    shown: (&'static str, &'static str),
}

const fn setting(
    option: &'static str,
    value: &'static str,
    at: &'static str,
    shown: &'static str,
) -> Setting {
    Setting { option, value, shown: (at, shown) }
}

pub(crate) const PARTITIONS: Setting = setting("partitions", "2", "/each", "");
pub(crate) const INDEXED: Setting = setting("keys", "indexed", "/keys", "\"indexed\"");
pub(crate) const LATEST: Setting = setting("keys", "latest", "/keys", "\"latest\"");
pub(crate) const QUEUE: Setting = setting("queue", "", "/retention/queue", "true");
pub(crate) const EXPIRY: Setting = setting("expire-idle", "1h", "/expire_idle_ns", "3600000000000");
pub(crate) const BLOCK: Setting = setting("when-full", "block", "/retention/when_full", "\"block\"");

/// Every option of `create`. No value removes a record of these tests.
pub(crate) const ALL: [Setting; 17] = [
    PARTITIONS,
    INDEXED,
    LATEST,
    QUEUE,
    EXPIRY,
    setting("durability", "interval", "/durability", "\"interval\""),
    setting("keep-age", "1d", "/retention/max_age_ns", "86400000000000"),
    setting("keep-size", "1G", "/retention/max_bytes", "1073741824"),
    setting("keep-records", "100000", "/retention/max_records", "100000"),
    setting("keep-free", "1M", "/retention/min_free", "1048576"),
    setting("least-size", "512M", "/retention/least_bytes", "536870912"),
    setting("least-records", "5", "/retention/least_records", "5"),
    setting("hold-cursors", "1G", "/retention/hold_cursors", "1073741824"),
    setting("ceiling", "4G", "/retention/ceiling", "4294967296"),
    BLOCK,
    setting("unsealable", "", "/unsealable", "true"),
    setting("expire-at", "2200-01-01T00:00:00Z", "/expire_at", "\"2200-01-01T00:00:00.000000000Z\""),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Option,
    Variable,
    /// `[defaults]` in the creator's configuration file.
    Defaults,
    /// A table for a pattern in the node's configuration file.
    Pattern,
}

impl Source {
    pub(crate) const ALL: [Source; 4] = [Source::Option, Source::Variable, Source::Defaults, Source::Pattern];
}

impl Setting {
    /// Returns true if `info --json` shows it.
    pub(crate) fn is_in(&self, info: &Value) -> bool {
        if *self == PARTITIONS {
            return info["each"].as_array().is_some_and(|each| each.len() == 2);
        }
        let one = info["each"].get(0).unwrap_or(info);
        one.pointer(self.shown.0) == Some(&serde_json::from_str(self.shown.1).unwrap())
    }

    /// Returns true if the manual says that a channel with this setting cannot have the other.
    pub(crate) fn excludes(&self, other: &Setting) -> bool {
        let is_expiry = other.option.starts_with("expire");
        match *self {
            LATEST => !is_expiry && !matches!(other.option, "hold-cursors" | "when-full" | "unsealable"),
            PARTITIONS => is_expiry,
            _ => false,
        }
    }

    /// Returns true if the manual offers it there.
    pub(crate) fn comes_from(&self, source: Source) -> bool {
        let has_variable =
            !matches!(self.option, "partitions" | "queue" | "unsealable" | "expire-idle" | "expire-at");
        match source {
            Source::Option => true,
            _ if *self == LATEST => false,
            Source::Variable | Source::Defaults => has_variable,
            Source::Pattern => !matches!(self.option, "partitions" | "expire-at"),
        }
    }

    pub(crate) fn as_option(&self) -> String {
        format!("--{} {}", self.option, self.value)
    }

    pub(crate) fn as_toml(&self) -> String {
        let value = if self.value.is_empty() { json!(true) } else { json!(self.value) };
        format!("{} = {value}", self.option.replace('-', "_"))
    }

    fn as_variable(&self) -> String {
        format!("NETCHAN_{}={}", self.option.replace('-', "_").to_uppercase(), self.value)
    }
}

/// The line that adds a table for the channels whose names begin with `name`. A node reads it at its start.
pub(crate) fn pattern_table(name: &str, settings: &[Setting]) -> String {
    let offered = settings.iter().filter(|setting| setting.comes_from(Source::Pattern));
    let lines: String = offered.map(|setting| format!(" '{}'", setting.as_toml())).collect();
    format!(r#"printf '%s\n' '[defaults."{name}*"]'{lines} >>config.toml"#)
}

/// The line that creates a channel. Its settings are options, except those that `source` offers; a pattern's table must be there already.
pub(crate) fn create(name: &str, options: &[Setting], settings: &[Setting], source: Source) -> String {
    let (offered, others): (Vec<Setting>, Vec<Setting>) =
        settings.iter().partition(|setting| source != Source::Option && setting.comes_from(source));
    let join = |settings: &[Setting], each: fn(&Setting) -> String| -> String {
        settings.iter().map(|setting| each(setting) + " ").collect()
    };
    let create = format!("netchan create {name} {}", join(&[options, &others].concat(), Setting::as_option));
    match source {
        Source::Option | Source::Pattern => create,
        Source::Variable => format!("{}{create}", join(&offered, Setting::as_variable)),
        Source::Defaults => {
            let lines = join(&offered, |setting| format!("'{}'", setting.as_toml()));
            format!(r"printf '%s\n' '[defaults]' {lines}>own.toml; {create}--config own.toml")
        }
    }
}
