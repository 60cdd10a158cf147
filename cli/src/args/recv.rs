//! The command line of `netchan recv`.

use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Arg, Args, ValueEnum};
use netchan::{CursorName, Filter, Offset, Position, parse_names};
use netchan_formats::Template;
use netchan_formats::time::{self, When};

use super::filter;
use super::options::{CONNECTION, Cluster, Delimiter, FIND_THROUGH, Home, ending, separator};
use super::units::duration_or_zero;

/// Headings of the options that concern the output, the position of the next run, and several channels at a time.
pub(super) const OUTPUT: &str = "Output";
const POSITION: &str = "Continue where the last run ended";
const SEVERAL: &str = "Patterns, partitions and nodes";

const RECV_ABOUT: &str = "\
Receive a channel's records

Each record is printed as a line: by default only new ones. For stored ones, add --from, --since, --last or --until. \
--position and --cursor begin with the first record, and continue where the last run has ended. recv waits for a missing channel, reconnects, and ends when the channel is sealed. \
docs/receiving.md has the details.

Coming from kcat (a topic is a channel, and a node takes the broker's place):
  kcat -C -b HOST:PORT -t app   netchan recv HOST:PORT/app --from earliest
  kcat -o beginning, -o 42      --from earliest, --from 42
  kcat -o end, -o -10           the default, --last 10
  kcat -e, -c 5                 --no-follow, --count 5
  kcat -p 0, -J                 --partition 0, --json
  kcat -G NAME                  --cursor NAME, or `netchan work --group NAME` to share records
  kcat -f '%t %T %s\\n'          -f '%c %t{ms} %s'
  Unlike in kcat, -t prints times, and -o names an output file.";

const RECV_HELP: &str = "\
Format (docs/receiving.md):
  %s payload   %S size   %k key   %o offset   %c channel   %t time   %e event time
  %h all headers   %h{NAME} one header   %j{PATH} JSON field   %% percent sign
  With --all: %n name of the node   %N its id
  Encodings:  %s{base64}, {hex}, {json}, {csv} (for spreadsheets), {raw-csv}
  Times:      UTC by default; %t{ms} since 1970; %t{%H:%M:%S} local

Filter (docs/filters.md):
  Fields:     key, payload, size, offset, time, header.NAME, json.PATH
  Operators:  == != < <= > >=, ^= (begins), $= (ends), ~ (glob), in (A, B), exists, is json
  Text:       contains, matches (a regular expression); in any case: icontains, imatches
  Values:     'text', 5, true, null, a time as for --since
  Join conditions with `and`, `or`, `not` and parentheses. One on a missing field is false.

Exit codes (`netchan --help` has all):
  3 after a gap, 4 after a roll-back, 143 after SIGTERM: for systemd, set SuccessExitStatus=143.

Examples:
  netchan recv app --from earliest --no-follow
  netchan recv build7:4747/app --since 1h --filter \"json.level == 'error'\"
  netchan recv app --last 100 -t                     # with the time before each record
  netchan recv 'logs/**' --from earliest --no-follow --merge --format '%t %c %s'
  netchan recv app --since yesterday --until now --by event-time
  netchan recv orders --from earliest --count 10 --format '%e,%j{user.id}{csv}'
  netchan recv shops --from earliest --partition 0,2 --json --epoch
  netchan recv files --from earliest --null | xargs -0 echo
  netchan recv files --from earliest --delimiter '' --raw
  netchan recv orders --position orders.at --output orders.out
  netchan recv orders --from earliest --output records/ --files
  netchan recv jobs --from earliest --exec 'wc -l' --batch 1000 --on-failure retry
  netchan recv jobs --cursor mail --commit-every 5s
  netchan recv 'logs/*' --last 2 --each --no-follow
  netchan recv orders --current --each-key --no-follow
  netchan recv build7:4747/app --last 5 --tls always --wait 10s --max-window 64M
  netchan recv app --last 5 --no-follow --all --join build7:4747";

/// Receive a channel's records
#[derive(Clone, Debug, Args)]
// With --by event-time, --since selects records, and --from says where to start.
#[command(long_about = RECV_ABOUT, after_long_help = RECV_HELP, mut_group("Start", |start| start.multiple(true)), mut_arg("join", looks_here_first))]
#[command(group = clap::ArgGroup::new("saves").args(["cursor", "position"]).multiple(true))]
pub(crate) struct Recv {
    /// Channel: NAME, HOST:PORT/NAME or @PLACE/NAME; a PATTERN such as 'logs/*' for several
    ///
    /// In a pattern, * matches within one level of a name, and ** any number of levels. Channels that are
    /// created later are received too.
    #[arg(value_name = "CHANNEL")]
    pub(crate) target: String,
    #[command(flatten)]
    pub(crate) start: Start,
    /// Start with the newest record of each channel, if --filter matches it
    ///
    /// With --no-follow, `--filter 'time < 10m ago'` gives the silent channels. See docs/receiving.md.
    #[arg(long, conflicts_with_all = ["from", "since", "last", "until", "each"])]
    pub(crate) current: bool,
    /// With --current: the newest record of each key; not with --position or --cursor
    #[arg(long, requires = "current", conflicts_with_all = ["position", "cursor"], hide_short_help = true)]
    pub(crate) each_key: bool,
    /// Stop before the first record of this time or later
    ///
    /// TIME is as for --since. If it is in the past, the default start is the first record.
    #[arg(long, value_name = "TIME", value_parser = time::parse, allow_hyphen_values = true)]
    pub(crate) until: Option<When>,
    /// Timestamp that --since, --until and --current refer to [default: time]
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
    /// Stop at the current end of the channel; fail if it or its node is missing
    #[arg(long)]
    pub(crate) no_follow: bool,
    /// Receive only records that match, such as "json.level == 'error'"
    ///
    /// The channel's node applies it. If the option is repeated, a record must match each filter.
    #[arg(long = "filter", id = "filter", value_name = "FILTER", value_parser = filter::parse)]
    pub(crate) filters: Vec<Filter>,
    /// All of them as one.
    #[arg(skip)]
    pub(crate) filter: Option<Filter>,
    /// Print records in this format, such as '%o %k: %s'; a newline follows each
    #[arg(short, long, help_heading = OUTPUT, value_name = "FORMAT", conflicts_with = "json", allow_hyphen_values = true)]
    pub(crate) format: Option<Template>,
    /// Print each record as a JSON object, one a line
    ///
    /// A payload that is not UTF-8 is in payload_base64. `netchan send --json` reads these lines.
    #[arg(long, help_heading = OUTPUT, conflicts_with_all = ["null", "delimiter"])]
    pub(crate) json: bool,
    /// With --json: add the epoch, and a position for --from. See docs/receiving.md
    #[arg(long, help_heading = OUTPUT, requires = "json", hide_short_help = true)]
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
    /// To rotate the file, rename it and send SIGHUP. See docs/receiving.md.
    #[arg(short, long, help_heading = OUTPUT, value_name = "FILE|DIR/")]
    pub(crate) output: Option<PathBuf>,
    /// With --output DIR/: write each record to its own file, named by the record's offset
    #[arg(long, help_heading = OUTPUT, requires = "output", hide_short_help = true)]
    pub(crate) files: bool,
    /// Run this shell command for each record, with the record on its stdin
    ///
    /// No newline is added. docs/receiving.md lists its variables, such as NETCHAN_CHANNEL, NETCHAN_OFFSET
    /// and NETCHAN_KEY.
    #[arg(long, help_heading = OUTPUT, value_name = "COMMAND", conflicts_with_all = ["output", "null", "delimiter", "raw"])]
    pub(crate) exec: Option<String>,
    /// Give each command of --exec up to this many records, as recv would print them
    // clap does not ask for --exec beside an option that conflicts with it, so these are repeated here.
    #[arg(long, help_heading = OUTPUT, value_name = "RECORDS", requires = "exec", conflicts_with_all = ["output", "null", "delimiter", "raw"], hide_short_help = true)]
    pub(crate) batch: Option<NonZeroU32>,
    /// Next step after a command of --exec failed [default: stop]
    #[arg(long, help_heading = OUTPUT, value_name = "ACTION", value_enum, requires = "exec", hide_short_help = true)]
    pub(crate) on_failure: Option<OnFailure>,
    /// Save the position in this file, and continue there, whatever start is given
    ///
    /// A new file begins at the first record by default. A crash can repeat the last records, but not with --output.
    /// See docs/receiving.md.
    #[arg(long, help_heading = POSITION, value_name = "FILE")]
    pub(crate) position: Option<PathBuf>,
    /// Save the position on the channel's node under this name, and continue there
    ///
    /// A new cursor begins at the first record by default. A crash repeats the records since the last commit.
    /// Beside --position, it only shows how far that file is. See docs/receiving.md.
    #[arg(long, help_heading = POSITION, value_name = "CURSOR", value_parser = cursor)]
    pub(crate) cursor: Option<CursorName>,
    /// `cursor` is moved here if a position file decides where to continue.
    #[arg(skip)]
    pub(crate) trailing_cursor: Option<CursorName>,
    /// Commit the cursor at most this often, and at the end; 0s after each write
    #[arg(long, help_heading = POSITION, value_name = "TIME", value_parser = duration_or_zero, requires = "saves", default_value = "1s", hide_short_help = true)]
    pub(crate) commit_every: Duration,
    /// Receive from all nodes of the cluster, as they come and go. See docs/collecting.md
    #[arg(long, help_heading = SEVERAL, conflicts_with_all = ["via", "files"])]
    pub(crate) all: bool,
    /// Order the records of all matching channels by their time of sending
    ///
    /// A new record waits for earlier ones for at most WINDOW, by default 100ms.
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
    /// The default is 0s with --no-follow, and with --via until it has connected.
    #[arg(long, help_heading = CONNECTION, value_name = "TIME", value_parser = duration_or_zero, hide_short_help = true)]
    pub(crate) wait: Option<Duration>,
    /// Connect through the stdin and stdout of this shell command, such as 'ssh HOST netchan serve --stdio'
    #[arg(long, help_heading = CONNECTION, value_name = "COMMAND", hide_short_help = true)]
    pub(crate) via: Option<String>,
    #[command(flatten)]
    pub(crate) cluster: Cluster,
    #[command(flatten)]
    pub(crate) home: Home,
}

fn looks_here_first(join: Arg) -> Arg {
    join.long_help(format!(
        "{FIND_THROUGH}\n\nWithout --all, this machine's channel comes first, and patterns match only here."
    ))
}

impl Recv {
    /// Whether it may receive several logs.
    pub(crate) fn is_of_many(&self) -> bool {
        self.all || netchan::Pattern::is_meant(&self.target)
    }

    /// Whether there is one node that requests about CHANNEL can be sent to.
    pub(crate) fn can_ask(&self) -> bool {
        !self.all && self.via.is_none()
    }

    /// Returns true if CHANNEL is of one node, and is given without its address.
    pub(crate) fn is_named_alone(&self) -> Result<bool, netchan::Error> {
        Ok(self.can_ask() && parse_names(&self.target)?.0.is_none())
    }

    /// Returns true if the next run continues where this one ends.
    pub(crate) fn keeps_place(&self) -> bool {
        self.position.is_some() || self.cursor.is_some()
    }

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
    /// That of `send --event-time`, if the record has one
    EventTime,
}

impl std::convert::From<By> for netchan_pipeline::By {
    fn from(by: By) -> Self {
        match by {
            By::Time => Self::Time,
            By::EventTime => Self::EventTime,
        }
    }
}

/// Next step after a command failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum OnFailure {
    /// End with exit code 5
    #[default]
    Stop,
    /// Continue, and exit with 5 at the end
    Skip,
    /// Run the command again, after growing pauses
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
    /// Start at `earliest`, `latest` or an offset, or after a record's position
    ///
    /// `earliest` is the oldest record that was kept, `latest` the next one that is sent. The default is `earliest`
    /// with --position or --cursor, and otherwise `latest`.
    #[arg(long, value_name = "START", value_parser = from, allow_negative_numbers = true)]
    pub(crate) from: Option<From>,
    /// Start at this time, such as 10m (ago), yesterday or 2026-11-21T08:15
    ///
    /// A time without a zone is local. docs/commands.md lists all forms.
    #[arg(long, value_name = "TIME", value_parser = time::parse, allow_hyphen_values = true)]
    pub(crate) since: Option<When>,
    /// Start with the last N records
    ///
    /// Only those count that the other options select, of all channels or partitions together.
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
