//! The command line of `netchan recv`.

use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Arg, Args, ValueEnum};
use netchan::{CursorName, Filter, Offset, Position};

use super::filter;
use super::format::Format;
use super::options::{CONNECTION, Cluster, Delimiter, FIND_THROUGH, Home, JOIN_ADDRESS, ending, separator};
use super::units::duration_or_zero;
use crate::args::{time, time::When};

/// Headings of the options that concern the output, the position of the next run, and several channels at a time.
const OUTPUT: &str = "Output";
const POSITION: &str = "Continue where the last run ended";
const SEVERAL: &str = "Patterns and partitions";

const RECV_ABOUT: &str = "\
Receive a channel's records

Each record is printed as a line. By default recv prints only new records. For stored ones, add --from, --since, --last or --until, or \
continue from a saved position.

Coming from kcat (a topic is a channel, and a node takes the broker's place):
  kcat -C -b HOST:PORT -t app   netchan recv HOST:PORT/app --from earliest
  kcat -o beginning, -o 42      --from earliest, --from 42
  kcat -o end, -o -10           the default, --last 10
  kcat -e, -c 5                 --no-follow, --count 5
  kcat -p 0, -J                 --partition 0, --json
  kcat -G NAME                  --cursor NAME saves one receiver's offset;
                                `netchan work --group NAME` shares the records
  kcat -f '%t %T %s\\n'          -f '%c %t{ms} %s' (recv adds the newline)
  Unlike in kcat, -t prints the time of each record, and -o names an output file.

recv waits for a channel that does not exist yet, and reconnects after a lost connection; a silent link counts as lost after 30s \
(--peer-timeout). It ends when the channel is sealed (closed to \
new records). With a PATTERN it keeps running, since new channels may match.

If the input of `send` did not end with a newline, neither does the output, so a file arrives unchanged. To always end with a newline, use `--format %s`. \
With --filter, and with --cursor on stdout, the output always ends with a newline.";

const RECV_HELP: &str = "\
Patterns:
  * in the name of a channel matches any text within one level, ** any number of levels.
  logs/* matches logs/web; logs/** also logs, logs/a/b.
  Channels that are created later are received too, from their first record.
  Given by its name, a channel that is deleted ends recv with an error, and a position in it is not valid in a new one.
  If a channel of a pattern is deleted, or created again, recv warns, but does not exit with 3: it cannot tell whether the old one had unread records.

Format (--format):
  %s  payload                       %S  size of the payload in bytes
  %k  key                           %o  offset
  %c  channel                       %%  percent sign
  %h  all headers, NAME=VALUE,...   %h{NAME}  value of one header
  %j{PATH}  field of a JSON payload, such as %j{user.id} or %j{\"pm2.5\"}; nothing if it is missing, NaN or Infinity, or the JSON is damaged
  %t  time of the record            %e  event time, or %t if the record has none
  \\n \\r \\t \\e \\0 \\\\ \\xHH          characters
  %s, %k, %c, %o, %S, %h{NAME} and %j{PATH} are encoded with {base64}, {hex}, {json} or {csv} after them: %s{base64}. {json} replaces bytes that are not UTF-8.
  %t and %e print RFC 3339 in UTC; {s}, {ms}, {us} or {ns} after them print a number since 1970, and a strftime format \
prints local time: %t{%H:%M:%S}.

Filter (--filter):
  Fields:      key, payload, size, offset, time (of sending), header.NAME, json.PATH (json.user.tags[0], json.\"pm2.5\")
  Operators:   == != < <= > >=   ^= begins with   $= ends with   ~ glob of the whole value
  Text:        FIELD contains 'error'; FIELD matches 'err(or)?', a regular expression
  Letters:     \\w, \\d and \\b know only ASCII: for a word such as Müller, write \\S+
  Lines:       in a record of several lines, (?m)^ is the start of any line, and (?s) lets . match newlines: matches '(?s)ERROR.*Timeout'
  Any case:    FIELD icontains 'error'; FIELD imatches 'err(or)?'
  Also:        FIELD exists; FIELD in (A, B); payload is json
  Conditions are joined with `and`, `or`, `not` and parentheses.
  Values:      'text', 5 (also matches the text 5), true, null, a time as for --since (yesterday)
  Write numbers without quotes: '28' is compared as text, and matches no JSON number. A number is also compared with text that is one, as in \
`payload > 30`.
  `value` is another name of `payload`: a JSON field of that name is json.value.
  A condition on a field that the record does not have is false. So is a comparison of a number with text such as 33,5 or 46 C. Only the latest record is checked for either. To catch such readings too, write `not json.celsius <= 30`.
  JSON is searched for the field, not validated: a damaged line can match if it begins with {, though %j prints nothing for it. `not payload is json` finds such lines. NaN, Infinity (also nan and inf) and strings that are not UTF-8 pass as JSON; the first two are no numbers. Of a field that is there twice, a filter and %j take the first.

Commands (--exec):
  The record is on stdin, without a newline. The environment has NETCHAN_CHANNEL, NETCHAN_OFFSET, NETCHAN_EPOCH, NETCHAN_POSITION, \
NETCHAN_TIME, NETCHAN_EVENT_TIME, NETCHAN_CONTENT_TYPE, NETCHAN_KEY, NETCHAN_KEY_BASE64 and NETCHAN_HEADERS (JSON).
  The position moves past a record when its command has succeeded, or has failed with --on-failure skip. After a crash, \
the command runs again for each record after the position that --cursor or --position last saved.

Loading a database:
  `netchan load` loads SQLite. For another database, use --exec with --batch and --position, and a unique key in the table: after a crash the last batch can come again.

Exit codes:
  3 if some records had been deleted before they were received (a gap), or a channel has no value for --current --filter --no-follow; 4 if the node no longer has some that you received in this run, or \
earlier with --position. \
`netchan --help` lists all codes.
  If --since lies before the oldest record that was kept, recv says so, but exits with 0: the times of deleted records are not known.
  On SIGTERM, recv saves its position and exits with 143. In a systemd unit, set SuccessExitStatus=143.

Examples:
  netchan recv app --from earliest --no-follow
  netchan recv build7:4747/app --since 1h30m --json | jq '.payload // (.payload_base64 | @base64d)'
  netchan recv app --last 100 -t                     # with the time before each record
  netchan recv 'logs/**' --from earliest --no-follow --format '%c %s'
  netchan recv app --since 2026-11-21T08:00 --until 2026-11-21T09:00
  netchan recv orders --from earliest --format '%o %t{%H:%M:%S} %k %s'
  netchan recv orders --from earliest --format '%k{json},%S,%s{base64}' --count 10
  netchan recv orders --from earliest --format '%e,%j{user.id},%j{note}{csv}'   # CSV
  netchan recv orders --from earliest --no-follow --filter \"key ^= 'order-'\"
  netchan recv app --from earliest --filter 'time > 2026-03-03 and time < 2026-03-04 05:06'
  netchan recv app --since yesterday --until now --by event-time        # when it happened
  netchan recv orders --from earliest --filter 'header.event-time > 2026-01-01T00:00:00Z' -f '%e %s'
  netchan recv build7:4747/app --last 10 --tls always   # fails if that node has no TLS
  netchan recv build7:4747/app --since 1h --filter 'json.level == \"error\"'
  netchan recv 'logs/**' --from earliest --no-follow --merge --format '%t %c %s'   # ordered by time
  netchan recv 'logs/*' --from earliest --no-follow --merge=2s --exec 'wc -c'
  netchan recv 'build7:4747/logs/*' --since 1h --json --position logs.at --no-follow
  netchan recv shops --from earliest --no-follow --json --epoch         # all partitions
  netchan recv shops --from earliest --no-follow --partition 0,2
  netchan recv files --from earliest --null | xargs -0 echo
  netchan recv files --from earliest --delimiter '' > all               # nothing between records
  netchan recv orders --from earliest --position orders.at --output orders.out
  netchan recv orders --from earliest --output records/ --files         # a file for each record
  netchan recv 'logs/**' --from earliest --no-follow --output copy/     # a file for each channel
  netchan recv jobs --from earliest --exec 'wc -c' --position jobs.at
  netchan recv jobs --from earliest --exec 'wc -l' --batch 1000
  netchan recv jobs --from earliest --exec 'echo $NETCHAN_OFFSET; cat' --on-failure retry
  netchan recv jobs --from earliest --cursor worker --commit-every 5s
  netchan recv jobs --cursor mail --from earliest --exec 'wc -c' --commit-every 0s
  netchan recv app --from earliest --raw                                # keeps the colours
  netchan recv 'logs/*' --last 2 --each --no-follow -f '%c %s'          # the last two of each
  netchan recv orders --current --each-key --no-follow -f '%k %s'       # the newest of each key
  netchan recv orders --current --by event-time --no-follow             # not one that came late
  netchan recv 'logs/*' --current --no-follow --filter 'time < 1h ago' -f %c # silent for an hour
  netchan recv build7:4747/app --last 5 --no-follow --wait 10s
  netchan recv app --last 5 --join build7:4747
  netchan recv app --last 5 --via 'ssh build7 netchan serve --stdio'";

/// Receive a channel's records
#[derive(Clone, Debug, Args)]
// With --by event-time, --since selects records, and --from says where to start.
#[command(long_about = RECV_ABOUT, after_long_help = RECV_HELP, mut_group("Start", |start| start.multiple(true)), mut_arg("join", looks_here_first))]
pub(crate) struct Recv {
    /// Channel: NAME, HOST:PORT/NAME or @PLACE/NAME; a PATTERN such as 'logs/*' for several
    #[arg(value_name = "CHANNEL")]
    pub(crate) target: String,
    #[command(flatten)]
    pub(crate) start: Start,
    /// Start with the newest record of each channel, if --filter matches it
    ///
    /// It is the current value of a sensor. With --no-follow, `--filter 'json.celsius > 30'` gives the sensors that are too hot now, and
    /// `--filter 'time < 10m ago'` those that have sent nothing for 10 minutes: run that at intervals. Channels that the filter may misjudge, for want of a record, a field or a fitting time, are named on stderr, with --filter even under --quiet. If one has no record, or the filter selects nothing and can compare no value, as with a misspelt field, such a check exits with 3; so does --no-follow for a single channel without a record. --last 1 would go back to the last record that matches.
    #[arg(long, conflicts_with_all = ["from", "since", "last", "until", "each"])]
    pub(crate) current: bool,
    /// With --current: the newest record of each key, for several sensors in one channel
    ///
    /// All stored records are read for that, and they may have a million keys. A key is missing once retention has deleted all its records, and a record without a key counts only while it is its channel's newest. Of up to 256 keys, those
    /// are named on stderr whose record lacks the number or time that the filter compares.
    #[arg(long, requires = "current", conflicts_with_all = ["position", "cursor"], hide_short_help = true)]
    pub(crate) each_key: bool,
    /// Stop before the first record of this time or later
    ///
    /// TIME is as for --since: 10m is 10 minutes ago. A future TIME ends the command when the node's clock reaches it. If TIME is in the past,
    /// receiving starts with the first record, unless another start is given.
    #[arg(long, value_name = "TIME", value_parser = time::parse, allow_hyphen_values = true)]
    pub(crate) until: Option<When>,
    /// Timestamp that --since, --until and --current refer to [default: time]
    ///
    /// With `--by event-time`, the node scans the whole channel (or from --from on) and sends only the records in your time range. With a future
    /// --until, recv runs until then; with a past one, it scans to the current end and prints the events before that time.
    /// --last then counts the selected records in the order in which they were sent. With --current, all stored records are read to find the latest
    /// event. The last record is current all the same if it has no event time of its own, or a wrong one: in 1970, or over 5 seconds after its sending. If it is not current, a warning says so. Without --no-follow, all later records follow it, whatever their event times. `--by event-time` cannot be combined with --merge, --position or --cursor.
    #[arg(long, value_name = "CLOCK", value_enum, hide_short_help = true)]
    pub(crate) by: Option<By>,
    /// The earliest time that --since or --until select, by whichever clock.
    #[arg(skip)]
    pub(crate) wanted_from: Option<netchan::Timestamp>,
    /// With `--by event-time`, the time of --until.
    #[arg(skip)]
    pub(crate) events_until: Option<netchan::Timestamp>,
    /// With `--by event-time`, a filter for the records that it may misjudge.
    #[arg(skip)]
    pub(crate) without_event_time: Option<String>,
    /// When an earlier run began that never reached the node.
    #[arg(skip)]
    pub(crate) began: Option<netchan::Timestamp>,
    /// CHANNEL was given without an address, and without --via.
    #[arg(skip)]
    pub(crate) is_here: bool,
    /// Stop after N records
    #[arg(short = 'n', long, value_name = "N")]
    pub(crate) count: Option<u64>,
    /// Stop at the current end of the channel
    ///
    /// If the node cannot be reached, or the channel does not exist, the command fails: at once, or after about 12 seconds without an answer.
    #[arg(long)]
    pub(crate) no_follow: bool,
    /// Go on with new records, which is the default
    #[arg(long, hide = true, conflicts_with = "no_follow")]
    pub(crate) follow: bool,
    /// Receive only records that match, such as "json.level == 'error'"
    ///
    /// The channel's node applies the filter, so other records are not sent over the network. The syntax is described below. If the option is
    /// repeated, a record must match each filter.
    #[arg(long = "filter", id = "filter", value_name = "FILTER", value_parser = filter::parse)]
    pub(crate) filters: Vec<Filter>,
    /// All of them as one.
    #[arg(skip)]
    pub(crate) filter: Option<Filter>,
    /// Print records in this format, such as '%o %k: %s'
    ///
    /// The fields are listed below. A newline follows each record; --delimiter changes that.
    #[arg(short, long, help_heading = OUTPUT, value_name = "FORMAT", conflicts_with = "json", allow_hyphen_values = true)]
    pub(crate) format: Option<Format>,
    /// Print each record as a JSON object, one a line
    ///
    /// The fields are channel, offset, time, event_time, content_type, key, headers and payload. The payload is a string, even if it
    /// is JSON itself: jq '.payload | fromjson' reads it. Keys and payloads that are not UTF-8, such as a line with one Latin-1 letter, are in key_base64 and payload_base64 instead.
    /// `netchan send --json` reads these lines.
    #[arg(long, help_heading = OUTPUT, conflicts_with_all = ["null", "delimiter"])]
    pub(crate) json: bool,
    /// Add epoch and position to each JSON object
    ///
    /// If a node loses records (a restored backup, a power failure before a sync), new ones reuse their offsets in a higher epoch.
    /// Epochs also grow at a restart, in large steps: store them as 64-bit numbers.
    /// Epoch and offset together are always unique. A position names the place after its record: don't take an offset from it. `--from POSITION` continues after the record,
    /// and warns if the node has lost that record since (exit code 4).
    // clap does not ask for --json beside an option that conflicts with it, so these are repeated here. The same holds below.
    #[arg(long, help_heading = OUTPUT, requires = "json", conflicts_with_all = ["format", "time", "null", "delimiter"], hide_short_help = true)]
    pub(crate) epoch: bool,
    /// Print the time before each record, as --format '%t %s' does
    #[arg(short, long, help_heading = OUTPUT, conflicts_with_all = ["json", "format"])]
    pub(crate) time: bool,
    #[command(flatten)]
    pub(crate) ending: Ending,
    /// Print control characters to a terminal unchanged; by default they are escaped there
    #[arg(long, help_heading = OUTPUT, hide_short_help = true)]
    pub(crate) raw: bool,
    /// Append to this file instead of stdout; DIR/ gets a file for each channel
    ///
    /// With --position as well, a crash repeats no record: the next run first removes from the file what came after the saved position.
    /// Records that are sent again after the node was restored from a backup are new ones, and are in the file twice. --exec gets them twice too.
    ///
    /// To rotate the file, rename it and send SIGHUP to this command, which then begins a new one. A deleted file is created again.
    ///
    /// The file of a channel is DIR/NAME.log, and a / in the name makes a directory. Upper-case letters, and characters other than a-z 0-9 . _
    /// - @ + = and comma, are written as in a URL (%4c), so that names differ on every file system. Symbolic links in DIR are not followed.
    #[arg(short, long, help_heading = OUTPUT, value_name = "FILE|DIR/")]
    pub(crate) output: Option<PathBuf>,
    /// With --output DIR/: write each record to its own file, named by the record's offset
    #[arg(long, help_heading = OUTPUT, requires = "output", conflicts_with_all = ["exec", "batch", "on_failure", "null", "delimiter"], hide_short_help = true)]
    pub(crate) files: bool,
    /// Run this shell command for each record, with the record on its stdin
    ///
    /// stdin gets the payload, or the text of --format, without a newline; with --json, one line of JSON. In a shell, take it with $(cat):
    /// `read` needs --format '%s\n'.
    #[arg(long, help_heading = OUTPUT, value_name = "COMMAND", conflicts_with_all = ["output", "null", "delimiter", "raw"])]
    pub(crate) exec: Option<String>,
    /// Give each command of --exec up to this many records, as recv would print them
    ///
    /// It gets the records that have arrived, at most about 4 MiB, and waits for no more. They count as received together, so --on-failure skip
    /// is refused. The variables such as NETCHAN_OFFSET are not set: --json and --format have these fields, and --json suits records with newlines.
    #[arg(long, help_heading = OUTPUT, value_name = "RECORDS", requires = "exec", conflicts_with_all = ["output", "null", "delimiter", "raw"], hide_short_help = true)]
    pub(crate) batch: Option<NonZeroU32>,
    /// Next step after a command of --exec failed [default: stop]
    #[arg(long, help_heading = OUTPUT, value_name = "ACTION", value_enum, requires = "exec", conflicts_with_all = ["output", "null", "delimiter", "raw"], hide_short_help = true)]
    pub(crate) on_failure: Option<OnFailure>,
    /// Save the position in this file, and continue there
    ///
    /// A saved position overrides --from, --since, --last and --current. Even a run that receives nothing saves where it started, so
    /// the next run gets everything sent since. One that never reaches the node saves the time instead, by this machine's clock; with --last or --current, the next run counts back anew, and also gets all that was sent since, unless --no-follow is given.
    ///
    /// After a crash, records that were already written may come again: at most 64 KiB of output, or one larger record. With --output as well,
    /// none comes again, unless that file is edited, compressed or moved to another directory, or the next run has another --output: that run then warns.
    ///
    /// A record counts as received once it is in a pipe. If sqlite3 dies in `recv | sqlite3`, the next run skips what was in the pipe.
    /// --exec, --output, `netchan copy` and `netchan load` skip nothing.
    ///
    /// For a pattern, the file holds a position for each channel.
    #[arg(long, help_heading = POSITION, value_name = "FILE")]
    pub(crate) position: Option<PathBuf>,
    /// Save the position on the channel's node under this name, and continue there
    ///
    /// A cursor is like a committed offset: the node stores it, so the next run can be on another machine.
    /// A new cursor starts where --from, --since or --last say; an existing one ignores them. A run that never reaches the node creates none. After a crash or a takeover, records since the last commit come again. If another `recv` takes the cursor, this one ends with the error CURSOR_TAKEN.
    ///
    /// A backup of the node restores its cursors too. A later run then continues where the cursor was at that time, and is told no
    /// roll-back; --position is.
    ///
    /// As with --position, the next run skips records that were in a pipe whose reader died; --exec and --output skip nothing.
    ///
    /// For a pattern or partitions, each channel has its own cursor of this name. Once one matching
    /// channel has it, or the pattern was used with it, the channels that lack it count as new, and are read from their first record.
    #[arg(long, help_heading = POSITION, value_name = "CURSOR", value_parser = cursor, conflicts_with = "position")]
    pub(crate) cursor: Option<CursorName>,
    /// Commit the cursor at most this often, and at the end
    ///
    /// 0s commits after each record if --exec is given, and otherwise after each batch of at most 64 KiB.
    #[arg(long, help_heading = POSITION, value_name = "TIME", value_parser = duration_or_zero, requires = "cursor", conflicts_with = "position", default_value = "1s", hide_short_help = true)]
    pub(crate) commit_every: Duration,
    /// Order the records of all matching channels by their time of sending
    ///
    /// Stored records are ordered exactly. A new record waits for earlier ones of other channels, for at most WINDOW (by default 100ms). A
    /// record that arrives later than that is printed at once, out of order.
    #[arg(long, help_heading = SEVERAL, value_name = "WINDOW", num_args = 0..=1, default_missing_value = "100ms", require_equals = true, value_parser = duration_or_zero, hide_short_help = true)]
    pub(crate) merge: Option<Duration>,
    /// With --last: start with the last N records of each channel, not of all together
    #[arg(long, help_heading = SEVERAL, requires = "last", hide_short_help = true)]
    pub(crate) each: bool,
    /// Receive only these partitions of the channel (0,3) [default: all]
    #[arg(long = "partition", help_heading = SEVERAL, value_name = "NUMBERS", value_delimiter = ',', hide_short_help = true)]
    pub(crate) partitions: Vec<u16>,
    /// Give up when the node or the channel is missing for this long [default: never]
    ///
    /// 0s gives up at the first failure. With --no-follow the default is 0s. With --via, and neither --wait nor --no-follow, recv exits
    /// if the first connection fails; once it has connected, it reconnects forever.
    #[arg(long, help_heading = CONNECTION, value_name = "TIME", value_parser = duration_or_zero, hide_short_help = true)]
    pub(crate) wait: Option<Duration>,
    /// Connect through the stdin and stdout of this shell command, such as 'ssh HOST netchan serve --stdio'
    #[arg(long, help_heading = CONNECTION, value_name = "COMMAND", conflicts_with_all = ["join", "lan", "token", "token_file", "data_dir"], hide_short_help = true)]
    pub(crate) via: Option<String>,
    #[command(flatten)]
    pub(crate) cluster: Cluster,
    #[command(flatten)]
    pub(crate) home: Home,
}

fn looks_here_first(join: Arg) -> Arg {
    join.long_help(format!(
        "{FIND_THROUGH}\n\nIf this machine has a channel of that name, recv reads it instead of searching the cluster. A PATTERN without an address matches only this machine's channels. {JOIN_ADDRESS}"
    ))
}

impl Recv {
    /// Whether all records are read to find those of `--current`.
    pub(crate) fn searches_current(&self) -> bool {
        self.each_key || self.current && self.by == Some(By::EventTime)
    }

    /// The directory that gets a file for each channel: `--output` names an existing directory, or ends with `/`.
    pub(crate) fn folder(&self) -> Option<&Path> {
        let path = self.output.as_deref().filter(|_| !self.files)?;
        (path.is_dir() || path.as_os_str().as_encoded_bytes().ends_with(b"/")).then_some(path)
    }
}

/// The time of a record that counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum By {
    /// When the record was added to the channel
    #[default]
    Time,
    /// When the event happened, if the sender said so (`send --event-time`); else `time`
    EventTime,
}

/// Next step after a command failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum OnFailure {
    /// End with exit code 5; the saved position stays before the record
    #[default]
    Stop,
    /// Continue with the next record; the exit code is 5 at the end
    Skip,
    /// Run the command again for the same record, after half a second, then after longer pauses, up to 30 s. All channels of a
    /// pattern wait meanwhile. With --cursor, `netchan cursor
    /// set` ends that
    Retry,
}

/// What follows each record in the output.
#[derive(Clone, Debug, Default, Args)]
#[group(multiple = false)]
pub(crate) struct Ending {
    /// Print a NUL byte after each record instead of a newline
    #[arg(short = '0', long, help_heading = OUTPUT, hide_short_help = true)]
    null: bool,
    /// Print this text after each record instead of a newline; '' for nothing
    ///
    /// The escapes are \n \r \t \0 \\ \xHH.
    #[arg(short, long, help_heading = OUTPUT, hide_short_help = true, value_name = "TEXT", value_parser = ending, allow_hyphen_values = true)]
    delimiter: Option<Delimiter>,
}

impl Ending {
    /// The bytes after each record.
    pub(crate) fn bytes(&self) -> Vec<u8> {
        separator(self.delimiter.as_ref(), self.null)
    }
}

/// Where to start.
#[derive(Clone, Debug, Default, Args)]
#[group(multiple = false)]
pub(crate) struct Start {
    /// Start at `earliest`, `latest` (default) or an offset, or after a record's position
    ///
    /// `earliest` is the first record that the channel still has, `latest` the next record that is sent. An offset starts at
    /// that record. A position is a record's unique ID, from `--json --epoch` or NETCHAN_POSITION; recv starts after that record. It
    /// works only with the channel that it came from; if that has partitions, also give --partition N. To resume from a file, use --position.
    #[arg(long, value_name = "START", value_parser = from, allow_negative_numbers = true)]
    pub(crate) from: Option<From>,
    /// Start at this time, such as 10m (ago) or 2026-11-21T08:15
    ///
    /// TIME is a duration before now (10m, 7d), a date (yesterday, 2026-11-21), a time (08:15, 2026-11-21T08:15) or RFC 3339. It is
    /// local time unless it has a zone; `recv -t` prints UTC. A duration is measured by the clock of the channel's node.
    #[arg(long, value_name = "TIME", value_parser = time::parse, allow_hyphen_values = true)]
    pub(crate) since: Option<When>,
    /// Start with the last N records
    ///
    /// Only records that --from, --since, --until and --filter select are counted. With a pattern or partitions, you get the newest N records
    /// of all of them together. With --each, every channel gives N. If recv has to wait for another node, it also gets all that is sent meanwhile.
    #[arg(long, value_name = "N", value_parser = last)]
    pub(crate) last: Option<u64>,
}

impl Start {
    /// The start, if an option names one. With `--last` and [another one](Self::lower_bound), it is that.
    pub(crate) fn place(&self) -> Option<netchan::Start> {
        match self.last {
            Some(count) if count == 0 || self.lower_bound().is_none() => Some(netchan::Start::Last(count)),
            _ => self.first(),
        }
    }

    /// The first record that `--last` may start with, if the options limit that.
    pub(crate) fn lower_bound(&self) -> Option<netchan::Start> {
        self.first().filter(|start| *start != netchan::Start::Earliest)
    }

    fn first(&self) -> Option<netchan::Start> {
        Some(match self {
            Start { from: Some(From::Earliest), .. } => netchan::Start::Earliest,
            Start { from: Some(From::Latest), .. } => netchan::Start::Latest,
            Start { from: Some(From::Offset(offset)), .. } => netchan::Start::Offset(Offset(*offset)),
            Start { from: Some(From::Position(position)), .. } => netchan::Start::Resume(*position),
            Start { since: Some(When::Ago(ago)), .. } => netchan::Start::Ago(*ago),
            Start { since: Some(When::At(time)), .. } => netchan::Start::Time(*time),
            _ => return None,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum From {
    Earliest,
    Latest,
    Offset(u64),
    Position(Position),
}

fn last(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| "expected a number of records (--since 10m starts 10 minutes ago)".into())
}

fn from(text: &str) -> Result<From, String> {
    match text {
        "earliest" => Ok(From::Earliest),
        "latest" => Ok(From::Latest),
        _ if text.strip_prefix('-').is_some_and(|count| count.parse::<u64>().is_ok()) => {
            Err(format!("for the last records use --last {}", &text[1..]))
        }
        _ => text.parse().map(From::Offset).or_else(|_| text.parse().map(From::Position)).map_err(|_| {
            "expected earliest, latest, an offset, or a position of --json --epoch (--since takes a time, and --position a file)"
                .into()
        }),
    }
}

pub(super) fn cursor(text: &str) -> Result<CursorName, String> {
    CursorName::new(text).map_err(|error| error.to_string())
}
