//! `serve --bucket` and `restore` with MinIO. Larger and longer with
//! `NETCHAN_TEST_LOCAL_MIB=64 NETCHAN_TEST_AWAY_SECONDS=60 cargo test -p netchan-cli --test slow bucket_s3 -- --nocapture`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufWriter, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, Mutex, RwLock, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use netchan::bucket::ObjectBucket;
use netchan_store::bucket::{Bucket, Reply, Request};
use netchan_suite::Minio;
use serde_json::Value;

use crate::program::{Process, TestDir, assert_same, wait_until};

const ALL: &str = "recv app --from earliest --no-follow";
const MODES: [&str; 2] = ["--bucket-mode backup", "--bucket-mode safe"];

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

/// A directory whose programs know a bucket.
struct Machine {
    dir: TestDir,
    url: String,
    env: Vec<(&'static str, String)>,
}

impl Machine {
    fn new(minio: &Minio) -> Machine {
        Machine { dir: TestDir::new(), url: minio.url("node"), env: minio.env() }
    }

    fn spawn(&self, args: &str) -> Process {
        let mut command = self.dir.netchan(args);
        command.envs(self.env.clone());
        self.dir.spawn_command(command)
    }

    fn serve(&self, options: &str) -> Process {
        self.spawn(&format!("serve --listen 127.0.0.1:0 --bucket {} {options}", self.url))
    }

    fn serving(&self, options: &str) -> Process {
        let mut node = self.serve(options);
        node.wait_for_line("serving");
        node
    }

    fn restore(&self) -> Process {
        self.spawn(&format!("restore {}", self.url))
    }

    /// Sends the file `input`, of distinct lines of 1 KiB.
    fn send(&self, mib: u64) {
        let mut input = BufWriter::new(File::create(self.dir.path("input")).unwrap());
        for number in 0..mib << 10 {
            writeln!(input, "{}", format!("{number:011}").repeat(93)).unwrap();
        }
        input.flush().unwrap();
        self.dir.run("send app input").success();
    }

    #[track_caller]
    fn assert_has_input_of(&self, sender: &Machine) {
        let input = fs::read(sender.dir.path("input")).unwrap();
        assert_same(&self.dir.run(ALL).success().stdout, &input, "the channel");
    }

    fn status(&self) -> Value {
        serde_json::from_slice::<Value>(&self.dir.run("info app --json").success().stdout).unwrap()["bucket"]
            .take()
    }
}

fn stop(node: Process) {
    node.signal("TERM");
    node.wait().success();
}

#[track_caller]
fn assert_fails(process: Process, says: &str) {
    let stderr = process.wait().code(1).stderr;
    eprint!("{stderr}");
    assert!(stderr.contains(says) && stderr.contains("s3://") && !stderr.contains("testsecret"), "{says}");
}

fn ask(bucket: &ObjectBucket, request: Request) -> Reply {
    wait_until("MinIO to answer", || {
        let (done, reply) = mpsc::channel();
        bucket.send(request.clone(), Box::new(move |reply| done.send(reply).unwrap()));
        reply.recv().ok().filter(|reply| !matches!(reply, Reply::Unavailable(_)))
    })
}

fn objects(bucket: &ObjectBucket) -> BTreeMap<String, Bytes> {
    let mut objects = BTreeMap::new();
    for folder in ["journal", "data", "checkpoint"] {
        let Reply::Names(names) = ask(bucket, Request::List { folder }) else { panic!("{folder}") };
        for name in names {
            let Reply::Bytes(bytes) = ask(bucket, Request::Get { name: name.clone(), range: None }) else {
                panic!("{name}")
            };
            objects.insert(name, bytes);
        }
    }
    objects
}

fn replace(bucket: &ObjectBucket, name: &str, bytes: Option<Bytes>) {
    ask(bucket, Request::Delete { names: vec![name.into()] });
    if let Some(bytes) = bytes {
        ask(bucket, Request::Create { name: name.into(), bytes });
    }
}

/// Returns a machine whose node has uploaded a channel and stopped, and its bucket.
fn backed_up(minio: &Minio) -> (Machine, ObjectBucket) {
    let machine = Machine::new(minio);
    let node = machine.serving("");
    machine.send(2);
    machine.dir.run(&format!("{ALL} --cursor c")).success();
    stop(node);
    let bucket = netchan::bucket::open_with(&machine.url, minio.env()).unwrap();
    (machine, bucket)
}

/// Starts a proxy that lets `inspect` change or delay what it has read, in either direction.
fn proxy(server: SocketAddr, inspect: impl Fn(&mut [u8]) + Clone + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(server) = TcpStream::connect(server) else { return };
            for (mut from, mut to) in
                [(client.try_clone().unwrap(), server.try_clone().unwrap()), (server, client)]
            {
                let inspect = inspect.clone();
                thread::spawn(move || {
                    let mut buffer = [0; 64 << 10];
                    while let Ok(count @ 1..) = from.read(&mut buffer) {
                        inspect(&mut buffer[..count]);
                        let _ = to.write_all(&buffer[..count]);
                    }
                    to.shutdown(Shutdown::Write)
                });
            }
        }
    });
    address
}

#[test]
fn a_restored_machine_continues_the_backup() {
    let Some(minio) = Minio::start() else { return };
    let [second, third] = [(); 2].map(|()| Machine::new(&minio));
    assert_fails(second.restore(), "no complete data directory");
    let (first, _) = backed_up(&minio);
    second.restore().wait().success();
    second.dir.run("verify").success();
    second.assert_has_input_of(&first);

    let node = second.serving("");
    second.dir.run_with_stdin("send app", b"more\n").success();
    stop(node);
    third.restore().wait().success();
    assert_eq!(third.dir.run(&format!("{ALL} --cursor c")).code(4).lines(), ["more"]);
}

#[test]
fn an_unusable_bucket_is_refused_and_nothing_is_overwritten() {
    let Some(minio) = Minio::start() else { return };
    let (mut owner, bucket) = backed_up(&minio);
    let before = objects(&bucket);

    let mut wrong_key = Machine::new(&minio);
    wrong_key.env.push(("AWS_SECRET_ACCESS_KEY", "testsecret2".into()));
    let missing = Machine { url: "s3://missing/node".into(), ..Machine::new(&minio) };
    let other = Machine::new(&minio);
    other.send(1);
    for (machine, says) in [
        (&wrong_key, "the secret key is wrong"),
        (&missing, "the bucket does not exist"),
        (&other, "another data directory"),
    ] {
        assert_fails(machine.restore(), says);
        for mode in MODES {
            assert_fails(machine.serve(mode), says);
        }
    }
    other.assert_has_input_of(&other);

    // The condition is signed, so a proxy cannot remove it. This one reports success instead, and notes what would have been overwritten.
    let puts = Arc::new(Mutex::new(Vec::new()));
    let noted = Arc::clone(&puts);
    owner.env = minio.env_through(proxy(minio.address(), move |bytes| {
        if bytes.starts_with(b"HTTP/1.1 412") {
            bytes[9..12].copy_from_slice(b"200");
        } else if bytes.starts_with(b"PUT ") {
            noted.lock().unwrap().push(String::from_utf8_lossy(bytes).into_owned());
        }
    }));
    assert_fails(owner.serve("--bucket-mode safe"), "ignores If-None-Match");
    // A backup that has used the bucket before would start without it if the answers were slow.
    assert_fails(Machine { env: owner.env.clone(), ..other }.serve(""), "ignores If-None-Match");
    assert!(puts.lock().unwrap().iter().all(|put| put.starts_with("PUT /test/node/probe ")));
    assert!(objects(&bucket) == before);
    owner.assert_has_input_of(&owner);
}

#[test]
fn a_damaged_object_is_named_and_a_restore_resumes_once_it_is_back() {
    let Some(minio) = Minio::start() else { return };
    let (owner, bucket) = backed_up(&minio);
    let whole = objects(&bucket);
    let data = whole
        .iter()
        .filter(|(name, _)| name.starts_with("data/"))
        .max_by_key(|(_, bytes)| bytes.len())
        .unwrap();
    let entry = whole.last_key_value().unwrap();
    let flipped = |bytes: &Bytes| {
        let mut copy = bytes.to_vec();
        copy[bytes.len() / 2] ^= 1;
        Some(Bytes::from(copy))
    };
    let machine = Machine::new(&minio);
    for ((name, bytes), damaged) in
        [(entry, flipped(entry.1)), (data, flipped(data.1)), (data, Some(data.1.slice(..100))), (data, None)]
    {
        replace(&bucket, name, damaged);
        let before = objects(&bucket);
        assert_fails(machine.restore(), name);
        assert_fails(Machine::new(&minio).serve("--bucket-mode safe"), name);
        assert!(objects(&bucket) == before);
        replace(&bucket, name, Some(bytes.clone()));
    }
    machine.dir.run(ALL).code(1);
    machine.restore().wait().success();
    machine.assert_has_input_of(&owner);
}

fn bytes_below(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| bytes_below(&entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |file| file.len()),
    }
}

#[test]
fn a_channel_of_ten_times_the_local_size_is_read_back_in_bounded_memory() {
    let Some(minio) = Minio::start() else { return };
    let local_mib = setting("NETCHAN_TEST_LOCAL_MIB", 8);
    let machine = Machine::new(&minio);
    let node = machine.serving(&format!("--local-size {local_mib}M"));
    machine.send(10 * local_mib);
    let on_disk_mib = || bytes_below(&machine.dir.path("data")) >> 20;
    wait_until("eviction", || (on_disk_mib() <= 2 * local_mib).then_some(()));
    machine.assert_has_input_of(&machine);

    let peak_mib = node.memory_kib("VmHWM").unwrap() >> 10;
    eprintln!(
        "{} MiB read back, {} MiB on the disk, peak memory {peak_mib} MiB",
        10 * local_mib,
        on_disk_mib()
    );
    assert!(peak_mib < 192 && on_disk_mib() <= 2 * local_mib);
    stop(node);
}

#[test]
fn a_backup_acknowledges_while_its_bucket_is_away_and_catches_up() {
    let Some(minio) = Minio::start() else { return };
    let gate = Arc::new(RwLock::new(()));
    let passage = Arc::clone(&gate);
    let env = minio.env_through(proxy(minio.address(), move |_| drop(passage.read())));
    let machine = Machine { env, ..Machine::new(&minio) };
    let node = machine.serving("--bucket-interval 100ms");
    let mut sent = Vec::new();
    let mut send_until = |when: &str, is_done: &dyn Fn(usize) -> bool| {
        let mut times = Vec::new();
        while !is_done(times.len()) {
            let lines = format!("{:01023}\n", sent.len()).repeat(100);
            let began = Instant::now();
            machine.dir.run_with_stdin("send app", lines.as_bytes()).success();
            times.push(began.elapsed());
            sent.extend_from_slice(lines.as_bytes());
            thread::sleep(Duration::from_millis(100));
        }
        times.sort();
        eprintln!(
            "{when}: {} runs of send, median {:?}, longest {:?}",
            times.len(),
            times[times.len() / 2],
            times[times.len() - 1]
        );
    };
    send_until("before", &|runs| runs == 5);

    // Nothing passes until all of these have ended, so one that waited for the bucket would hang.
    let away = gate.write().unwrap();
    let end = Instant::now() + Duration::from_secs(setting("NETCHAN_TEST_AWAY_SECONDS", 2));
    send_until("away", &|runs| runs > 0 && Instant::now() > end);
    assert_same(&machine.dir.run(ALL).success().stdout, &sent, "the channel");
    wait_until("the error to be shown", || machine.status()["error"].is_string().then_some(()));
    assert_ne!(machine.status()["lag_bytes"], 0);
    drop(away);

    wait_until("the upload", || (machine.status()["lag_bytes"] == 0).then_some(()));
    node.kill();
    let restored = Machine::new(&minio);
    restored.restore().wait().success();
    assert_same(&restored.dir.run(ALL).success().stdout, &sent, "the restored channel");
}

#[test]
fn each_time_of_the_history_is_restored_after_deletes_and_takeovers() {
    let Some(minio) = Minio::start() else { return };
    let (before, mut states) = (jiff::Timestamp::now(), Vec::new());
    for (round, history) in ["--bucket-history 1h", "", "", ""].into_iter().enumerate() {
        // Each start cleans up.
        let machine = Machine::new(&minio);
        let node = machine.serving(&format!("--bucket-mode safe --takeover-after 10m {history}"));
        if round == 2 {
            machine.dir.run("rm app --yes").success();
        }
        machine.dir.run_with_stdin("send app", format!("{round}\n").repeat(1000).as_bytes()).success();
        let records = machine.dir.run(ALL).success().stdout;
        stop(node);
        states.push((jiff::Timestamp::now(), records));
    }
    for (time, records) in states {
        let machine = Machine::new(&minio);
        machine.spawn(&format!("restore {} --at {time} --channel app", machine.url)).wait().success();
        assert_same(&machine.dir.run(ALL).success().stdout, &records, "the channel");
    }
    let machine = Machine::new(&minio);
    assert_fails(
        machine.spawn(&format!("restore {} --at {before}", machine.url)),
        "its history reaches from",
    );
}
