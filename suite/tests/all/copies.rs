//! A push, a `Copier` and a `Collector` share one copier of a log, so they treat losses, codecs and failed destinations alike.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use netchan_pipeline::copy::{Collector, Copier, Event, Options};
use netchan_pipeline::{Error, Selection};
use netchan_tokio::{
    Before, Durability, ErrorKind, Keys, LogOptions, NewRecord, Node, Offset, Retention, Settings, Start,
};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::timeout;

const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
enum Way {
    Push,
    Copier,
    Collector,
}

const WAYS: [Way; 3] = [Way::Push, Way::Copier, Way::Collector];

/// What a copy has told its program, as an event or as its result.
#[derive(Debug, PartialEq)]
enum Told {
    Gap(u64, u64),
    RolledBackTo(u64),
    Failed(ErrorKind),
    Copied(u64),
}

impl From<netchan_tokio::Error> for Told {
    fn from(error: netchan_tokio::Error) -> Told {
        match error.kind() {
            ErrorKind::Gap { from, to, .. } => Told::Gap(from.0, to.0),
            ErrorKind::Truncated { end, .. } => Told::RolledBackTo(end.0),
            kind => Told::Failed(kind),
        }
    }
}

impl Way {
    /// Copies `app` of the source to `copy/app` on the hub.
    async fn run(self, source: &Node, hub: &Node, follows: bool, told: UnboundedSender<Told>) {
        let prefix = format!("{}/copy/", hub.local_addr().unwrap());
        let to = format!("{prefix}app").parse().unwrap();
        let on_event = |event| match event {
            Event::Missing(error) | Event::Failed(error) => told.send(error.into()).unwrap(),
            Event::RolledBack { end, .. } => told.send(Told::RolledBackTo(end.0)).unwrap(),
            _ => {}
        };
        let copied = match self {
            Way::Push => {
                let (push, told) = (source.push("app", prefix).follow(follows), told.clone());
                push.on_error(move |error| told.send(error.into()).unwrap()).run().await.map_err(Error::from)
            }
            Way::Copier => {
                let mut options = Options::new("app".parse().unwrap(), to);
                options.follows = follows;
                let copier = Copier::open(source, source, options, on_event).await.unwrap();
                copier.run().await.map(|copied| copied.records)
            }
            Way::Collector => {
                let mut from = Selection::new("app");
                from.follows = follows;
                let collector =
                    Collector::open(source, &from, source, to, Settings::default()).await.unwrap();
                collector.on_event(on_event).run().await
            }
        };
        match copied {
            Ok(records) => told.send(Told::Copied(records)).unwrap(),
            Err(Error::Channel(error)) => told.send(error.into()).unwrap(),
            Err(error) => panic!("{self:?}: {error}"),
        }
    }

    /// Copies the present records, and returns all that was told.
    async fn once(self, source: &Node, hub: &Node) -> Vec<Told> {
        let (tell, mut told) = unbounded_channel();
        timeout(PATIENCE, self.run(source, hub, false, tell)).await.unwrap();
        std::iter::from_fn(|| told.try_recv().ok()).collect()
    }

    /// Follows the source while `meanwhile` runs, and returns the first thing that was told.
    async fn following(self, source: &Node, hub: &Node, meanwhile: impl Future<Output = ()>) -> Told {
        let ((tell, mut told), source, hub) = (unbounded_channel(), source.clone(), hub.clone());
        let copy = tokio::spawn(async move { self.run(&source, &hub, true, tell).await });
        timeout(PATIENCE, meanwhile).await.unwrap();
        let first = timeout(PATIENCE, told.recv()).await;
        copy.abort();
        first.unwrap_or_else(|_| panic!("{self:?} has told nothing")).unwrap()
    }
}

async fn start(dir: &Path, name: &str) -> Node {
    let builder = Node::builder().data_dir(dir.join(name)).listen("127.0.0.1:0").join(None::<&str>);
    builder.token(dir.display().to_string()).start().await.unwrap()
}

/// Stops the source, lets `change` work on its data directory, and starts it again.
async fn restart(source: Node, dir: &Path, change: impl FnOnce(&Path)) -> Node {
    source.shutdown(Duration::ZERO).await.unwrap();
    drop(source);
    change(&dir.join("source"));
    start(dir, "source").await
}

/// Sends a record for each letter.
async fn send(source: &Node, letters: &str) {
    source.sender("app").open().await.unwrap().append(letters.chars().map(String::from)).await.unwrap();
}

async fn letters(hub: &Node) -> String {
    let mut copy = hub.receiver("copy/app").from(Start::Earliest).follow(false).open().await.unwrap();
    let mut letters = String::new();
    while let Some(record) = copy.recv().await.unwrap() {
        letters += str::from_utf8(&record.payload).unwrap();
    }
    letters
}

#[tokio::test]
async fn each_copy_reports_a_gap_a_roll_back_and_a_deleted_destination() {
    for way in WAYS {
        let dir = tempfile::tempdir().unwrap();
        let (dir, backup) = (dir.path(), dir.path().join("backup"));
        let (source, hub) = (start(dir, "source").await, start(dir, "hub").await);
        send(&source, "ab").await;
        assert_eq!(way.once(&source, &hub).await, [Told::Copied(2)], "{way:?}");

        send(&source, "cd").await;
        source.truncate("app", Before::Offset(Offset(3))).await.unwrap();
        assert_eq!(way.once(&source, &hub).await, [Told::Gap(2, 3), Told::Copied(1)], "{way:?}");

        let save = |data: &Path| {
            assert!(Command::new("cp").arg("-a").args([data, &backup]).status().unwrap().success())
        };
        let source = restart(source, dir, save).await;
        send(&source, "ef").await;
        assert_eq!(way.once(&source, &hub).await, [Told::Copied(2)], "{way:?}");
        let restore =
            |data: &Path| fs::remove_dir_all(data).and_then(|()| fs::rename(&backup, data)).unwrap();
        let source = restart(source, dir, restore).await;
        send(&source, "g").await;
        assert_eq!(way.once(&source, &hub).await, [Told::RolledBackTo(4), Told::Copied(1)], "{way:?}");
        assert_eq!(letters(&hub).await, "abdefg", "{way:?}");

        // No record follows the deletion, so only a copy that watches its sender notices it.
        let delete = async {
            let mut copy = hub.receiver("copy/app").open().await.unwrap();
            send(&source, "h").await;
            assert_eq!(copy.recv().await.unwrap().unwrap().payload, "h");
            hub.delete("copy/app").await.unwrap();
        };
        assert_eq!(way.following(&source, &hub, delete).await, Told::Failed(ErrorKind::Deleted), "{way:?}");
        assert_eq!(way.once(&source, &hub).await.last(), Some(&Told::Copied(3)), "{way:?}");
        assert_eq!(letters(&hub).await, "dgh", "{way:?}");
    }
}

/// NC-HST-001, NC-HST-002
#[tokio::test]
async fn each_copy_continues_where_another_kind_has_stopped() {
    let dir = tempfile::tempdir().unwrap();
    let (source, hub) = (start(dir.path(), "source").await, start(dir.path(), "hub").await);
    for (way, letters) in WAYS.iter().cycle().zip(["ab", "cd", "ef", "gh"]) {
        send(&source, letters).await;
        assert_eq!(way.once(&source, &hub).await, [Told::Copied(2)], "{way:?}");
    }
    assert_eq!(letters(&hub).await, "abcdefgh");
}

/// NC-VAL-024
#[tokio::test]
async fn each_copy_gets_a_codec_that_its_source_declares_later() {
    for way in WAYS {
        let dir = tempfile::tempdir().unwrap();
        let (source, hub) = (start(dir.path(), "source").await, start(dir.path(), "hub").await);
        let (empty, (tell, mut told)) = (source.sender("app").open().await.unwrap(), unbounded_channel());
        let values_arrive = async {
            // A push opens a log only once that has records.
            empty.wait_until_ready(if matches!(way, Way::Push) { 0 } else { 1 }).await.unwrap();
            let numbers = source.sender("app").json::<u8>().open().await.unwrap();
            let mut copy = hub.receiver("copy/app").from(Start::Earliest).json::<u8>().open().await.unwrap();
            for number in 0..3 {
                numbers.send(&number).await.unwrap();
                assert_eq!(copy.recv().await.unwrap().unwrap().value, number, "{way:?}");
            }
        };
        tokio::select! {
            () = way.run(&source, &hub, true, tell) => panic!("{way:?}: {:?}", told.try_recv()),
            arrived = timeout(PATIENCE, values_arrive) => arrived.unwrap(),
        }
    }
}

/// NC-HST-008
#[tokio::test]
async fn each_copy_is_refused_by_a_channel_of_another_type() {
    for way in WAYS {
        let dir = tempfile::tempdir().unwrap();
        let (source, hub) = (start(dir.path(), "source").await, start(dir.path(), "hub").await);
        send(&source, "x").await;
        hub.sender("copy/app").json::<u8>().open().await.unwrap();
        assert_eq!(way.once(&source, &hub).await, [Told::Failed(ErrorKind::Content)], "{way:?}");
        assert_eq!(letters(&hub).await, "", "{way:?}");

        hub.delete("copy/app").await.unwrap();
        hub.sender("copy/app").typed::<u8>().open().await.unwrap();
        assert_eq!(way.once(&source, &hub).await, [Told::Failed(ErrorKind::Content)], "{way:?}");

        source.delete("app").await.unwrap();
        let values = source.sender("app").typed::<u8>().open().await.unwrap();
        values.send(&b'v').await.unwrap().durable().await.unwrap();
        // A push first reports the deleted channel, which the hub lacks.
        assert_eq!(way.once(&source, &hub).await.last(), Some(&Told::Copied(1)), "{way:?}");
        assert_eq!(letters(&hub).await, "v", "{way:?}");
    }
}

/// NC-HST-009
#[tokio::test]
async fn a_new_copy_has_the_protection_of_its_source_and_none_of_its_limits() {
    let dir = tempfile::tempdir().unwrap();
    let careless = Settings::default().durability(Durability::Os).max_records(Some(5));
    let hub = Node::builder().data_dir(dir.path().join("hub")).listen("127.0.0.1:0").defaults("**", careless);
    let hub = hub.token(dir.path().display().to_string()).start().await.unwrap();
    let source = start(dir.path(), "source").await;
    let queue = Settings::default().hold_cursors(Retention::QUEUE).max_bytes(Some(1 << 20));
    let limited = Retention { max_records: Some(5), ..Retention::queue() };
    let map = Retention { keep_records: Retention::LATEST, ..Retention::default() };
    for way in [Way::Push, Way::Copier] {
        for (settings, keys, retention) in
            [(queue.clone(), Keys::Indexed, limited), (Settings::default(), Keys::Latest, map)]
        {
            let sender = source.sender("app").settings(settings.keys(keys)).open().await.unwrap();
            sender.append([NewRecord::new("1").key("ann")]).await.unwrap();
            // A push first reports the channel of the last round, which the hub lacks.
            assert_eq!(way.once(&source, &hub).await.last(), Some(&Told::Copied(1)), "{way:?}");
            let copy = hub.settings("copy/app").await.unwrap().settings;
            let options = copy.apply_to(&LogOptions::default());
            assert_eq!(copy.key_mode(), Some(keys), "{way:?}");
            let durability = match (way, keys) {
                (Way::Push, Keys::Indexed) => Durability::Os,
                _ => Durability::Sync,
            };
            assert_eq!((options.durability, options.retention), (durability, retention), "{way:?}");

            // An existing channel need not have it.
            hub.delete("copy/app").await.unwrap();
            hub.create("copy/app", Settings::default()).await.unwrap();
            assert_eq!(way.once(&source, &hub).await, [Told::Copied(1)], "{way:?}");
            hub.delete("copy/app").await.unwrap();
            source.delete("app").await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_shutdown_does_not_count_the_unsent_records_of_a_push_as_lost() {
    let dir = tempfile::tempdir().unwrap();
    let hub = Node::builder().data_dir(dir.path()).listen("127.0.0.1:0").start().await.unwrap();
    let source = Node::builder().in_memory().start().await.unwrap();
    let sender = source.sender("app").open().await.unwrap();
    for _ in 0..100 {
        sender.send(vec![0; 60_000]).await.unwrap().durable().await.unwrap();
    }
    let small = Settings::default().ceiling(Some(1 << 20)).when_full(netchan_tokio::WhenFull::Fail);
    let (told, mut errors) = unbounded_channel();
    let push = source.push("app", format!("{}/copy/", hub.local_addr().unwrap())).settings(small);
    tokio::select! {
        ended = push.follow(true).on_error(move |error| drop(told.send(error))).run() => panic!("{ended:?}"),
        refused = timeout(PATIENCE, errors.recv()) => drop(refused.unwrap()),
    }
    assert_eq!(source.shutdown(Duration::from_millis(100)).await.unwrap().records, 0);
}
