//! An encrypted value can be read where jobs and copies take it, and nowhere else.

use std::time::Duration;

use netchan_node::api::prelude::{
    AsRecord, Beside, Encryption, EncryptionKey, ErrorKind, Json, NewRecord, Raw, RecordRef, Start, Transform,
};
use netchan_tokio::Node;

const PATIENCE: Duration = Duration::from_secs(120);

async fn node() -> (tempfile::TempDir, Node) {
    let dir = tempfile::tempdir().unwrap();
    let builder = Node::builder().data_dir(dir.path()).listen("127.0.0.1:0").join(None::<&str>);
    let node = builder.token(dir.path().display().to_string()).start().await.unwrap();
    (dir, node)
}

fn encryption() -> Encryption {
    Encryption::new(&EncryptionKey::new([7; 32]))
}

/// Parses `CHANNEL [KEY] [HEADER=VALUE]...`.
fn place(text: &str) -> (&str, NewRecord) {
    let mut words = text.split(' ');
    let channel = words.next().unwrap();
    let record = words.fold(NewRecord::default(), |record, word| match word.split_once('=') {
        Some((name, value)) => record.header(name, value),
        None => record.key(word.to_owned()),
    });
    (channel, record)
}

/// The JSON value 42, bound to `[result of] PLACE`.
fn encrypted(binding: &str) -> Vec<u8> {
    let (channel, record) = place(binding.trim_start_matches("result of "));
    let (channel, mut bytes) = (channel.parse().unwrap(), b"42".to_vec());
    let mut beside = Beside::of(&channel, record.as_record());
    beside.is_result = binding.starts_with("result of ");
    encryption().apply(&beside, &mut bytes).unwrap();
    bytes
}

/// NC-VAL-010, NC-VAL-018, NC-VAL-019, NC-VAL-020, NC-VAL-021, NC-VAL-022
#[tokio::test]
async fn a_value_decrypts_only_where_it_can_be_traced_back() {
    let (_dir, node) = node().await;
    // The binding, the record, the reader's origins, and if it is readable.
    for (binding, stored, origins, is_readable) in [
        ("a", "a call=1 deadline=2", "", true),
        ("a", "a call=1 x=2", "", false),
        ("a deadline=1", "a deadline=2 deadline=1", "", false),
        ("a", "a DEAD", "", false),
        ("a k x=1", "a.dead k DEAD x=1", "", true),
        ("a", "a.dead.dead DEAD DEAD call=1", "", true),
        ("a@1", "a.dead job=0 partition=1 group=g attempts=1 reason=r", "", true),
        ("a@1", "a.dead job=0 partition=2 attempts=1 reason=r", "", false),
        ("a", "a.dead job=0 partition=99999 attempts=1 reason=r", "", false),
        ("a.dead DEAD", "a.dead DEAD", "", true),
        ("a k", "a.dead other DEAD", "", false),
        ("a x=1", "a.dead DEAD x=2", "", false),
        ("a x=1", "a.dead DEAD", "", false),
        ("a", "b.dead DEAD", "", false),
        ("result of a k", "a.results k job=0 group=g", "", true),
        ("result of a", "a.results.dead DEAD job=0", "", true),
        ("result of a k", "a.results other job=0", "a", false),
        ("result of a", "b.results job=0", "", false),
        ("result of a", "a", "a", false),
        ("result of a", "a.dead DEAD", "", false),
        ("a", "a.results job=0", "", false),
        ("a k", "a.results k job=0", "a", false),
        ("a", "a.results k job=0", "a", true),
        ("a@1", "a.results job=0 partition=1", "a", true),
        ("a k", "b k", "", false),
        ("a k", "b k", "a", true),
        ("a k", "b k", "c", false),
        ("a k", "b other", "a", false),
        ("b", "b", "a", true),
        ("a@1", "b", "a@1", true),
        ("a", "b DEAD", "a.dead", true),
        ("a", "b.dead DEAD", "a", true),
        ("a", "a.dead DEAD DEAD", "a.dead", true),
        ("a", "c DEAD", "a b.dead", true),
        ("result of a", "b job=0", "a.results", true),
        ("a x=1", "b x=1 FROM=a", "a*", true),
        ("a", "b DEAD FROM=a.dead", "*.dead", true),
        ("a", "b FROM=a", "", false),
        ("a", "b FROM=a", "c*", false),
        ("a", "b FROM=a x=1", "a", false),
    ] {
        let [binding, stored] = [binding, stored].map(|text| {
            text.replace("DEAD", "job=0 attempts=1 reason=r")
                .replace("FROM", "from-node=1 from-node-name=n from-channel")
        });
        let (channel, record) = place(&stored);
        let sender = node.sender(channel).open().await.unwrap();
        sender.send(RecordRef { payload: &encrypted(&binding), ..record.as_record() }).await.unwrap();
        sender.flush().await.unwrap();

        let builder = node.receiver(channel).from(Start::Last(1)).typed_as::<u8>(Json).trust(true);
        let builder = origins.split_whitespace().fold(builder, |builder, origin| builder.origin(origin));
        let found = builder.transform(encryption()).open().await.unwrap().recv().await;
        let found = found
            .map(|value| value.unwrap().value)
            .map_err(|error| error.to_string().contains("cannot decrypt"));
        assert_eq!(
            found,
            if is_readable { Ok(42) } else { Err(true) },
            "{binding} in {stored}, from {origins:?}"
        );
    }
    let error = node.receiver("a").typed::<u8>().origin("a b").open().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Config, "{error}");
}

/// NC-VAL-020, NC-VAL-023
#[tokio::test]
async fn a_caller_takes_no_job_for_a_result() {
    let (_dir, node) = node().await;
    let jobs = node.sender("a").typed_as::<u8>(Json).transform(encryption()).open().await.unwrap();
    let worker = node.worker("a").open().await.unwrap();
    let call = || jobs.call::<u8>(&1);
    let bound = |binding| Some(NewRecord::new(encrypted(binding)));
    // Without an answer of its own, the worker sends the job back.
    for (call, answer, is_taken) in [
        (call(), bound("result of a"), true),
        (call(), bound("result of a").map(|found_again| found_again.header("job", "1")), true),
        (call(), bound("result of b"), false),
        (call(), bound("a"), false),
        (call(), None, false),
        (call().in_memory().timeout(PATIENCE), bound("a"), false),
        (call().in_memory(), bound("a"), true),
        (call().in_memory(), None, false),
    ] {
        let (found, ()) = tokio::join!(call, async {
            let job = worker.next().await.unwrap().unwrap();
            let answer = answer.unwrap_or_else(|| NewRecord::new(job.payload.clone()));
            job.done_with(answer).await.unwrap();
        });
        let found = found.map_err(|error| matches!(error.kind(), ErrorKind::Decode { .. }));
        assert_eq!(found, if is_taken { Ok(42) } else { Err(true) });
    }
}

/// NC-VAL-023
#[tokio::test]
async fn a_bare_call_is_answered_as_earlier_callers_expect() {
    let (_dir, node) = node().await;
    let jobs = node.sender("a").open().await.unwrap();
    let worker = node.worker("a").typed_as::<u8>(Json).transform(encryption()).open().await.unwrap();
    let work = async { worker.next().await?.unwrap().done_with(&43).await };
    let (answer, ()) = tokio::try_join!(jobs.call(encrypted("a")).in_memory(), work).unwrap();
    let mut bytes = answer.payload.to_vec();
    encryption().undo(&Beside::of(jobs.name(), answer.as_ref()), &mut bytes).unwrap();
    assert_eq!(bytes, b"43");
}

#[tokio::test]
async fn a_call_that_cannot_succeed_stores_no_job() {
    let (_dir, node) = node().await;
    node.sender("secret").typed::<u8>().transform(encryption()).open().await.unwrap();
    let plain =
        node.sender(format!("{}/secret", node.local_addr().unwrap())).typed::<u8>().open().await.unwrap();
    assert_eq!(plain.call::<u8>(&1).timeout(PATIENCE).await.unwrap_err().kind(), ErrorKind::Content);

    let raw = node.sender("raw").typed_as::<Vec<u8>>(Raw).open().await.unwrap();
    assert_eq!(raw.call::<u8>(&vec![1]).timeout(PATIENCE).await.unwrap_err().kind(), ErrorKind::Encode);
    for name in ["secret", "raw"] {
        assert_eq!(node.info(name).await.unwrap().next.0, 0);
    }
}

/// NC-VAL-024
#[cfg(unix)]
#[tokio::test]
async fn a_copy_gets_a_content_only_if_all_its_sources_have_it() {
    use netchan_pipeline::Selection;
    use netchan_pipeline::copy::{Collector, Copier, Options};
    use netchan_tokio::Settings;

    let (_dir, node) = node().await;
    for name in ["same/1", "same/2", "other/1", "bytes/1"] {
        let sender = node.sender(name).typed_as::<u8>(Json).open().await.unwrap();
        sender.send(&1).await.unwrap().durable().await.unwrap();
    }
    node.sender("same/empty").open().await.unwrap();
    let other = node.sender("other/2").typed::<u8>().open().await.unwrap();
    other.send(&1).await.unwrap().durable().await.unwrap();
    node.sender("bytes/2").open().await.unwrap().send("1").await.unwrap().durable().await.unwrap();

    for (name, content) in [("same", Some("json")), ("other", None), ("bytes", None)] {
        let mut from = Selection::new(format!("{name}/*"));
        from.follows = false;
        let to = format!("{}/{name}-copy", node.local_addr().unwrap());
        let collector = Collector::open(&node, &from, &node, to.parse().unwrap(), Settings::default());
        assert_eq!(collector.await.unwrap().run().await.unwrap(), 2);
        assert_eq!(node.settings(to).await.unwrap().content, content.map(|content| content.parse().unwrap()));
    }

    let mut options = Options::new("same/1".parse().unwrap(), "bytes/2".parse().unwrap());
    options.appends = true;
    assert_eq!(Copier::open(&node, &node, options, drop).await.unwrap().run().await.unwrap().records, 1);
    assert_eq!(node.settings("bytes/2").await.unwrap().content, None);
}
