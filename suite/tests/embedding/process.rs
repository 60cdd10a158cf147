//! Other processes: this test program, which then runs a single test as its role.

use std::io::{BufRead, BufReader, Lines, Read};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use netchan_tokio::{Node, Side};

/// The arguments of a role, one a line.
const ARGUMENTS: &str = "NETCHAN_TEST_ARGUMENTS";
/// Precedes what a role tells its parent.
const MARK: &str = "says: ";

/// A process that is killed when this is dropped.
pub(crate) struct Process {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Process {
    pub(crate) fn start(role: &str, arguments: &[&str]) -> Process {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", role, "--ignored", "--nocapture"]).env(ARGUMENTS, arguments.join("\n"));
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        Process { lines: BufReader::new(child.stdout.take().unwrap()).lines(), child }
    }

    /// The next thing that it [says](say).
    pub(crate) fn hear(&mut self) -> String {
        let said = self.lines.find_map(|line| Some(line.unwrap().split_once(MARK)?.1.to_owned()));
        said.expect("the process has ended")
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    pub(crate) fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The arguments, if this process runs a role. It then ends with its parent.
pub(crate) fn arguments<const N: usize>() -> Option<[String; N]> {
    let arguments: Vec<_> = std::env::var(ARGUMENTS).ok()?.lines().map(String::from).collect();
    std::thread::spawn(|| {
        let _ = std::io::stdin().read(&mut [0]);
        std::process::exit(1);
    });
    arguments.try_into().ok()
}

pub(crate) fn say(text: impl std::fmt::Display) {
    println!("{MARK}{text}");
}

/// A node in a process of its own. It is a member of a cluster, and also serves the streams of a Unix socket.
pub(crate) struct Holder {
    pub(crate) process: Process,
    pub(crate) address: String,
    dir: PathBuf,
}

impl Holder {
    pub(crate) fn start(dir: &Path) -> Holder {
        Holder::listening(dir, &netchan_suite::free_address().to_string())
    }

    fn listening(dir: &Path, address: &str) -> Holder {
        let mut process = Process::start("process::holder", &[dir.to_str().unwrap(), address]);
        Holder { address: process.hear(), process, dir: dir.to_owned() }
    }

    pub(crate) fn kill_and_restart(&mut self) {
        self.process.kill();
        *self = Holder::listening(&self.dir, &self.address);
    }
}

#[tokio::test]
#[ignore = "a process of other tests"]
async fn holder() {
    let Some([dir, address]) = arguments() else { return };
    let builder = Node::builder().data_dir(format!("{dir}/data")).listen(address).join([""; 0]);
    let (node, socket) = (builder.start().await.unwrap(), format!("{dir}/streams"));
    let _ = std::fs::remove_file(&socket);
    let streams = tokio::net::UnixListener::bind(socket).unwrap();
    say(node.local_addr().unwrap());
    loop {
        tokio::spawn(node.serve_stream(streams.accept().await.unwrap().0, Side::Listener));
    }
}
