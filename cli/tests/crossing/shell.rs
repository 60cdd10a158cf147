//! One shell that runs all steps, so that the lines which it has got repeat a failure.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStdin, ChildStdout, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};

use crate::program::{Output, TestDir};

const PRELUDE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/crossing/prelude.sh");

pub(crate) struct Shell {
    dir: TestDir,
    bash: Child,
    input: ChildStdin,
    codes: BufReader<ChildStdout>,
    pub(crate) lines: Vec<String>,
}

/// The result of a line.
pub(crate) struct Said {
    pub(crate) code: u8,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Shell {
    pub(crate) fn new() -> Shell {
        let dir = TestDir::new();
        let mut command = dir.shell("exec unshare --map-root-user --mount bash");
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).process_group(0);
        let mut bash = command.spawn().unwrap();
        let input = bash.stdin.take().unwrap();
        let codes = BufReader::new(bash.stdout.take().unwrap());
        let mut shell = Shell { dir, bash, input, codes, lines: Vec::new() };
        shell.run(&format!("set -o pipefail; source '{PRELUDE}'"));
        shell
    }

    /// Runs a line. It must end by itself, and redirect the output of what it leaves in the background.
    pub(crate) fn run(&mut self, line: &str) -> Said {
        self.lines.push(line.to_owned());
        writeln!(self.input, "{{ {line}\n}} </dev/null >.stdout 2>.stderr; echo $?").unwrap();
        let mut code = String::new();
        self.codes.read_line(&mut code).unwrap();
        let code = code.trim().parse().unwrap_or_else(|_| panic!("the shell has ended at: {line}"));
        Said { code, stdout: self.read(".stdout"), stderr: self.read(".stderr") }
    }

    /// Returns false, and reports the test as skipped, unless it runs as root.
    pub(crate) fn can_change_user(&self) -> bool {
        let can = self.dir.shell("setpriv --reuid 65534 true").status().unwrap().success();
        if !can {
            netchan_suite::skip("root, to act as another user");
        }
        can
    }

    /// Runs a line as another user, who finds the program at `$netchan`. The shell itself cannot: its namespace has only one user.
    pub(crate) fn run_as_stranger(&mut self, line: &str) -> Output {
        self.lines.push(format!("# as another user: {line}"));
        let program = env!("CARGO_BIN_EXE_netchan");
        let user = "--reuid 65534 --regid 65534 --clear-groups";
        let mut command =
            self.dir.shell(&format!(r#"cd / && exec setpriv {user} bash -c "$LINE" 9<{program}"#));
        command.env("LINE", line).env("netchan", "/proc/self/fd/9").env("NETCHAN_CONFIG", "none");
        self.dir.spawn_command(command).wait()
    }

    pub(crate) fn read(&self, file: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.dir.path(file)).unwrap_or_default()).into_owned()
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.bash), Signal::KILL);
        let _ = self.bash.wait();
    }
}
