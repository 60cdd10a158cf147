//! The configuration file: defaults of settings, and places (names for nodes).

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use etcetera::BaseStrategy;
use netchan::Target;
use netchan_formats::encoding;
use serde::Deserialize;

use super::defaults::{PatternDefaults, is_of_channels, text};
use crate::args::grant_parts;

/// An example of a file, with comments.
pub(crate) const EXAMPLE: &str = include_str!("config.example.toml");

/// The value of `--config` for no file.
const NO_FILE: &str = "none";

/// The content of the file.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    /// Path of the file; `None` if there is none.
    #[serde(skip)]
    pub(crate) path: Option<PathBuf>,
    /// All of `[defaults]`, until it is divided into the next two. The places of the keys give the order of the tables.
    #[serde(default, rename = "defaults")]
    written: BTreeMap<toml::Spanned<String>, toml::Value>,
    /// Defaults of settings, by their options' names with `_` for `-`.
    #[serde(skip)]
    defaults: BTreeMap<String, toml::Value>,
    /// Settings of new channels, in the order of the file.
    #[serde(skip)]
    pub(crate) by_pattern: Vec<PatternDefaults>,
    /// Nodes by their names.
    #[serde(default)]
    pub(crate) places: BTreeMap<String, Place>,
}

/// A node with a name, such as `@prod` in `@prod/my_log`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Place {
    /// HOST:PORT.
    pub(crate) address: Option<String>,
    /// A command that connects to the node instead, such as `ssh prod netchan serve --stdio`.
    pub(crate) via: Option<String>,
    /// The token of the node.
    token: Option<Secret>,
    /// A file with the token.
    token_file: Option<PathBuf>,
}

/// A token. Errors and `Debug` omit its value.
#[derive(Clone)]
struct Secret(String);

impl<'de> Deserialize<'de> for Secret {
    fn deserialize<D: serde::Deserializer<'de>>(value: D) -> Result<Secret, D::Error> {
        match toml::Value::deserialize(value)? {
            toml::Value::String(secret) => Ok(Secret(secret)),
            _ => Err(serde::de::Error::custom("a token must be a string, in quotes")),
        }
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// The file to read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Which {
    /// A file that must exist.
    Given(PathBuf),
    /// The file in the platform's configuration directory, if it exists.
    Platform(Option<PathBuf>),
    None,
}

impl Which {
    /// The file for a value of `--config` or its variable.
    pub(crate) fn from_setting(value: Option<OsString>) -> Which {
        match value {
            Some(value) if value == NO_FILE => Which::None,
            Some(value) => Which::Given(value.into()),
            None => {
                let platform = etcetera::choose_base_strategy().ok();
                Which::Platform(platform.map(|platform| platform.config_dir().join("netchan/config.toml")))
            }
        }
    }
}

impl Config {
    /// Reads the file.
    ///
    /// # Errors
    /// The file cannot be read or is invalid; the message names the line.
    pub(crate) fn load(which: Which) -> Result<Config> {
        let (path, must) = match which {
            Which::Given(path) => (path, true),
            Which::Platform(Some(path)) => (path, false),
            Which::Platform(None) | Which::None => return Ok(Config::default()),
        };
        let text = match super::pipes::read_or_recall(&path, || netchan::files::read_settings(&path)) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound && !must => {
                return Ok(Config { path: None, ..Config::default() });
            }
            text => {
                let what = || format!("cannot read the configuration file {}", path.display());
                encoding::text(text.with_context(what)?).map_err(anyhow::Error::msg).with_context(what)?
            }
        };
        Config::parse(&text, &path)
    }

    fn parse(text: &str, path: &Path) -> Result<Config> {
        let mut config: Config = toml::from_str(text).map_err(|error: toml::de::Error| {
            let at = error.span().map_or(0, |span| span.start);
            let line = text.bytes().take(at).filter(|&byte| byte == b'\n').count() + 1;
            let why = error.message().lines().collect::<Vec<_>>().join(", ");
            anyhow::anyhow!("the configuration file {}, line {line}: {why}", path.display())
        })?;
        let mut written = Vec::from_iter(std::mem::take(&mut config.written));
        written.sort_by_key(|(key, _)| key.span().start);
        for (key, value) in written.into_iter().map(|(key, value)| (key.into_inner(), value)) {
            if let toml::Value::Table(table) = &value {
                let place = || format!("the configuration file {}, [defaults.{key:?}]", path.display());
                config.by_pattern.push(PatternDefaults::parse(&key, table).with_context(place)?);
            } else {
                config.defaults.insert(key, value);
            }
        }
        let home = path.parent().unwrap_or(Path::new("."));
        for (name, place) in &mut config.places {
            place.check(name).with_context(|| format!("the configuration file {}", path.display()))?;
            if let Some(file) = &mut place.token_file {
                *file = beside(home, file);
            }
        }
        config.path = Some(path.to_owned());
        Ok(config)
    }

    /// The names of the settings in the file.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        self.defaults.keys().map(String::as_str)
    }

    /// The settings of channels under `[defaults]`.
    pub(super) fn of_channels(&self) -> toml::Table {
        let settings = self.defaults.iter().filter(|(key, _)| is_of_channels(key));
        settings.map(|(key, value)| (key.clone(), value.clone())).collect()
    }

    /// The value of a setting in the form of the command line. If the option takes several values, `between` separates them. A relative
    /// path is relative to the file.
    ///
    /// # Errors
    /// The value has the wrong type.
    pub(crate) fn value(&self, key: &str, is_path: bool, between: Option<char>) -> Result<Option<OsString>> {
        let home = self.path.as_deref().and_then(Path::parent).unwrap_or(Path::new("."));
        if let (Some(value), Some(between)) = (self.defaults.get(key), between) {
            return several(home, key, value, between);
        }
        Ok(match self.defaults.get(key) {
            None => None,
            Some(toml::Value::String(text)) if is_path => Some(beside(home, Path::new(text)).into()),
            Some(value) => Some(text(key, value)?),
        })
    }

    /// Splits a target into its place and the rest: `@prod/my_log` into `prod` and `my_log`. `None` if it has no place.
    ///
    /// # Errors
    /// The place does not exist; the message lists those that do.
    pub(crate) fn place<'a>(&self, target: &'a str) -> Result<Option<Named<'_, 'a>>> {
        let Some(rest) = target.strip_prefix('@') else { return Ok(None) };
        let (name, rest) = rest.split_once('/').map_or((rest, None), |(name, rest)| (name, Some(rest)));
        let Some((name, place)) = self.places.get_key_value(name) else {
            let known: Vec<_> = self.places.keys().map(|name| format!("@{name}")).collect();
            match (&self.path, &known[..]) {
                (None, _) => {
                    bail!(
                        "there is no place @{name}, because there is no configuration file (see netchan config --example)"
                    )
                }
                (Some(path), []) => bail!("there is no place @{name}: {} names no places", path.display()),
                (Some(path), _) => {
                    bail!("there is no place @{name}: {} has {}", path.display(), known.join(", "))
                }
            }
        };
        Ok(Some(Named { name, place, rest }))
    }

    /// `target` as `@PLACE/NAME`, if a place has its address.
    pub(crate) fn with_place(&self, target: &str) -> Option<String> {
        self.places.iter().find_map(|(name, place)| {
            let rest = target.strip_prefix(place.address.as_deref()?)?;
            (rest.is_empty() || rest.starts_with('/')).then(|| format!("@{name}{rest}"))
        })
    }
}

/// A place in a target, and the rest of the target.
#[derive(Debug)]
pub(crate) struct Named<'c, 'a> {
    pub(crate) name: &'c str,
    pub(crate) place: &'c Place,
    rest: Option<&'a str>,
}

impl Named<'_, '_> {
    /// The target without the place: `HOST:PORT/NAME` if the place has an address, `NAME` if it has a command.
    pub(crate) fn target(&self) -> String {
        match (&self.place.address, self.rest) {
            (Some(address), Some(rest)) => format!("{address}/{rest}"),
            (Some(address), None) => address.clone(),
            (None, rest) => rest.unwrap_or_default().to_owned(),
        }
    }
}

impl Place {
    fn check(&self, name: &str) -> Result<()> {
        let odd = |c: char| !(c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.'));
        if name.is_empty() || name.contains(odd) {
            bail!("places.{name:?}: the name of a place may have only letters, digits, - _ and .");
        }
        match (&self.address, &self.via) {
            (Some(address), None) => {
                // Only the address is checked, so any channel name will do.
                format!("{address}/x")
                    .parse::<Target>()
                    .ok()
                    .filter(|target| target.remote.is_some())
                    .with_context(|| format!("places.{name}.address must be HOST:PORT, not {address:?}"))?;
            }
            (None, Some(_)) if self.token.is_some() || self.token_file.is_some() => {
                bail!("places.{name} has via, which needs no token: remove the token");
            }
            (None, Some(_)) => {}
            (None, None) => bail!("places.{name} needs address = \"HOST:PORT\" or via = \"COMMAND\""),
            (Some(_), Some(_)) => bail!("places.{name} has both address and via: remove one"),
        }
        if self.token.is_some() && self.token_file.is_some() {
            bail!("places.{name} has both token and token_file: remove one");
        }
        Ok(())
    }

    /// The value for an option, by its name with `_` for `-`.
    pub(crate) fn value(&self, key: &str) -> Option<OsString> {
        match key {
            "token" => self.token.as_ref().map(|Secret(token)| token.into()),
            "token_file" => self.token_file.as_ref().map(OsString::from),
            "via" => self.via.as_ref().map(OsString::from),
            _ => None,
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.address, &self.via) {
            (Some(address), _) => write!(f, "{address}")?,
            (None, via) => write!(f, "via {}", via.as_deref().unwrap_or_default())?,
        }
        match (&self.token, &self.token_file) {
            (_, Some(file)) => write!(f, ", token in {}", file.display()),
            (Some(_), None) => f.write_str(", with a token"),
            (None, None) => Ok(()),
        }
    }
}

/// Joins the values of an option that can be repeated (`RIGHTS=PATTERN=FILE`), as in its variable.
fn several(home: &Path, key: &str, value: &toml::Value, between: char) -> Result<Option<OsString>> {
    let texts: Vec<&str> = match value {
        toml::Value::String(text) => text.split(between).collect(),
        toml::Value::Array(many) => {
            let texts: Option<_> = many.iter().map(toml::Value::as_str).collect();
            texts.with_context(|| format!("{key} must be a list of strings"))?
        }
        other => bail!("{key} must be a string or a list of strings, not {}", other.type_str()),
    };
    if let toml::Value::Array(_) = value
        && texts.iter().any(|text| text.contains(between))
    {
        // Instead of a token's file, the token itself may have been typed.
        bail!("{key}: a string in the list must not contain {between:?}");
    }
    let path = |file: &str| beside(home, Path::new(file));
    let said = texts.iter().map(|text| match grant_parts(text) {
        Some((rights, None, file)) => format!("{rights}={}", path(file).display()),
        Some((rights, Some(pattern), file)) => format!("{rights}={pattern}={}", path(file).display()),
        None => (*text).to_owned(),
    });
    let said = said.collect::<Vec<_>>().join(&between.to_string());
    Ok(if said.is_empty() { None } else { Some(said.into()) })
}

/// Resolves a path in the file: `~/` is the home directory of the user, and a relative path is relative to the file.
fn beside(home: &Path, path: &Path) -> PathBuf {
    match path.strip_prefix("~").ok().zip(etcetera::home_dir().ok()) {
        Some((rest, user)) => user.join(rest),
        None => home.join(path),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Config> {
        Config::parse(text, Path::new("/etc/netchan/config.toml"))
    }

    fn refused(text: &str) -> String {
        format!("{:#}", read(text).unwrap_err())
    }

    #[test]
    fn a_place_has_an_address_with_a_token_or_a_command() {
        let config = read(
            "[places.prod]\naddress = 'prod:4747'\ntoken_file = 'secret'\n[places.build]\nvia = 'ssh b netchan serve --stdio'",
        )
        .unwrap();
        let prod = config.place("@prod/a/b").unwrap().unwrap();
        assert_eq!((prod.name, &*prod.target()), ("prod", "prod:4747/a/b"));
        assert_eq!(
            prod.place.value("token_file"),
            Some("/etc/netchan/secret".into()),
            "relative to the file"
        );
        assert_eq!(config.place("@prod").unwrap().unwrap().target(), "prod:4747");
        let build = config.place("@build/a").unwrap().unwrap();
        assert_eq!((&*build.target(), build.place.value("via").is_some()), ("a", true));
        assert!(config.place("host:1/a").unwrap().is_none() && config.place("a").unwrap().is_none());
    }

    #[test]
    fn an_unknown_place_is_an_error_that_lists_the_known_ones() {
        let config = read("[places.prod]\naddress = 'prod:4747'").unwrap();
        let error = config.place("@prd/a").unwrap_err().to_string();
        assert!(
            error.contains("@prd") && error.contains("@prod") && error.contains("config.toml"),
            "{error}"
        );
        let error = Config::default().place("@prd/a").unwrap_err().to_string();
        assert!(error.contains("no configuration file"), "{error}");
    }

    #[test]
    fn an_invalid_file_is_an_error_that_names_the_line_or_the_place() {
        for (text, words) in [
            ("[places.a]\naddres = 'a:1'", "line 2: unknown field `addres`, expected one of `address`"),
            ("x = ", "line 1"),
            ("[place.a]", "unknown field `place`, expected `defaults` or `places`"),
            ("[defaults.'a b']", "[defaults.\"a b\"]: this is not a pattern"),
            (
                "[defaults.'a/*']\nexpire_at = '2099-01-01'",
                "unknown setting expire_at; expected one of durability",
            ),
            ("[defaults.'a/*']\nexpire_idle = 'soon'", "[defaults.\"a/*\"]: expire_idle: "),
            ("[defaults.'a/*']\nkeep_size = [1]", "keep_size must be a string"),
            ("[places.a]", "places.a needs address"),
            ("[places.a]\naddress = 'a'", "places.a.address must be HOST:PORT"),
            ("[places.a]\naddress = 'a:1'\nvia = 'b'", "places.a has both address and via"),
            ("[places.a]\naddress = 'a:1'\ntoken = 'b'\ntoken_file = 'c'", "both token and token_file"),
            ("[places.a]\nvia = 'b'\ntoken = 'c'", "needs no token"),
            ("[places.'a b']\naddress = 'a:1'", "letters"),
        ] {
            let error = refused(text);
            assert!(error.contains("/etc/netchan/config.toml") && error.contains(words), "{text}: {error}");
        }
    }

    #[test]
    fn no_error_has_the_value_of_a_token() {
        for place in ["token = 73920187364512", "token = s3cret", "token = 's3cret", "token = ['s3cret']"] {
            let error = refused(&format!("[places.a]\naddress = 'a:1'\n{place}"));
            assert!(error.contains("line 3"), "{error}");
            assert!(!error.contains("s3cret") && !error.contains("7392"), "{error}");
        }
        let config = read("[places.a]\naddress = 'a:1'\ntoken = 's3cret'").unwrap();
        assert!(!format!("{config:?}").contains("s3cret"));
        assert_eq!(config.places["a"].value("token"), Some("s3cret".into()));
    }

    #[test]
    fn token_files_of_grants_are_relative_to_the_file() {
        let said = |value: &str| {
            let config = read(&format!("[defaults]\ngrant = {value}")).unwrap();
            config.value("grant", false, Some(';')).map(|said| said.and_then(|said| said.into_string().ok()))
        };
        let both = Some("read=/etc/netchan/r;seal,read=/s".to_owned());
        assert_eq!(said("['read=r', 'seal,read=/s']").unwrap(), both);
        assert_eq!(said("'read=r;seal,read=/s'").unwrap(), both);
        assert_eq!(said("'read=logs/**=r'").unwrap(), Some("read=logs/**=/etc/netchan/r".to_owned()));
        assert_eq!(said("[]").unwrap(), None);
        for bad in ["[1]", "1", "['read=a;b']"] {
            assert!(said(bad).unwrap_err().to_string().starts_with("grant"), "{bad}");
        }
    }

    #[test]
    fn the_example_is_valid() {
        let config = read(EXAMPLE).unwrap();
        assert!(config.places.len() >= 2 && config.keys().count() >= 2);
    }
}
