//! The driver through which the kit tests a client. It is this test program, started again for one test, so that the
//! library is not compiled into a further program for three runtimes.

use std::time::Duration;
use std::{env, future, io, process, thread};

use netchan_conform::Peer;
use netchan_node::Node;
use netchan_node::api::prelude::{Error, ErrorCause, ErrorKind, NewRecord, Offset, Record, Start, TlsMode};
use netchan_smol::Smol;
use netchan_std::Std;
use netchan_suite::TestRuntime;
use netchan_tokio::Tokio;

use super::bugs;
use super::shim::{Shim, Side};

/// Precedes the driver's arguments, all of which the test harness takes for names of tests.
const MARKER: &str = "as-driver";
const COMMIT_EVERY: u64 = 5;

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
    if verb == "verbs" {
        return println!("verbs receive watch consume collect publish append call work serve tags durable");
    }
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
    if env::var_os("NETCHAN_TLS").is_some() {
        builder = builder.tls(TlsMode::Always);
    }
    let node = Rt::wait(|| builder.start())?;
    let target = format!("{address}/{}", rest[0]);
    let result = match verb {
        "receive" | "consume" => receive(&node, target, start(&rest[1]), rest.get(2)),
        "watch" | "collect" => watch(&node, target, start(&rest[1]), rest.get(2)),
        "publish" => publish(&node, target),
        "append" => append(&node, target),
        "call" => call(&node, target),
        "serve" => serve(&node, target, &rest[1]),
        "work" => work(&node, target, &rest[1]),
        "hold" => hold(&node, target, &rest[1]),
        _ => panic!("unknown verb {verb}"),
    };
    Rt::wait(|| node.shutdown(Duration::from_secs(60)))?;
    result
}

fn start(word: &str) -> Start {
    if word == "latest" { Start::Latest } else { Start::Earliest }
}

fn record_line(record: &Record) -> String {
    format!("record {} {}", record.offset, payload_with_tags(record))
}

fn has_tags() -> bool {
    env::var_os("NETCHAN_TAGS").is_some()
}

fn payload_with_tags(record: &Record) -> String {
    let text = String::from_utf8_lossy;
    let key = record.key().map(|key| format!(" key={}", text(key)));
    let headers = record.headers().map(|(name, value)| format!(" {name}:{}", text(value)));
    let tags: String = key.into_iter().chain(headers).filter(|_| has_tags()).collect();
    format!("{}{tags}", text(&record.payload))
}

fn new_record(line: String) -> NewRecord {
    let Some((payload, tags)) = line.split_once(' ').filter(|_| has_tags()) else {
        return NewRecord::new(line);
    };
    tags.split(' ').fold(NewRecord::new(payload.to_owned()), |record, tag| match tag.split_once(':') {
        Some((name, value)) => record.header(name, value),
        None => record.key(tag.trim_start_matches("key=").to_owned()),
    })
}

/// Returns the error itself if it is final.
fn event_line(error: Error) -> Result<String, Error> {
    match error.kind() {
        ErrorKind::Gap { from, to, .. } => Ok(format!("gap {from} {to}")),
        ErrorKind::Truncated { end, .. } => Ok(format!("truncated {end}")),
        ErrorKind::Conflict { next } => Ok(format!("conflict {next}")),
        _ => Err(error),
    }
}

fn receive<Rt: TestRuntime>(
    node: &Node<Rt>,
    target: String,
    start: Start,
    cursor: Option<&String>,
) -> Result<(), Error> {
    let builder = node.receiver(target).from(start);
    let mut receiver =
        Rt::wait(|| if let Some(name) = cursor { builder.cursor(name) } else { builder }.open())?;
    loop {
        match Rt::recv(&mut receiver) {
            Ok(Some(record)) => {
                println!("{}", record_line(&record));
                if cursor.is_some() && record.offset.0.is_multiple_of(COMMIT_EVERY) {
                    let position = Rt::position(&receiver).unwrap();
                    Rt::commit(&mut receiver, position)?;
                    println!("committed");
                }
            }
            Ok(None) => return Ok(()),
            Err(error) => println!("{}", event_line(error)?),
        }
    }
}

fn watch<Rt: TestRuntime>(
    node: &Node<Rt>,
    target: String,
    start: Start,
    cursor: Option<&String>,
) -> Result<(), Error> {
    let builder = node.receiver_of(target).from(start);
    let mut receiver =
        Rt::wait(|| if let Some(name) = cursor { builder.cursor(name) } else { builder }.open())?;
    loop {
        match Rt::recv_of(&mut receiver) {
            Ok(Some(received)) => {
                println!("channel {} {}", received.channel, record_line(&received.record));
                if cursor.is_some() && received.record.offset.0.is_multiple_of(COMMIT_EVERY) {
                    Rt::commit_received_of(&mut receiver)?;
                    println!("committed");
                }
            }
            Ok(None) => return Ok(()),
            // The kit keeps no list of deletions, and has no line for a gap whose offsets are unknown.
            Err(error) if error.why() == Some(ErrorCause::UnknownEnd) => {}
            Err(error) => {
                // Only the text of an error names its channel.
                let text = error.to_string();
                println!("channel {} {}", text.split(": ").next().unwrap(), event_line(error)?);
            }
        }
    }
}

fn publish<Rt: TestRuntime>(node: &Node<Rt>, target: String) -> Result<(), Error> {
    let sender = Rt::wait(|| node.sender(target).resend_written().open())?;
    for line in io::stdin().lines() {
        Rt::send(&sender, new_record(line.unwrap()))?;
    }
    Rt::close(&sender)
}

fn append<Rt: TestRuntime>(node: &Node<Rt>, target: String) -> Result<(), Error> {
    let sender = Rt::wait(|| node.sender(target).resend_written().open())?;
    for line in io::stdin().lines() {
        match line.unwrap().split(' ').collect::<Vec<_>>()[..] {
            ["send", payload] => drop(Rt::send(&sender, NewRecord::new(payload.to_owned()))?),
            ["append", condition, ref payloads @ ..] => {
                match Rt::append(&sender, payloads, condition.parse().ok().map(Offset)) {
                    Ok(Some(first)) => println!("appended {first}"),
                    Ok(None) => println!("appended none"),
                    Err(error) => println!("{}", event_line(error)?),
                }
            }
            ["flush"] => {
                Rt::flush(&sender)?;
                println!("flushed");
            }
            _ => panic!("unknown command"),
        }
    }
    Rt::close(&sender)
}

fn call<Rt: TestRuntime>(node: &Node<Rt>, target: String) -> Result<(), Error> {
    let sender = Rt::wait(|| node.sender(target).open())?;
    for line in io::stdin().lines() {
        let result = Rt::call(&sender, NewRecord::new(line.unwrap()), Duration::from_secs(3600), true)?;
        println!("answer {}", String::from_utf8_lossy(&result.payload));
    }
    Ok(())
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
        println!("job {} {} {}", job.offset, job.attempt(), payload_with_tags(&job));
        match Rt::wait(|| if job.payload == "fail" { job.failed("as asked") } else { job.done() }) {
            Err(error) if error.kind() == ErrorKind::JobLost => {}
            answered => answered?,
        }
    }
}

fn serve<Rt: TestRuntime>(node: &Node<Rt>, target: String, group: &str) -> Result<(), Error> {
    let worker = Rt::wait(|| node.worker(target).group(group).open())?;
    let stopper = worker.stopper();
    thread::spawn(move || {
        io::stdin().lines().for_each(drop);
        stopper.stop();
    });
    Rt::wait(|| {
        worker.run(1, |job| {
            let payload = String::from_utf8_lossy(&job.payload).into_owned();
            println!("job {} {} {payload}", job.offset, job.attempt());
            future::ready(if payload == "fail" { Err("as asked") } else { Ok(NewRecord::new(payload)) })
        })
    })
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
