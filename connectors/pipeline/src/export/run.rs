//! Takes the [steps](super::steps) of an export until it ends.

use std::pin::pin;

use netchan::{ErrorKind, Node};

use super::event::{Event, Events};
use super::exporter::Exporter;
use super::options::Options;
use super::steps::{Chooser, Export, Step};
use crate::error::{Error, Result};
use crate::selection::Selection;
use crate::source::{Source, TRAIL_INTERVAL, trail};

struct AllRecords;

impl Chooser for AllRecords {}

/// Exports the selection until it ends or `stop` is ready, as `netchan recv` does. The next run continues after the last record.
///
/// It goes on after a loss, and after the failure of one channel among several: these are events. It commits the selection's cursor
/// once a second and at the end. Beside a position file, that cursor is a [trailing](Selection::trailing_cursor) one.
///
/// # Errors
/// The output or the position cannot be written, the source has failed as a whole, or the cursor cannot be committed.
///
/// # Cancel safety
/// The next run takes a dropped one for a killed one.
pub async fn run(
    node: &Node,
    selection: &Selection,
    options: Options,
    stop: impl Future<Output = ()>,
    on_event: impl Fn(Event) + Send + Sync + 'static,
) -> Result<()> {
    let (mut selection, mut stop) = (selection.clone(), pin!(stop));
    selection.reports_deletions = true;
    // Only the position file fits the length of the output, so it has to decide where to begin.
    if let Some(cursor) = selection.cursor.take_if(|_| options.position.is_some()) {
        selection.trailing_cursor = Some(cursor);
    }
    let mut exporter = Exporter::open(&selection, options, on_event)?;
    let mut source = tokio::select! {
        source = exporter.open_source(node, &selection) => source?,
        () = &mut stop => return Ok(()),
    };
    let (events, commits) = (exporter.events(), selection.cursor.is_some() || source.has_trailing_cursor);
    let mut export = Export::new(&mut exporter, &mut source, commits.then_some(TRAIL_INTERVAL));
    let ended = loop {
        tokio::select! {
            // Under load a step is always ready.
            biased;
            () = &mut stop => break Ok(()),
            goes_on = advance(&mut export, node, &selection, &events) => match goes_on {
                Ok(true) => {}
                Ok(false) => break Ok(()),
                Err(Error::Channel(error)) => break Err(error),
                Err(error) => return Err(error),
            },
        }
    };
    export.write()?;
    let commit = export.finish()?;
    let committed = match selection.cursor {
        Some(_) => netchan::unless_silent(None, commit).await,
        None => Some(trail(commit).await),
    };
    ended?;
    report_move(
        committed.ok_or(Error::NoAnswer {
            target: selection.target,
            waited: netchan_proto::limits::PEER_TIMEOUT,
        })?,
        &events,
    )
}

/// Takes one step. Returns false at the end.
async fn advance(
    export: &mut Export<'_>,
    node: &Node,
    selection: &Selection,
    events: &Events,
) -> Result<bool> {
    match export.step(&mut AllRecords).await? {
        Step::Taken | Step::Idle => {}
        Step::CommitIsDue => report_move(trail(export.commit()?).await, events)?,
        Step::Loss(error) => events.report(match error.channel() {
            Some(channel) if error.kind() == ErrorKind::Deleted => Event::ChannelDeleted(channel.clone()),
            _ => Event::Loss(error),
        }),
        Step::Failed(error) => events.report(Event::Failed(error)),
        Step::Event(event) => report(event, events),
        Step::EndAfterMove => {
            // The new source begins at the cursor, so this commit may not be given up.
            report_move(export.commit()?.await, events)?;
            export.reopen_source(node, selection.clone()).await?;
        }
        Step::End(end) => return Ok(end.map(|()| false)?),
    }
    Ok(true)
}

fn report(event: netchan::Event, events: &Events) {
    use netchan::Event::{HolderLost, Lost, Unavailable};
    if let Lost { why, .. } | HolderLost { why, .. } | Unavailable { why, .. } = event {
        events.report(Event::Retrying(why));
    }
}

fn report_move(committed: Result<(), netchan::Error>, events: &Events) -> Result<()> {
    match committed {
        Err(error) if error.kind() == ErrorKind::CursorMoved => events.report(Event::CursorMoved(error)),
        committed => committed?,
    }
    Ok(())
}

impl Exporter {
    /// Writes the records of `source` until that ends or returns an error, and saves the positions after them. It takes the source's events,
    /// and moves only a trailing cursor. The function [`run`](run()) also goes on after losses, and can be stopped.
    ///
    /// # Errors
    /// [`Error::Channel`] has that of the source: after a gap or a roll-back, call this again. After other errors, open both anew.
    ///
    /// # Cancel safety
    /// All records that were taken from the source are written.
    pub async fn run(&mut self, source: &mut Source) -> Result<()> {
        let commit_every = source.has_trailing_cursor.then_some(TRAIL_INTERVAL);
        let mut export = Export::new(self, source, commit_every);
        let ended = loop {
            match export.step(&mut AllRecords).await? {
                Step::Taken | Step::Idle | Step::Event(_) | Step::EndAfterMove => {}
                Step::CommitIsDue => trail(export.commit()?).await?,
                Step::Loss(error) | Step::Failed(error) => break Err(error),
                Step::End(ended) => break ended,
            }
        };
        export.write()?;
        let commit = export.finish()?;
        ended?;
        Ok(trail(commit).await?)
    }
}
