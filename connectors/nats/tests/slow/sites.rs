//! Several servers and domains with streams of one name, and the positions of release cd9c335.

use std::fs;

use netchan::{NewRecord, Note, ProducerId, Start, Timestamp};
use netchan_nats::Error;
use serde_json::{Value, json};

use crate::fixture::{Channel, Site, assert_refused, wait_until};

#[track_caller]
fn assert_foreign(result: Result<u64, Error>) {
    assert!(matches!(result, Err(Error::OtherStream(_))), "{result:?}");
}

async fn two(stream: Value) -> Option<(Site, Site)> {
    Some((Site::new(stream.clone()).await?, Site::new(stream).await?))
}

/// Restarts each server at the other's address.
async fn swap_addresses(one: Site, other: Site) -> (Site, Site) {
    let (mut one, mut other) = (one.server, other.server);
    one.stop("TERM");
    other.stop("TERM");
    let spare = one.store().with_extension("spare");
    for (from, to) in [(one.store(), spare.clone()), (other.store(), one.store()), (spare, other.store())] {
        fs::rename(from, to).unwrap();
    }
    one.start_again();
    other.start_again();
    (Site::connect(other).await, Site::connect(one).await)
}

#[tokio::test]
async fn a_second_server_is_refused_until_it_has_a_site() {
    for (older, newer) in [("b1 b2 b3", "b4"), ("b1", "b2"), ("b1", "b2 b3 b4")] {
        let (Some((a, b)), channel) = (two(json!({})).await, Channel::new().await) else { return };
        b.publish("s.a", older).await;
        a.publish("s.a", "a1 a2 a3").await;
        b.publish("s.a", newer).await;
        a.read(channel.bridge("s.a")).await.unwrap();
        assert_foreign(b.read(channel.bridge("s.a")).await);
        b.read(channel.bridge("s.a").site("b")).await.unwrap();
        a.publish("s.a", "a4").await;
        a.read(channel.bridge("s.a")).await.unwrap();
        assert_foreign(a.read(channel.bridge("s.a").site("b")).await);
        assert_eq!(channel.words().await, format!("a1 a2 a3 {older} {newer} a4"));
        assert_eq!(channel.warnings(), "");
    }
}

#[tokio::test]
async fn sites_are_followed_at_the_same_time() {
    let (Some((a, b)), channel) = (two(json!({})).await, Channel::with("0").await) else { return };
    let publishing = async {
        for (site, word) in [(&a, "1"), (&b, "2"), (&a, "3"), (&b, "4")] {
            site.publish("s.a", word).await;
            wait_until(async || channel.words().await.ends_with(word)).await;
        }
    };
    tokio::select! {
        result = a.read(channel.bridge("s.a").site("a").follow(true)) => panic!("{result:?}"),
        result = b.read(channel.bridge("s.a").site("b").follow(true)) => panic!("{result:?}"),
        () = publishing => assert_eq!(channel.words().await, "0 1 2 3 4"),
    }
}

#[tokio::test]
async fn a_position_stays_with_its_stream_when_addresses_change() {
    let Some((a, b)) = two(json!({})).await else { return };
    let (of_a, of_b) = (Channel::new().await, Channel::new().await);
    for (site, channel) in [(&a, &of_a), (&b, &of_b)] {
        site.publish("s.a", "1 2").await;
        site.read(channel.bridge("s.a")).await.unwrap();
    }
    a.api("STREAM.PURGE.S", Value::Null).await;
    let (a, b) = swap_addresses(a, b).await;
    assert_foreign(a.read(of_b.bridge("s.a")).await);
    assert_foreign(b.read(of_a.bridge("s.a")).await);
    for (site, channel) in [(&a, &of_a), (&b, &of_b)] {
        site.publish("s.a", "3").await;
        site.read(channel.bridge("s.a")).await.unwrap();
        assert_eq!(channel.words().await + &channel.warnings(), "1 2 3");
    }
}

/// Server 2.9 then reports the time of the restart before as the stream's creation time.
#[tokio::test]
async fn updates_and_restarts_do_not_make_another_stream() {
    let (Some(mut site), channel) = (Site::new(json!({})).await, Channel::new().await) else { return };
    for round in 1..=4 {
        site.publish("s.a", "kept deleted").await;
        assert_eq!(site.read(channel.bridge("s.a")).await.unwrap(), 2);
        site.api("STREAM.MSG.DELETE.S", json!({ "seq": 2 * round })).await;
        site.set("UPDATE.S", json!({ "max_msgs": 100 + round })).await;
        site.server.stop("TERM");
        site.server.start_again();
        site = Site::connect(site.server).await;
    }
    assert_eq!(channel.warnings(), "");
}

#[tokio::test]
async fn a_restored_or_new_stream_is_written_again_and_its_reader_is_told() {
    let Some(mut site) = Site::new(json!({})).await else { return };
    let (out, back) = (Channel::new().await, Channel::new().await);
    for (words, script) in [("0 1", "cp -a store backup"), ("2 3", "rm -r store; mv backup store")] {
        out.send(words).await;
        site.write(out.bridge("s.a")).await.unwrap();
        site.read(back.bridge("s.a")).await.unwrap();
        site.server.stop("TERM");
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", script]).current_dir(site.server.store().parent().unwrap());
        assert!(shell.status().unwrap().success());
        site.server.start_again();
        site = Site::connect(site.server).await;
    }
    for warnings in ["Republishing(Offset(2))StreamRolledBack(3)", "StreamRolledBack(1)"] {
        site.write(out.bridge("s.a")).await.unwrap();
        site.read(back.bridge("s.a")).await.unwrap();
        assert_eq!(out.warnings() + &back.warnings(), warnings);
        site.delete().await;
        site.set("CREATE.S", json!({})).await;
    }
    site.read(back.bridge("s.a")).await.unwrap();
    assert_eq!(back.warnings(), "StreamRolledBack(1)");
    assert_eq!(back.words().await, "0 1 2 3 2 3 0 1 2 3");
}

#[tokio::test]
async fn the_work_queue_of_each_site_gets_every_record() {
    let Some((a, b)) = two(json!({ "retention": "workqueue" })).await else { return };
    let channel = Channel::new().await;
    for words in ["1 2", "3 4"] {
        channel.send(words).await;
        for (site, name) in [(&a, "a"), (&b, "b")] {
            site.write(channel.bridge("s.a").site(name)).await.unwrap();
            assert_eq!(site.words().await, words);
            site.api("STREAM.PURGE.S", Value::Null).await;
        }
    }
}

#[tokio::test]
async fn a_stream_in_another_domain_is_read_and_written() {
    let config = "jetstream { store_dir: store, domain: hub }
        leafnodes { host: 127.0.0.1, port: -1, authorization { timeout: 60 } }";
    let Some(hub) = Site::with_config(config, json!({ "subjects": ["s.hub", "s.both"] })).await else {
        return;
    };
    let log = fs::read_to_string(hub.server.store().with_file_name("log")).unwrap();
    let (_, address) = log.lines().find_map(|line| line.split_once("leafnode connections on ")).unwrap();
    let config = format!(
        "jetstream {{ store_dir: store, domain: leaf }}\nleafnodes {{ remotes: [{{ url: \"nats://{address}\" }}] }}"
    );
    let leaf = Site::with_config(&config, json!({ "subjects": ["s.leaf", "s.both"] })).await.unwrap();
    wait_until(async || hub.client.request("$JS.leaf.API.INFO", "".into()).await.is_ok()).await;
    wait_until(async || hub.client.request("s.leaf", "leaf".into()).await.is_ok()).await;
    hub.publish("s.hub", "hub").await;

    let (out, back) = (Channel::with("1 2").await, Channel::new().await);
    hub.read(back.bridge("s.*")).await.unwrap();
    assert_eq!(hub.read(back.bridge("s.*").domain("hub")).await.unwrap(), 0);
    for subject in ["s.leaf", "s.both"] {
        hub.write(out.bridge(subject).domain("leaf")).await.unwrap();
    }
    assert_refused(hub.read(back.bridge("s.*").domain("none")).await, "domain none");
    assert_refused(hub.read(back.bridge("s.*").domain("a.b")).await, "invalid domain");
    assert_foreign(hub.read(back.bridge("s.*").domain("leaf")).await);
    hub.read(back.bridge("s.*").domain("leaf").site("leaf")).await.unwrap();
    assert_eq!(leaf.words().await, "leaf 1 2 1 2");
    assert_eq!(back.words().await, "hub leaf 1 2 1 2");
}

/// The identity that the release derives from the stream `S` and the subject `a`.
const RELEASED_ID: u128 = 0xdc80b993832a23924c3296fc926fad2c;

#[tokio::test]
async fn a_reader_of_the_release_continues_in_the_middle_of_a_batch() {
    let (Some((a, b)), channel) = (two(json!({ "subjects": ["a"] })).await, Channel::new().await) else {
        return;
    };
    b.publish("a", "b1 b2 b3").await;
    a.publish("a", "1 2 3 4").await;
    let third = a.api("STREAM.MSG.GET.S", json!({ "seq": 3 })).await;
    let time: Timestamp = third["message"]["time"].as_str().unwrap().parse().unwrap();
    // The note lists the messages 1 to 3, and the bridge was killed after two.
    let mut note = b"nats1\x00\x00\x03".to_vec();
    note.extend((0..9).map(|at| ((time.0 >> (7 * at)) as u8 & 0x7f) | if at < 8 { 0x80 } else { 0 }));
    note.extend([0, 3]);
    let sender =
        channel.node.sender("c").producer(ProducerId(RELEASED_ID.to_be_bytes())).open().await.unwrap();
    sender.producer().await.unwrap();
    sender.note(0, Note::new(note).unwrap()).await.unwrap();
    sender.send_batch(&[NewRecord::new("1"), NewRecord::new("2")]).await.unwrap();
    sender.close().await.unwrap();

    assert_foreign(b.read(channel.bridge("a")).await);
    for passed in [2, 0] {
        assert_eq!(a.read(channel.bridge("a")).await.unwrap(), passed);
    }
    assert_eq!(channel.words().await + &channel.warnings(), "1 2 3 4");
}

#[tokio::test]
async fn a_writer_of_the_release_continues_at_its_cursor() {
    let Some(site) = Site::new(json!({ "subjects": ["a"], "retention": "workqueue" })).await else { return };
    let channel = Channel::with("1 2 3").await;
    let cursor = format!("nats-{:016x}", RELEASED_ID >> 64);
    let mut receiver =
        channel.node.receiver("c").cursor(cursor.as_str()).from(Start::Earliest).open().await.unwrap();
    receiver.recv().await.unwrap();
    receiver.commit(receiver.position().unwrap()).await.unwrap();
    drop(receiver);
    site.publish("a", "1").await;
    site.api("STREAM.PURGE.S", Value::Null).await;
    site.write(channel.bridge("a")).await.unwrap();
    assert_eq!(site.words().await, "2 3");
}
