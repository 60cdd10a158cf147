//! Refuses names that are rather addresses: without their port, or without the `@` of a place.
//!
//! `HOST/NAME` and `PLACE/NAME` name a channel of this machine only if it has channels below `HOST/` or `PLACE/`.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use anyhow::{Result, bail};
use netchan::{DEFAULT_PORT, host_without_port, missing_port};

use crate::args::{Command, Home};
use crate::open_nodes;
use crate::settings::file::Config;

/// How long the node that lists the channels may take to release the data directory.
const SHUTDOWN: Duration = Duration::from_secs(2);

/// Checks the target of a command that creates a channel, waits for one, or lists them. Other commands fail for a missing
/// channel anyway.
///
/// # Errors
/// The target is an address that lacks something; the message says what to type.
pub(crate) async fn check(command: &Command, config: &Config) -> Result<()> {
    match command {
        Command::Send(args) if args.via.is_none() => check_target(&args.target, &args.home, config).await,
        Command::Recv(args) if args.via.is_none() => check_target(&args.target, &args.home, config).await,
        Command::Copy(args) => {
            check_target(&args.from, &args.home, config).await?;
            check_target(&args.to, &args.home, config).await
        }
        Command::Bridge(args) => match args.clone().channel() {
            Some(channel) => check_target(channel, &args.home, config).await,
            None => Ok(()),
        },
        Command::Load(args) => check_target(&args.target, &args.home, config).await,
        Command::Work(args) => check_target(&args.target, &args.home, config).await,
        Command::Call(args) => check_target(&args.target, &args.home, config).await,
        Command::Create(args) => check_target(&args.target, &args.home, config).await,
        Command::Ls(args) => check_target(&args.place, &args.home, config).await,
        Command::Top(args) => check_target(&args.place, &args.home, config).await,
        _ => Ok(()),
    }
}

async fn check_target(target: &str, home: &Home, config: &Config) -> Result<()> {
    if target.parse::<Ipv4Addr>().is_ok() && !has_channels(home, target).await? {
        bail!(
            "{target:?} is an address: write {target}:{DEFAULT_PORT} for the node there, {target}:{DEFAULT_PORT}/NAME for one of its \
             channels, or ./{target} for a channel of this machine"
        );
    }
    let Some((first, name)) = target.split_once('/') else { return Ok(()) };
    let is_place = config.places.contains_key(first);
    let with_colon =
        first.rsplit_once('.').and_then(|(host, port)| format!("{host}:{port}").parse::<SocketAddrV4>().ok());
    let may_be_address = is_place || with_colon.is_some() || host_without_port(target).is_some();
    if !may_be_address || has_channels(home, &format!("{first}/")).await? {
        return Ok(());
    }
    if is_place {
        bail!(
            "{target:?} has no @, and this machine has no channels below {first}/: write @{target} for the place {first} of the \
             configuration file, or ./{target} for a channel of this machine"
        );
    }
    if let Some(address) = with_colon {
        bail!(
            "{target:?} has a dot before the port: write {address}/{name}, or ./{target} for a channel of this machine"
        );
    }
    Err(missing_port(target).into())
}

async fn has_channels(home: &Home, prefix: &str) -> Result<bool> {
    if !home.data_dir()?.exists() {
        return Ok(false);
    }
    let node = open_nodes::start(home.here(true)?).await?;
    let channels = node.channel_entries(format!("./{prefix}")).await;
    node.shutdown(SHUTDOWN).await?;
    Ok(!channels?.is_empty())
}
