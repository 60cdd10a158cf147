//! The promises of the runs, through the public API.

mod export;
mod follow;
#[cfg(feature = "sqlite")]
mod load;

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use netchan::Node;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

const PATIENCE: Duration = Duration::from_secs(60);

async fn start() -> (TempDir, Node) {
    let dir = tempfile::tempdir().unwrap();
    let node = node_in(&dir.path().join("data")).await;
    (dir, node)
}

async fn node_in(data: &Path) -> Node {
    Node::builder().data_dir(data).start().await.unwrap()
}

/// Stops the node, copies its data to `backup`, and starts it again.
async fn back_up(dir: &TempDir, node: Node) -> Node {
    fn copy(from: &Path, to: &Path) {
        fs::create_dir(to).unwrap();
        for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
            let (from, to) = (entry.path(), to.join(entry.file_name()));
            if from.is_dir() {
                copy(&from, &to);
            } else if from.is_file() {
                fs::copy(from, to).unwrap();
            }
        }
    }
    node.shutdown(PATIENCE).await.unwrap();
    copy(&dir.path().join("data"), &dir.path().join("backup"));
    node_in(&dir.path().join("data")).await
}

async fn restore(dir: &TempDir, node: Node) -> Node {
    node.shutdown(PATIENCE).await.unwrap();
    let data = dir.path().join("data");
    fs::remove_dir_all(&data).unwrap();
    fs::rename(dir.path().join("backup"), &data).unwrap();
    node_in(&data).await
}

fn row(id: u64) -> String {
    format!("{{\"id\":{id}}}")
}

fn lines(ids: impl IntoIterator<Item = u64>) -> String {
    ids.into_iter().map(|id| row(id) + "\n").collect()
}

async fn send(node: &Node, channel: &str, ids: std::ops::Range<u64>) {
    let sender = node.sender(channel).open().await.unwrap();
    for id in ids {
        sender.send(row(id)).await.unwrap();
    }
    sender.flush().await.unwrap();
}

/// Sends rows to the channel `a` for as long as `work` takes, and returns how many.
async fn under_load(node: &Node, work: impl Future<Output = ()>) -> u64 {
    let (node, is_over) = (node.clone(), Arc::new(AtomicBool::new(false)));
    let ends = Arc::clone(&is_over);
    let sending = tokio::spawn(async move {
        let mut sent = 0;
        while !ends.load(Ordering::Relaxed) {
            send(&node, "a", sent..sent + 50).await;
            sent += 50;
            sleep(Duration::from_millis(5)).await;
        }
        sent
    });
    work.await;
    is_over.store(true, Ordering::Relaxed);
    sending.await.unwrap()
}

async fn until(mut is_met: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !is_met().await {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(PATIENCE, waiting).await.unwrap();
}

/// The offset of the node's only cursor that has a position.
async fn cursor(node: &Node) -> Option<u64> {
    Some(node.cursors("").await.unwrap().iter().find_map(|cursor| cursor.position.only())?.offset.0)
}

/// A run can be spawned.
fn sendable<T: Send>(run: T) -> T {
    run
}
