//! The command line of `netchan serve`.

use clap::{Arg, Args};

use super::options::{Cluster, Home, Keeping, Listen, UNLESS_NODE, joins};
use super::{Bucket, Http};

/// Heading of the options for channels that others create.
const DEFAULTS: &str =
    "Defaults of new channels, which the data directory keeps for later runs and other commands";

const SERVE_HELP: &str = "\
Examples:
  netchan serve
  netchan serve --listen 0.0.0.0:4747 --token-file token --grant read,cursors=readers.token
  netchan serve --token-file token --grant publish,create='logs/**'=senders.token
  netchan serve --listen 0.0.0.0:4747 --token-file token --require-tls   # refuses peers without TLS
  netchan serve --listen 0.0.0.0:4747 --tls-ca ca.pem --tls-cert build7.pem --tls-key build7.key
  netchan serve --http 127.0.0.1:4437         # for browsers and curl
  netchan serve --http 127.0.0.1:4437 --http-origin http://localhost:5173 --http-long-poll 5s
  netchan serve --http 127.0.0.1:4437 --token-file token --http-public 'scores/**'
  netchan serve --http 127.0.0.1:4437 --http-jwt-file jwt.key --http-connections 500
  netchan serve --http 0.0.0.0:4437 --token-file token --http-cert build7.pem --http-key build7.key
  netchan serve --metrics 127.0.0.1:9747      # for Prometheus: http://127.0.0.1:9747/metrics
  netchan serve --listen 0.0.0.0:4747 --join build7:4747 --name web1 --token s3cret
  netchan serve --listen 0.0.0.0:9000 --advertise build7:4747 --token-file token  # in a container
  netchan serve --lan --token-file token      # joins the nodes of the local network
  NETCHAN_TOKEN=s3cret netchan serve --listen 0.0.0.0:4747
  netchan serve --data-dir data --listen 0.0.0.0:4747 --token s3cret
  netchan serve --listen [::]:4747 --insecure      # whoever reaches the port can read and write
  netchan serve --keep-size 20G --durability os --when-full block   # for new channels
  netchan serve --reset-defaults --keep-age 7d   # and no defaults of earlier runs
  netchan serve --bucket file://$PWD/backup --bucket-interval 10s --local-size 20G
  netchan serve --bucket file://$PWD/backup --bucket-history 24h
  netchan serve --bucket file://$PWD/shared --bucket-mode safe --takeover-after 10s
  netchan serve --min-free-percent 1          # fills more of a small disk
  netchan serve --peer-timeout 10s            # notices sooner that a machine has vanished
  netchan serve --max-connections 20000 --max-per-address 100 --max-handshakes 1000
  netchan serve --max-peer-memory 256M --max-disk-jobs 32   # for many busy receivers
  netchan serve --max-cursors 4000000
  sleep 60 | netchan serve --supervised       # ends with the other program
  netchan serve -v --log info,netchan_store=debug --color never
  netchan recv app --last 10 --via 'ssh build7 netchan serve --stdio'";

/// Run a node that serves this machine's channels over the network
///
/// Other machines can connect only with --listen and an address that they can reach, such as 0.0.0.0:4747. Programs on
/// this machine need no such node. Without a token, it serves only this user and root.
///
/// To back a node up while it runs, use --bucket; `netchan restore` brings it back. A stop uploads the rest, and has exit code 1 if that
/// fails. Or stop all programs that use the data directory, and copy that.
///
/// Limits of size hold for each channel. To protect the disk as a whole, use --keep-free or --when-full trim-oldest.
///
/// While serve is down, a running `send` takes its place until it is back, by default on 127.0.0.1:4747 for this user alone. To have the token and the grants
/// hold then too, put them into the configuration file (`netchan config --example`).
///
/// To end a grant, remove it from the configuration file, or delete its file. The node notices changed grants, tokens and certificates by itself, and at once
/// at SIGHUP. Commands that connect with the old token end, unless their file has a new one.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = SERVE_HELP, mut_arg("join", joins), mut_args = without_other_default)]
#[command(mut_arg("keys", |keys| keys.hide_short_help(true)))]
pub(crate) struct Serve {
    #[command(flatten)]
    pub(crate) http: Http,
    #[command(flatten)]
    pub(crate) listen: Listen,
    /// Serve one peer over stdin and stdout, for --via
    ///
    /// `netchan recv app --via 'ssh build7 netchan serve --stdio'` starts it on another machine. No port is opened. No token is needed,
    /// because a user who can start the command can read the data directory anyway.
    #[arg(long, conflicts_with_all = ["listen", "advertise", "insecure", "metrics", "http", "grant", "join", "lan"])]
    pub(crate) stdio: bool,
    /// Run as the child of a program: print a line of JSON once started, and stop when stdin ends
    ///
    /// The field `address` is the one that the node listens on, or null. With a pipe as stdin, the node ends with its parent, even if that is killed.
    #[arg(long, conflicts_with = "stdio", hide_short_help = true)]
    pub(crate) supervised: bool,
    #[command(flatten, next_help_heading = DEFAULTS)]
    pub(crate) keeping: Keeping,
    /// Forget the defaults of earlier runs
    ///
    /// Without this, a default that is not given again stays. See docs/storage.md.
    #[arg(long, help_heading = DEFAULTS, hide_short_help = true)]
    pub(crate) reset_defaults: bool,
    #[command(flatten)]
    pub(crate) bucket: Bucket,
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
