//! Another program holds the data directory, and stops while requests are under way.

use std::cell::Cell;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use futures_util::future::join_all;
use netchan::Node;
use tokio::task::spawn_blocking;

use crate::fixture::{Site, TIMEOUT};

const OWNED: &str = "NETCHAN_TEST_OWNED_DIR";

/// Runs the test below in a process that only holds the directory, until its input ends.
pub(crate) fn start_owner(dir: &Path) -> Child {
    let mut owner = Command::new(std::env::current_exe().unwrap())
        .args(["--nocapture", "handover::"])
        .env(OWNED, dir)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    assert!(
        BufReader::new(owner.stdout.as_mut().unwrap()).lines().any(|line| line.unwrap().ends_with("ready"))
    );
    owner
}

async fn own(dir: &Path) {
    let node = Node::builder().shared(true).data_dir(dir).start().await.unwrap();
    println!("ready");
    spawn_blocking(|| std::io::stdin().lines().count()).await.unwrap();
    node.shutdown(TIMEOUT).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_fails_while_the_data_directory_changes_hands() {
    if let Some(dir) = std::env::var_os(OWNED) {
        return own(dir.as_ref()).await;
    }
    for round in 0..12 {
        let dir = tempfile::tempdir().unwrap();
        let mut owner = start_owner(dir.path());
        let site = Site::start(Node::builder().shared(true), dir).await;
        site.call("PUT a", &[], "").await.is(201);
        assert!(site.node.gateway().is_none());
        let (has_stopped, appended) = (Cell::new(false), Cell::new(0));
        let append = async || {
            site.call("POST a", &[], "0").await.is(204);
            appended.set(appended.get() + 1);
        };
        let clients = join_all((0..16).map(async |client| {
            while !has_stopped.get() {
                match client % 4 {
                    0 => append().await,
                    1 => drop(site.call("HEAD a", &[], "").await.is(200)),
                    _ => drop(site.read("a?last=1").await),
                }
            }
        }));
        tokio::join!(clients, async {
            for _ in 0..round {
                append().await;
            }
            assert!(spawn_blocking(move || owner.wait()).await.unwrap().unwrap().success());
            append().await;
            has_stopped.set(true);
        });
        assert_eq!(site.node.info("a").await.unwrap().next.0, appended.get());
        site.stop().await;
    }
}
