//! The table of settings in `docs/nats.md`: each works, or is refused by name.

use serde_json::json;

use crate::fixture::{Channel, JETSTREAM, Site, assert_refused, wait_until};

/// Writes to a subject in several runs, beside another publisher and once without the cursor, and reads the records back.
async fn assert_round_trip(site: &Site, to: &str, from: &str) {
    let (out, back) = (Channel::new().await, Channel::new().await);
    for (words, cursor, other) in
        [("1 2 3", "a", false), ("4 5", "a", true), ("6", "a", true), ("7", "b", false)]
    {
        out.send(words).await;
        site.write(out.bridge(to).cursor(cursor)).await.unwrap();
        if other {
            site.publish("s.other", "x").await;
        }
        site.read(back.bridge(from)).await.unwrap();
    }
    assert_eq!(site.words().await, "1 2 3 4 5 x 6 x 7");
    assert_eq!(back.words().await.replace(" x", ""), "1 2 3 4 5 6 7");
    assert_eq!(out.warnings().replace("ConditionsCopied", "") + &back.warnings(), "");
}

#[tokio::test]
async fn settings_of_streams_work() {
    let limits = json!({ "inactive_threshold": 20_000_000_000_u64, "max_ack_pending": 1 });
    for (minor, stream) in [
        (9, json!({ "storage": "memory", "deny_delete": true, "deny_purge": true, "allow_direct": true })),
        (9, json!({ "allow_rollup_hdrs": true, "republish": { "src": "s.>", "dest": "copy.>" } })),
        (10, json!({ "first_seq": 1000, "compression": "s2", "consumer_limits": limits })),
        (12, json!({ "allow_msg_ttl": true, "allow_atomic": true, "allow_msg_schedules": true })),
    ] {
        let Some(site) = Site::since(minor, stream).await else { return };
        assert_round_trip(&site, "s.a", "s.a").await;
    }
}

#[tokio::test]
async fn a_servers_limits_for_consumers_work() {
    let config = "jetstream { store_dir: store, max_memory_store: 0, limits { max_request_batch: 2, max_ack_pending: 1 } }";
    let Some(site) = Site::with_config(config, json!({})).await else { return };
    assert_round_trip(&site, "s.{key}", "s.k").await;
}

#[tokio::test]
async fn limits_that_leave_no_consumer_are_refused() {
    let (Some(site), channel) = (Site::new(json!({ "max_consumers": 1 })).await, Channel::new().await) else {
        return;
    };
    site.add_consumer("other", "").await;
    assert_refused(site.read(channel.bridge("s.a")).await, "max_consumers");
    let Some(site) = Site::since(10, json!({ "consumer_limits": { "inactive_threshold": 1000 } })).await
    else {
        return;
    };
    assert_refused(site.read(channel.bridge("s.a")).await, "inactive_threshold");
}

#[tokio::test]
async fn a_mapping_within_the_stream_works() {
    let config = format!("{JETSTREAM}\nmappings {{ s.a: s.b }}");
    let Some(site) = Site::with_config(&config, json!({})).await else { return };
    assert_round_trip(&site, "s.a", "s.b").await;
    let channel = Channel::new().await;
    site.read(channel.bridge("s.a")).await.unwrap();
    assert_eq!(channel.warnings(), "NoMatch");
}

#[tokio::test]
async fn a_mapping_into_or_out_of_the_stream_is_refused() {
    let config = format!("{JETSTREAM}\nmappings {{ s.a: away, outside: s.b }}");
    let Some(site) = Site::with_config(&config, json!({})).await else { return };
    let channel = Channel::with("1 2").await;
    assert_refused(site.write(channel.bridge("s.a")).await, "mapping");
    assert_refused(site.write(channel.bridge("outside")).await, "mapping");
    assert_refused(site.read(channel.bridge("outside")).await, "mapping");
}

#[tokio::test]
async fn a_mapping_into_another_stream_is_refused() {
    let config = format!("{JETSTREAM}\nmappings {{ s.a: t }}");
    let Some(site) = Site::with_config(&config, json!({})).await else { return };
    site.set("CREATE.T", json!({ "name": "T", "subjects": ["t"] })).await;
    assert_refused(site.write(Channel::with("1 2").await.bridge("s.a")).await, "mapping");
}

#[tokio::test]
async fn a_stream_with_a_transform_is_read_by_its_stored_subjects() {
    for from in ["t.a", "s.>"] {
        let transform = json!({ "src": "s.*", "dest": "t.{{wildcard(1)}}" });
        let Some(site) = Site::since(10, json!({ "subject_transform": transform })).await else { return };
        assert_round_trip(&site, "s.a", from).await;
        assert_refused(site.read(Channel::new().await.bridge("s.a")).await, "subject_transform");
    }
}

#[tokio::test]
async fn mirrors_and_sources_are_read_within_their_filters() {
    let upstream = json!({ "name": "T", "filter_subject": "t.a" });
    for (stream, refusal) in [
        (json!({ "subjects": [], "mirror": upstream, "duplicate_window": 0 }), "mirror"),
        (json!({ "sources": [upstream] }), "has the subjects"),
    ] {
        let (Some(site), channel) = (Site::new(json!({})).await, Channel::new().await) else { return };
        site.delete().await;
        site.set("CREATE.T", json!({ "name": "T", "subjects": ["t.*"] })).await;
        site.set("CREATE.S", stream).await;
        for word in ["1", "2"] {
            site.publish("t.b", "other").await;
            site.publish("t.a", word).await;
            wait_until(async || site.words().await.ends_with(word)).await;
            site.read(channel.bridge(">")).await.unwrap();
        }
        assert_eq!(channel.words().await + &channel.warnings(), "1 2");
        assert_refused(site.read(channel.bridge("t.b")).await, "filter_subject");
        assert_refused(site.write(channel.bridge("t.a")).await, refusal);
    }
}

#[tokio::test]
async fn messages_of_a_removed_subject_are_left_out() {
    let (Some(site), channel) = (Site::new(json!({})).await, Channel::new().await) else { return };
    site.publish("s.b", "other").await;
    site.publish("s.a", "1").await;
    site.set("UPDATE.S", json!({ "subjects": ["s.a"] })).await;
    site.read(channel.bridge("s.a")).await.unwrap();
    assert_eq!(channel.words().await + &channel.warnings(), "1");
}

#[tokio::test]
async fn streams_that_take_no_records_are_only_read() {
    for name in ["sealed", "no_ack"] {
        let (Some(site), channel) = (Site::new(json!({})).await, Channel::new().await) else { return };
        site.publish("s.a", "1").await;
        site.set("UPDATE.S", json!({ name: true })).await;
        assert_eq!(site.read(channel.bridge("s.a")).await.unwrap(), 1);
        assert_refused(site.write(channel.bridge("s.a")).await, name);
    }
    let Some(site) = Site::since(12, json!({ "allow_msg_counter": true })).await else { return };
    assert_refused(site.write(Channel::with("1").await.bridge("s.a")).await, "allow_msg_counter");
}

#[tokio::test]
async fn an_interest_stream_needs_a_consumer_of_the_subject() {
    let Some(site) = Site::new(json!({ "retention": "interest" })).await else { return };
    let channel = Channel::with("1 2").await;
    for (name, filter) in [("other", "s.b"), ("own", "s.a")] {
        assert_refused(site.write(channel.bridge("s.a")).await, "interest");
        site.add_consumer(name, filter).await;
    }
    site.write(channel.bridge("s.a")).await.unwrap();
    assert_eq!(site.words().await, "1 2");
    assert_refused(site.read(channel.bridge("s.a")).await, "interest");
}

#[tokio::test]
async fn streams_that_copy_get_all_records_with_ids_only() {
    let Some(site) = Site::new(json!({ "republish": { "src": "s.>", "dest": "copy.>" } })).await else {
        return;
    };
    let filtered = json!({ "name": "S", "filter_subject": "s.a" });
    site.set("CREATE.A", json!({ "name": "A", "subjects": ["copy.a"] })).await;
    site.set("CREATE.B", json!({ "name": "B", "subjects": [], "sources": [filtered] })).await;
    site.set("CREATE.C", json!({ "name": "C", "subjects": [], "mirror": filtered, "duplicate_window": 0 }))
        .await;
    let channel = Channel::new().await;
    for (words, cursor) in [("1 2 3", "a"), ("4 5", "b")] {
        site.publish("s.other", "x").await;
        channel.send(words).await;
        site.write(channel.bridge("s.a").cursor(cursor).ids_only(true)).await.unwrap();
    }
    assert_eq!((site.words().await, channel.warnings()), ("x 1 2 3 x 4 5".into(), String::new()));
    for name in ["A", "B", "C"] {
        wait_until(async || {
            site.api(&format!("STREAM.INFO.{name}"), json!({})).await["state"]["messages"] == 5
        })
        .await;
    }
    site.write(channel.bridge("s.b")).await.unwrap();
    assert_eq!(channel.warnings(), "ConditionsCopied");
}
