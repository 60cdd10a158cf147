//! Lines that a channel refuses.

use netchan::Partitions;

use super::*;

fn create_json(dir: &TestDir, channels: &[&str]) {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let node = Node::builder().data_dir(dir.path("data")).start().await.unwrap();
        for channel in channels {
            node.sender(channel).json::<u64>().open().await.unwrap();
        }
        node.shutdown(crate::program::TIMEOUT).await.unwrap();
    });
}

#[test]
fn a_refused_line_is_an_invalid_line_with_and_without_a_node() {
    let dir = TestDir::new();
    create_json(&dir, &["here", "served", "remote"]);
    let check = |target: &str, name: &str| {
        let said = dir.run_with_stdin(&format!("send {target}"), b"1\ndark\n2\n").code(1).stderr;
        assert!(said.contains("line 2") && said.contains("needs JSON"), "{said}");
        let said = dir.run_with_stdin(&format!("send {target} --skip-invalid"), b"3\ndark\n4\n").stderr;
        assert!(said.contains("line 2"), "{said}");
        assert_eq!(dir.received(name).lines(), ["1", "3", "4"]);
    };
    check("here", "here");
    let (_node, address) = dir.serve("");
    check("served", "served");
    check(&format!("{address}/remote"), "remote");
}

#[test]
fn a_followed_file_repeats_nothing_after_refused_lines_and_a_kill() {
    let dir = TestDir::new();
    create_json(&dir, &["a"]);
    fs::write(dir.path("log"), "1\ndark\n2\nlight\n3\n4\n").unwrap();
    let sender = dir.spawn("send a log --follow --skip-invalid --acks");
    crate::program::wait_until("four records", || (sender.acknowledged() == 4).then_some(()));
    sender.kill();
    fs::write(dir.path("log"), "1\ndark\n2\nlight\n3\n4\n5\n").unwrap();
    dir.run("send a log --resume --skip-invalid");
    assert_eq!(dir.received("a").lines(), ["1", "2", "3", "4", "5"]);
}

#[test]
fn a_key_is_refused_by_another_partition_than_its_own() {
    let dir = TestDir::new();
    put(&dir, "accounts --partitions 2 --keys indexed", "ann=1\n");
    let right = Partitions::new(2).unwrap().of_key(b"ann");
    let words = format!("send accounts@{} --key ann", 1 - right);
    assert_fails(&dir, &words, 1, &format!("belongs to partition {right}"));
    put(&dir, &format!("accounts@{right}"), "ann=2\n");
    assert_eq!(printed(&dir, "get accounts ann"), "2");
}

#[test]
fn a_copy_of_text_does_not_spoil_a_channel_of_json() {
    let dir = TestDir::new();
    create_json(&dir, &["numbers"]);
    dir.send("text", "1\ndark\n");
    assert_fails(&dir, "copy text numbers", 1, "needs JSON");
    assert!(!dir.received("numbers").text().contains("dark"));
}
