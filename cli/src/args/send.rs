//! The command line of `netchan send`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Arg, ArgGroup, Args};
use netchan::Position;
use netchan_formats::FieldPath;
use netchan_formats::time::EventTime;
use regex::bytes::Regex;

use super::options::{
    CONNECTION, Cluster, Cutting, Delimiter, Home, INPUT, IdleExpiry, Keeping, Listen, SETTINGS, delimiter,
    joins,
};
use super::units::duration_or_zero;

/// Heading of the options for the content of records.
const RECORDS: &str = "Records";
/// Heading of options for the node that `send` runs if there is none.
const NODE: &str = "The node that this command runs if this machine has none yet";

/// Options that need records to be sent one by one, or that concern what follows them.
const NOT_ATOMIC: [&str; 14] = [
    "follow",
    "resume",
    "complete",
    "from_start",
    "source",
    "seal",
    "serve",
    "acks",
    "rate",
    "csv",
    "columns",
    "skip_invalid",
    "mark_invalid",
    "file_header",
];
/// The input, and the options that read it.
const READING: [&str; 11] = [
    "files",
    "null",
    "delimiter",
    "whole",
    "multiline",
    "json",
    "key",
    "key_delimiter",
    "key_field",
    "event_time",
    "allow_bad_time",
];

const SEND_HELP: &str = "\
Examples:
  netchan send app --follow app.log                  # each line once, over restarts and rotations
  netchan send app app.log* --resume                 # with its rotated files, up to the present end
  netchan send build7:4747/app app.log --token-file token
  netchan send app app.log --in-cluster
  printf 'id,item\\n7,tea\\n' | netchan send orders --csv
  netchan send app --follow '*.log' --file-header file --source web1
  netchan send app app.log --multiline '^[0-9]{4}-' --event-time '%Y-%m-%d %H:%M:%S'
  netchan send orders orders.csv --csv --columns id,user,price --resume --complete
  netchan send app app.log --resume --from-start --seal
  netchan send shops orders.csv --key-delimiter , --partitions 4
  netchan send orders orders.csv --delimiter '\\r\\n' --key shop1 --header source=import
  find . -print0 | netchan send -0 files
  netchan send files app.log --whole --content-type text/plain
  netchan send accounts --delete-key ann
  echo 9 | netchan send accounts -k ann --if-keys-unchanged $(jq -r .position ann.json)
  echo remind | netchan send jobs --delay 1s
  echo '{\"t\":1767690000000}' | netchan send app --event-time 't{ms}' --allow-bad-time
  netchan send orders orders.jsonl --json --skip-invalid=bad.jsonl
  netchan send orders orders.jsonl --key-field id --mark-invalid
  netchan send app app.log --rate 1000 --acks | tail -1
  netchan send new app.log --durability os --keep-age 7d --keep-size 20G
  netchan send new app.log --keep-records 100 --keep-free 1M --least-size 1M --least-records 10
  netchan send new app.log --ceiling 20G --when-full trim-oldest --unsealable
  netchan send app app.log --wait 30s --quiet --via 'ssh build7 netchan serve --stdio'
  tail -f app.log | netchan send app --serve --listen 127.0.0.1:0";

/// Send lines, files or JSON records to a channel
///
/// Each line of the FILEs, or of stdin as it arrives, becomes a record. The command ends when all are
/// acknowledged: by default, when they are on disk. Without --follow or --resume, each run sends all lines
/// again.
///
/// Other machines can read the records while a node listens on this one: `netchan serve`, or `send --serve`.
/// docs/sending.md describes the input, and docs/storage.md a channel's settings.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = SEND_HELP, mut_arg("join", joins), mut_args = only_in_long_help)]
#[command(group = ArgGroup::new("continued").args(["follow", "resume"]))]
pub(crate) struct Send {
    /// Channel: NAME (always on this machine), HOST:PORT/NAME or @PLACE/NAME
    #[arg(value_name = "CHANNEL")]
    pub(crate) target: String,
    /// Files or directories to send, in this order; - or nothing for stdin
    ///
    /// gzip files are decompressed. With --follow, a directory or a quoted pattern such as '/var/log/*.log'
    /// also finds files that appear later.
    #[arg(value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
    /// Send each line once as the FILEs grow, over restarts and log rotations
    ///
    /// Files that were rotated before the first run are left out: --resume adds them. Rotations must stay in
    /// the log's directory. See docs/files.md.
    #[arg(long, requires = "files", conflicts_with_all = ["seal", "whole"])]
    pub(crate) follow: bool,
    /// Send only what earlier runs have not sent of the FILEs
    ///
    /// A last line without a newline waits for the next run, unless --complete or --seal is given. See
    /// docs/files.md.
    #[arg(long, requires = "files", conflicts_with = "follow")]
    pub(crate) resume: bool,
    /// With --follow or --resume: also send a last line without a newline
    ///
    /// --follow sends it when its file has not changed for 5 seconds. See docs/files.md.
    #[arg(long, requires = "continued", hide_short_help = true)]
    pub(crate) complete: bool,
    /// With --follow or --resume: send every FILE from its first line again
    ///
    /// The lines that earlier runs sent are in the channel twice then.
    #[arg(long, requires = "continued", hide_short_help = true)]
    pub(crate) from_start: bool,
    /// With --follow or --resume: recognize FILE by NAME and file name, not its path
    ///
    /// Give each machine its own NAME. See docs/files.md.
    #[arg(long, value_name = "NAME", requires = "continued", hide_short_help = true)]
    pub(crate) source: Option<Box<str>>,
    /// Seal the channel at the end: receivers end, later sends are refused
    #[arg(long)]
    pub(crate) seal: bool,
    /// Keep running after the end of the input, so that others can read
    #[arg(long)]
    pub(crate) serve: bool,
    /// Print to stdout the number of this run's records that are durable, whenever it grows
    #[arg(long, hide_short_help = true)]
    pub(crate) acks: bool,
    /// Send at most this many records a second
    #[arg(long, value_name = "RECORDS", value_parser = clap::value_parser!(u64).range(1..), hide_short_help = true)]
    pub(crate) rate: Option<u64>,
    /// Number of partitions, 1 to 1024, the same in each run; not with --follow or --resume
    ///
    /// A record's key selects its partition; those without a key are distributed round-robin.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u16).range(1..=1024), conflicts_with_all = ["resume", "follow"], hide_short_help = true)]
    pub(crate) partitions: Option<u16>,
    #[command(flatten)]
    pub(crate) cutting: Cutting,
    /// Send each FILE, or all of stdin, as one record; gzip files stay compressed
    #[arg(long, help_heading = INPUT, conflicts_with_all = ["null", "delimiter"])]
    pub(crate) whole: bool,
    /// Keep lines together: a record begins with each line that REGEX matches
    ///
    /// For stack traces, of up to 1 MiB. See docs/sending.md.
    #[arg(long, help_heading = INPUT, value_name = "REGEX", value_parser = regex, conflicts_with_all = ["null", "delimiter", "whole", "json"])]
    pub(crate) multiline: Option<Box<Regex>>,
    /// Read a JSON object for each record, in the form that `recv --json` prints
    #[arg(long, help_heading = INPUT, conflicts_with_all = ["null", "delimiter", "whole", "key_delimiter", "key_field"])]
    pub(crate) json: bool,
    /// Read CSV: send each row as a JSON object, with the names of the header
    ///
    /// The header `id,item` and the row `7,tea` give {"id":"7","item":"tea"}. The separator is detected. See
    /// docs/sending.md.
    #[arg(long, help_heading = INPUT, conflicts_with_all = ["null", "delimiter", "whole", "multiline", "json", "key_delimiter"])]
    pub(crate) csv: bool,
    /// With --csv: the header for FILEs without one, such as id,item or 'id;item'
    #[arg(long, help_heading = INPUT, value_name = "NAMES", requires = "csv")]
    pub(crate) columns: Option<Box<str>>,
    /// Skip invalid lines instead of failing; with =BAD, append them to that file
    ///
    /// BAD.why gets the reasons. A line above 16 MiB is invalid too. See docs/sending.md.
    #[arg(long, help_heading = INPUT, value_name = "BAD", num_args = 0..=1, require_equals = true, hide_short_help = true)]
    pub(crate) skip_invalid: Option<Option<PathBuf>>,
    /// Send invalid lines too, with the reason in the header invalid-line
    ///
    /// `netchan load` puts them into its table of rejects. See docs/sending.md.
    #[arg(long, help_heading = INPUT, hide_short_help = true)]
    pub(crate) mark_invalid: bool,
    /// Key of all records that have no other
    #[arg(short, long, help_heading = RECORDS, value_name = "KEY", allow_hyphen_values = true)]
    pub(crate) key: Option<String>,
    /// Split each line at the first TEXT into its key and its payload
    ///
    /// The escapes are those of --delimiter.
    #[arg(short = 'K', long, help_heading = RECORDS, value_name = "TEXT", value_parser = delimiter, allow_hyphen_values = true)]
    pub(crate) key_delimiter: Option<Delimiter>,
    /// Use this JSON field or CSV column as the key: id, user.id
    ///
    /// The payload stays whole. See docs/sending.md.
    #[arg(long, help_heading = RECORDS, value_name = "FIELD", conflicts_with = "key_delimiter")]
    pub(crate) key_field: Option<FieldPath>,
    /// Delete this key, and read no input; can be repeated
    ///
    /// It sends a record with the header netchan-deleted. The channel must exist.
    #[arg(long, help_heading = RECORDS, value_name = "KEY", allow_hyphen_values = true, conflicts_with_all = NOT_ATOMIC, conflicts_with_all = READING, hide_short_help = true)]
    pub(crate) delete_key: Vec<OsString>,
    /// Send all records or none: only if their keys are unchanged since POSITION; can be repeated
    ///
    /// `netchan get --json` prints a position. After a change, the exit code is 7. See docs/sending.md.
    #[arg(long, help_heading = RECORDS, value_name = "POSITION", conflicts_with_all = NOT_ATOMIC, hide_short_help = true)]
    pub(crate) if_keys_unchanged: Vec<Position>,
    /// Header for all records; can be repeated
    #[arg(short = 'H', long = "header", help_heading = RECORDS, value_name = "NAME=VALUE", value_parser = header)]
    pub(crate) headers: Vec<(String, String)>,
    /// Give each record the header NAME with the absolute path of its FILE
    #[arg(long, help_heading = RECORDS, value_name = "NAME", requires = "files", value_parser = header_name, hide_short_help = true)]
    pub(crate) file_header: Option<Box<str>>,
    /// When a record's event happened: `now`, a time, a field, or the format of times in lines
    ///
    /// FIELD holds RFC 3339 or seconds since 1970, 'FIELD{ms}' milliseconds. FORMAT is one of strptime. A
    /// line without a time gets that of the line before. See docs/sending.md.
    #[arg(long, help_heading = RECORDS, value_name = "FIELD|TIME|FORMAT", value_parser = event_time, hide_short_help = true)]
    pub(crate) event_time: Option<EventTime>,
    /// With --event-time FIELD: send a line whose time is garbled, with the last plausible time
    #[arg(long, help_heading = RECORDS, requires = "event_time", hide_short_help = true)]
    pub(crate) allow_bad_time: bool,
    /// Have workers get each record only after this time: 30s, 2h
    ///
    /// It counts from when the channel has stored the record. Receivers get it at once. See docs/workers.md.
    #[arg(long, help_heading = RECORDS, value_name = "TIME", value_parser = duration_or_zero, hide_short_help = true)]
    pub(crate) delay: Option<Duration>,
    /// MIME type of the payloads, such as application/json
    #[arg(long, help_heading = RECORDS, value_name = "TYPE", hide_short_help = true)]
    pub(crate) content_type: Option<Box<str>>,
    /// Give up when the node cannot be reached for this long [default: never]
    ///
    /// 0s gives up at once, as --via does by default until it has connected. Records also wait this long for
    /// space in a full channel or disk.
    #[arg(long, help_heading = CONNECTION, value_name = "TIME", value_parser = duration_or_zero, hide_short_help = true)]
    pub(crate) wait: Option<Duration>,
    /// Connect through the stdin and stdout of this shell command, such as 'ssh HOST netchan serve --stdio'
    #[arg(long, help_heading = CONNECTION, value_name = "COMMAND", conflicts_with_all = ["listen", "insecure", "metrics", "grant", "serve"], hide_short_help = true)]
    pub(crate) via: Option<String>,
    /// Send to the member of the cluster that has the channel, and to whichever takes over from it
    ///
    /// The channel must exist. See docs/takeover.md.
    #[arg(long, help_heading = CONNECTION, conflicts_with_all = ["via", "serve"], hide_short_help = true)]
    pub(crate) in_cluster: bool,
    #[command(flatten, next_help_heading = NODE)]
    pub(crate) listen: Listen,
    #[command(flatten)]
    pub(crate) cluster: Cluster,
    #[command(flatten, next_help_heading = SETTINGS)]
    pub(crate) keeping: Keeping,
    #[command(flatten, next_help_heading = SETTINGS)]
    pub(crate) expiry: IdleExpiry,
    #[command(flatten)]
    pub(crate) home: Home,
}

/// Options of the node, and of a channel that it creates, stand only in `--help`.
fn only_in_long_help(arg: Arg) -> Arg {
    let is_rare = matches!(arg.get_help_heading(), Some(NODE | SETTINGS));
    if is_rare { arg.hide_short_help(true) } else { arg }
}

fn regex(text: &str) -> Result<Box<Regex>, regex::Error> {
    Regex::new(text).map(Box::new)
}

/// `NAME=VALUE`.
fn header(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("expected NAME=VALUE".into()),
    }
}

fn header_name(text: &str) -> Result<Box<str>, String> {
    if text.is_empty() || text.contains('=') {
        return Err("expected the name of a header, such as file".into());
    }
    Ok(text.into())
}

fn event_time(text: &str) -> Result<EventTime, String> {
    if text.contains("YYYY") || text.contains("HH:") {
        return Err("a format is written with %, as in '%Y-%m-%d %H:%M:%S'".into());
    }
    text.parse::<EventTime>().map_err(|error| error.to_string())
}

impl Send {
    /// Returns true if a name without an address may be that of another machine's channel.
    pub(crate) fn is_indirect(&self) -> bool {
        self.via.is_some() || self.in_cluster
    }

    /// Returns true if all records go into an existing channel as one atomic append.
    pub(crate) fn is_atomic(&self) -> bool {
        !self.delete_key.is_empty() || !self.if_keys_unchanged.is_empty()
    }

    /// Returns true if the channel may be another machine's.
    pub(crate) fn is_remote(&self, target: &netchan::Target) -> bool {
        target.remote.is_some() || self.is_indirect()
    }
}
