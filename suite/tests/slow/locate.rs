//! Which node each kind of handle chooses when several have a channel of one name.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::time::Duration;

use netchan_tokio::{ChannelPositions, Error, ErrorKind, LogId, Node, NodeBuilder, Position, Start};
use tempfile::TempDir;
use tokio::time::timeout;

use self::Handle::{InCluster, Info, Locate, Partitioned, Partitions, Pattern, Receiver, Sender, Worker};
use self::With::{Cursor, Nothing, PositionOn};

/// A handle that takes longer than this hangs.
const LIMIT: Duration = Duration::from_secs(20);
/// How long handles try to reach a silent holder.
const GIVE_UP: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
enum Handle {
    Receiver,
    Pattern,
    Worker,
    Sender,
    InCluster,
    Partitioned,
    Partitions,
    Info,
    Locate,
}

#[derive(Clone, Copy, Debug)]
enum With {
    Nothing,
    /// A cursor, or the group of a worker.
    Cursor(&'static str),
    /// A position in the log of this node.
    PositionOn(&'static str),
}

/// Handles, their target, what they bring along, and the node that they choose or the kind of their error.
type Row = (&'static [Handle], &'static str, With, &'static str);

/// Two members, `low` and `high` by their ids, and the node `here` that looks for channels.
///
/// Both members have `one`, `queue`, and with partitions `parts` and `queues`. All three have `mine`, and with partitions `ours`.
/// Every record is the name of its node.
struct Cluster {
    nodes: BTreeMap<&'static str, Node>,
    /// The start of each log, by its node and name.
    starts: BTreeMap<(&'static str, String), Position>,
    has_silent: bool,
    _dirs: Vec<TempDir>,
}

fn member(dir: &TempDir, seed: Option<&Node>) -> NodeBuilder {
    Node::builder().data_dir(dir.path()).listen("127.0.0.1:0").join(seed.map(address))
}

/// A group cannot share its name with a receiver, so it has a cursor of its own beside each of theirs.
fn group_like(cursor: &str) -> String {
    format!("{cursor}.group")
}

fn address(node: &Node) -> String {
    node.local_addr().unwrap().to_string()
}

/// An address at which every connection is closed without an answer.
fn silent_address() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || listener.incoming().for_each(drop));
    address
}

/// Passes datagrams on between two members, as a port mapping does.
fn relay(socket: UdpSocket, between: [&Node; 2]) {
    let ([one, other], mut buffer) = (between.map(|node| node.local_addr().unwrap()), [0; 2048]);
    std::thread::spawn(move || {
        while let Ok((length, from)) = socket.recv_from(&mut buffer) {
            socket.send_to(&buffer[..length], if from == one { other } else { one }).unwrap();
        }
    });
}

async fn until_alone(node: &Node) {
    let members = node.members().unwrap();
    while !members.list().is_empty() {
        // A member that leaves before it was reported causes no event.
        let _ = timeout(Duration::from_millis(100), members.next_event()).await;
    }
}

impl Cluster {
    /// With `has_silent`, `high` is a member that answers on no connection.
    async fn start(has_silent: bool) -> Cluster {
        let mut dirs = BTreeMap::new();
        for dir in [(); 3].map(|()| tempfile::tempdir().unwrap()) {
            let node = Node::builder().data_dir(dir.path()).start().await.unwrap();
            dirs.insert(node.id(), dir);
            node.shutdown(LIMIT).await.unwrap();
        }
        let dirs: Vec<_> = dirs.into_values().collect();
        let low = member(&dirs[0], None).start().await.unwrap();
        let high = member(&dirs[1], Some(&low));
        let mapped = (0..100).find_map(|_| UdpSocket::bind(silent_address()).ok()).unwrap();
        let high = if has_silent { high.advertise(mapped.local_addr().unwrap().to_string()) } else { high };
        let high = high.start().await.unwrap();
        relay(mapped, [&low, &high]);
        let here =
            Node::builder().data_dir(dirs[2].path()).find_through([address(&low)]).start().await.unwrap();
        timeout(LIMIT, low.members().unwrap().next_event()).await.unwrap();
        let nodes = BTreeMap::from([("low", low), ("high", high), ("here", here)]);
        let mut starts = BTreeMap::new();
        for (&label, node) in &nodes {
            let names = [("mine", "ours"), ("one", "parts"), ("queue", "queues")];
            for (plain, partitioned) in &names[..if label == "here" { 1 } else { 3 }] {
                let parts = node.sender(partitioned).partitions(2).open().await.unwrap();
                let plain = node.sender(plain).open().await.unwrap();
                for log in [plain, parts.partition(0).unwrap(), parts.partition(1).unwrap()] {
                    log.send(label).await.unwrap().durable().await.unwrap();
                    let receiver =
                        node.receiver(log.name().as_str()).from(Start::Earliest).open().await.unwrap();
                    starts.insert((label, log.name().to_string()), receiver.position().unwrap());
                }
            }
        }
        for (label, cursor, channels) in [
            ("high", "on-high", &["one", "parts@0", "parts@1", "mine", "ours@0"][..]),
            ("low", "on-low", &["one", "parts@0", "parts@1"]),
            ("high", "on-both", &["one", "parts@0", "parts@1"]),
            ("low", "on-both", &["one", "parts@0", "parts@1"]),
            ("high", "workers", &["queue", "queues@0"]),
        ] {
            for channel in channels {
                for cursor in [cursor.to_owned(), group_like(cursor)] {
                    nodes[label].set_cursor(channel, cursor, Start::Earliest, true).await.unwrap();
                }
            }
        }
        Cluster { nodes, starts, has_silent, _dirs: dirs }
    }

    /// The nodes that have these logs.
    async fn holders_of(&self, logs: &[LogId]) -> String {
        let mut labels = BTreeSet::new();
        for (label, node) in &self.nodes {
            if node.channels("").await.unwrap().iter().any(|info| logs.contains(&info.id)) {
                labels.insert(*label);
            }
        }
        Vec::from_iter(labels).join(" and ")
    }

    async fn chosen(&self, node: &Node, handle: Handle, target: &str, with: With) -> Result<String, Error> {
        let name = target.rsplit('/').next().unwrap().replace("@*", "@1");
        let high = address(&self.nodes["high"]);
        let target = target.replace("HIGH", &high).replace("LIST", &format!("{},{high}", silent_address()));
        let position = |label| self.starts[&(label, name.clone())];
        let text = |payload: &[u8]| String::from_utf8_lossy(payload).into_owned();
        let patience = if self.has_silent { GIVE_UP } else { LIMIT * 2 };
        let sender = node.sender(&target);
        let logs = match handle {
            Receiver => {
                let builder =
                    node.receiver(&target).from(Start::Earliest).wait(false).give_up_after(patience);
                let builder = match with {
                    Nothing => builder,
                    Cursor(cursor) => builder.cursor(cursor),
                    PositionOn(label) => builder.from(Start::Resume(position(label))),
                };
                return Ok(text(&builder.open().await?.recv().await?.unwrap().payload));
            }
            Pattern => {
                let builder =
                    node.receiver_of(&target).from(Start::Earliest).follow(false).give_up_after(patience);
                let builder = match with {
                    Nothing => builder,
                    Cursor(cursor) => builder.cursor(cursor),
                    PositionOn(label) => {
                        let mut positions = ChannelPositions::default();
                        positions.set(name.parse().unwrap(), position(label));
                        builder.resume(positions)
                    }
                };
                return Ok(text(&builder.open().await?.recv().await?.unwrap().record.payload));
            }
            Worker => {
                let group =
                    if let Cursor(group) = with { group_like(group) } else { fastrand::u64(..).to_string() };
                let worker =
                    node.worker(&target).group(group).wait(false).give_up_after(patience).open().await?;
                return Ok(text(&worker.next().await?.unwrap().payload));
            }
            Sender => vec![sender.create(false).open().await?.info().await?.id],
            InCluster => vec![sender.in_cluster().open().await?.info().await?.id],
            Partitioned | Partitions => {
                let builder =
                    if let Partitions = handle { sender.partitions(2) } else { sender.partitioned() };
                let sender = builder.in_cluster().open().await?;
                vec![sender.partition(0)?.info().await?.id, sender.partition(1)?.info().await?.id]
            }
            Locate => {
                let located = match with {
                    Nothing => node.locate(&target).await?,
                    Cursor(cursor) => node.locate_cursor(&target, cursor).await?,
                    PositionOn(label) => node.locate_position(&target, position(label)).await?,
                };
                vec![located.log.unwrap()]
            }
            Info => vec![node.info(&target).await?.id],
        };
        Ok(self.holders_of(&logs).await)
    }

    /// A busy machine could delay the answer of one holder until the choice is made.
    async fn until_both_are_listed(&self, target: &str) {
        for name in [target.replace("@*", ""), target.replace("@*", "@1")] {
            let exists = [name.clone(), format!("{name}@0")]
                .into_iter()
                .any(|log| self.starts.contains_key(&("high", log)));
            while exists && self.nodes["low"].list_members(&name).await.unwrap().len() < 2 {}
        }
    }

    async fn check(&self, node: &Node, rows: &[Row]) {
        let (mut cells, mut wrong) = (0, Vec::new());
        for &(handles, target, with, expected) in rows {
            for &handle in handles {
                timeout(LIMIT, self.until_both_are_listed(target)).await.unwrap();
                let found = match timeout(LIMIT, self.chosen(node, handle, target, with)).await {
                    Ok(Ok(label)) => label,
                    Ok(Err(error)) => format!("{:?}: {error}", error.kind()),
                    Err(_) => "it hangs".to_owned(),
                };
                cells += 1;
                if found.split(':').next() != Some(expected) {
                    wrong.push(format!(
                        "{handle:?} of {target} with {with:?}: expected {expected}, found {found}"
                    ));
                }
            }
        }
        assert!(wrong.is_empty(), "{} of {cells} cells: {wrong:#?}", wrong.len());
    }
}

/// Channels that only the members have.
const ON_MEMBERS: &[Row] = &[
    (&[Locate, Receiver, Worker, InCluster], "one", Nothing, "low"),
    (&[Locate, Receiver], "one", Cursor("new"), "low"),
    (&[Locate, Receiver, Worker], "one", Cursor("on-high"), "high"),
    (&[Locate, Receiver, Worker], "one", Cursor("on-both"), "high"),
    (&[Locate, Receiver], "one", PositionOn("high"), "high"),
    (&[Locate, Receiver], "one", PositionOn("low"), "low"),
    (&[InCluster], "queue", Nothing, "high"),
    (&[Locate, Worker, Partitioned, Partitions], "parts", Nothing, "low"),
    (&[Partitioned, Partitions], "queues", Nothing, "high"),
    (&[Locate, Receiver, InCluster], "parts@1", Nothing, "low"),
    (&[Locate, Receiver], "parts@1", Cursor("on-high"), "high"),
    (&[Locate, Receiver], "parts@1", PositionOn("high"), "high"),
    (&[Pattern, Worker], "parts@*", Nothing, "low"),
    (&[Pattern, Worker], "parts@*", Cursor("on-both"), "high"),
    (&[Pattern], "parts@*", PositionOn("high"), "high"),
    (&[Locate, Receiver, Worker, Sender, InCluster, Info], "HIGH/one", Nothing, "high"),
    (&[Locate, Receiver, Worker, Sender, InCluster, Info], "LIST/one", Nothing, "high"),
    (&[Locate, Worker, Partitioned, Partitions], "HIGH/parts", Nothing, "high"),
    (&[Locate, Worker, Partitioned, Partitions], "LIST/parts", Nothing, "high"),
    (&[Pattern], "HIGH/parts@*", Nothing, "high"),
    (&[Pattern], "LIST/parts@*", Nothing, "high"),
    (&[Locate, Receiver], "HIGH/one", Cursor("on-low"), "high"),
    (&[Locate, Receiver, Worker, Partitioned], "missing", Nothing, "NoChannel"),
    (&[Pattern], "missing@*", Nothing, "NoChannel"),
    (&[Partitioned], "one", Nothing, "Config"),
    (&[Partitions], "one", Nothing, "Exists"),
];

/// NC-POS-031, NC-POS-032
#[tokio::test]
async fn a_node_with_channels_chooses_among_the_members() {
    let cluster = Cluster::start(false).await;
    cluster.check(&cluster.nodes["here"], ON_MEMBERS).await;
}

#[tokio::test]
async fn a_node_without_a_data_directory_chooses_the_same() {
    let cluster = Cluster::start(false).await;
    let node = Node::builder().find_through([address(&cluster.nodes["low"])]).start().await.unwrap();
    cluster.check(&node, ON_MEMBERS).await;
}

#[tokio::test]
async fn only_a_position_leads_away_from_a_channel_of_this_machine() {
    let cluster = Cluster::start(false).await;
    let rows: &[Row] = &[
        (&[Locate, Receiver, Worker, Sender, InCluster, Info], "mine", Nothing, "here"),
        (&[Locate, Receiver], "mine", Cursor("on-high"), "here"),
        (&[Locate, Receiver], "mine", PositionOn("here"), "here"),
        (&[Locate, Receiver], "mine", PositionOn("high"), "high"),
        (&[Locate, Worker, Partitioned, Partitions], "ours", Nothing, "here"),
        (&[Pattern], "ours@*", Cursor("on-high"), "here"),
        (&[Pattern], "ours@*", PositionOn("here"), "here"),
        (&[Pattern], "ours@*", PositionOn("high"), "high"),
        // Plain senders, requests and other patterns do not search.
        (&[Sender, Info], "one", Nothing, "NoChannel"),
        (&[Pattern, Worker], "on*", Nothing, "NoChannel"),
        (&[InCluster], "new", Nothing, "here"),
        (&[Partitions], "new-parts", Nothing, "here"),
    ];
    cluster.check(&cluster.nodes["here"], rows).await;
    assert_eq!(cluster.nodes["here"].delete("one").await.unwrap_err().kind(), ErrorKind::NoChannel);
}

#[tokio::test]
async fn a_silent_holder_is_not_passed_over_if_it_may_have_the_cursor_or_position() {
    let cluster = Cluster::start(true).await;
    let rows: &[Row] = &[
        (&[Locate, Receiver], "one", Nothing, "low"),
        (&[Locate, Receiver, Worker], "one", Cursor("on-low"), "low"),
        (&[Locate, Receiver], "one", PositionOn("low"), "low"),
        (&[Locate, Receiver, Worker], "one", Cursor("on-high"), "Unreachable"),
        (&[Locate, Receiver], "one", PositionOn("high"), "Unreachable"),
        (&[Pattern], "parts@*", Cursor("on-low"), "low"),
        (&[Pattern], "parts@*", Cursor("on-high"), "Unreachable"),
    ];
    cluster.check(&cluster.nodes["here"], rows).await;
}

#[tokio::test]
async fn receivers_of_partitions_that_come_first_get_the_values_of_a_sender_by_name() {
    let cluster = Cluster::start(false).await;
    let here = &cluster.nodes["here"];
    let bare = Node::builder().find_through([address(&cluster.nodes["low"])]).start().await.unwrap();
    let mut receivers = Vec::new();
    for node in [here, &bare, &cluster.nodes["low"]] {
        receivers.push(node.receiver_of("orders@*").typed::<u32>().open().await.unwrap());
    }
    receivers.push(here.receiver_of("orders@*").cursor("early").typed::<u32>().open().await.unwrap());
    cluster.nodes["high"].sender("orders").partitions(3).typed::<u32>().open().await.unwrap();
    let orders = here.sender("orders").typed::<u32>().partitioned().in_cluster().open().await.unwrap();
    for _ in 0..3 {
        orders.send(&7).await.unwrap().durable().await.unwrap();
    }
    for mut receiver in receivers {
        for _ in 0..3 {
            timeout(LIMIT, receiver.recv()).await.unwrap().unwrap().unwrap();
        }
    }
    let mut one = here.receiver("orders@1").typed::<u32>().from(Start::Earliest).open().await.unwrap();
    assert_eq!(timeout(LIMIT, one.recv()).await.unwrap().unwrap().unwrap().value, 7);
}

#[tokio::test]
async fn a_receiver_of_partitions_keeps_its_positions_while_their_holder_is_down() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let here = member(&dirs[0], None).start().await.unwrap();
    let start_and_send = async |text: &'static str| {
        let holder = member(&dirs[1], Some(&here)).start().await.unwrap();
        let orders = holder.sender("orders").partitions(2).open().await.unwrap();
        orders.partition(1).unwrap().send(text).await.unwrap().durable().await.unwrap();
        holder
    };
    let holder = start_and_send("first").await;
    let mut running = here.receiver_of("orders@*").from(Start::Earliest).open().await.unwrap();
    assert_eq!(timeout(LIMIT, running.recv()).await.unwrap().unwrap().unwrap().record.payload, "first");
    holder.shutdown(Duration::ZERO).await.unwrap();
    until_alone(&here).await;
    let mut once =
        here.receiver_of("orders@*").resume(running.positions()).follow(false).open().await.unwrap();
    assert_eq!(once.recv().await.unwrap_err().kind(), ErrorKind::NoChannel);
    let resumed = here.receiver_of("orders@*").resume(once.positions()).open().await.unwrap();
    let _holder = start_and_send("second").await;
    for mut receiver in [running, resumed] {
        assert_eq!(timeout(LIMIT, receiver.recv()).await.unwrap().unwrap().unwrap().record.payload, "second");
    }
}

#[tokio::test]
async fn locate_tells_the_holder_its_log_its_partitions_and_the_other_holders() {
    let cluster = Cluster::start(false).await;
    let [here, low, high] = ["here", "low", "high"].map(|label| &cluster.nodes[label]);
    let parts = here.locate("parts").await.unwrap();
    assert_eq!((parts.node, parts.target.to_string()), (low.id(), format!("{}/parts", address(low))));
    assert_eq!(parts.log, Some(low.info("parts@0").await.unwrap().id));
    assert_eq!(parts.partitions.unwrap().get(), 2);
    assert_eq!(parts.others, [format!("{}/parts", address(high)).parse().unwrap()]);
    let mine = here.locate("mine").await.unwrap();
    assert_eq!(
        (mine.node, mine.target.remote, mine.partitions, mine.others),
        (here.id(), None, None, Vec::new())
    );

    for (target, kind) in [
        ("parts@2".to_owned(), ErrorKind::NoChannel),
        (format!("{}/missing", address(low)), ErrorKind::NoChannel),
        (format!("{}/one", silent_address()), ErrorKind::Unreachable),
        ("127.0.0.1/one".to_owned(), ErrorKind::Target),
        ("on*".to_owned(), ErrorKind::Target),
    ] {
        assert_eq!(here.locate(&target).await.unwrap_err().kind(), kind, "{target}");
    }
    here.locate_cursor("one", "no name").await.unwrap_err();

    let position = cluster.starts[&("high", "one".to_owned())];
    high.delete("one").await.unwrap();
    assert_ne!(here.locate_position("one", position).await.unwrap().log, Some(position.log));
    high.shutdown(Duration::ZERO).await.unwrap();
    until_alone(low).await;
    assert_eq!(here.locate_position("one", position).await.unwrap_err().kind(), ErrorKind::OtherLog);
}

#[test]
fn locate_tells_a_missing_cluster_from_one_that_cannot_be_reached() {
    let kind = |builder: netchan_std::NodeBuilder| builder.start().unwrap().locate("one").unwrap_err().kind();
    assert_eq!(kind(netchan_std::Node::builder()), ErrorKind::NoChannel);
    assert_eq!(
        kind(netchan_std::Node::builder().find_through([silent_address().to_string()])),
        ErrorKind::Unreachable
    );
}

#[tokio::test]
async fn a_node_in_memory_finds_its_own_channels() {
    let node = Node::builder().in_memory().start().await.unwrap();
    assert_eq!(node.locate("orders").await.unwrap_err().kind(), ErrorKind::NoChannel);
    let early = node.receiver_of("orders@*").open().await.unwrap();
    node.sender("orders").in_cluster().partitions(2).open().await.unwrap();
    let orders = node.sender("orders").in_cluster().partitioned().open().await.unwrap();
    orders.send("one").await.unwrap().durable().await.unwrap();
    assert_eq!(node.locate("orders").await.unwrap().partitions, Some(orders.count()));
    let all = node.receiver_of("orders").all().from(Start::Earliest).open().await.unwrap();
    for mut receiver in [early, all] {
        assert_eq!(timeout(LIMIT, receiver.recv()).await.unwrap().unwrap().unwrap().record.payload, "one");
    }
    let worker = node.worker("orders").all().open().await.unwrap();
    assert_eq!(timeout(LIMIT, worker.next()).await.unwrap().unwrap().unwrap().payload, "one");
}
