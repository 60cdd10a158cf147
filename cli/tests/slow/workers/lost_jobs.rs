//! A command runs only while its worker holds the job. `NETCHAN_TEST_FAULTS=200` makes the campaign a long one.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, RwLock};
use std::{fs, thread};

use super::{exists, header, payloads, records, work};
use crate::program::{TestDir, wait_until};

/// Campaigns that run side by side, since they mostly wait.
const LANES: usize = 5;
const WRITE: &str = "echo $NETCHAN_OFFSET $NETCHAN_ATTEMPT >> key.$NETCHAN_KEY";

/// The network between a worker and its node.
#[derive(Default)]
struct Link {
    /// While this is locked, bytes are held up and a closed connection is not noticed.
    cut: RwLock<()>,
    /// The sockets towards the worker and towards the node.
    sockets: Mutex<Vec<[TcpStream; 2]>>,
}

impl Link {
    fn to(node: String) -> (Arc<Link>, String) {
        let (link, listener) = (Arc::<Link>::default(), TcpListener::bind("127.0.0.1:0").unwrap());
        let made = (Arc::clone(&link), listener.local_addr().unwrap().to_string());
        thread::spawn(move || {
            for worker in listener.incoming().map_while(Result::ok) {
                let Ok(node) = TcpStream::connect(&node) else { return };
                let ways =
                    [[&worker, &node], [&node, &worker]].map(|way| way.map(|it| it.try_clone().unwrap()));
                link.sockets.lock().unwrap().push([worker, node]);
                for (way, link) in ways.map(|way| (way, Arc::clone(&link))) {
                    thread::spawn(move || link.pass(way));
                }
            }
        });
        made
    }

    fn pass(&self, [mut from, mut to]: [TcpStream; 2]) {
        let mut bytes = [0; 4096];
        loop {
            let count = from.read(&mut bytes).unwrap_or(0);
            drop(self.cut.read());
            if count == 0 || to.write_all(&bytes[..count]).is_err() {
                return drop(to.shutdown(Shutdown::Both));
            }
        }
    }

    /// Closes the sockets of both sides, or with 1 only those towards the node.
    fn close(&self, first_side: usize) {
        for sides in self.sockets.lock().unwrap().drain(..) {
            sides[first_side..].iter().for_each(|socket| drop(socket.shutdown(Shutdown::Both)));
        }
    }
}

/// The number of processes that run in the directory.
fn processes_in(dir: &TestDir) -> usize {
    let here = dir.path("").canonicalize().unwrap();
    let all =
        fs::read_dir("/proc").unwrap().filter_map(|entry| fs::read_link(entry.ok()?.path().join("cwd")).ok());
    all.filter(|cwd| *cwd == here).count()
}

fn wait_for_no_process(dir: &TestDir) {
    wait_until("all processes to end", || (processes_in(dir) == 0).then_some(()));
}

/// A worker whose commands never stop writing meets a fault, and another one does its jobs. Returns the number of writes.
fn one_fault(number: usize, node: &str, (link, through): &(Arc<Link>, String)) -> usize {
    let (dir, channel) = (TestDir::new(), format!("jobs{number}"));
    let (keyed, options) =
        (format!("{node}/{channel} --key-delimiter :"), "--by-key --lease 2s --retries 99 -j 3");
    dir.send_lines(&keyed, &["a:old", "b:old", "a:new", "b:new"]);
    let endless = format!("while {WRITE}; do sleep 0.2; done");
    let script = format!("grep -q last && exit; (setsid sh -c '{endless}' &); {endless}");
    let victim = work(&dir, &format!("{through}/{channel} {options}"), &script);
    wait_until("two commands to write", || exists(&dir, "key.a").and(exists(&dir, "key.b")));

    let fault = number % LANES;
    let cut = (fault >= 2).then(|| link.cut.write());
    match fault {
        0 => victim.signal("KILL"),
        1 => victim.signal("STOP"),
        2 | 3 => link.close(fault - 2),
        _ => {}
    }
    // The first of these may reach the worker long after another one has done it.
    dir.send_lines(&keyed, &["c:old", "c:new"]);
    work(&dir, &format!("{node}/{channel} {options} --no-follow"), WRITE).wait().success();
    drop(cut);
    if fault != 0 {
        victim.signal("CONT");
        dir.send_lines(&format!("{keyed} --seal"), &["d:last"]);
        victim.wait().success();
    }
    wait_for_no_process(&dir);
    link.close(0);

    let writes = [("a", 2), ("b", 3), ("c", 5)].map(|(key, newest)| {
        let text = fs::read_to_string(dir.path(&format!("key.{key}"))).unwrap();
        let tokens: Vec<Vec<u64>> =
            text.lines().map(|line| line.split(' ').map(|it| it.parse().unwrap()).collect()).collect();
        assert!(
            tokens.is_sorted() && tokens.last().unwrap()[0] == newest,
            "fault {number}, key {key}: {tokens:?}"
        );
        tokens.len()
    });
    writes.iter().sum()
}

/// NC-WRK-080, NC-WRK-081, NC-WRK-082, NC-WRK-083
#[test]
fn kills_and_cuts_leave_no_older_value_after_a_newer_one_and_no_process() {
    let faults = std::env::var("NETCHAN_TEST_FAULTS").map_or(LANES, |count| count.parse().unwrap());
    let dir = TestDir::new();
    let (_node, address) = dir.serve("");
    let lanes = (0..LANES).map(|lane| {
        let (node, link) = (address.clone(), Link::to(address.clone()));
        thread::spawn(move || {
            (lane..faults).step_by(LANES).map(|number| one_fault(number, &node, &link)).sum::<usize>()
        })
    });
    let writes: usize = lanes.collect::<Vec<_>>().into_iter().map(|lane| lane.join().unwrap()).sum();
    println!("{faults} kills, stops and cuts: {writes} writes in order, no process left");
}

#[test]
fn nothing_outlives_an_attempt_that_fails_or_times_out() {
    let dir = TestDir::new();
    dir.send_lines("jobs --seal", &["exit 1", "timeout 600 env -i sleep 600"]);
    let script = "(trap '' TERM; setsid sleep 600 &); env -i sleep 600 & sh";
    work(&dir, "jobs --timeout 2s --retries 0 -j 2", script).wait().success();
    wait_for_no_process(&dir);
    assert_eq!(records(&dir, "jobs.dead").len(), 2);
}

/// NC-WRK-084
#[test]
fn a_job_that_kills_its_worker_dies_without_its_neighbours() {
    let dir = TestDir::new();
    let _node = dir.serve("");
    dir.send_lines("jobs --seal", &["a", "b", "poison", "c"]);
    let script = "read job; [ $job = poison ] && kill -9 $PPID; sleep 1; echo $job";
    let until_done = format!("until netchan work jobs -j 4 --retries 1 -- sh -c '{script}'; do :; done");
    dir.spawn_command(dir.shell(&until_done)).wait().success();
    assert_eq!(payloads(&dir, "jobs.dead"), ["poison".to_owned()].into());
    assert_eq!(header(&records(&dir, "jobs.dead")[0], "attempts"), "2");
    assert_eq!(payloads(&dir, "jobs.results"), ["a", "b", "c"].map(String::from).into());
}

#[test]
fn a_stalled_reader_of_stderr_costs_no_job() {
    let dir = TestDir::new();
    dir.send_lines("jobs --seal", &["a", "b", "c"]);
    let stalled = "netchan work jobs -j 3 --by-key -- sh -c 'seq 90000 >&2; echo $NETCHAN_ATTEMPT' 2>&1 | (sleep 8; wc)";
    dir.spawn_command(dir.shell(stalled)).wait().success();
    assert_eq!(payloads(&dir, "jobs.results"), ["1".to_owned()].into());
}
