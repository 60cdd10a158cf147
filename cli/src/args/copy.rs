//! The command line of `netchan copy`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::options::{CONNECTION, Cluster, Home, IdleExpiry, Keeping, SETTINGS};
use super::units::duration_or_zero;

const COPY_HELP: &str = "\
What is copied:
  Payloads, keys, headers, event times, and the codec of typed values. As its own time a record gets the time at which it is copied. A channel that still has its first record \
gets a copy with the same offsets; otherwise they begin at 0. Each partition is copied to the one with the same number. A new \
channel gets FROM's --keys and --queue, except with --all. A TO that is no prefix also gets FROM's durability sync. Options override these, and give it other \
settings. An existing channel keeps its own, and the copy is refused if those protect less than the options.

What is not copied:
  Limits, holds, an expiry, cursors, and how far senders got. A sender that changes to the copy (`send --resume`, `send --follow`, a program with a producer ID) begins \
anew there, so that its earlier records are in the copy twice. To move a channel with all of that, copy the data directory while no program has it \
open.

After a crash of the command or of either node:
  Run the same command again: each record is copied once. TO remembers how far the copy is, so that no other file is needed.

Two other machines:
  Both nodes must accept the same token. If one of them is a @PLACE, its token is used for both; write the other as HOST:PORT/NAME.

Rights of the token:
  FROM needs read. TO needs publish, create if it is new or has partitions, and read to check that it has no other records. --append skips that check.

Exit codes:
  3 if some records had been deleted before they were copied (a gap), 4 if FROM's node lost records that had been copied.

Examples:
  netchan copy app app-copy
  netchan copy build7:4747/app app-of-build7        # from another machine to this one
  netchan copy app build7:4747/app-copy --follow    # until app is sealed
  netchan copy 'logs/**' build7:4747/hosts/web1/ --follow --append
  netchan copy 'logs/**' build7:4747/web1/ --cursor hub --heartbeat 5m --compress-uploads
  netchan copy app all-apps --all --join build7:4747 --cursor archive
  netchan copy app @prod/app-copy --keep-age 30d --expire-idle 90d
  netchan copy logs/web app --append                # after the records that app has
  netchan copy app app --to-data-dir backup         # into another data directory of this machine
  netchan seal app && netchan copy app app-copy --seal --wait 30s";

/// Copy a channel into another one, each record once, even after a crash
///
/// Copies what FROM has when the command starts, and ends when all of it is durable in TO. Records get the time at which they are copied.
/// To search a copy by their earlier times, send them with --event-time (`now` will do), and use `recv --by event-time`.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = COPY_HELP, mut_arg("join", |join| join.help("With --all: the cluster of the node at ADDR; can be repeated").long_help(None)))]
pub(crate) struct Copy {
    /// Channel to copy: NAME, HOST:PORT/NAME or @PLACE/NAME
    #[arg(value_name = "FROM")]
    pub(crate) from: String,
    /// Channel to copy to: NAME, HOST:PORT/NAME or @PLACE/NAME. It is created if it does not exist
    ///
    /// If it ends with /, FROM may be a pattern, and each channel is copied to its name after this prefix. See docs/fleets.md.
    #[arg(value_name = "TO")]
    pub(crate) to: String,
    /// Continue with new records until FROM is sealed
    #[arg(long)]
    pub(crate) follow: bool,
    /// Copy FROM, which may be a pattern, from all nodes of the cluster. See docs/collecting.md
    #[arg(long, conflicts_with = "seal")]
    pub(crate) all: bool,
    /// With --all or a prefix: show in this cursor how far the copy is, for retention and `netchan retire`
    #[arg(long, value_name = "CURSOR", value_parser = super::recv::cursor, conflicts_with = "seal", hide_short_help = true)]
    pub(crate) cursor: Option<netchan::CursorName>,
    /// Seal TO when all of FROM is copied; fail if FROM is not sealed
    #[arg(long)]
    pub(crate) seal: bool,
    /// Copy into a channel that already has other records: the copy follows them
    ///
    /// To continue a copy, it is not needed.
    #[arg(long)]
    pub(crate) append: bool,
    /// Data directory of TO, if it is another one than that of FROM
    ///
    /// No node needs to run in either directory.
    #[arg(long, value_name = "DIR")]
    pub(crate) to_data_dir: Option<PathBuf>,
    /// Time to wait for a node or channel that is missing: 30s, 5m
    ///
    /// Without it the command fails at once, or waits forever with --follow.
    #[arg(long, value_name = "TIME", value_parser = duration_or_zero, help_heading = CONNECTION)]
    pub(crate) wait: Option<Duration>,
    #[command(flatten, next_help_heading = SETTINGS)]
    pub(crate) keeping: Keeping,
    #[command(flatten, next_help_heading = SETTINGS)]
    pub(crate) expiry: IdleExpiry,
    #[command(flatten)]
    pub(crate) cluster: Cluster,
    #[command(flatten)]
    pub(crate) home: Home,
}
