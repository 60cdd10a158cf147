//! Maps that have lost records, by damage or by a restore.

use std::fs;

use netchan::{ErrorKind, Node};
use netchan_pipeline::query::Query;
use netchan_pipeline::{By, Error, Selection};

use super::{assert_fails, printed, put};
use crate::damage::{flip_bit, segment};
use crate::disks::shell;
use crate::program::{TIMEOUT, TestDir};

const CURRENT: &str = "recv x --current --each-key --no-follow -f %k=%s";

/// The channel `x` has lost the newest value of `ann`, at offset 2.
fn repaired(keys: &str) -> TestDir {
    let dir = TestDir::new();
    for line in ["ann=admin", "cid=guest", "ann=locked-out", "bob=user"] {
        put(&dir, &format!("x --keys {keys}"), line);
    }
    let path = segment(&dir, "x");
    let bytes = fs::read(&path).unwrap();
    flip_bit(&path, bytes.windows(10).position(|it| it == b"locked-out").unwrap());
    dir.run("repair");
    dir
}

/// NC-KEY-042, NC-KEY-075
#[test]
fn a_value_that_a_lost_record_may_have_replaced_is_not_returned_until_it_is_written_again() {
    for keys in ["indexed", "latest"] {
        let dir = repaired(keys);
        for words in ["get x ann", "get x ann --history", "get x new"] {
            assert_fails(&dir, words, 1, "truncate the channel before offset 3");
        }
        assert_eq!(printed(&dir, "get x bob"), "user");
        assert_eq!(dir.run(CURRENT).code(3).lines(), ["bob=user"]);

        put(&dir, "x", "ann=locked-out");
        assert_eq!(printed(&dir, "get x ann"), "locked-out");
        dir.run("copy x accepted --keys indexed").code(3);
        assert_eq!(printed(&dir, "get accepted cid"), "guest");

        dir.run("truncate x --before 3 --yes").success();
        assert_eq!(printed(&dir, CURRENT), "bob=user ann=locked-out");
        assert_eq!(dir.run("get x cid").status.code(), dir.run("get accepted new").status.code());
    }
}

#[tokio::test]
async fn the_library_fails_for_a_map_that_has_lost_a_record() {
    let dir = repaired("latest");
    let node = Node::builder().data_dir(dir.path("data")).start().await.unwrap();
    let lookup = node.lookup("x").open().await.unwrap();
    assert_eq!(lookup.get("ann").await.unwrap_err().kind(), ErrorKind::Damaged);

    let mut query = Query::new(&node, &Selection::new("x"));
    let failed = query.current_of_keys(By::Time).await.unwrap_err();
    assert!(matches!(failed, Error::Channel(gap) if matches!(gap.kind(), ErrorKind::Gap { .. })));
    assert_eq!(query.current(By::Time).await.unwrap().values.len(), 1);

    let mut map = node.receiver("x").follow(false).open_map().await.unwrap();
    while let Ok(change) = map.next().await {
        assert!(matches!(change, Some(netchan::keys::MapChange::Put(..))), "{change:?}");
    }
    node.shutdown(TIMEOUT).await.unwrap();
}

#[test]
fn a_watcher_prints_the_values_that_count_again_after_a_roll_back_and_all_new_ones() {
    let dir = TestDir::new();
    put(&dir, "x --keys latest", "a=0\na=1\n");
    shell(&dir, "cp -a data backup").success();
    put(&dir, "x", "a=2\nb=2\nc=2\n");
    let (node, address) = dir.serve("");
    let watcher = dir.spawn(&format!("recv {address}/x --current --each-key --count 6 -f %k=%s"));
    watcher.wait_for_stdout("a=2\nb=2\nc=2\n".len());
    node.kill();
    shell(&dir, "rm -r data && mv backup data").success();
    let _node = dir.serve(&format!("--listen {address}"));
    put(&dir, "x", "y=3\nz=3\n");
    assert_eq!(watcher.wait().code(4).lines(), ["a=2", "b=2", "c=2", "a=1", "y=3", "z=3"]);
}
