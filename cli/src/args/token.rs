//! The command line of `netchan token`.

use std::path::PathBuf;

use clap::Args;

const TOKEN_HELP: &str = "\
Examples:
  netchan token > token
  netchan token --file new.token   # creates the file, or adds a line to it";

/// Generate a token, the shared secret for authentication
///
/// Print it, or write it into a file for --token-file or --grant. Programs that connect need a token that the node accepts.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = TOKEN_HELP)]
pub(crate) struct Token {
    /// Write the token into FILE, which is created so that only you can read it; an existing one gets another
    /// line
    ///
    /// With two lines, a token can be replaced without a pause. See docs/access.md.
    #[arg(long, value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
}
