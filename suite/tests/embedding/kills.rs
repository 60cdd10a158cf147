//! A stage and a counter, both built on appends, while their processes are killed. `NETCHAN_KILLS` sets how often.

use std::time::Duration;

use netchan_std::{Error, ErrorKind, Node, Note, Offset, Record, Start};

use crate::place::PATIENCE;
use crate::process::{Holder, Process, arguments, say};
use crate::promises::PRODUCER;

fn kills() -> u64 {
    std::env::var("NETCHAN_KILLS").map_or(12, |kills| kills.parse().unwrap())
}

/// The two numbers of a record.
fn numbers(record: Result<Record, Error>) -> (u64, u64) {
    let payload = record.unwrap().payload;
    let (first, second) = str::from_utf8(&payload).unwrap().split_once(' ').unwrap();
    (first.parse().unwrap(), second.parse().unwrap())
}

/// Varies the step of an append that a kill meets.
fn pause_within_an_append(rng: &mut fastrand::Rng) {
    std::thread::sleep(Duration::from_micros(rng.u64(..4000)));
}

/// Writes the offset of each input with a random number, in batches of random sizes.
#[test]
#[ignore = "a process of other tests"]
fn stage() -> Result<(), Error> {
    let Some([address]) = arguments() else { return Ok(()) };
    let node = Node::builder().start()?;
    let output = node.sender(format!("{address}/output")).producer(PRODUCER).open()?;
    let start = match str::from_utf8(output.producer()?.note.bytes()).unwrap() {
        "" => Start::Earliest,
        position => Start::Resume(position.parse().unwrap()),
    };
    let mut input = node.receiver(format!("{address}/input")).from(start).open()?;
    while let records @ [_, ..] = &input.recv_batch(fastrand::usize(1..40))?[..] {
        let note = Note::new(input.position().unwrap().to_string()).unwrap();
        output
            .append(records.iter().map(|record| format!("{} {}", record.offset, fastrand::u64(..))))
            .note(note)
            .wait()?;
    }
    say("done");
    Ok(())
}

#[test]
fn a_stage_writes_one_output_for_each_input() -> Result<(), Error> {
    let (dir, mut rng) = (tempfile::tempdir().unwrap(), fastrand::Rng::with_seed(1));
    let mut holder = Holder::start(dir.path());
    let (node, address) = (Node::builder().start()?, holder.address.clone());
    let (input, output) = (format!("{address}/input"), format!("{address}/output"));
    let start = || Process::start("kills::stage", &[&address]);
    let (mut stage, mut inputs) = (start(), 0);
    // The stage and the node are each killed `kills()` times.
    for round in 0..2 * kills() {
        let mut outputs = node.receiver(&output).open()?;
        node.sender(&input).open()?.append(vec!["input"; 200]).wait()?;
        inputs += 200;
        outputs.recv_timeout(PATIENCE)?;
        pause_within_an_append(&mut rng);
        assert!(stage.is_running());
        if round % 4 < 2 {
            stage.kill();
            stage = start();
        } else {
            holder.kill_and_restart();
        }
    }
    node.seal(&input)?;
    assert_eq!(stage.hear(), "done");
    let outputs = node.receiver(&output).from(Start::Earliest).follow(false).open()?;
    assert!(outputs.map(|record| numbers(record).0).eq(0..inputs));
    println!(
        "{inputs} inputs have one output each, after {0} kills of the stage and {0} of its node",
        kills()
    );
    Ok(())
}

/// Adds one to the last value until the file `stop` exists. Then says which values it has written, and its conflicts.
#[test]
#[ignore = "a process of other tests"]
fn incrementer() -> Result<(), Error> {
    let Some([target, id, stop]) = arguments() else { return Ok(()) };
    let node = Node::builder().start()?;
    let (sender, mut receiver) =
        (node.sender(&target).open()?, node.receiver(&target).from(Start::Earliest).open()?);
    let (mut value, mut read, mut written, mut conflicts) = (0, 0, Vec::new(), 0);
    while written.is_empty() || !std::fs::exists(&stop).unwrap() {
        let next = match sender.append([format!("{} {id}", value + 1)]).if_next(Offset(read)).wait() {
            Ok(appended) => {
                written.push(value + 1);
                appended.next.unwrap()
            }
            Err(error) => {
                let ErrorKind::Conflict { next } = error.kind() else { return Err(error) };
                conflicts += 1;
                next
            }
        };
        while read < next.0 {
            (value, read) = (numbers(receiver.next().unwrap()).0, read + 1);
        }
    }
    say(format_args!("{written:?}"));
    say(conflicts);
    Ok(())
}

#[test]
fn eight_processes_increment_one_counter() -> Result<(), Error> {
    let (dir, mut rng) = (tempfile::tempdir().unwrap(), fastrand::Rng::with_seed(2));
    let mut holder = Holder::start(dir.path());
    let (node, target, stop) =
        (Node::builder().start()?, format!("{}/counter", holder.address), dir.path().join("stop"));
    let start =
        |id: u64| Process::start("kills::incrementer", &[&target, &id.to_string(), stop.to_str().unwrap()]);
    let mut processes: Vec<_> = (0..8).map(start).collect();
    for _ in 0..kills() {
        // Each kill meets all of them at work.
        let mut updates = node.receiver(&target).open()?;
        while node.readers(&target)?.readers.len() < 2 * processes.len() + 1 {
            assert!(processes.iter_mut().all(Process::is_running));
            updates.recv_timeout(PATIENCE)?;
        }
        pause_within_an_append(&mut rng);
        holder.kill_and_restart();
    }
    std::fs::write(&stop, "").unwrap();
    let said: Vec<_> = processes
        .iter_mut()
        .map(|process| (process.hear(), process.hear().parse::<u64>().unwrap()))
        .collect();
    let stored: Vec<_> =
        node.receiver(&target).from(Start::Earliest).follow(false).open()?.map(numbers).collect();
    assert!(stored.iter().zip(1..).all(|((value, _), expected)| *value == expected));
    for (id, (written, _)) in (0..).zip(&said) {
        let own: Vec<_> = stored.iter().filter(|(_, writer)| *writer == id).map(|(value, _)| value).collect();
        assert_eq!(format!("{own:?}"), *written, "process {id}");
    }
    let conflicts: u64 = said.iter().map(|(_, conflicts)| conflicts).sum();
    assert!(conflicts > 0);
    println!(
        "{} updates and {conflicts} conflicts over {} kills; none lost or doubled",
        stored.len(),
        kills()
    );
    Ok(())
}
