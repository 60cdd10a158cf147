//! The driver through which the kit tests a client. It is this test program, started again for one test, so that the
//! library is not compiled into a further program for three runtimes.

use std::time::Duration;
use std::{env, future, io, process};

use netchan_conform::Peer;
use netchan_node::Node;
use netchan_node::api::prelude::{Error, ErrorKind, NewRecord, Start};
use netchan_smol::Smol;
use netchan_std::Std;
use netchan_suite::TestRuntime;
use netchan_tokio::Tokio;

use super::bugs;
use super::shim::{Shim, Side};

/// Precedes the driver's arguments, all of which the test harness takes for names of tests.
const MARKER: &str = "as-driver";

/// The client on a runtime, or behind a shim with one of the [`bugs`].
pub(super) fn client(runtime_or_bug: &str) -> Peer {
    let program = env::current_exe().unwrap();
    let test = "conformance::driver::the_program_that_the_kit_starts";
    let command = [
        program.to_str().unwrap(),
        "--quiet",
        "--nocapture",
        "--ignored",
        "--exact",
        test,
        MARKER,
        runtime_or_bug,
    ];
    Peer::Client { command: command.map(String::from).into() }
}

#[test]
#[ignore = "only runs as a child process"]
fn the_program_that_the_kit_starts() {
    let arguments: Vec<String> = env::args().skip_while(|argument| argument != MARKER).collect();
    let [_, runtime_or_bug, verb, address, rest @ ..] = &arguments[..] else { return };
    let result = match runtime_or_bug.as_str() {
        "tokio" => drive::<Tokio>(verb, address, rest),
        "smol" => drive::<Smol>(verb, address, rest),
        "threads" => drive::<Std>(verb, address, rest),
        bug => {
            let shim = Shim::start(address.parse().unwrap(), Side::Client, bugs::edit_of(bug));
            drive::<Std>(verb, &shim.address.to_string(), rest)
        }
    };
    process::exit(result.inspect_err(|error| eprintln!("{error}")).map_or(1, |()| 0));
}

fn drive<Rt: TestRuntime>(verb: &str, address: &str, rest: &[String]) -> Result<(), Error> {
    let mut builder = Node::<Rt>::builder();
    if let Ok(token) = env::var("NETCHAN_TOKEN") {
        builder = builder.token(token);
    }
    let node = Rt::wait(|| builder.start())?;
    let target = format!("{address}/{}", rest[0]);
    let result = match verb {
        "receive" => {
            receive(&node, target, if rest[1] == "latest" { Start::Latest } else { Start::Earliest })
        }
        "publish" => publish(&node, target),
        "work" => work(&node, target, &rest[1]),
        "hold" => hold(&node, target, &rest[1]),
        _ => panic!("unknown verb {verb}"),
    };
    Rt::wait(|| node.shutdown(Duration::from_secs(60)))?;
    result
}

fn receive<Rt: TestRuntime>(node: &Node<Rt>, target: String, start: Start) -> Result<(), Error> {
    let mut receiver = Rt::wait(|| node.receiver(target).from(start).open())?;
    loop {
        match Rt::recv(&mut receiver) {
            Ok(Some(record)) => {
                println!("record {} {}", record.offset, String::from_utf8_lossy(&record.payload))
            }
            Ok(None) => return Ok(()),
            Err(error) => match error.kind() {
                ErrorKind::Gap { from, to, .. } => println!("gap {from} {to}"),
                ErrorKind::Truncated { end, .. } => println!("truncated {end}"),
                _ => return Err(error),
            },
        }
    }
}

fn publish<Rt: TestRuntime>(node: &Node<Rt>, target: String) -> Result<(), Error> {
    let sender = Rt::wait(|| node.sender(target).resend_written().open())?;
    for line in io::stdin().lines() {
        Rt::send(&sender, NewRecord::new(line.unwrap()))?;
    }
    Rt::close(&sender)
}

fn work<Rt: TestRuntime>(node: &Node<Rt>, target: String, group: &str) -> Result<(), Error> {
    let worker =
        Rt::wait(|| node.worker(target).group(group).retry_delay(Duration::ZERO, Duration::ZERO).open())?;
    loop {
        let job = match Rt::wait(|| worker.next()) {
            Ok(Some(job)) => job,
            Ok(None) => return Ok(()),
            Err(error) if matches!(error.kind(), ErrorKind::Gap { .. }) => continue,
            Err(error) => return Err(error),
        };
        println!("job {} {} {}", job.offset, job.attempt(), String::from_utf8_lossy(&job.payload));
        Rt::wait(|| if job.payload == "fail" { job.failed("as asked") } else { job.done() })?;
    }
}

fn hold<Rt: TestRuntime>(node: &Node<Rt>, target: String, group: &str) -> Result<(), Error> {
    // A renewal comes every 2 s, which leaves 8 s for a busy machine.
    let worker = Rt::wait(|| node.worker(target).group(group).lease(Duration::from_secs(10)).open())?;
    Rt::wait(|| {
        worker.run(1, |job| {
            println!("job {} {} {}", job.offset, job.attempt(), String::from_utf8_lossy(&job.payload));
            future::pending::<Result<(), String>>()
        })
    })
}
