//! Settings: options that environment variables and the configuration file can set as well.
//!
//! An option with an `env` in `args` is a setting: `--data-dir` is also `NETCHAN_DATA_DIR`, and `data_dir` under `[defaults]`
//! in the file. The order is: command line, place (`@prod` may have its own token), variable, file. A value that conflicts with one of
//! a higher source is ignored: `--token-file` on the command line overrides `NETCHAN_TOKEN`.
//!
//! The command line is therefore parsed twice: first alone, which finds errors, prints help, and yields the file and the place; then
//! with the values of the other sources as defaults.

pub(crate) mod address;
pub(crate) mod defaults;
pub(crate) mod file;
pub(crate) mod node;
pub(crate) mod pipes;
pub(crate) mod reload;
pub(crate) mod tokens;

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fmt;

use anyhow::{Result, anyhow, bail};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, CommandFactory, FromArgMatches, ValueHint};
use serde_json::json;

use crate::args::help::{command, variable};
use crate::args::{self, Cli};
use crate::exit::Exit;
use crate::settings::defaults::Created;
use crate::settings::file::{Config, EXAMPLE, Named, Which};
use crate::terminal::status::Plain;
use crate::terminal::stdout::print;

/// The only setting that the file itself cannot have.
const CONFIG: &str = "config";

/// The parsed command line, with the settings from all sources.
#[derive(Debug)]
pub(crate) struct Settled {
    pub(crate) cli: Cli,
    pub(crate) config: Config,
    /// The settings that did not come from the command line.
    pub(crate) settings: Vec<Setting>,
    /// The address and the name of the place that the target names.
    pub(crate) place: Option<(String, String)>,
    /// Warnings of options that have no effect.
    pub(crate) warnings: Vec<String>,
    /// Why a variable or the file is invalid. Then `cli` has only the command line, and most commands must not run.
    pub(crate) trouble: Option<anyhow::Error>,
}

/// A setting that is not on the command line.
#[derive(Clone, Debug)]
pub(crate) struct Setting {
    /// The option's name with `_` for `-`.
    pub(crate) key: String,
    pub(crate) value: OsString,
    pub(crate) origin: Origin,
}

/// Source of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Place(String),
    Variable(String),
    File(String),
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::Place(name) => write!(f, "place @{name}"),
            Origin::Variable(name) => f.write_str(name),
            Origin::File(path) => f.write_str(path),
        }
    }
}

fn is_unfit_for_latest(key: &str, value: &OsStr) -> bool {
    match key {
        "durability" => value != "sync",
        "when_full" => value == "trim-oldest",
        _ => (key == "ceiling" || key.starts_with("keep_") || key.starts_with("least_")) && value != "none",
    }
}

fn key(arg: &Arg) -> Option<String> {
    arg.get_long().map(|long| long.replace('-', "_"))
}

/// The settings of all commands: their variables by their keys.
fn known(plain: &clap::Command) -> BTreeMap<String, String> {
    fn gather(command: &clap::Command, known: &mut BTreeMap<String, String>) {
        known.extend(command.get_arguments().filter_map(|arg| key(arg).zip(variable(arg))));
        command.get_subcommands().for_each(|command| gather(command, known));
    }
    let mut all = BTreeMap::new();
    gather(plain, &mut all);
    all
}

/// Keeps clap from reading the environment, which is one of the [`Layers`].
fn without_variables(command: clap::Command) -> clap::Command {
    command.mut_args(|arg| arg.env(None)).mut_subcommands(without_variables)
}

/// Parses a command line, which begins with the program's name. `variable` reads the environment.
///
/// # Errors
/// The command line is invalid, or asks for help: the error prints either.
pub(crate) fn settle(
    words: &[OsString],
    variable: impl Fn(&str) -> Option<OsString>,
) -> Result<Settled, clap::Error> {
    let plain = Cli::command();
    let parser = without_variables(plain.clone());
    // Laying out the help takes longer than many commands run, and only an error shows it.
    let given =
        parser.clone().try_get_matches_from(words).or_else(|_| command().try_get_matches_from(words))?;
    let mut cli = Cli::from_arg_matches(&given)?;
    let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
    let alone = |cli, trouble| {
        Ok(Settled {
            cli,
            config: Config::default(),
            settings: Vec::new(),
            place: None,
            warnings: Vec::new(),
            trouble: Some(trouble),
        })
    };

    let file = cli.config.clone().map(OsString::from).or_else(|| variable("NETCHAN_CONFIG"));
    let config = match Config::load(Which::from_setting(file)) {
        Ok(config) => config,
        Err(error) => return alone(cli, error),
    };
    let target = cli.command.target().cloned();
    let created = Created::by(&cli.command);
    let mut layers = Layers {
        known: known(&plain),
        variable: &variable,
        config: &config,
        created,
        place: None,
        used: Vec::new(),
        warnings: Vec::new(),
    };
    let settled = layers.check_file().and_then(|()| {
        layers.place = target.as_deref().map(|target| config.place(target)).transpose()?.flatten();
        let settled = layers.on(parser, &plain, &given)?;
        if let args::Command::Config(_) = &cli.command {
            layers.on_all()?;
        }
        Ok(settled)
    });
    let with = match settled {
        Ok(with) => with,
        Err(error) => return alone(cli, error),
    };
    let matches = with.try_get_matches_from(words)?;
    let mut cli = Cli::from_arg_matches(&matches)?;
    if let (args::Command::Send(send), Some((_, given))) = (&mut cli.command, given.subcommand()) {
        let is_node = send.serve || send.cluster.is_given();
        send.listen.is_shared = !is_node && given.value_source("listen") != Some(ValueSource::CommandLine);
    }
    let keeping = match &mut cli.command {
        args::Command::Send(send) => Some((&mut send.keeping, send.expiry)),
        args::Command::Copy(copy) => Some((&mut copy.keeping, copy.expiry)),
        _ => None,
    };
    if let (Some((keeping, expiry)), Some((_, given))) = (keeping, given.subcommand()) {
        keeping.expiry = expiry;
        let options =
            args::IdleExpiry::augment_args(args::Keeping::augment_args(clap::Command::new("keeping")));
        let is_given =
            |arg: &&Arg| given.value_source(arg.get_id().as_str()) == Some(ValueSource::CommandLine);
        let options = options.get_arguments().filter(is_given).filter_map(Arg::get_long);
        keeping.given = options.map(|long| format!("--{long}")).collect();
    }
    let mut warnings = args::ineffective::remove(&mut cli.command, &matches);
    warnings.append(&mut layers.warnings);
    if let (Some(place), Some(target)) = (&layers.place, cli.command.target()) {
        *target = place.target();
    }
    let place =
        layers.place.as_ref().and_then(|named| Some((named.place.address.clone()?, named.name.to_owned())));
    let settings = layers.used;
    let config = config.clone();
    Ok(Settled { cli, config, settings, place, warnings, trouble: None })
}

/// The sources of settings besides the command line.
struct Layers<'a> {
    known: BTreeMap<String, String>,
    variable: &'a dyn Fn(&str) -> Option<OsString>,
    config: &'a Config,
    created: Option<Created>,
    place: Option<Named<'a, 'a>>,
    used: Vec<Setting>,
    warnings: Vec<String>,
}

impl Layers<'_> {
    /// Fails if the file has an unknown key.
    fn check_file(&self) -> Result<()> {
        let wrong = self.config.keys().find(|key| *key == CONFIG || !self.known.contains_key(*key));
        match wrong {
            None => Ok(()),
            Some(wrong) => {
                let known: Vec<_> =
                    self.known.keys().map(String::as_str).filter(|key| *key != CONFIG).collect();
                bail!("{}: unknown setting {wrong}; expected one of {}", self.file(), known.join(", "))
            }
        }
    }

    fn file(&self) -> String {
        let path = self.config.path.as_ref().map(|path| path.display().to_string());
        format!("the configuration file {}, [defaults]", path.unwrap_or_default())
    }

    /// Collects the settings of all commands.
    fn on_all(&mut self) -> Result<()> {
        let all = Cli::command();
        for command in command().get_subcommands() {
            // Required arguments are missing here.
            let given = command.clone().ignore_errors(true).try_get_matches_from([command.get_name()])?;
            let plain = all.find_subcommand(command.get_name()).unwrap_or(&all);
            self.on(command.clone(), plain, &given)?;
        }
        Ok(())
    }

    /// Sets the values as defaults of `command` and of the subcommand that was chosen.
    ///
    /// `plain` is the same command with the variables of its options.
    fn on(
        &mut self,
        command: clap::Command,
        plain: &clap::Command,
        given: &ArgMatches,
    ) -> Result<clap::Command> {
        let values = self.values(&command, plain, given)?;
        let command = values.into_iter().fold(command, |command, (id, setting)| {
            let value = setting.value.clone();
            if self.used.iter().all(|used| used.key != setting.key) {
                self.used.push(setting);
            }
            command.mut_arg(id, |arg| arg.default_value(value))
        });
        let Some((name, given)) = given.subcommand() else { return Ok(command) };
        let mut result = Ok(());
        let plain = plain.find_subcommand(name).unwrap_or(plain);
        let command = command.mut_subcommand(name, |sub| match self.on(sub.clone(), plain, given) {
            Ok(sub) => sub,
            Err(error) => {
                result = Err(error);
                sub
            }
        });
        result.map(|()| command)
    }

    fn values(
        &mut self,
        command: &clap::Command,
        plain: &clap::Command,
        given: &ArgMatches,
    ) -> Result<Vec<(String, Setting)>> {
        // `set --keep-size` is no setting, although the option of `send` with this name is one.
        let is_setting = |arg: &Arg| {
            plain.get_arguments().any(|plain| plain.get_id() == arg.get_id() && variable(plain).is_some())
        };
        let contradicts = |one: &Arg, other: &Arg| {
            command.get_arg_conflicts_with(one).contains(&other)
                || command.get_arg_conflicts_with(other).contains(&one)
        };
        let is_ineffective = |one: &Arg, other: &Arg| {
            args::ineffective::is_beside(command.get_name(), one.get_id().as_str(), other.get_id().as_str())
        };
        let mut strong: Vec<&Arg> = command
            .get_arguments()
            .filter(|arg| given.value_source(arg.get_id().as_str()) == Some(ValueSource::CommandLine))
            .collect();
        let is_latest = matches!(given.try_get_one("keys"), Ok(Some(args::Keys::Latest)));
        let mut values: Vec<(String, Setting)> = Vec::new();
        for layer in [Layers::of_place, Layers::of_variables, Layers::of_file] {
            let mut same: Vec<(&Arg, String)> = Vec::new();
            for arg in command.get_arguments().filter(|arg| !strong.contains(arg)) {
                let Some(key) = key(arg) else { continue };
                let Some((value, origin)) = layer(self, &key, arg)? else { continue };
                if !matches!(origin, Origin::Place(_)) && !is_setting(arg) {
                    continue;
                }
                if let Some(other) =
                    strong.iter().find(|other| contradicts(arg, other) || is_ineffective(arg, other))
                {
                    if let (Origin::Place(name), "via") = (&origin, &*key) {
                        let other = other.get_long().unwrap_or_default();
                        bail!("--{other} cannot be used with @{name}, which is reached by a command (via)");
                    }
                    continue;
                }
                let value = checked(arg, value).map_err(|why| match &origin {
                    Origin::File(_) => anyhow!("{}: {key}: {why}", self.file()),
                    origin => anyhow!("{origin}: {why}"),
                })?;
                if off(arg, &value) {
                    continue;
                }
                // As with a node's own defaults, those of other channels are not to be refused as the settings of this one.
                if is_latest && is_unfit_for_latest(&key, &value) {
                    self.warnings
                        .push(format!("{origin}: {key} is ignored, since --keys latest rules it out"));
                    continue;
                }
                if let Some((_, other)) = same.iter().find(|(other, _)| contradicts(arg, other)) {
                    if let Origin::Variable(name) = &origin {
                        bail!("{name} and NETCHAN_{} conflict: unset one", other.to_uppercase());
                    }
                    bail!("{origin} sets both {key} and {other}, which conflict: remove one");
                }
                same.push((arg, key.clone()));
                values.push((arg.get_id().to_string(), Setting { key, value, origin }));
            }
            strong.extend(same.into_iter().map(|(arg, _)| arg));
        }
        if let Some(named) = &self.place
            && named.place.via.is_some()
            && given.subcommand().is_none()
            && command.get_arguments().all(|arg| arg.get_id() != "via")
        {
            bail!(
                "@{} is reached by a command (via), which only send, recv and get support; {} needs a place with an address",
                named.name,
                command.get_name()
            );
        }
        Ok(values)
    }

    fn of_place(&self, key: &str, _: &Arg) -> Result<Option<(OsString, Origin)>> {
        let Some(named) = &self.place else { return Ok(None) };
        Ok(named.place.value(key).map(|value| (value, Origin::Place(named.name.to_owned()))))
    }

    fn of_variables(&self, key: &str, _: &Arg) -> Result<Option<(OsString, Origin)>> {
        let Some(name) = self.known.get(key) else { return Ok(None) };
        Ok((self.variable)(name).map(|value| (value, Origin::Variable(name.clone()))))
    }

    fn of_file(&self, key: &str, arg: &Arg) -> Result<Option<(OsString, Origin)>> {
        if self.config.keys().all(|written| written != key) {
            return Ok(None);
        }
        let is_left = |created: &Created| created.leaves_to_node(&self.config.by_pattern, key);
        if !self.known.contains_key(key) || self.created.as_ref().is_some_and(is_left) {
            return Ok(None);
        }
        let is_path = arg.get_value_hint() == ValueHint::AnyPath;
        let value = self
            .config
            .value(key, is_path, arg.get_value_delimiter())
            .map_err(|error| anyhow!("{}: {error}", self.file()))?;
        let file = self.config.path.as_ref().map(|path| path.display().to_string()).unwrap_or_default();
        Ok(value.map(|value| (value, Origin::File(file))))
    }
}

/// `netchan config`: prints the settings that are not on the command line.
pub(crate) fn show(args: &args::Config, settled: &Settled) -> Result<Exit> {
    if args.example {
        return print(&[EXAMPLE.trim_end().to_owned()]);
    }
    let mut values =
        known(&Cli::command()).into_iter().map(|(key, variable)| (key, variable, None)).collect::<Vec<_>>();
    for setting in &settled.settings {
        if let Some((_, _, value)) = values.iter_mut().find(|(key, ..)| *key == setting.key) {
            let text = match &*setting.key {
                "token" => "(not shown)".to_owned(),
                _ => Plain(setting.value.to_string_lossy()).to_string(),
            };
            *value = Some((text, setting.origin.to_string()));
        }
    }
    let file = settled.config.path.as_ref().map(|path| path.display().to_string());
    let (places, by_pattern) = (&settled.config.places, &settled.config.by_pattern);
    if args.json {
        let settings: serde_json::Map<_, _> = values
            .into_iter()
            .filter_map(|(key, _, value)| {
                value.map(|(text, origin)| (key, json!({"value": text, "from": origin})))
            })
            .collect();
        let places: serde_json::Map<_, _> = places
            .iter()
            .map(|(name, place)| (name.clone(), json!({"address": place.address, "via": place.via})))
            .collect();
        let by_pattern: Vec<_> = by_pattern
            .iter()
            .map(|table| json!({"pattern": table.pattern.as_str(), "settings": table.values}))
            .collect();
        return print(&[
            json!({"file": file, "settings": settings, "places": places, "defaults": by_pattern}).to_string(),
        ]);
    }
    let mut lines = vec![format!("file  {}", file.unwrap_or_else(|| "none".to_owned())), String::new()];
    lines.extend(values.into_iter().map(|(key, variable, value)| match value {
        Some((text, origin)) => format!("{key:15} {variable:23} {text}  (from {origin})"),
        None => format!("{key:15} {variable:23} -"),
    }));
    if !by_pattern.is_empty() {
        lines.push(String::new());
    }
    lines.extend(by_pattern.iter().map(|table| {
        let values: Vec<_> = table.values.iter().map(|(key, value)| format!("{key} = {value}")).collect();
        format!("{:15} {}", table.pattern.as_str(), Plain(values.join(", ")))
    }));
    if !places.is_empty() {
        lines.push(String::new());
    }
    lines.extend(places.iter().map(|(name, place)| format!("@{name:14} {}", Plain(place.to_string()))));
    print(&lines)
}

/// Whether the value switches a flag off, so that it conflicts with nothing.
fn off(arg: &Arg, value: &OsStr) -> bool {
    !arg.get_action().takes_values() && (value == "false" || value == "0")
}

/// Checks a value, and returns it in the form that the option takes as a default.
fn checked(arg: &Arg, value: OsString) -> Result<OsString, String> {
    let long = arg.get_long().unwrap_or_default();
    let text = value.to_string_lossy().to_ascii_lowercase();
    if long == "keys" && text == "latest" {
        return Err(defaults::NO_LATEST.into());
    }
    let truth = match &*text {
        "1" | "true" | "yes" | "on" => Some(true),
        "0" | "false" | "no" | "off" => Some(false),
        _ => None,
    };
    match (arg.get_action(), truth) {
        (ArgAction::SetTrue, Some(truth)) => return Ok(truth.to_string().into()),
        (ArgAction::SetTrue, None) => return Err(format!("--{long} must be true or false, not {text:?}")),
        (ArgAction::Count, Some(truth)) => return Ok(u8::from(truth).to_string().into()),
        (ArgAction::Count, None) if text.parse::<u8>().is_ok() => return Ok(text.into()),
        (ArgAction::Count, None) => {
            return Err(format!("--{long} must be a number from 0 to 255, not {text:?}"));
        }
        _ => {}
    }
    // The same parser as for the command line checks the value.
    let name = arg.get_value_names().and_then(|names| names.first()).map_or("VALUE", |name| name.as_str());
    let alone = Arg::new("value")
        .long(long.to_owned())
        .value_name(name.to_owned())
        .action(ArgAction::Set)
        .allow_hyphen_values(true)
        .value_delimiter(arg.get_value_delimiter())
        .value_parser(arg.get_value_parser().clone());
    let word: OsString = [OsStr::new(&format!("--{long}=")), &value].into_iter().collect();
    let judged = clap::Command::new("netchan").no_binary_name(true).arg(alone).try_get_matches_from([word]);
    match judged {
        Ok(_) => Ok(value),
        Err(error) => {
            let text = error.to_string();
            let lines = text.lines().map(str::trim).take_while(|line| !line.starts_with("For more"));
            let words: Vec<_> = lines.filter(|line| !line.is_empty()).collect();
            Err(words.join(" ").trim_start_matches("error: ").to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use netchan::Settings;

    use super::*;
    use crate::args::{Command, Durability};

    fn settled(words: &str, variables: &[(&str, &str)], file: &str) -> Settled {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("config.toml");
        std::fs::write(&path, file).unwrap();
        let words: Vec<OsString> = words.split(' ').map(OsString::from).collect();
        let variable = |name: &str| match name {
            "NETCHAN_CONFIG" => Some(path.clone().into()),
            _ => variables.iter().find(|(key, _)| *key == name).map(|(_, value)| OsString::from(value)),
        };
        settle(&words, variable).unwrap()
    }

    fn refused(words: &str, variables: &[(&str, &str)], file: &str) -> String {
        format!("{:#}", settled(words, variables, file).trouble.expect("to be refused"))
    }

    #[test]
    fn every_setting_has_the_variable_that_its_flag_names() {
        let known = known(&Cli::command());
        for (key, variable) in &known {
            assert_eq!(*variable, format!("NETCHAN_{}", key.to_uppercase()));
        }
        for key in ["data_dir", "token", "token_file", "listen", "durability", "config"] {
            assert!(known.contains_key(key), "{key}");
        }
    }

    #[test]
    fn an_option_overrides_a_variable_and_a_variable_overrides_the_file() {
        let dir = |words: &str, variables: &[(&str, &str)]| {
            let settled = settled(words, variables, "[defaults]\ndata_dir = '/file'");
            assert!(settled.trouble.is_none(), "{:?}", settled.trouble);
            match settled.cli.command {
                Command::Ls(ls) => ls.home.data_dir,
                other => panic!("{other:?}"),
            }
        };
        let variable = [("NETCHAN_DATA_DIR", "/variable")];
        assert_eq!(dir("netchan ls", &[]), Some(PathBuf::from("/file")));
        assert_eq!(dir("netchan ls", &[("NETCHAN_DATA_DIR", "")]), Some(PathBuf::from("/file")));
        assert_eq!(dir("netchan ls", &variable), Some(PathBuf::from("/variable")));
        assert_eq!(dir("netchan ls --data-dir /flag", &variable), Some(PathBuf::from("/flag")));
    }

    #[test]
    fn a_value_that_conflicts_with_a_higher_source_is_ignored() {
        let token = [("NETCHAN_TOKEN", "a")];
        let home = |words: &str, variables: &[(&str, &str)], file: &str| {
            let settled = settled(words, variables, file);
            assert!(settled.trouble.is_none(), "{:?}", settled.trouble);
            let Command::Recv(recv) = settled.cli.command else { panic!() };
            (recv.home.token, recv.home.token_file.map(|path| path.display().to_string()))
        };
        assert_eq!(home("netchan recv x --token-file f", &token, ""), (None, Some("f".into())));
        assert_eq!(home("netchan recv x", &token, "[defaults]\ntoken_file = '/f'"), (Some("a".into()), None));
        let places = "[defaults]\ntoken = 'd'\n[places.p]\naddress = 'p:1'\ntoken = 'b'";
        assert_eq!(home("netchan recv @p/x", &token, places), (Some("b".into()), None));
        assert_eq!(home("netchan recv @p/x --token c", &token, places), (Some("c".into()), None));
        assert_eq!(home("netchan recv x", &[], places), (Some("d".into()), None));

        let both = [("NETCHAN_TOKEN", "a"), ("NETCHAN_TOKEN_FILE", "f")];
        assert!(refused("netchan recv x", &both, "").contains("NETCHAN_TOKEN_FILE"));
        let listen = [("NETCHAN_LISTEN", "127.0.0.1:1"), ("NETCHAN_INSECURE", "1")];
        let settled = settled("netchan serve --stdio", &listen, "");
        let Command::Serve(serve) = settled.cli.command else { panic!() };
        assert!(serve.stdio && serve.listen.listen.is_none() && !serve.listen.insecure);
    }

    #[test]
    fn variables_and_the_file_can_set_flags_and_choices() {
        let variables = [("NETCHAN_INSECURE", "yes"), ("NETCHAN_VERBOSE", "2")];
        let settled =
            settled("netchan send x", &variables, "[defaults]\ndurability = 'os'\nkeep_size = '1K'");
        assert_eq!(settled.cli.verbose, 2);
        let Command::Send(send) = settled.cli.command else { panic!() };
        assert!(send.listen.insecure);
        assert_eq!(
            (send.keeping.durability, send.keeping.limits.settings()),
            (Some(Durability::Os), Settings::default().max_bytes(Some(1024)))
        );
    }

    #[test]
    fn an_invalid_value_is_an_error_that_names_its_source() {
        for (variables, file, words) in [
            (&[("NETCHAN_DURABILITY", "always")][..], "", "NETCHAN_DURABILITY: invalid value 'always'"),
            (&[("NETCHAN_INSECURE", "maybe")], "", "NETCHAN_INSECURE: --insecure must be true or false"),
            (&[], "[defaults]\ndurability = 'always'", "possible values: sync, interval, os"),
            (&[], "[defaults]\ndata-dir = '/x'", "unknown setting data-dir; expected one of"),
            (&[], "[defaults]\nkeep_age = ['1d']", "keep_age must be a string"),
            (&[], "[defaults]\nconfig = '/x'", "unknown setting config"),
        ] {
            let error = refused("netchan send x", variables, file);
            assert!(error.contains(words), "{error}");
            assert!(file.is_empty() || error.contains("config.toml"), "{error}");
        }
    }

    #[test]
    fn a_place_gives_its_address_or_its_command() {
        let file = "[places.p]\naddress = 'p:1'\n[places.q]\nvia = 'ssh q'";
        let target = |words: &str| {
            let mut settled = settled(words, &[], file);
            assert!(settled.trouble.is_none(), "{:?}", settled.trouble);
            settled.cli.command.target().cloned()
        };
        assert_eq!(target("netchan ls @p").as_deref(), Some("p:1"));
        assert_eq!(target("netchan info @p/x/y").as_deref(), Some("p:1/x/y"));
        let Command::Recv(recv) = settled("netchan recv @q/x", &[], file).cli.command else { panic!() };
        assert_eq!((&*recv.target, recv.via.as_deref()), ("x", Some("ssh q")));
        assert!(refused("netchan ls @q", &[], file).contains("only send, recv and get"));
        assert!(refused("netchan send @q/x --serve", &[], file).contains("cannot be used with @q"));
        assert!(refused("netchan ls @r", &[], file).contains("no place @r"));
    }
}
