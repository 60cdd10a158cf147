//! The command lines of `netchan cursor`.

use clap::builder::Resettable;
use clap::{Arg, Args, Subcommand};

use super::options::Home;
use super::recv::Start;

const CURSOR_HELP: &str = "\
Examples:
  netchan cursor ls
  netchan cursor ls build7:4747/app --json | jq .behind
  netchan cursor reset app worker --since 1h
  netchan cursor reset @prod/app worker --last 100
  netchan cursor set 'logs/*' worker --from earliest
  netchan cursor set app fresh --from latest
  netchan cursor show app worker
  netchan cursor show app worker --json | jq .offset
  netchan cursor rm app worker";

/// Manage cursors (saved read positions, like Kafka's consumer-group offsets)
///
/// The node that holds a channel stores its cursors, so a receiver can continue on another machine. `netchan recv CHANNEL --cursor
/// CURSOR` continues at the cursor and commits its progress. One receiver has a cursor at a time: the last one that took it.
///
/// `recv` of a pattern may add a placeholder such as logs/_. It records that the cursor was used, so that channels which are created later
/// are read from their first record. Delete it only with the other cursors of its name.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = CURSOR_HELP)]
pub(crate) struct Cursor {
    #[command(subcommand)]
    pub(crate) what: What,
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum What {
    Ls(CursorLs),
    Show(CursorShow),
    Set(CursorSet),
    Reset(CursorReset),
    Rm(CursorRm),
}

impl Cursor {
    pub(crate) fn only_reads(&self) -> bool {
        matches!(self.what, What::Ls(_) | What::Show(_))
    }
}

impl What {
    /// The channel or the node that the command names.
    pub(crate) fn target(&mut self) -> &mut String {
        match self {
            What::Ls(args) => &mut args.place,
            What::Show(args) => &mut args.of.target,
            What::Set(args) => &mut args.of.target,
            What::Reset(args) => &mut args.of.target,
            What::Rm(args) => &mut args.of.target,
        }
    }
}

/// A cursor of a channel, or those of this name in several channels.
#[derive(Clone, Debug, Args)]
pub(crate) struct Of {
    /// Channel: NAME, HOST:PORT/NAME or @PLACE/NAME; a PATTERN such as 'logs/*' for several
    #[arg(value_name = "CHANNEL")]
    pub(crate) target: String,
    /// Name of the cursor: 1 to 64 letters, digits and . _ -
    pub(crate) cursor: String,
    #[command(flatten)]
    pub(crate) home: Home,
}

/// List cursors, and how many records each is behind
#[derive(Clone, Debug, Args)]
pub(crate) struct CursorLs {
    /// NAME, PATTERN, HOST:PORT, HOST:PORT/NAME or HOST:PORT/PATTERN [default: all channels of this machine]
    #[arg(value_name = "CHANNEL", default_value = "", hide_default_value = true)]
    pub(crate) place: String,
    /// Print a JSON object for each cursor
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) home: Home,
}

/// Show a cursor's details
#[derive(Clone, Debug, Args)]
pub(crate) struct CursorShow {
    /// Print a JSON object
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) of: Of,
}

/// Move a cursor, forward or back; create it if it does not exist
#[derive(Clone, Debug, Args)]
#[command(mut_args = of_a_cursor)]
pub(crate) struct CursorSet {
    #[command(flatten)]
    pub(crate) start: Start,
    /// Print a JSON object
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) of: Of,
}

/// Move a cursor that exists, like `set`
///
/// A receiver that uses the cursor continues from the new position.
#[derive(Clone, Debug, Args)]
#[command(mut_args = of_a_cursor)]
pub(crate) struct CursorReset {
    #[command(flatten)]
    pub(crate) start: Start,
    /// Print a JSON object
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) of: Of,
}

/// A cursor has no default start, and `recv` has options that select records.
fn of_a_cursor(arg: Arg) -> Arg {
    match arg.get_id().as_str() {
        "from" => {
            let help = arg.get_long_help().map(ToString::to_string).unwrap_or_default();
            arg.help("Start at `earliest`, `latest` or an offset").long_help(help.replace(" (default)", ""))
        }
        "last" => arg.long_help(Resettable::Reset),
        _ => arg,
    }
}

/// Delete a cursor
#[derive(Clone, Debug, Args)]
pub(crate) struct CursorRm {
    #[command(flatten)]
    pub(crate) of: Of,
}
