//! Sends files from the first look at them to the last acknowledgement.

use std::sync::Arc;
use std::time::Duration;

use netchan::Node;
use netchan_tail::{Follower, LogStatus};
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::event::Event;
use super::logs::Logs;
use super::options::Options;
use super::reader::{Reader, Steps};
use super::sink::{OnEvent, Senders};
use crate::error::{Context, Error, Result};

/// How long a stop waits for acknowledgements after the drain. Both must fit into the ten seconds after which containers are often killed.
const CONFIRMATION: Duration = Duration::from_secs(2);

/// Sends the files until `stop` is ready, or to their present ends if the options do not follow. Returns the state of each log.
///
/// After `stop` it sends what the files have by then, and waits until that is durable, for eight seconds at most. The next run sends
/// what is still [unsent](LogStatus::unsent). Without a stop, it waits for a node that is down or full.
///
/// # Errors
/// A file cannot be sent, a line is invalid, or the channel has ended a sender. That also happens if the channel was restored or created
/// again: run again, which sends what it lacks.
///
/// # Cancel safety
/// The next run takes a dropped one for a killed one.
pub async fn run(
    node: &Node,
    mut options: Options,
    stop: impl Future<Output = ()>,
    on_event: impl Fn(Event<'_>) + Send + Sync + 'static,
) -> Result<Vec<LogStatus>> {
    options.files.needs_utf8 |=
        options.files.table.is_some() || options.records.as_ref().is_some_and(|it| it.needs_utf8());
    let (files, on_event): (_, OnEvent) = (options.files.clone(), Arc::new(on_event));
    let senders = Senders::new(node, &options, Arc::clone(&on_event));
    // The files come first, since they may be rotated before the channel is reached.
    let follower = spawn_blocking(|| Follower::open(files))
        .await
        .context("cannot look at the files")?
        .map_err(Error::File)?;
    let (reader, steps) = Reader::start(follower, move |event| on_event(Event::File(event)))?;
    let (cut_off, is_cut_off) = oneshot::channel();
    let stopping = async {
        stop.await;
        reader.drain();
        sleep(Follower::DRAIN_TIME).await;
        drop(cut_off);
        sleep(CONFIRMATION).await;
    };
    let sent = tokio::select! {
        sent = deliver(senders, reader.clone(), steps, is_cut_off) => sent,
        () = stopping => Ok(()),
    };
    let status = reader.stop_patiently().await;
    sent?;
    status.ok_or_else(|| Error::Unusable("the thread that reads the files has panicked".into()))
}

/// Sends until the steps end or are cut off, and waits for the channel.
async fn deliver(
    mut senders: Senders<'_>,
    reader: Reader,
    steps: Steps,
    is_cut_off: oneshot::Receiver<()>,
) -> Result<()> {
    let mut logs = Logs::new(reader, steps, senders.reach().await?);
    let sent = tokio::select! {
        sent = logs.send_all(&mut senders) => sent,
        _ = is_cut_off => Ok(()),
    };
    // The lines before an error are good, and so is the note of an invalid one.
    let durable = senders.finish().await;
    logs.settle().await;
    sent.and(durable)
}
