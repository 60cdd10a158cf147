//! The records of a read. They come straight from the log where that is possible, and otherwise from a receiver.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use netchan::gateway::{DiskRead, LogReader, Next};
use netchan::{Error, Filter, LogId, Position, Receiver, ReceiverBuilder, RecordBatch, Start};
use tokio::task::coop::poll_proceed;

use super::channel::{Channel, open_in};
use super::headers::StreamOffset;

/// Bytes that the node reads ahead for a receiver. They are wasted at the end of each response.
const WINDOW: u64 = 512 << 10;

pub(super) struct Source {
    channel: Arc<Channel>,
    filter: Option<Filter>,
    /// After the records that it has returned or filtered out.
    pub(super) position: Position,
    /// `None` once it has failed to continue.
    state: Option<State>,
}

enum State {
    Log(Box<LogReader>),
    Receiver(Box<Receiver>),
    /// It waits for the disk, or for a receiver to open.
    Changing(BoxFuture<'static, Result<State, Error>>),
}

impl Source {
    /// Lists of receivers show it as `peer`.
    pub(super) async fn open(
        channel: &Arc<Channel>,
        log: LogId,
        start: Start,
        filter: Option<Filter>,
        peer: &'static str,
    ) -> Result<Source, Error> {
        let mut reader = None;
        if let Some(gateway) = channel.node.gateway() {
            let (name, filter) = (channel.name.clone(), filter.clone());
            let open = move || gateway.reader(name, start, filter, peer).map(Box::new);
            let searches = matches!(start, Start::Time(_) | Start::Ago(_));
            let threads = if searches { &channel.disk.reads } else { &channel.disk.openings };
            reader = threads.run(open).await?.filter(|reader| reader.position().log == log);
        }
        let (position, state) = match reader {
            Some(reader) => (reader.position(), State::Log(reader)),
            None => {
                let builder = || receiver(channel, start, filter.as_ref());
                let (receiver, position) = match start {
                    Start::Resume(at) => (builder().open().await?, at),
                    _ => Box::pin(open_in(log, builder)).await?,
                };
                (position, State::Receiver(Box::new(receiver)))
            }
        };
        Ok(Source { channel: Arc::clone(channel), filter, position, state: Some(state) })
    }

    /// Returns true while it waits for the disk, and not for new records.
    pub(super) fn is_reading(&self) -> bool {
        matches!(self.state, Some(State::Changing(_)))
    }

    /// Frees what it has read ahead, which it then reads again.
    pub(super) fn drop_buffers(&mut self) {
        if let Some(State::Log(reader)) = &mut self.state {
            reader.drop_buffers();
        }
    }

    /// Like [`Receiver::poll_recv_borrowed`].
    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        most: usize,
    ) -> Poll<Result<Option<RecordBatch>, Error>> {
        loop {
            let read = match &mut self.state {
                Some(State::Receiver(receiver)) => {
                    let next = receiver.poll_recv_borrowed(cx, most);
                    self.position = receiver.position().unwrap_or(self.position);
                    return next;
                }
                Some(State::Changing(changing)) => {
                    let changed = ready!(changing.as_mut().poll(cx));
                    self.state = None;
                    self.state = Some(changed?);
                    continue;
                }
                Some(State::Log(reader)) => {
                    // A cached backlog never has to wait, and would keep other tasks from its thread.
                    ready!(poll_proceed(cx)).made_progress();
                    let next = reader.poll(cx, most);
                    self.position = reader.position();
                    match ready!(next) {
                        Next::Records(batch) => return Poll::Ready(Ok(Some(batch))),
                        Next::Sealed => return Poll::Ready(Ok(None)),
                        Next::Read(read) => Some(read),
                        Next::Stuck => None,
                    }
                }
                None => None,
            };
            let (state, channel) = (self.state.take(), Arc::clone(&self.channel));
            let (start, filter) = (Start::Resume(self.position), self.filter.clone());
            self.state = Some(State::Changing(Box::pin(async move {
                let threads = if read.as_ref().is_some_and(DiskRead::is_in_memory) {
                    &channel.disk.filters
                } else {
                    &channel.disk.reads
                };
                if let (Some(State::Log(mut reader)), Some(read)) = (state, read)
                    && let Some(scanned) = threads.run(|| read.run()).await?
                {
                    reader.resume(scanned);
                    return Ok(State::Log(reader));
                }
                receiver(&channel, start, filter.as_ref()).open().await.map(Box::new).map(State::Receiver)
            })));
        }
    }
}

fn receiver(channel: &Channel, mut start: Start, filter: Option<&Filter>) -> ReceiverBuilder {
    if let Start::Resume(position) = &mut start {
        *position = StreamOffset::exact(*position);
    }
    let builder = channel.receiver(start).window(WINDOW);
    if let Some(filter) = filter { builder.filter(filter.text()) } else { builder }
}
