//! Sends encrypted values from one node to another within one program: `cargo run --example typed`.

use netchan::{EncryptionKey, ErrorKind, Node, Start};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
struct Order {
    article: String,
    cents: u32,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let data = tempfile::tempdir()?;
    let here = Node::builder().data_dir(data.path()).listen("127.0.0.1:0").start().await?;
    let address = here.local_addr().ok_or("not listening")?;
    let key = EncryptionKey::random()?; // shared by sender and receiver; nodes between them do not need it

    let orders = here.sender("orders").json::<Order>().encrypt(&key).open().await?;
    for (article, cents) in [("coffee", 320), ("cake", 410)] {
        orders.send(&Order { article: article.into(), cents }).await?;
    }
    orders.seal().await?;

    // A receiver with the key can read the channel from its start at any time.
    let there = Node::builder().start().await?;
    let target = format!("{address}/orders");
    let receiver = there.receiver(&target).from(Start::Earliest).json::<Order>().encrypt(&key);
    let mut receiver = receiver.open().await?;
    let mut total = 0;
    while let Some(order) = receiver.recv().await? {
        println!("{} {:?}", order.record.offset, order.value);
        total += order.value.cents;
    }
    assert_eq!(total, 730);

    // Opening the channel with another type of content fails at once.
    let plain = there.receiver(&target).json::<Order>().open().await;
    assert_eq!(plain.map(|_| ()).map_err(|error| error.kind()), Err(ErrorKind::Content));
    Ok(())
}

#[test]
fn typed() {
    main().expect("typed");
}
