//! Runs the program `netchan` in a temporary directory of its own, and kills what is still running at the end of a test.

#![allow(dead_code, reason = "the binary `attack` uses a part of it")]

use std::fs::{self, File};
use std::io::{BufRead, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Fails a test that hangs. Nothing here takes as long, even on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(180);

/// A temporary directory, with the data directory `data` in it.
pub(crate) struct TestDir {
    dir: tempfile::TempDir,
    listens: bool,
}

impl TestDir {
    pub(crate) fn new() -> TestDir {
        TestDir { dir: tempfile::tempdir().unwrap(), listens: false }
    }

    /// It is in memory where the system allows that, so the syncs of other tests do not slow it down.
    pub(crate) fn in_memory() -> TestDir {
        let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
        TestDir { dir: dir.unwrap(), listens: false }
    }

    /// Its programs listen where their configuration or the default says.
    pub(crate) fn listening() -> TestDir {
        TestDir { listens: true, ..TestDir::new() }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// The command `netchan ARGS`, which runs in this directory and ignores the user's settings.
    pub(crate) fn netchan(&self, args: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_netchan"));
        command.args(args.split_whitespace());
        self.isolated(command)
    }

    /// The same for a bash script, which finds `netchan` and the programs in this directory's `bin`.
    pub(crate) fn shell(&self, script: &str) -> Command {
        let built = Path::new(env!("CARGO_BIN_EXE_netchan")).parent().unwrap();
        let path =
            format!("{}:{}:{}", self.path("bin").display(), built.display(), std::env::var("PATH").unwrap());
        let mut command = Command::new("bash");
        command.args(["-o", "pipefail", "-c", script]).env("PATH", path);
        self.isolated(command)
    }

    fn isolated(&self, mut command: Command) -> Command {
        command.current_dir(self.dir.path());
        for (name, _) in std::env::vars_os() {
            if ["NETCHAN_", "NATS_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
                command.env_remove(name);
            }
        }
        command.env("NETCHAN_DATA_DIR", self.path("data")).env("XDG_CONFIG_HOME", self.path("config"));
        // Otherwise the programs of parallel tests would compete for the default port.
        command.envs((!self.listens).then_some(("NETCHAN_LISTEN", "none")));
        command.stdin(Stdio::null());
        command
    }

    /// Runs `netchan ARGS` to its end.
    pub(crate) fn run(&self, args: &str) -> Output {
        self.run_with_stdin(args, b"")
    }

    /// The same with `/dev/null` as stdin, as under cron.
    pub(crate) fn run_without_input(&self, args: &str) -> Output {
        self.spawn(args).wait()
    }

    pub(crate) fn run_with_stdin(&self, args: &str, input: &[u8]) -> Output {
        fs::write(self.path("stdin"), input).unwrap();
        let mut command = self.netchan(args);
        command.stdin(File::open(self.path("stdin")).unwrap());
        self.spawn_command(command).wait()
    }

    /// Runs `netchan send ARGS` on this input, and asserts that it succeeds.
    #[track_caller]
    pub(crate) fn send(&self, args: &str, input: &(impl AsRef<[u8]> + ?Sized)) {
        self.run_with_stdin(&format!("send {args}"), input.as_ref()).success();
    }

    /// The same for lines without their newlines.
    #[track_caller]
    pub(crate) fn send_lines(&self, args: &str, lines: &[impl AsRef<str>]) {
        let input: String = lines.iter().flat_map(|line| [line.as_ref(), "\n"]).collect();
        self.send(args, &input);
    }

    /// Runs `netchan recv ARGS` on all records that the channel has now, and asserts that it succeeds.
    #[track_caller]
    pub(crate) fn received(&self, args: &str) -> Output {
        self.run(&format!("recv {args} --from earliest --no-follow")).success()
    }

    /// Starts `netchan serve OPTIONS`, and waits until it serves. Returns it with the address of [`Process::wait_until_serving`].
    ///
    /// It listens on a free port of loopback, unless the options have `--listen`.
    pub(crate) fn serve(&self, options: &str) -> (Process, String) {
        let has_listen = options.split_whitespace().any(|word| word == "--listen");
        let listen = if has_listen { "" } else { "--listen 127.0.0.1:0" };
        let mut node = self.spawn(&format!("serve {listen} {options}"));
        let address = node.wait_until_serving();
        (node, address)
    }

    /// Starts `netchan ARGS`.
    pub(crate) fn spawn(&self, args: &str) -> Process {
        self.spawn_command(self.netchan(args))
    }

    /// Starts `netchan ARGS LAST`, where the last argument may contain blanks.
    pub(crate) fn spawn_with(&self, args: &str, last: &str) -> Process {
        let mut command = self.netchan(args);
        command.arg(last);
        self.spawn_command(command)
    }

    /// Starts `netchan ARGS`, and gives a writer into its stdin.
    pub(crate) fn spawn_piped(&self, args: &str) -> (Process, ChildStdin) {
        let mut command = self.netchan(args);
        command.stdin(Stdio::piped());
        let mut process = self.spawn_command(command);
        let stdin = process.child.stdin.take().unwrap();
        (process, stdin)
    }

    /// Starts `netchan ARGS` on an input that does not end by itself, so the process is at work whenever the test acts.
    ///
    /// `line` makes the line with a number, without its newline. The rate keeps the data small; a busy machine may stay below it.
    pub(crate) fn spawn_endless(
        &self,
        args: &str,
        lines_per_second: u64,
        line: impl Fn(u64) -> String + Send + 'static,
    ) -> (Process, EndlessInput) {
        let (process, mut stdin) = self.spawn_piped(args);
        let is_over = Arc::new(AtomicBool::new(false));
        let must_end = Arc::clone(&is_over);
        let writer = std::thread::spawn(move || {
            let mut numbers = 0..;
            let mut content = Vec::new();
            let lines_per_milli = lines_per_second.div_ceil(1000) as usize;
            while !must_end.load(Ordering::Relaxed) {
                let written = content.len();
                for number in numbers.by_ref().take(lines_per_milli) {
                    writeln!(content, "{}", line(number)).unwrap();
                }
                if stdin.write_all(&content[written..]).is_err() {
                    // The process was killed.
                    break;
                }
                std::thread::sleep(Duration::from_millis(1));
            }
            content
        });
        (process, EndlessInput { is_over, writer })
    }

    /// Starts any command, with its stdout and stderr in files of this directory.
    pub(crate) fn spawn_command(&self, mut command: Command) -> Process {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let (stdout, stderr) = (self.path(&format!("out.{number}")), self.path(&format!("err.{number}")));
        command.stdout(File::create(&stdout).unwrap()).stderr(File::create(&stderr).unwrap());
        let line = format!("{command:?}");
        Process { child: command.spawn().unwrap(), stdout, stderr, line }
    }
}

/// A thread that writes lines to a process until [`EndlessInput::end`], or until the process is gone.
pub(crate) struct EndlessInput {
    is_over: Arc<AtomicBool>,
    writer: JoinHandle<Vec<u8>>,
}

impl EndlessInput {
    /// Closes the input, and returns all its lines. A process that was killed has read only the first of them.
    pub(crate) fn end(self) -> Vec<u8> {
        self.is_over.store(true, Ordering::Relaxed);
        wait_until("the input to be read", || self.writer.is_finished().then_some(()));
        self.writer.join().unwrap()
    }
}

/// A running process. Dropping it kills it.
pub(crate) struct Process {
    pub(crate) child: Child,
    pub(crate) stdout: PathBuf,
    pub(crate) stderr: PathBuf,
    /// For messages of failed tests.
    line: String,
}

impl Process {
    /// What it has written to stdout so far.
    pub(crate) fn stdout(&self) -> Vec<u8> {
        fs::read(&self.stdout).unwrap()
    }

    /// What it has written to stderr so far.
    pub(crate) fn stderr(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.stderr).unwrap()).into_owned()
    }

    /// Waits until it exits by itself.
    pub(crate) fn wait(mut self) -> Output {
        let status = wait_until(&format!("{} to end", self.line), || self.child.try_wait().unwrap());
        Output { status, stdout: self.stdout(), stderr: self.stderr() }
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    /// An amount of memory from the status of `netchan`, such as `RssAnon`, in KiB. `None` if the program does not run.
    pub(crate) fn memory_kib(&self, name: &str) -> Option<u64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.id())).ok()?;
        let field = |name: &str| status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        // For a moment after its start, a process still has the name and the memory of the test.
        if field("Name")?.trim() != "netchan" {
            return None;
        }
        field(name)?.split_whitespace().next()?.parse().ok()
    }

    /// Sends SIGKILL.
    pub(crate) fn kill(mut self) -> Output {
        self.child.kill().unwrap();
        let status = self.child.wait().unwrap();
        Output { status, stdout: self.stdout(), stderr: self.stderr() }
    }

    /// Sends a signal, such as `TERM`.
    pub(crate) fn signal(&self, name: &str) {
        let killed = Command::new("kill").args([&format!("-{name}"), &self.child.id().to_string()]).status();
        assert!(killed.unwrap().success());
    }

    /// Waits for a line of stderr that contains `text`, and returns it.
    pub(crate) fn wait_for_line(&mut self, text: &str) -> String {
        self.wait_for_line_with(&[text])
    }

    /// The same for a line that contains all `parts`, in any order.
    pub(crate) fn wait_for_line_with(&mut self, parts: &[&str]) -> String {
        wait_until(&format!("{} to write {parts:?}", self.line), || {
            // Before stderr is read: the process may write the line and end in between.
            let is_running = self.is_running();
            let stderr = self.stderr();
            // the last line may be written in part
            let mut complete = stderr.split_inclusive('\n').filter(|line| line.ends_with('\n'));
            let line =
                complete.find(|line| has_line_with(line, parts)).map(|line| line.trim_end().to_owned());
            assert!(line.is_some() || is_running, "{} ended without writing {parts:?}: {stderr}", self.line);
            line
        })
    }

    /// Waits until a node says that it serves. Returns its address, which is empty if it does not listen.
    pub(crate) fn wait_until_serving(&mut self) -> String {
        let line = self.wait_for_line("serving");
        let address = line.split(' ').find(|word| word.parse::<SocketAddr>().is_ok());
        address.unwrap_or_default().to_owned()
    }

    /// Waits until a node serves HTTP. Returns the URL of its port, without a slash at the end.
    pub(crate) fn wait_for_url(&mut self) -> String {
        let line = self.wait_for_line("page is at");
        let url = line.rsplit(' ').next().unwrap();
        url.trim_end_matches('/').to_owned()
    }

    /// The number of durable records that `send --acks` has reported so far.
    pub(crate) fn acknowledged(&self) -> u64 {
        last_ack(&self.stdout())
    }

    /// Waits until the count that `reported` reads has grown by a drawn number from 1 to `most`.
    ///
    /// The process must not run out of work meanwhile: give it an input that never ends. Fails if it exits.
    pub(crate) fn wait_for_progress(
        &mut self,
        random: &mut Random,
        most: u64,
        mut reported: impl FnMut(&Process) -> u64,
    ) {
        let count = reported(self) + 1 + random.below(most);
        wait_until(&format!("{} to reach {count}", self.line), || {
            let is_reached = reported(self) >= count;
            assert!(self.is_running(), "{} has ended: {}", self.line, self.stderr());
            is_reached.then_some(())
        });
    }

    /// Waits until it has written at least `bytes` to stdout, and returns them all.
    pub(crate) fn wait_for_stdout(&self, bytes: usize) -> Vec<u8> {
        wait_until(&format!("{} to write {bytes} bytes", self.line), || {
            let stdout = self.stdout();
            (stdout.len() >= bytes).then_some(stdout)
        })
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The exit status and output of a process.
pub(crate) struct Output {
    pub(crate) status: ExitStatus,
    pub(crate) stdout: Vec<u8>,
    pub(crate) stderr: String,
}

impl Output {
    /// Asserts the exit code.
    #[track_caller]
    pub(crate) fn code(self, code: i32) -> Output {
        assert_eq!(self.status.code(), Some(code), "stderr: {}", self.stderr);
        self
    }

    /// Asserts exit code 0.
    #[track_caller]
    pub(crate) fn success(self) -> Output {
        self.code(0)
    }

    /// The number of durable records that `send --acks` has reported.
    pub(crate) fn acknowledged(&self) -> u64 {
        last_ack(&self.stdout)
    }

    /// Stdout, which must be UTF-8.
    pub(crate) fn text(&self) -> String {
        String::from_utf8(self.stdout.clone()).unwrap()
    }

    /// The lines of stdout.
    pub(crate) fn lines(&self) -> Vec<String> {
        self.stdout.lines().map(Result::unwrap).collect()
    }
}

/// The last number in the output of `send --acks`, or 0.
fn last_ack(acks: &[u8]) -> u64 {
    // The last line may be written in part.
    let whole = acks.iter().rposition(|&byte| byte == b'\n').map_or(0, |at| at + 1);
    let text = std::str::from_utf8(&acks[..whole]).unwrap();
    text.lines().next_back().map_or(0, |line| line.parse().unwrap())
}

/// Whether a line of `text` contains all `parts`.
pub(crate) fn has_line_with(text: &str, parts: &[&str]) -> bool {
    text.lines().any(|line| parts.iter().all(|part| line.contains(part)))
}

/// Whether a tool is not installed, so that a test must be skipped. If `NETCHAN_TOOLS` is set, as in CI, the test fails instead.
pub(crate) fn is_missing(tool: &str) -> bool {
    netchan_suite::tool(tool).is_none()
}

/// Returns whether an example of the manual uses a tool that [`is_missing`].
pub(crate) fn needs_missing_tool(example: &str) -> bool {
    example.split([' ', '(']).any(|word| ["jq", "curl"].contains(&word) && is_missing(word))
}

/// Polls `ready` until it returns a value. `what` completes the message "timed out waiting for ...".
pub(crate) fn wait_until<T>(what: &str, mut ready: impl FnMut() -> Option<T>) -> T {
    let since = Instant::now();
    loop {
        let polled = Instant::now();
        if let Some(value) = ready() {
            return value;
        }
        assert!(since.elapsed() < TIMEOUT, "timed out waiting for {what}");
        // Long waits, and polls that start a process, leave the processor to what they wait for.
        let pause = (since.elapsed() / 50).max(polled.elapsed());
        std::thread::sleep(pause.clamp(Duration::from_millis(2), Duration::from_millis(50)));
    }
}

/// Asserts that bytes are equal. A failure shows only where they begin to differ.
#[track_caller]
pub(crate) fn assert_same(found: &[u8], expected: &[u8], what: &str) {
    if found != expected {
        let at = found.iter().zip(expected).take_while(|(a, b)| a == b).count();
        let near = |bytes: &[u8]| {
            let from = at.saturating_sub(40).min(bytes.len());
            String::from_utf8_lossy(&bytes[from..bytes.len().min(at + 40)]).into_owned()
        };
        panic!(
            "{what}: {} bytes instead of {}, different from byte {at} on: {:?} instead of {:?}",
            found.len(),
            expected.len(),
            near(found),
            near(expected)
        );
    }
}

/// A seeded pseudo-random sequence.
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, below: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % below
    }

    /// Sleeps for a drawn time, so that a kill also meets steps that report nothing, such as a start or a sync.
    ///
    /// The time may be zero, so no assertion can rely on what happens meanwhile.
    pub(crate) fn pause(&mut self, most: Duration) {
        let micros = self.below(most.as_micros() as u64);
        std::thread::sleep(Duration::from_micros(micros));
    }
}

/// Writes a file of at least `lines` lines: this machine's file names, whose bytes and lengths vary, then numbers.
pub(crate) fn write_real_lines(path: &Path, lines: usize) -> Vec<u8> {
    let mut content = Vec::new();
    let mut count = 0;
    let mut dirs = vec![PathBuf::from("/usr"), PathBuf::from("/etc")];
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(&dir).into_iter().flatten().flatten() {
            let Ok(kind) = entry.file_type() else { continue };
            let size = entry.metadata().map_or(0, |metadata| metadata.len());
            let _ = writeln!(content, "{size:>12} {}", entry.path().display());
            count += 1;
            if kind.is_dir() {
                dirs.push(entry.path());
            }
        }
        if count > lines {
            break;
        }
    }
    for number in count..=lines {
        let _ = writeln!(content, "{number:>12} a line to fill up with");
    }
    fs::write(path, &content).unwrap();
    content
}
