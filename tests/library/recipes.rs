//! The guide's stage and its loop with a cursor, beside retention and with a backlog.

use std::error::Error;
use std::time::Duration;

use netchan::{Before, Node, Note, ProducerId, Start};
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

/// Runs until the channel is sealed.
async fn alert(node: &Node) -> Result<(), Box<dyn Error>> {
    // `from` applies if the cursor does not exist yet.
    let errors = node.receiver("app").from(Start::Earliest).cursor("alerts");
    let mut errors = errors.filter("payload contains 'error'").open().await?;
    loop {
        match timeout(Duration::from_secs(1), errors.recv()).await {
            Ok(Ok(Some(record))) => println!("{:?}", record.payload),
            Ok(Ok(None)) => return Ok(errors.commit_received().await?),
            Ok(Err(error)) => return Err(error.into()),
            Err(_) => {} // nothing has matched, but the position may have moved
        }
        errors.commit_received().await?; // survives power loss
    }
}

#[test]
fn the_guide_has_these_recipes() {
    let (own, guide) = (include_str!("recipes.rs"), include_str!("../../docs/library.md"));
    for name in ["async fn stage", "async fn alert"] {
        let function =
            |text: &'static str| text[text.find(name).unwrap()..].lines().take_while(|line| *line != "}");
        assert!(function(own).eq(function(guide)), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn both_restart_after_retention_has_passed_their_last_match() {
    let node = Node::builder().in_memory().start().await.unwrap();
    let both = async || tokio::try_join!(stage(&node), alert(&node)).unwrap();
    for _restart in 0..3 {
        let day = async {
            // The first run begins before its channel exists.
            tokio::time::sleep(Duration::from_secs(5)).await;
            for name in ["words", "app"] {
                let sender = node.sender(name).open().await.unwrap();
                sender.append(["the word error"]).await.unwrap();
                tokio::time::sleep(Duration::from_secs(5)).await;
                let end = sender.append(["other"; 1000]).await.unwrap().next.unwrap();
                tokio::time::sleep(Duration::from_secs(5)).await;
                node.truncate(name, Before::Offset(end)).await.unwrap();
            }
        };
        tokio::select! { () = day => {}, _ = both() => unreachable!("nothing is sealed") }
    }
    tokio::try_join!(node.seal("words"), node.seal("app")).unwrap();
    both().await;
    assert_eq!(node.info("capitals").await.unwrap().records(), 3);
}

#[tokio::test(start_paused = true)]
async fn the_stage_takes_a_backlog_of_large_records() {
    let node = Node::builder().in_memory().start().await.unwrap();
    let words = node.sender("words").open().await.unwrap();
    words.append(["word"]).await.unwrap();
    words.send_batch(vec!["word".repeat(5000); 1200]).await.unwrap();
    words.seal().await.unwrap();
    stage(&node).await.unwrap();
    assert_eq!(node.info("capitals").await.unwrap().records(), 1201);
}
