//! Addresses of channels and nodes as users write them: `HOST:PORT/NAME`, or `NAME` for a channel on this machine.
//!
//! `HOST:PORT,HOST:PORT/NAME` lists nodes that take over from each other. It is valid wherever a target has `HOST:PORT`.
//!
//! Channels are named like paths, so `logs/web` is a name and `build7.example.com/app` may be an address whose port is
//! missing. The rule: **`HOST/NAME` without a port, where HOST is `localhost`, an IP address or a name with a dot, is a
//! channel of this machine if there are channels below `HOST/`, and otherwise an error that says how to write either.**
//! `./NAME` is always a channel of this machine.
//!
//! Only parses and formats: the driver knows the channels ([`host_without_port`]), resolves host names and connects.

use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use netchan_proto::pattern::PatternProblem;
use netchan_proto::types::InvalidName;
use netchan_proto::wire::NamePrefix;
use netchan_proto::{ChannelName, Pattern};

use crate::error::{Error, ErrorCause, ErrorKind};

/// The port of a node that is given without one.
pub const DEFAULT_PORT: u16 = 4747;

/// The most addresses in a list.
const MAX_LISTED: usize = 16;

/// Endings of file names, and so of channel names, that are no top-level domains.
const FILE_EXTENSIONS: [&str; 5] = ["log", "txt", "csv", "json", "conf"];

/// A node on the network. In a target it may be a list of nodes, of which one serves at a time: see [`addresses`](Self::addresses).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Remote {
    /// A host name or an IP address; an IPv6 address without brackets. Of a list, its whole text.
    pub host: String,
    /// The port. Of a list, that of its first address.
    pub port: u16,
}

impl Remote {
    /// Each address of a list, or else this one.
    #[must_use]
    pub fn addresses(&self) -> Vec<Remote> {
        let listed = self.host.split(',').map(str::parse).collect::<Result<_, _>>();
        listed.unwrap_or_else(|_| vec![self.clone()])
    }

    /// Parses one address, or several with commas between them.
    fn parse_list(text: &str) -> Result<Remote, Error> {
        if text.split(',').any(|address| !address.contains(':')) {
            return Err(refuse(text, "each address of a list needs its port, as in a:4747,b:4747"));
        }
        match &text.split(',').map(str::parse).collect::<Result<Vec<Remote>, _>>()?[..] {
            [only] => Ok(only.clone()),
            all @ [first, ..] if all.len() <= MAX_LISTED => {
                let all: Vec<_> = all.iter().map(Remote::to_string).collect();
                Ok(Remote { host: all.join(","), port: first.port })
            }
            _ => Err(refuse(text, &format!("a list has at most {MAX_LISTED} addresses"))),
        }
    }
}

impl fmt::Display for Remote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(',') {
            f.write_str(&self.host)
        } else if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

impl FromStr for Remote {
    type Err = Error;

    /// Parses `HOST:PORT`, `HOST:`, `[IPV6]:PORT` or `[IPV6]:`.
    fn from_str(text: &str) -> Result<Remote, Error> {
        if text.contains(',') {
            return Err(refuse(text, "expected one address, not a list"));
        }
        let (host, port) = match text.strip_prefix('[') {
            Some(rest) => rest.split_once("]:").filter(|(host, _)| is_ipv6(host)),
            None => text.split_once(':').filter(|(_, port)| !port.contains(':')),
        }
        .ok_or_else(|| match text.trim_matches(['[', ']']).parse::<Ipv6Addr>() {
            Ok(address) => refuse(
                text,
                &format!("an IPv6 address needs brackets and a port, as in [{address}]:{DEFAULT_PORT}"),
            ),
            Err(_) => refuse(text, "expected HOST:PORT or [IPV6]:PORT, and a / before the name of a channel"),
        })?;
        let is_invalid = |c: char| c.is_whitespace() || c.is_control() || matches!(c, '/' | '@' | '[' | ']');
        if host.is_empty() || host.contains(is_invalid) {
            return Err(refuse(text, "the host name is missing or invalid"));
        }
        let port = match port {
            "" => DEFAULT_PORT,
            digits if digits.bytes().all(|byte| byte.is_ascii_digit()) => digits
                .parse()
                .ok()
                .filter(|&port| port != 0)
                .ok_or_else(|| refuse(text, "a port is a number from 1 to 65535"))?,
            _ => return Err(refuse(text, "a port is a number from 1 to 65535")),
        };
        Ok(Remote { host: host.to_owned(), port })
    }
}

/// Returns whether a host is an IPv6 address, which may have a zone.
fn is_ipv6(host: &str) -> bool {
    host.split_once('%').map_or(host, |(address, _)| address).parse::<Ipv6Addr>().is_ok()
}

/// A channel, on this machine or on another node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Target {
    /// The node that has the channel; `None` for this machine.
    pub remote: Option<Remote>,
    /// The channel's name.
    pub name: ChannelName,
}

impl Target {
    /// Parses `HOST:PORT/NAME`, `HOST:/NAME` (port 4747), `[IPV6]:PORT/NAME`, `HOST:PORT,HOST:PORT/NAME`, `NAME` or `./NAME`.
    ///
    /// # Errors
    /// [`ErrorKind::Target`] says what is wrong.
    pub fn parse(text: &str) -> Result<Target, Error> {
        let (remote, name) = split(text)?;
        let name = name.ok_or_else(|| refuse(text, "the channel name is missing, as in HOST:PORT/NAME"))?;
        let name = channel_name(text, name)?;
        Ok(Target { remote, name })
    }
}

/// Splits a text into its node, if it names one, and the rest; `HOST:PORT` has none. Channel names contain no colon.
fn split(text: &str) -> Result<(Option<Remote>, Option<&str>), Error> {
    if let Some((scheme, rest)) = text.split_once("://") {
        return Err(refuse(text, &format!("write {rest:?}, without {scheme}://")));
    }
    match text.split_once('/') {
        Some((".", name)) => Ok((None, Some(name))),
        Some((at, name)) if at.contains(':') => Ok((Some(Remote::parse_list(at)?), Some(name))),
        None if text.contains(':') => Ok((Some(Remote::parse_list(text)?), None)),
        _ => Ok((None, Some(text))),
    }
}

/// The host in `HOST/NAME`, if the text may be an address whose port was left out. It then names a channel of this machine
/// only if there are channels below `HOST/`; [`missing_port`] is the error otherwise.
#[must_use]
pub fn host_without_port(text: &str) -> Option<&str> {
    let (host, _) = text.split_once('/')?;
    let is_label = |label: &str| {
        !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    // A top-level domain is a word, so `v1.2/errors` and `conf.d/x` are just names.
    let is_domain = |label: &str| {
        let is_word = label.len() > 1 && label.bytes().all(|byte| byte.is_ascii_alphabetic());
        (is_word || label.starts_with("xn--")) && !FILE_EXTENSIONS.contains(&label)
    };
    let is_dotted = || {
        let (_, last) = host.rsplit_once('.')?;
        Some(host.split('.').all(is_label) && is_domain(last))
    };
    let is_host = host.eq_ignore_ascii_case("localhost")
        || host.parse::<Ipv4Addr>().is_ok()
        || is_dotted().unwrap_or(false);
    is_host.then_some(host)
}

/// The error for [an address without its port](host_without_port).
#[must_use]
pub fn missing_port(text: &str) -> Error {
    let (host, name) = text.split_once('/').unwrap_or((text, ""));
    let what = format!(
        "{text:?} has no port, and this machine has no channels below {host}/: write {host}:{DEFAULT_PORT}/{name} for the \
         node on {host}, or ./{text} for a channel of this machine"
    );
    Error::new(ErrorKind::Target, what)
}

/// Parses the start of channel names, on a node or on this machine: an empty text, `PREFIX`, `HOST:PORT` or `HOST:PORT/PREFIX`.
///
/// # Errors
/// [`ErrorKind::Target`] says what is wrong.
pub fn parse_prefix(text: &str) -> Result<(Option<Remote>, NamePrefix), Error> {
    let (remote, prefix) = split(text)?;
    let prefix =
        NamePrefix::new(prefix.unwrap_or_default()).map_err(|error| refuse(text, &error.to_string()))?;
    Ok((remote, prefix))
}

/// Selects channels of a node by name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Names {
    /// Channels whose names begin with this; all channels if it is empty.
    Prefix(NamePrefix),
    /// Channels whose names match.
    Pattern(Pattern),
}

impl Names {
    /// The prefix that all selected names have.
    pub fn prefix(&self) -> NamePrefix {
        match self {
            Names::Prefix(prefix) => prefix.clone(),
            // Never an error: a pattern is no longer than a name.
            Names::Pattern(pattern) => NamePrefix::new(pattern.prefix()).unwrap_or_default(),
        }
    }

    /// A function that tells whether a name is selected.
    pub(crate) fn test(&self) -> impl Fn(&ChannelName) -> bool + use<> {
        let (prefix, matcher) = match self {
            Names::Prefix(prefix) => (prefix.clone(), None),
            Names::Pattern(pattern) => (self.prefix(), Some(pattern.matcher())),
        };
        move |name| {
            name.as_str().starts_with(prefix.as_str())
                && matcher.as_ref().is_none_or(|matcher| matcher.matches(name))
        }
    }
}

impl From<NamePrefix> for Names {
    fn from(prefix: NamePrefix) -> Names {
        Names::Prefix(prefix)
    }
}

impl From<Pattern> for Names {
    fn from(pattern: Pattern) -> Names {
        Names::Pattern(pattern)
    }
}

/// As [`parse_prefix`], but a text with a `*` is a pattern.
///
/// # Errors
/// [`ErrorKind::Target`] says what is wrong, with the column in a pattern.
pub fn parse_names(text: &str) -> Result<(Option<Remote>, Names), Error> {
    let (remote, prefix) = parse_prefix(text)?;
    if !Pattern::is_meant(prefix.as_str()) {
        return Ok((remote, prefix.into()));
    }
    Ok((remote, pattern(prefix.as_str())?.into()))
}

/// Parses `HOST:PORT/PATTERN`, or `PATTERN` for channels on this machine.
///
/// # Errors
/// [`ErrorKind::Target`] says what is wrong, with the column in the pattern.
pub fn parse_pattern(text: &str) -> Result<(Option<Remote>, Pattern), Error> {
    let (remote, names) = parse_prefix(text)?;
    Ok((remote, pattern(names.as_str())?))
}

/// Returns a test for the channels that match `pattern`. A name without `*` stands for its partitions too.
pub(crate) fn meant_by(pattern: &Pattern) -> impl Fn(&ChannelName) -> bool + Send + Sync {
    let matcher = pattern.matcher();
    move |name| matcher.covers(name)
}

fn pattern(text: &str) -> Result<Pattern, Error> {
    Pattern::new(text).map_err(|error| {
        Error::new(ErrorKind::Target, format!("{text:?} is not a pattern: {error}"))
            .with_cause(absolute_path(text))
            .with_cause((error.problem == PatternProblem::Segment).then_some(ErrorCause::InvalidSegment))
    })
}

/// Parses `name`, which is the end of `text`.
fn channel_name(text: &str, name: &str) -> Result<ChannelName, Error> {
    ChannelName::new(name).map_err(|error| {
        refuse(text, &error.to_string())
            .with_cause((error == InvalidName::Segment).then_some(ErrorCause::InvalidSegment))
    })
}

fn absolute_path(text: &str) -> Option<ErrorCause> {
    text.starts_with('/').then_some(ErrorCause::AbsolutePath)
}

/// Parses one channel or a whole node: an empty text, `NAME`, `HOST:PORT` or `HOST:PORT/NAME`.
///
/// # Errors
/// [`ErrorKind::Target`] says what is wrong.
pub fn parse_channels(text: &str) -> Result<(Option<Remote>, Option<ChannelName>), Error> {
    let (remote, name) = parse_prefix(text)?;
    if name.as_str().is_empty() {
        return Ok((remote, None));
    }
    let name = channel_name(text, name.as_str())?;
    Ok((remote, Some(name)))
}

/// Parses a node: an empty text for this machine, or `HOST:PORT`.
///
/// # Errors
/// [`ErrorKind::Target`] says what is wrong.
pub fn parse_node(text: &str) -> Result<Option<Remote>, Error> {
    match parse_prefix(text)? {
        (remote, name) if name.as_str().is_empty() => Ok(remote),
        _ => Err(Error::new(
            ErrorKind::Target,
            format!("{text:?} is not a node: expected HOST:PORT, or nothing for this machine"),
        )
        .with_cause(absolute_path(text))),
    }
}

impl FromStr for Target {
    type Err = Error;

    fn from_str(text: &str) -> Result<Target, Error> {
        Target::parse(text)
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.remote {
            Some(remote) => write!(f, "{remote}/{}", self.name),
            None if host_without_port(self.name.as_str()).is_some() => write!(f, "./{}", self.name),
            None => self.name.fmt(f),
        }
    }
}

fn refuse(text: &str, why: &str) -> Error {
    Error::new(ErrorKind::Target, format!("{text:?} is not a valid address: {why}"))
        .with_cause(absolute_path(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// NC-HSK-038
    #[test]
    fn all_forms_of_a_target_are_parsed() {
        for (text, host, port, name) in [
            ("host:4000/my_log", "host", 4000, "my_log"),
            ("host:/my_log", "host", 4747, "my_log"),
            ("10.0.0.1:1/a/b", "10.0.0.1", 1, "a/b"),
            ("[::1]:4747/x", "::1", 4747, "x"),
            ("[fe80::1%eth0]:/x", "fe80::1%eth0", 4747, "x"),
        ] {
            let target = Target::parse(text).unwrap();
            assert_eq!(target.remote, Some(Remote { host: host.into(), port }), "{text}");
            assert_eq!(target.name.as_str(), name);
            assert_eq!(Target::parse(&target.to_string()).unwrap(), target);
        }
        for text in ["my_log", "orders/eu/2026", "[a]/b", "[x"] {
            let target = Target::parse(text).unwrap();
            assert_eq!((target.remote, target.name.as_str()), (None, text));
        }
    }

    // NC-TKO-001
    #[test]
    fn a_target_may_list_up_to_16_addresses() {
        let target = Target::parse("a:,[::1]:2,10.0.0.1:3/x,y").unwrap();
        assert_eq!(target.to_string(), "a:4747,[::1]:2,10.0.0.1:3/x,y");
        let addresses = target.remote.unwrap().addresses();
        assert_eq!(addresses, ["a:4747", "[::1]:2", "10.0.0.1:3"].map(|text| text.parse().unwrap()));
        assert_eq!(addresses[1].addresses(), addresses[1..2]);
        assert_eq!(Target::parse("a,b/x").unwrap().remote, None);
        assert!(parse_node(&["a:1"; 16].join(",")).is_ok());
        for text in ["a,b:1", "a:1,b", "a:1,", ",a:1", "a:1, b:1", "a:1,b:0", &["a:1"; 17].join(",")] {
            assert_eq!(parse_node(text).expect_err(text).kind(), ErrorKind::Target);
        }
        assert!("a:1,b:1".parse::<Remote>().is_err(), "a seed is one node");
    }

    /// What each mix of a name and an address means.
    #[test]
    fn an_address_without_its_port_is_told_from_a_name() {
        for (text, host) in [
            ("build7.example.com/app", Some("build7.example.com")),
            ("build7.example.com/logs/*", Some("build7.example.com")),
            ("build7.example.com/", Some("build7.example.com")),
            ("xn--bcher-kva.xn--p1ai/app", Some("xn--bcher-kva.xn--p1ai")),
            ("10.0.0.1/app", Some("10.0.0.1")),
            ("localhost/app", Some("localhost")),
            ("LOCALHOST/app", Some("LOCALHOST")),
            // Names.
            ("app", None),
            ("app.log", None),
            ("build7.example.com", None),
            ("logs/web", None),
            ("logs/build7.example.com", None),
            ("v1.2/errors", None),
            ("conf.d/x", None),
            ("app.log/errors", None),
            ("a_b.com/x", None),
            (".hidden/x", None),
            ("a..com/x", None),
            ("", None),
            // Always this machine, or a node with its port.
            ("./build7.example.com/app", None),
            ("build7.example.com:/app", None),
            ("build7.example.com:4747/app", None),
            ("[::1]:4747/app", None),
        ] {
            assert_eq!(host_without_port(text), host, "{text}");
        }
        let error = missing_port("build7.example.com/logs/web");
        assert_eq!(error.kind(), ErrorKind::Target);
        for way in ["build7.example.com:4747/logs/web", "./build7.example.com/logs/web"] {
            assert!(error.to_string().contains(way), "{error}");
            assert_eq!(Target::parse(way).unwrap().to_string(), way);
        }
        assert_eq!(Target::parse("./logs/web").unwrap().to_string(), "logs/web");
        assert_eq!(parse_prefix("./10.0.0.1/").unwrap().1.as_str(), "10.0.0.1/");
    }

    #[test]
    fn an_invalid_address_says_what_to_type() {
        for (text, advice) in [
            ("::1/x", "[::1]:4747"),
            ("tcp://host:4747/x", "\"host:4747/x\""),
            ("host:47x/x", "a port is a number from 1 to 65535"),
            ("host:4747", "HOST:PORT/NAME"),
            ("[::1]/x", "[::1]:4747"),
            ("a:b:c/x", "[IPV6]:PORT"),
        ] {
            let error = Target::parse(text).expect_err(text).to_string();
            assert!(error.contains(advice), "{error}");
        }
    }

    #[test]
    fn a_prefix_may_come_with_a_node() {
        for (text, remote, prefix) in [
            ("", None, ""),
            ("ord", None, "ord"),
            ("orders/", None, "orders/"),
            ("host:1", Some("host:1"), ""),
            ("host:", Some("host:4747"), ""),
            ("[::1]:2/", Some("[::1]:2"), ""),
            ("host:1/orders/e", Some("host:1"), "orders/e"),
        ] {
            let (found, found_prefix) = parse_prefix(text).unwrap();
            assert_eq!(found.map(|remote| remote.to_string()).as_deref(), remote, "{text}");
            assert_eq!(found_prefix.as_str(), prefix, "{text}");
        }
        assert_eq!(parse_prefix("host:x").unwrap_err().kind(), ErrorKind::Target);
    }

    #[test]
    fn a_text_with_a_star_is_a_pattern() {
        let names = |text: &str| parse_names(text).map(|(_, names)| names);
        let pattern = |text: &str| Names::Pattern(Pattern::new(text).unwrap());
        assert_eq!(names("host:1/logs/*").unwrap(), pattern("logs/*"));
        assert_eq!(names("**").unwrap(), pattern("**"));
        assert_eq!(names("logs/").unwrap(), Names::Prefix(NamePrefix::new("logs/").unwrap()));
        assert_eq!(pattern("a/b*").prefix().as_str(), "a/b");
        assert_eq!(parse_pattern("[::1]:2/a/b").unwrap().1, Pattern::new("a/b").unwrap());
        assert_eq!(parse_pattern("host:1").unwrap_err().kind(), ErrorKind::Target);
        let error = names("host:1/logs/a**").unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Target);
        assert!(error.to_string().contains("\"logs/a**\" is not a pattern: column 7: **"), "{error}");
    }

    #[test]
    fn invalid_targets_are_errors() {
        for text in [
            "",
            "host:4747",
            "host:0/x",
            "host:65536/x",
            "host:+1/x",
            "host:x/y",
            ":1/x",
            "::1/x",
            "::1:4747/x",
            "[::1]/x",
            "[host]:1/x",
            "[host:2]:1/x",
            "host:1/",
            "host:1/a//b",
            "@node/x",
            "a b",
            "ho st:1/x",
        ] {
            let error = Target::parse(text).expect_err(text);
            assert_eq!(error.kind(), ErrorKind::Target, "{text}: {error}");
        }
    }
}
