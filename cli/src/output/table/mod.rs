//! The SQLite table of `netchan load`: a row for each ID, written in one transaction with the position after its record.
//!
//! The database is opened for each transaction, and the position in it is checked there. So a database that was restored or deleted,
//! or that another command has loaded further, is never written on from the wrong place.
//!
//! [`row`] reads a record, [`versions`] decides whether it replaces the row of its ID, [`columns`] writes it or [`rejects`] keeps it, and [`positions`] saves how far
//! each channel is.

mod columns;
mod positions;
mod rejects;
mod row;
mod versions;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use netchan::{ChannelPositions, Offset, Received};
use rusqlite::{Connection, ErrorCode, OpenFlags, Transaction, TransactionBehavior};

use self::columns::Columns;
pub(crate) use self::positions::{Saved, Source};
use self::rejects::Rejects;
use self::row::Row;
pub(crate) use self::versions::Change;
use self::versions::{Version, Versions};
use crate::args::By;
use crate::args::field_path::FieldPath;

/// How long one attempt waits for a lock on the database.
const BUSY_TIMEOUT: Duration = Duration::from_secs(1);

/// The header that names the file of a record.
const FILE: &str = "file";

/// A table, and how records are loaded into it.
#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) database: PathBuf,
    pub(crate) name: String,
    pub(crate) key: FieldPath,
    pub(crate) by: By,
    pub(crate) has_decimal_comma: bool,
    pub(crate) source: Source,
}

/// What has become of a record.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Empty,
    /// The ID, if it has one, and the reason.
    Rejected(Option<String>, String),
    /// The ID, and what the record means for its row.
    Taken(String, Change),
}

/// The result of a transaction.
#[derive(Debug, Default)]
pub(crate) struct Loaded {
    /// One for each record.
    pub(crate) outcomes: Vec<Outcome>,
    /// Names of fields that the table has no place for.
    pub(crate) left_out: BTreeSet<String>,
}

impl Table {
    /// Returns where to continue. The tables that are missing are created if the command `is_sure` to need them, or else with the first
    /// position: a mistyped channel is to leave nothing behind.
    ///
    /// # Errors
    /// The database cannot be written or [is locked](is_locked), or the table has no unique column for the ID.
    pub(crate) fn begin(&self, is_sure: bool) -> Result<Saved> {
        if !is_sure && !self.database.exists() {
            return Ok(Saved::default());
        }
        let mut connection = self.connect(OpenFlags::SQLITE_OPEN_CREATE)?;
        let (transaction, _, saved) = self.prepare(&mut connection)?;
        if is_sure {
            transaction.commit()?;
        }
        Ok(saved)
    }

    /// Returns whether the database still has the tables, and these positions.
    ///
    /// # Errors
    /// It cannot be read, or [is locked](is_locked).
    pub(crate) fn is_at(&self, saved: &Saved) -> Result<bool> {
        if !self.database.exists() {
            return Ok(false);
        }
        let connection = self.connect(OpenFlags::empty())?;
        Ok(self.is_prepared(&connection)? && self.source.read(&connection, &self.name)?.is_as(saved))
    }

    /// Writes the records, and moves `saved` to the positions `after` them. Returns `None`, and writes nothing, unless the database
    /// [is at](Self::is_at) `saved`.
    ///
    /// # Errors
    /// It cannot be written, or [is locked](is_locked). Nothing was written then.
    pub(crate) fn load(
        &self,
        records: &[Received],
        saved: &mut Saved,
        after: &ChannelPositions,
    ) -> Result<Option<Loaded>> {
        let mut connection = self.connect(OpenFlags::SQLITE_OPEN_CREATE)?;
        let (transaction, columns, found) = self.prepare(&mut connection)?;
        if !found.is_as(saved) {
            return Ok(None);
        }
        let (mut loaded, rejects) = (Loaded::default(), Rejects::new(&transaction, &self.rejects()));
        for (channel, offset) in found.gone_back(records, after) {
            Versions::new(&transaction, &self.versions(), self.by).await_again(channel, integer(offset))?;
        }
        for received in records {
            let payload = row::trimmed(&received.record.payload);
            let outcome =
                match Row::parse(payload).and_then(|row| Ok((columns.stored_id(row.id(&self.key)?), row))) {
                    _ if payload.is_empty() => Outcome::Empty,
                    Err(why) => Outcome::Rejected(None, why),
                    Ok((id, row)) => {
                        loaded.left_out.extend(columns.left_out(&row).map(str::to_owned));
                        self.take(&transaction, &columns, id, &row, received)?
                    }
                };
            match &outcome {
                Outcome::Empty => {}
                Outcome::Rejected(id, why) => rejects.add(received, id.as_deref(), why)?,
                Outcome::Taken(id, change) => rejects.remove(received, change.replaces().then_some(id))?,
            }
            loaded.outcomes.push(outcome);
        }
        self.source.write(&transaction, &self.name, saved, after)?;
        let moved = self.source.read(&transaction, &self.name)?;
        transaction.commit()?;
        *saved = moved;
        Ok(Some(loaded))
    }

    /// Returns whether there are rejected records, and no other has ever come.
    ///
    /// # Errors
    /// The database cannot be read, or [is locked](is_locked).
    pub(crate) fn has_only_rejects(&self) -> Result<bool> {
        if !self.database.exists() {
            return Ok(false);
        }
        let (connection, rejects, versions) =
            (self.connect(OpenFlags::empty())?, quoted(&self.rejects()), quoted(&self.versions()));
        let query = format!("SELECT 1 FROM {rejects} WHERE NOT EXISTS (SELECT 1 FROM {versions})");
        Ok(self.is_prepared(&connection)? && connection.prepare(&query)?.exists([])?)
    }

    /// The name of the table of rejected records.
    pub(crate) fn rejects(&self) -> String {
        format!("{}_rejects", self.name)
    }

    /// The name of the table of versions.
    pub(crate) fn versions(&self) -> String {
        format!("{}_versions", self.name)
    }

    fn connect(&self, flags: OpenFlags) -> Result<Connection> {
        // A relative path could be taken for `:memory:` or a URI.
        let path = std::path::absolute(&self.database)?;
        let connection = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_WRITE | flags)?;
        connection.busy_timeout(BUSY_TIMEOUT)?;
        // As in SQLite's own shell: an order may come before its customer.
        connection.pragma_update(None, "foreign_keys", false)?;
        Ok(connection)
    }

    /// Begins a transaction in which all tables exist.
    fn prepare<'a>(&self, connection: &'a mut Connection) -> Result<(Transaction<'a>, Columns, Saved)> {
        let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        if !self.is_prepared(&transaction)? {
            self.create(&transaction)?;
        }
        let columns = Columns::read(&transaction, self)?;
        let saved = self.source.read(&transaction, &self.name)?;
        Ok((transaction, columns, saved))
    }

    /// Returns whether the table has the index that marks it as one of this program.
    fn is_marked(connection: &Connection, table: &str) -> Result<bool> {
        let query = "SELECT 1 FROM pragma_index_list(?1) WHERE name COLLATE NOCASE = ?2";
        Ok(connection.prepare_cached(query)?.exists([table, &mark(table)])?)
    }

    fn is_prepared(&self, connection: &Connection) -> Result<bool> {
        for table in [&self.name, &self.rejects(), &self.versions()] {
            if !Table::is_marked(connection, table)? {
                return Ok(false);
            }
        }
        Ok(connection.table_exists(None::<&str>, positions::TABLE)?)
    }

    fn create(&self, transaction: &Transaction<'_>) -> Result<()> {
        let set_mark = |table: &str, columns: &str, condition: &str| {
            // A table that was renamed has taken it along.
            let (table, mark) = (quoted(table), quoted(&mark(table)));
            transaction.execute_batch(&format!(
                "DROP INDEX IF EXISTS {mark}; CREATE INDEX {mark} ON {table} ({columns}) {condition}"
            ))
        };
        let (table, rejects, versions) = (quoted(&self.name), self.rejects(), self.versions());
        for (name, columns, index) in
            [(&rejects, Rejects::COLUMNS, Rejects::INDEX), (&versions, Versions::COLUMNS, Versions::INDEX)]
        {
            if !transaction.table_exists(None::<&str>, name.as_str())? {
                transaction.execute(&format!("CREATE TABLE {} ({columns})", quoted(name)), [])?;
                set_mark(name, index, "")?;
            }
            let is_own = Table::is_marked(transaction, name)?
                && transaction.column_exists(None::<&str>, name.as_str(), "offset")?;
            ensure!(
                is_own,
                "the table {name} exists, and its name is needed: rename it, or choose another table with --table"
            );
        }
        positions::create(transaction)?;
        if Table::is_marked(transaction, &self.name)? {
            return Ok(());
        }
        // It is new, and may lack any row.
        transaction
            .execute(&format!("CREATE TABLE IF NOT EXISTS {table} (id TEXT PRIMARY KEY, body TEXT)"), [])?;
        positions::forget_all(transaction, &self.name)?;
        if !transaction.prepare(&format!("SELECT 1 FROM {table}"))?.exists([])? {
            transaction.execute_batch(&format!(
                "DELETE FROM {}; DELETE FROM {}",
                quoted(&rejects),
                quoted(&versions)
            ))?;
        }
        let key = quoted(Columns::read(transaction, self)?.key());
        Ok(set_mark(&self.name, &key, "WHERE 0")?)
    }

    /// Writes the row if it is new or newer, and keeps it as a version.
    fn take(
        &self,
        transaction: &Transaction<'_>,
        columns: &Columns,
        id: String,
        row: &Row<'_>,
        received: &Received,
    ) -> Result<Outcome> {
        if let Err(why) = columns.check(row) {
            return Ok(Outcome::Rejected(Some(id), why));
        }
        let (versions, version) =
            (Versions::new(transaction, &self.versions(), self.by), Version::new(received, row));
        let current = versions.current(&id)?;
        let before = current.as_ref().and_then(|current| Row::parse(current.body.as_bytes()).ok());
        let change = versions.judge(&id, (&version, row), current.as_ref().zip(before.as_ref()))?;
        let is_there = columns.has(transaction, &id)?;
        // The table may have other columns than at the first time.
        let is_read_again = current.as_ref().is_some_and(|current| current.is(&version));
        let written = match (change.replaces(), &before) {
            (true, _) => columns.write(transaction, &id, row, before.as_ref()),
            (false, Some(before)) if !is_there || is_read_again => {
                columns.write(transaction, &id, before, None)
            }
            (false, _) => Ok(()),
        };
        match written {
            Err(error) if is_refusal(&error) => {
                ensure!(
                    !transaction.is_autocommit(),
                    "a trigger has rolled the transaction back at the ID {id} ({error}): with RAISE(ABORT) it would reject only that record"
                );
                return Ok(Outcome::Rejected(Some(id), format!("the table refuses it: {error}")));
            }
            written => written?,
        }
        versions.add(&id, (&version, row), &change)?;
        let change = match change {
            _ if !is_there => Change::New,
            // Another program has written the row.
            Change::New => Change::Replaced(Vec::new()),
            change => change,
        };
        Ok(Outcome::Taken(id, change))
    }
}

/// The name of an index on a table. It is dropped with that, so it tells a new table from one whose rows were deleted.
fn mark(table: &str) -> String {
    format!("netchan_{table}_index")
}

fn integer(offset: Offset) -> i64 {
    i64::try_from(offset.0).unwrap_or(i64::MAX)
}

/// The file that a record was read from, if its sender has said so.
pub(crate) fn file_of(record: &netchan::Record) -> Option<String> {
    record
        .headers()
        .find(|(name, _)| *name == FILE)
        .map(|(_, path)| String::from_utf8_lossy(path).into_owned())
}

/// Returns whether another program has the database locked, so that a later attempt may succeed.
pub(crate) fn is_locked(error: &anyhow::Error) -> bool {
    error.downcast_ref().and_then(rusqlite::Error::sqlite_error_code) == Some(ErrorCode::DatabaseBusy)
}

/// Returns whether the values of a row are at fault.
fn is_refusal(error: &rusqlite::Error) -> bool {
    matches!(error.sqlite_error_code(), Some(ErrorCode::ConstraintViolation | ErrorCode::TypeMismatch))
}

/// A name as an identifier of SQL.
fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
