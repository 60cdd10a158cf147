//! `netchan members` and `find`: the nodes of a cluster, and which of them have a channel.

use std::pin::pin;
use std::time::Duration;

use anyhow::{Result, bail};
use netchan::{MemberInfo, MemberState, Node, Pattern};
use netchan_formats::time;
use tokio::time::sleep;

use super::channels::of_cluster;
use crate::args::{self, Cluster, Home};
use crate::connect::existing;
use crate::connect::members::{address, gone, holders, json, list, state};
use crate::exit::Exit;
use crate::open_nodes;
use crate::output::closed::{reader_gone, stdout};
use crate::stop::Stop;
use crate::terminal::status::Status;
use crate::terminal::stdout::print;
use crate::terminal::table::{Column, table};

/// How often `--watch` looks.
const WATCH_PAUSE: Duration = Duration::from_millis(500);

pub(crate) async fn members(args: args::Members, status: Status) -> Result<Exit> {
    let node = start(&args.home, &args.cluster).await?;
    let show = |members: &[MemberInfo]| match args.json {
        true => members.iter().map(|member| json(member).to_string()).collect(),
        false => member_table(members),
    };
    let mut known = list(&node, &args.cluster, None).await?;
    if !args.watch {
        return print(&show(&known));
    }
    // Whoever sees the first lines may stop the command at once.
    let mut stop = Stop::listen()?;
    print(&show(&known))?;
    let mut reader_gone = pin!(reader_gone(Some(stdout()?))?);
    loop {
        tokio::select! {
            () = sleep(WATCH_PAUSE) => {}
            exit = stop.wait() => return Ok(exit),
            () = &mut reader_gone => return Ok(Exit::Done),
        }
        match list(&node, &args.cluster, None).await {
            Ok(members) => {
                let is_news = |member: &&MemberInfo| known.iter().all(|before| !is_same(before, member));
                let news: Vec<_> = members.iter().filter(is_news).cloned().collect();
                // Without the titles, which were printed before.
                print(&show(&news).split_off(usize::from(!args.json && !news.is_empty())))?;
                known = members;
            }
            Err(error) => status.warn(format_args!("{error:#}")),
        }
    }
}

/// The replying node counts its time anew in each reply.
fn is_same(before: &MemberInfo, after: &MemberInfo) -> bool {
    before.node == after.node && before.state == after.state && before.addresses == after.addresses
}

pub(crate) async fn find(args: args::Find, status: Status) -> Result<Exit> {
    let node = start(&args.home, &args.cluster).await?;
    let name = args.name.as_str();
    if Pattern::is_meant(name) {
        return find_matching(&node, &args, status).await;
    }
    let found = holders(&node, &args.cluster, name).await?;
    if found.is_empty() {
        let gone = gone(&list(&node, &args.cluster, None).await.unwrap_or_default()).join(", ");
        let unasked = if gone.is_empty() { gone } else { format!("; it may be on one that is gone: {gone}") };
        bail!("no node of the cluster has a channel {name}{unasked}");
    }
    let line = |member: &MemberInfo| match (args.json, address(member)) {
        (true, _) => json(member).to_string(),
        (false, Some(address)) => format!("{address}/{name}"),
        (false, None) => name.to_owned(),
    };
    print(&found.iter().map(line).collect::<Vec<_>>())
}

async fn find_matching(node: &Node, args: &args::Find, status: Status) -> Result<Exit> {
    let (found, exit) = of_cluster(node, &args.cluster, args.name.as_str(), status).await?;
    let lines = found.into_iter().map(|(member, target, info)| {
        let mut object = json(&member);
        object["channel"] = info.name.as_str().into();
        if args.json { object.to_string() } else { target }
    });
    print(&lines.collect::<Vec<_>>()).and(exit)
}

async fn start(home: &Home, cluster: &Cluster) -> Result<Node> {
    Ok(open_nodes::start(existing::finder(home, cluster)?).await?)
}

fn member_table(members: &[MemberInfo]) -> Vec<String> {
    let columns = [
        Column::left("NAME", 12),
        Column::left("STATE", 6),
        Column::left("SINCE", 20),
        Column::left("ADDRESS", 21),
        Column::left("NODE", 0),
    ];
    let row = |member: &MemberInfo| {
        [
            if member.name.is_empty() { "-".to_owned() } else { member.name.clone() },
            state(member.state).to_owned(),
            match member.state {
                MemberState::Replies => "-".to_owned(),
                _ => time::rfc3339(member.since),
            },
            address(member).unwrap_or_else(|| "-".to_owned()),
            member.node.to_string(),
        ]
    };
    table(columns, &members.iter().map(row).collect::<Vec<_>>())
}
