//! Checks that this machine's node and others answer, accept the token, and have the same time.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use netchan::unless_silent;
use netchan::{BucketStatus, ErrorKind, MemberInfo, MemberState, Node, NodeStatus};
use netchan_formats::time;
use netchan_proto::limits::{DISK_STALL, PEER_TIMEOUT};
use netchan_store::ClusterFile;

use super::{Finding, bucket, disk, queues, tables};
use crate::args::{self, Home};
use crate::connect::holder::{Holder, Program};
use crate::connect::via::CommandSocket;
use crate::settings::Settled;

/// Time for an answer.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Clocks that differ by more than this, beyond the time of the request, are reported.
const MAX_CLOCK_DIFFERENCE: Duration = Duration::from_secs(1);

/// The running node of this machine.
#[derive(Clone, Debug)]
pub(crate) struct LocalNode {
    pub(crate) program: Option<Program>,
}

/// Checks that the program which uses the data directory answers.
pub(crate) async fn check_local(
    home: &Home,
    dir: &Path,
    holder: Holder,
    all: &mut Vec<Finding>,
) -> Option<LocalNode> {
    let Holder::Some(program) = holder else {
        all.extend(bucket::check_unused(dir));
        return None;
    };
    let name = program.as_ref().map_or_else(|| "a program".to_owned(), ToString::to_string);
    let asked = async {
        // The node needs no token from programs that can open its directory.
        let home = Home { token: None, token_file: None, ..home.clone() };
        let node = home.here(true)?.guest(true).start().await?;
        // It may be in no cluster, or older than clusters.
        let members = node.list_members("").await.unwrap_or_default();
        Ok((ask(node, "").await?, members))
    };
    match unless_silent(Some(LOCAL_TIMEOUT), asked).await {
        Some(Ok((answer, members))) => {
            let what = format!("{name} serves {} and answers in {:.1?}", dir.display(), answer.took);
            all.push(Finding::ok("node", what));
            all.extend(check_members(&members));
            all.extend(check_stall("this node", &answer.status));
            all.extend(tables::check("this node", &answer.status.counters));
            all.extend(answer.queues);
            let used = answer.bucket.map(|status| bucket::check("this node", &status));
            all.extend(used.or_else(|| bucket::check_unused(dir)));
            Some(LocalNode { program })
        }
        other => {
            let why = other.map_or_else(
                || format!("no answer within {LOCAL_TIMEOUT:?}"),
                |answer| error_text(answer.map(|(answer, _)| answer)),
            );
            let what = format!("{name} uses {} but does not answer ({why})", dir.display());
            all.push(Finding::problem("node", what, "stop it, or choose another --data-dir"));
            None
        }
    }
}

/// Reports the nodes with the same id that this machine's node has noticed, and a change of the id that was interrupted.
pub(crate) fn check_id(dir: &Path, holder: &Holder) -> Option<Finding> {
    if std::fs::read(dir.join("node")).is_ok_and(|node| node == b"NCRENEW1") {
        return Some(Finding::problem(
            "id",
            "the data directory has not got all its new ids",
            "run `netchan repair --new-id` to its end",
        ));
    }
    let clones = Some(ClusterFile::Clones.read(dir))
        .filter(|text| !text.is_empty())?
        .lines()
        .collect::<Vec<_>>()
        .join(", ");
    let help = "the data directory was copied; stop the copy, and run `netchan repair --new-id` there";
    Some(match holder {
        Holder::Some(_) => Finding::problem("id", format!("this node has the same id as {clones}"), help),
        _ => Finding::warning("id", format!("when this node last ran, it had the same id as {clones}"), help),
    })
}

/// Reports a write or sync that does not return.
fn check_stall(node: &str, status: &NodeStatus) -> Option<Finding> {
    Some(disk::stalled(node, disk_stall(status)?))
}

fn disk_stall(status: &NodeStatus) -> Option<Duration> {
    status.counters.disk_wait().map(Duration::from_nanos).filter(|wait| *wait >= DISK_STALL)
}

/// Whether datagrams pass between this machine's node and the other members.
fn check_members(members: &[MemberInfo]) -> Option<Finding> {
    let others = members.iter().filter(|member| member.state == MemberState::Alive);
    let address = |member: &MemberInfo| member.addresses.first().map(ToString::to_string).unwrap_or_default();
    let carried: Vec<String> = others.clone().filter(|member| member.is_carried).map(address).collect();
    let count = others.count();
    match &carried[..] {
        _ if count == 0 => None,
        [] => Some(Finding::ok("cluster", format!("{count} other members, reached by datagrams"))),
        carried => Some(Finding::problem(
            "cluster",
            format!("no datagrams pass to or from {}: connections carry them", carried.join(", ")),
            "open the node's port for UDP too",
        )),
    }
}

fn error_text(answer: Result<Answer>) -> String {
    answer.map_or_else(|error| format!("{error:#}"), |_| String::new())
}

/// Another node to check.
#[derive(Debug)]
pub(crate) struct RemoteNode {
    /// The name on the command line or in the configuration file.
    name: String,
    connection: Connection,
}

#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "there is one for each node that is examined")]
enum Connection {
    Address(String, Home),
    Command(String),
}

/// The nodes on the command line, or all places of the configuration file.
pub(crate) fn remote(args: &args::Doctor, settled: &Settled, all: &mut Vec<Finding>) -> Vec<RemoteNode> {
    let names: Vec<String> = match &args.nodes[..] {
        [] => settled.config.places.keys().map(|name| format!("@{name}")).collect(),
        nodes => nodes.to_vec(),
    };
    let mut nodes = Vec::new();
    for name in names {
        let place = match settled.config.place(&name) {
            Ok(place) => place.map(|named| named.place),
            Err(error) => {
                all.push(Finding::problem("place", format!("{error:#}"), "use one of these, or HOST:PORT"));
                continue;
            }
        };
        let connection = match place {
            None if name.contains(':') => Connection::Address(name.clone(), args.home.clone()),
            None => {
                all.push(Finding::problem(
                    "place",
                    format!("{name} is not a node"),
                    "use HOST:PORT or @PLACE",
                ));
                continue;
            }
            Some(place) => match (&place.address, &place.via) {
                (_, Some(via)) => Connection::Command(via.clone()),
                (address, None) => {
                    let text = |key: &str| place.value(key);
                    let mut home = args.home.clone();
                    if let Some(token) = text("token") {
                        (home.token, home.token_file) = (Some(token.to_string_lossy().into_owned()), None);
                    } else if let Some(file) = text("token_file") {
                        (home.token, home.token_file) = (None, Some(file.into()));
                    }
                    Connection::Address(address.clone().unwrap_or_default(), home)
                }
            },
        };
        nodes.push(RemoteNode { name, connection });
    }
    nodes
}

impl RemoteNode {
    fn address(&self) -> &str {
        match &self.connection {
            Connection::Address(address, _) => address,
            Connection::Command(_) => "",
        }
    }

    pub(crate) async fn check(self, all: &mut Vec<Finding>) {
        let asked = async {
            match &self.connection {
                Connection::Address(address, home) => ask(home.away()?.start().await?, address).await,
                Connection::Command(command) => {
                    let socket = CommandSocket::open(command.clone())?;
                    ask(socket.node().await?, "").await
                }
            }
        };
        let name = match &self.connection {
            Connection::Address(address, _) if *address != self.name => format!("{} ({address})", self.name),
            Connection::Address(..) => self.name.clone(),
            Connection::Command(command) => format!("{} (via {command})", self.name),
        };
        let answer = unless_silent(None, asked).await;
        let bucket = answer.iter().flatten().find_map(|answer| answer.bucket.as_ref());
        let bucket = bucket.map(|status| bucket::check(&name, status));
        let tables: Vec<_> = answer
            .iter()
            .flatten()
            .flat_map(|answer| tables::check(&name, &answer.status.counters))
            .collect();
        let stall = answer.iter().flatten().find_map(|answer| check_stall(&name, &answer.status));
        let queues: Vec<_> = answer.iter().flatten().flat_map(|answer| answer.queues.clone()).collect();
        all.push(self.judge(&name, answer));
        all.extend(stall);
        all.extend(bucket);
        all.extend(tables);
        all.extend(queues);
    }

    fn judge(&self, name: &str, answer: Option<Result<Answer>>) -> Finding {
        match answer {
            None => {
                let help = "check the address, and firewalls on the way";
                Finding::problem("place", format!("{name}: no answer within {PEER_TIMEOUT:?}"), help)
            }
            Some(Err(error)) => {
                let kind = error.downcast_ref::<netchan::Error>().map(netchan::Error::kind);
                if kind == Some(ErrorKind::Permission) {
                    return Finding::ok(
                        "place",
                        format!("{name} accepts the token, which lacks the right `status` to see more"),
                    );
                }
                let help = match (&self.connection, kind) {
                    (Connection::Command(_), _) => {
                        "run the command by hand: it must start `netchan serve --stdio` on the other machine"
                    }
                    (_, Some(ErrorKind::Auth)) => {
                        "use the token of that node (--token-file, or token_file of the place)"
                    }
                    (_, Some(ErrorKind::Unreachable)) => {
                        "check that `netchan serve` runs there, with a --listen address that this machine can reach"
                    }
                    _ => "check the log of that node",
                };
                let why = match error.downcast_ref::<netchan::Error>() {
                    Some(error) => error.clone().without("this machine").without(self.address()).to_string(),
                    None => format!("{error:#}"),
                };
                Finding::problem("place", format!("{name}: {why}"), help)
            }
            Some(Ok(answer)) => answer.finding(name),
        }
    }
}

struct Answer {
    status: NodeStatus,
    bucket: Option<BucketStatus>,
    queues: Vec<Finding>,
    /// How far the node's clock is ahead of this machine's, in nanoseconds.
    ahead: i128,
    /// Duration of the request.
    took: Duration,
}

async fn ask(node: Node, address: &str) -> Result<Answer> {
    // Only the second request is timed: the first one connects.
    node.status(address).await?;
    let (began, before) = (Instant::now(), time::now());
    let status = node.status(address).await.context("it answered only once")?;
    let took = began.elapsed();
    let middle = i128::from(before.0) + i128::try_from(took.as_nanos() / 2)?;
    let bucket = match status.counters.bucket_owner() {
        Some(_) => node.bucket_status(address).await?,
        None => None,
    };
    // The list of groups would wait for a disk that has stalled, or for the bucket of a node that is not its owner.
    let is_serving = disk_stall(&status).is_none() && status.counters.bucket_owner() != Some(0);
    let queues = if is_serving { queues::check(&node, address).await } else { Vec::new() };
    Ok(Answer { ahead: i128::from(status.now.0) - middle, took, status, bucket, queues })
}

impl Answer {
    fn finding(&self, name: &str) -> Finding {
        let difference = Duration::from_nanos(u64::try_from(self.ahead.unsigned_abs()).unwrap_or(u64::MAX));
        let direction = if self.ahead < 0 { "behind" } else { "ahead" };
        let what = format!("{name} answers in {:.1?}, {}", self.took, self.status.version);
        if difference > MAX_CLOCK_DIFFERENCE + self.took {
            let help =
                "its records have this time, and --since uses its clock: synchronise both machines with NTP";
            return Finding::warning(
                "place",
                format!("{what}; its clock is {difference:.1?} {direction}"),
                help,
            );
        }
        Finding::ok("place", format!("{what}; its clock is {difference:.1?} {direction}"))
    }
}
