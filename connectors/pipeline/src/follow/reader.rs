//! The thread that polls a [`Follower`].
//!
//! It scans the files also while the channel takes no records, so that a file which is rotated and deleted during an outage is still sent.

use std::collections::VecDeque;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

use netchan::{LogId, Producer, ProducerId};
use netchan_tail::{Checkpoint, Error, Event, EventKind, Follower, LogStatus, Reason, Step};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::error::{Context, Result};

/// Messages that the thread may be ahead of the sender: enough that neither waits for the other, though each may hold a chunk in memory.
const READ_AHEAD: usize = 8;

/// The time that the thread gets to save its ledgers. It may be unpacking a large file.
const STOP_TIME: Duration = Duration::from_secs(2);

/// A message from the thread.
#[derive(Debug)]
pub(super) enum Message {
    Step(ProducerId, Step),
    Unsent(Event),
    Failed(Error),
}

/// A message to the thread.
pub(super) enum Request {
    /// A message was taken, so there is room for another.
    Taken,
    Opened(Producer, LogId),
    Durable(Box<Checkpoint>, u64),
    Status(Box<dyn FnOnce(Vec<LogStatus>) + Send>),
    Drain,
    Stop(oneshot::Sender<Vec<LogStatus>>),
}

/// The messages of a [`Reader`], for [`Logs`](super::Logs).
#[derive(Debug)]
pub struct Steps(pub(super) mpsc::Receiver<Message>);

/// A handle of the thread, which ends with the last one.
#[derive(Clone, Debug)]
pub struct Reader(Sender<Request>);

impl Reader {
    /// Starts the thread. That calls `on_event` itself, since a warning must not wait for the channel.
    ///
    /// # Errors
    /// No thread can be started.
    pub fn start(
        follower: Follower,
        on_event: impl FnMut(&Event) + Send + 'static,
    ) -> Result<(Reader, Steps)> {
        let ((requests, requested), (out, steps)) = (channel(), mpsc::channel(READ_AHEAD));
        let reading = Reading { follower, on_event, queue: VecDeque::new(), is_over: false };
        let thread = std::thread::Builder::new().name("input".into());
        thread
            .spawn(move || reading.run(out, &requested))
            .context("cannot start the thread that reads the files")?;
        Ok((Reader(requests), Steps(steps)))
    }

    /// Has the steps end after the lines that the files have.
    pub fn drain(&self) {
        self.request(Request::Drain);
    }

    /// Has the thread call `report` with the state of each log.
    pub fn status(&self, report: impl FnOnce(Vec<LogStatus>) + Send + 'static) {
        self.request(Request::Status(Box::new(report)));
    }

    /// Saves the ledgers, ends the thread, and returns the state of each log. `None` if it has not answered in time.
    pub async fn stop(&self) -> Option<Vec<LogStatus>> {
        timeout(STOP_TIME, self.stop_patiently()).await.ok()?
    }

    /// The same without a time limit. `None` if the thread has panicked.
    pub(super) async fn stop_patiently(&self) -> Option<Vec<LogStatus>> {
        let (answer, answered) = oneshot::channel();
        self.request(Request::Stop(answer));
        answered.await.ok()
    }

    pub(super) fn request(&self, request: Request) {
        // After a stop, the next run asks the channel again.
        let _ = self.0.send(request);
    }
}

struct Reading<F> {
    follower: Follower,
    on_event: F,
    /// Messages for which the sender has no room yet.
    queue: VecDeque<Message>,
    /// Nothing more is read. Acknowledgements still move the ledgers.
    is_over: bool,
}

impl<F: FnMut(&Event)> Reading<F> {
    fn run(mut self, out: mpsc::Sender<Message>, requests: &Receiver<Request>) {
        let mut out = Some(out);
        loop {
            let mut wait = Follower::INTERVAL;
            if !self.is_over {
                self.read().unwrap_or_else(|error| self.fail(error));
            }
            while let Some(room) = out.as_ref().and_then(|out| out.try_reserve().ok())
                && let Some(message) = self.queue.pop_front()
            {
                room.send(message);
                wait = Duration::ZERO;
            }
            out.take_if(|_| self.is_over && self.queue.is_empty());
            let first = requests.recv_timeout(wait);
            if matches!(first, Err(RecvTimeoutError::Disconnected)) {
                return;
            }
            for request in first.into_iter().chain(requests.try_iter()) {
                match request {
                    Request::Opened(it, channel) => {
                        let opened = self.follower.opened(it.id, channel, it.next_sequence, it.note.bytes());
                        opened.unwrap_or_else(|error| self.fail(error));
                    }
                    Request::Durable(checkpoint, sequence) => {
                        self.follower.acknowledge(&checkpoint, sequence)
                    }
                    Request::Status(report) => report(self.follower.status().collect()),
                    Request::Drain if !self.is_over => {
                        self.follower.drain().unwrap_or_else(|error| self.fail(error))
                    }
                    Request::Drain | Request::Taken => {}
                    Request::Stop(answer) => {
                        self.follower.stop();
                        self.take_events();
                        let _ = answer.send(self.follower.status().collect());
                        return;
                    }
                }
            }
        }
    }

    fn read(&mut self) -> Result<(), Error> {
        let step =
            if self.queue.is_empty() { self.follower.poll() } else { self.follower.watch().map(|()| None) };
        self.take_events();
        self.queue.extend(step?.map(|(producer, step)| Message::Step(producer, step)));
        self.is_over = self.follower.is_done();
        Ok(())
    }

    /// Has the run end after the earlier steps, whose lines are good.
    fn fail(&mut self, error: Error) {
        self.queue.push_back(Message::Failed(error));
        self.is_over = true;
    }

    fn take_events(&mut self) {
        use EventKind::{Damaged, LeftOut, Lost, Refused};
        while let Some(event) = self.follower.next_event() {
            (self.on_event)(&event);
            if matches!(event.kind, Lost { .. } | Damaged(_) | LeftOut(Reason::Unreadable(_)) | Refused(_)) {
                self.queue.push_back(Message::Unsent(event));
            }
        }
    }
}
