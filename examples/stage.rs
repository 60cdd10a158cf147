//! A stage that reads, transforms and writes each record exactly once, wherever it is stopped: `cargo run --example stage`.

use std::error::Error;

use netchan::{Node, Note, ProducerId, Start};

/// Identifies the stage, also after a restart.
const STAGE: ProducerId = ProducerId(*b"words to capital");

/// Runs until the input is sealed.
async fn stage(node: &Node) -> Result<(), Box<dyn Error>> {
    let output = node.sender("capitals").producer(STAGE).open().await?;
    let start = match str::from_utf8(output.producer().await?.note.bytes())? {
        "" => Start::Earliest,
        position => Start::Resume(position.parse()?),
    };
    let mut input = node.receiver("words").from(start).open().await?;
    while let words @ [_, ..] = &input.recv_batch(100).await?[..] {
        // The outputs and the position after their inputs are stored together, or not at all.
        let note = Note::new(input.position().ok_or("no position")?.to_string())?;
        output.append(words.iter().map(|word| word.payload.to_ascii_uppercase())).note(note).await?;
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let data = tempfile::tempdir()?;
    let node = Node::builder().data_dir(data.path()).start().await?;
    let words = node.sender("words").open().await?;
    words.send_batch((0..1000).map(|number| format!("word {number}"))).await?;
    words.seal().await?;

    // The first run is stopped as soon as it has written something. The second one does the rest.
    let mut capitals = node.receiver("capitals").from(Start::Earliest).open().await?;
    tokio::select! {
        ended = stage(&node) => ended?,
        first = capitals.recv() => drop(first?),
    }
    stage(&node).await?;
    assert_eq!(node.seal("capitals").await?.0, 1000);

    capitals.seek(Start::Earliest);
    while let Some(record) = capitals.recv().await? {
        assert_eq!(record.payload, format!("WORD {}", record.offset));
    }
    println!("each of 1000 words was written once");
    Ok(())
}

#[test]
fn it_writes_each_word_once() {
    main().expect("stage");
}
