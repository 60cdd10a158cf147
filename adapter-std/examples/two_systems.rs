//! Both ends of a channel between two operating systems, and a data directory that moves between them.
//! `suite/windows-sender` runs it on Linux and Windows.

use std::time::Duration;

use netchan_std::{NewRecord, Node, NodeBuilder, Offset, Start, TlsMode};

type Result = std::result::Result<(), Box<dyn std::error::Error>>;

const SEGMENT_BYTES: u64 = 8 << 10;
const PATIENCE: Duration = Duration::from_secs(120);
/// Windows reserves some of these as names of files.
const CHANNELS: [&str; 3] = ["orders/eu", "nul", "aux/con.log"];
/// Records that each visit appends to each channel.
const RECORDS: u64 = 300;

fn with_tls() -> NodeBuilder {
    Node::builder().token("known to both systems").tls(TlsMode::Always)
}

/// Sends `OFFSET RUN` until it is killed, and prints each record once it is durable.
fn send(dir: &str, address: &str, run: &str) -> Result {
    let node = with_tls().data_dir(dir).listen(address).start()?;
    let sender = node.sender("numbers").segment_bytes(SEGMENT_BYTES).open()?;
    for first in (sender.info()?.next.0..).step_by(10) {
        let texts = (first..first + 10).map(|offset| format!("{offset} {run}"));
        let queued: Vec<_> = texts.map(|text| (sender.send(text.clone()), text)).collect();
        for (sent, text) in queued {
            sent?.durable()?;
            println!("{text}");
        }
    }
    Ok(())
}

/// Seals the channel, and serves it until it is killed.
fn seal(dir: &str, address: &str) -> Result {
    let node = with_tls().data_dir(dir).listen(address).start()?;
    node.seal("numbers")?;
    loop {
        std::thread::park();
    }
}

/// Prints each record up to the seal.
fn receive(node: NodeBuilder, channel: &str) -> Result {
    let node = node.start()?;
    let mut receiver = node.receiver(channel).from(Start::Earliest).open()?;
    while let Some(record) = receiver.recv_timeout(PATIENCE)? {
        println!("{}", str::from_utf8(&record.payload)?);
    }
    Ok(())
}

/// Checks everything that the earlier visits wrote. Then appends, moves a cursor, and adds a sealed channel.
fn visit(dir: &str, earlier: u64) -> Result {
    let node = Node::builder().data_dir(dir).start()?;
    let stored = earlier * RECORDS;
    for name in CHANNELS {
        let payload = |offset: u64| format!("{name} {offset}\r\n\x1a\n").repeat(8);
        let sender = node.sender(name).segment_bytes(SEGMENT_BYTES).open()?;
        assert_eq!(sender.info()?.next, Offset(stored));
        for offset in stored..stored + RECORDS {
            let sent = sender.send(NewRecord::new(payload(offset)).key(offset.to_string()))?;
            if offset % 20 == 0 {
                sent.durable()?; // one batch would fill only one segment
            }
        }
        sender.flush()?;

        let receiver = || node.receiver(name).from(Start::Earliest).follow(false);
        let mut all = receiver().open()?;
        for offset in 0..stored + RECORDS {
            let record = all.recv()?.ok_or("a record is missing")?;
            assert_eq!(record.payload, payload(offset));
            assert_eq!(&record.key().ok_or("a key is missing")?[..], offset.to_string().as_bytes());
        }
        assert!(all.recv()?.is_none());

        let mut cursor = receiver().cursor("visitor").open()?;
        assert_eq!(cursor.recv()?.map(|record| record.offset), Some(Offset(earlier)));
        cursor.commit_received()?;
    }
    for visit in 0..earlier {
        let mut sealed = node.receiver(format!("sealed/{visit}")).from(Start::Earliest).open()?;
        assert_eq!(sealed.recv_timeout(PATIENCE)?.ok_or("a record is missing")?.payload, "last");
        assert!(sealed.recv_timeout(PATIENCE)?.is_none());
    }
    let sender = node.sender(format!("sealed/{earlier}")).open()?;
    sender.send("last")?;
    sender.seal()?;
    node.shutdown(PATIENCE)?;
    Ok(())
}

fn main() -> Result {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["send", dir, address, run] => send(dir, address, run),
        ["seal", dir, address] => seal(dir, address),
        ["receive", address] => receive(with_tls(), &format!("{address}/numbers")),
        ["read", dir] => receive(Node::builder().data_dir(dir), "numbers"),
        ["visit", dir, earlier] => visit(dir, earlier.parse()?),
        _ => Err("expected send, seal, receive, read or visit, as in suite/windows-sender".into()),
    }
}
