//! `netchan call`: sends jobs to workers, and prints their results in the order of the jobs.

use std::collections::VecDeque;
use std::future::{poll_fn, ready};
use std::io::{self, Write};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use anyhow::{Result, bail};
use bytes::Bytes;
use netchan::{Error, ErrorKind, Event, NewRecord, Node, Record, Sender, Target};
use netchan_formats::Split;
use netchan_proto::limits::MAX_PAYLOAD;
use netchan_store::ClusterFile;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use crate::args;
use crate::commands::copy::watch_connection;
use crate::connect::members::{self, Found};
use crate::connect::timeout::ConnectTimeout;
use crate::exit::Exit;
use crate::input::files::{self, Reading};
use crate::input::{Step, on_a_thread};
use crate::open_nodes;
use crate::stop::Stop;
use crate::terminal::blocking::Blocking;
use crate::terminal::closed_stream::was_closed;
use crate::terminal::status::Status;

/// How long the node may take to close its connections at the end.
const SHUTDOWN: Duration = Duration::from_secs(2);
/// Time without a worker after which a message says so.
const NO_WORKER: Duration = Duration::from_secs(2);
/// The pause before a holder that has not answered is asked again.
const LOOK_PAUSE: Duration = Duration::from_millis(250);

/// Opens the sender of the jobs, and returns true with it if the target stays without an address. Waits for a member that may have the
/// channel and does not answer, as long as `--wait` or `--timeout` says.
async fn open(node: &Node, target: &Target, args: &args::Call, status: Status) -> Result<(Sender, bool)> {
    let mut unreachable = ConnectTimeout::new(&args.target, args.wait.or(args.timeout), false, true);
    loop {
        match try_to_open(node, target.clone(), args, status).await? {
            Attempt::Opened { sender, is_local } => return Ok((sender, is_local)),
            Attempt::Unanswered(why) => {
                unreachable.see(&Event::Lost { why, retry_in: LOOK_PAUSE }, Instant::now())
            }
        }
        tokio::select! {
            error = unreachable.expired(status) => return Err(error),
            () = sleep(LOOK_PAUSE) => {}
        }
    }
}

enum Attempt {
    Opened {
        sender: Sender,
        is_local: bool,
    },
    /// A member that may have the channel has not answered.
    Unanswered(Error),
}

async fn try_to_open(node: &Node, mut target: Target, args: &args::Call, status: Status) -> Result<Attempt> {
    let mut is_in_cluster = target.remote.is_none();
    if is_in_cluster {
        match members::locate(node, &target.name, Some(&args.group), status).await {
            Ok(Found::At(remote)) => target.remote = Some(remote),
            Ok(Found::Here) => {}
            Ok(Found::NoCluster(error)) if args.cluster.is_given() => return Err(error),
            // This machine's member may only be down.
            Ok(Found::NoCluster(_)) => is_in_cluster = ClusterFile::Members.exists(&args.home.data_dir()?),
            Err(why) if why.is_retryable() => return Ok(Attempt::Unanswered(why)),
            Err(error) => return Err(error.into()),
        }
    }
    let sender = node.sender(target.to_string());
    let sender = if is_in_cluster { sender.in_cluster() } else { sender };
    let sender = if args.whole || args.cutting.delimiter.is_some() { sender.encoded() } else { sender };
    match sender.open().await {
        Err(why) if is_in_cluster && why.kind() == ErrorKind::Unreachable => Ok(Attempt::Unanswered(why)),
        sender => Ok(Attempt::Opened { sender: sender?, is_local: target.remote.is_none() }),
    }
}

pub(crate) async fn run(args: args::Call, status: Status) -> Result<Exit> {
    if was_closed(io::stdout()) {
        bail!("stdout is closed, so that results would be lost: redirect it to a file or a pipe");
    }
    let target: Target = args.target.parse()?;
    let sources = files::sources(&files::inputs(&args.files, &[files::stdout()], status)?)?;
    let mut stop = Stop::listen()?;
    let node = match target.remote {
        Some(_) => args.home.away()?,
        None => args.home.here_or_in(&args.cluster)?,
    };
    let node = open_nodes::start(node).await?;
    let (sender, is_local) = tokio::select! {
        opened = open(&node, &target, &args, status) => opened?,
        exit = stop.wait() => return Ok(exit),
    };
    let unreachable = ConnectTimeout::new(&args.target, args.wait, false, true).local(is_local);
    let calling = async {
        let info = sender.info(); // the channel exists from now on
        match args.timeout.filter(|_| args.wait.is_none()) {
            Some(time) => match timeout(time, info).await {
                Ok(info) => info?,
                Err(_) => bail!("{} cannot be reached: no answer within {time:?}", args.target),
            },
            None => info.await?,
        };
        let jobs = read(sources, &args, status)?;
        Calls {
            node: &node,
            sender: &sender,
            is_local,
            args: &args,
            status,
            open: VecDeque::new(),
            exit: Exit::Done,
        }
        .run(jobs)
        .await
    };
    let exit = tokio::select! {
        exit = calling => exit?,
        Err(error) = watch_sender(&sender, unreachable, args.target.clone(), status) => return Err(error),
        exit = stop.wait() => return Ok(exit),
    };
    node.shutdown(SHUTDOWN).await?;
    Ok(exit)
}

/// Fails when the channel's node cannot be reached, or has ended the sender.
async fn watch_sender(
    sender: &Sender,
    timeout: ConnectTimeout,
    target: String,
    status: Status,
) -> Result<()> {
    watch_connection(sender, timeout, target, status).await?;
    sender.flush().await?;
    // No record was waiting, so only `close` tells why it has ended.
    match sender.close().await {
        Err(error) if error.kind() != ErrorKind::Sealed => Err(error.into()),
        _ => Ok(()),
    }
}

/// Reads the jobs on a thread of its own.
fn read(
    sources: Vec<files::Source>,
    args: &args::Call,
    status: Status,
) -> Result<mpsc::Receiver<Result<Bytes>>> {
    let split = if args.whole { Split::Whole } else { Split::At(args.cutting.bytes()) };
    let reading = Reading { split, limit: MAX_PAYLOAD, needs_utf8: false, skips: false, status };
    let jobs = on_a_thread(args.jobs.into(), move |jobs| {
        let read = files::read(sources, &reading, &mut |step| {
            if let Step::Chunk(chunk) = step {
                for piece in chunk.pieces() {
                    jobs.blocking_send(Ok(Bytes::copy_from_slice(piece.payload)))?;
                }
            }
            Ok(())
        });
        // Nobody is left to tell if the receiver is gone.
        if let Err(error) = read {
            let _ = jobs.blocking_send(Err(error));
        }
    });
    Ok(jobs?)
}

type Waiting = Pin<Box<dyn Future<Output = Result<Record, Error>> + Send>>;

/// Jobs whose results were not printed yet.
struct Calls<'a> {
    node: &'a Node,
    sender: &'a Sender,
    /// The channel is on this machine.
    is_local: bool,
    args: &'a args::Call,
    status: Status,
    open: VecDeque<(u64, Waiting)>,
    exit: Exit,
}

impl Calls<'_> {
    async fn run(mut self, mut jobs: mpsc::Receiver<Result<Bytes>>) -> Result<Exit> {
        let (mut count, mut is_read) = (0, false);
        let mut no_worker = pin!(no_worker(self.sender, self.args));
        let mut is_checked = false;
        while !is_read || !self.open.is_empty() {
            tokio::select! {
                biased;
                (number, result) = next(&mut self.open), if !self.open.is_empty() => {
                    if !self.print(number, result)? {
                        return Ok(self.exit);
                    }
                }
                job = jobs.recv(), if !is_read && self.open.len() < self.args.jobs.into() => match job {
                    Some(job) => {
                        count += 1;
                        self.open.push_back((count, self.call(job?)));
                    }
                    None => is_read = true,
                },
                is_missing = &mut no_worker, if !is_checked => {
                    is_checked = true;
                    if is_missing {
                        let (target, group) = (&self.args.target, &self.args.group);
                        self.status.tell(format_args!("{target}: waiting for a worker of the group {group}"));
                        // The node of `call` listens on no address.
                        if self.is_local && self.node.is_holder() {
                            self.status.tell(
                                "no node runs on this machine, so workers on other machines cannot reach the channel: start \
                                 `netchan serve --listen ADDR` here, or call HOST:PORT/NAME",
                            );
                        }
                    }
                }
            }
        }
        Ok(self.exit)
    }

    /// Sends a job. Its result is taken only when it can be printed, so the node stores those that a stop or a kill leaves unprinted.
    fn call(&self, job: Bytes) -> Waiting {
        let mut call = self.sender.call(NewRecord::new(job)).group(self.args.group.as_str());
        if let Some(time) = self.args.timeout {
            call = call.timeout(time);
        }
        let mut call = Box::pin(if self.args.in_memory { call.in_memory() } else { call });
        match call.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => Box::pin(ready(result)),
            Poll::Pending => call,
        }
    }

    /// Prints the result of the job `number`. `false`: nobody reads stdout any more.
    fn print(&mut self, number: u64, result: Result<Record, Error>) -> Result<bool> {
        let record = match result {
            Ok(record) => record,
            Err(error) => {
                let word = if self.args.whole { "input" } else { "line" };
                self.status.warn(format_args!("{word} {number}: {error}"));
                self.exit = Exit::Command;
                return Ok(true);
            }
        };
        let mut line = record.payload.to_vec();
        // `work` takes the newline from a text, and leaves other results as they are.
        if !self.args.whole || std::str::from_utf8(&line).is_ok() {
            line.extend(self.args.cutting.bytes());
        }
        let mut stdout = Blocking(io::stdout().lock());
        match stdout.write_all(&line).and_then(|()| stdout.flush()) {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
            written => written.map(|()| true).map_err(Into::into),
        }
    }
}

/// The result of the first open job. Cancel safe.
async fn next(open: &mut VecDeque<(u64, Waiting)>) -> (u64, Result<Record, Error>) {
    let result = poll_fn(|cx| match open.front_mut() {
        Some((_, waiting)) => waiting.as_mut().poll(cx),
        None => Poll::Pending,
    });
    let result = result.await;
    let number = open.pop_front().map_or(0, |(number, _)| number);
    (number, result)
}

/// Ready when there is a worker, or with `true` when there was none for a while.
async fn no_worker(sender: &Sender, args: &args::Call) -> bool {
    timeout(NO_WORKER, sender.workers(args.group.as_str(), 1)).await.is_err()
}
