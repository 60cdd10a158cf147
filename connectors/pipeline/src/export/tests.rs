use std::fs;
use std::path::Path;
use std::time::Duration;

use netchan::{Node, Start};

use super::*;
use crate::{Error, Selection, Source};

async fn open(node: &Node, selection: &Selection, dir: &Path) -> (Exporter, Source) {
    let mut options = Options::new(Output::File(dir.join("out")));
    options.position = Some(dir.join("position"));
    let exporter = Exporter::open(selection, options, drop).unwrap();
    let source = exporter.open_source(node, selection).await.unwrap();
    (exporter, source)
}

#[tokio::test]
async fn runs_that_follow_and_are_dropped_write_each_record_once() {
    for target in ["a/b", "a/*"] {
        let dir = tempfile::tempdir().unwrap();
        let node = Node::builder().data_dir(dir.path().join("data")).start().await.unwrap();
        let sender = node.sender("a/b").open().await.unwrap();
        let mut selection = Selection::new(target).from(Start::Earliest);
        selection.follows = true;
        let (mut expected, written) = (String::new(), || fs::read_to_string(dir.path().join("out")).unwrap());
        for round in 0..3 {
            let (mut exporter, mut source) = open(&node, &selection, dir.path()).await;
            let sending = async {
                for line in (0..100).map(|number| format!("{round} {number:1000}")) {
                    sender.send(line.as_str()).await.unwrap();
                    expected += &(line + "\n");
                }
                while !written().ends_with(&format!("{round} {:1000}\n", 99)) {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
            };
            tokio::select! {
                ended = exporter.run(&mut source) => panic!("{ended:?}"),
                () = sending => {}
            }
            assert!(written() == expected, "{target}, round {round}");
        }
    }
}

#[tokio::test]
async fn a_channel_that_is_created_after_the_first_run_is_exported_whole() {
    for target in ["a/b", "a/*"] {
        let dir = tempfile::tempdir().unwrap();
        let node = Node::builder().data_dir(dir.path().join("data")).start().await.unwrap();
        let run = async || {
            let (mut exporter, mut source) = open(&node, &Selection::new(target), dir.path()).await;
            exporter.run(&mut source).await
        };
        assert!(matches!(run().await, Err(Error::Channel(_))));
        node.sender("a/b").open().await.unwrap().send("1").await.unwrap().durable().await.unwrap();
        run().await.unwrap();
        assert_eq!(fs::read_to_string(dir.path().join("out")).unwrap(), "1\n", "{target}");
    }
}

#[tokio::test]
async fn a_new_position_file_begins_at_the_first_record() {
    for target in ["a/b", "a/*"] {
        let dir = tempfile::tempdir().unwrap();
        let node = Node::builder().data_dir(dir.path().join("data")).start().await.unwrap();
        node.sender("a/b").open().await.unwrap().append(["1"]).await.unwrap();
        let mut options = Options::new(Output::File(dir.path().join("out")));
        options.position = Some(dir.path().join("position"));
        run(&node, &Selection::new(target), options, std::future::pending(), drop).await.unwrap();
        assert_eq!(fs::read_to_string(dir.path().join("out")).unwrap(), "1\n", "{target}");
    }
}
