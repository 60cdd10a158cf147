//! The program returns the memory of a past load, and sends and receives 50 MB in constant memory. More with
//! `NETCHAN_BIG_BYTES=500000000 cargo test --release -p netchan-cli --test slow constant_memory`.

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::net::TcpStream;
use std::process::Command;

use crate::program::{Output, Process, Random, TestDir, wait_until};

fn bytes() -> u64 {
    std::env::var("NETCHAN_BIG_BYTES").map_or(50_000_000, |text| text.parse().unwrap())
}

/// The most memory that a process may use: it has a fixed number of buffers, whatever the size of the input.
const MEMORY_KIB: u64 = 44 << 10;

/// The memory of the process without the pages of its code, of which a debug build has about 50 MB.
fn data_kib(process: &Process) -> u64 {
    process.memory_kib("RssAnon").unwrap_or(0)
}

fn watched(mut process: Process) -> Output {
    let mut peak = 0;
    while process.is_running() {
        peak = peak.max(data_kib(&process));
        std::thread::sleep(std::time::Duration::from_millis(5));
    }
    assert!(peak < MEMORY_KIB, "{peak} KiB");
    process.wait().success()
}

#[test]
fn memory_does_not_grow_with_the_input() {
    let dir = TestDir::new();
    let mut random = Random(500);
    let line: Vec<u8> = (0..200).map(|_| b'a' + random.below(26) as u8).collect();
    let mut input = BufWriter::new(File::create(dir.path("input")).unwrap());
    let mut written = 0;
    while written < bytes() {
        let part = &line[..random.below(200) as usize];
        input.write_all(part).unwrap();
        input.write_all(b"\n").unwrap();
        written += part.len() as u64 + 1;
    }
    input.flush().unwrap();
    for (name, words) in [("by_file", "input"), ("by_pipe", "-"), ("resumed", "input --resume")] {
        let mut send = dir.netchan(&format!("send {name} {words} --seal"));
        send.stdin(File::open(dir.path("input")).unwrap());
        watched(dir.spawn_command(send));
        watched(dir.spawn(&format!("recv {name} --from earliest --output {name}")));
        let cmp = Command::new("cmp").arg(dir.path("input")).arg(dir.path(name)).status().unwrap();
        assert!(cmp.success(), "{name}");
        dir.run(&format!("rm {name} --yes")).success();
        fs::remove_file(dir.path(name)).unwrap();
    }
}

/// Sends a request without the last byte of its body. The node keeps the rest in small blocks, which are mimalloc's.
fn unfinished_post(address: &str) -> TcpStream {
    const BODY: usize = 30_000;
    let head = format!(
        "POST /v1/stream/a HTTP/1.1\r\nHost: {address}\r\nContent-Type: text/plain\r\nContent-Length: {BODY}\r\n\r\n"
    );
    let mut client = TcpStream::connect(address).unwrap();
    client.write_all(head.as_bytes()).unwrap();
    client.write_all(&[b'x'; BODY - 1]).unwrap();
    client
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it reads /proc")]
fn an_idle_node_returns_most_memory_of_a_past_load() {
    const LOAD_KIB: u64 = 20 << 10;
    let dir = TestDir::new();
    dir.run("create a").success();
    let mut node = dir.spawn("serve --listen none --http 127.0.0.1:0");
    let url = node.wait_for_url();
    let address = url.strip_prefix("http://").unwrap();
    let at_start = data_kib(&node);
    let grown = || data_kib(&node).saturating_sub(at_start);

    let clients: Vec<_> = (0..400).map(|_| unfinished_post(address)).collect();
    wait_until("the node to hold the requests", || (grown() > LOAD_KIB).then_some(()));
    drop(clients);
    wait_until("the node to return their memory", || (grown() < LOAD_KIB / 2).then_some(()));
    assert!(node.is_running());
}
