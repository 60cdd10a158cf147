//! The defaults for this machine's new channels: the options of `serve`, and `[defaults]` and the tables `[defaults."PATTERN"]` of the configuration file.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::sync::{LazyLock, OnceLock};

use anyhow::{Context, Result, anyhow, bail};
use clap::{ArgAction, Args, Command, FromArgMatches};
use netchan::{ChannelName, NodeBuilder, Pattern, Settings, Target, parse_names};

use super::file::Config;
use super::{checked, key, without_variables};
use crate::args::{self, IdleExpiry, Keeping};

/// The error for a default that would have channels drop records which their senders expect them to keep.
pub(crate) const NO_LATEST: &str = "`latest` cannot be a default, since a channel's senders must know of it: give --keys latest to create or send";

/// Any command may hold the data directory and create channels for others, so each node of this process gets the tables.
static GIVEN: OnceLock<Given> = OnceLock::new();

/// The pattern of the general defaults.
const ALL: &str = "**";

#[derive(Default)]
struct Given {
    /// The settings by their patterns.
    tables: Vec<(String, Settings)>,
    resets: bool,
}

/// The keys of a table, as options.
#[derive(Args)]
struct Options {
    #[command(flatten)]
    keeping: Keeping,
    #[command(flatten)]
    expiry: IdleExpiry,
}

impl Options {
    fn command() -> Command {
        without_variables(Options::augment_args(Command::new("defaults").no_binary_name(true)))
    }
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
        let command = Options::command();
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

/// Returns true if `name` is the key of a channel's setting.
pub(super) fn is_of_channels(name: &str) -> bool {
    static KEYS: LazyLock<Vec<String>> =
        LazyLock::new(|| Options::command().get_arguments().filter_map(key).collect());
    KEYS.iter().any(|key| key == name)
}

/// The channels that a command may create.
pub(super) enum Created {
    /// One of this machine.
    Here(ChannelName),
    /// Those of this machine after a prefix.
    ManyHere,
    /// Those of a node that is given by its address, a place or a command.
    Away,
}

impl Created {
    pub(super) fn by(command: &args::Command) -> Option<Created> {
        let target = match command {
            args::Command::Send(send) if send.via.is_some() => return Some(Created::Away),
            args::Command::Send(send) => &send.target,
            args::Command::Create(create) => &create.target,
            args::Command::Copy(copy) => &copy.to,
            _ => return None,
        };
        if target.starts_with('@') || parse_names(target).is_ok_and(|(remote, _)| remote.is_some()) {
            Some(Created::Away)
        } else if target.ends_with('/') {
            Some(Created::ManyHere)
        } else {
            target.parse::<Target>().ok().map(|target| Created::Here(target.name))
        }
    }

    /// Returns true if the node is to choose the setting `key`, though `[defaults]` has it. As the command's own choice, that general value would
    /// override the one that the node has for the channel's name.
    pub(super) fn leaves_to_node(&self, tables: &[PatternDefaults], key: &str) -> bool {
        let mut setting = tables.iter().filter(|table| {
            table.values.contains_key(key) || key == "hold_cursors" && table.values.contains_key("queue")
        });
        match self {
            Created::Here(channel) => setting.any(|table| table.pattern.matches(&channel.base())),
            Created::ManyHere => setting.next().is_some(),
            Created::Away => is_of_channels(key),
        }
    }
}

/// Has [`apply_to`] use the defaults of this command line and configuration file from now on.
pub(crate) fn install(command: &args::Command, config: &Config) {
    // The commands that have these settings as options report an invalid one.
    let of_file =
        || PatternDefaults::parse(ALL, &config.of_channels()).map(|table| table.settings).unwrap_or_default();
    let general = match command {
        args::Command::Serve(serve) => serve.keeping.settings(),
        args::Command::Call(_) | args::Command::Work(_) | args::Command::Bridge(_) => of_file(),
        args::Command::Copy(copy) if copy.to.ends_with('/') => of_file(),
        _ => Settings::default(),
    };
    let by_pattern =
        config.by_pattern.iter().map(|table| (table.pattern.to_string(), table.settings.clone()));
    let tables = [(ALL.to_owned(), general)].into_iter().chain(by_pattern).collect();
    let resets = matches!(command, args::Command::Serve(serve) if serve.reset_defaults);
    GIVEN.get_or_init(|| Given { tables, resets });
}

/// Gives the defaults to a node with a data directory.
pub(super) fn apply_to(builder: NodeBuilder) -> NodeBuilder {
    let Given { tables, resets } = GIVEN.get_or_init(Given::default);
    let builder = builder.reset_defaults(*resets);
    tables.iter().fold(builder, |builder, (pattern, settings)| builder.defaults(pattern, settings.clone()))
}

/// Returns true if this command has given all these settings for the pattern.
pub(crate) fn are_given(pattern: &str, settings: &Settings) -> bool {
    let tables = || GIVEN.get_or_init(Given::default).tables.iter().filter(|(given, _)| given == pattern);
    settings.iter().all(|(setting, value)| tables().any(|(_, given)| given.get(setting) == Some(value)))
}
