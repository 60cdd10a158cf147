//! The command line of `netchan serve`.

use std::path::{Path, PathBuf};

use clap::{Arg, Args};
use netchan::{InvalidPattern, InvalidPermissions, Pattern, Permissions};

use super::options::{Cluster, Home, Keeping, Listen, UNLESS_NODE, joins};

/// Heading of the options for channels that others create.
const DEFAULTS: &str = "Settings of new channels, unless those who create them choose others";

const SERVE_HELP: &str = "\
Examples:
  netchan serve
  netchan serve --listen 0.0.0.0:4747 --token-file token --grant read,cursors=readers.token
  netchan serve --token-file token --grant publish,create='logs/**'=senders.token
  netchan serve --listen 0.0.0.0:4747 --token-file token --require-tls   # refuses peers without TLS
  netchan serve --listen 0.0.0.0:4747 --tls-ca ca.pem --tls-cert build7.pem --tls-key build7.key
  netchan serve --metrics 127.0.0.1:9747      # for Prometheus: http://127.0.0.1:9747/metrics
  netchan serve --listen 0.0.0.0:4747 --join build7:4747 --token s3cret
  netchan serve --lan --token-file token      # joins the nodes of the local network
  NETCHAN_TOKEN=s3cret netchan serve --listen 0.0.0.0:4747
  netchan serve --data-dir data --listen 0.0.0.0:4747 --token s3cret
  netchan serve --listen [::]:4747 --insecure      # whoever reaches the port can read and write
  netchan serve --keep-size 20G --durability os --when-full block   # for new channels
  netchan serve --peer-timeout 10s            # notices sooner that a machine has vanished
  netchan serve -v --log info,netchan_store=debug --color never
  netchan recv app --last 10 --via 'ssh build7 netchan serve --stdio'";

/// Run a node that serves this machine's channels over the network
///
/// Other machines can connect only with --listen and an address that they can reach, such as 0.0.0.0:4747. Programs on
/// this machine need no such node. SIGHUP reads the files with tokens again.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = SERVE_HELP, mut_arg("join", joins), mut_args = without_other_default)]
pub(crate) struct Serve {
    #[command(flatten)]
    pub(crate) listen: Listen,
    /// Accept another token, with these rights only, as in read=FILE or read='logs/**'=FILE
    ///
    /// FILE holds the token. RIGHTS: all, or read,publish,create,change,seal,delete,truncate,cursors,status (`top` needs read,status). With
    /// a PATTERN they hold for the channels that match, and the holder sees no others. The option can be repeated, also for the same FILE; in
    /// the variable `;` separates the values. The token of --token-file has all rights.
    #[arg(long, value_name = "RIGHTS[=PATTERN]=FILE", env = "NETCHAN_GRANT", value_parser = grant, value_delimiter = ';')]
    pub(crate) grant: Vec<Grant>,
    /// Serve one peer over stdin and stdout, for --via
    ///
    /// `netchan recv app --via 'ssh build7 netchan serve --stdio'` starts it on another machine. No port is opened. No token is needed,
    /// because a user who can start the command can read the data directory anyway.
    #[arg(long, conflicts_with_all = ["listen", "insecure", "metrics", "grant", "join", "lan"])]
    pub(crate) stdio: bool,
    #[command(flatten, next_help_heading = DEFAULTS)]
    pub(crate) keeping: Keeping,
    #[command(flatten)]
    pub(crate) cluster: Cluster,
    #[command(flatten)]
    pub(crate) home: Home,
}

/// The node's settings are the defaults of others, and have none but the program's.
fn without_other_default(arg: Arg) -> Arg {
    match arg.get_help().map(ToString::to_string) {
        Some(help) if help.contains(UNLESS_NODE) => arg.help(help.replace(UNLESS_NODE, "")),
        _ => arg,
    }
}

/// Tokens in a file, and their rights.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Grant {
    pub(crate) may: Permissions,
    /// The channels for which the rights hold. `None`: all.
    pub(crate) channels: Option<Pattern>,
    pub(crate) file: PathBuf,
}

/// `RIGHTS=FILE` or `RIGHTS=PATTERN=FILE`.
fn grant(text: &str) -> Result<Grant, String> {
    match grant_parts(text, |file| Path::new(file).exists()) {
        Some((rights, channels, file)) if !file.is_empty() => {
            let may = rights.parse().map_err(|error: InvalidPermissions| error.to_string())?;
            let channels = channels.map(str::parse).transpose();
            let channels = channels.map_err(|error: InvalidPattern| format!("invalid pattern: {error}"))?;
            Ok(Grant { may, channels, file: file.into() })
        }
        _ => Err("expected RIGHTS=FILE or RIGHTS=PATTERN=FILE, such as read,cursors=readers.token".into()),
    }
}

/// The rights, the pattern and the file. A file's name may contain `=` if there `is` such a file, as in earlier versions.
pub(crate) fn grant_parts(text: &str, is: impl Fn(&str) -> bool) -> Option<(&str, Option<&str>, &str)> {
    let (rights, rest) = text.split_once('=')?;
    match rest.rsplit_once('=') {
        Some((pattern, file)) if !is(rest) => Some((rights, Some(pattern), file)),
        _ => Some((rights, None, rest)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_has_a_pattern_or_not() {
        for (text, parts) in [
            ("read=a.token", Some(("read", None, "a.token"))),
            ("read,seal=logs/**=a.token", Some(("read,seal", Some("logs/**"), "a.token"))),
            ("read=day=1/*=a.token", Some(("read", Some("day=1/*"), "a.token"))),
            ("read=there=1.token", Some(("read", None, "there=1.token"))),
            ("read", None),
        ] {
            assert_eq!(grant_parts(text, |file| file == "there=1.token"), parts, "{text}");
        }
        let found = grant("read=logs/*=a.token").unwrap();
        assert_eq!((found.may, found.channels.unwrap().as_str()), (Permissions::READ, "logs/*"));
        for (bad, why) in
            [("read=", "RIGHTS=FILE"), ("see=a", "see"), ("read=a**=f", "column 2"), ("read==f", "empty")]
        {
            let error = grant(bad).unwrap_err();
            assert!(error.contains(why), "{bad}: {error}");
        }
    }
}
