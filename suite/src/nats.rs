//! A NATS server on loopback, for tests and benchmarks of bridges.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use tempfile::TempDir;

/// Sends the signal that stdin names, or SIGKILL when it closes, so that the server does not outlive a test that is killed.
const SCRIPT: &str = r#""$1" -a 127.0.0.1 -p "$2" -c config & read signal; kill -"${signal:-KILL}" $!; wait"#;

/// A running server. Dropping it stops the server and deletes its data.
#[derive(Debug)]
pub struct NatsServer {
    program: PathBuf,
    shell: Option<Child>,
    port: u16,
    dir: TempDir,
}

impl NatsServer {
    /// Starts a server with JetStream, like [`with_config`](Self::with_config).
    pub fn start() -> Option<NatsServer> {
        NatsServer::with_config("jetstream { store_dir: store }")
    }

    /// Starts a server. Returns `None` if `nats-server` is neither on the PATH nor in `/usr/sbin`.
    ///
    /// # Panics
    /// Panics if it does not start, or if it is missing and `NETCHAN_TOOLS` is set.
    pub fn with_config(config: &str) -> Option<NatsServer> {
        let on_path = Command::new("nats-server").arg("--version").output().is_ok();
        let debian = Some(PathBuf::from("/usr/sbin/nats-server")).filter(|file| !on_path && file.is_file());
        let program = debian.or_else(|| crate::skip::tool("nats-server"))?;
        let mut server = NatsServer { program, shell: None, port: 0, dir: tempfile::tempdir().unwrap() };
        server.set_config(config);
        for _ in 0..20 {
            server.port = crate::ports::free_port();
            if server.spawn() {
                return Some(server);
            }
        }
        panic!("nats-server did not start");
    }

    fn spawn(&mut self) -> bool {
        let (log, began) = (self.dir.path().join("log"), Instant::now());
        let mut shell = Command::new("sh");
        shell.args(["-c", SCRIPT, "sh"]).arg(&self.program).arg(self.port.to_string());
        shell.current_dir(self.dir.path()).stdin(Stdio::piped()).stderr(File::create(&log).unwrap());
        self.shell = Some(shell.spawn().unwrap());
        loop {
            let log = fs::read_to_string(&log).unwrap();
            if log.contains("Listening for client connections") {
                return true;
            }
            if log.contains("address already in use") {
                self.stop("KILL");
                return false;
            }
            let has_failed = log.contains("[FTL]") || log.starts_with("nats-server:");
            assert!(!has_failed && began.elapsed() < Duration::from_secs(180), "{log}");
            thread::sleep(Duration::from_millis(10));
        }
    }

    /// Stops the server with a signal, such as `TERM` or `KILL`, and waits for its end.
    pub fn stop(&mut self, signal: &str) {
        if let Some(mut shell) = self.shell.take() {
            let _ = writeln!(shell.stdin.take().unwrap(), "{signal}");
            let _ = shell.wait();
        }
    }

    /// Starts a stopped server, with the same port and data.
    pub fn start_again(&mut self) {
        assert!((0..1000).any(|_| self.spawn()), "the port of nats-server is taken");
    }

    /// Replaces the configuration for the next start.
    pub fn set_config(&self, config: &str) {
        fs::write(self.dir.path().join("config"), config).unwrap();
    }

    /// Returns the folder of JetStream's data.
    pub fn store(&self) -> PathBuf {
        self.dir.path().join("store")
    }

    /// Returns `nats://127.0.0.1:PORT`.
    pub fn url(&self) -> String {
        format!("nats://127.0.0.1:{}", self.port)
    }
}

impl Drop for NatsServer {
    fn drop(&mut self) {
        self.stop("KILL");
    }
}
