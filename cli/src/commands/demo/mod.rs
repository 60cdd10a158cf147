//! `netchan demo`: sends a file while it kills the sender and a receiver, and checks that no line is lost.
//!
//! [`input`] makes the file, [`processes`] runs this program, [`screen`] prints, and [`comparison`] checks the result. The demo uses
//! nothing that a user at a shell could not use.

mod comparison;
mod input;
mod processes;
mod screen;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use netchan::Timestamp;
use netchan_formats::time;

use self::comparison::Comparison;
use self::processes::{Process, Workspace};
use self::screen::{Bars, Screen};
use crate::args;
use crate::exit::Exit;
use crate::stop::Stop;

/// Lines that the sender sends in a second: slow enough to be killed midway.
const RATE: u64 = 25_000;
/// The demo takes less than this, unless a process hangs.
const TIMEOUT: Duration = Duration::from_secs(120);
/// How often the progress is read.
const INTERVAL: Duration = Duration::from_millis(10);
/// The steps, each when the first receiver has this percentage of the file.
const STEPS: [(u64, Step); 9] = [
    (10, Step::KillSender),
    (22, Step::KillReceiver),
    (34, Step::KillSender),
    (45, Step::StartSecondReceiver),
    (55, Step::KillReceiver),
    (63, Step::KillBoth),
    (75, Step::KillSender),
    (85, Step::KillReceiver),
    (93, Step::KillBoth),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    KillSender,
    KillReceiver,
    KillBoth,
    StartSecondReceiver,
}

pub(crate) async fn run(args: args::Demo) -> Result<Exit> {
    let stop = Stop::listen()?;
    let dir = tempfile::Builder::new().prefix("netchan-demo.").tempdir();
    let dir = dir.context("cannot create a temporary directory")?;
    let (path, stopped) = (dir.path().to_owned(), stop.clone());
    let is_equal = match tokio::task::spawn_blocking(move || demo(&path, &stopped)).await? {
        Err(error) => return stop.asked().ok_or(error),
        Ok(is_equal) => is_equal,
    };
    if args.keep {
        anstream::println!("\nThe files and the channel are in {}", dir.keep().display());
    }
    Ok(if is_equal { Exit::Done } else { Exit::Error })
}

/// Runs the demo on this thread, and returns whether all lines arrived.
fn demo(dir: &Path, stop: &Stop) -> Result<bool> {
    let screen = Screen::new();
    screen
        .title("netchan demo: sends a file through a channel, and kills the sender and a receiver meanwhile");
    screen.step("listing the files of this machine, to have something to send");
    let file = input::make(&dir.join("input"))?;
    screen.step(&format!(
        "the list has {} lines ({}): {}",
        screen::grouped(file.lines),
        crate::terminal::units::bytes(file.bytes),
        file.source
    ));

    let workspace = Workspace::new(dir)?;
    let mut running = Running {
        first: start_first_receiver(&workspace)?,
        sender: workspace.start_sender(RATE)?,
        second: None,
        bars: screen.bars(file.bytes),
        began: Instant::now(),
        workspace: &workspace,
        stop,
    };
    screen.step("the first receiver and the sender have started");
    let mut kills = 0;
    let mut second_since = Timestamp(0);
    for (percent, step) in STEPS {
        while workspace.received("first") < file.bytes * percent / 100 {
            running.wait()?;
        }
        let received = workspace.received("first");
        let percent = received * 100 / file.bytes;
        if let Step::KillSender | Step::KillBoth = step {
            running.sender.kill()?;
            kills += 1;
            screen.kill("sender", percent);
        }
        if let Step::KillReceiver | Step::KillBoth = step {
            running.first.kill()?;
            kills += 1;
            screen.kill("first receiver", percent);
            running.first = start_first_receiver(&workspace)?;
        }
        if let Step::KillSender | Step::KillBoth = step {
            running.sender = workspace.start_sender(RATE)?;
        }
        if step == Step::StartSecondReceiver {
            second_since = time::now();
            let since = time::rfc3339(second_since);
            running.second = Some(workspace.start_receiver("second", &["--since", &since])?);
            running.bars.set_second_total(file.bytes - received);
            screen.step("a second receiver has started, for the lines that are sent from now on");
        }
    }
    while !running.have_receivers_ended()? {
        running.wait()?;
    }
    let took = running.began.elapsed();
    running.bars.finish();
    screen.step("the sender has sealed the channel, and both receivers have ended");
    let comparisons = comparison::compare(&workspace, &file, second_since)?;
    running.sender.stop()?;
    screen.result(&comparisons, kills, took);
    Ok(comparisons.iter().all(Comparison::is_equal))
}

fn start_first_receiver(workspace: &Workspace) -> Result<Process> {
    workspace.start_receiver("first", &["--from", "earliest", "--position", "first.at"])
}

/// The processes of a demo, and their progress.
struct Running<'a> {
    sender: Process,
    first: Process,
    second: Option<Process>,
    bars: Bars,
    began: Instant,
    workspace: &'a Workspace,
    stop: &'a Stop,
}

impl Running<'_> {
    /// Waits a moment and updates the progress bars.
    ///
    /// # Errors
    /// A process has failed or hangs, or the user stops the demo.
    fn wait(&mut self) -> Result<()> {
        self.sender.has_ended()?;
        self.have_receivers_ended()?;
        if self.began.elapsed() > TIMEOUT {
            bail!("the demo did not finish within {} s", TIMEOUT.as_secs());
        }
        if self.stop.asked().is_some() {
            bail!("stopped");
        }
        self.bars.update(self.workspace.received("first"), self.workspace.received("second"));
        std::thread::sleep(INTERVAL);
        Ok(())
    }

    fn have_receivers_ended(&mut self) -> Result<bool> {
        let first = self.first.has_ended()?;
        let second = self.second.as_mut().map_or(Ok(false), Process::has_ended)?;
        Ok(first && second)
    }
}
