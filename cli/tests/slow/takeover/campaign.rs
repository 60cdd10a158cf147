//! Three publishers, two receivers and two workers are at work while the owner of a bucket on a real S3 server fails again and again.
//!
//! `NETCHAN_FAULTS=KILLS,FREEZES,CUTS` runs as many faults with the default timings. `--nocapture` shows how soon service resumed.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::ChildStdin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fs, thread};

use netchan_suite::Minio;

use super::{Pair, assert_running, lines};
use crate::program::{Process, Random, TIMEOUT, TestDir, wait_until};

/// The pause between two records of a publisher.
const PACE: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// The disk is wiped too.
    Kill,
    Freeze,
    /// From the bucket.
    Cut,
}

const FAULTS: [Fault; 3] = [Fault::Kill, Fault::Freeze, Fault::Cut];

/// A node's way to the bucket. While it is cut it holds all bytes back, and delivers them late.
struct Proxy {
    address: SocketAddr,
    is_cut: Arc<AtomicBool>,
}

impl Proxy {
    fn start(server: SocketAddr) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy = Proxy { address: listener.local_addr().unwrap(), is_cut: Arc::default() };
        let is_cut = Arc::clone(&proxy.is_cut);
        thread::spawn(move || {
            for client in listener.incoming() {
                let (Ok(client), Ok(server)) = (client, TcpStream::connect(server)) else { continue };
                for (from, to) in [(&client, &server), (&server, &client)] {
                    let (from, to, is_cut) =
                        (from.try_clone().unwrap(), to.try_clone().unwrap(), Arc::clone(&is_cut));
                    thread::spawn(move || carry(from, to, &is_cut));
                }
            }
        });
        proxy
    }
}

fn carry(mut from: TcpStream, mut to: TcpStream, is_cut: &AtomicBool) {
    let mut buffer = vec![0; 64 << 10];
    let _ = to.set_nodelay(true);
    loop {
        let count = from.read(&mut buffer).unwrap_or(0);
        while is_cut.load(Ordering::SeqCst) {
            thread::sleep(PACE);
        }
        if count == 0 || to.write_all(&buffer[..count]).is_err() {
            let _ = to.shutdown(Shutdown::Write);
            return;
        }
    }
}

struct Clients {
    publishers: [(Process, ChildStdin); 3],
    receivers: [Process; 2],
    workers: [Process; 2],
    /// Records that each publisher was given.
    sent: usize,
}

impl Clients {
    fn start(pair: &Pair) -> Clients {
        let by_name = |dir: &str| format!("jobs --join LIST --data-dir {dir}");
        let listed = || "LIST/jobs".to_owned();
        let publishers = [listed(), listed(), by_name("publisher") + " --in-cluster"];
        let receivers = [listed() + " --cursor reader", by_name("receiver")];
        let work = |(number, target)| {
            let command = pair.line(&format!("work {target} --in-turn --jobs 16 --retries 100 -- sh -c"));
            pair.dir.spawn_with(&command, &format!("echo $NETCHAN_OFFSET >> runs.{number}"))
        };
        Clients {
            publishers: publishers.map(|it| pair.spawn_piped(&format!("send {it} --acks"))),
            receivers: receivers.map(|it| pair.spawn(&format!("recv {it} --from earliest --format %o,%s"))),
            workers: [(0, listed()), (1, by_name("worker"))].map(work),
            sent: 0,
        }
    }

    fn all(&mut self) -> impl Iterator<Item = &mut Process> {
        self.publishers.iter_mut().map(|(it, _)| it).chain(&mut self.receivers).chain(&mut self.workers)
    }

    fn send(&mut self) {
        self.all().for_each(assert_running);
        for (number, (_, input)) in self.publishers.iter_mut().enumerate() {
            writeln!(input, "{number},{}", self.sent).unwrap();
        }
        self.sent += 1;
    }

    /// Sends until each client has got beyond all that was sent before. Returns how long each has needed.
    fn resume(&mut self, pair: &Pair) -> Vec<Duration> {
        let (began, before, mut times) = (Instant::now(), self.sent, [None; 7]);
        let last = |output: Vec<u8>| -> Option<usize> {
            lines(&output[output.len().saturating_sub(100)..]).last()?.split(',').next()?.parse().ok()
        };
        while times.contains(&None) {
            self.send();
            thread::sleep(PACE);
            let acknowledged = self.publishers.iter().map(|(it, _)| last(it.stdout()) > Some(before));
            let offsets = self.receivers.iter().map(Process::stdout).chain(worker_outputs(pair));
            let have_resumed = acknowledged.chain(offsets.map(|output| last(output) >= Some(3 * before)));
            for (time, has_resumed) in times.iter_mut().zip(have_resumed) {
                *time = time.or(has_resumed.then(|| began.elapsed()));
            }
            assert!(
                began.elapsed() < TIMEOUT,
                "{times:?} {:#?}",
                self.all().map(|it| it.stderr()).collect::<Vec<_>>()
            );
        }
        times.into_iter().flatten().collect()
    }
}

fn worker_outputs(pair: &Pair) -> [Vec<u8>; 2] {
    ["runs.0", "runs.1"].map(|name| fs::read(pair.dir.path(name)).unwrap_or_default())
}

/// The number of runs of each job before `end`.
fn runs(pair: &Pair, end: usize) -> Vec<usize> {
    let mut runs = vec![0; end];
    let offsets =
        worker_outputs(pair).into_iter().flat_map(|it| lines(&it)).map(|line| line.parse::<usize>().unwrap());
    offsets.filter(|offset| *offset < end).for_each(|offset| runs[offset] += 1);
    runs
}

/// The offset before which the node reports all jobs as finished.
fn finished(pair: &Pair) -> usize {
    let cursors = wait_until("the cursors", || {
        Some(pair.run("cursor ls LIST/jobs --json")).filter(|it| it.status.success())
    });
    let group = cursors.lines().into_iter().find(|line| line.contains("\"workers\"")).unwrap();
    serde_json::from_str::<serde_json::Value>(&group).unwrap()["offset"].to_string().parse().unwrap()
}

#[test]
fn nothing_is_lost_or_doubled_while_owners_fail() {
    let Some(minio) = Minio::start() else { return };
    let (counts, timing) = match std::env::var("NETCHAN_FAULTS") {
        Ok(counts) => (counts.split(',').map(|count| count.parse().unwrap()).collect(), ""),
        Err(_) => (vec![2, 1, 1], "--takeover-after 2s"),
    };
    let mut faults: Vec<_> =
        FAULTS.into_iter().zip(counts).flat_map(|(fault, count)| vec![fault; count]).collect();
    let proxies = [(); 2].map(|()| Proxy::start(minio.address()));
    let envs = proxies.each_ref().map(|proxy| minio.env_through(proxy.address));
    let mut pair = Pair::new(TestDir::new(), format!("--bucket {} {timing}", minio.url("pair")), envs);
    wait_until("the channel", || {
        pair.run("create LIST/jobs");
        pair.run("info LIST/jobs").status.success().then_some(())
    });
    let mut clients = Clients::start(&pair);
    let (mut random, mut longest, mut finished_runs) = (Random(49), [Duration::ZERO; 3], Vec::new());
    while !faults.is_empty() {
        let fault = faults.swap_remove(usize::try_from(random.below(faults.len() as u64)).unwrap());
        let owner = pair.owner();
        clients.resume(&pair);
        finished_runs.push(runs(&pair, finished(&pair)));
        // The fault meets records, jobs and uploads at any stage.
        for _ in 0..=random.below(5) {
            clients.send();
            random.pause(Duration::from_millis(100));
        }
        match fault {
            Fault::Kill => {
                pair.nodes[owner] = None;
                fs::remove_dir_all(pair.dir.path(&owner.to_string())).unwrap();
            }
            Fault::Freeze => pair.signal(owner, "STOP"),
            Fault::Cut => proxies[owner].is_cut.store(true, Ordering::SeqCst),
        }
        let times = clients.resume(&pair);
        println!("{fault:?}: publishers, receivers and workers resumed after {times:.1?}");
        longest[fault as usize] = times.into_iter().fold(longest[fault as usize], Duration::max);
        match fault {
            Fault::Kill => drop(pair.start(owner).wait_for_line("follower of")),
            Fault::Freeze => pair.signal(owner, "CONT"),
            Fault::Cut => proxies[owner].is_cut.store(false, Ordering::SeqCst),
        }
    }
    pair.owner();

    let Clients { publishers, receivers, workers, sent } = clients;
    for (publisher, input) in publishers {
        drop(input);
        assert_eq!(publisher.wait().success().lines().pop(), Some(sent.to_string()));
    }
    pair.run("send LIST/jobs --seal").success();
    let stored = pair.run("recv LIST/jobs --from earliest --format %o,%s").success().lines();
    let mut next = [0; 3];
    for (offset, record) in stored.iter().enumerate() {
        let publisher: usize = record.split(',').nth(1).unwrap().parse().unwrap();
        assert_eq!(*record, format!("{offset},{publisher},{}", next[publisher]));
        next[publisher] += 1;
    }
    assert_eq!(next, [sent; 3]);
    for receiver in receivers {
        assert_eq!(receiver.wait().success().lines(), stored);
    }
    for worker in workers {
        worker.wait().success();
    }
    let runs = runs(&pair, stored.len());
    assert_eq!(runs.iter().position(|runs| *runs == 0), None, "a job was never run");
    for before in finished_runs {
        assert_eq!(
            before.iter().zip(&runs).position(|(then, now)| then != now),
            None,
            "a finished job came again"
        );
    }
    println!(
        "{} records; {} jobs ran more than once",
        stored.len(),
        runs.iter().filter(|runs| **runs > 1).count()
    );
    for (fault, time) in FAULTS.iter().zip(longest) {
        println!("{fault:?}: the longest time to resume was {time:.1?}");
    }
}
