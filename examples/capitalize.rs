//! A server shares out encrypted texts, and two workers send them back in capitals: `cargo run --example capitalize`.
//!
//! This is the example of the Go package distchan. The workers would be programs on other machines.

use netchan::{EncryptionKey, Error, Node, Start};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let data = tempfile::tempdir()?;
    let server = Node::builder().data_dir(data.path()).listen("127.0.0.1:0").start().await?;
    let address = server.local_addr().ok_or("not listening")?;
    let key = EncryptionKey::random()?; // shared by the server and its workers

    let texts = server.sender("texts").json::<String>().encrypt(&key).open().await?;
    let workers = [(); 2].map(|()| tokio::spawn(capitalize(format!("{address}/texts"), key.clone())));
    texts.workers("workers", 2).await?; // optional: jobs wait for workers

    // A call waits for its result.
    let answer: String = texts.call(&"are you there".into()).await?;
    assert_eq!(answer, "ARE YOU THERE");

    // The results of other jobs go to a channel, which ends after the last one.
    for text in ["hello world", "goodbye world"] {
        texts.send(&text.into()).await?;
    }
    texts.seal().await?; // tells the workers that no more jobs come
    let results = server.receiver("texts.results").from(Start::Earliest).json::<String>().encrypt(&key);
    let (mut results, mut capitals) = (results.open().await?, Vec::new());
    while let Some(result) = results.recv().await? {
        println!("{}", result.value);
        capitals.push(result.value);
    }
    capitals.sort();
    assert_eq!(capitals, ["GOODBYE WORLD", "HELLO WORLD"]);

    for worker in workers {
        worker.await??;
    }
    Ok(())
}

async fn capitalize(target: String, key: EncryptionKey) -> Result<(), Error> {
    let node = Node::builder().start().await?;
    let worker = node.worker(target).json::<String>().encrypt(&key).open().await?;
    while let Some(job) = worker.next().await? {
        let capitals = job.value.to_uppercase();
        job.done_with(&capitals).await?;
    }
    Ok(())
}

#[test]
fn texts_come_back_in_capitals() {
    main().expect("capitalize");
}
