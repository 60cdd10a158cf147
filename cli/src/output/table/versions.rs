//! The versions of each row, by which a correction is told from a record that is sent again.

use anyhow::Result;
use rusqlite::{Connection, OptionalExtension, params};
use sha2::{Digest, Sha256};

use super::quoted;
use super::row::Row;
use crate::args::By;

/// What a record means for the row of its ID.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Change {
    New,
    /// It has the values that the row has.
    Repeat,
    /// The names of the fields that differ, if they are known.
    Replaced(Vec<String>),
    /// A record of another file has replaced it before. That file, if it is known.
    Superseded(Option<String>),
    /// Its event time is before that of the row.
    Older,
}

impl Change {
    pub(super) fn replaces(&self) -> bool {
        matches!(self, Change::New | Change::Replaced(_))
    }
}

#[derive(Debug)]
pub(super) struct Version {
    pub(super) body: String,
    pub(super) file: Option<String>,
    /// Nanoseconds since 1970.
    pub(super) event_time: i64,
}

impl Version {
    /// It stands for the body in the index.
    fn checksum(&self) -> i32 {
        let digest = Sha256::digest(&self.body);
        i32::from_le_bytes(std::array::from_fn(|at| digest[at]))
    }
}

/// The table of versions. Each ID has one that is current.
pub(super) struct Versions<'a> {
    connection: &'a Connection,
    table: String,
    index: String,
    by: By,
}

impl<'a> Versions<'a> {
    pub(super) fn new(connection: &'a Connection, name: &str, by: By) -> Versions<'a> {
        Versions { connection, table: quoted(name), index: quoted(&format!("netchan_finds_{name}")), by }
    }

    pub(super) fn create(&self) -> Result<()> {
        let Versions { table, index, .. } = self;
        Ok(self.connection.execute_batch(&format!(
            "CREATE TABLE IF NOT EXISTS {table} (id TEXT, body TEXT, is_current INTEGER, file TEXT, event_time INTEGER, checksum INTEGER);
            CREATE INDEX IF NOT EXISTS {index} ON {table} (id, is_current, checksum)"
        ))?)
    }

    pub(super) fn clear(&self) -> Result<()> {
        Ok(self.connection.execute_batch(&format!("DELETE FROM {}", self.table))?)
    }

    pub(super) fn current(&self, id: &str) -> Result<Option<Version>> {
        let query =
            format!("SELECT body, file, event_time FROM {} WHERE id = ?1 AND is_current = 1", self.table);
        let read = |row: &rusqlite::Row<'_>| {
            Ok(Version { body: row.get(0)?, file: row.get(1)?, event_time: row.get(2)? })
        };
        Ok(self.connection.prepare_cached(&query)?.query_row([id], read).optional()?)
    }

    /// Decides what a version means for the `current` one.
    pub(super) fn judge(
        &self,
        id: &str,
        (version, row): (&Version, &Row<'_>),
        current: Option<(&Version, &Row<'_>)>,
    ) -> Result<Change> {
        let Some((current, before)) = current else { return Ok(Change::New) };
        let differences = row.differences(before);
        let time_decides = self.by == By::EventTime && version.event_time != current.event_time;
        Ok(match () {
            () if differences.is_empty() => Change::Repeat,
            () if time_decides && version.event_time < current.event_time => Change::Older,
            // The versions in one file come in their order, however often that is sent.
            () if !time_decides
                && version.file.is_some()
                && version.file != current.file
                && self.has(id, version)? =>
            {
                Change::Superseded(current.file.clone())
            }
            () => Change::Replaced(differences),
        })
    }

    /// Keeps a version, unless it is kept and does not become the current one.
    pub(super) fn add(&self, id: &str, version: &Version, change: &Change) -> Result<()> {
        let Versions { connection, table, .. } = self;
        if matches!(change, Change::Repeat) {
            let update = format!(
                "UPDATE {table} SET event_time = ?2 WHERE id = ?1 AND is_current = 1 AND event_time < ?2"
            );
            connection.prepare_cached(&update)?.execute(params![id, version.event_time])?;
        }
        if change.replaces() {
            let update = format!("UPDATE {table} SET is_current = 0 WHERE id = ?1 AND is_current = 1");
            connection.prepare_cached(&update)?.execute([id])?;
        } else if self.has(id, version)? {
            return Ok(());
        }
        let insert = format!(
            "INSERT INTO {table} (id, body, is_current, file, event_time, checksum) VALUES (?1, ?2, ?3, ?4, ?5, ?6)"
        );
        let values = params![
            id,
            version.body,
            change.replaces(),
            version.file,
            version.event_time,
            version.checksum()
        ];
        connection.prepare_cached(&insert)?.execute(values)?;
        Ok(())
    }

    fn has(&self, id: &str, version: &Version) -> Result<bool> {
        let query = format!(
            "SELECT 1 FROM {} WHERE id = ?1 AND is_current IN (0, 1) AND checksum = ?2 AND body = ?3",
            self.table
        );
        Ok(self.connection.prepare_cached(&query)?.exists(params![id, version.checksum(), version.body])?)
    }
}
