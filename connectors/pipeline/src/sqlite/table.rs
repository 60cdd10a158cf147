//! The tables of a load, and its transactions.
//!
//! The database is opened for each transaction, and the position in it is checked there. So a database that was restored or deleted,
//! or that another loader has loaded further, is never written on from the wrong place.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use netchan::{ChannelPositions, LogId, Offset, Position, Received};
use netchan_formats::FieldPath;
use rusqlite::{Connection, OpenFlags, Transaction, TransactionBehavior};

use super::columns::Columns;
use super::deletions::Deletions;
use super::held::Held;
use super::loaded::{Loaded, Outcome};
use super::positions::{Saved, Source};
use super::rejects::Rejects;
use super::rows::Rows;
use super::schema::Schema;
use super::versions::Versions;
use super::{functions, mark, positions, quoted};
use crate::by::By;
use crate::error::{Context, Error, Result};

/// How long one attempt waits for a lock on the database.
const BUSY_TIMEOUT: Duration = Duration::from_secs(1);

/// A table, and how records are loaded into it.
#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) database: PathBuf,
    pub(crate) name: String,
    pub(crate) key: FieldPath,
    pub(crate) by: By,
    pub(crate) has_decimal_comma: bool,
    /// Records that are read again write their rows again.
    pub(crate) rewrites: bool,
    pub(crate) source: Source,
    /// As it was seen last.
    pub(crate) schema: RefCell<Schema>,
}

impl Table {
    /// Returns where to continue. The tables that are missing are created if the loader `is_sure` to need them, or else with the first
    /// position: a mistyped channel is to leave nothing behind.
    ///
    /// # Errors
    /// The database cannot be written or is locked, the table has no unique column for the ID, or was loaded by another field.
    pub(crate) fn begin(&self, is_sure: bool) -> Result<Saved> {
        if !is_sure && !self.database.exists() {
            return Ok(Saved::default());
        }
        let mut connection = self.connect(OpenFlags::SQLITE_OPEN_CREATE)?;
        if self.is_prepared(&connection)? {
            // Before the column of a wrong field is found unfit.
            self.check_key(&connection, &self.source.read(&connection, &self.name)?)?;
        }
        let (transaction, _, mut saved) = self.prepare(&mut connection)?;
        saved.is_emptied = !self.rewrites
            && has_rows(&transaction, &self.versions())?
            && !has_rows(&transaction, &self.name)?;
        self.check_key(&transaction, &saved)?;
        if is_sure {
            transaction.commit()?;
        }
        Ok(saved)
    }

    /// Reads the positions and options of earlier runs. Creates nothing.
    ///
    /// # Errors
    /// The database cannot be read, or is locked.
    pub(crate) fn saved(&self) -> Result<Saved> {
        match self.database.exists().then(|| self.connect(OpenFlags::empty())).transpose()? {
            Some(connection) if connection.table_exists(None::<&str>, positions::TABLE)? => {
                self.source.read(&connection, &self.name)
            }
            _ => Ok(Saved::default()),
        }
    }

    /// Refuses another field than the one that rows of these channels were loaded by: the table would have them twice.
    fn check_key(&self, connection: &Connection, saved: &Saved) -> Result<()> {
        if let Some(key) = saved
            .other_options
            .last()
            .map(|options| positions::key_field(options))
            .filter(|_| !self.rewrites && !self.source.is_known(saved))
            && has_rows(connection, &self.name)?
        {
            return Err(Error::OtherKey { table: self.name.clone(), field: key.to_owned() });
        }
        Ok(())
    }

    /// Forgets the `saved` positions, so that the next run is a first one again.
    ///
    /// # Errors
    /// The database cannot be written, or is locked.
    pub(crate) fn forget(&self, saved: &Saved) -> Result<()> {
        self.source.forget(&self.connect(OpenFlags::empty())?, &self.name, saved)
    }

    /// Deletes some of the saved positions.
    pub(super) fn forget_positions(&self, positions: &ChannelPositions) -> Result<()> {
        let mut connection = self.connect(OpenFlags::empty())?;
        let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        self.source.delete(&transaction, &self.name, positions)?;
        Ok(transaction.commit()?)
    }

    /// Notes that a channel has lost its records from this position on, so that they undo no correction if they are sent again.
    ///
    /// # Errors
    /// The database cannot be written, or is locked.
    pub(crate) fn roll_back(&self, end: Position) -> Result<()> {
        let mut connection = self.connect(OpenFlags::SQLITE_OPEN_CREATE)?;
        let (transaction, ..) = self.prepare(&mut connection)?;
        Versions::new(&transaction, &self.versions(), &self.key, self.by).roll_back(end)?;
        Ok(transaction.commit()?)
    }

    /// Notes a gap in a map, after which the channel has had this `end`.
    ///
    /// # Errors
    /// The database cannot be written, or is locked.
    pub(crate) fn begin_pass(&self, log: LogId, end: Offset) -> Result<()> {
        let mut connection = self.connect(OpenFlags::SQLITE_OPEN_CREATE)?;
        let (transaction, ..) = self.prepare(&mut connection)?;
        Deletions::new(&transaction, &self.versions())?.begin_pass(log, end)?;
        Ok(transaction.commit()?)
    }

    /// Returns whether the database still has the tables, and these positions.
    ///
    /// # Errors
    /// It cannot be read, or is locked.
    pub(crate) fn is_at(&self, saved: &Saved) -> Result<bool> {
        if !self.database.exists() {
            return Ok(false);
        }
        let connection = self.connect(OpenFlags::empty())?;
        if !self.is_prepared(&connection)? {
            return Ok(false);
        }
        // The table may have been altered since the last record.
        self.schema.replace(Schema::read(&connection, &self.name)?);
        Ok(self.source.read(&connection, &self.name)?.is_as(saved))
    }

    /// Writes the records, and moves `saved` to the positions `after` them. It fails unless the database
    /// [is at](Self::is_at) `saved`. Without `held`, the records are those that were held. Returns those that are held then.
    ///
    /// # Errors
    /// It cannot be written, or is locked. Nothing was written then.
    pub(crate) fn load(
        &self,
        records: &[Received],
        saved: &mut Saved,
        after: &ChannelPositions,
        held: Option<&Held>,
    ) -> Result<(Loaded, Held)> {
        let mut connection = self.connect(OpenFlags::SQLITE_OPEN_CREATE)?;
        let (mut refused, mut may_delete) = (BTreeMap::new(), true);
        // Each attempt that a trigger rolls back has one more record refused.
        'attempt: loop {
            let (transaction, columns, found) = self.prepare(&mut connection)?;
            if !found.is_as(saved) {
                return Err(Error::Moved);
            }
            let rows = Rows {
                connection: &transaction,
                key: &self.key,
                rewrites: self.rewrites,
                has_decimal_comma: self.has_decimal_comma,
                refused: &refused,
                schema: &self.schema.borrow(),
                columns,
                versions: Versions::new(&transaction, &self.versions(), &self.key, self.by),
                rejects: Rejects::new(&transaction, &self.rejects(), self.by),
                deletions: Deletions::new(&transaction, &self.versions())?,
            };
            let (mut loaded, mut held) = (Loaded::default(), held.cloned());
            for received in records {
                let outcome = rows.take(
                    received,
                    after.get_on(received.record.holder(), &received.channel),
                    held.as_ref(),
                    &mut loaded,
                )?;
                if let Outcome::Rejected { why, .. } = &outcome
                    && transaction.is_autocommit()
                {
                    refused.insert(loaded.outcomes.len(), why.clone());
                    continue 'attempt;
                }
                held.iter_mut().for_each(|held| held.see(received, &outcome));
                loaded.outcomes.push(outcome);
            }
            let held = held.unwrap_or_default();
            if held.is_empty() {
                rows.remove_overdue(after, may_delete, &mut loaded)?;
                if transaction.is_autocommit() {
                    may_delete = false;
                    continue;
                }
                self.source.write(&transaction, &self.name, saved, after)?;
            }
            let moved = self.source.read(&transaction, &self.name)?;
            transaction.commit()?;
            *saved = moved;
            return Ok((loaded, held));
        }
    }

    fn rejects(&self) -> String {
        Rejects::name(&self.name)
    }

    /// # Errors
    /// The database cannot be read, or is locked.
    pub(crate) fn count_rejects(&self) -> Result<u64> {
        let query = format!("SELECT count(*) FROM {}", quoted(&self.rejects()));
        let count: i64 = self.connect(OpenFlags::empty())?.query_row(&query, [], |row| row.get(0))?;
        Ok(count.unsigned_abs())
    }

    /// The name of the table of versions.
    fn versions(&self) -> String {
        format!("{}_versions", self.name)
    }

    fn connect(&self, flags: OpenFlags) -> Result<Connection> {
        // A relative path could be taken for `:memory:` or a URI.
        let path = std::path::absolute(&self.database).context("the path of the database is invalid")?;
        if let Some(dir) = path.parent().filter(|dir| !dir.exists()) {
            return Err(Error::Unusable(format!("the directory {} does not exist", dir.display())));
        }
        let connection = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_WRITE | flags)?;
        connection.busy_timeout(BUSY_TIMEOUT)?;
        // As in SQLite's own shell: an order may come before its customer.
        connection.pragma_update(None, "foreign_keys", false)?;
        // On macOS, a commit would otherwise stay in the drive's cache.
        connection.pragma_update(None, "fullfsync", true)?;
        functions::register(&connection)?;
        Ok(connection)
    }

    /// Begins a transaction in which all tables exist.
    fn prepare<'a>(&self, connection: &'a mut Connection) -> Result<(Transaction<'a>, Columns, Saved)> {
        let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        if !self.is_prepared(&transaction)? {
            self.create(&transaction)?;
        }
        self.schema.replace(Schema::read(&transaction, &self.name)?);
        Versions::upgrade(&transaction, &self.versions())?;
        Deletions::add_columns(&transaction, &self.versions())?;
        Rejects::upgrade(&transaction, &self.rejects())?;
        let columns = Columns::read(&transaction, &self.name, &self.key, self.has_decimal_comma)?;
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
        let (rejects, versions) = (self.rejects(), self.versions());
        positions::create(transaction)?;
        for (name, columns, index) in
            [(&rejects, Rejects::COLUMNS, Rejects::INDEX), (&versions, Versions::COLUMNS, Versions::INDEX)]
        {
            if !transaction.table_exists(None::<&str>, name.as_str())? {
                transaction.execute(&format!("CREATE TABLE {} ({columns})", quoted(name)), [])?;
                set_mark(name, index, "")?;
            }
            let is_own = Table::is_marked(transaction, name)?
                && transaction.column_exists(None::<&str>, name.as_str(), "offset")?;
            if !is_own {
                return Err(Error::UnfitTable(format!(
                    "the table {name} exists, and its name is needed: rename it"
                )));
            }
        }
        if Table::is_marked(transaction, &self.name)? {
            return Ok(());
        }
        // It is new, and may lack any row.
        if !transaction.table_exists(None::<&str>, self.name.as_str())? {
            self.schema.borrow().create(transaction, &self.name)?;
        }
        positions::forget_all(transaction, &self.name)?;
        transaction.execute_batch(&format!(
            "DELETE FROM {}; DELETE FROM {}",
            quoted(&rejects),
            quoted(&versions)
        ))?;
        let key = quoted(Columns::read(transaction, &self.name, &self.key, self.has_decimal_comma)?.key());
        Ok(set_mark(&self.name, &key, "WHERE 0")?)
    }
}

fn has_rows(connection: &Connection, table: &str) -> rusqlite::Result<bool> {
    connection.prepare(&format!("SELECT 1 FROM {}", quoted(table)))?.exists([])
}
