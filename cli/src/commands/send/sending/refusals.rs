//! Handles invalid lines: each ends the command, is skipped, or is sent with a mark.

use std::path::Path;

use anyhow::{Result, bail};
use netchan_formats::csv::Table;
use netchan_formats::encoding::trim;
use netchan_formats::{InputError, Split};
use netchan_tail::names::is_table;

use super::{Sending, Source};
use crate::commands::send::failures::with_advice;

/// With `--mark-invalid`, the rows of a chunk that come before a header. Only what follows tells whether they are titles.
#[derive(Default)]
pub(super) struct AboveHeader {
    /// Each with why it is invalid.
    rows: Vec<(Vec<u8>, String)>,
    /// A record says that the file has no header.
    is_marked: bool,
}

impl Sending {
    /// The last line that was read is invalid.
    pub(super) async fn refuse_line(&mut self, at: usize, why: &str, line: &[u8]) -> Result<()> {
        let Source { lines, above, .. } = &mut self.sources[at];
        let advice = match self.sent == 0 && lines.builder.expects_payload_field(line) {
            true => ". For plain JSON Lines, leave out --json (or use --key-field)",
            false => "",
        };
        let number = self.split.name_of(lines.read, line);
        let why = format!("{number}: {why}{advice}");
        match lines.table.as_ref().filter(|_| self.marked.is_some() && !lines.is_behind()) {
            Some(table) if !table.has_columns() => above.rows.push((line.to_vec(), why)),
            Some(table) if table.is_footer(line) => {
                self.leave_out(at, line, "a footer or a line of totals")?
            }
            _ => {
                let refused = self.refuse(at, &why, line).await;
                self.advice.take_if(|_| !advice.is_empty());
                return refused;
            }
        }
        Ok(())
    }

    /// Decides about the rows above the header, if that has come.
    pub(super) async fn pass_titles(&mut self, at: usize) -> Result<()> {
        let Source { lines, above, .. } = &mut self.sources[at];
        if !lines.table.as_ref().is_some_and(Table::has_columns) {
            return Ok(());
        }
        for (row, why) in std::mem::take(&mut above.rows) {
            if self.sources[at].lines.table.as_ref().is_some_and(|table| table.is_title(&row)) {
                self.leave_out(at, &row, "a title")?;
            } else {
                self.refuse(at, &why, &row).await?;
            }
        }
        Ok(())
    }

    /// Reports a row that is taken as `what`, and keeps it with the invalid lines.
    fn leave_out(&mut self, at: usize, row: &[u8], what: &'static str) -> Result<()> {
        let name = &self.sources[at].name;
        let why = format!("{name}: `{:.60}` is left out as {what}", String::from_utf8_lossy(trim(row)));
        self.status.tell_often(what, &why);
        self.invalid.iter_mut().try_for_each(|invalid| invalid.add_left_out(&why, row))
    }

    /// Ends a chunk: its invalid lines are durable then. One record stands for all rows of a file without a header.
    pub(super) async fn end_invalid(&mut self, at: usize) -> Result<()> {
        for (row, why) in std::mem::take(&mut self.sources[at].above.rows) {
            let why = self.skip(at, &why, &row)?;
            let Source { name, path, above, .. } = &mut self.sources[at];
            if !std::mem::replace(&mut above.is_marked, true) {
                let file = path.as_ref().unwrap_or(name).clone();
                let why = format!("{why}. No row of the file is sent, since no valid header was found");
                self.mark_file(Some(at), &file, &why).await?;
            }
        }
        self.flush_marked().await
    }

    /// Sends a record for a file that is left out, if invalid lines are marked. `load` removes its reject when a record has this `file`.
    pub(super) async fn mark_file(&mut self, source: Option<usize>, file: &str, why: &str) -> Result<()> {
        if let Some(marked) = &mut self.marked {
            let before = source.map_or(&self.first, |at| &self.sources[at].sender);
            let build = |path: &[u8]| {
                self.file_header
                    .iter()
                    .fold(self.builder.bare(path), |record, name| record.header(name, file))
            };
            marked.send(before, (file.as_bytes(), None), why, build).await?;
        }
        self.flush_marked().await
    }

    /// Keeps the next bytes of a line that is too long.
    pub(super) fn keep_excess(&mut self, at: usize, bytes: &[u8]) -> Result<()> {
        let source = &mut self.sources[at];
        source.lines.pass_excess(bytes);
        self.invalid
            .iter_mut()
            .filter(|_| !source.lines.is_behind())
            .try_for_each(|invalid| invalid.keep(bytes))
    }

    pub(super) async fn refuse_too_long(&mut self, at: usize, error: &InputError) -> Result<()> {
        self.sources[at].lines.pass_too_long();
        // The message has the number.
        self.refuse(at, &error.to_string(), &[]).await?;
        self.flush_marked().await
    }

    pub(super) async fn flush_marked(&mut self) -> Result<()> {
        let Some(marked) = &mut self.marked else { return Ok(()) };
        marked.flush().await.map_err(with_advice)
    }

    /// A line that is no record: an error, unless such lines are skipped or marked. `why` begins with its number, and `rest` are its bytes
    /// that were not kept yet.
    pub(super) async fn refuse(&mut self, at: usize, why: &str, rest: &[u8]) -> Result<()> {
        if self.sources[at].lines.is_behind() {
            // An earlier run has sent lines after it.
            return Ok(());
        }
        let why = self.skip(at, why, rest)?;
        let Source { sender, lines, .. } = &self.sources[at];
        let Some(marked) = &mut self.marked else { return Ok(()) };
        let builder = lines.last_builder();
        let key = lines.table.as_ref().and_then(|table| table.key_of(rest));
        marked.send(sender, (trim(rest), key), &why, |line| builder.bare(line)).await
    }

    /// Reports the line. Returns `why` with the name of its file.
    fn skip(&mut self, at: usize, why: &str, rest: &[u8]) -> Result<String> {
        let source = &mut self.sources[at];
        let why = format!("{}, {why}", source.name);
        let Some(invalid) = &mut self.invalid else {
            self.advice = (self.split != Split::Whole).then(|| self.how_to_send_the_others(at));
            bail!("{why}")
        };
        if let Some((logs, log)) = self.logs.as_ref().zip(source.lines.log()) {
            logs.count_skipped(log);
        }
        let is_first = !std::mem::replace(&mut source.has_invalid, true);
        let advice = match self.table.is_none() {
            true if is_table(Path::new(&source.name)) => ". If it is CSV, add --csv",
            true if self.follows && !rest.is_empty() => ". To correct it, append the right line",
            _ => "",
        };
        invalid.add(&why, rest, is_first.then_some(advice))?;
        Ok(why)
    }

    /// Returns advice for going on after an invalid line, the last one that was read.
    fn how_to_send_the_others(&self, at: usize) -> String {
        let Source { name, lines, .. } = &self.sources[at];
        if self.sent == 0 && self.table.is_none() && is_table(Path::new(name)) {
            "If it is CSV, add --csv".into()
        } else if self.sent == 0 {
            "If only some lines are like this, --skip-invalid leaves them out".into()
        } else if self.logs.is_some() {
            "To go on from there, correct the line, or run the same command again with --skip-invalid".into()
        } else {
            format!(
                "To skip such lines, add --skip-invalid. The same input would repeat what was sent, so continue from {name}, {} {} on. \
                 With a FILE, --resume from the first run on does that for you",
                self.split.word(),
                lines.read
            )
        }
    }

    /// How to send the rest of the input, if an invalid line has ended the command.
    pub(in crate::commands::send) fn advice(&self) -> String {
        self.advice.as_ref().map(|advice| format!(". {advice}")).unwrap_or_default()
    }

    /// Returns true if all lines were invalid, also in earlier runs for the same file.
    pub(in crate::commands::send) fn has_only_invalid(&self) -> bool {
        self.invalid.as_ref().is_some_and(|invalid| !invalid.is_empty())
            && self.sent == 0
            && !self.has_earlier_records
    }
}
