//! Takes the lines of `--follow` and `--resume` from the library's loop, and sends them like those of any input.

use anyhow::{Error, Result};
use netchan::{ProducerId, Sender};
use netchan_formats::InputError;
use netchan_pipeline::follow::{Lines, Logs, Sink};
use netchan_tail::{Begin, Event, EventKind, Reason, Records};

use super::Sending;
use crate::commands::send::failures::with_advice;
use crate::commands::send::file_events;
use crate::commands::send::sender::Channel;

impl Sending {
    pub(super) async fn send_logs(&mut self, logs: &mut Logs, channel: Channel<'_>) -> Result<()> {
        let mut sink = LogSink { sending: self, channel, refusal: None };
        logs.send_all(&mut sink).await?;
        sink.refusal.map_or(Ok(()), Err)
    }

    /// Stores the place of the next record.
    pub(super) async fn store_note(&mut self, at: usize, note: Option<String>) -> Result<()> {
        let source = &mut self.sources[at];
        source.lines.store_note(&source.sender.first_log()?, note).await.map_err(LogSink::error)
    }

    pub(super) fn sync_invalid(&mut self) -> Result<()> {
        self.invalid.iter_mut().try_for_each(|invalid| invalid.sync())
    }
}

struct LogSink<'a> {
    sending: &'a mut Sending,
    channel: Channel<'a>,
    /// The last log that was left out. It ends the command with an error, after the others.
    refusal: Option<Error>,
}

impl Sink for LogSink<'_> {
    type Error = Error;

    fn error(error: netchan_pipeline::Error) -> Error {
        match error {
            netchan_pipeline::Error::Channel(error) => with_advice(error),
            netchan_pipeline::Error::File(error) => file_events::error(error),
            error => error.into(),
        }
    }

    async fn open(&mut self, log: usize, producer: ProducerId) -> Result<Sender> {
        let sender = self.channel.open(Some(producer)).await?;
        self.sending.add(log, sender.clone());
        Ok(sender.first_log()?)
    }

    fn lines(&mut self, log: usize) -> &mut Lines {
        &mut self.sending.sources[log].lines
    }

    fn begin(&mut self, log: usize, begin: &Begin) {
        self.sending.begin_file(log, begin.file.display().to_string(), &begin.log.to_string_lossy());
    }

    async fn send(&mut self, log: usize, records: &Records) -> Result<()> {
        self.sending.send_chunk(log, &records.chunk, Some(records)).await
    }

    fn excess(&mut self, log: usize, bytes: &[u8]) -> Result<()> {
        self.sending.keep_excess(log, bytes)
    }

    async fn too_long(&mut self, log: usize, error: &InputError) -> Result<()> {
        self.sending.refuse_too_long(log, error).await
    }

    fn sync(&mut self) -> Result<()> {
        self.sending.sync_invalid()
    }

    fn close(&mut self, log: usize) {
        self.sending.times = self.sending.sources.remove(log).iter().fold(self.sending.times, super::sum);
    }

    async fn unsent(&mut self, event: Event) -> Result<()> {
        match event.kind {
            EventKind::Lost { .. } | EventKind::Damaged(_) => self.sending.has_lost = true,
            EventKind::LeftOut(Reason::Unreadable(why)) => {
                let file = event.path.to_string_lossy();
                self.sending.mark_file(None, &file, &format!("{file} is not sent: it {why}")).await?;
            }
            EventKind::Refused(why) => {
                let before = self.refusal.replace(file_events::refusal(&event.path, why));
                before.inspect(|error| self.sending.status.warn(format_args!("{error:#}")));
            }
            _ => {}
        }
        Ok(())
    }
}
