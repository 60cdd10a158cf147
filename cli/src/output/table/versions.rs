//! The versions of each row, by which a correction is told from a record that is sent or read again.

use anyhow::Result;
use netchan::{ChannelName, Received};
use rusqlite::{Connection, OptionalExtension, params};

use super::row::Row;
use super::{file_of, integer, quoted};
use crate::args::By;

/// What a record means for the row of its ID.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Change {
    New,
    /// The row has its values, or had them when it was read before.
    Repeat,
    /// The names of the fields that differ, if they are known.
    Replaced(Vec<String>),
    /// Its file is sent again, and a record of another one has replaced it. That file, if it is known.
    Superseded(Option<String>),
    /// The row has a later time of this kind.
    Older(By),
}

impl Change {
    pub(super) fn replaces(&self) -> bool {
        matches!(self, Change::New | Change::Replaced(_))
    }
}

/// A record with an ID. Times are nanoseconds since 1970.
#[derive(Debug)]
pub(super) struct Version {
    pub(super) body: String,
    file: Option<String>,
    channel: String,
    offset: i64,
    time: i64,
    event_time: i64,
    /// Its channel has lost it, and it has not come again.
    is_awaited: bool,
}

impl Version {
    pub(super) fn new(Received { channel, record }: &Received, row: &Row<'_>) -> Version {
        Version {
            body: row.source().to_owned(),
            file: file_of(record),
            channel: channel.to_string(),
            offset: integer(record.offset),
            time: record.timestamp.0,
            event_time: record.event_time().unwrap_or(record.timestamp).0,
            is_awaited: false,
        }
    }

    /// Returns whether both are of one record.
    pub(super) fn is(&self, other: &Version) -> bool {
        (&self.channel, self.offset, self.time) == (&other.channel, other.offset, other.time)
    }

    /// Times alone would not do after a clock was set back, nor offsets after a channel was restored.
    fn was_sent_before(&self, other: &Version) -> bool {
        self.time < other.time && (self.channel != other.channel || self.offset < other.offset)
    }
}

/// The table of versions. Each ID has one that is current.
pub(super) struct Versions<'a> {
    connection: &'a Connection,
    table: String,
    by: By,
}

impl<'a> Versions<'a> {
    pub(super) const COLUMNS: &'static str = "id TEXT, body TEXT, is_current INTEGER, file TEXT, channel TEXT, \"offset\" INTEGER, \
                                              time INTEGER, event_time INTEGER, checksum INTEGER, is_awaited INTEGER DEFAULT 0";
    pub(super) const INDEX: &'static str = "id, is_current, checksum";

    pub(super) fn new(connection: &'a Connection, name: &str, by: By) -> Versions<'a> {
        Versions { connection, table: quoted(name), by }
    }

    pub(super) fn current(&self, id: &str) -> Result<Option<Version>> {
        let query = format!(
            "SELECT body, file, channel, \"offset\", time, event_time, is_awaited FROM {} WHERE id = ?1 AND is_current = 1",
            self.table
        );
        let read = |row: &rusqlite::Row<'_>| {
            let (body, file, channel, offset, time, event_time, is_awaited) = row.try_into()?;
            Ok(Version { body, file, channel, offset, time, event_time, is_awaited })
        };
        Ok(self.connection.prepare_cached(&query)?.query_row([id], read).optional()?)
    }

    /// The channel no longer has its records from `offset` on, so that their sender may send them again, in any order.
    pub(super) fn await_again(&self, channel: &ChannelName, offset: i64) -> Result<()> {
        let update =
            format!("UPDATE {} SET is_awaited = 1 WHERE channel = ?1 AND \"offset\" >= ?2", self.table);
        self.connection.execute(&update, params![channel.as_str(), offset])?;
        Ok(())
    }

    /// Returns whether `row` is a version that comes again because its channel has lost it. Until the current one is back, any known one does.
    fn comes_again(&self, id: &str, (version, row): (&Version, &Row<'_>), current: &Version) -> Result<bool> {
        let Some(found) = self.find(id, row, "is_awaited", None)? else {
            return Ok(current.is_awaited && self.has(id, row, None)?);
        };
        let update = format!(
            "UPDATE {} SET is_awaited = 0, channel = ?2, \"offset\" = ?3, time = ?4 WHERE rowid = ?1",
            self.table
        );
        self.connection.prepare_cached(&update)?.execute(params![
            found,
            version.channel,
            version.offset,
            version.time
        ])?;
        Ok(true)
    }

    /// Decides what a version means for the `current` one.
    pub(super) fn judge(
        &self,
        id: &str,
        (version, row): (&Version, &Row<'_>),
        current: Option<(&Version, &Row<'_>)>,
    ) -> Result<Change> {
        let Some((current, before)) = current else { return Ok(Change::New) };
        if self.comes_again(id, (version, row), current)? {
            return Ok(Change::Repeat);
        }
        let differences = row.differences(before);
        let (by, is_older) = match self.by {
            By::EventTime if version.event_time != current.event_time => {
                (By::EventTime, version.event_time < current.event_time)
            }
            _ => (By::Time, version.was_sent_before(current)),
        };
        // The versions in one file come in their order, however often that is sent.
        let may_be_stale = by == By::Time && version.file.is_some() && version.file != current.file;
        Ok(match (differences.is_empty(), is_older) {
            (true, _) => Change::Repeat,
            (false, true) if self.has(id, row, None)? => Change::Repeat,
            (false, true) => Change::Older(by),
            (false, false) if may_be_stale && self.has(id, row, version.file.as_deref())? => {
                Change::Superseded(current.file.clone())
            }
            (false, false) => Change::Replaced(differences),
        })
    }

    /// Keeps a version that becomes the current one, or that its file has not had before.
    pub(super) fn add(&self, id: &str, (version, row): (&Version, &Row<'_>), change: &Change) -> Result<()> {
        let Versions { connection, table, .. } = self;
        // The values still hold at a later event time.
        if *change == Change::Repeat && self.by == By::EventTime {
            let update = format!(
                "UPDATE {table} SET event_time = ?2 WHERE id = ?1 AND is_current = 1 AND event_time < ?2"
            );
            connection.prepare_cached(&update)?.execute(params![id, version.event_time])?;
        }
        if change.replaces() {
            let update = format!("UPDATE {table} SET is_current = 0 WHERE id = ?1 AND is_current = 1");
            connection.prepare_cached(&update)?.execute([id])?;
        } else if self.has(id, row, version.file.as_deref())? {
            return Ok(());
        }
        let Version { body, file, channel, offset, time, event_time, .. } = version;
        let insert = format!(
            "INSERT INTO {table} (id, body, is_current, file, channel, \"offset\", time, event_time, checksum) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)"
        );
        let values =
            params![id, body, change.replaces(), file, channel, offset, time, event_time, row.checksum()];
        connection.prepare_cached(&insert)?.execute(values)?;
        Ok(())
    }

    /// Returns whether a version has the values of `row`, and is from `file` if that is given.
    fn has(&self, id: &str, row: &Row<'_>, file: Option<&str>) -> Result<bool> {
        Ok(self.find(id, row, "1", file)?.is_some())
    }

    /// The first such version that meets a `condition` in SQL.
    fn find(&self, id: &str, row: &Row<'_>, condition: &str, file: Option<&str>) -> Result<Option<i64>> {
        let query = format!(
            "SELECT rowid, body FROM {} WHERE id = ?1 AND is_current IN (0, 1) AND checksum = ?2 AND (?3 IS NULL OR file = ?3) AND {condition}",
            self.table
        );
        let mut statement = self.connection.prepare_cached(&query)?;
        for found in statement
            .query_map(params![id, row.checksum(), file], |found| <(i64, String)>::try_from(found))?
        {
            let (rowid, body) = found?;
            if Row::parse(body.as_bytes()).is_ok_and(|earlier| earlier.differences(row).is_empty()) {
                return Ok(Some(rowid));
            }
        }
        Ok(None)
    }
}
