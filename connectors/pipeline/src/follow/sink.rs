//! The senders of a [`run`](super::run()).

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use netchan::{ErrorCause, ErrorKind, LogId, Node, ProducerId, Sender};
use netchan_formats::{InputError, LineFormat, RecordBuilder, RecordDefaults};
use netchan_tail::{Begin, EventKind, Records};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::event::Event;
use super::lines::Lines;
use super::logs::{self, Sink};
use super::options::Options;
use crate::error::{Error, InvalidLine, Result};

/// How often to look whether a sender has ended. A quiet log would show that only with its next line.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) type OnEvent = Arc<dyn Fn(Event<'_>) + Send + Sync>;

pub(super) struct Senders<'a> {
    node: &'a Node,
    options: &'a Options,
    builder: RecordBuilder,
    /// It sends nothing, and notices the end of the channel while all logs rest.
    first: Option<Sender>,
    logs: BTreeMap<usize, Log>,
    check_at: Instant,
    /// The last log that was left out. It fails the run, after the others are sent.
    refusal: Option<Error>,
    on_event: OnEvent,
    /// The tasks that pass on the events of the connections.
    listeners: JoinSet<()>,
}

struct Log {
    sender: Sender,
    lines: Lines,
    file: PathBuf,
}

impl<'a> Senders<'a> {
    pub(super) fn new(node: &'a Node, options: &'a Options, on_event: OnEvent) -> Senders<'a> {
        let plain = || {
            RecordBuilder::new(LineFormat::Payload, options.files.split.is_lines(), RecordDefaults::default())
        };
        Senders {
            node,
            options,
            builder: options.records.clone().unwrap_or_else(plain),
            first: None,
            logs: BTreeMap::new(),
            check_at: Instant::now() + CHECK_INTERVAL,
            refusal: None,
            on_event,
            listeners: JoinSet::new(),
        }
    }

    /// Waits for the channel, creates it if it is missing, and returns its log.
    pub(super) async fn reach(&mut self) -> Result<LogId> {
        let first = self.node.sender(self.options.target.to_string()).open().await?;
        self.first = Some(first.clone());
        // The event has the log also for a token that may only publish.
        if let Some(events) = first.publisher().map(|publisher| publisher.events()) {
            while let Some(event) = poll_fn(|cx| events.poll_next(cx)).await {
                (self.on_event)(Event::Connection(event.clone()));
                if let netchan::Event::Opened { log, .. } = event {
                    self.listen(&first);
                    return Ok(log);
                }
            }
        }
        Ok(first.info().await?.id)
    }

    /// Waits until all records are durable, and the channel has the last notes.
    pub(super) async fn finish(&mut self) -> Result<()> {
        for log in self.logs.values().filter(|log| log.lines.log().is_some()) {
            log.sender.flush().await?;
            logs::close(&log.sender).await?;
        }
        self.refusal.take().map_or(Ok(()), Err)
    }

    fn listen(&mut self, sender: &Sender) {
        while self.listeners.try_join_next().is_some() {}
        let Some(publisher) = sender.publisher() else { return };
        let (events, on_event) = (publisher.events(), Arc::clone(&self.on_event));
        self.listeners.spawn(async move {
            while let Some(event) = poll_fn(|cx| events.poll_next(cx)).await {
                on_event(Event::Connection(event));
            }
        });
    }

    fn log(&mut self, log: usize) -> &mut Log {
        self.logs.get_mut(&log).expect("a log is named only while it is open")
    }

    /// The line that was read last is invalid.
    fn refuse(&mut self, log: usize, why: String) -> Result<()> {
        let Log { lines, file, .. } = &self.logs[&log];
        let line = InvalidLine { file: file.clone(), line: lines.read, why };
        match self.options.files.skips_invalid {
            _ if lines.is_behind() => {}
            true => (self.on_event)(Event::Skipped(line)),
            false => return Err(Error::InvalidLine(line)),
        }
        Ok(())
    }
}

impl Sink for Senders<'_> {
    type Error = Error;

    fn error(error: Error) -> Error {
        error
    }

    async fn open(&mut self, log: usize, producer: ProducerId) -> Result<Sender> {
        let sender = self.node.sender(self.options.target.to_string()).producer(producer).open().await?;
        self.listen(&sender);
        let lines = Lines::new(&self.builder, &self.options.files.split);
        self.logs.insert(log, Log { sender: sender.clone(), lines, file: PathBuf::new() });
        Ok(sender)
    }

    fn lines(&mut self, log: usize) -> &mut Lines {
        &mut self.log(log).lines
    }

    fn begin(&mut self, log: usize, begin: &Begin) {
        self.log(log).file.clone_from(&begin.file);
    }

    async fn send(&mut self, log: usize, records: &Records) -> Result<()> {
        for (piece, index) in records.chunk.pieces().zip(0..) {
            let Log { sender, lines, .. } = self.log(log);
            if lines.needs_note() {
                lines.store_note(sender, records.note_before(piece, index, lines.sequence())).await?;
            }
            lines.read += 1;
            let sent = match lines.record(piece) {
                Ok(None) => continue,
                Ok(Some(record)) => match sender.send(record).await {
                    Err(error) if error.kind() == ErrorKind::TooLarge => Err(error.to_string()),
                    Err(error) if error.why() == Some(ErrorCause::RefusedRecord) => {
                        lines.count_refused();
                        Err(error.to_string())
                    }
                    sent => Ok(sent?),
                },
                Err(why) => Err(why.to_string()),
            };
            if let Err(error) = sent.map(|_| lines.count_sent()).or_else(|why| self.refuse(log, why)) {
                // With a note right before the line, correcting it does not count as an edit of what was sent.
                let Log { sender, lines, .. } = self.log(log);
                lines.store_note(sender, records.note_before(piece, index, lines.sequence())).await?;
                return Err(error);
            }
        }
        Ok(())
    }

    fn excess(&mut self, log: usize, bytes: &[u8]) -> Result<()> {
        self.lines(log).pass_excess(bytes);
        Ok(())
    }

    async fn too_long(&mut self, log: usize, _: &InputError) -> Result<()> {
        self.lines(log).pass_too_long();
        self.refuse(log, format!("it has more than {} bytes", self.options.files.limit))
    }

    fn close(&mut self, log: usize) {
        self.logs.remove(&log);
    }

    async fn unsent(&mut self, event: netchan_tail::Event) -> Result<()> {
        if let EventKind::Refused(why) = event.kind {
            self.refusal = Some(Error::File(netchan_tail::Error::new(&event.path, why)));
        }
        Ok(())
    }

    async fn failed(&mut self) -> Error {
        loop {
            sleep_until(self.check_at).await;
            self.check_at = Instant::now() + CHECK_INTERVAL;
            // A run that does not follow may have nothing left to send to a sealed channel.
            let mut senders = self
                .logs
                .values()
                .map(|log| &log.sender)
                .chain(&self.first)
                .filter(|_| self.options.files.follows);
            // A closed sender refuses each record, and says why.
            if let Some(Err(error)) =
                senders.find(|sender| sender.is_closed()).map(|sender| sender.try_send(""))
            {
                return error.into();
            }
        }
    }
}
