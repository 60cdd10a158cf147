//! What `netchan load` says about the records that it has loaded.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Instant;

use netchan::{ChannelName, Received};
use netchan_formats::headers::INVALID;
use netchan_formats::time::in_message;
use netchan_formats::{Loss, own_time};
use netchan_pipeline::By;
use netchan_pipeline::sqlite::{
    Cause, Change, Doubt, Loaded, Loader, Options, Outcome, Resumed, file_of, may_repeat,
};
use netchan_proto::batch::known_headers::Effect;

use super::backlog::Backlog;
use crate::terminal::events::node_of;
use crate::terminal::formats;
use crate::terminal::status::{self, Status};
use crate::terminal::units::counted;

/// The most fields without a column that are named, and exports that are remembered as named.
const MAX_NAMED: usize = 100;

pub(super) struct Report<'a> {
    /// As the user named it.
    target: &'a str,
    options: &'a Options,
    status: Status,
    new: u64,
    replaced: u64,
    removed: u64,
    repeats: u64,
    outdated: u64,
    rejected: u64,
    /// Fields without a column that were named.
    named: BTreeSet<String>,
    /// This is the first run, and no record has been compared with the columns yet.
    is_first: bool,
    /// No record without an event time was named yet, though versions go by that.
    expects_times: bool,
    /// Records may be read again, and no reject was named yet.
    rereads: bool,
    backlog: Backlog,
    /// Columns that an export has had a field for, and the last exports that were named for lacking one.
    exported: BTreeSet<String>,
    lacking: BTreeSet<String>,
}

impl<'a> Report<'a> {
    pub(super) fn new(options: &'a Options, resumed: &Resumed, status: Status) -> Report<'a> {
        Report {
            target: &options.target,
            options,
            status,
            new: 0,
            replaced: 0,
            removed: 0,
            repeats: 0,
            outdated: 0,
            rejected: 0,
            named: BTreeSet::new(),
            is_first: false,
            expects_times: resumed.by == By::EventTime,
            rereads: options.rewrites,
            backlog: Backlog::default(),
            exported: BTreeSet::new(),
            lacking: BTreeSet::new(),
        }
    }

    pub(super) fn begin(&mut self, resumed: &Resumed) {
        if self.options.by.is_none() && resumed.by == By::EventTime {
            self.status.tell(
                "going on with --by event-time, as the last run; --by time would read all records without it",
            );
        }
        if self.options.decimal_comma.is_none() && resumed.has_decimal_comma {
            self.status.tell("going on with --decimal-comma, as the last run; --decimal-point would read all records without it");
        }
        self.is_first = resumed.is_first;
        if resumed.is_emptied {
            let table = &self.options.table;
            self.status.tell(format_args!(
                "all rows of the table {table} were deleted: --from-start loads them again"
            ));
        }
        if let Some((earlier, now)) = &resumed.changed_options {
            self.rereads = true;
            self.status.tell(format_args!(
                "{}: reading from the first record, since the options have changed from `{earlier}` to `{now}`; the rows of earlier runs stay",
                self.target,
            ));
        }
    }

    /// The database has another position than the one that this command has saved.
    pub(super) fn moved(&mut self, resumed: &Resumed) {
        if resumed.is_first {
            *self = Report::new(self.options, resumed, self.status);
        }
        self.rereads = true;
        let (path, table) = (self.options.database.display(), &self.options.table);
        let text = match resumed.is_first {
            true => format!(
                "{path} was restored or deleted, or its table {table} was dropped: loading from the first record"
            ),
            false => format!(
                "{path} was restored, or another `netchan load` loads the same records: continuing at its position"
            ),
        };
        self.status.tell_often("moved", text);
    }

    pub(super) fn other_log(&self, channel: &ChannelName) {
        let text = format!(
            "{channel} was created again, or is not the channel of that name that was loaded before: loading it from its first record"
        );
        self.status.warn_often("deleted", at_node(text, self.target));
    }

    pub(super) fn rolled_back(&self) {
        let table = &self.options.table;
        self.status.warn_often(
            "kept",
            format_args!("the table {table} keeps their rows, and gets none twice if they are sent again"),
        );
    }

    /// Warns if an export lacks a field for one of the `columns`, and an earlier one had that.
    fn export(&mut self, file: String, columns: Vec<(String, bool)>) {
        let is_lost = |(name, has_field): &&(String, bool)| !has_field && self.exported.contains(name);
        let lost: Vec<&str> = columns.iter().filter(is_lost).map(|(name, _)| name.as_str()).collect();
        if !lost.is_empty() && !self.lacking.contains(&file) {
            self.status.warn_often(
                "lacking",
                format_args!(
                    "{file} lacks columns that an earlier export had, so that its rows do not fill them: {}",
                    lost.join(", ")
                ),
            );
            if self.lacking.len() == MAX_NAMED {
                self.lacking.clear();
            }
            self.lacking.insert(file);
        }
        self.exported.extend(columns.into_iter().filter(|(_, has_field)| *has_field).map(|(name, _)| name));
    }

    pub(super) fn loaded(
        &mut self,
        records: &[Received],
        Loaded { outcomes, left_out, unfilled, files, doubts, removed, not_removed, .. }: Loaded,
    ) {
        self.removed += removed.len() as u64;
        for id in not_removed {
            self.status.warn_often(
                "kept row",
                format_args!("the key of the row {id:?} is deleted, but the table refuses to delete it"),
            );
        }
        if records.is_empty() {
            return;
        }
        let exports = files.into_iter().filter(|(file, _)| netchan_tail::names::is_table(Path::new(file)));
        exports.for_each(|(file, columns)| self.export(file, columns));
        let (status, table) = (self.status, &self.options.table);
        if self.backlog.is_notice_due(records.len(), Instant::now())
            && let Some(Received { channel, record }) = records.last()
        {
            let text = format!(
                "{channel}: still loading, now at offset {}, which was sent at {}",
                record.offset,
                in_message(record.timestamp)
            );
            status.tell(at_node(text, self.target));
        }
        for (at, (Received { channel, record }, outcome)) in records.iter().zip(outcomes).enumerate() {
            let place = || {
                let file = file_of(record).map(|file| format!(" ({file})")).unwrap_or_default();
                let place = format!("{channel}, offset {}{file}", record.offset);
                match record.holder() {
                    Some(holder) => format!("{holder}: {place}"),
                    None => at_node(place, self.target),
                }
            };
            if let Some(loss) = Loss::before(record) {
                formats::print_loss(&loss, channel.as_str(), status);
                status.tell_often(
                    "noted loss",
                    format_args!("{} has an entry for that loss", self.options.rejects()),
                );
            }
            if self.expects_times && matches!(outcome, Outcome::Taken(..)) && own_time(record).is_none() {
                self.expects_times = false;
                let advice =
                    if record.event_time().is_none() { ". Give each sender --event-time" } else { "" };
                status.warn(format_args!(
                    "{}: the record has no event time of its own, so that the order of sending decides for it, and for later such records{advice}",
                    place()
                ));
            }
            if let Outcome::Taken(id, Change::New) = &outcome
                && id.starts_with("=\"")
            {
                status.warn_often("formula", format_args!(
                    "{}: the ID {id} is a spreadsheet's formula, and is stored as it is written: it is another ID than the text in its quotes",
                    place()
                ));
            }
            if let (Outcome::Taken(id, _), Some(doubts)) = (&outcome, doubts.get(&at)) {
                doubts.iter().for_each(|doubt| print_doubt(doubt, &format!("{}: row {id}", place()), status));
            }
            match outcome {
                // The cleaning has moved it, and nobody has sent it again.
                Outcome::Taken(_, Change::Repeat | Change::Deleted | Change::Older(_))
                    if matches!(record.effect(), Effect::Move(_)) => {}
                Outcome::Taken(_, Change::New) => self.new += 1,
                Outcome::Held(_) | Outcome::Taken(_, Change::Repeat) => self.repeats += 1,
                Outcome::Taken(id, Change::Deleted) => {
                    self.repeats += 1;
                    status.tell_often("deleted row", format_args!(
                        "{}: row {id} was loaded before and then deleted, and stays so, since its values are the same; --from-start brings back all deleted rows",
                        place()
                    ));
                }
                Outcome::Taken(id, Change::Rewritten) => {
                    self.replaced += 1;
                    status.tell_often("rewritten", format_args!(
                        "{}: row {id} is written again from this record, which fills a new column or undoes an edit in the table",
                        place()
                    ));
                }
                Outcome::Taken(id, Change::Replaced(fields)) => {
                    self.replaced += 1;
                    let changed = if fields.is_empty() {
                        " by the values of this record".to_owned()
                    } else {
                        format!("; changed: {}", fields.join(", "))
                    };
                    status.tell_often("replaced", format_args!("{}: row {id} is replaced{changed}", place()));
                }
                Outcome::Taken(id, Change::Untimed(fields)) => {
                    self.replaced += 1;
                    status.warn_often("untimed", format_args!(
                        "{}: row {id} is replaced by the order of sending, since it or this record came without a valid event time; changed: {}",
                        place(),
                        fields.join(", ")
                    ));
                }
                Outcome::Taken(id, Change::Reverted(fields)) => {
                    self.replaced += 1;
                    // Each one is named, since the user may have to act on it.
                    status.warn(format_args!(
                        "{}: row {id} is changed back in {}, which undoes a correction from another file. If that is not meant, \
                         send the correction again; this finds it: SELECT body FROM {table}_versions WHERE id = '{id}' ORDER BY rowid",
                        place(),
                        fields.join(", ")
                    ));
                }
                Outcome::Taken(id, Change::Superseded) => {
                    self.outdated += 1;
                    status.tell_often("outdated", format_args!(
                        "{}: row {id} stays as it is, since the file was sent again, and this version was corrected before. If it is valid and meant, {}put it into a file with a new name",
                        place(),
                        if may_repeat(record) { "append the row, or " } else { "" }
                    ));
                }
                Outcome::Taken(id, Change::UntimedRepeat) => {
                    self.outdated += 1;
                    status.tell_often("outdated", format_args!(
                        "{}: row {id} stays as it is, since this version has come before, and has no valid event time",
                        place()
                    ));
                }
                Outcome::Taken(id, Change::Older(by)) => {
                    let clock = if by == By::EventTime {
                        "has a later event time than this record (a correction needs that time, or a later one)"
                    } else {
                        "was sent later than this record"
                    };
                    self.outdated += 1;
                    status.tell_often(
                        "outdated",
                        format_args!("{}: row {id} stays as it is, since it {clock}", place()),
                    );
                }
                Outcome::Rejected { id, why, has_row, .. } => {
                    let remedy = match why.cause {
                        Cause::Csv => "; send CSV files with --csv",
                        Cause::Comma => {
                            ": if that is the decimal sign, end this command and run it again with --decimal-comma, which then holds for the whole channel"
                        }
                        _ => "",
                    };
                    let of = id.map(|id| format!(" with the ID {id}")).unwrap_or_default();
                    let kept = if has_row { ". Its row stays as it was loaded before" } else { "" };
                    let since =
                        if record.headers().get(INVALID).is_some() { "its sender says: " } else { "" };
                    self.rejected += 1;
                    if std::mem::take(&mut self.rereads) {
                        status.tell(format_args!(
                            "if records are read a second time, rejects that were repaired are named again, and leave {} when their repair is read",
                            self.options.rejects()
                        ));
                    }
                    status.warn_often(
                        "rejected",
                        format_args!(
                            "{}: the record{of} is put into {}, since {since}{why}{remedy}{kept}",
                            place(),
                            self.options.rejects()
                        ),
                    );
                }
                _ => {}
            }
        }
        if let Some(columns) = unfilled
            && std::mem::take(&mut self.is_first)
            && !columns.is_empty()
        {
            status.tell(format_args!(
                "the first records have no field for these columns of the table {table}: {}",
                columns.join(", ")
            ));
        }
        let room = MAX_NAMED.saturating_sub(self.named.len());
        let unnamed: Vec<_> = left_out
            .into_iter()
            .filter(|name| self.named.insert(name.to_lowercase()))
            .take(room)
            .map(|name| format!("{name:?}"))
            .collect();
        if !unnamed.is_empty() {
            status.tell(format_args!(
                "the table {table} has no column of its own for {}; after you add one, --from-start fills it",
                unnamed.join(", ")
            ));
        }
    }

    /// So many held records are loaded, and counted again.
    pub(super) fn release(&mut self, count: usize) {
        self.repeats = self.repeats.saturating_sub(count as u64);
    }

    fn taken(&self) -> u64 {
        self.new + self.replaced + self.removed + self.repeats + self.outdated
    }

    pub(super) fn has_only_rejects(&self) -> bool {
        self.rejected > 0 && self.taken() == 0
    }

    /// A first run with a filter has ended.
    pub(super) fn filtered(&self) {
        if self.taken() == 0 {
            self.status.tell(format_args!(
                "{}: no record matched the filter. To find a mistyped field, try the filter with netchan recv",
                self.target
            ));
        }
    }

    /// Says how many records were loaded, if there were any or the command `has_succeeded`.
    pub(super) fn finish(&self, loader: &Loader, has_succeeded: bool) {
        // Counts of lines that were left out come before it.
        status::finish();
        let counts = [
            (self.new, "new"),
            (self.replaced, "changed"),
            (self.removed, "deleted"),
            (self.repeats, "repeated"),
            (self.outdated, "outdated"),
            (self.rejected, "rejected"),
        ];
        let total = counts.iter().map(|(count, _)| count).sum();
        let parts: Vec<_> = counts
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, word)| format!("{count} {word}"))
            .collect();
        let (target, table, path) = (self.target, &self.options.table, self.options.database.display());
        let text = format!(
            "{target}: {} for the table {table} of {path}: {}",
            counted(total, "record"),
            parts.join(", ")
        );
        match total {
            0 if has_succeeded => self.status.tell(format_args!("{target}: there is nothing new to load")),
            0 => {}
            _ if self.rejected > 0 => match loader.count_rejects() {
                Ok(count) => self.status.warn(format_args!(
                    "{text}. {} has {} now, from all runs; those that a later record has repaired are gone",
                    self.options.rejects(),
                    counted(count, "row")
                )),
                Err(_) => self.status.warn(text),
            },
            _ => self.status.tell(text),
        }
    }
}

fn print_doubt(doubt: &Doubt, row: &str, status: Status) {
    match doubt {
        Doubt::Comma { column, text, stored } => status.warn_often(
            "comma",
            format_args!("{row}: {column} {text:?} is loaded as {stored}, not as {}, because of --decimal-comma", text.trim().replace(',', "")),
        ),
        Doubt::Rounded { column, text, stored } => status.warn_often(
            "rounded",
            format_args!("{row}: {column} {text:.60} is rounded to {stored:?}; a column of the type TEXT keeps all digits"),
        ),
        other => status.warn(format_args!("{row}: {other:?}")),
    }
}

/// Puts the node of `target` before a text that begins with a channel's name.
fn at_node(text: String, target: &str) -> String {
    node_of(target).into_iter().fold(text, |text, node| format!("{node}/{text}"))
}
