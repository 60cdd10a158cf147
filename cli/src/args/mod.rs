//! The command line: a file for each command, with its arguments and their help.
//!
//! `options` has the options that several commands share, `help` arranges the help texts, and `filter` and `units` parse values.

#[cfg(feature = "bench")]
mod bench;
mod bridge;
mod bucket;
mod channel_settings;
mod channels;
mod copy;
mod cursor;
mod demo;
mod doctor;
pub(crate) mod filter;
mod get;
mod grant;
pub(crate) mod help;
mod http;
pub(crate) mod ineffective;
mod load;
mod members;
mod options;
mod peer_limits;
mod program;
mod range;
mod recv;
mod repair;
mod retire;
mod send;
mod serve;
mod tls;
mod token;
mod top;
mod units;
mod verify;
mod work;

use std::path::PathBuf;

use clap::{ArgAction, Parser, Subcommand, ValueEnum};

#[cfg(feature = "bench")]
pub(crate) use self::bench::{Bench, Case, Mode, Runtime, Soak};
pub(crate) use self::bridge::Bridge;
pub(crate) use self::bucket::{Bucket, Restore};
pub(crate) use self::channel_settings::{Before, Create, Set, Truncate};
pub(crate) use self::channels::{Info, Ls, Rm, Seal};
pub(crate) use self::copy::Copy;
pub(crate) use self::cursor::{Cursor, CursorLs, CursorShow, Of as CursorOf, What as CursorWhat};
pub(crate) use self::demo::Demo;
pub(crate) use self::doctor::Doctor;
pub(crate) use self::get::Get;
pub(crate) use self::grant::{Grant, grant_parts};
pub(crate) use self::http::Http;
pub(crate) use self::load::Load;
pub(crate) use self::members::{Find, Members};
use self::options::COMMON;
#[cfg(feature = "bench")]
pub(crate) use self::options::Durability;
pub(crate) use self::options::{Cluster, Home, IdleExpiry, Keeping, Keys, Limits, Listen, WhenFull};
pub(crate) use self::program::{Completions, Config, Examples, Man};
pub(crate) use self::range::{check_range, is_future};
pub(crate) use self::recv::{By, From, OnFailure, Recv, Start};
pub(crate) use self::repair::Repair;
pub(crate) use self::retire::Retire;
pub(crate) use self::send::Send;
pub(crate) use self::serve::Serve;
pub(crate) use self::tls::Tls;
pub(crate) use self::token::Token;
pub(crate) use self::top::Top;
pub(crate) use self::verify::Verify;
pub(crate) use self::work::{Call, Work};

/// Address at which a node listens by default: only this machine can reach it.
pub(crate) const DEFAULT_LISTEN: &str = "127.0.0.1:4747";

const PROGRAM_HELP: &str = "\
Examples:
  netchan send app --follow app.log            # each line once, also after a restart
  netchan recv app --from earliest             # receives on the same machine
  netchan recv build7:4747/app --since 10m     # receives from another machine

Channel names:
  app               on this machine
  build7:4747/app   on another machine, where `netchan serve` runs (see its --help)
  @prod/app         on the node that the configuration file calls `prod` (netchan config --example)
  app --join ADDR   this machine's channel if it exists, otherwise the one in the cluster of ADDR

Exit codes:
  0  success; for recv: the channel is sealed, all requested records have arrived,
     or the reader of stdout has left, as `head` does
  1  an error, described on stderr; also an invalid channel name or address
  2  an option, a NETCHAN_ variable or the configuration file is invalid
  3  recv, copy, bridge, load, work: done, but records had been deleted before they were read (a gap)
     recv, copy, load --all: done, but a node has ended for good before it was read to its end
     recv --current --filter --no-follow: a channel has no value to check
     restore --salvage: done, but some records or cursors are lost
     send --resume: done, but a rotated file with unsent lines is missing or cannot be read
  4  recv, copy, bridge, load: done, but the node no longer has records that you received earlier,
     for example because it was restored from a backup (a roll-back)
  5  recv --exec: a command failed; call: a job failed
  6  get: the key has no value
  7  send --if-keys-unchanged: a key has changed, and nothing was sent
  130, 143  stopped by Ctrl-C or SIGTERM; `serve`, `work` and `send --serve` end with 0
  If several apply, the largest is returned.

Manual:
  Pages that the help names, such as docs/commands.md, are in netchan's source tree.";

/// Durable channels between programs, without a broker
///
/// Coming from kcat: a topic is a channel, -P is `send`, -C is `recv` and -L is `ls`. For `-b HOST:PORT -t app`, write HOST:PORT/app.
/// For -G, use `recv --cursor` (one receiver) or `work --group` (several). `netchan recv --help` lists the other options.
#[derive(Debug, Parser)]
#[command(name = "netchan", version, after_long_help = PROGRAM_HELP, max_term_width = help::MAX_WIDTH)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
    /// Log to stderr what happens; -vv adds the protocol, -vvv everything
    #[arg(short, long, global = true, help_heading = COMMON, action = ArgAction::Count, env = "NETCHAN_VERBOSE", conflicts_with = "quiet", display_order = 900)]
    pub(crate) verbose: u8,
    /// Report only errors, lost records and waits of over a minute on stderr
    #[arg(short, long, global = true, help_heading = COMMON, env = "NETCHAN_QUIET", display_order = 901)]
    pub(crate) quiet: bool,
    /// Log filter: LEVEL or MODULE=LEVEL, separated by commas, such as warn,netchan_store=debug
    ///
    /// Levels are off, error, warn, info, debug and trace. The filter overrides what -v logs.
    #[arg(long, global = true, help_heading = COMMON, value_name = "FILTER", env = "NETCHAN_LOG", display_order = 902, hide_short_help = true)]
    pub(crate) log: Option<String>,
    /// Colours on stderr
    #[arg(long, global = true, help_heading = COMMON, value_name = "WHEN", value_enum, env = "NETCHAN_COLOR", default_value_t = Color::Auto, display_order = 903, hide_short_help = true)]
    pub(crate) color: Color,
    /// Configuration file, or `none` [default: netchan/config.toml in the platform's configuration directory]
    #[arg(long, global = true, help_heading = COMMON, value_name = "FILE", env = "NETCHAN_CONFIG", display_order = 904, hide_short_help = true)]
    pub(crate) config: Option<PathBuf>,
}

/// When messages on stderr have colours.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Color {
    /// On a terminal, unless NO_COLOR is set
    Auto,
    /// Also in a file or a pipe
    Always,
    /// Never
    Never,
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Command {
    Send(Box<Send>),
    Recv(Box<Recv>),
    Get(Get),
    Copy(Copy),
    Bridge(Bridge),
    Load(Load),
    Work(Work),
    Call(Call),
    Serve(Box<Serve>),
    Ls(Ls),
    Info(Info),
    Seal(Seal),
    Rm(Rm),
    Members(Members),
    Find(Find),
    Retire(Retire),
    Cursor(Cursor),
    Create(Create),
    Set(Set),
    Truncate(Truncate),
    Token(Token),
    Verify(Verify),
    Repair(Repair),
    Restore(Restore),
    Top(Top),
    Demo(Demo),
    #[cfg(feature = "bench")]
    Bench(Bench),
    Doctor(Doctor),
    Config(Config),
    Examples(Examples),
    Completions(Completions),
    Man(Man),
}

impl Command {
    /// Returns true if the command may have its data directory open for long.
    pub(crate) fn is_lasting(&self) -> bool {
        use Command::*;
        matches!(self, Send(_) | Recv(_) | Copy(_) | Bridge(_) | Load(_) | Work(_) | Serve(_))
    }

    /// The limits that the command gives to channels.
    pub(crate) fn limits(&self) -> Option<&Limits> {
        match self {
            Command::Send(args) => Some(&args.keeping.limits),
            Command::Copy(args) => Some(&args.keeping.limits),
            Command::Serve(args) => Some(&args.keeping.limits),
            Command::Create(args) => Some(&args.keeping.limits),
            Command::Set(args) => Some(&args.limits),
            _ => None,
        }
    }

    /// Returns whether the command works although a variable or the configuration file is invalid.
    pub(crate) fn is_about_the_program(&self) -> bool {
        matches!(self, Command::Doctor(_) | Command::Examples(_) | Command::Completions(_) | Command::Man(_))
    }

    /// Returns whether the command reaches the channel through another command.
    pub(crate) fn has_via(&self) -> bool {
        match self {
            Command::Send(args) => args.via.is_some(),
            Command::Recv(args) => args.via.is_some(),
            Command::Get(args) => args.via.is_some(),
            _ => false,
        }
    }

    /// The channel or the node that the command names. `settings` replaces `@prod/my_log` by the address that it stands for.
    pub(crate) fn target(&mut self) -> Option<&mut String> {
        Some(match self {
            Command::Send(args) => &mut args.target,
            Command::Recv(args) => &mut args.target,
            Command::Get(args) => &mut args.target,
            // One of them can be a place.
            Command::Copy(args) => {
                if args.to.starts_with('@') {
                    &mut args.to
                } else {
                    &mut args.from
                }
            }
            Command::Bridge(args) => return args.channel(),
            Command::Load(args) => &mut args.target,
            Command::Work(args) => &mut args.target,
            Command::Call(args) => &mut args.target,
            Command::Ls(args) => &mut args.place,
            Command::Info(args) => &mut args.target,
            Command::Seal(args) => &mut args.target,
            Command::Rm(args) => &mut args.target,
            Command::Cursor(args) => args.what.target(),
            Command::Create(args) => &mut args.target,
            Command::Set(args) => &mut args.target,
            Command::Truncate(args) => &mut args.target,
            Command::Top(args) => &mut args.place,
            Command::Verify(args) => return args.targets.first_mut(),
            #[cfg(feature = "bench")]
            Command::Bench(args) => return args.connect.as_mut(),
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use clap::CommandFactory;
    use clap::error::ErrorKind;
    use netchan_formats::time::When;

    use super::options::delimiter;
    use super::recv::From;
    use super::units::{duration, size};
    use super::*;

    fn parse(line: &str) -> Result<Command, clap::Error> {
        Cli::try_parse_from(line.split(' ')).map(|cli| cli.command)
    }

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn what_contradicts_itself_is_refused() {
        for line in [
            "netchan",
            "netchan send",
            "netchan send x --resume",
            "netchan send x -0 --whole",
            "netchan send x -0 -d a",
            "netchan cursor set x c --from 3 --last 2",
            "netchan cursor reset x c --since 1h --last 2",
            "netchan cursor set x c --from 3 --since 1h",
            "netchan recv x --from newest",
            "netchan recv x --from -1",
            "netchan recv x --since soon",
            "netchan recv x --json -0",
            "netchan retire",
            "netchan retire x",
            "netchan retire x --cursor a --gone b",
            "netchan recv x --commit-every 1s",
            "netchan recv x --cursor a/b",
            "netchan cursor",
            "netchan cursor rm x",
            "netchan serve --stdio --listen 127.0.0.1:1",
            "netchan work x",
            "netchan work x --",
            "netchan work x wc",
            "netchan work x -j 0 -- wc",
            "netchan work x --by-key --in-turn -- wc",
            "netchan work x --group a/b -- wc",
            "netchan work x --timeout 0s -- wc",
            "netchan call x --whole -0",
            "netchan send x --rate 0",
            "netchan send x file --delete-key a",
            "netchan send x --if-keys-unchanged 7",
            "netchan get x",
            "netchan set x --keys all",
            "netchan -q -v ls",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }

    /// A value that the option takes.
    fn example(arg: &clap::Arg) -> String {
        if let Some(value) = arg.get_possible_values().first() {
            return value.get_name().to_owned();
        }
        let value = match arg.get_long() {
            Some("filter") => "key == 'a'",
            Some("from") => "earliest",
            Some("grant") => "read=a",
            Some("header") => "a=b",
            Some("if-keys-unchanged") => "07070707070707070707070707070707:0:0",
            Some("advertise" | "http" | "join" | "listen" | "metrics") => "a:1",
            Some(
                "since" | "until" | "event-time" | "wait" | "commit-every" | "merge" | "keep-age" | "delay",
            ) => "1s",
            Some("heartbeat" | "peer-timeout" | "expire-idle") => "20s",
            Some("max-peer-memory" | "max-window") => "1M",
            _ => "1",
        };
        value.to_owned()
    }

    /// clap does not ask for a required option if another one conflicts with that.
    #[test]
    fn an_option_that_needs_another_is_refused_without_it_or_gets_a_warning() {
        for (line, option, needed) in [
            ("netchan recv x", "epoch", "json"),
            ("netchan recv x", "files", "output"),
            ("netchan recv x", "on-failure", "exec"),
            ("netchan recv x", "commit-every", "cursor position"),
            ("netchan send x", "follow", "FILE"),
            ("netchan send x", "resume", "FILE"),
            ("netchan send x file", "from-start", "follow resume"),
            ("netchan send x file", "source", "follow resume"),
        ] {
            let line: Vec<&str> = line.split(' ').collect();
            let command = Cli::command();
            let command = command.find_subcommand(line[1]).unwrap();
            let given = |arg: &clap::Arg| {
                let long = arg.get_long()?;
                let value = arg.get_action().takes_values().then(|| format!("={}", example(arg)));
                Some((long.to_owned(), format!("--{long}{}", value.unwrap_or_default())))
            };
            let options: BTreeMap<String, String> = command.get_arguments().filter_map(given).collect();
            let others = options.iter().filter(|(long, _)| *long != option && !needed.contains(&***long));
            let warns = |other: &str| ineffective::is_beside(line[1], &option.replace('-', "_"), other);
            for (_, other) in others.filter(|(long, _)| !warns(long)) {
                let words = line.iter().copied().chain([&*options[option], other]);
                let error = Cli::try_parse_from(words).expect_err(&format!("{line:?} --{option} {other}"));
                let kinds = [ErrorKind::ArgumentConflict, ErrorKind::MissingRequiredArgument];
                assert!(kinds.contains(&error.kind()), "{line:?} --{option} {other}: {error}");
            }
        }
    }

    #[test]
    fn send_splits_its_input_at_newlines_by_default() {
        for (line, delimiter) in [
            ("netchan send x", Some(b"\n".to_vec())),
            ("netchan send x -0", Some(vec![0])),
            ("netchan send x --null", Some(vec![0])),
            (r"netchan send x -d \r\n", Some(b"\r\n".to_vec())),
            (r"netchan send x --delimiter \x00\\é", Some(vec![0, b'\\', 0xc3, 0xa9])),
            ("netchan send x file --whole", None),
        ] {
            let Ok(Command::Send(send)) = parse(line) else { panic!("{line}") };
            assert_eq!((!send.whole).then(|| send.cutting.bytes()), delimiter, "{line}");
        }
        for bad in ["", "\\", "\\q", "\\x", "\\x1", "\\x+1", "\\xzz"] {
            assert!(delimiter(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn recv_takes_a_start_and_a_number_of_records() {
        let start = |line: &str| match parse(line) {
            Ok(Command::Recv(recv)) => recv.start,
            other => panic!("{line}: {other:?}"),
        };
        assert_eq!(start("netchan recv x --from 7").from, Some(From::Offset(7)));
        assert_eq!(start("netchan recv x --from earliest").from, Some(From::Earliest));
        assert_eq!(start("netchan recv x --last 100").last, Some(100));
        assert_eq!(start("netchan recv x --from 7 --last 2").last, Some(2));
        for since in ["10m", "-10m"] {
            let found = start(&format!("netchan recv x --since {since}")).since;
            assert_eq!(found, Some(When::Ago(Duration::from_secs(600))), "{since}");
        }
    }

    #[test]
    fn sizes_and_ages_have_units() {
        assert_eq!(size("12"), Ok(12));
        assert_eq!(size("3K"), Ok(3072));
        assert_eq!(size("20GiB"), Ok(20 << 30));
        assert!(
            size("G").is_err() && size("1.5G").is_err() && size("99999999T").is_err() && size("1x").is_err()
        );
        assert_eq!(duration("7d"), Ok(Duration::from_secs(7 * 86_400)));
        assert!(duration("-7d").is_err());
        assert!(duration("0s").is_err() && duration("2026-01-01").is_err());
    }
}
