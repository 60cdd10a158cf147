//! Quiet senders of each kind continue after many short ones and kills of their node. `NETCHAN_SENDERS` sets the number of short ones.

use std::collections::BTreeMap;
use std::io::Write;

use netchan::{Node, Note, ProducerId};
use netchan_suite::free_address;

use crate::program::{TIMEOUT, TestDir, is_missing};

const KILLS: usize = 5;
const AT_ONCE: usize = 50;

async fn run_short_senders(target: &str, count: usize) {
    let node = Node::builder().start().await.unwrap();
    let some = async |_| {
        for _ in 0..count / AT_ONCE {
            let sender = node.sender(target).open().await.unwrap();
            sender.send("short").await.unwrap();
            sender.close().await.unwrap();
        }
    };
    futures_util::future::join_all((0..AT_ONCE).map(some)).await;
}

/// Appends the record after the one in its note.
async fn run_stage(target: &str) {
    let node = Node::builder().start().await.unwrap();
    let sender = node.sender(target).producer(ProducerId([7; 16])).open().await.unwrap();
    let next = sender.producer().await.unwrap().note.bytes().first().copied().unwrap_or(0);
    sender.append([format!("stage {next}")]).note(Note::new(vec![next + 1]).unwrap()).await.unwrap();
    node.shutdown(TIMEOUT).await.unwrap().into_result().unwrap();
}

/// NC-PUB-040
#[tokio::test]
async fn an_idle_sender_a_stage_a_push_and_an_http_producer_continue_exactly() {
    if is_missing("curl") {
        return;
    }
    let senders: usize = std::env::var("NETCHAN_SENDERS").map_or(6000, |count| count.parse().unwrap());
    let (dir, address, http) = (TestDir::new(), free_address(), free_address());
    let target = format!("{address}/in/x");
    let shell = |script: &str| dir.spawn_command(dir.shell(script)).wait().success().lines().concat();
    let serve = || {
        let mut node = dir.spawn(&format!("serve --data-dir hub --listen {address} --http {http}"));
        node.wait_for_line("page is at");
        node
    };
    let curl = format!(
        "curl -qs --noproxy '*' -w '%{{http_code}}' -H content-type:text/plain {http}/v1/stream/in/x"
    );
    let post =
        |n| shell(&format!("{curl} -H producer-id:p -H producer-epoch:0 -H producer-seq:{n} -d 'http {n}'"));
    let mut node = serve();
    assert_eq!(shell(&format!("{curl} -X PUT")), "201");
    let (idle, mut input) = dir.spawn_piped(&format!("send {target} --acks --data-dir idle"));
    let mut send_each = async |n: usize| {
        writeln!(input, "idle {n}").unwrap();
        idle.wait_for_stdout(2 * (n + 1));
        run_stage(&target).await;
        shell(&format!(
            "echo push {n} | netchan send x --listen none && netchan copy '*' {address}/in/ --append"
        ));
        assert_eq!(post(n), "200");
    };

    send_each(0).await;
    for _ in 0..KILLS {
        for _ in 0..4 {
            run_short_senders(&target, senders / KILLS / 4).await;
            print!("{} KiB, ", shell(&format!("ps -o rss= -p {}", node.child.id())));
        }
        println!("killed");
        node.kill();
        node = serve();
    }
    assert_eq!(post(0), "204");
    send_each(1).await;
    drop(input);
    idle.wait().success();

    let mut counts = BTreeMap::new();
    for line in dir.run(&format!("recv {target} --from earliest --no-follow")).success().lines() {
        *counts.entry(line).or_insert(0) += 1;
    }
    assert_eq!(counts.remove("short"), Some(senders));
    let expected = ["http", "idle", "push", "stage"].map(|kind| [0, 1].map(|n| (format!("{kind} {n}"), 1)));
    assert_eq!(Vec::from_iter(counts), expected.concat());
}
