//! `netchan retire`: waits until this machine's records are collected, or has collectors forget a node that has vanished.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use netchan::{ErrorKind, Holder, Node, NodeId};
use tokio::time::{Instant, sleep};

use crate::args;
use crate::connect::{existing, holder, members};
use crate::exit::Exit;
use crate::open_nodes;
use crate::stop::Stop;
use crate::terminal::status::Status;

/// The pause between two looks at the program that has the data directory open.
const PAUSE: Duration = Duration::from_millis(100);
/// How long the node may take to close its connections at the end.
const SHUTDOWN: Duration = Duration::from_secs(2);
/// The digits of an id that messages show.
const SHORT_ID: usize = 8;

pub(crate) async fn run(args: args::Retire, status: Status) -> Result<Exit> {
    if let Some(dir) = existing::missing_dir(&args.home)?.filter(|_| args.gone.is_none()) {
        bail!("there is no data directory {}; --data-dir names another one", dir.display());
    }
    let mut stop = Stop::listen()?;
    let node = open_nodes::start(existing::finder(&args.home, &args.cluster)?).await?;
    let retiring = async {
        match (&args.pattern, &args.gone) {
            (Some(pattern), _) => {
                drain(&node, pattern, &args, status).await.context("this node has not retired")
            }
            (None, gone) => forget(&node, gone.as_deref().unwrap_or_default(), &args, status).await,
        }
    };
    let exit = tokio::select! {
        retired = retiring => retired.map(|()| Exit::Done)?,
        exit = stop.wait() => exit,
    };
    node.shutdown(SHUTDOWN).await?;
    Ok(exit)
}

async fn drain(node: &Node, pattern: &str, args: &args::Retire, status: Status) -> Result<()> {
    let (dir, began) = (args.home.data_dir()?, Instant::now());
    // Such a sender writes to the log itself, so it is not among the connected ones.
    while let holder::Holder::Some(Some(program)) = holder::holder(&dir)
        && program.name == "netchan send"
    {
        if began.elapsed() >= args.wait {
            bail!("{program} is still running; stop it first, and leave the channels to `netchan serve`");
        }
        sleep(PAUSE).await;
    }
    match node.retire(pattern, &args.cursors, args.wait.saturating_sub(began.elapsed())).await {
        Err(error) if error.kind() == ErrorKind::TimedOut && node.is_holder() => {
            bail!(
                "{error}. No `netchan serve` runs here, so no collector can read it; start that, or push the channel with this cursor"
            )
        }
        retired => retired?,
    }
    status.say(format_args!("all of {pattern} is collected, so this node can end"));
    Ok(())
}

async fn forget(node: &Node, name: &str, args: &args::Retire, status: Status) -> Result<()> {
    let mut named = members::list(node, &args.cluster, None).await?;
    named.retain(|member| {
        member.name == name || (name.len() >= SHORT_ID && member.node.to_string().starts_with(name))
    });
    // A new machine may have taken the name.
    let stopped: Vec<_> =
        named.iter().filter(|member| !member.state.is_running() && !member.node.is_temporary()).collect();
    let gone = match (&stopped[..], name.parse::<NodeId>()) {
        ([member], _) => Holder::new(member.node, &member.name),
        ([], _) if named.iter().any(|member| member.state.is_running()) => {
            bail!(
                "{name} is running, as far as the cluster knows; if it has just vanished, try again in ten seconds"
            )
        }
        ([], Ok(id)) => Holder::new(id, ""),
        ([], Err(_)) if !named.is_empty() => {
            bail!("{name} had no channels of its own; give the node that collectors name")
        }
        ([], Err(_)) => bail!("the cluster lists no node {name}; give its whole id, which collectors print"),
        (several, _) => {
            let ids: Vec<_> = several.iter().map(|member| member.node.to_string()).collect();
            bail!(
                "several nodes that have stopped are called {name}; give one of their ids: {}",
                ids.join(", ")
            )
        }
    };
    node.retire_gone(gone.node()).await?;
    status.tell(format_args!("collectors will forget {gone}; its records that they have not read are lost"));
    Ok(())
}
