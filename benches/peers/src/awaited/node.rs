//! A node in a process of its own, which may be another build of this program. It answers each line on its input with one of its own.

use std::io::{self, BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{ChildStdout, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use netchan::Node;
use netchan_http::{Server, Service};
use tokio::runtime::{Builder, Runtime};

use super::load::Case;
use super::usage::Cost;
use super::writers::Native;
use crate::process::Process;

const POLL: Duration = Duration::from_millis(200);

/// The main function of the node's process. It prints its addresses, and serves until its input ends.
pub fn run_node(dir: &Path, channels: usize, writers: usize) -> Result<()> {
    let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build()?; // as in `netchan serve`
    let _entered = runtime.enter();
    let node = runtime.block_on(Node::builder().data_dir(dir).listen("127.0.0.1:0").start())?;
    let server = runtime.block_on(Server::builder("127.0.0.1:0").bind())?;
    server.serve(Service::builder(&node).open()?)?;
    drop(runtime.block_on(Native::open(&node, "", 0..channels))?);
    println!("{} {}", node.local_addr().context("not listening")?, server.local_addr());
    for line in io::stdin().lines() {
        let line = line?;
        let [command, seconds, checkpoints] = line.split(' ').collect::<Vec<_>>()[..] else {
            bail!("unknown: {line}")
        };
        let (least, checkpoints) = (Duration::from_secs_f64(seconds.parse()?), checkpoints.parse()?);
        let wait = || wait(&runtime, &node, least, checkpoints);
        if command == "embedded" {
            let senders = runtime.block_on(Native::open(&node, "", 0..channels))?;
            let load = runtime.block_on(senders.load(Case { channels, writers }))?;
            let cost = load.measure(&runtime, std::process::id(), wait)?;
            println!("{}", serde_json::to_string(&cost)?);
        } else {
            wait().map(|()| println!())?;
        }
    }
    runtime.block_on(node.shutdown(Duration::from_secs(60)))?;
    Ok(())
}

/// Waits for the time `least`. If the journal is in use, also waits until it has finished so many `checkpoints`.
fn wait(runtime: &Runtime, node: &Node, least: Duration, checkpoints: u64) -> Result<()> {
    // By their names, since a baseline may lack them.
    let read = || -> Result<[u64; 2]> {
        let counters = runtime.block_on(node.own_status())?.counters;
        let named =
            |name| counters.iter().find(|(counter, _)| counter.name() == name).map_or(0, |(_, value)| value);
        Ok(["journal_rounds", "journal_checkpoints"].map(named))
    };
    let (began, [rounds_before, checkpoints_before]) = (Instant::now(), read()?);
    sleep(least);
    loop {
        let [rounds, done] = read()?;
        if rounds == rounds_before || done >= checkpoints_before + checkpoints {
            return Ok(());
        }
        ensure!(
            began.elapsed() < least + Duration::from_secs(60 * checkpoints),
            "the checkpoints have stopped"
        );
        sleep(POLL);
    }
}

/// The parent's handle of the node.
pub struct NodeProcess {
    pub native: SocketAddr,
    pub http: SocketAddr,
    pub process: Process,
    answers: BufReader<ChildStdout>,
}

impl NodeProcess {
    pub fn start(program: &Path, dir: &Path, case: Case) -> Result<NodeProcess> {
        let mut command = Command::new(program);
        command
            .arg("awaited-node")
            .arg(dir)
            .args([case.channels, case.writers].map(|count| count.to_string()));
        let mut process = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let mut answers = BufReader::new(process.0.stdout.take().context("no pipe from the node")?);
        let line = answer(&mut answers)?;
        let (native, http) = line.split_once(' ').context("the node has no addresses")?;
        Ok(NodeProcess { native: native.parse()?, http: http.parse()?, process, answers })
    }

    fn ask(&mut self, command: &str, least: Duration, checkpoints: u64) -> Result<String> {
        let input = self.process.0.stdin.as_mut().context("no pipe to the node")?;
        writeln!(input, "{command} {} {checkpoints}", least.as_secs_f64())?;
        answer(&mut self.answers)
    }

    /// Returns when a measurement has been long enough.
    pub fn wait(&mut self, least: Duration, checkpoints: u64) -> Result<()> {
        self.ask("wait", least, checkpoints).map(drop)
    }

    /// Measures writers in the node's own process.
    pub fn embedded(&mut self, least: Duration, checkpoints: u64) -> Result<Cost> {
        Ok(serde_json::from_str(&self.ask("embedded", least, checkpoints)?)?)
    }

    pub fn id(&self) -> u32 {
        self.process.0.id()
    }

    pub fn stop(mut self) -> Result<()> {
        ensure!(self.process.0.wait()?.success(), "the node did not stop cleanly");
        Ok(())
    }
}

fn answer(answers: &mut impl BufRead) -> Result<String> {
    Ok(answers.lines().next().context("the node has ended; see its error on stderr")??)
}
