//! Client processes, and the messages that control them.
//!
//! A client gets its [`Task`] as an argument. It then stops twice, and each time prints a line of JSON and waits
//! for an empty line: when it is ready, and with its [`Summary`]. Its use of CPU and memory is read at these stops.

use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use rustix::time::{ClockId, clock_gettime};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::case::Setup;
use crate::process::Process;

/// Time for a client to get ready. RabbitMQ needs long to create 1,000 streams.
const READY_TIMEOUT: Duration = Duration::from_secs(300);
/// Time for a client to finish, beyond a multiple of the measurement's duration.
const GRACE: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Side {
    Sender,
    Receiver,
}

#[derive(Serialize, Deserialize)]
pub struct Task {
    pub system: String,
    pub side: Side,
    pub setup: Setup,
}

/// The result of a client. Times are nanoseconds of [`now`].
#[derive(Default, Serialize, Deserialize)]
pub struct Summary {
    pub began: u64,
    pub ended: u64,
    /// The number of records sent; or received, for each receiver or each pass over a backlog.
    pub counts: Vec<u64>,
    /// The delay of each paced record, from the call that sent it.
    pub from_send: Vec<u64>,
    /// The same from the time when it was due, which includes stalls of the sender.
    pub from_due: Vec<u64>,
}

/// Nanoseconds of the monotonic clock, which is the same in every process.
pub fn now() -> u64 {
    let time = clock_gettime(ClockId::Monotonic);
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}

/// In a client: prints a message, and blocks until [`Client::resume`].
pub fn stop_with(message: &impl Serialize) -> Result<()> {
    writeln!(io::stdout(), "{}", serde_json::to_string(message)?)?;
    ensure!(io::stdin().read_line(&mut String::new())? > 0, "the parent process has ended");
    Ok(())
}

/// The parent's handle of a client.
pub struct Client {
    pub process: Process,
    side: Side,
    lines: mpsc::Receiver<String>,
    timeout: Duration,
}

impl Client {
    /// Starts a client, and waits until it is ready.
    pub fn start((program, system): (&Path, &str), side: Side, setup: &Setup) -> Result<Client> {
        let task = serde_json::to_string(&Task { system: system.into(), side, setup: setup.clone() })?;
        let mut command = Command::new(program);
        command.args(["client", &task]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = Process::spawn(&mut command)?;
        let output = BufReader::new(process.0.stdout.take().context("no pipe from the client")?);
        let (forward, lines) = mpsc::channel();
        std::thread::spawn(move || {
            output.lines().map_while(Result::ok).try_for_each(|line| forward.send(line))
        });
        let client = Client { process, side, lines, timeout: setup.duration * 10 + GRACE };
        client.message::<()>(READY_TIMEOUT)?;
        Ok(client)
    }

    pub fn resume(&self) -> Result<()> {
        Ok(self.process.0.stdin.as_ref().context("no pipe to the client")?.write_all(b"\n")?)
    }

    pub fn summary(&self) -> Result<Summary> {
        self.message(self.timeout)
    }

    /// Lets the client clean up after its summary, and waits until it has ended.
    pub fn finish(mut self) -> Result<()> {
        self.resume()?;
        let has_ended = self.lines.recv_timeout(GRACE) == Err(RecvTimeoutError::Disconnected);
        ensure!(has_ended && self.process.0.wait()?.success(), "{:?} did not clean up", self.side);
        Ok(())
    }

    fn message<T: DeserializeOwned>(&self, timeout: Duration) -> Result<T> {
        let side = self.side;
        match self.lines.recv_timeout(timeout) {
            Ok(line) => Ok(serde_json::from_str(&line)?),
            Err(RecvTimeoutError::Timeout) => {
                bail!("{side:?} stalled or lost records; gave up after {timeout:?}")
            }
            Err(RecvTimeoutError::Disconnected) => bail!("{side:?} ended early; see its error on stderr"),
        }
    }
}
