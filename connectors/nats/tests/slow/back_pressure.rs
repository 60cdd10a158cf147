//! Streams that refuse new messages when they are full.

use std::time::Duration;

use futures_util::StreamExt;
use netchan_nats::Error;
use serde_json::{Value, json};
use tokio::sync::oneshot;

use crate::fixture::{Channel, JETSTREAM, Site, in_time, wait_until};

const WORDS: &str = "a b c d e f g h i j k l m n o";

#[tokio::test]
async fn a_bridge_waits_until_a_full_stream_has_room() {
    for (subject, mut stream) in [
        ("s.a", json!({ "retention": "workqueue", "max_msgs": 10 })),
        ("s.{key}", json!({ "max_msgs": 10 })),
        ("s.a", json!({ "max_msgs_per_subject": 10, "discard_new_per_subject": true })),
        ("s.a", json!({ "max_bytes": 1800 })),
        ("s.a", json!({ "max_bytes": 1800, "storage": "memory" })),
    ] {
        stream["discard"] = json!("new");
        let Some(site) = Site::new(stream).await else { return };
        let channel = Channel::with(WORDS).await;
        let making_room = async {
            wait_until(async || channel.warnings().contains("is full")).await;
            let words = site.words().await;
            site.api("STREAM.PURGE.S", Value::Null).await;
            Ok(words)
        };
        let (passed, first) = tokio::try_join!(site.write(channel.bridge(subject)), making_room).unwrap();
        assert_eq!((passed, format!("{first} {}", site.words().await)), (15, WORDS.into()));
    }
}

#[tokio::test]
async fn the_worker_of_a_small_queue_gets_each_record_once() {
    let words: Vec<_> = (0..100).map(|number| number.to_string()).collect();
    for (limit, most) in [("max_msgs", 5), ("max_bytes", 1000)] {
        let Some(site) = Site::new(json!({ "retention": "workqueue", "discard": "new", limit: most })).await
        else {
            return;
        };
        let (channel, mut jobs) =
            (Channel::with(&words.join(" ")).await, site.client.subscribe("jobs").await.unwrap());
        site.add_consumer("worker", "").await;
        site.client
            .publish_with_reply("$JS.API.CONSUMER.MSG.NEXT.S.worker", "jobs", "100".into())
            .await
            .unwrap();
        let working = async {
            for word in &words {
                let job = in_time(jobs.next()).await.unwrap();
                assert_eq!(job.payload, word);
                site.client.publish(job.reply.unwrap(), "".into()).await.unwrap();
            }
            Ok(())
        };
        assert_eq!(tokio::try_join!(site.write(channel.bridge("s.a")), working).unwrap().0, 100);
    }
}

#[tokio::test]
async fn a_message_that_almost_fits_does_not_displace_the_oldest() {
    let Some(site) = Site::new(json!({})).await else { return };
    let channel = Channel::with(WORDS).await;
    for bytes in (500..700).step_by(25) {
        site.delete().await;
        site.set("CREATE.S", json!({ "discard": "new", "max_bytes": bytes })).await;
        tokio::select! {
            result = site.write(channel.bridge("s.a")) => panic!("{result:?}"),
            () = wait_until(async || channel.warnings().contains("is full")) => {}
        }
        assert!(site.words().await.starts_with("a b"));
    }
}

#[tokio::test]
async fn a_stop_ends_the_wait_for_a_full_account_or_server_and_loses_nothing() {
    let account = "accounts { A { jetstream { max_file: 1800 }, users: [{ user: a, password: a }] } }";
    for config in [
        format!("{JETSTREAM}\n{account}\nno_auth_user: a\nauthorization {{ timeout: 60 }}"),
        "jetstream { store_dir: store, max_file_store: 1800 }".into(),
    ] {
        let Some(site) = Site::with_config(&config, json!({})).await else { return };
        let (channel, (stop, stopped)) = (Channel::with(WORDS).await, oneshot::channel::<()>());
        let bridge = channel.bridge("s.a").until(async { _ = stopped.await });
        let stopping = async {
            wait_until(async || channel.warnings().contains("is full")).await;
            drop(stop);
            Ok(())
        };
        let (passed, ()) = tokio::try_join!(site.write(bridge), stopping).unwrap();
        // Server 2.9 stores a message beyond the account's limit for a moment.
        wait_until(async || site.messages().await.len() as u64 == passed).await;
        let first = site.words().await;
        site.api("STREAM.PURGE.S", Value::Null).await;
        site.write(channel.bridge("s.a")).await.unwrap();
        assert_eq!(format!("{first} {}", site.words().await), WORDS);
    }
}

#[tokio::test]
async fn a_time_limit_ends_the_wait_without_blaming_the_record() {
    let Some(site) = Site::new(json!({ "discard": "new", "max_msgs": 1 })).await else { return };
    let channel = Channel::with("a b").await;
    let result = site.write(channel.bridge("s.a").give_up_after(Duration::from_secs(5))).await;
    assert!(matches!(&result, Err(Error::Unavailable(why)) if why.contains("is full")), "{result:?}");
}

#[tokio::test]
async fn a_record_that_can_never_fit_is_refused() {
    for (stream, name) in [
        (json!({ "discard": "new", "max_bytes": 1000 }), "max_bytes"),
        (json!({ "max_bytes": 1000 }), "max_bytes"),
        (json!({ "max_msg_size": 1000 }), "message size"),
    ] {
        let Some(site) = Site::new(stream).await else { return };
        let channel = Channel::with(&format!("a {} b", "x".repeat(1000))).await;
        let result = site.write(channel.bridge("s.a")).await;
        assert!(matches!(&result, Err(Error::Record { why, .. }) if why.contains(name)), "{result:?}");
        site.write(channel.bridge("s.a").skip([1])).await.unwrap();
        assert_eq!(site.words().await, "a b");
    }
}
