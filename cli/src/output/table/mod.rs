//! The SQLite table of `netchan load`: a row for each ID, written in one transaction with the position after its record.
//!
//! The database is opened for each transaction, and the position in it is checked there. So a database that was restored or deleted,
//! or that another command has loaded further, is never written on from the wrong place.
//!
//! [`row`] reads a record, [`versions`] decides whether it replaces the row of its ID, [`columns`] writes it, and [`positions`] saves how far
//! each channel is.

mod columns;
mod positions;
mod row;
mod versions;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use netchan::{ChannelPositions, Received};
use rusqlite::types::ValueRef;
use rusqlite::{Connection, ErrorCode, OpenFlags, Transaction, TransactionBehavior, params};

use self::columns::Columns;
pub(crate) use self::positions::{Saved, Source};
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
    pub(crate) source: Source,
}

/// What has become of a record.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Empty,
    /// The reason.
    Rejected(String),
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
        let mut loaded = Loaded::default();
        for received in records {
            let payload = row::trimmed(&received.record.payload);
            let outcome = match Row::parse(payload).and_then(|row| Ok((row.id(&self.key)?, row))) {
                _ if payload.is_empty() => Outcome::Empty,
                Err(why) => Outcome::Rejected(why),
                Ok((id, row)) => {
                    loaded.left_out.extend(columns.left_out(&row).map(str::to_owned));
                    self.take(&transaction, &columns, id, &row, received)?
                }
            };
            self.note(&transaction, received, &outcome)?;
            loaded.outcomes.push(outcome);
        }
        self.source.write(&transaction, &self.name, saved, after)?;
        let moved = self.source.read(&transaction, &self.name)?;
        transaction.commit()?;
        *saved = moved;
        Ok(Some(loaded))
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
        Ok(connection)
    }

    /// Begins a transaction in which all tables exist.
    fn prepare<'a>(&self, connection: &'a mut Connection) -> Result<(Transaction<'a>, Columns, Saved)> {
        let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        if !self.is_prepared(&transaction)? {
            self.create(&transaction)?;
        }
        let columns = Columns::read(&transaction, &self.name, &self.key)?;
        let saved = self.source.read(&transaction, &self.name)?;
        Ok((transaction, columns, saved))
    }

    /// The name of an empty index on the table. It is dropped with the table, so it tells a new table from one whose rows were deleted.
    fn mark(&self) -> String {
        format!("netchan_loads_{}", self.name)
    }

    fn is_prepared(&self, connection: &Connection) -> Result<bool> {
        let query = "SELECT count(*) = 4 FROM sqlite_schema WHERE name COLLATE NOCASE IN (?1, ?2, 'netchan_positions')
            OR (name COLLATE NOCASE = ?3 AND tbl_name COLLATE NOCASE = ?4)";
        Ok(connection.query_row(
            query,
            [&self.rejects(), &self.versions(), &self.mark(), &self.name],
            |row| row.get(0),
        )?)
    }

    fn create(&self, transaction: &Transaction<'_>) -> Result<()> {
        let (table, rejects, mark) = (quoted(&self.name), quoted(&self.rejects()), quoted(&self.mark()));
        transaction.execute_batch(&format!(
            "CREATE TABLE IF NOT EXISTS {table} (id TEXT PRIMARY KEY, body TEXT);
            CREATE TABLE IF NOT EXISTS {rejects} (body UNIQUE, reason TEXT, times INTEGER, channel TEXT, \"offset\" INTEGER, file TEXT);"
        ))?;
        let versions = Versions::new(transaction, &self.versions(), self.by);
        versions.create()?;
        positions::create(transaction)?;
        let key = quoted(Columns::read(transaction, &self.name, &self.key)?.key());
        let is_new = format!(
            "SELECT NOT EXISTS (SELECT 1 FROM {table}) AND NOT EXISTS (SELECT 1 FROM pragma_index_list(?1) WHERE name COLLATE NOCASE = ?2)"
        );
        if transaction.query_row(&is_new, [&self.name, &self.mark()], |row| row.get(0))? {
            positions::forget_all(transaction, &self.name)?;
            versions.clear()?;
            transaction.execute(&format!("DELETE FROM {rejects}"), [])?;
        }
        let remark = format!("DROP INDEX IF EXISTS {mark}; CREATE INDEX {mark} ON {table} ({key}) WHERE 0");
        Ok(transaction.execute_batch(&remark)?)
    }

    /// Writes the row if it is new or newer, and keeps it as a version.
    fn take(
        &self,
        transaction: &Transaction<'_>,
        columns: &Columns,
        id: String,
        row: &Row<'_>,
        Received { record, .. }: &Received,
    ) -> Result<Outcome> {
        let versions = Versions::new(transaction, &self.versions(), self.by);
        let version = Version {
            body: row.source().to_owned(),
            file: file_of(record),
            event_time: record.event_time().unwrap_or(record.timestamp).0,
        };
        let current = versions.current(&id)?;
        let before = current.as_ref().and_then(|current| Row::parse(current.body.as_bytes()).ok());
        let change = versions.judge(&id, (&version, row), current.as_ref().zip(before.as_ref()))?;
        let is_there = columns.has(transaction, &id)?;
        let written = match (change.replaces(), &before) {
            (true, _) => columns.write(transaction, &id, row, before.as_ref()),
            (false, Some(before)) if !is_there => columns.write(transaction, &id, before, None),
            (false, _) => Ok(()),
        };
        match written {
            Err(error) if is_refusal(&error) => {
                return Ok(Outcome::Rejected(format!("the table refuses it: {error}")));
            }
            written => written?,
        }
        versions.add(&id, &version, &change)?;
        let change = match change {
            _ if !is_there => Change::New,
            // Another program has written the row, or its column takes two IDs for one.
            Change::New => Change::Replaced(Vec::new()),
            change => change,
        };
        Ok(Outcome::Taken(id, change))
    }

    /// Keeps a rejected record, or removes one that an earlier run has rejected and this one has not.
    fn note(
        &self,
        transaction: &Transaction<'_>,
        Received { channel, record }: &Received,
        outcome: &Outcome,
    ) -> Result<()> {
        let (rejects, payload) = (quoted(&self.rejects()), &*record.payload);
        let is_text = std::str::from_utf8(payload).is_ok_and(|text| !text.contains('\0'));
        let body = if is_text { ValueRef::Text(payload) } else { ValueRef::Blob(payload) };
        let Outcome::Rejected(why) = outcome else {
            transaction.prepare_cached(&format!("DELETE FROM {rejects} WHERE body = ?1"))?.execute([body])?;
            return Ok(());
        };
        // A record that is read again does not count again.
        let insert = format!(
            "INSERT INTO {rejects} (body, reason, times, channel, \"offset\", file) VALUES (?1, ?2, 1, ?3, ?4, ?5)
            ON CONFLICT (body) DO UPDATE SET reason = ?2, times = times + (channel <> ?3 OR \"offset\" < ?4),
                \"offset\" = iif(channel = ?3, max(\"offset\", ?4), ?4), channel = ?3, file = ?5"
        );
        let offset = i64::try_from(record.offset.0).unwrap_or(i64::MAX);
        transaction.prepare_cached(&insert)?.execute(params![
            body,
            why,
            channel.as_str(),
            offset,
            file_of(record)
        ])?;
        Ok(())
    }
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
