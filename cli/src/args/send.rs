//! The command line of `netchan send`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Arg, ArgGroup, Args};
use regex::bytes::Regex;

use super::field_path::FieldPath;
use super::options::{
    CONNECTION, Cluster, Cutting, Delimiter, Home, INPUT, Keeping, Listen, SETTINGS, delimiter, joins,
};
use super::units::duration_or_zero;
use crate::args::time::EventTime;

/// Heading of the options for the content of records.
const RECORDS: &str = "Records";
/// Heading of options for the node that `send` runs if there is none.
const NODE: &str = "The node that this command runs if this machine has none yet";

const SEND_HELP: &str = "\
JSON input (--json):
  Each line is an object with payload (a text, or any JSON value, which is sent as it stands) or payload_base64. It may have key \
or key_base64, headers (an object or a list), content_type, and event_time (RFC 3339), which becomes the header event-time; \
without it, time does. The other fields of `recv --json` are ignored.
  A line that is invalid or has other fields ends the command; the lines before it are sent. With --skip-invalid it goes on.

Files from Windows and spreadsheets:
  With --csv, --json, --key-delimiter, --key-field or --event-time FIELD, a byte-order mark and the carriage return of a CRLF line end \
are removed, empty lines are skipped (but see --allow-bad-time), and UTF-16 is converted to UTF-8, but --follow and --resume fail at such a file, or leave it out of a followed directory. --event-time FORMAT \
treats only UTF-16 so. Without any of these options, lines are always sent unchanged, UTF-16 with a warning.

Settings (--durability, --keep-age and so on):
  They apply to a channel that this command creates. An existing channel keeps its own, and a warning names the options that differ.

Examples:
  netchan send app --follow app.log                  # each line once, over restarts and rotations
  netchan send app --follow app.log web.log --file-header file   # each record names its log
  netchan send app --follow '*.log'                  # also logs that appear later
  netchan send app --follow app.log --multiline '^[0-9]{4}-'   # stack traces stay together
  netchan send orders orders.csv --resume --seal     # after a crash, run it again
  netchan send orders orders.csv --resume --complete # an export: its last line needs no newline
  netchan send app app.log* --resume                 # with the rotated files that there are
  netchan send app app.log --resume --from-start     # the file was edited
  netchan send app app.log --resume --source web1    # known by this name, wherever it is
  netchan send orders orders.csv orders.jsonl        # in this order; *.gz and directories too
  printf 'id,item\\n7,tea\\n' | netchan send orders --csv   # each row as a JSON object
  printf '7,tea\\n' | netchan send orders --csv --columns id,item
  netchan send orders orders.csv --key-delimiter ,   # the first column is the key
  netchan send build7:4747/app app.log --token-file token
  find . -print0 | netchan send -0 files             # file names may contain newlines
  netchan send files --delimiter '\\r\\n' < orders.csv
  netchan send files app.log --whole                 # one record
  netchan send orders orders.csv --key shop1 --header source=import --header line=csv
  netchan send shops orders.csv --key-delimiter , --partitions 4   # each shop stays in order
  echo '{\"user\":{\"id\":7}}' | netchan send orders --key-field user.id
  echo '{\"t\":1767690000000}' | netchan send app --event-time 't{ms}' --content-type application/json
  echo '{\"t\":\"?\"}' | netchan send app --event-time t --allow-bad-time
  netchan send app app.log --event-time '%d/%b/%Y:%H:%M:%S %z'   # the times in its lines
  netchan recv orders --from earliest --no-follow --json | netchan send copy --json
  netchan send orders orders.jsonl --json --skip-invalid=bad.jsonl
  netchan send orders orders.jsonl --key-field id --mark-invalid   # for the rejects of `load`
  netchan send app app.log --rate 1000 --acks | tail -1   # the number of durable records
  netchan send app app.log --durability os --keep-age 7d --keep-size 20G
  netchan send new app.log --keep-records 100 --keep-free 1M --least-size 1M --least-records 10
  netchan send new app.log --ceiling 20G --when-full trim-oldest --unsealable
  netchan send build7:4747/app app.log --wait 30s --quiet   # the node may still be starting
  netchan send app app.log --via 'ssh build7 netchan serve --stdio'
  tail -f app.log | netchan send app --serve --listen 127.0.0.1:0";

/// Send lines, files or JSON records to a channel
///
/// Each line of the FILEs, or of stdin as it arrives, becomes a record, even if an earlier run has sent it, unless you give --follow or --resume. (A file that --follow has sent to the channel is refused without them.) The command ends when all records are acknowledged: by default,
/// when they are on disk. After SIGTERM or Ctrl-C, a pipe is read for another quarter of a second.
///
/// Programs on this machine can always read the records. Programs on other machines need a node that listens on this one:
/// `netchan serve`, or `send --serve`.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = SEND_HELP, mut_arg("join", joins), mut_args = only_in_long_help)]
#[command(group = ArgGroup::new("continued").args(["follow", "resume"]))]
pub(crate) struct Send {
    /// Channel: NAME (on this machine), HOST:PORT/NAME or @PLACE/NAME
    ///
    /// NAME alone always means a channel of this machine, even with --join and if another node has a channel of that name.
    #[arg(value_name = "CHANNEL")]
    pub(crate) target: String,
    /// Files to send; - or nothing for stdin
    ///
    /// They are sent in this order, and gzip files are decompressed. Of a directory, the files that it has at the start are sent, in
    /// the order of their names, without hidden files, backups (a.csv~, .bak, .orig), unchanged copies that are named so (a (1).csv, a-backup.log), lock files of Office (~$a.xlsx) and subdirectories. Files that end in .tmp,
    /// .part or the like wait for their final names.
    ///
    /// With --follow, this order holds for the whole lines that the files have at the start; later lines are sent as they come. In directories, a later run first takes the files that have grown, then the others in the order in which they were written. So does a first run if the names differ in more than numbers, and the times by over two seconds. Files that appear in a directory later, and stay for two seconds, are sent too, from their first line, and FILE can be a pattern in quotes, such
    /// as '/var/log/*/*.log', with * as its only wildcard. A log that appears after the first run is sent with its rotated files, even if the command was down, and one that
    /// is moved within the given directories goes on where it was. If a link to a directory in FILE's path is pointed elsewhere, the files there are followed too.
    #[arg(value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
    /// Send each line once as the FILEs grow, over restarts and log rotations
    ///
    /// The channel is created at once, also if FILE is not there yet. The first run begins with the first line of FILE, or after what a plain `send` has sent of it. Each later run continues where the last
    /// one ended, even if that was killed; after `netchan rm` of the channel it is a first run again. A line is sent as soon as it has its newline; the first ones after a rotation wait up to 6 seconds.
    ///
    /// Files that were rotated before the first run are left out, even if they are named. `netchan send CHANNEL app.log* --resume`, with the same other options, adds them
    /// at any time, and repeats no line; run it first to keep their order. That command also adds a file from a backup that has a number far beyond the others, such as app.log.90 (of two backups of one file, add the shorter first, or only the longer); of any other file that it leaves out, it tells you.
    ///
    /// Later rotations (app.log.1, app.log-20261219.gz) are finished first. They must stay in the same directory until then, under the log's name
    /// with a number or a date: with logrotate's olddir, lines can be missed without a message. One in xz, bzip2 or zstd, or a damaged one, is left out with a
    /// warning. logrotate's `copytruncate` itself drops lines that come between its copy and the truncation (a line that it cuts off is joined with the next, and NUL bytes that it leaves are not sent, with a notice); its `copy`, which does not empty the log, repeats lines if it happens while this command is down. Lines that a program
    /// still appends to the newest rotated file are sent, but not those to an older or compressed one. To follow worker-1.log beside
    /// worker.log, name it too, or give a pattern or the directory.
    ///
    /// Only append to FILE, or replace it. After an edit that moves or changes the first or the last 4 KiB of what was sent, all its lines are
    /// sent again, with a warning. So they are after any edit of a .csv, .tsv or .jsonl of up to 64 MiB; other edits may go unnoticed, as do those of a rotated file, unless it is a .csv or .tsv in a followed directory. Files are recognized by their
    /// bytes: in a log that only repeats the same lines, without times, rotations can be missed while this command is down.
    ///
    /// Before you change --multiline, --csv or the delimiter, run the command once with --resume in place of --follow.
    ///
    /// An invalid line, such as one above 16 MiB, ends the command, unless --skip-invalid is given. It waits while the channel is full, unless you give `--when-full fail` here. If the channel's node is restored from
    /// a backup, the missing lines that the files still have are sent again (with --acks or --from-start, by the next run).
    ///
    /// If the same command runs already, this one waits until that ends, and --resume leaves the file to it (and fails if
    /// it is given neither other files nor rotated ones). Two different --follow
    /// commands for one file and channel repeat no line, but one of them may end with an error.
    ///
    /// SIGUSR1 has it print how much of each FILE is not in the channel yet. SIGHUP is not needed after a rotation, and is ignored unless the terminal was closed.
    #[arg(long, requires = "files", conflicts_with_all = ["seal", "whole"])]
    pub(crate) follow: bool,
    /// Send only what earlier runs have not sent of FILE
    ///
    /// Each line of FILE is sent once, even if a run was killed or FILE was rotated. Use the same --null, --delimiter, --csv, --columns or --multiline each time.
    /// A last line without a newline waits for the next run, unless --complete or --seal is given. That of an old rotation is sent as it is, or a notice says that it was not.
    ///
    /// A new export under the same name (.csv, .tsv, or with --csv or --complete) is sent from its first line if it shares no rows with the last one. If FILE was edited instead, so that the first or
    /// the last 4 KiB of what was sent have changed or moved, it is left out and the command fails. Other edits are not sent; a warning
    /// names them in a file of up to 64 MiB that is no .log. At a rotated file in xz, bzip2 or zstd the command fails until you unpack it.
    ///
    /// FILE is known by its path. This machine's data directory also knows it after it was renamed, moved on its volume or compressed by gzip, and after a
    /// plain `send`. A copy under another name is a new file.
    ///
    /// A symbolic link counts as the file that it points to. If one such as app.log -> app-20261219.log has moved on since the
    /// last run, the rest of its previous file and the files with dates in between are sent first. That needs targets that
    /// have the name of the link with a date. For a link such as latest.csv, give the directory instead.
    ///
    /// Rotated files that are given with their log, as by app.log*, are parts of it: the first run sends the oldest one first.
    ///
    /// A given file such as orders-20260101.csv is sent on its own, unless it is an earlier orders.csv, whose lines are sent once.
    #[arg(long, requires = "files", conflicts_with = "follow")]
    pub(crate) resume: bool,
    /// With --follow or --resume: the FILEs are complete, so a last line without a newline is sent too
    ///
    /// For exports of spreadsheets. --follow sends such a line when its file has not changed for 5 seconds (60 within the quotes of --csv), even if it was renamed into place, so lines of later files may come before it. If the line does grow later, a warning comes. A row of --csv or an unfinished JSON object is then read again, whole; of another line, or if a whole row was added, the rest is sent as the next one. To avoid this, have a slow program write NAME.tmp, and rename that. The record has the header `unterminated`, by which `recv` restores the file byte for byte.
    #[arg(long, requires = "continued", hide_short_help = true)]
    pub(crate) complete: bool,
    /// With --follow or --resume: send every FILE from its first line again
    ///
    /// The lines that earlier runs sent are in the channel twice then.
    #[arg(long, requires = "continued", hide_short_help = true)]
    pub(crate) from_start: bool,
    /// With --follow or --resume: recognize FILE by NAME and file name, not its path
    ///
    /// Without it, FILE is known by its path (and, for a channel of another node, by this machine's /etc/machine-id). Give each machine its own NAME.
    /// If you add, change or drop it, FILE goes on where it was, provided that it has kept its path and this machine its data directory. Use it when different files share a path.
    #[arg(long, value_name = "NAME", requires = "continued", hide_short_help = true)]
    pub(crate) source: Option<Box<str>>,
    /// Seal the channel at the end: receivers end, later sends are refused
    #[arg(long, conflicts_with = "unsealable")]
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
    /// Number of partitions, 1 to 1024
    ///
    /// The key of a record selects its partition; records without a key are distributed round-robin. Each later run needs
    /// the same number, or the command fails. It cannot be combined with --follow or --resume.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u16).range(1..=1024), conflicts_with_all = ["resume", "follow"], hide_short_help = true)]
    pub(crate) partitions: Option<u16>,
    #[command(flatten)]
    pub(crate) cutting: Cutting,
    /// Send each FILE, or all of stdin, as one record; gzip files stay compressed
    #[arg(long, help_heading = INPUT, conflicts_with_all = ["null", "delimiter"])]
    pub(crate) whole: bool,
    /// Keep lines together: a record begins with each line that REGEX matches
    ///
    /// The lines after it, such as a stack trace, belong to its record, up to 1 MiB. The last record is sent when no line has followed for a
    /// second; lines that come later are a record of their own, with the same event time. So is the part in each file of a record over which
    /// the log was rotated twice. If the last line has had no newline for 5 seconds, the lines before it are sent without it.
    #[arg(long, help_heading = INPUT, value_name = "REGEX", value_parser = regex, conflicts_with_all = ["null", "delimiter", "whole", "json"])]
    pub(crate) multiline: Option<Box<Regex>>,
    /// Read a JSON object for each record, in the form that `recv --json` prints
    #[arg(long, help_heading = INPUT, conflicts_with_all = ["null", "delimiter", "whole", "key_delimiter", "key_field"])]
    pub(crate) json: bool,
    /// Read CSV: send each row as a JSON object, with the names of the header
    ///
    /// The header `id,item` and the row `7,tea` give {"id":"7","item":"tea"}. Values stay texts, trimmed if the header has a space after each
    /// separator. Fields are separated by commas, semicolons, tabs or |, whichever the header has most of, and may have newlines if they are in quotes.
    ///
    /// The header is not sent. With --key-field it is the first row of each FILE that has that column, in any case (the JSON spells it as the option does): rows above it, such as a
    /// title, are invalid, and so are all rows of a FILE without it. A row such as ID,4711 is a title too, but another title with that name may be taken for the header, with a warning: remove it. Without --key-field the header is the first row. See --columns for FILEs that have none.
    /// An empty or repeated name gets the number of its column, as in item_3.
    ///
    /// A row with another number of fields, a quoted field that is not closed properly, or a --key-field such as `Total` is invalid. Empty rows and repeats of the header are
    /// skipped; one with most of its names applies from there on, with a warning. --event-time takes the name of a column too, in any case.
    #[arg(long, help_heading = INPUT, conflicts_with_all = ["null", "delimiter", "whole", "multiline", "json", "key_delimiter"])]
    pub(crate) csv: bool,
    /// With --csv: the names of the columns, for FILEs without a header
    ///
    /// Write them as a header would have them, with the separator of the FILEs: id,item or 'id;item'. A row that has just these names is
    /// skipped, so this also suits a log that loses its header when it is rotated.
    #[arg(long, help_heading = INPUT, value_name = "NAMES", requires = "csv")]
    pub(crate) columns: Option<Box<str>>,
    /// Skip invalid lines; with =BAD, append them to that file
    ///
    /// BAD gets them unchanged, and BAD.why a line for each with its file, number and reason. To have them sent, put the corrected lines into a new FILE (with --csv, below the header), or append them to theirs if that ends with a newline. stderr names the first of each file, up to ten more a minute, and how many there were. --follow and --resume do not read them again, unless the whole file is sent again, as by --from-start, or all of it was skipped with other options. A whole file that cannot be read, as one in UTF-16 under --follow, is named on stderr only, unless --mark-invalid is given. A line above 16 MiB, the most that a record can have, is invalid too.
    #[arg(long, help_heading = INPUT, value_name = "BAD", num_args = 0..=1, require_equals = true, hide_short_help = true)]
    pub(crate) skip_invalid: Option<Option<PathBuf>>,
    /// Send invalid lines too, with a header that says why they are invalid
    ///
    /// `netchan load` puts them into its table of rejects, so that one place has all that is not loaded. Other receivers get each line unchanged, unless they have --filter 'not (header.invalid-line exists)'. After a kill, some may come twice.
    ///
    /// A file that lacks the header of --csv, or is in a followed directory and cannot be read, is one such record, with its path as the payload. Titles and totals of --csv are left out, with a notice; --skip-invalid=BAD keeps them. The rest is as for --skip-invalid.
    #[arg(long, help_heading = INPUT, hide_short_help = true)]
    pub(crate) mark_invalid: bool,
    /// Key of all records that have no other
    #[arg(short, long, help_heading = RECORDS, value_name = "KEY", allow_hyphen_values = true)]
    pub(crate) key: Option<String>,
    /// Split each line at the first TEXT into its key and its payload
    ///
    /// A line without TEXT is a payload without a key, or with that of --key. The escapes are \n \r \t \0 \\ \xHH.
    #[arg(short = 'K', long, help_heading = RECORDS, value_name = "TEXT", value_parser = delimiter, allow_hyphen_values = true)]
    pub(crate) key_delimiter: Option<Delimiter>,
    /// Use this field of each line, which is JSON, as its key: id, user.id
    ///
    /// With --csv it is a column. The payload stays whole. A line without the field is sent without a key, with a warning. A line that is not JSON (NaN and Infinity pass) ends the
    /// command, also under --follow, unless --skip-invalid is given.
    #[arg(long, help_heading = RECORDS, value_name = "FIELD", conflicts_with = "key_delimiter")]
    pub(crate) key_field: Option<FieldPath>,
    /// Header for all records; can be repeated
    #[arg(short = 'H', long = "header", help_heading = RECORDS, value_name = "NAME=VALUE", value_parser = header)]
    pub(crate) headers: Vec<(String, String)>,
    /// Give each record the header NAME with the absolute path of its FILE
    ///
    /// With --follow or --resume, lines from a rotated file get the path of its log. `netchan recv --format '%h{NAME} %s'` prints it.
    #[arg(long, help_heading = RECORDS, value_name = "NAME", requires = "files", value_parser = header_name, hide_short_help = true)]
    pub(crate) file_header: Option<Box<str>>,
    /// Time at which the event of a record happened: `now`, a time, a field of JSON records, or a format of times in lines
    ///
    /// FIELD, in any case, holds RFC 3339 (local time if it has no zone) or a number of seconds since 1970. For other units write 'FIELD{ms}', 'FIELD{us}' or 'FIELD{ns}'. A line that lacks the
    /// field, has null or "" there, or is no JSON, gets the time of the line before (the last one that is neither in 1970 nor in the future, if there is any) and the header time-inherited; one with another value there is invalid, unless --allow-bad-time is given.
    ///
    /// FORMAT is one of strptime, such as '%Y-%m-%d %H:%M:%S'. The first such time in a line counts, with the fraction of a second and the zone that follow it (Z, UTC,
    /// +0200, CET, Europe/Berlin), or else as local time; always so if FORMAT ends with a space. A date without a year is the latest one that is not in the future. A line without a time, as in a stack trace, gets the time of the line before. So does an indented line that quotes a time in the future, or from over two hours before. The command names the
    /// first of these lines, and says how many there were.
    #[arg(long, help_heading = RECORDS, value_name = "FIELD|TIME|FORMAT", value_parser = event_time, hide_short_help = true)]
    pub(crate) event_time: Option<EventTime>,
    /// With --event-time FIELD: send a line whose time is garbled, with a warning and the last plausible time before it; without --key-field also an empty line
    #[arg(long, help_heading = RECORDS, requires = "event_time", hide_short_help = true)]
    pub(crate) allow_bad_time: bool,
    /// MIME type of the payloads, such as application/json
    #[arg(long, help_heading = RECORDS, value_name = "TYPE", hide_short_help = true)]
    pub(crate) content_type: Option<Box<str>>,
    /// Give up when the node cannot be reached for this long [default: never]
    ///
    /// 0s gives up at the first failure. With --via that is the default until the first connection succeeds. If --wait is given, records
    /// also wait this long for space in a full channel or disk.
    #[arg(long, help_heading = CONNECTION, value_name = "TIME", value_parser = duration_or_zero, hide_short_help = true)]
    pub(crate) wait: Option<Duration>,
    /// Connect through the stdin and stdout of this shell command, such as 'ssh HOST netchan serve --stdio'
    #[arg(long, help_heading = CONNECTION, value_name = "COMMAND", conflicts_with_all = ["listen", "insecure", "metrics", "grant", "serve", "join", "lan", "token", "token_file"], hide_short_help = true)]
    pub(crate) via: Option<String>,
    #[command(flatten, next_help_heading = NODE)]
    pub(crate) listen: Listen,
    #[command(flatten)]
    pub(crate) cluster: Cluster,
    #[command(flatten, next_help_heading = SETTINGS)]
    pub(crate) keeping: Keeping,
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
    text.parse()
}
