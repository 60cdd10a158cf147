//! A stage that reads, transforms and writes each record exactly once, wherever it is stopped: `cargo run --example stage`.

use std::error::Error;
use std::time::Duration;

use netchan::{Node, Note, ProducerId, Start};
use tokio::time::timeout;

/// Runs until the input is sealed.
async fn stage(node: &Node) -> Result<(), Box<dyn Error>> {
    let output = node.sender("capitals").producer(ProducerId(*b"words to capital")).open().await?;
    let mut stored = match str::from_utf8(output.producer().await?.note.bytes())? {
        "" => None,
        position => Some(position.parse()?),
    };
    let start = stored.map_or(Start::Earliest, Start::Resume);
    let mut input = node.receiver("words").from(start).filter("payload contains 'word'").open().await?;
    let mut has_ended = false;
    while !has_ended {
        let (mut capitals, mut bytes) = (Vec::new(), 0);
        // An append has a size limit, so a backlog takes several.
        while !has_ended && bytes < 1 << 20 && capitals.len() < 1000 {
            let wait = Duration::from_secs(if capitals.is_empty() { 1 } else { 0 });
            let Ok(word) = timeout(wait, input.recv()).await else { break };
            let capital = word?.map(|word| word.payload.to_ascii_uppercase());
            has_ended = capital.is_none();
            bytes += capital.as_ref().map_or(0, Vec::len);
            capitals.extend(capital);
        }
        // The position also moves past records that do not match, so it is stored without outputs too.
        if let Some(position) = input.position().filter(|position| Some(*position) != stored) {
            output.append(capitals).note(Note::new(position.to_string())?).await?;
            stored = Some(position);
        }
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let data = tempfile::tempdir()?;
    let node = Node::builder().data_dir(data.path()).start().await?;
    let words = node.sender("words").open().await?;
    words.send_batch((0..5000).map(|number| format!("word {number}"))).await?;
    words.seal().await?;

    // The first run is stopped as soon as it has written something. The second one does the rest.
    let mut capitals = node.receiver("capitals").from(Start::Earliest).open().await?;
    tokio::select! {
        ended = stage(&node) => ended?,
        first = capitals.recv() => drop(first?),
    }
    // A dropped sender still delivers its last append. The shutdown waits for that, so the two runs do not overlap.
    drop(capitals);
    node.shutdown(Duration::from_secs(60)).await?;
    let node = Node::builder().data_dir(data.path()).start().await?;
    stage(&node).await?;
    assert_eq!(node.seal("capitals").await?.0, 5000);

    let mut capitals = node.receiver("capitals").from(Start::Earliest).open().await?;
    while let Some(record) = capitals.recv().await? {
        assert_eq!(record.payload, format!("WORD {}", record.offset));
    }
    println!("each of 5000 words was written once");
    Ok(())
}

#[test]
fn it_writes_each_word_once() {
    main().expect("stage");
}
