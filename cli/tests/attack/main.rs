//! A node stays small and keeps serving receivers while many broken peers connect to it.
//!
//! The tests start their own node on loopback. `NETCHAN_ATTACK=full` runs them at full size; otherwise a part of each runs.

#![allow(clippy::unwrap_used)] // a panic here is a failed test

mod peers;
#[path = "../all/program.rs"]
mod program;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Stdio;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Buf;
use netchan_proto::conn::{Connection, ConnectionConfig, ConnectionError, Event};
use netchan_proto::limits::MAX_HANDSHAKES;
use netchan_proto::wire::{PREFACE, Roles};
use netchan_proto::{ErrorCode, NodeId, Side, Token};
use peers::{Attack, Discard, Seen, Sizes, all_rubbish};
use rustls::{ClientConfig, ClientConnection, RootCertStore};

use crate::program::{Process, TIMEOUT, TestDir, wait_until};

/// Limit for the memory of the node, beside its code.
const MAX_KIB: u64 = 40 << 10;

fn is_full() -> bool {
    std::env::var("NETCHAN_ATTACK").is_ok_and(|how| how == "full")
}

fn size(part: usize, full: usize) -> usize {
    if is_full() { full } else { part }
}

/// Held by the large tests, which would disturb each other.
fn run_alone() -> MutexGuard<'static, ()> {
    static ALONE: Mutex<()> = Mutex::new(());
    ALONE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Watches the memory of a process without the pages of its code, which in a debug build are the larger part.
struct Memory<'a> {
    node: &'a Process,
    /// The most code that was resident, in KiB. The system may reclaim those pages, and the peak still includes them.
    most_code: u64,
}

impl Memory<'_> {
    fn of(node: &Process) -> Memory<'_> {
        let mut memory = Memory { node, most_code: 0 };
        memory.note_code();
        memory
    }

    fn note_code(&mut self) {
        self.most_code = self.most_code.max(self.node.memory_kib("RssFile").unwrap());
    }

    /// The peak so far, in KiB.
    fn peak(&mut self) -> u64 {
        self.note_code();
        self.node.memory_kib("VmHWM").unwrap() - self.most_code
    }
}

struct Client {
    stream: TcpStream,
    connection: Connection,
}

impl Client {
    fn connect(address: &str, token: Option<&str>) -> Client {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let config = ConnectionConfig {
            side: Side::Dialler,
            node: NodeId([1; 16]),
            roles: Roles::RECEIVES.and(Roles::PUBLISHES),
            nonce: [3; 16],
            token: token.map(|token| Token::new(token).unwrap()),
            grants: std::sync::Arc::default(),
            trusted: token.is_none(),
            peer_timeout: TIMEOUT,
        };
        Client { stream, connection: Connection::new(config, netchan_proto::Instant(0)) }
    }

    fn flush(&mut self) {
        let out = self.connection.outbound();
        let bytes = out.copy_to_bytes(out.remaining());
        let _ = self.stream.write_all(&bytes);
    }

    /// Waits for the next event.
    fn next(&mut self) -> Result<Event, ConnectionError> {
        loop {
            if let Some(event) = self.connection.poll_event(netchan_proto::Instant(0))? {
                return Ok(event);
            }
            self.flush();
            let mut bytes = [0; 4096];
            match self.stream.read(&mut bytes) {
                Ok(count) if count > 0 => {
                    self.connection.read_buf().extend_from_slice(&bytes[..count]);
                    self.connection.received(count, netchan_proto::Instant(0));
                }
                _ => self.connection.end_of_stream(),
            }
        }
    }

    fn ready(address: &str) -> Client {
        let mut client = Client::connect(address, None);
        assert!(matches!(client.next(), Ok(Event::Ready(_))));
        client
    }
}

/// Sends bytes to the node, and returns its answer.
fn answer(address: &str, bytes: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let _ = stream.write_all(bytes);
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    answer
}

#[test]
fn other_protocols_get_an_error_and_receivers_are_still_served() {
    let dir = TestDir::new();
    dir.run_with_stdin("send lines", b"one\ntwo\n").success();
    let (_node, address) = dir.serve("");
    let huge = [&PREFACE[..], &[0xff; 16]].concat();
    let cases: [(&[u8], &str); 3] = [
        (b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", "HTTP"),
        (&[0; 64], "does not use the netchan protocol"),
        (&huge, ""),
    ];
    for (bytes, expected) in cases {
        let answer = answer(&address, bytes);
        let text = String::from_utf8_lossy(&answer);
        assert!(answer.len() > PREFACE.len() && text.contains(expected), "{expected}: {text:?}");
    }
    let got = dir.run(&format!("recv --from earliest --no-follow {address}/lines")).success();
    assert_eq!(got.stdout, b"one\ntwo\n");
}

#[test]
fn a_wrong_token_gets_an_error_and_no_names() {
    let dir = TestDir::new();
    dir.run_with_stdin("send a_secret_name", b"x\n").success();
    std::fs::write(dir.path("token"), "right").unwrap();
    let (_node, address) = dir.serve("--token-file token");
    let mut client = Client::connect(&address, Some("wrong"));
    let error = client.next().unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::AUTH_FAILED));
    let answer = answer(&address, &[&PREFACE[..], &[0; 40]].concat());
    assert!(!String::from_utf8_lossy(&answer).contains("a_secret_name"));
}

#[test]
fn silent_connections_do_not_block_new_clients() {
    let dir = TestDir::new();
    dir.run_with_stdin("send lines", b"one\n").success();
    let (node, address) = dir.serve("");
    let mut silent: Vec<Client> = (0..MAX_HANDSHAKES + 20).map(|_| Client::connect(&address, None)).collect();
    // Connections are accepted in order, so all the silent ones came first.
    let _good = Client::ready(&address);
    let error = silent[0].next().unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::CALM), "{error}");
    assert!(Memory::of(&node).peak() < MAX_KIB);
}

/// The beginning of a TLS connection.
#[allow(deprecated, reason = "any algorithms will do")]
fn client_hello() -> Vec<u8> {
    let config = ClientConfig::builder().with_root_certificates(RootCertStore::empty()).with_no_client_auth();
    let mut client = ClientConnection::new(config.into(), "netchan".try_into().unwrap()).unwrap();
    let mut hello = Vec::new();
    client.write_tls(&mut hello).unwrap();
    hello
}

/// NC-TLS-004, NC-LIM-010: each has its key exchange, half of its first record, or rubbish that looks like TLS.
#[test]
fn a_thousand_half_open_tls_handshakes_disturb_nobody() {
    let _alone = run_alone();
    let dir = TestDir::new();
    dir.run_with_stdin("send lines", b"one\n").success();
    half_open_handshakes_disturb_nobody(&dir);
    // The same for a node that passes connections on.
    let (_holder, _) = dir.serve("--listen none");
    half_open_handshakes_disturb_nobody(&dir);
}

fn half_open_handshakes_disturb_nobody(dir: &TestDir) {
    let (node, address) = dir.serve("");
    let hello = client_hello();
    let beginnings: [&[u8]; 3] =
        [&hello, &hello[..hello.len() / 2], &[0x16, 3, 1, 0x40, 0, 1, 0, 0xff, 0xff]];
    let half_open: Vec<TcpStream> = (0..1000)
        .map(|number| {
            let mut stream = TcpStream::connect(&address).unwrap();
            let _ = stream.write_all(beginnings[number % beginnings.len()]);
            stream
        })
        .collect();
    let got = dir.run(&format!("recv --from earliest --no-follow --tls always {address}/lines")).success();
    assert_eq!(got.stdout, b"one\n");
    let most = Memory::of(&node).peak();
    assert!(most < MAX_KIB, "{most} KiB");
    drop(half_open);
    let broken = answer(&address, &[0x16, 3, 1, 0, 4, 1, 0, 0, 0]);
    assert_eq!(broken.first(), Some(&21), "an alert of TLS: {broken:?}");
}

/// Numbers of broken peers. At full size the node must stay below 64 MiB, and a receiver must keep 90 % of the rate that it has while
/// the same peers connect to a socket that discards everything.
fn sizes() -> Sizes {
    Sizes {
        idle: size(200, 2000),
        slow: size(4, 100),
        silent: size(30, 300),
        half: size(2, 30),
        storm: u32::try_from(size(50, 100)).unwrap(),
        rubbish: u32::try_from(size(100, 20)).unwrap(),
    }
}

/// Starts a node with a channel for slow readers and one for the measured receiver. Returns the size of the latter in bytes.
fn attacked(dir: &TestDir) -> (Process, String, usize) {
    let line = [&[b'x'; 1 << 20][..], b"\n"].concat();
    dir.run_with_stdin("send big", &line.repeat(64)).success();
    let good = [&[b'g'; 1023][..], b"\n"].concat().repeat(size(32, 512) << 10);
    dir.run_with_stdin("send good", &good).success();
    let (node, address) = dir.serve("");
    (node, address, good.len())
}

/// Receives all records of the channel `good`.
fn receive(dir: &TestDir, address: &str, bytes: usize) {
    let count = bytes / 1024;
    let mut command = dir.netchan(&format!("recv --from earliest --count {count} {address}/good"));
    let mut receiver = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let got = std::io::copy(&mut receiver.stdout.take().unwrap(), &mut std::io::sink()).unwrap();
    assert!(receiver.wait().unwrap().success());
    assert_eq!(got, bytes as u64);
}

/// Waits until all peers are connected. The node rejects some at first, if too many are in their handshakes.
fn settled(attack: &Attack, sizes: Sizes) {
    let seen = &attack.seen;
    wait_until("all peers to connect", || {
        let all = Seen::of(&seen.idle_now) >= sizes.idle
            && Seen::of(&seen.slow) >= sizes.slow
            && Seen::of(&seen.silent) >= sizes.silent
            && Seen::of(&seen.half) >= sizes.half;
        all.then_some(())
    });
}

#[test]
fn a_node_stays_small_and_serves_a_receiver_among_broken_peers() {
    let _alone = run_alone();
    let dir = TestDir::new();
    let (node, address, bytes) = attacked(&dir);
    let mut memory = Memory::of(&node);
    let before = memory.peak();
    let attack = Attack::on(&address, sizes());
    settled(&attack, sizes());
    // Each frame in each state once, or a minute.
    let rubbish = size(all_rubbish().len(), 60 * 20);
    let mut rounds = 0;
    while Seen::of(&attack.seen.rubbish) < rubbish {
        receive(&dir, &address, bytes);
        rounds += 1;
        memory.note_code();
    }
    let most = memory.peak();
    println!("{before} KiB before, at most {most} KiB; {rounds} times received; {:?}", attack.seen);
    drop(attack);
    let lines = node.stderr().lines().count();
    println!("{lines} lines logged");
    assert!(most < MAX_KIB, "{most} KiB");
    assert!(lines < 500, "{}", node.stderr());
}

/// Compares the rate with that while the same peers connect to a socket that discards everything.
#[test]
fn a_receiver_keeps_its_rate_among_broken_peers() {
    let _alone = run_alone();
    let dir = TestDir::new();
    let (node, address, bytes) = attacked(&dir);
    let discard = Discard::open();
    let mut memory = Memory::of(&node);
    let mut rate = |target: &str| {
        let attack = Attack::on(target, sizes());
        settled(&attack, sizes());
        let since = Instant::now();
        let mut times = 0;
        while times == 0 || (is_full() && since.elapsed() < Duration::from_secs(6)) {
            receive(&dir, &address, bytes);
            times += 1;
            memory.note_code();
        }
        (bytes * times) as f64 / since.elapsed().as_secs_f64() / 1e6
    };
    let mut ratios: Vec<f64> = (0..size(1, 7))
        .map(|pair| {
            // The order alternates.
            let (attacked, beside) = if pair % 2 == 0 {
                let attacked = rate(&address);
                (attacked, rate(&discard.address))
            } else {
                let beside = rate(&discard.address);
                (rate(&address), beside)
            };
            println!("{attacked:.0} MB/s attacked, {beside:.0} MB/s beside it: {:.3}", attacked / beside);
            attacked / beside
        })
        .collect();
    ratios.sort_by(f64::total_cmp);
    let median = ratios[ratios.len() / 2];
    let most = memory.peak();
    println!("median {median:.3}; at most {most} KiB");
    assert!(most < MAX_KIB, "{most} KiB");
    assert!(!is_full() || median >= 0.9, "{median}");
}
