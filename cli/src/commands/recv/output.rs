//! Opens the output that the arguments name, and words what happens to its files.

use std::io::IsTerminal;
use std::os::fd::OwnedFd;

use anyhow::{Context, Result, anyhow, ensure};
use netchan_formats::{Encoder, Escape, Style, Template};
use netchan_pipeline::Error;
use netchan_pipeline::export::{Event, Exporter, Options, Output};

use super::source::selection;
use crate::args::{self, OnFailure};
use crate::output::exec::Exec;
use crate::terminal::formats;
use crate::terminal::status::Status;

/// The command of `--exec`.
///
/// # Errors
/// Its options contradict each other.
pub(super) fn exec(args: &args::Recv, stdout: &OwnedFd, status: Status) -> Result<Option<Exec>> {
    let Some(command) = args.exec.clone() else { return Ok(None) };
    let on_failure = args.on_failure.unwrap_or_default();
    ensure!(
        args.batch.is_none() || on_failure != OnFailure::Skip,
        "--on-failure skip would drop a whole batch for one record: leave out --batch, or have the command pass over bad records"
    );
    Ok(Some(Exec::new(command, on_failure, args.batch, encoder(args, Escape::Off, status), cloned(stdout)?)))
}

/// Opens the output, and reads the position file if there is one.
///
/// # Errors
/// The output cannot be opened, or does not belong to the saved position.
pub(super) fn exporter(args: &args::Recv, stdout: &OwnedFd, status: Status) -> Result<Exporter> {
    let mut options = Options::new(match args.output.clone() {
        Some(dir) if args.folder().is_some() => {
            let plain = dir.components().as_path();
            ensure!(
                !plain.is_file(),
                "{} is a file, not a directory: leave out the / to append to it",
                plain.display()
            );
            Output::ChannelFiles(dir)
        }
        Some(dir) if args.files => Output::RecordFiles(dir),
        Some(path) => Output::File(path),
        None if args.exec.is_some() => Output::None,
        None => Output::Stream(cloned(stdout)?),
    });
    let is_stdout = args.output.is_none();
    let escape = if is_stdout && stdout.is_terminal() && !args.raw { Escape::On } else { Escape::Off };
    // A filter selects lines, as grep does: there is no file to restore.
    let selects = args.filter.is_some() || args.current && (args.is_of_many() || is_stdout);
    // Unlike a position file, a cursor cannot tell the next run to finish the line.
    options.encoder = encoder(args, escape, status).ending_all(selects || is_stdout && args.cursor.is_some());
    options.position = args.position.clone();
    options.takes_over = !args.current && args.exec.is_none() && args.filter.is_none();
    let has_start = args.start.place().is_some();
    let opened = Exporter::open(&selection(args), options, move |event| print(event, has_start, status));
    opened.map_err(|error| match error {
        Error::PositionOfFiles(_) if args.current => anyhow!("{error}: leave out --position"),
        Error::PositionOfFiles(_) => anyhow!("{error}: give each command a position file of its own"),
        Error::OtherTarget(_) if args.is_of_many() => {
            anyhow!("{error}, with --since to begin where the other ended")
        }
        Error::PositionOfAll(_) => anyhow!("{error}: add --all"),
        Error::NoPositionFile(_) => anyhow!("{error}, and choose where to start with --from"),
        error => error.into(),
    })
}

fn cloned(stdout: &OwnedFd) -> Result<OwnedFd> {
    stdout.try_clone().context("stdout cannot be written")
}

fn encoder(args: &args::Recv, escape: Escape, status: Status) -> Encoder {
    // Files of earlier runs have no channel.
    let encoder = Encoder::new(style(args), args.ending.bytes(), escape).with_fields(!args.files, args.epoch);
    encoder.on_warning(move |channel, record, warning| {
        status.warn(formats::warning(
            format_args!("{channel}: the record at offset {}", record.offset),
            warning,
        ));
    })
}

/// Which parts of a record are written.
fn style(args: &args::Recv) -> Style {
    match &args.format {
        Some(format) => Style::Template(format.clone()),
        None if args.json => Style::Json,
        None if args.time => Style::Template(Template::timed()),
        None => Style::Payload,
    }
}

/// `has_start` if an option names where to begin, which a saved position overrides.
fn print(event: Event, has_start: bool, status: Status) {
    let (path, warning) = match event {
        Event::Truncated { path, bytes, kept, .. } => {
            let kept = kept.map_or(String::new(), |kept| {
                format!(
                    ". If another program had added some, they are in {}, which the next kill may overwrite",
                    kept.display()
                )
            });
            let text = format!(
                "{}: the last run was killed, and there are {bytes} bytes beyond its saved position. They are removed, and its records \
                 among them are received again{kept}",
                path.display(),
            );
            return status.tell_often("truncated output", text);
        }
        Event::Rotated(path) => {
            let text = format!(
                "{} is new or was emptied: it gets the records after the saved position. The last command was killed, so that the old one \
                 may have some of them too",
                path.display()
            );
            return status.warn_often("rotated", text);
        }
        Event::Missing(_) if !has_start => return,
        Event::Missing(path) => {
            return status.tell(format_args!(
                "{} is new: it gets only the records after the saved position. To begin anew, stop this command, and delete the position \
                 file and this output",
                path.display()
            ));
        }
        Event::Edited(path) => (
            path,
            "was edited, and stays as it is, though the last run was killed: the last records that it has may come twice",
        ),
        Event::NotEmpty(path) => (
            path,
            "is not empty, but no position is saved: appending to it. If an earlier run wrote it, records are in it twice. If another \
             command writes it, use another file: after a crash, each removes what the other has added",
        ),
        Event::Shared(path) => (
            path,
            "is written by another `netchan recv --position`, which may remove these records after a kill: use another file",
        ),
        Event::Replaced(path) => (
            path,
            "was replaced, and may lack the records of that moment: stop this command before an edit, and send SIGHUP after a rotation",
        ),
        Event::Deleted(path) => {
            (path, "was deleted, and is created again: it gets only the records from now on")
        }
        Event::PositionDeleted(path) => (
            path,
            "was deleted, and is created again with the present position. To begin anew, stop this command first, and then delete it",
        ),
        Event::TakenOver(path) => (
            path,
            "is the position of an --output file, which would lack the records of this run. This run takes it over, so that later ones \
             with --output are refused",
        ),
        other => return status.warn(format_args!("{other:?}")),
    };
    status.warn(format_args!("{} {warning}", path.display()));
}
