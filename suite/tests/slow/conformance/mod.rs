//! The conformance kit (`spec/conform`) passes each adapter, and fails peers with a bug.

mod bugs;
mod driver;
mod shim;

use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use netchan_conform::{Options, Peer, Report, Verdict};
use netchan_node::Node;
use netchan_smol::Smol;
use netchan_std::Std;
use netchan_suite::{Pair, TestRuntime};
use netchan_tokio::Tokio;
use tempfile::TempDir;

use self::shim::{Shim, Side};

const TOKEN: &str = "5d1c0f7e9a3b48c2a6e4";

/// A node that requires [`TOKEN`].
struct Server<Rt: TestRuntime> {
    node: Node<Rt>,
    _dir: TempDir,
}

impl<Rt: TestRuntime> Server<Rt> {
    fn start() -> Server<Rt> {
        let dir = tempfile::tempdir().unwrap();
        let builder = Node::<Rt>::builder().data_dir(dir.path()).listen("127.0.0.1:0").token(TOKEN);
        Server { node: Rt::wait(|| builder.start()).unwrap(), _dir: dir }
    }

    fn address(&self) -> SocketAddr {
        self.node.local_addr().unwrap()
    }
}

fn server_at(address: SocketAddr) -> Peer {
    Peer::Server { address, token: Some(TOKEN.into()), sample: None }
}

/// Options with which a busy machine fails no case.
fn patient() -> Options {
    let mut options = Options::default();
    options.timeout = Duration::from_secs(120);
    options
}

fn run(peer: &Peer, options: &Options) -> Report {
    netchan_conform::run(peer, options, |outcome| {
        if outcome.verdict != Verdict::Passed {
            println!("{outcome}");
        }
    })
}

#[track_caller]
fn assert_passes(peer: &Peer, options: &Options) {
    let report = run(peer, options);
    println!("{report}");
    assert!(report.passed() > 0 && report.passed() == report.outcomes.len(), "{report}");
}

/// NC-HSK-037
#[test]
fn tokio_conforms_as_a_server() {
    assert_passes(&server_at(Server::<Tokio>::start().address()), &patient());
}

#[test]
fn smol_conforms_as_a_server() {
    assert_passes(&server_at(Server::<Smol>::start().address()), &patient());
}

#[test]
fn plain_threads_conform_as_a_server() {
    assert_passes(&server_at(Server::<Std>::start().address()), &patient());
}

/// NC-POS-035, NC-PUB-060, NC-WRK-100
#[test]
fn tokio_conforms_as_a_client() {
    assert_passes(&driver::client("tokio"), &patient());
}

#[test]
fn smol_conforms_as_a_client() {
    assert_passes(&driver::client("smol"), &patient());
}

#[test]
fn plain_threads_conform_as_a_client() {
    assert_passes(&driver::client("threads"), &patient());
}

/// NC-MIN-005, NC-MIN-006, NC-MIN-007
#[test]
fn the_clients_of_each_adapter_are_strict() {
    let mut options = patient();
    (options.strict, options.only) = (true, vec!["strict".into()]);
    thread::scope(|threads| {
        for runtime in ["tokio", "smol", "threads"] {
            let options = &options;
            threads.spawn(move || assert_passes(&driver::client(runtime), options));
        }
    });
}

#[test]
fn the_clients_of_each_adapter_lose_and_double_nothing_in_seeded_runs() {
    thread::scope(|threads| {
        for (runtime, seed) in ["tokio", "smol", "threads"].into_iter().zip(1..) {
            let mut options = patient();
            (options.strict, options.only, options.seeds) = (true, vec!["seeded".into()], seed..seed + 1);
            threads.spawn(move || assert_passes(&driver::client(runtime), &options));
        }
    });
}

#[test]
fn cases_that_a_read_only_server_leaves_out_are_skipped() {
    let pair = Pair::<Std, Std>::start();
    let sample = pair.sender("sample");
    for payload in ["a", "b", "c"] {
        sample.send(payload).unwrap().durable().unwrap();
    }
    let shim = Shim::start(pair.address, Side::Server, |frame, _| {
        if frame.leaves(shim::SERVES) {
            let types = usize::from(frame.payload[0]);
            frame.payload.splice(..=types, [1, shim::OPEN]);
        }
    });
    let peer = Peer::Server { address: shim.address, token: None, sample: Some("sample".into()) };
    let report = run(&peer, &patient());
    assert_eq!(report.failed(), 0);
    for outcome in &report.outcomes {
        match outcome.case.statement {
            "NC-STR-007" => assert_eq!(outcome.verdict, Verdict::Passed),
            "NC-PUB-013" | "NC-HSK-020" => assert!(matches!(outcome.verdict, Verdict::Skipped { .. })),
            _ => {}
        }
    }
}

#[test]
fn unsupported_skips_a_case_only_if_a_minimal_node_may_say_so() {
    let server = Server::<Std>::start();
    let shim = Shim::start(server.address(), Side::Server, |frame, _| {
        if frame.leaves(shim::ERROR) {
            frame.put(0, &0x010A_u16.to_le_bytes());
        }
    });
    let mut options = patient();
    options.only = vec!["NC-PUB-002".into(), "NC-STR-002".into()];
    let report = run(&server_at(shim.address), &options);
    let verdicts: Vec<_> = report.outcomes.iter().map(|outcome| &outcome.verdict).collect();
    assert!(matches!(verdicts[..], [Verdict::Skipped { .. }, Verdict::Failed { .. }]), "{report}");
}
