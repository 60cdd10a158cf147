//! Bridges out of a channel whose node was restored.

use netchan_nats::Memory;
use serde_json::{Value, json};

use crate::fixture::{Channel, Site, in_time};

#[track_caller]
fn assert_one_roll_back(warnings: &str) {
    assert!(warnings.starts_with("Missing") && warnings.matches("Truncated").count() == 1, "{warnings}");
}

#[tokio::test]
async fn a_relay_reports_the_roll_back_once() {
    let publish = async |channel: &Channel| {
        in_time(Box::pin(channel.bridge("s.a").publish(&Memory::new()))).await.unwrap()
    };
    let channel = Channel::with("1 2 3").await;
    assert_eq!(publish(&channel).await, 3);
    let channel = channel.restored().await;
    assert_eq!(publish(&channel).await, 0);
    assert_one_roll_back(&channel.warnings());
    assert_eq!(publish(&channel).await, 0);
    assert_eq!(channel.warnings(), "");
}

#[tokio::test]
async fn a_stream_gets_no_record_again() {
    let Some(site) = Site::new(json!({})).await else { return };
    let channel = Channel::with("1 2 3").await;
    site.write(channel.bridge("s.a")).await.unwrap();
    let channel = channel.restored().await;
    assert_eq!(site.write(channel.bridge("s.a")).await.unwrap(), 0);
    assert_one_roll_back(&channel.warnings());
    channel.send("4").await;
    site.write(channel.bridge("s.a")).await.unwrap();
    assert_eq!(channel.warnings(), "");
    assert_eq!(site.words().await, "1 2 3 4");

    site.api("STREAM.PURGE.S", Value::Null).await;
    let channel = channel.restored().await;
    channel.send("5").await;
    site.write(channel.bridge("s.a")).await.unwrap();
    assert_one_roll_back(&channel.warnings().replace("FromCursor(Offset(4))", ""));
    assert_eq!(site.words().await, "5");
}
