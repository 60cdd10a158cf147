//! What the guide says about the library's log and its threads.

use std::io::{self, Write};
use std::sync::{Arc, Mutex};

use netchan::Node;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::util::SubscriberInitExt;

#[derive(Clone, Default)]
struct Printed(Arc<Mutex<Vec<u8>>>);

impl Write for Printed {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn a_subscriber_gets_the_log_without_the_content_of_records() {
    let printed = Printed::default();
    let writer = printed.clone();
    tracing_subscriber::fmt()
        .with_max_level(LevelFilter::INFO)
        .with_writer(move || writer.clone())
        .finish()
        .init();
    let directory = tempfile::tempdir().unwrap();
    let node = Node::builder().data_dir(directory.path()).start().await.unwrap();
    node.sender("logged").open().await.unwrap().append(["a secret payload"]).await.unwrap();
    node.delete("logged").await.unwrap();

    let text = String::from_utf8(printed.0.lock().unwrap().clone()).unwrap();
    assert!(text.lines().any(|line| line.contains(" netchan") && line.contains("channel=logged")), "{text}");
    assert!(!text.contains("a secret payload"));
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_node_with_a_directory_has_the_threads_that_the_guide_names() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::builder().data_dir(directory.path()).start().await.unwrap();
    node.sender("a").open().await.unwrap().append(["x"]).await.unwrap();

    let has_thread = |name: &str| {
        let mut threads = std::fs::read_dir("/proc/self/task").unwrap().flatten();
        threads.any(|thread| {
            std::fs::read_to_string(thread.path().join("comm")).is_ok_and(|it| it.starts_with(name))
        })
    };
    for name in ["netchan-commit-", "netchan-watch"] {
        assert!(include_str!("../../docs/library.md").contains(&format!("| `{name}")));
        // A thread takes its name when it begins to run.
        let named = async {
            while !has_thread(name) {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(std::time::Duration::from_secs(60), named).await.unwrap();
    }
}
