//! A load from its options to its last transaction.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use netchan::{ChannelPositions, CursorName, Filter, LogId, Offset, Position, Received};
use netchan_formats::FieldPath;

use super::held::Held;
use super::loaded::Loaded;
use super::positions::{BY_EVENT_TIME, DECIMAL_COMMA, Saved, Source};
use super::rejects::Rejects;
use super::table::Table;
use crate::by::By;
use crate::error::{Error, Result};

/// The most records of one transaction. Other programs may have to wait for it.
const BATCH: usize = 4096;
/// The same if a trigger may roll it back: it is repeated for each such record.
const SMALL_BATCH: usize = 128;

/// The options of a [`Loader`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The channel or the pattern that is received, with the address of its node if that is another one.
    pub target: String,
    /// It is received from [all nodes](netchan::PatternBuilder::all) of the cluster. Off by default.
    pub is_of_all: bool,
    /// The filter of that receiver. Each filter has positions of its own.
    pub filter: Option<Filter>,
    /// The file of the database. It is created if it is missing.
    pub database: PathBuf,
    /// The name of the table. If it is missing, it is created with the columns `id` and `body`.
    pub table: String,
    /// The field that has the ID.
    pub key: FieldPath,
    /// Decides which version of a row counts. By default, as in the last run.
    pub by: Option<By>,
    /// Numbers in texts have a decimal comma. By default, as in the last run.
    pub decimal_comma: Option<bool>,
    /// Begins with the first record, and writes all rows again. Off by default.
    pub rewrites: bool,
    /// Creates what is missing at the start. By default that waits for the first position, so that a mistyped channel leaves nothing behind.
    pub creates_at_once: bool,
    /// [`Loader::run`] waits for new records at the end, until a single channel is sealed. Off by default.
    pub follows: bool,
    /// A [trailing cursor](netchan::PatternBuilder::trailing_cursor) that [`Loader::run`] moves once a second to what is loaded.
    pub trailing_cursor: Option<CursorName>,
    /// For [`Loader::run`], like [that of a selection](crate::Selection::patience).
    pub patience: Option<Duration>,
}

impl Options {
    /// Returns the default options for loading `target` into a table.
    pub fn new(
        target: impl Into<String>,
        database: impl Into<PathBuf>,
        table: impl Into<String>,
        key: FieldPath,
    ) -> Options {
        Options {
            target: target.into(),
            is_of_all: false,
            filter: None,
            database: database.into(),
            table: table.into(),
            key,
            by: None,
            decimal_comma: None,
            rewrites: false,
            creates_at_once: false,
            follows: false,
            trailing_cursor: None,
            patience: None,
        }
    }

    /// Returns the name of the table of rejected records.
    pub fn rejects(&self) -> String {
        Rejects::name(&self.table)
    }

    fn table(&self, by: By, has_decimal_comma: bool) -> Result<Table> {
        Ok(Table {
            database: self.database.clone(),
            name: self.table.clone(),
            key: self.key.clone(),
            by,
            has_decimal_comma,
            rewrites: self.rewrites,
            source: Source::new(
                &self.target,
                self.is_of_all,
                &self.key,
                self.filter.as_ref(),
                by,
                has_decimal_comma,
            )?,
            schema: RefCell::default(),
        })
    }
}

/// How a [`Loader`] continues the earlier runs.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Resumed {
    /// As it was given, or else as in the last run.
    pub by: By,
    /// Likewise.
    pub has_decimal_comma: bool,
    /// No position is saved for these options.
    pub is_first: bool,
    /// These channels were never loaded by this key, with any options.
    pub is_new: bool,
    /// All rows that were loaded have been deleted.
    pub is_emptied: bool,
    /// The earlier options and the present ones, as the database has them, if all records are read again because they differ.
    pub changed_options: Option<(String, String)>,
}

/// Loads records into a table. [`run`](Self::run) does a whole load, and the other methods are its parts.
///
/// The database alone knows where to continue, and each transaction checks that. Each part fails with [`Error::Locked`] if another program
/// has it locked for a second, and can be called again.
#[derive(Debug)]
pub struct Loader {
    pub(super) options: Options,
    table: Table,
    saved: Saved,
    held: Held,
    /// The logs that were reported as deleted, and may still have a position.
    pub(super) deleted: BTreeSet<LogId>,
    /// The saved positions do not count, and no new one is saved yet.
    is_from_start: bool,
    /// The inode and the time of the file when its position was last checked.
    checked: Option<(u64, SystemTime)>,
}

impl Loader {
    /// Checks the table, and reads where to continue.
    ///
    /// # Errors
    /// The database cannot be written, or the table has no unique column for the ID, or was loaded by another field.
    pub fn open(options: &Options) -> Result<Loader> {
        let last = options.table(By::Time, false)?.saved()?;
        let by = match options.by {
            None if last.had(BY_EVENT_TIME)? => By::EventTime,
            by => by.unwrap_or_default(),
        };
        let table = options.table(by, options.decimal_comma.map_or_else(|| last.had(DECIMAL_COMMA), Ok)?)?;
        let saved = table.begin(options.creates_at_once)?;
        let is_from_start = options.rewrites || saved.is_outdated;
        Ok(Loader {
            options: options.clone(),
            table,
            saved,
            held: Held::default(),
            deleted: BTreeSet::new(),
            is_from_start,
            checked: None,
        })
    }

    /// Reads the positions again after [`Error::Moved`]. A table that is gone is created as it was. Open a new receiver then.
    ///
    /// # Errors
    /// As for [`open`](Self::open), or [`Error::OtherOptions`].
    pub fn reopen(&mut self) -> Result<()> {
        self.saved = self.table.begin(true)?;
        if self.saved.is_outdated { Err(Error::OtherOptions) } else { Ok(()) }
    }

    /// Describes the database, right after it was opened.
    pub fn resumed(&self) -> Resumed {
        let Loader { table, saved, .. } = self;
        let earlier = saved.other_options.last().filter(|_| saved.is_outdated || saved.start.is_empty());
        Resumed {
            by: table.by,
            has_decimal_comma: table.has_decimal_comma,
            is_first: saved.start.is_empty(),
            is_new: !table.source.is_known(saved),
            is_emptied: saved.is_emptied,
            changed_options: earlier.map(|earlier| (earlier.clone(), table.source.options.clone())),
        }
    }

    /// Returns where a new receiver has to begin. It gets the held records again, so these are dropped.
    pub fn start(&mut self) -> ChannelPositions {
        (self.held, self.deleted, self.checked) = Default::default();
        if self.is_from_start { ChannelPositions::default() } else { self.saved.start.clone() }
    }

    /// Returns the positions that the database has, for a [trailing cursor](netchan::PatternBuilder::trailing_cursor).
    pub fn stored(&self) -> &ChannelPositions {
        &self.saved.own
    }

    /// Returns how many records a transaction should have at most.
    pub fn batch_len(&self) -> usize {
        if self.table.schema.borrow().may_roll_back { SMALL_BATCH } else { BATCH }
    }

    /// Loads the records, and saves the positions `after` them, in one transaction.
    ///
    /// # Errors
    /// The database cannot be written, or [`Error::Moved`]. Nothing was written then.
    pub fn load(&mut self, records: &[Received], after: &ChannelPositions) -> Result<Loaded> {
        self.commit(records, after, true)
    }

    /// Loads the [held](super::Outcome::Held) records, and returns them. No position is saved while there are any, so call this at the end,
    /// and when no record has come for a while.
    ///
    /// # Errors
    /// As for [`load`](Self::load).
    pub fn release(&mut self, after: &ChannelPositions) -> Result<(Vec<Received>, Loaded)> {
        let records = self.held.in_order();
        self.commit(&records, after, false).map(|loaded| (records, loaded))
    }

    fn commit(&mut self, records: &[Received], after: &ChannelPositions, may_hold: bool) -> Result<Loaded> {
        if records.is_empty() && self.saved.has(after) {
            return Ok(Loaded::default());
        }
        let (loaded, held) =
            self.table.load(records, &mut self.saved, after, may_hold.then_some(&self.held))?;
        self.held = held;
        self.is_from_start &= !self.held.is_empty();
        Ok(loaded)
    }

    /// Notes that a channel has lost its records from this position on, so that they undo no correction if they are sent again.
    ///
    /// # Errors
    /// The database cannot be written.
    pub fn roll_back(&self, end: Position) -> Result<()> {
        self.table.roll_back(end)
    }

    /// Notes a gap in a map, after which the channel has had this `end`. Returns false if its rows cannot be judged by what comes until
    /// there, because loaders with other options have written some.
    pub(super) fn begin_pass(&self, log: LogId, end: Offset) -> Result<bool> {
        let is_alone = self.saved.other_options.is_empty();
        if is_alone {
            self.table.begin_pass(log, end)?;
        }
        Ok(is_alone)
    }

    /// Returns whether the next transaction is known to fail with [`Error::Moved`].
    pub fn was_moved(&mut self) -> bool {
        let file =
            self.table.database.metadata().ok().and_then(|file| Some((file.ino(), file.modified().ok()?)));
        // A reader can make a writer fail, so an unchanged file is not opened.
        if file.is_some() && file == self.checked {
            return false;
        }
        // It may be locked, or half copied. A lasting error is met with the next record.
        self.table.is_at(&self.saved).is_ok_and(|is_at| {
            self.checked = file;
            !is_at
        })
    }

    /// Deletes the positions that it has saved, so that the next run is a first one again.
    ///
    /// # Errors
    /// The database cannot be written.
    pub fn forget(&self) -> Result<()> {
        self.table.forget(&self.saved)
    }

    /// Deletes the positions in the logs that are gone, or channels that come and go would fill the table. Call it right after a save.
    pub(super) fn forget_deleted(&mut self) -> Result<()> {
        // While records are held, the place after these deletions is not saved, and the next run needs the positions.
        if self.deleted.is_empty() || !self.held.is_empty() {
            return Ok(());
        }
        let mut gone = self.saved.own.clone();
        gone.retain(|_, _, position| self.deleted.contains(&position.log));
        if !gone.is_empty() {
            self.table.forget_positions(&gone)?;
        }
        for positions in [&mut self.saved.own, &mut self.saved.start] {
            positions.retain(|_, _, position| !self.deleted.contains(&position.log));
        }
        self.deleted.clear();
        Ok(())
    }

    /// Counts the rows in the table of rejects.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn count_rejects(&self) -> Result<u64> {
        self.table.count_rejects()
    }
}
