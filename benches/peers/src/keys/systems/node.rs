//! A node in a process of its own, as the servers of the other systems are.

use std::io::{self, BufRead, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use netchan::Node;
use tempfile::TempDir;

use super::netchan::CHANNEL;
use crate::process::Process;

/// The main function of the node's process. It prints its address, and serves until its parent has ended.
#[tokio::main(worker_threads = 2)] // as in `netchan serve`
pub async fn run_node(dir: &Path) -> Result<()> {
    let node = Node::builder().data_dir(dir).listen("127.0.0.1:0").start().await?;
    println!("{}", node.local_addr().context("not listening")?);
    io::stdin().read_line(&mut String::new())?;
    Ok(())
}

/// The parent's handle of the node. Dropping it kills the node and removes its data.
pub struct Remote {
    /// The node's address with the name of the channel.
    pub target: String,
    pub process: Process,
    dir: TempDir,
}

impl Remote {
    pub fn start() -> Result<Remote> {
        Remote::start_in(tempfile::tempdir()?)
    }

    pub fn start_in(dir: TempDir) -> Result<Remote> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("node").arg(dir.path()).stdin(Stdio::piped()).stdout(Stdio::piped());
        let (mut process, mut line) = (Process::spawn(&mut command)?, String::new());
        BufReader::new(process.0.stdout.take().context("no pipe from the node")?).read_line(&mut line)?;
        let address: SocketAddr =
            line.trim().parse().context("the node did not start; see its error on stderr")?;
        Ok(Remote { target: format!("{address}/{CHANNEL}"), process, dir })
    }

    /// Sends SIGKILL, waits for the end of the process, and returns its data.
    pub fn kill(self) -> TempDir {
        drop(self.process);
        self.dir
    }
}
