//! Removes the rows of deleted keys.
//!
//! A deletion names a key, which need not be the ID of a row. So a version has its record's key in the column `key`, if the two differ.
//!
//! The cleaning of a map may remove a deletion before it is loaded. At that gap, the current versions of the log get the channel's end in
//! the column `due`. Every key that still has a value comes again before that end, and clears it. The other rows are removed there.

use netchan::{ChannelPositions, LogId, Offset, Position, Record};
use rusqlite::{Connection, params};

use super::{integer, quoted};
use crate::error::Result;

/// The table of versions, as far as deletions need it.
pub(super) struct Deletions<'a> {
    connection: &'a Connection,
    table: String,
    /// Some rows are due, so that each record has to clear its own.
    has_due: bool,
}

impl<'a> Deletions<'a> {
    pub(super) fn new(connection: &'a Connection, versions: &str) -> Result<Deletions<'a>> {
        let table = quoted(versions);
        let has_due = connection.prepare(&format!("SELECT 1 FROM {table} WHERE due NOT NULL"))?.exists([])?;
        Ok(Deletions { connection, table, has_due })
    }

    /// Adds the two columns to a table of versions that lacks them. Most rows have neither, and cost the indexes nothing.
    pub(super) fn add_columns(connection: &Connection, versions: &str) -> Result<()> {
        for (column, kind) in [("key", "BLOB"), ("due", "INTEGER")] {
            if !connection.column_exists(None::<&str>, versions, column)? {
                let index = quoted(&format!("netchan_{versions}_{column}"));
                let table = quoted(versions);
                // A table that was renamed has taken the index along.
                connection.execute_batch(&format!(
                    "ALTER TABLE {table} ADD {column} {kind}; DROP INDEX IF EXISTS {index};
                    CREATE INDEX {index} ON {table} ({column}) WHERE {column} NOT NULL"
                ))?;
            }
        }
        Ok(())
    }

    /// Returns the IDs whose current version is a value of the key from before this deletion in `log`.
    pub(super) fn deleted_by(&self, deletion: &Record, log: LogId) -> Result<Vec<String>> {
        let query = format!(
            "SELECT id FROM {0} WHERE key = ?1 AND is_current = 1 AND log = ?3 AND \"offset\" < ?4
            UNION SELECT id FROM {0} WHERE id = ?2 AND is_current = 1 AND key IS NULL AND iif(log = ?3, \"offset\" < ?4, time <= ?5)",
            self.table
        );
        let key = deletion.key().map_or(&[][..], |key| key);
        let text = std::str::from_utf8(key).ok();
        self.ids(&query, params![key, text, log.to_string(), integer(deletion.offset), deletion.timestamp.0])
    }

    /// Notes a gap in a map, after which the channel has had this `end`.
    pub(super) fn begin_pass(&self, log: LogId, end: Offset) -> Result<()> {
        let update = format!("UPDATE {} SET due = ?2 WHERE log = ?1 AND is_current = 1", self.table);
        self.connection.execute(&update, params![log.to_string(), integer(end)])?;
        Ok(())
    }

    /// Notes that a record of this ID has come.
    pub(super) fn keep(&self, id: &str) -> Result<()> {
        if self.has_due {
            let update = format!("UPDATE {} SET due = NULL WHERE id = ?1 AND due NOT NULL", self.table);
            self.connection.prepare_cached(&update)?.execute([id])?;
        }
        Ok(())
    }

    /// Returns the IDs that have not come again in a pass that ends at or before these positions.
    pub(super) fn overdue(&self, positions: &ChannelPositions) -> Result<Vec<String>> {
        let query = format!("SELECT id FROM {} WHERE due <= ?2 AND log = ?1 AND is_current = 1", self.table);
        let mut ids = Vec::new();
        for (_, Position { log, offset, .. }) in positions.iter().filter(|_| self.has_due) {
            ids.extend(self.ids(&query, params![log.to_string(), integer(*offset)])?);
        }
        Ok(ids)
    }

    /// Forgets all versions of an ID, so that the same values make a new row.
    pub(super) fn forget(&self, id: &str) -> Result<()> {
        self.connection
            .prepare_cached(&format!("DELETE FROM {} WHERE id = ?1", self.table))?
            .execute([id])?;
        Ok(())
    }

    fn ids(&self, query: &str, values: impl rusqlite::Params) -> Result<Vec<String>> {
        let mut statement = self.connection.prepare_cached(query)?;
        Ok(statement.query_map(values, |row| row.get(0))?.collect::<Result<_, _>>()?)
    }
}
