//! The settings that a node gives to new channels by their names.

use std::time::Duration;

use netchan::{
    ErrorKind, LogOptions, Node, NodeBuilder, Partitions, Permissions, Retention, Settings, Start, Timestamp,
};

const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(86_400);

fn idle(time: Duration) -> Settings {
    Settings::default().expire_idle(Some(time))
}

fn with_defaults() -> NodeBuilder {
    Node::builder()
        .defaults("**", idle(DAY).max_records(Some(100)))
        .defaults("short/*", idle(HOUR))
        .defaults("kept/*", Settings::default().expire_idle(None))
}

/// The idle time of a channel, and the number of records that it keeps.
async fn limits(node: &Node, name: &str) -> (Option<Duration>, Option<u64>) {
    let settings = node.settings(name).await.unwrap().settings;
    (settings.expires_idle(), settings.apply_to(&LogOptions::default()).retention.max_records)
}

// NC-ADM-057, NC-ADM-058
#[tokio::test]
async fn each_way_to_create_a_channel_gives_it_the_defaults_for_its_name() {
    let dir = tempfile::tempdir().unwrap();
    let builder = with_defaults().data_dir(dir.path()).listen("127.0.0.1:0").token("admin");
    let node = builder.grant("writer", Permissions::CREATE.and(Permissions::PUBLISH)).start().await.unwrap();
    let client = Node::builder().token("writer").start().await.unwrap();
    let remote = format!("{}/", node.local_addr().unwrap());
    for (creator, place, prefix) in [(&node, "", "own"), (&client, &remote, "remote")] {
        for (folder, time) in [("long", Some(DAY)), ("short", Some(HOUR)), ("kept", None)] {
            let [sent, created] = ["sent", "created"].map(|way| format!("{folder}/{prefix}-{way}"));
            creator.sender(format!("{place}{sent}")).open().await.unwrap().append(["x"]).await.unwrap();
            creator.create(format!("{place}{created}"), Settings::default()).await.unwrap();
            for name in [sent, created] {
                assert_eq!(limits(&node, &name).await, (time, Some(100)), "{name}");
            }
        }
        let parts = creator.sender(format!("{place}{prefix}-parts")).partitions(2).open().await.unwrap();
        parts.send("x").await.unwrap().durable().await.unwrap();
        assert_eq!(limits(&node, &format!("{prefix}-parts@1")).await, (None, Some(100)));
    }
    node.create("parts", Settings::default().partitions(Partitions::new(2).ok())).await.unwrap();
    node.sender("netchan.retired").open().await.unwrap();
    for name in ["parts@1", "netchan.retired"] {
        assert_eq!(limits(&node, name).await, (None, Some(100)), "{name}");
    }
}

// NC-ADM-057, NC-ADM-058
#[tokio::test]
async fn the_choice_of_the_creator_overrides_only_that_default() {
    let node = with_defaults().in_memory().start().await.unwrap();
    let few = Retention { max_records: Some(7), ..Retention::default() };
    node.sender("both").retention(few).expire_idle(HOUR).open().await.unwrap();
    node.sender("typed").typed::<u32>().expire_idle(HOUR).open().await.unwrap();
    node.sender("few").retention(few).open().await.unwrap();
    node.create("never", Settings::default().expire_idle(None)).await.unwrap();
    node.create("dated", Settings::default().expire_at(Some(Timestamp(i64::MAX / 10 * 9)))).await.unwrap();
    for (name, expected) in [
        ("both", (Some(HOUR), Some(7))),
        ("typed", (Some(HOUR), Some(100))),
        ("few", (Some(DAY), Some(7))),
        ("never", (None, Some(100))),
        ("dated", (None, Some(100))),
    ] {
        node.sender(name).open().await.unwrap();
        node.create(name, Settings::default()).await.unwrap();
        assert_eq!(limits(&node, name).await, expected, "{name}");
    }
}

// NC-ADM-059
#[tokio::test(start_paused = true)]
async fn results_and_dead_jobs_get_defaults_and_a_worker_keeps_its_results() {
    let minute = Duration::from_secs(60);
    let builder = Node::builder().in_memory().defaults("**", idle(minute).max_records(Some(100)));
    let node = builder.defaults("*.results", Settings::default().max_records(Some(5))).start().await.unwrap();
    let jobs = node.sender("jobs").open().await.unwrap();
    let worker = node.worker("jobs").attempts(1).open().await.unwrap();
    let working = tokio::spawn(
        worker.run(1, |job| async move { if job.payload == "good" { Ok("done") } else { Err("bad") } }),
    );
    for _ in 0..2 {
        jobs.append(["good", "bad"]).await.unwrap();
        for (name, expected) in [("jobs.results", (Some(minute), Some(5))), ("jobs.dead", (None, None))] {
            let mut receiver = node.receiver(name).from(Start::Earliest).open().await.unwrap();
            tokio::time::timeout(minute / 2, receiver.recv()).await.unwrap().unwrap();
            assert_eq!(limits(&node, name).await, expected, "{name}");
        }
        tokio::time::sleep(3 * minute).await;
        assert_eq!(node.channels("").await.unwrap().len(), 3);
    }
    assert_eq!(node.info("jobs.results").await.unwrap().records(), 2);
    working.abort();
    drop(jobs);
    tokio::time::sleep(5 * minute).await;
    assert_eq!(node.channels("").await.unwrap().len(), 1);
    assert_eq!(node.info("jobs.dead").await.unwrap().records(), 2);
}

// NC-DSK-155
#[cfg(unix)]
#[tokio::test]
async fn the_holder_applies_the_defaults_of_a_standby() {
    let dir = tempfile::tempdir().unwrap();
    // This holder does not return the directory, so the channels are certainly its own work.
    let holder = Node::builder().data_dir(dir.path()).defaults("short/*", idle(DAY)).start().await.unwrap();
    let standby = with_defaults().data_dir(dir.path()).shared(true).standby(true).start().await.unwrap();
    assert!(!standby.hold().await.unwrap());
    let file = std::fs::read_to_string(dir.path().join("standby")).unwrap();
    assert_eq!(
        file.lines().take(3).collect::<Vec<_>>(),
        ["9 100", "17 86400000000000", "for short/* 17 3600000000000"]
    );
    for (name, time) in [("long", Some(DAY)), ("short/a", Some(HOUR)), ("kept/a", None)] {
        holder.sender(name).open().await.unwrap();
        assert_eq!(limits(&holder, name).await, (time, Some(100)), "{name}");
    }
}

#[tokio::test]
async fn unusable_defaults_are_refused_at_the_start() {
    let none = Settings::default;
    for (pattern, settings, words) in [
        ("a b", none(), "not a pattern"),
        ("a@*", none(), "without @"),
        ("a", none().expire_at(Some(Timestamp(i64::MAX))), "date"),
        ("a", idle(Duration::ZERO), "a second at least"),
        ("a", none().partitions(Partitions::new(2).ok()), "partitions"),
        ("a", none().max_bytes(Some(1 << 30)).ceiling(Some(1 << 20)), "ceiling"),
    ] {
        let error = Node::builder().in_memory().defaults(pattern, settings).start().await.unwrap_err();
        assert!(error.kind() == ErrorKind::Config && error.to_string().contains(words), "{error}");
    }
    let many = (0..257).fold(Node::builder(), |builder, _| builder.defaults("a", none()));
    assert_eq!(many.start().await.unwrap_err().kind(), ErrorKind::Config);
}

/// Starts a node, and returns the limits of a new channel in each of the folders `long` and `short`.
async fn new_limits(builder: NodeBuilder) -> [(Option<Duration>, Option<u64>); 2] {
    let node = builder.start().await.unwrap();
    let number = node.channels("").await.unwrap().len();
    let mut found = [(None, None); 2];
    for (folder, found) in ["long", "short"].into_iter().zip(&mut found) {
        let name = format!("{folder}/{number}");
        node.sender(&name).open().await.unwrap();
        *found = limits(&node, &name).await;
    }
    node.shutdown(HOUR).await.unwrap();
    found
}

// NC-ADM-060
#[tokio::test]
async fn a_directory_keeps_its_defaults_until_they_are_changed_or_reset() {
    let dir = tempfile::tempdir().unwrap();
    let bare = || Node::builder().data_dir(dir.path());
    let records = |most| Settings::default().max_records(most);
    let first = [(Some(DAY), Some(100)), (Some(HOUR), Some(100))];
    assert_eq!(new_limits(with_defaults().data_dir(dir.path())).await, first);
    assert_eq!(new_limits(bare()).await, first);

    let fewer = bare().defaults("**", records(Some(7)));
    assert_eq!(new_limits(fewer).await, [(Some(DAY), Some(7)), (Some(HOUR), Some(7))]);
    assert_eq!(
        new_limits(bare().defaults("**", records(None))).await,
        [(Some(DAY), None), (Some(HOUR), None)]
    );
    new_limits(bare().defaults("long/*", records(Some(3)))).await;
    assert_eq!(new_limits(bare()).await, [(Some(DAY), Some(3)), (Some(DAY), None)]);

    // These options have a value for the age too.
    let ageless = records(Some(7)).apply_to(&LogOptions::default());
    assert_eq!(new_limits(bare().created(ageless)).await, [(None, Some(3)), (None, Some(7))]);

    new_limits(bare().reset_defaults(true)).await;
    assert_eq!(new_limits(bare()).await, [(None, None); 2]);
}

// NC-ADM-060, NC-ADM-061
#[cfg(unix)]
#[tokio::test]
async fn a_borrower_stores_no_defaults_and_overrides_none_but_by_a_pattern() {
    let dir = tempfile::tempdir().unwrap();
    let borrower = || Node::builder().data_dir(dir.path()).shared(true);
    let kept = new_limits(with_defaults().data_dir(dir.path())).await;
    let own =
        borrower().defaults("**", idle(2 * DAY)).defaults("long/*", Settings::default().max_records(Some(3)));
    assert_eq!(new_limits(own).await, [(Some(DAY), Some(3)), (Some(HOUR), Some(100))]);
    assert_eq!(new_limits(borrower()).await, kept);
    assert_eq!(borrower().reset_defaults(true).start().await.unwrap_err().kind(), ErrorKind::Config);
}

#[tokio::test]
async fn defaults_that_do_not_fit_the_kept_ones_are_refused_and_change_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let with = |settings| Node::builder().data_dir(dir.path()).defaults("**", settings);
    let ceiling = Settings::default().ceiling(Some(1 << 20));
    new_limits(with(ceiling.clone())).await;
    let error = with(Settings::default().max_bytes(Some(1 << 30))).start().await.unwrap_err();
    assert!(error.kind() == ErrorKind::Config && error.to_string().contains("earlier run"), "{error}");
    let node = with(Settings::default()).start().await.unwrap();
    assert_eq!(node.kept_defaults(), [("**".to_owned(), ceiling)]);
}
