//! Nodes that form a cluster over real sockets, on each runtime.

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::{Duration, Instant};

use netchan_node::api::Members;
use netchan_node::api::prelude::{Counter, ErrorKind, MemberEvent, NewRecord, NodeId, Permissions, Start};
use netchan_node::{Node, NodeBuilder, Tokens};
use netchan_smol::Smol;
use netchan_std::Std;
use netchan_suite::{TestRuntime, cluster_token};
use netchan_tokio::Tokio;
use tempfile::TempDir;

/// A node that joins at `seeds`, in a directory of its own at first.
struct Host<Rt: TestRuntime> {
    node: Node<Rt>,
    members: Members<Rt>,
    dir: Arc<TempDir>,
}

impl<Rt: TestRuntime> Host<Rt> {
    fn start(name: &str, seeds: &[&Host<Rt>]) -> Host<Rt> {
        Host::start_in(Arc::new(tempfile::tempdir().unwrap()), name, seeds)
    }

    fn start_in(dir: Arc<TempDir>, name: &str, seeds: &[&Host<Rt>]) -> Host<Rt> {
        Host::start_at(dir, name, seeds.iter().map(|seed| seed.address()))
    }

    fn start_at(dir: Arc<TempDir>, name: &str, seeds: impl IntoIterator<Item = SocketAddr>) -> Host<Rt> {
        Host::listen_on(([127, 0, 0, 1], 0).into(), dir, name, seeds)
    }

    fn listen_on(
        address: SocketAddr,
        dir: Arc<TempDir>,
        name: &str,
        seeds: impl IntoIterator<Item = SocketAddr>,
    ) -> Host<Rt> {
        let seeds = seeds.into_iter().map(|seed| seed.to_string());
        let builder = NodeBuilder::<Rt>::default().data_dir(dir.path()).shared(cfg!(unix));
        let builder = builder.listen(address.to_string()).name(name);
        let builder = builder.token(cluster_token()).join(seeds);
        let node = Rt::wait(move || builder.start()).unwrap();
        Host { members: node.members().unwrap(), node, dir }
    }

    fn address(&self) -> SocketAddr {
        self.node.local_addr().unwrap()
    }

    fn send_record(&self, channel: &str) {
        let builder = self.node.sender(channel);
        let sender = Rt::wait(move || builder.open()).unwrap();
        Rt::send(&sender, NewRecord::new("record")).unwrap();
    }

    /// Takes the directory of a node that has ended.
    fn take_over(&self) {
        let node = self.node.clone();
        assert!(Rt::wait(move || node.hold()).unwrap());
    }

    /// Starts in the directory of a running node, and passes connections on to it.
    fn start_beside(dir: &Arc<TempDir>, name: &str, seed: &Host<Rt>) -> Host<Rt> {
        let host = Host::start_in(Arc::clone(dir), name, &[seed]);
        let node = host.node.clone();
        assert!(!Rt::wait(move || node.hold()).unwrap() && host.node.local_addr().is_some());
        host
    }

    /// The members that have a channel.
    fn holders(&self, channel: &'static str) -> BTreeSet<String> {
        let node = self.node.clone();
        let listed = Rt::wait(move || node.list_members(channel)).unwrap();
        listed.into_iter().map(|member| member.name).collect()
    }

    fn known(&self) -> BTreeSet<String> {
        self.members.list().iter().map(|member| member.name.clone()).collect()
    }

    fn shut_down(&self) {
        let node = self.node.clone();
        Rt::wait(move || node.shutdown(Duration::from_secs(5))).unwrap();
    }

    fn next_event(&self) -> MemberEvent {
        let members = self.members.clone();
        Rt::wait(move || members.next_event()).unwrap()
    }

    fn send(&self, to: NodeId, message: &'static str) -> Result<(), ErrorKind> {
        let members = self.members.clone();
        Rt::wait(move || members.send(to, message)).map_err(|error| error.kind())
    }

    fn recv(&self) -> (NodeId, Vec<u8>) {
        let members = self.members.clone();
        let message = Rt::wait(move || members.recv()).unwrap();
        (message.from, message.bytes.to_vec())
    }
}

/// Waits until it holds. Returns how long that took.
fn until(limit: Duration, what: &str, holds: impl Fn() -> bool) -> Duration {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < limit, "not within {limit:?}: {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
    began.elapsed()
}

fn names(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

/// NC-MEM-053
fn members_know_each_other_and_tell_who_left_from_who_failed<Rt: TestRuntime>() {
    let a = Host::<Rt>::start("a", &[]);
    let b = Host::<Rt>::start("b", &[&a]);
    let c = Host::<Rt>::start("c", &[&b]);
    until(Duration::from_secs(5), "all know all", || {
        a.known() == names(&["b", "c"]) && b.known() == names(&["a", "c"]) && c.known() == names(&["a", "b"])
    });
    let joined: BTreeSet<_> = [a.next_event(), a.next_event()]
        .map(|event| match event {
            MemberEvent::Joined(member) => member.name.clone(),
            event => panic!("{event:?}"),
        })
        .into();
    assert_eq!(joined, names(&["b", "c"]));

    assert_eq!(a.send(b.node.id(), "to b"), Ok(()));
    assert_eq!(b.recv(), (a.node.id(), b"to b".to_vec()));
    assert_eq!(b.send(a.node.id(), "to a"), Ok(()));
    assert_eq!(a.recv(), (b.node.id(), b"to a".to_vec()));
    assert_eq!(a.send(NodeId([7; 16]), "to nobody"), Err(ErrorKind::Unreachable));

    b.shut_down();
    until(Duration::from_secs(5), "b has left", || a.known() == names(&["c"]) && c.known() == names(&["a"]));
    let left =
        std::iter::from_fn(|| Some(a.next_event())).find(|event| !matches!(event, MemberEvent::Changed(_)));
    assert!(matches!(left, Some(MemberEvent::Left(member)) if member.name == "b"));

    let d = Host::<Rt>::start("d", &[&a]);
    until(Duration::from_secs(5), "d has joined", || a.known() == names(&["c", "d"]));
    assert!(matches!(a.next_event(), MemberEvent::Joined(member) if member.name == "d"));
    a.members.dismiss(d.node.id()).unwrap();
    until(Duration::from_secs(5), "d was dismissed", || {
        a.known() == names(&["c"]) && c.known() == names(&["a"]) && d.known().is_empty()
    });
    assert!(matches!(a.next_event(), MemberEvent::Left(member) if member.name == "d"));

    drop(c); // without a farewell
    until(Duration::from_secs(20), "c has failed", || a.known().is_empty());
    assert!(matches!(a.next_event(), MemberEvent::Failed(member) if member.name == "c"));
}

/// NC-MEM-026
fn a_program_that_takes_over_the_data_directory_goes_on_as_a_member<Rt: TestRuntime>() {
    let holder = Host::<Rt>::start("holder", &[]);
    let a = Host::<Rt>::start("a", &[]);
    let b = Host::start_in(Arc::clone(&holder.dir), "b", &[&a]);
    assert!(matches!(b.next_event(), MemberEvent::Joined(member) if member.name == "a"));
    let members = b.members.clone();
    let waiting = std::thread::spawn(move || Rt::wait(move || members.next_event()).unwrap());
    let before = b.node.id();
    until(Duration::from_secs(5), "a knows b", || a.known() == names(&["b"]));
    assert_eq!(a.send(before, "unread"), Ok(()));

    holder.shut_down();
    b.take_over();
    assert!(b.node.id() != before && b.known() == names(&["a"]));
    assert_eq!(b.recv(), (a.node.id(), b"unread".to_vec()));
    let knows_b = || a.members.list().iter().map(|member| member.node).eq([b.node.id()]);
    until(Duration::from_secs(5), "a knows the new identity only", knows_b);
    assert_eq!(a.send(b.node.id(), "after"), Ok(()));
    assert_eq!(b.recv().1, b"after");
    let _c = Host::<Rt>::start("c", &[&a]);
    let next = waiting.join().unwrap();
    assert!(matches!(&next, MemberEvent::Joined(member) if member.name == "c"), "{next:?}");
}

/// NC-MEM-053
fn a_program_that_was_asked_to_leave_does_not_join_when_it_takes_over_the_data_directory<Rt: TestRuntime>() {
    let holder = Host::<Rt>::start("holder", &[]);
    let a = Host::<Rt>::start("a", &[]);
    let b = Host::start_in(Arc::clone(&holder.dir), "b", &[&a]);
    until(Duration::from_secs(5), "a knows b", || a.known() == names(&["b"]));
    a.members.dismiss(b.node.id()).unwrap();
    until(Duration::from_secs(5), "b has left", || a.known().is_empty() && b.known().is_empty());
    let before = b.members.me().unwrap();
    holder.shut_down();
    b.take_over();
    assert_eq!(b.members.me().unwrap(), before, "it has no new identity as a member");
    assert!(a.known().is_empty() && b.known().is_empty());
}

/// NC-MEM-071, NC-MEM-072
fn a_channel_is_received_by_its_name_wherever_it_is<Rt: TestRuntime>() {
    let sender = Host::<Rt>::start("sender", &[]);
    let receiver = Host::<Rt>::start("receiver", &[&sender]);
    let recv = |name: &'static str| {
        let builder = receiver.node.receiver(name).from(Start::Earliest);
        std::thread::spawn(move || {
            let mut receiver = Rt::wait(move || builder.open()).unwrap();
            Rt::recv_for(&mut receiver, Duration::from_secs(10)).unwrap().unwrap().unwrap().payload
        })
    };
    let early = recv("later");
    std::thread::sleep(Duration::from_millis(300));
    ["later", "now"].into_iter().for_each(|name| sender.send_record(name));
    assert_eq!(early.join().unwrap(), "record");
    assert_eq!(recv("now").join().unwrap(), "record");
    assert_eq!(receiver.holders(""), names(&["receiver", "sender"]));
    assert_eq!(receiver.holders("now"), names(&["sender"]));
}

/// NC-MEM-064
fn a_program_beside_a_member_does_not_answer_for_its_channels<Rt: TestRuntime>() {
    let holder = Host::<Rt>::start("holder", &[]);
    let _beside = Host::start_beside(&holder.dir, "beside", &holder);
    let receiver = Host::<Rt>::start("receiver", &[&holder]);
    until(Duration::from_secs(5), "all know all", || {
        receiver.known() == names(&["beside", "holder"]) && holder.known() == names(&["beside", "receiver"])
    });
    holder.send_record("now");
    until(Duration::from_secs(5), "the channel is found", || !receiver.holders("now").is_empty());
    let found = Instant::now();
    while found.elapsed() < Duration::from_secs(1) {
        assert_eq!(receiver.holders("now"), names(&["holder"]));
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// NC-MEM-064, NC-MEM-075
fn a_receiver_whose_member_is_gone_finds_its_channel_through_another_one<Rt: TestRuntime>() {
    let dir = Arc::new(tempfile::tempdir().unwrap());
    let builder = NodeBuilder::<Rt>::default().data_dir(dir.path()).shared(true);
    let holder = Rt::wait(move || builder.start()).unwrap();
    let builder = holder.sender("now");
    let sender = Rt::wait(move || builder.open()).unwrap();
    let receiver = Host::<Rt>::start("receiver", &[]);
    let first = Host::start_beside(&dir, "first", &receiver);
    Rt::send(&sender, NewRecord::new("1")).unwrap();
    let builder = receiver.node.receiver("now").from(Start::Earliest);
    let (told, received) = std::sync::mpsc::channel();
    let receiving = std::thread::spawn(move || {
        let mut receiver = Rt::wait(move || builder.open()).unwrap();
        for _ in 0..2 {
            let record = Rt::recv_for(&mut receiver, Duration::from_secs(20)).unwrap().unwrap().unwrap();
            told.send(record.payload).unwrap();
        }
    });
    assert_eq!(received.recv().unwrap(), "1");
    let _second = Host::start_beside(&dir, "second", &receiver);
    until(Duration::from_secs(5), "both answer", || receiver.holders("now") == names(&["first", "second"]));
    first.shut_down();
    Rt::send(&sender, NewRecord::new("2")).unwrap();
    assert_eq!(received.recv().unwrap(), "2");
    receiving.join().unwrap();
}

/// NC-MEM-075: another node has got the address of a member that was switched off.
fn a_receiver_does_not_stay_at_a_node_without_the_channel<Rt: TestRuntime>() {
    for was_connected in [false, true] {
        let receiver = Host::<Rt>::start("receiver", &[]);
        let dir = Arc::new(tempfile::tempdir().unwrap());
        let member = Host::start_in(Arc::clone(&dir), "member", &[&receiver]);
        member.send_record("now");
        until(Duration::from_secs(5), "the channel is found", || !receiver.holders("now").is_empty());
        let (told, received) = std::sync::mpsc::channel();
        let builder = receiver.node.receiver("now").from(Start::Earliest);
        let mut receiving = Some(move || {
            let mut receiver = Rt::wait(move || builder.open()).unwrap();
            while let Some(Ok(Some(_))) = Rt::recv_for(&mut receiver, Duration::from_secs(20)) {
                let _ = told.send(());
            }
        });
        if was_connected {
            receiving.take().map(std::thread::spawn);
            received.recv().unwrap();
        }

        let address = member.address();
        drop(member); // without a farewell
        let other = loop {
            let dir = Arc::new(tempfile::tempdir().unwrap());
            let other = Host::<Rt>::listen_on(address, dir, "other", [receiver.address()]);
            if other.node.local_addr() == Some(address) {
                break other;
            }
        };
        receiving.take().map(std::thread::spawn);
        // One that has its log opens nothing there.
        let counter = if was_connected { Counter::CONNECTIONS_ACCEPTED } else { Counter::READERS };
        let visits = || {
            let node = other.node.clone();
            Rt::wait(move || node.status("")).unwrap().counters.get(counter)
        };
        until(Duration::from_secs(5), "the receiver is at the other node", || visits() >= Some(1));

        let again = Host::start_in(dir, "member", &[&receiver]);
        until(Duration::from_secs(5), "the member is back", || {
            let node = again.node.clone();
            Rt::wait(move || node.hold()).unwrap()
        });
        again.send_record("now");
        assert_eq!(received.recv_timeout(Duration::from_secs(20)), Ok(()), "{was_connected}");
    }
}

/// Nor does it leave that node once it has the channel, if another one has one of that name too.
fn a_receiver_stays_at_a_node_that_gets_the_channel<Rt: TestRuntime>() {
    let receiver = Host::<Rt>::start("receiver", &[]);
    let member = Host::start("member", &[&receiver]);
    member.send_record("now");
    until(Duration::from_secs(5), "the channel is found", || !receiver.holders("now").is_empty());
    let address = member.address();
    drop(member); // without a farewell
    let here = loop {
        let dir = Arc::new(tempfile::tempdir().unwrap());
        let here = Host::<Rt>::listen_on(address, dir, "here", [receiver.address()]);
        if here.node.local_addr() == Some(address) {
            break here;
        }
    };
    // It is listed before. Ids are random: one that is very low has hardly any below it.
    let mut others = (0..20).map(|_| Host::start("other", &[&receiver]));
    let Some(other) = others.find(|other| other.node.id() < here.node.id()) else {
        return a_receiver_stays_at_a_node_that_gets_the_channel::<Rt>();
    };
    let builder = receiver.node.receiver("now").from(Start::Earliest);
    let mut reading = Rt::wait(move || builder.open()).unwrap();
    assert!(Rt::recv_for(&mut reading, Duration::from_millis(500)).is_none());
    for host in [&here, &other] {
        host.send_record("now");
    }
    assert!(matches!(Rt::recv_for(&mut reading, Duration::from_secs(5)), Some(Ok(Some(_)))));
    assert!(Rt::recv_for(&mut reading, Duration::from_secs(2)).is_none());
    here.send_record("now");
    assert!(matches!(Rt::recv_for(&mut reading, Duration::from_secs(5)), Some(Ok(Some(_)))));
}

/// The address of somebody who accepts connections, says nothing, and closes them after a time.
fn silent(time: Duration) -> SocketAddr {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap();
    std::thread::spawn(move || {
        for stream in silent.incoming() {
            std::thread::spawn(move || {
                std::thread::sleep(time);
                drop(stream);
            });
        }
    });
    address
}

/// NC-MEM-074: this takes more time than a search may.
fn a_seed_that_does_not_reply_hides_no_channel<Rt: TestRuntime>() {
    let address = silent(Duration::from_millis(700));
    let receiver = Host::<Rt>::start_at(Arc::new(tempfile::tempdir().unwrap()), "receiver", [address]);
    let sender = Host::<Rt>::start("sender", &[&receiver]);
    sender.send_record("now");
    until(Duration::from_secs(60), "they know each other", || receiver.known() == names(&["sender"]));
    let builder = receiver.node.receiver("now").from(Start::Earliest).follow(false);
    let mut receiver = Rt::wait(move || builder.open()).unwrap();
    let record = Rt::recv_for(&mut receiver, Duration::from_secs(10)).unwrap().unwrap().unwrap();
    assert_eq!(record.payload, "record");
}

fn a_seed_that_does_not_reply_delays_no_search<Rt: TestRuntime>() {
    let (silent, sender) = (silent(Duration::from_secs(60)), Host::<Rt>::start("sender", &[]));
    sender.send_record("now");
    let recv = |node: &Node<Rt>, name: &str| {
        let search = |_| {
            let builder = node.receiver(name).from(Start::Earliest).follow(false).wait(false);
            let (began, limit) = (Instant::now(), Duration::from_secs(5));
            let mut receiver = Rt::wait(move || builder.open()).unwrap();
            Rt::recv_for(&mut receiver, limit).filter(|_| began.elapsed() < limit)
        };
        // A busy machine can delay one search, but the silent seed would delay each.
        let received = (0..5).find_map(search).expect("each search has waited for the silent seed");
        received.map(|record| record.unwrap().payload).map_err(|error| error.kind())
    };
    let dir = Arc::new(tempfile::tempdir().unwrap());
    let member = Host::<Rt>::start_at(dir, "member", [silent, sender.address()]);
    until(Duration::from_secs(60), "they know each other", || member.known() == names(&["sender"]));
    assert_eq!(recv(&member.node, "nowhere"), Err(ErrorKind::NoChannel));

    let seeds = [silent, sender.address()].map(|seed| seed.to_string());
    let builder = NodeBuilder::<Rt>::default().token(cluster_token()).find_through(seeds);
    let away = Rt::wait(move || builder.start()).unwrap();
    assert_eq!(recv(&away, "now"), Ok("record".into()));
}

/// The settings may name the same nodes for all programs of a cluster.
fn a_program_beside_a_member_asks_the_nodes_that_it_names_once<Rt: TestRuntime>() {
    let seed = Host::<Rt>::start("seed", &[]);
    let member = Host::start("member", &[&seed]);
    until(Duration::from_secs(60), "they know each other", || member.known() == names(&["seed"]));
    let accepted = || {
        let node = seed.node.clone();
        Rt::wait(move || node.status("")).unwrap().counters.get(Counter::CONNECTIONS_ACCEPTED).unwrap()
    };
    let before = accepted();
    let builder =
        NodeBuilder::<Rt>::default().data_dir(member.dir.path()).shared(true).token(cluster_token());
    let builder = builder.find_through([seed.address().to_string()]);
    let beside = Rt::wait(move || builder.start()).unwrap();
    let builder = beside.receiver("nowhere");
    let mut receiver = Rt::wait(move || builder.open()).unwrap();
    assert!(Rt::recv_for(&mut receiver, Duration::from_secs(4)).is_none());
    assert_eq!(accepted() - before, 1);
    drop(receiver);

    // They may be gone for good, and the member forgets them.
    seed.shut_down();
    member.shut_down();
    let member = Host::<Rt>::start_in(Arc::clone(&member.dir), "member", &[]);
    member.take_over();
    let sender = Host::start("sender", &[&member]);
    sender.send_record("now");
    until(Duration::from_secs(5), "the channel is found", || {
        let node = beside.clone();
        Rt::wait(move || node.list_members("now")).unwrap().len() == 1
    });
}

/// Where `localhost` stands for an IPv6 address too, only the other one is listened on.
fn a_node_is_received_from_at_the_address_that_answered<Rt: TestRuntime>() {
    let sender = Host::<Rt>::start("sender", &[]);
    sender.send_record("now");
    let place = format!("localhost:{}", sender.address().port());
    let builder = NodeBuilder::<Rt>::default().token(cluster_token()).find_through([&place]);
    let node = Rt::wait(move || builder.start()).unwrap();
    let builder = node.receiver("now").from(Start::Earliest);
    let listed = Rt::wait(move || node.list_members(place)).unwrap();
    assert_eq!(listed[0].addresses, [sender.address()]);
    let mut receiver = Rt::wait(move || builder.open()).unwrap();
    let record = Rt::recv_for(&mut receiver, Duration::from_secs(10)).unwrap().unwrap().unwrap();
    assert_eq!(record.payload, "record");
}

/// NC-MEM-070
fn a_node_that_joined_no_cluster_has_no_members<Rt: TestRuntime>() {
    let dir = tempfile::tempdir().unwrap();
    let builder = NodeBuilder::<Rt>::default().data_dir(dir.path());
    let node = Rt::wait(move || builder.start()).unwrap();
    assert_eq!(node.members().unwrap_err().kind(), ErrorKind::Config);
    assert_eq!(Rt::wait(move || node.list_members("")).unwrap_err().kind(), ErrorKind::Unsupported);
}

/// NC-MEM-076
fn a_waiting_receiver_finds_its_channel_on_a_node_that_joins_a_cluster_later<Rt: TestRuntime>() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let start = |listen: &str, is_member: bool| {
        let builder =
            NodeBuilder::<Rt>::default().data_dir(dirs[0].path()).listen(listen).token(cluster_token());
        let builder = if is_member { builder.join([""; 0]) } else { builder };
        Rt::wait(move || builder.start()).unwrap()
    };
    let node = start(&netchan_suite::free_address().to_string(), false);
    let address = node.local_addr().unwrap().to_string();
    let builder = NodeBuilder::<Rt>::default().data_dir(dirs[1].path()).token(cluster_token());
    let builder = builder.find_through([&address]);
    let here = Rt::wait(move || builder.start()).unwrap();
    let builder = here.receiver("later").follow(false);
    let mut receiver = Rt::wait(move || builder.open()).unwrap();
    let failed = Rt::recv_for(&mut receiver, Duration::from_secs(5)).unwrap().unwrap_err();
    assert!(failed.to_string().contains(&address) && failed.kind() == ErrorKind::Unsupported, "{failed}");
    let refusals = || {
        let node = node.clone();
        Rt::wait(move || node.status("")).unwrap().counters.get(Counter::REFUSALS).unwrap()
    };
    let refused_before = refusals();

    let builder = here.receiver("later").from(Start::Earliest);
    let receiving = std::thread::spawn(move || {
        let mut receiver = Rt::wait(move || builder.open()).unwrap();
        Rt::recv_for(&mut receiver, Duration::from_secs(10)).unwrap().unwrap().unwrap().payload
    });
    until(Duration::from_secs(5), "the node was asked again", || refusals() > refused_before);
    Rt::wait(move || node.shutdown(Duration::ZERO)).unwrap();

    let node = start(&address, true);
    let builder = node.sender("later");
    let sender = Rt::wait(move || builder.open()).unwrap();
    Rt::send(&sender, NewRecord::new("record")).unwrap();
    assert_eq!(receiving.join().unwrap(), "record");
}

fn beyond_loopback_nobody_listens_without_a_token_or_an_explicit_word<Rt: TestRuntime>() {
    if !netchan_suite::is_in_own_network() {
        return;
    }
    for (token, is_insecure, error) in
        [(None, false, Some(ErrorKind::Config)), (Some("t"), false, None), (None, true, None)]
    {
        let dir = tempfile::tempdir().unwrap();
        let builder =
            NodeBuilder::<Rt>::default().data_dir(dir.path()).listen("0.0.0.0:0").insecure(is_insecure);
        let builder = token.into_iter().fold(builder, |builder, token| builder.token(token));
        assert_eq!(Rt::wait(move || builder.start()).err().map(|error| error.kind()), error);
    }
}

fn a_member_that_other_machines_reach_keeps_a_main_token<Rt: TestRuntime>() {
    if !netchan_suite::is_in_own_network() {
        return;
    }
    let tokens = || Tokens::new().grant("a token that nobody guesses", Permissions::ALL);
    for (listen, is_refused) in [("0.0.0.0:0", true), ("127.0.0.1:0", false)] {
        let dir = tempfile::tempdir().unwrap();
        let builder = NodeBuilder::<Rt>::default().data_dir(dir.path()).listen(listen);
        let builder = builder.token("another that nobody guesses").join([""; 0]);
        let node = Rt::wait(move || builder.start()).unwrap();
        let replaced = node.set_tokens(tokens());
        assert_eq!(replaced.is_err_and(|error| error.to_string().contains("main token")), is_refused);
        node.set_tokens(tokens().main("the next that nobody guesses")).unwrap();
    }
}

macro_rules! on_each_runtime {
    ($($(#[$attribute:meta])* $name:ident),*) => {
        mod on_tokio { $(#[test] $(#[$attribute])* fn $name() { super::$name::<super::Tokio>(); })* }
        mod on_smol { $(#[test] $(#[$attribute])* fn $name() { super::$name::<super::Smol>(); })* }
        mod on_threads { $(#[test] $(#[$attribute])* fn $name() { super::$name::<super::Std>(); })* }
    };
}

on_each_runtime!(
    members_know_each_other_and_tell_who_left_from_who_failed,
    #[cfg_attr(windows, ignore = "shares a data directory")]
    a_program_that_takes_over_the_data_directory_goes_on_as_a_member,
    #[cfg_attr(windows, ignore = "shares a data directory")]
    a_program_that_was_asked_to_leave_does_not_join_when_it_takes_over_the_data_directory,
    a_channel_is_received_by_its_name_wherever_it_is,
    #[cfg_attr(windows, ignore = "shares a data directory")]
    a_program_beside_a_member_does_not_answer_for_its_channels,
    #[cfg_attr(windows, ignore = "shares a data directory")]
    a_receiver_whose_member_is_gone_finds_its_channel_through_another_one,
    a_receiver_does_not_stay_at_a_node_without_the_channel,
    a_receiver_stays_at_a_node_that_gets_the_channel,
    a_seed_that_does_not_reply_hides_no_channel,
    a_seed_that_does_not_reply_delays_no_search,
    #[cfg_attr(windows, ignore = "shares a data directory")]
    a_program_beside_a_member_asks_the_nodes_that_it_names_once,
    a_node_is_received_from_at_the_address_that_answered,
    a_node_that_joined_no_cluster_has_no_members,
    a_waiting_receiver_finds_its_channel_on_a_node_that_joins_a_cluster_later,
    beyond_loopback_nobody_listens_without_a_token_or_an_explicit_word,
    a_member_that_other_machines_reach_keeps_a_main_token
);
