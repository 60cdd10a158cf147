//! A sensor that stores its readings, and forwards each one exactly once when there is a network:
//! `cargo run -p netchan-std --example std_sensor`.

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use netchan_std::{Node, Retention, Start};

/// How long a shutdown waits for peers.
const DEADLINE: Duration = Duration::from_secs(10);

/// Stores readings on disk, without a network.
fn measure(data: &Path, readings: std::ops::Range<u32>) -> Result<(), Box<dyn Error>> {
    let node = Node::builder().data_dir(data).start()?;
    let small = Retention { max_bytes: Some(64 << 20), ..Retention::default() };
    let log = node.sender("readings").retention(small).open()?;
    for reading in readings {
        log.send(format!("{reading} lx"))?;
    }
    node.shutdown(DEADLINE)?.into_result()?; // everything is on disk, and the directory is closed
    Ok(())
}

/// Forwards the readings that the other node does not have yet, and returns their number.
fn forward(data: &Path, house: &str) -> Result<u64, Box<dyn Error>> {
    let node = Node::builder().data_dir(data).start()?;
    // The other node stores how far the copy is. Without `follow(false)`, this would go on with new readings.
    let push = node.push("readings", format!("{house}/room7/")).follow(false);
    let count = push.on_error(|error| eprintln!("{error}")).run()?;
    node.shutdown(DEADLINE)?.into_result()?;
    Ok(count)
}

fn main() -> Result<(), Box<dyn Error>> {
    let (sensor, house) = (tempfile::tempdir()?, tempfile::tempdir()?);
    measure(sensor.path(), 0..5)?;

    let node = Node::builder().data_dir(house.path()).listen("127.0.0.1:0").start()?;
    let address = node.local_addr().ok_or("not listening")?.to_string();
    assert_eq!(forward(sensor.path(), &address)?, 5);
    measure(sensor.path(), 5..8)?;
    assert_eq!(forward(sensor.path(), &address)?, 3);
    assert_eq!(forward(sensor.path(), &address)?, 0);

    let mut count = 0;
    for record in node.receiver("room7/readings").from(Start::Earliest).follow(false).open()? {
        let record = record?;
        println!("{} {}", record.offset, String::from_utf8_lossy(&record.payload));
        assert_eq!(record.payload, format!("{count} lx"));
        count += 1;
    }
    assert_eq!(count, 8);
    Ok(())
}

#[test]
fn sensor() {
    main().expect("sensor");
}
