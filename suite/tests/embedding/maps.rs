//! The reader of maps, beside a real cleaning.

use std::collections::BTreeMap;

use netchan_tokio::{
    Error, ErrorKind, Keys, MapChange, MapReader, NewRecord, Node, Offset, Sender, Settings, Start,
};

/// A node with the map `a`, whose segments are small.
struct Scene {
    node: Node,
    sender: Sender,
}

impl Scene {
    async fn new() -> Result<Scene, Error> {
        let node = Node::builder().in_memory().start().await?;
        let settings = Settings::default().keys(Keys::Latest).segment_bytes(64 << 10);
        let sender = node.sender("a").settings(settings).open().await?;
        Ok(Scene { node, sender })
    }

    async fn open(&self) -> Result<MapReader, Error> {
        self.node.receiver("a").window(64 << 10).open_map().await
    }

    async fn put(&self, key: impl ToString, bytes: usize) -> Result<(), Error> {
        self.sender.append([NewRecord::new(vec![0; bytes]).key(key.to_string())]).await.map(drop)
    }

    /// Replaces the key `busy` until the cleaning has removed all present records.
    async fn have_it_cleaned(&self) -> Result<(), Error> {
        let end = self.node.info("a").await?.next;
        while self.node.info("a").await?.first < end {
            self.put("busy", 30_000).await?;
        }
        Ok(())
    }
}

/// The changes up to the next `Complete`, but for those of `busy`: the key, and the length of its new value.
async fn until_complete(reader: &mut MapReader) -> Result<Vec<(String, Option<usize>)>, Error> {
    let mut changes = Vec::new();
    loop {
        let (key, length) = match reader.next().await?.unwrap() {
            MapChange::Put(key, record) => (key, Some(record.payload.len())),
            MapChange::Delete(key) => (key, None),
            _ => return Ok(changes),
        };
        if key != "busy" {
            changes.push((String::from_utf8(key.into()).unwrap(), length));
        }
    }
}

/// NC-KEY-058
#[tokio::test]
async fn after_a_gap_it_returns_what_has_changed_and_no_move() -> Result<(), Error> {
    let scene = Scene::new().await?;
    let mut reader = scene.open().await?;
    assert_eq!(until_complete(&mut reader).await?, []);
    for key in ["kept", "changed", "deleted"] {
        scene.put(key, 1).await?;
        assert!(matches!(reader.next().await?, Some(MapChange::Put(put, _)) if put == key));
    }
    // This fills the window, so that the next changes are cleaned away unread.
    scene.have_it_cleaned().await?;
    scene.have_it_cleaned().await?;
    scene.put("changed", 2).await?;
    scene.sender.delete_key("deleted").await?;
    scene.have_it_cleaned().await?;
    assert_eq!(until_complete(&mut reader).await?, [("changed".into(), Some(2)), ("deleted".into(), None)]);
    Ok(())
}

/// NC-KEY-059
#[tokio::test]
async fn a_reader_at_half_the_senders_rate_gets_whole_maps() -> Result<(), Error> {
    const KEYS: usize = 300;
    let scene = Scene::new().await?;
    for key in 0..KEYS {
        scene.put(key, 1000).await?;
    }
    let mut reader = scene.open().await?;
    let (mut map, mut whole) = (BTreeMap::new(), 0);
    while whole < 3 {
        match reader.next().await?.unwrap() {
            MapChange::Put(key, record) => drop(map.insert(key, record.payload)),
            MapChange::Delete(key) => panic!("{key:?} was never deleted"),
            _ => {
                assert_eq!(map.keys().filter(|key| **key != "busy").count(), KEYS);
                whole += 1;
            }
        }
        scene.put("busy", 1000).await?;
        scene.put("busy", 1000).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_reader_that_is_far_too_slow_is_told_so_and_can_go_on() -> Result<(), Error> {
    let scene = Scene::new().await?;
    for key in 0..20 {
        scene.put(key, 30_000).await?;
    }
    let mut reader = scene.open().await?;
    let error = loop {
        match reader.next().await {
            Ok(change) => assert!(matches!(change, Some(MapChange::Put(..))), "{change:?}"),
            Err(error) => break error,
        }
        // New values are never skipped as moves, so that each call reads one record.
        let end = scene.node.info("a").await?.next;
        for key in (0..20).cycle() {
            scene.put(key, 30_000).await?;
            if scene.node.info("a").await?.first >= end {
                break;
            }
        }
    };
    assert!(error.kind().is_loss() && error.to_string().contains("cannot keep up"), "{error}");
    until_complete(&mut reader).await.map(drop)
}

#[tokio::test]
async fn a_start_or_a_cursor_that_would_leave_keys_out_is_refused() -> Result<(), Error> {
    let Scene { node, .. } = Scene::new().await?;
    for builder in [node.receiver("a").from(Start::Offset(Offset(1))), node.receiver("a").cursor("c")] {
        assert_eq!(builder.open_map().await.unwrap_err().kind(), ErrorKind::Config);
    }
    Ok(())
}

#[test]
fn it_ends_with_a_whole_map_on_threads_too() -> Result<(), Error> {
    let node = netchan_std::Node::builder().in_memory().start()?;
    let records = [NewRecord::new("1").key("ann"), NewRecord::new("no key"), NewRecord::deletion("nobody")];
    node.sender("a").open()?.append(records).wait()?;
    let mut reader = node.receiver("a").follow(false).open_map()?;
    assert!(matches!(reader.next()?, Some(MapChange::Put(key, _)) if key == "ann"));
    assert_eq!([reader.next()?, reader.next()?], [Some(MapChange::Complete), None]);
    Ok(())
}

#[tokio::test]
async fn a_typed_worker_finishes_deletions_without_a_failure() -> Result<(), Error> {
    let node = Node::builder().in_memory().start().await?;
    let sender = node.sender("jobs").typed::<u64>().open().await?;
    for key in 0..20 {
        sender.delete_key(key.to_string()).await?;
    }
    sender.append([7]).await?;
    let worker = node.worker("jobs").follow(false).typed::<u64>().open().await?;
    let job = worker.next().await?.unwrap();
    assert_eq!(job.value, 7);
    job.done().await?;
    assert!(worker.next().await?.is_none());
    assert_eq!(node.info("jobs.dead").await.unwrap_err().kind(), ErrorKind::NoChannel);
    Ok(())
}

#[tokio::test]
async fn a_change_of_a_partitioned_channel_is_told_to_name_a_partition() -> Result<(), Error> {
    let node = Node::builder().in_memory().start().await?;
    node.sender("a").partitions(2).open().await?;
    let refused = node.change("a", Settings::default().keys(Keys::Indexed)).await.unwrap_err();
    assert!(refused.to_string().contains("one at a time, such as a@0"), "{refused}");
    Ok(())
}
