//! A program that ends in order loses nothing in silence, and leaves no task waiting.

use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use netchan_node::api::prelude::{Error, ErrorKind, Event, MapChange, NewRecord, ProducerId, Start};
use netchan_node::{Node, NodeBuilder};
use netchan_smol::Smol;
use netchan_std::Std;
use netchan_suite::{Pair, TestRuntime, cluster_token, free_address, with_time_limit};
use netchan_tokio::Tokio;
use tempfile::tempdir;

/// Longer than any step takes on a slow and busy machine.
const LONG: Duration = Duration::from_secs(60);
const RECORDS: u64 = 3000;
/// The data directory and the target of `program`, and whether it has a producer ID; one a line.
const ARGUMENTS: &str = "NETCHAN_TEST_ARGUMENTS";

macro_rules! on_each_runtime {
    ($($test:ident),+ $(,)?) => {
        on_each_runtime!(on_tokio: Tokio; $($test),+);
        on_each_runtime!(on_smol: Smol; $($test),+);
        on_each_runtime!(on_threads: Std; $($test),+);
    };
    ($module:ident: $runtime:ty; $($test:ident),+) => {
        mod $module {
            use super::*;

            #[test]
            #[ignore = "a process of other tests"]
            fn program() {
                super::program::<$runtime>();
            }

            $(
                #[test]
                fn $test() {
                    with_time_limit(super::$test::<$runtime>);
                }
            )+
        }
    };
}

on_each_runtime!(
    a_program_that_returns_after_sending_has_written_its_records,
    records_that_another_node_has_not_got_are_reported_on_stderr,
    a_shutdown_fails_if_it_leaves_a_record,
    a_shutdown_ends_the_receivers_of_its_own_and_of_other_nodes,
    a_shutdown_ends_a_receiver_that_is_behind_another_node,
    a_receiver_of_its_own_node_gets_the_last_records_before_its_end,
    a_shutdown_ends_requests_and_pushes,
    a_shutdown_ends_the_waits_of_a_member,
    a_sender_gives_up_only_while_it_has_something_to_send,
);

fn start<Rt: TestRuntime>(builder: NodeBuilder<Rt>) -> Node<Rt> {
    Rt::wait(|| builder.start()).unwrap()
}

fn closed<T>(result: Result<T, Error>) {
    assert_eq!(result.err().map(|error| error.kind()), Some(ErrorKind::Closed));
}

/// Queues records, drops its handles, and ends at once, as when `main` returns.
fn program<Rt: TestRuntime>() {
    let Ok(arguments) = std::env::var(ARGUMENTS) else { return };
    let [dir, target, is_named] = arguments.lines().collect::<Vec<_>>()[..] else { return };
    {
        let node = start(Node::<Rt>::builder().data_dir(dir));
        let sender = node.sender(target);
        let sender = if is_named == "true" { sender.producer(ProducerId([7; 16])) } else { sender };
        let sender = Rt::wait(|| sender.open()).unwrap();
        Rt::send_batch(&sender, vec![NewRecord::new(vec![0; 1000]); RECORDS as usize]).unwrap();
    }
    std::process::exit(0);
}

/// Runs `program` on the runtime of the calling test. Returns its stderr.
fn run_program(dir: &Path, target: &str, is_named: bool) -> String {
    let test = thread::current();
    let (module, _) = test.name().unwrap().rsplit_once("::").unwrap();
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", &format!("{module}::program"), "--ignored", "--nocapture"]);
    let output = command.env(ARGUMENTS, format!("{}\n{target}\n{is_named}", dir.display())).output().unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{stderr}");
    stderr
}

fn a_program_that_returns_after_sending_has_written_its_records<Rt: TestRuntime>() {
    for is_named in [false, true] {
        let dir = tempdir().unwrap();
        let stderr = run_program(dir.path(), "orders", is_named);
        let node = start(Node::<Rt>::builder().data_dir(dir.path()));
        assert_eq!(Rt::wait(|| node.info("orders")).unwrap().records(), RECORDS, "{stderr}");
        // On a busy machine, the acknowledgement that a producer waits for may come too late.
        assert!(is_named || stderr.is_empty(), "{stderr}");
    }
}

#[expect(
    clippy::extra_unused_type_parameters,
    reason = "the name of the test selects the runtime of the program"
)]
fn records_that_another_node_has_not_got_are_reported_on_stderr<Rt: TestRuntime>() {
    let (dir, silent) = (tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let stderr = run_program(dir.path(), &format!("{}/orders", silent.local_addr().unwrap()), false);
    assert!(stderr.starts_with("netchan: 3000 records may be lost: orders: "), "{stderr}");
    assert_eq!(stderr.lines().count(), 1, "{stderr}");
}

fn a_shutdown_fails_if_it_leaves_a_record<Rt: TestRuntime>() {
    let (node, silent) = (start(Node::<Rt>::builder()), TcpListener::bind("127.0.0.1:0").unwrap());
    let sender = Rt::wait(|| node.sender(format!("{}/a", silent.local_addr().unwrap())).open()).unwrap();
    Rt::send(&sender, NewRecord::new("left")).unwrap();
    let error = Rt::wait(|| node.shutdown(Duration::from_millis(1))).unwrap_err();
    assert_eq!((error.kind(), error.shutdown_report().unwrap().records), (ErrorKind::Closed, 1));
}

fn a_shutdown_ends_the_receivers_of_its_own_and_of_other_nodes<Rt: TestRuntime>() {
    let (pair, dir) = (Pair::<Rt, Rt>::start(), tempdir().unwrap());
    let node = start(Node::<Rt>::builder().data_dir(dir.path()));
    let _senders = (pair.sender("a"), Rt::wait(|| node.sender("a").open()).unwrap());
    let away = format!("{}/a", free_address());
    thread::scope(|scope| {
        for target in ["a", "missing", &pair.target("a"), &away] {
            let mut receiver = Rt::wait(|| node.receiver(target).cursor("c").open()).unwrap();
            scope.spawn(move || {
                closed(Rt::recv(&mut receiver));
                closed(Rt::recv(&mut receiver));
                while Rt::next_event(&mut receiver).is_some() {}
            });
            let mut watched = Rt::wait(|| node.receiver(target).open()).unwrap();
            scope.spawn(move || while Rt::next_event(&mut watched).is_some() {});

            let open = || Rt::wait(|| node.receiver_of(format!("{target}*")).open()).unwrap();
            let (mut pattern, mut watched) = (open(), open());
            scope.spawn(move || closed(Rt::recv_of(&mut pattern)));
            scope.spawn(move || while Rt::event_of(&mut watched).is_some() {});

            let mut map = Rt::wait(|| node.receiver(target).open_map()).unwrap();
            scope.spawn(move || {
                let mut changes = std::iter::repeat_with(|| Rt::wait(|| map.next()));
                closed(changes.find(|change| !matches!(change, Ok(Some(MapChange::Complete)))).unwrap());
            });
        }
        Rt::wait(|| node.shutdown(LONG)).unwrap();
    });
}

fn a_shutdown_ends_a_receiver_that_is_behind_another_node<Rt: TestRuntime>() {
    let pair = Pair::<Rt, Rt>::start();
    let sender = pair.sender("a");
    Rt::send_batch(&sender, vec![NewRecord::new(vec![0; 4000]); RECORDS as usize]).unwrap();
    Rt::flush(&sender).unwrap();
    let mut receiver = pair.receiver("a");
    Rt::wait(|| pair.client.shutdown(LONG)).unwrap();
    let mut records = std::iter::repeat_with(|| Rt::recv(&mut receiver)).take(RECORDS as usize);
    closed(records.find(Result::is_err).unwrap());
}

fn a_receiver_of_its_own_node_gets_the_last_records_before_its_end<Rt: TestRuntime>() {
    let pair = Pair::<Rt, Rt>::start();
    let sender = pair.sender("a");
    let mut receiver = Rt::wait(|| pair.server.receiver("a").from(Start::Earliest).open()).unwrap();
    Rt::send_batch(&sender, vec![NewRecord::new("last"); 10]).unwrap();
    Rt::flush(&sender).unwrap();
    Rt::wait(|| pair.server.shutdown(Duration::from_secs(2))).unwrap();
    for _ in 0..10 {
        assert_eq!(Rt::recv(&mut receiver).unwrap().unwrap().payload, "last");
    }
    closed(Rt::recv(&mut receiver));
}

fn a_shutdown_ends_requests_and_pushes<Rt: TestRuntime>() {
    let (pair, silent) = (Pair::<Rt, Rt>::start(), TcpListener::bind("127.0.0.1:0").unwrap());
    let (node, hub) = (&pair.server, silent.local_addr().unwrap());
    Rt::append(&pair.sender("a"), &["record"], None).unwrap();
    thread::scope(|scope| {
        scope.spawn(|| closed(Rt::wait(|| node.info(format!("{hub}/a")))));
        scope.spawn(|| closed(Rt::wait(|| node.push("a", format!("{hub}/copies/")).on_error(drop).run())));
        let _connections = [silent.accept().unwrap(), silent.accept().unwrap()];
        Rt::wait(|| node.shutdown(Duration::from_millis(100))).unwrap();
    });
}

fn a_shutdown_ends_the_waits_of_a_member<Rt: TestRuntime>() {
    let dir = tempdir().unwrap();
    let builder = Node::<Rt>::builder().data_dir(dir.path()).listen("127.0.0.1:0").token(cluster_token());
    let node = start(builder.join([""; 0]));
    let members = node.members().unwrap();
    let open = || Rt::wait(|| node.receiver_of("*").all().open()).unwrap();
    let (mut all, mut watched) = (open(), open());
    thread::scope(|scope| {
        scope.spawn(|| closed(Rt::wait(|| members.recv())));
        scope.spawn(|| assert_eq!(Rt::wait(|| members.next_event()), None));
        scope.spawn(move || closed(Rt::recv_of(&mut all)));
        scope.spawn(move || while Rt::event_of(&mut watched).is_some() {});
        Rt::wait(|| node.shutdown(LONG)).unwrap();
    });
}

fn a_sender_gives_up_only_while_it_has_something_to_send<Rt: TestRuntime>() {
    const LIMIT: Duration = Duration::from_secs(2);
    let (dir, address) = (tempdir().unwrap(), free_address().to_string());
    let node = start(Node::<Rt>::builder());
    let open = || Rt::wait(|| node.sender(format!("{address}/a")).give_up_after(LIMIT).open()).unwrap();
    let (quiet, busy) = (open(), open());
    let sent = Rt::send(&busy, NewRecord::new("too early")).unwrap();
    assert_eq!(Rt::durable(&sent).unwrap_err().kind(), ErrorKind::Unreachable);

    let hub = start(Node::<Rt>::builder().data_dir(dir.path()).listen(&address).insecure(cfg!(windows)));
    while !matches!(Rt::sender_event(&quiet).unwrap(), Event::Opened { .. }) {}
    Rt::durable(&Rt::send(&quiet, NewRecord::new("in time")).unwrap()).unwrap();

    // The time begins anew with the next record.
    Rt::wait(|| hub.shutdown(LONG)).unwrap();
    let sent = Rt::send(&quiet, NewRecord::new("too late")).unwrap();
    assert_eq!(Rt::durable(&sent).unwrap_err().kind(), ErrorKind::Unreachable);
}
