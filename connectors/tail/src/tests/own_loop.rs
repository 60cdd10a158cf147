//! The loop that the README describes, on a real disk and with a blocking node.

use std::collections::HashMap;

use netchan::blocking::{ChannelName, Node, Note};

use crate::{Follower, Options, Step};

#[test]
fn a_loop_without_a_runtime_sends_each_line_once() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let (log, node) =
        (dir.path().join("app.log"), Node::builder().data_dir(dir.path().join("node")).start()?);
    let mut options = Options::new(ChannelName::new("app")?, [&log]);
    options.state_dir = Some(dir.path().join("journals"));
    options.follows = false; // end at the present end of the files

    std::fs::write(&log, "one\n")?;
    send(&node, options.clone())?;
    std::fs::write(&log, "one\ntwo\n")?;
    std::fs::rename(&log, dir.path().join("app.log.1"))?;
    std::fs::write(&log, "three\n")?;
    send(&node, options)?;
    assert_eq!(node.info("app")?.next.0, 3);
    Ok(())
}

fn send(node: &Node, options: Options) -> Result<(), Box<dyn std::error::Error>> {
    let (mut follower, mut senders) = (Follower::open(options)?, HashMap::new());
    while !follower.is_done() {
        let step = follower.poll()?;
        while follower.next_event().is_some() {}
        let Some((producer, step)) = step else {
            std::thread::sleep(Follower::INTERVAL);
            continue;
        };
        if let Step::Open = step {
            let sender = node.sender("app").producer(producer).open()?;
            let known = sender.producer()?;
            follower.opened(producer, sender.info()?.id, known.next_sequence, known.note.bytes())?;
            senders.insert(producer, (sender, known.next_sequence, 0));
        }
        // After a kill, reading begins before the end of what the channel has.
        let (sender, known, next) = senders.get_mut(&producer).ok_or("no sender")?;
        match step {
            Step::Begin(begin) => *next = begin.sequence,
            Step::Records(records) => {
                for piece in records.chunk.pieces() {
                    if next >= known {
                        sender.send(piece.payload)?;
                    }
                    *next += 1;
                }
            }
            Step::Checkpoint(checkpoint) => {
                if let Some(note) = checkpoint.note(*next).filter(|_| next >= known) {
                    sender.note(*next, Note::new(note)?)?;
                }
                sender.flush()?;
                follower.acknowledge(&checkpoint, *next);
            }
            Step::TooLong(error) => return Err(error.into()),
            Step::Close => {
                sender.close()?;
                senders.remove(&producer);
            }
            _ => {}
        }
    }
    Ok(())
}
