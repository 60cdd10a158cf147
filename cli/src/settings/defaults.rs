//! The tables `[defaults."PATTERN"]` of the configuration file: settings for the new channels of this machine that match a pattern.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::sync::OnceLock;

use anyhow::{Context, Result, anyhow, bail};
use clap::{ArgAction, Args, Command, FromArgMatches};
use netchan::{ChannelName, NodeBuilder, Pattern, Settings};

use super::{checked, key, without_variables};
use crate::args::{self, IdleExpiry, Keeping};

/// The error for a default that would have channels drop records which their senders expect them to keep.
pub(crate) const NO_LATEST: &str = "`latest` cannot be a default, since a channel's senders must know of it: give --keys latest to create or send";

/// Any command may hold the data directory and create channels for others, so each node of this process gets the tables.
static TABLES: OnceLock<Vec<PatternDefaults>> = OnceLock::new();

/// The keys of a table, as options.
#[derive(Args)]
struct Options {
    #[command(flatten)]
    keeping: Keeping,
    #[command(flatten)]
    expiry: IdleExpiry,
}

/// One table.
#[derive(Clone, Debug)]
pub(crate) struct PatternDefaults {
    pub(crate) pattern: Pattern,
    /// The values by their keys, in the form of the command line.
    pub(crate) values: BTreeMap<String, String>,
    settings: Settings,
}

impl PatternDefaults {
    /// Reads the table with the parsers of the command line.
    ///
    /// # Errors
    /// The pattern, a key or a value is invalid.
    pub(crate) fn parse(pattern: &str, table: &toml::Table) -> Result<PatternDefaults> {
        let pattern = Pattern::new(pattern).context("this is not a pattern")?;
        let command = without_variables(Options::augment_args(Command::new("defaults").no_binary_name(true)));
        let (mut values, mut words) = (BTreeMap::new(), Vec::new());
        for (name, value) in table {
            let Some(arg) = command.get_arguments().find(|arg| key(arg).as_ref() == Some(name)) else {
                let known: Vec<_> = command.get_arguments().filter_map(key).collect();
                bail!("unknown setting {name}; expected one of {}", known.join(", "));
            };
            let value = checked(arg, text(name, value)?).map_err(|why| anyhow!("{name}: {why}"))?;
            let (long, value) = (name.replace('_', "-"), value.to_string_lossy().into_owned());
            match (arg.get_action(), &*value) {
                (ArgAction::SetTrue, "true") => words.push(format!("--{long}")),
                (ArgAction::SetTrue, _) => {}
                _ => words.push(format!("--{long}={value}")),
            }
            values.insert(name.clone(), value);
        }
        let Options { keeping, expiry } = Options::from_arg_matches(&command.try_get_matches_from(words)?)?;
        let mut settings = expiry.added_to(keeping.settings());
        // `false` must undo the `true` of an earlier table.
        if values.contains_key("unsealable") {
            settings = settings.unsealable(keeping.unsealable);
        }
        if values.contains_key("queue") && !keeping.limits.queue && keeping.limits.hold_cursors.is_none() {
            settings = settings.hold_cursors(None);
        }
        Ok(PatternDefaults { pattern, values, settings })
    }
}

/// A single value of the file, in the form of the command line.
///
/// # Errors
/// It has another type.
pub(super) fn text(key: &str, value: &toml::Value) -> Result<OsString> {
    Ok(match value {
        toml::Value::String(text) => text.into(),
        toml::Value::Integer(number) => number.to_string().into(),
        toml::Value::Boolean(truth) => truth.to_string().into(),
        other => bail!("{key} must be a string, an integer or a boolean, not {}", other.type_str()),
    })
}

/// Returns true if one of the tables gives this channel a value for the setting `key`.
pub(super) fn cover(tables: &[PatternDefaults], channel: &ChannelName, key: &str) -> bool {
    let sets = |table: &&PatternDefaults| {
        table.values.contains_key(key) || key == "hold_cursors" && table.values.contains_key("queue")
    };
    tables.iter().filter(sets).any(|table| table.pattern.matches(&channel.base()))
}

/// Has [`apply_to`] use these tables from now on.
pub(crate) fn install(command: &args::Command, tables: &[PatternDefaults]) {
    // The options that `serve` gives to new channels have no place for an index, so it becomes a first table for all names.
    let keys = command
        .limits()
        .and_then(|limits| limits.keys)
        .filter(|_| matches!(command, args::Command::Serve(_)));
    let for_all = keys.zip(Pattern::new("**").ok()).map(|(keys, pattern)| PatternDefaults {
        pattern,
        values: BTreeMap::new(),
        settings: Settings::default().keys(keys.into()),
    });
    TABLES.get_or_init(|| for_all.into_iter().chain(tables.iter().cloned()).collect());
}

/// Gives the tables to a node with a data directory.
pub(super) fn apply_to(builder: NodeBuilder) -> NodeBuilder {
    let tables = TABLES.get().into_iter().flatten();
    tables.fold(builder, |builder, table| builder.defaults(table.pattern.as_str(), table.settings.clone()))
}
