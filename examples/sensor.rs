//! A sensor that stores its readings, and forwards each one exactly once when there is a network:
//! `cargo run --example sensor`.

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use netchan::{Node, Retention, Start};

/// How long a shutdown waits for peers.
const DEADLINE: Duration = Duration::from_secs(10);

/// Stores readings on disk, without a network.
async fn measure(data: &Path, readings: std::ops::Range<u32>) -> Result<(), Box<dyn Error>> {
    let node = Node::builder().data_dir(data).start().await?;
    let small = Retention { max_bytes: Some(64 << 20), ..Retention::default() };
    let log = node.sender("readings").retention(small).open().await?;
    for reading in readings {
        log.send(format!("{reading} lx")).await?;
    }
    node.shutdown(DEADLINE).await?; // everything is on disk, and the directory is closed
    Ok(())
}

/// Forwards the readings that the other node does not have yet, and returns their number.
async fn forward(data: &Path, house: &str) -> Result<u64, Box<dyn Error>> {
    let node = Node::builder().data_dir(data).start().await?;
    // The other node stores how far the copy is. Without `follow(false)`, this would go on with new readings.
    let push = node.push("readings", format!("{house}/room7/")).follow(false);
    let count = push.on_error(|error| eprintln!("{error}")).run().await?;
    node.shutdown(DEADLINE).await?;
    Ok(count)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let (sensor, house) = (tempfile::tempdir()?, tempfile::tempdir()?);
    measure(sensor.path(), 0..5).await?;

    let node = Node::builder().data_dir(house.path()).listen("127.0.0.1:0").start().await?;
    let address = node.local_addr().ok_or("not listening")?.to_string();
    assert_eq!(forward(sensor.path(), &address).await?, 5);
    measure(sensor.path(), 5..8).await?;
    assert_eq!(forward(sensor.path(), &address).await?, 3);
    assert_eq!(forward(sensor.path(), &address).await?, 0);

    let mut count = 0;
    let mut receiver = node.receiver("room7/readings").from(Start::Earliest).follow(false).open().await?;
    while let Some(record) = receiver.recv().await? {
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

#[tokio::test]
async fn it_goes_on_after_deleted_readings_and_with_a_new_disk() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let [house, old, new] = ["house", "old", "new"].map(|name| dir.path().join(name));
    let house = Node::builder().data_dir(house).listen("127.0.0.1:0").start().await?;
    let address = house.local_addr().ok_or("not listening")?.to_string();
    measure(&old, 0..2).await?;
    assert_eq!(forward(&old, &address).await?, 2);

    measure(&old, 2..8).await?;
    let sensor = Node::builder().data_dir(&old).start().await?;
    sensor.truncate("readings", netchan::Before::Offset(netchan::Offset(5))).await?;
    sensor.shutdown(DEADLINE).await?;
    assert_eq!([forward(&old, &address).await?, forward(&old, &address).await?], [3, 0]);

    measure(&new, 8..18).await?;
    assert_eq!([forward(&new, &address).await?, forward(&new, &address).await?], [10, 0]);
    assert_eq!(house.info("room7/readings").await?.records(), 15);
    Ok(())
}
