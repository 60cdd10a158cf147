//! Options that several commands have: where a channel is, its settings, the delimiter of its records.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Arg, Args, ValueEnum};
use netchan::{DEFAULT_PORT, Remote, Settings};
use netchan_proto::limits::MAX_MEMBER_NAME;

use super::grant::{Grant, grant};
use super::peer_limits::PeerLimits;
use super::tls::Tls;
use super::units::{Limit, age_limit, count_limit, heartbeat, peer_timeout, size_limit, window};

/// Heading of the options that all commands with channels have.
pub(super) const COMMON: &str = "Common options";
/// Heading of the options that split the input into records.
pub(super) const INPUT: &str = "Input";
/// Heading of the options for a channel that the command creates.
pub(super) const SETTINGS: &str = "Settings of a new channel (`netchan set` changes the limits)";
/// Part of the help of a setting whose default a node can change.
pub(super) const UNLESS_NODE: &str = ", unless the node has another";
/// Heading of the options for the connection to another node.
pub(super) const CONNECTION: &str = "Connection";

/// The directory of this machine's channels, and the token.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = COMMON)]
pub(crate) struct Home {
    /// Directory of this machine's channels
    ///
    /// The default on Linux is ~/.local/share/netchan.
    #[arg(long, value_name = "DIR", env = "NETCHAN_DATA_DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Refuse records while less of the volume is free [default: 5]
    ///
    /// Up to 5, a free GiB is always enough.
    #[arg(long, value_name = "N", env = "NETCHAN_MIN_FREE_PERCENT", value_parser = clap::value_parser!(u8).range(..=100), hide_short_help = true)]
    pub(crate) min_free_percent: Option<u8>,
    /// File with the token, the secret that a node expects; `netchan token` makes one
    #[arg(long, value_name = "FILE", env = "NETCHAN_TOKEN_FILE", conflicts_with = "token")]
    pub(crate) token_file: Option<PathBuf>,
    /// The token itself. Prefer --token-file or the variable: shell history and process lists may show it
    #[arg(
        long,
        value_name = "TOKEN",
        env = "NETCHAN_TOKEN",
        hide_default_value = true,
        hide_short_help = true
    )]
    pub(crate) token: Option<String>,
    /// Close a connection when its peer has not responded for this long: 6s to 1h, by default 30s
    #[arg(long, value_name = "TIME", env = "NETCHAN_PEER_TIMEOUT", value_parser = peer_timeout, hide_short_help = true)]
    pub(crate) peer_timeout: Option<Duration>,
    /// Time between signs of life on idle connections to other nodes: 15s (the default) to 1h. See docs/links.md
    #[arg(long, value_name = "TIME", env = "NETCHAN_HEARTBEAT", value_parser = heartbeat, hide_short_help = true)]
    pub(crate) heartbeat: Option<Duration>,
    /// Let at most this much be on its way to this node in one stream: at least 1M, by default 32M. See docs/limits.md
    #[arg(long, value_name = "SIZE", env = "NETCHAN_MAX_WINDOW", value_parser = window, hide_short_help = true)]
    pub(crate) max_window: Option<u64>,
    /// Compress the records that are sent to other nodes, on their way
    #[arg(long, env = "NETCHAN_COMPRESS_UPLOADS", hide_short_help = true)]
    pub(crate) compress_uploads: bool,
    #[command(flatten)]
    pub(crate) tls: Tls,
}

/// How others reach a node.
#[derive(Clone, Debug, Args)]
pub(crate) struct Listen {
    /// Address to listen on, or `none` [default: 127.0.0.1:4747 if it is free, otherwise none]
    ///
    /// ADDR is ADDRESS:PORT. Other users, and an address beyond loopback, require a token or --insecure.
    #[arg(long, value_name = "ADDR", env = "NETCHAN_LISTEN", value_parser = address_or_none)]
    pub(crate) listen: Option<String>,
    /// Address at which members of the cluster reach this node, behind a port mapping
    ///
    /// ADDR is HOST:PORT, and leads to the port of --listen for TCP and UDP. See docs/membership.md.
    #[arg(long, value_name = "ADDR", env = "NETCHAN_ADVERTISE", hide_short_help = true)]
    pub(crate) advertise: Option<Remote>,
    /// Name of this node in its cluster [default: the host name]
    #[arg(long, value_name = "NAME", env = "NETCHAN_NAME", value_parser = node_name, hide_short_help = true)]
    pub(crate) name: Option<String>,
    /// Let other users and machines connect without a token, and use HTTP without TLS
    #[arg(long, env = "NETCHAN_INSECURE")]
    pub(crate) insecure: bool,
    /// Refuse peers of other machines that do not use TLS
    #[arg(long, env = "NETCHAN_REQUIRE_TLS")]
    pub(crate) require_tls: bool,
    /// Serve Prometheus metrics at http://ADDR/metrics, and /healthz and /ready
    ///
    /// Other users need a token with the rights read,status. --insecure serves everybody, and an address beyond loopback requires it.
    #[arg(long, value_name = "ADDR", env = "NETCHAN_METRICS", value_parser = address)]
    pub(crate) metrics: Option<String>,
    /// Accept the token in FILE too, with these rights only; can be repeated
    ///
    /// RIGHTS: all, or read,publish,create,change,seal,delete,truncate,cursors,status. A PATTERN limits them
    /// to matching channels. See docs/access.md.
    #[arg(long, value_name = "RIGHTS[=PATTERN]=FILE", env = "NETCHAN_GRANT", value_parser = grant, value_delimiter = ';')]
    pub(crate) grant: Vec<Grant>,
    #[command(flatten)]
    pub(crate) peers: PeerLimits,
    /// The address is from a variable or the configuration file, and so may be meant for `netchan serve`.
    #[arg(skip)]
    pub(crate) is_shared: bool,
}

impl Listen {
    /// The address of `--listen`, unless that is `none`.
    pub(crate) fn address(&self) -> Option<&str> {
        self.listen.as_deref().filter(|address| *address != "none")
    }
}

fn node_name(text: &str) -> Result<String, String> {
    match text.len() {
        1..=MAX_MEMBER_NAME if !text.contains(char::is_control) => Ok(text.to_owned()),
        _ => Err(format!("a name has 1 to {MAX_MEMBER_NAME} bytes, and no control characters")),
    }
}

fn address_or_none(text: &str) -> Result<String, String> {
    if text == "none" { Ok(text.to_owned()) } else { address(text) }
}

/// An address to listen on: a host name or an IP address, and a port, which may be 0.
pub(super) fn address(text: &str) -> Result<String, String> {
    let is_port = |text: &str| text.parse::<u16>().is_ok();
    // `::1:4747` is a valid IPv6 address, and rather one with a port.
    if let Some((host, digits)) = text.rsplit_once(':')
        && host.parse::<Ipv6Addr>().is_ok()
    {
        return Err(format!("an IPv6 address needs brackets, as in [{host}]:{digits}"));
    }
    if let Ok(address) = text.parse::<IpAddr>() {
        return Err(format!("the port is missing, as in {}", SocketAddr::new(address, DEFAULT_PORT)));
    }
    match text.rsplit_once(':') {
        Some((host, _)) if host.is_empty() || host.contains('/') => {
            Err("expected ADDRESS:PORT, as in 127.0.0.1:4747".into())
        }
        Some((_, digits)) if !is_port(digits) => Err("a port is a number from 0 to 65535".into()),
        Some(_) => Ok(text.to_owned()),
        None if is_port(text) => Err(format!("the address is missing, as in 127.0.0.1:{text}")),
        None => Err("expected ADDRESS:PORT, as in 127.0.0.1:4747".into()),
    }
}

/// What a channel keeps.
#[derive(Clone, Debug, Args)]
pub(crate) struct Limits {
    /// Delete records older than this (7d, 12h; m is minutes), or `none`
    #[arg(long, value_name = "AGE", env = "NETCHAN_KEEP_AGE", value_parser = age_limit)]
    pub(crate) keep_age: Option<Limit<Duration>>,
    /// Delete the oldest records beyond this size (500M, 20G), or `none`
    ///
    /// The channel can take twice as much, plus a few MiB. See docs/storage.md.
    #[arg(long, value_name = "SIZE", env = "NETCHAN_KEEP_SIZE", value_parser = size_limit)]
    pub(crate) keep_size: Option<Limit<u64>>,
    /// Delete the oldest records beyond this maximum, or `none`
    ///
    /// In Rust it is max_records.
    #[arg(long, value_name = "RECORDS", env = "NETCHAN_KEEP_RECORDS", value_parser = count_limit)]
    pub(crate) keep_records: Option<Limit<u64>>,
    /// Delete the oldest records while the volume has less free space than this, or `none`
    #[arg(long, value_name = "SIZE", env = "NETCHAN_KEEP_FREE", value_parser = size_limit)]
    pub(crate) keep_free: Option<Limit<u64>>,
    /// Always keep at least this size, whatever the --keep options say, or `none`
    #[arg(long, value_name = "SIZE", env = "NETCHAN_LEAST_SIZE", value_parser = size_limit)]
    pub(crate) least_size: Option<Limit<u64>>,
    /// Always keep at least this many records, whatever the --keep options say, or `none`
    ///
    /// In Rust this minimum is keep_records.
    #[arg(long, value_name = "RECORDS", env = "NETCHAN_LEAST_RECORDS", value_parser = count_limit)]
    pub(crate) least_records: Option<Limit<u64>>,
    /// Keep records that cursors still need, until the channel is larger than this, or `none`
    #[arg(long, value_name = "SIZE", env = "NETCHAN_HOLD_CURSORS", value_parser = size_limit)]
    pub(crate) hold_cursors: Option<Limit<u64>>,
    /// Delete only jobs that all groups of workers have finished
    ///
    /// With a --keep option, finished jobs stay up to that limit. It holds all cursors too; any --hold-cursors turns it off. See docs/workers.md.
    #[arg(long)]
    pub(crate) queue: bool,
    /// Maximum disk space that the channel may take, or `none`; see --when-full
    #[arg(long, value_name = "SIZE", env = "NETCHAN_CEILING", value_parser = size_limit)]
    pub(crate) ceiling: Option<Limit<u64>>,
    /// Treatment of new records at the ceiling, or on a volume that is nearly full [default: fail, unless the node has another]
    #[arg(long, value_enum, value_name = "ACTION", env = "NETCHAN_WHEN_FULL")]
    pub(crate) when_full: Option<WhenFull>,
    /// Treatment of the keys of records. See docs/storage.md
    #[arg(long, value_enum, value_name = "MODE", env = "NETCHAN_KEYS")]
    pub(crate) keys: Option<Keys>,
}

impl Limits {
    /// A warning if `--keep-size` is so small that its unit was probably forgotten, or `--keep-age` may be meant in months.
    pub(crate) fn missing_unit(&self) -> Option<String> {
        let minutes = self
            .keep_age
            .and_then(|age| age.0)
            .map(|age| age.as_secs())
            .filter(|secs| secs.is_multiple_of(60));
        if let Some(minutes @ (1..=3 | 6 | 12)) = minutes.map(|secs| secs / 60) {
            return Some(format!(
                "--keep-age {minutes}m is taken as minutes; for months, write {}d",
                minutes * 30
            ));
        }
        let size = self.keep_size?.0.filter(|size| *size < 10_000 && !size.is_multiple_of(1024))?;
        Some(format!(
            "--keep-size {size} is in bytes, so almost no records are kept; for more, add a unit: {size}M or {size}G"
        ))
    }

    /// The settings that have a value here.
    pub(crate) fn settings(&self) -> Settings {
        let mut all = Settings::default();
        macro_rules! set_given {
            ($($option:ident as $setting:ident;)*) => {
                $(if let Some(limit) = self.$option {
                    all = all.$setting(limit.0);
                })*
            };
        }
        set_given! {
            keep_age as max_age;
            keep_size as max_bytes;
            keep_records as max_records;
            keep_free as min_free;
            least_size as keep_bytes;
            least_records as keep_records;
            ceiling as ceiling;
            hold_cursors as hold_cursors;
        }
        if self.queue {
            all = all.hold_cursors(netchan::Retention::QUEUE);
        }
        if let Some(keys) = self.keys {
            all = all.keys(keys.into());
        }
        match self.when_full {
            Some(when_full) => all.when_full(when_full.into()),
            None => all,
        }
    }
}

/// Settings of a new channel. Those without a value are chosen by the node that has the channel.
#[derive(Clone, Debug, Args)]
pub(crate) struct Keeping {
    /// When a record is acknowledged [default: sync, unless the node has another]
    #[arg(long, value_name = "WHEN", value_enum, env = "NETCHAN_DURABILITY")]
    pub(crate) durability: Option<Durability>,
    #[command(flatten)]
    pub(crate) limits: Limits,
    /// Make a channel that can never be sealed
    #[arg(long)]
    pub(crate) unsealable: bool,
    /// The options on the command line, as `--keep-age`: an existing channel must have their settings, but need not have defaults.
    #[arg(skip)]
    pub(crate) given: Vec<String>,
    /// The idle time of `send` or `copy`. It is no option here, since `serve` must not give it to every channel by one flag.
    #[arg(skip)]
    pub(crate) expiry: IdleExpiry,
}

/// The time without use after which a whole channel is deleted.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(crate) struct IdleExpiry {
    /// Delete the whole channel after this time without a record or a receiver (30d, 12h; m is minutes), or `none`
    #[arg(long, value_name = "AGE", value_parser = age_limit)]
    expire_idle: Option<Limit<Duration>>,
}

impl IdleExpiry {
    /// Adds the option to `settings`, if it was given.
    pub(crate) fn added_to(self, settings: Settings) -> Settings {
        self.expire_idle.into_iter().fold(settings, |settings, Limit(time)| settings.expire_idle(time))
    }
}

/// Treatment of new records when there is no space for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum WhenFull {
    /// Refuse them: a sender gets an error
    Fail,
    /// Wait until there is space
    Block,
    /// Delete the oldest records to make space
    TrimOldest,
}

impl From<WhenFull> for netchan::WhenFull {
    fn from(when_full: WhenFull) -> netchan::WhenFull {
        match when_full {
            WhenFull::Fail => netchan::WhenFull::Fail,
            WhenFull::Block => netchan::WhenFull::Block,
            WhenFull::TrimOldest => netchan::WhenFull::TrimOldest,
        }
    }
}

/// The key mode of a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Keys {
    /// Only store them
    None,
    /// Keep an index, for `netchan get` and `send --if-keys-unchanged`
    Indexed,
    /// Keep the index, and only the newest record of each key; only for a new channel
    Latest,
}

impl From<Keys> for netchan::Keys {
    fn from(keys: Keys) -> netchan::Keys {
        match keys {
            Keys::None => netchan::Keys::None,
            Keys::Indexed => netchan::Keys::Indexed,
            Keys::Latest => netchan::Keys::Latest,
        }
    }
}

impl Keeping {
    /// Returns whether the option is on the command line.
    pub(crate) fn has(&self, option: &str) -> bool {
        self.given.iter().any(|given| given == option)
    }

    /// The settings that have a value here.
    pub(crate) fn settings(&self) -> Settings {
        let mut settings = self.expiry.added_to(self.limits.settings());
        if let Some(durability) = self.durability {
            settings = settings.durability(durability.into());
        }
        if self.unsealable { settings.unsealable(true) } else { settings }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Durability {
    /// After fdatasync: it survives a power failure
    Sync,
    /// After the write: it survives a crash of the program, and a sync follows soon
    Interval,
    /// After the write: the operating system decides when to sync
    Os,
}

impl From<Durability> for netchan::Durability {
    fn from(durability: Durability) -> netchan::Durability {
        match durability {
            Durability::Sync => netchan::Durability::Sync,
            Durability::Interval => netchan::Durability::Interval,
            Durability::Os => netchan::Durability::Os,
        }
    }
}

/// What separates records in the input.
#[derive(Clone, Debug, Default, Args)]
#[group(multiple = false)]
pub(crate) struct Cutting {
    /// Records end with a NUL byte instead of a newline
    #[arg(short = '0', long, help_heading = INPUT)]
    pub(crate) null: bool,
    /// Records end with this text, such as '\r\n'
    ///
    /// The escapes are \n \r \t \0 \\ \xHH.
    #[arg(short, long, help_heading = INPUT, value_name = "TEXT", value_parser = delimiter, allow_hyphen_values = true)]
    pub(crate) delimiter: Option<Delimiter>,
}

/// The bytes that end a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Delimiter(pub(crate) Vec<u8>);

pub(super) fn delimiter(text: &str) -> Result<Delimiter, String> {
    ending(text).and_then(|found| {
        if found.0.is_empty() { Err("a delimiter needs at least one byte".into()) } else { Ok(found) }
    })
}

/// A delimiter that may be empty.
pub(super) fn ending(text: &str) -> Result<Delimiter, String> {
    let mut bytes = Vec::new();
    let mut rest = text.chars();
    while let Some(c) = rest.next() {
        if c != '\\' {
            bytes.extend(c.encode_utf8(&mut [0; 4]).as_bytes());
            continue;
        }
        bytes.push(match rest.next() {
            Some('n') => b'\n',
            Some('r') => b'\r',
            Some('t') => b'\t',
            Some('0') => 0,
            Some('\\') => b'\\',
            Some('x') => {
                let digits: String = rest.by_ref().take(2).collect();
                let hex = digits.len() == 2 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
                let byte = u8::from_str_radix(&digits, 16).ok().filter(|_| hex);
                byte.ok_or("\\x needs two hexadecimal digits")?
            }
            _ => return Err("unknown escape: expected \\n, \\r, \\t, \\0, \\xHH or \\\\".into()),
        });
    }
    Ok(Delimiter(bytes))
}

/// The bytes between records that `--delimiter` and `--null` select; a newline without them.
pub(super) fn separator(delimiter: Option<&Delimiter>, null: bool) -> Vec<u8> {
    match delimiter {
        Some(delimiter) => delimiter.0.clone(),
        None if null => vec![0],
        None => vec![b'\n'],
    }
}

impl Cutting {
    /// The bytes that end a record.
    pub(crate) fn bytes(&self) -> Vec<u8> {
        separator(self.delimiter.as_ref(), self.null)
    }
}

/// Help of `--join`, for commands that only ask the cluster.
pub(super) const FIND_THROUGH: &str =
    "Find channels by name alone in the cluster of the node at ADDR; can be repeated";
const JOIN_ADDRESS: &str = "ADDR is HOST:PORT of any member. See docs/membership.md.";

/// The help of `--join` for a command that runs a node.
pub(super) fn joins(join: Arg) -> Arg {
    let help = "Join the cluster of the node at ADDR, so that others find these channels; can be repeated";
    join.help(help).long_help(format!("{help}\n\n{JOIN_ADDRESS}"))
}

/// How to find channels on other machines by their names alone.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = CONNECTION)]
pub(crate) struct Cluster {
    // Commands that run a node join the cluster: see `joins`.
    #[arg(long, help = FIND_THROUGH, long_help = format!("{FIND_THROUGH}\n\n{JOIN_ADDRESS}"), value_name = "ADDR", env = "NETCHAN_JOIN", value_delimiter = ',')]
    pub(crate) join: Vec<Remote>,
    /// Like --join, with all nodes of the local network, which are found through multicast DNS
    #[arg(long, env = "NETCHAN_LAN", hide_short_help = true)]
    pub(crate) lan: bool,
}

impl Cluster {
    /// Whether an option names a cluster.
    pub(crate) fn is_given(&self) -> bool {
        self.lan || !self.join.is_empty()
    }

    /// The options as they are typed, for advice.
    pub(crate) fn options(&self) -> String {
        let joins = self.join.iter().map(|seed| format!("--join {seed}"));
        joins.chain(self.lan.then(|| "--lan".to_owned())).collect::<Vec<_>>().join(" ")
    }
}
