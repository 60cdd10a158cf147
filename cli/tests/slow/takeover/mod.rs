//! Clients go on with the node that has taken over: by a list of addresses, and by name in a cluster.

mod campaign;
mod clients;

use std::net::SocketAddr;
use std::process::ChildStdin;
use std::sync::atomic::{AtomicU16, Ordering};

use crate::program::{Output, Process, TestDir, wait_until};

/// The variables with which a node reaches its bucket.
type Env = Vec<(&'static str, String)>;

/// Two members of a cluster that share a bucket, in the directories `0` and `1`. The first one begins as its owner.
struct Pair {
    nodes: [Option<Process>; 2],
    addresses: [SocketAddr; 2],
    options: String,
    envs: [Env; 2],
    dir: TestDir,
}

impl Pair {
    fn new(dir: TestDir, options: String, envs: [Env; 2]) -> Pair {
        // No other test takes such an address while its node is down.
        static PORT: AtomicU16 = AtomicU16::new(14_700);
        let [.., high, low] = std::process::id().to_be_bytes();
        let addresses = [(); 2].map(|()| ([127, 47, high, low], PORT.fetch_add(1, Ordering::Relaxed)).into());
        let mut pair = Pair { nodes: [None, None], addresses, options, envs, dir };
        pair.start(0).wait_for_line("serving");
        pair.start(1).wait_for_line("follower of");
        pair
    }

    fn start(&mut self, node: usize) -> &mut Process {
        let (address, options) = (self.addresses[node], &self.options);
        let serve =
            format!("serve --data-dir {node} --listen {address} --join LIST --bucket-mode safe {options}");
        let mut command = self.dir.netchan(&self.line(&serve));
        command.envs(self.envs[node].clone());
        self.nodes[node].insert(self.dir.spawn_command(command))
    }

    fn signal(&self, node: usize, signal: &str) {
        self.nodes[node].as_ref().unwrap().signal(signal);
    }

    /// Waits until one node serves and the other follows, and returns the first.
    fn owner(&mut self) -> usize {
        wait_until("an owner and a follower", || {
            self.nodes.iter_mut().flatten().for_each(assert_running);
            let asked = self.addresses.map(|address| self.run(&format!("ls {address}")));
            (0..2).find(|&node| asked[node].status.success() && asked[1 - node].stderr.contains("follower"))
        })
    }

    /// The command, with both addresses in place of `LIST`.
    fn line(&self, command: &str) -> String {
        command.replace("LIST", &format!("{},{}", self.addresses[1], self.addresses[0]))
    }

    fn run(&self, command: &str) -> Output {
        self.spawn(command).wait()
    }

    fn spawn(&self, command: &str) -> Process {
        self.dir.spawn(&self.line(command))
    }

    fn spawn_piped(&self, command: &str) -> (Process, ChildStdin) {
        self.dir.spawn_piped(&self.line(command))
    }
}

impl Drop for Pair {
    fn drop(&mut self) {
        for node in self.nodes.iter().flatten().filter(|_| std::thread::panicking()) {
            eprintln!("a node has said:\n{}", node.stderr());
        }
    }
}

fn assert_running(process: &mut Process) {
    assert!(process.is_running(), "it has ended: {}", process.stderr());
}

/// The complete lines.
fn lines(output: &[u8]) -> Vec<String> {
    let text = String::from_utf8_lossy(output);
    text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')).map(str::to_owned).collect()
}
