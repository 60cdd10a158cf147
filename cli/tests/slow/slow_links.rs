//! A slow peer is not a dead one, and a dead one is still found: every command that uses the network, and the library's handles.
//!
//! The cases mostly wait, so all of a test run at the same time, each with a node and a link of its own.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::{Duration, Instant};
use std::{fs, thread};

use netchan::{Error, Node, Start, TlsMode};

use crate::program::{Process, Random, TIMEOUT, TestDir};

const TOKEN: &str = "a-token-that-is-long-enough-for-any-port";
/// So many records take 24 seconds at 20 kbit/s, which is longer than any default deadline.
const RECORDS: usize = 60;
/// The hub has these when a case begins.
const CHANNELS: &str = "netchan send log lines --seal; netchan send open lines; netchan send parts --partitions 2 <<<a; netchan send one <<<a; netchan send keyed lines --key k --keys indexed";

/// A command for the hub at `$HUB`, a test of its effect, and its exit code for a closed port and a frozen node, unless it waits for ever.
/// `hub` runs the program on the hub's own data directory. `--wait` is less than two of the longest round trips, and leaves a busy machine time beyond one.
type Case = (&'static str, &'static str, Option<i32>);

const CASES: &[Case] = &[
    ("send $HUB/new lines", "hub recv new --from earliest --no-follow | cmp - lines", None),
    ("send $HUB/new lines --wait 7s", "hub recv new --from earliest --no-follow | cmp - lines", Some(1)),
    ("send $HUB/new lines --resume", "hub recv new --from earliest --no-follow | cmp - lines", None),
    ("recv $HUB/log --from earliest", "cmp out lines", None),
    (
        "recv $HUB/open --from earliest --no-follow --cursor c",
        "cmp out lines && hub cursor ls | grep -w 60",
        Some(1),
    ),
    ("recv $HUB/open --from earliest --no-follow --position at --cursor c", "cmp out lines", Some(1)),
    ("recv $HUB/o* --from earliest --no-follow --cursor c --format %s", "test $(wc -l <out) = 61", Some(1)),
    (
        "recv $HUB/open --last 1 --no-follow --filter 'size > 0' --wait 7s",
        "tail -1 lines | cmp - out",
        Some(1),
    ),
    ("recv $HUB/parts --partition 7 --no-follow || test $? = 1", "grep 'no partition 7' err", Some(0)),
    ("get $HUB/keyed k --history", "cmp out lines", Some(1)),
    ("get $HUB/keyed k --wait 7s", "tail -1 lines | cmp - out", Some(1)),
    ("get keyed k --join $HUB", "tail -1 lines | cmp - out", Some(1)),
    ("recv $HUB/keyed --current --each-key --no-follow", "tail -1 lines | cmp - out", Some(1)),
    ("send $HUB/keyed --delete-key k --wait 7s", "hub get keyed k; test $? = 6", Some(1)),
    ("copy $HUB/log here", "netchan recv here --from earliest --no-follow | cmp - lines", Some(1)),
    ("copy logs/a $HUB/new", "hub recv new --from earliest --no-follow | cmp - lines", Some(1)),
    (
        "copy logs/* $HUB/hosts/ --cursor hub",
        "hub recv hosts/logs/a --from earliest --no-follow | cmp - lines",
        Some(1),
    ),
    ("load $HUB/open db.sqlite --key-field id --cursor c", "hub cursor ls | grep -w 60", Some(1)),
    ("work $HUB/log -j 8 -- wc -c", "test $(hub recv log.results --from earliest | wc -l) = 60", None),
    (
        "work $HUB/one --no-follow -- cat",
        "hub recv one.results --from earliest --no-follow | grep a",
        Some(1),
    ),
    ("call $HUB/calls --wait 7s <<<tea", "grep tea out", Some(1)),
    ("ls $HUB", "grep log out", Some(1)),
    ("info $HUB/log", "grep sealed out", Some(1)),
    ("create $HUB/new", "hub info new", Some(1)),
    ("set $HUB/open --keep-records 70", "hub info open | grep -w 70", Some(1)),
    (
        "truncate $HUB/open --before 59 --yes",
        "test $(hub recv open --from earliest --no-follow | wc -l) = 1",
        Some(1),
    ),
    ("seal $HUB/open", "hub recv open --from earliest | cmp - lines", Some(1)),
    ("rm $HUB/open --yes", "! hub info open", Some(1)),
    ("cursor set $HUB/open c --from 7", "hub cursor ls | grep -w 7", Some(1)),
    ("cursor ls $HUB", "true", Some(1)),
    ("members --join $HUB", "grep hub out", Some(1)),
    ("find log --join $HUB", "grep /log out", Some(1)),
    ("recv log --join $HUB --from earliest --no-follow", "cmp out lines", Some(1)),
    ("send one --in-cluster --join $HUB <<<b", "hub recv one --from earliest --no-follow | grep b", Some(1)),
    ("recv $HUB/open --all --from earliest --no-follow --format %s", "cmp out lines", Some(1)),
    (
        "work $HUB/one --all --no-follow -- cat",
        "hub recv one.results --from earliest --no-follow | grep a",
        Some(1),
    ),
    ("retire --gone 0123456789abcdef0123456789abcdef --join $HUB", "hub info netchan.retired", Some(1)),
    ("top $HUB --once", "grep log out", Some(1)),
    ("doctor $HUB", "grep 'answers in' out", Some(1)),
];

/// One direction of a link. All its connections share it.
#[derive(Clone, Copy, Debug)]
struct Line {
    per_byte: Duration,
    delay: Duration,
}

const NARROW: Line = Line { per_byte: Duration::from_micros(400), delay: Duration::ZERO };
const FAR: Line = Line { per_byte: Duration::ZERO, delay: Duration::from_secs(2) };

/// Starts a proxy to `node`, and returns its address.
fn link(node: String, line: Line) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let free_at = [(); 2].map(|()| Arc::new(Mutex::new(Instant::now())));
    thread::spawn(move || {
        for client in listener.incoming().map_while(Result::ok) {
            let (node, [up, down]) = (node.clone(), free_at.clone());
            thread::spawn(move || {
                let packets = packets_of(client.try_clone().unwrap(), line, up);
                let Ok(node) = TcpStream::connect(node) else { return };
                let answers = packets_of(node.try_clone().unwrap(), line, down);
                thread::spawn(|| deliver(answers, client));
                deliver(packets, node);
            });
        }
    });
    address
}

/// The bytes that `from` sends, each with the time of their arrival. The last packet is empty.
fn packets_of(
    mut from: TcpStream,
    line: Line,
    free_at: Arc<Mutex<Instant>>,
) -> mpsc::Receiver<(Instant, Vec<u8>)> {
    let (sender, packets) = mpsc::channel();
    thread::spawn(move || {
        let (mut bytes, mut count) = ([0; 1400], 1);
        while count > 0 {
            count = from.read(&mut bytes).unwrap_or(0);
            let mut free_at = free_at.lock().unwrap();
            *free_at = free_at.max(Instant::now()) + line.per_byte * count as u32;
            let sent_at = *free_at;
            drop(free_at);
            drop(sender.send((sent_at + line.delay, bytes[..count].to_vec())));
            thread::sleep(sent_at - Instant::now());
        }
    });
    packets
}

fn deliver(packets: mpsc::Receiver<(Instant, Vec<u8>)>, mut to: TcpStream) {
    to.set_nodelay(true).unwrap();
    for (time, bytes) in packets {
        thread::sleep(time - Instant::now());
        if bytes.is_empty() || to.write_all(&bytes).is_err() {
            break;
        }
    }
    drop(to.shutdown(Shutdown::Write));
}

fn lines() -> Vec<String> {
    let mut random = Random(1);
    let mut text = || (0..980).map(|_| char::from(b'#' + random.below(56) as u8)).collect::<String>();
    (0..RECORDS).map(|id| format!(r#"{{"id":{id},"text":"{}"}}"#, text())).collect()
}

/// Runs a script with the token and with TLS, which loopback does not have by default.
fn start(dir: &TestDir, hub: &str, script: &str) -> Process {
    let mut shell = dir.shell(&format!("set -f; hub() {{ netchan \"$@\" --data-dir hub; }}; {script}"));
    shell.envs([("HUB", hub), ("NETCHAN_TOKEN", TOKEN), ("NETCHAN_TLS", "always")]);
    dir.spawn_command(shell)
}

/// A directory with a file and a channel to send.
fn device() -> TestDir {
    let dir = TestDir::new();
    fs::write(dir.path("lines"), lines().join("\n") + "\n").unwrap();
    dir.run("send logs/a lines").success();
    dir
}

/// Returns the hub with its worker, and the address of a link to it.
fn hub_behind(dir: &TestDir, line: Line) -> ([Process; 2], String) {
    start(dir, "", &format!("export NETCHAN_DATA_DIR=hub; set -e; {CHANNELS}; netchan create calls"))
        .wait()
        .success();
    let mut hub = start(dir, "", "exec netchan serve --data-dir hub --name hub --listen 127.0.0.1:0");
    let address = hub.wait_until_serving();
    ([start(dir, "", "exec netchan work calls --data-dir hub -- cat"), hub], link(address, line))
}

/// Each test starts hundreds of programs. Together they would starve a slow machine, and a starved peer misses its deadlines.
fn run_alone() -> MutexGuard<'static, ()> {
    static ALONE: Mutex<()> = Mutex::new(());
    ALONE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Tries all cases at once, and fails with the complaints about all of them.
fn for_all_cases(judge: impl Fn(&Case) -> Option<String> + Sync) {
    let complaints: Vec<String> = thread::scope(|scope| {
        let running: Vec<_> = CASES.iter().map(|case| (case.0, scope.spawn(|| judge(case)))).collect();
        let complaint = |(command, thread): (_, thread::ScopedJoinHandle<'_, Option<String>>)| {
            thread.join().unwrap_or(Some("it hangs".into())).map(|text| format!("{command}: {text}"))
        };
        running.into_iter().filter_map(complaint).collect()
    });
    assert!(complaints.is_empty(), "{}", complaints.join("\n"));
}

/// Returns the exit code, and the messages.
fn run(dir: &TestDir, hub: &str, command: &str) -> (Option<i32>, String) {
    let script = format!("{{ netchan {command}; }} >out 2>err");
    (start(dir, hub, &script).wait().status.code(), fs::read_to_string(dir.path("err")).unwrap())
}

fn all_succeed(line: Line) {
    let _alone = run_alone();
    let library = thread::spawn(move || {
        let dir = device();
        let (_hub, address) = hub_behind(&dir, line);
        let used = async { tokio::time::timeout(TIMEOUT, use_handles(&dir, &address)).await };
        tokio::runtime::Runtime::new().unwrap().block_on(used).expect("the handles hang").unwrap();
    });
    let bridge = thread::spawn(move || bridge_succeeds(line));
    for_all_cases(|(command, test, _)| {
        let dir = device();
        let (_hub, address) = hub_behind(&dir, line);
        match run(&dir, &address, command) {
            (Some(0), said) => (start(&dir, "", test).wait().status.code() != Some(0))
                .then(|| format!("`{test}` fails; {said}")),
            (code, said) => Some(format!("exit code {code:?}; {said}")),
        }
    });
    library.join().unwrap();
    bridge.join().unwrap();
}

/// The NATS server is behind such a link too.
fn bridge_succeeds(line: Line) {
    let Some(nats) = netchan_suite::NatsServer::start() else { return };
    let (dir, nats_address) = (device(), link(nats.url().replace("nats://", ""), line));
    let (_hub, address) = hub_behind(&dir, line);
    let (code, said) = run(&dir, &address, &format!("bridge $HUB/open nats://{nats_address}/a --no-follow"));
    assert_eq!(code, Some(0), "{said}");
    start(&dir, "", "hub cursor ls | grep -w 60").wait().success();
}

/// They share the link, so each waits behind the records of the others.
async fn use_handles(dir: &TestDir, hub: &str) -> Result<(), Error> {
    let node = Node::builder().data_dir(dir.path("data")).token(TOKEN).tls(TlsMode::Always).start().await?;
    let at = |name: &str| format!("{hub}/{name}");
    let sending = async {
        node.sender(at("new")).open().await?.append(lines()).await?;
        assert_eq!(node.info(at("new")).await?.next.0, RECORDS as u64);
        Ok::<_, Error>(())
    };
    let receiving = async {
        let mut receiver = node.receiver(at("log")).from(Start::Earliest).cursor("c").open().await?;
        let mut received = Vec::new();
        while let Some(record) = receiver.recv().await? {
            received.push(String::from_utf8(record.payload.into()).unwrap());
            if received.len() == 1 {
                receiver.commit_received().await?;
            }
        }
        assert_eq!(received, lines());
        receiver.commit_received().await
    };
    let matching = async {
        let mut receiver = node.receiver_of(at("on*")).from(Start::Earliest).cursor("c").open().await?;
        assert_eq!(receiver.recv().await?.unwrap().record.payload, "a");
        receiver.commit_received().await
    };
    let working = async { node.worker(at("one")).open().await?.next().await?.unwrap().done().await };
    let calling = async {
        assert_eq!(node.sender(at("calls")).open().await?.call("tea").await?.payload, "tea");
        Ok(())
    };
    let pushing = async {
        node.sender("small/a").open().await?.append(["a"]).await?;
        assert_eq!(node.push("small/*", at("hosts/")).follow(false).run().await?, 1);
        Ok(())
    };
    tokio::try_join!(sending, receiving, matching, working, calling, pushing)?;
    node.shutdown(Duration::from_secs(60)).await?.into_result()
}

#[test]
fn everything_works_at_20_kbit_in_each_direction() {
    all_succeed(NARROW);
}

#[test]
fn everything_works_with_a_round_trip_of_four_seconds() {
    all_succeed(FAR);
}

#[test]
fn commands_end_at_a_closed_port_and_at_a_frozen_node() {
    let _alone = run_alone();
    // The system accepts connections for it, and nobody reads them.
    let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
    let addresses = [netchan_suite::free_address(), frozen.local_addr().unwrap()];
    for_all_cases(|(command, _, expected)| {
        let (expected, dir) = ((*expected)?, device());
        addresses.iter().find_map(|address| {
            let (code, said) = run(&dir, &address.to_string(), command);
            (code != Some(expected)).then(|| format!("exit code {code:?} for {address}; {said}"))
        })
    });
}
