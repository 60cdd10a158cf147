//! The command line of `netchan bridge`.

use std::time::Duration;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use netchan::CursorName;

use super::options::{CONNECTION, Home};
use super::recv::cursor;
use super::units::duration;

const BRIDGE_HELP: &str = "\
Credentials for NATS, from the environment:
  NATS_TOKEN; NATS_USER and NATS_PASSWORD; or the file NATS_CREDS or NATS_NKEY. For TLS write tls:// instead of nats://; \
NATS_CA, NATS_CERT and NATS_KEY name PEM files, and NATS_TLS_FIRST=true is for a server with handshake_first. The options --token and --tls are for the channel's node.

Exit codes:
  3 if records or messages had been deleted before they were read, 4 if FROM has lost some that TO has.

Examples:
  netchan bridge app nats://localhost:4222/shop.app --stream SHOP --no-follow
  netchan bridge 'nats://localhost:4222/shop.>' shop --stream SHOP --wait 1m
  netchan bridge 'nats://localhost:4222/shop.>' shop --stream SHOP --domain paris --site paris
  netchan bridge app nats://localhost:4222/shop.copied --stream SHOP --ids-only
  netchan bridge app nats://localhost:4222/app --cursor to-nats --skip 17
  netchan bridge 'nats://localhost:4222/logs.*' build7:4747/all --queue bridges
  netchan bridge nats://localhost:4222/size sizes --reply --group workers --timeout 5s";

/// Pass records from a channel to NATS, or from NATS into a channel
///
/// With --stream, each arrives once and in order, even after a crash. Without it, core NATS loses what is published while nobody
/// subscribes. See docs/nats.md.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = BRIDGE_HELP)]
pub(crate) struct Bridge {
    /// A channel, or nats://HOST[:PORT]/SUBJECT, which can have the wildcards * and >
    #[arg(value_name = "FROM")]
    pub(crate) from: String,
    /// The other of the two. A SUBJECT can end with .{key}, for each record's key
    #[arg(value_name = "TO")]
    pub(crate) to: String,
    /// Read or write this JetStream stream, which must exist
    #[arg(long, value_name = "NAME")]
    pub(crate) stream: Option<String>,
    /// JetStream domain of the stream [default: that of the server]
    #[arg(long, value_name = "NAME", requires = "stream", conflicts_with_all = ["queue", "reply"])]
    pub(crate) domain: Option<String>,
    /// Publish one message at a time without conditions, so that other streams take its copies
    #[arg(long, requires = "stream", conflicts_with_all = ["queue", "reply"], hide_short_help = true)]
    pub(crate) ids_only: bool,
    /// Keep a separate position under this name, if several NATS systems have the same stream or subject
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) site: Option<String>,
    /// End after what the channel or stream has at the start
    #[arg(long)]
    pub(crate) no_follow: bool,
    /// Leave out the record with this offset, or the stream's message with this sequence; can be repeated
    #[arg(long, value_name = "N")]
    pub(crate) skip: Vec<u64>,
    /// Cursor of a bridge to NATS [default: nats- and a hash of the subject, the stream and the site]
    #[arg(long, value_name = "NAME", value_parser = cursor)]
    pub(crate) cursor: Option<CursorName>,
    /// Share the subject's messages with the other subscribers of this NATS queue group
    #[arg(long, value_name = "GROUP", conflicts_with = "stream")]
    pub(crate) queue: Option<String>,
    /// Answer each NATS request with the result of a worker of the channel
    #[arg(long, conflicts_with = "stream")]
    pub(crate) reply: bool,
    /// With --reply: the group of workers
    #[arg(long, value_name = "GROUP", default_value = "workers", value_parser = cursor, requires = "reply", conflicts_with = "stream")]
    pub(crate) group: CursorName,
    /// With --reply: answer with an error if no result comes within TIME
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = duration, requires = "reply", conflicts_with = "stream")]
    pub(crate) timeout: Duration,
    /// Time to wait for a server or node that is out of reach, or for room in a full stream: 30s, 5m
    ///
    /// Without it NATS must answer at the start. Other waits may last forever, or 30s with --no-follow.
    #[arg(long, value_name = "TIME", value_parser = duration, help_heading = CONNECTION)]
    pub(crate) wait: Option<Duration>,
    #[command(flatten)]
    pub(crate) home: Home,
}

impl Bridge {
    pub(crate) fn is_from_nats(&self) -> bool {
        self.from.contains("://")
    }

    /// Returns the argument that is no URL, if the other is one.
    pub(crate) fn channel(&mut self) -> Option<&mut String> {
        match (self.is_from_nats(), self.to.contains("://")) {
            (true, false) => Some(&mut self.to),
            (false, true) => Some(&mut self.from),
            _ => None,
        }
    }
}
