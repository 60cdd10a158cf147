//! The table of the records that cannot be rows, and of the lines that a sender has lost.

use netchan::{Offset, Received};
use netchan_formats::encoding::after_nuls;
use netchan_formats::{Loss, own_time};
use rusqlite::types::ValueRef;
use rusqlite::{Connection, params};

use super::{file_of, integer, quoted};
use crate::by::By;
use crate::error::Result;

/// Equal records of a channel share a row, with the offset and the file of the last one.
pub(super) struct Rejects<'a> {
    connection: &'a Connection,
    table: String,
    by: By,
}

impl<'a> Rejects<'a> {
    pub(super) const COLUMNS: &'static str = "body, reason TEXT, id TEXT, times INTEGER, file TEXT, channel TEXT, \"offset\" INTEGER, event_time INTEGER, UNIQUE (body, channel)";
    pub(super) const INDEX: &'static str = "id";

    /// The name of the one that belongs to `table`.
    pub(super) fn name(table: &str) -> String {
        format!("{table}_rejects")
    }

    pub(super) fn new(connection: &'a Connection, name: &str, by: By) -> Rejects<'a> {
        Rejects { connection, table: quoted(name), by }
    }

    /// Gives a table of an earlier release the columns of this one.
    pub(super) fn upgrade(connection: &Connection, name: &str) -> Result<()> {
        if !connection.column_exists(None::<&str>, name, "event_time")? {
            connection.execute(&format!("ALTER TABLE {} ADD event_time INTEGER", quoted(name)), [])?;
        }
        Ok(())
    }

    /// Keeps a record. One that is read again does not count again.
    pub(super) fn add(
        &self,
        Received { channel, record }: &Received,
        id: Option<&str>,
        reason: &str,
    ) -> Result<()> {
        let insert = format!(
            "INSERT INTO {} (body, reason, times, file, channel, \"offset\", id, event_time) VALUES (?1, ?2, 1, ?3, ?4, ?5, ?6, ?7) ON CONFLICT (body, channel)
            DO UPDATE SET reason = ?2, id = ?6, event_time = ?7, times = times + (\"offset\" < ?5), file = ?3, \"offset\" = max(\"offset\", ?5)",
            self.table
        );
        let values = params![
            body(&record.payload),
            reason,
            file_of(record),
            channel.as_str(),
            integer(record.offset),
            id,
            own_time(record).map(|time| time.0)
        ];
        self.connection.prepare_cached(&insert)?.execute(values)?;
        Ok(())
    }

    /// Notes the loss that a record tells of. Only the user can tell when it is repaired.
    pub(super) fn add_loss(&self, Received { channel, record }: &Received, loss: &Loss<'_>) -> Result<()> {
        let insert = format!(
            "INSERT OR IGNORE INTO {} (body, reason, times, file, channel, \"offset\") VALUES (?1, ?2, 1, ?3, ?4, ?5)",
            self.table
        );
        // The times would differ with the zone of the command.
        let body = format!("(lines of {} before offset {})", loss.file(), record.offset);
        let reason = format!(
            "the sender has warned that {}. A file was deleted or changed, or a line was too long: delete this entry when you have added them",
            loss.text()
        );
        let values = params![body, reason, loss.file(), channel.as_str(), integer(record.offset)];
        self.connection.prepare_cached(&insert)?.execute(values)?;
        Ok(())
    }

    /// Removes a record that was rejected before and is not now, the path of its file if that could not be read, and those of an ID that are `corrected` up to an offset, unless these are newer by their event times. Returns the
    /// payloads and the files of these.
    pub(super) fn remove(
        &self,
        Received { channel, record }: &Received,
        corrected: Option<(&str, Offset)>,
    ) -> Result<Vec<(Vec<u8>, Option<String>)>> {
        let delete = format!(
            "DELETE FROM {} WHERE body IN (?1, ?6) AND channel = ?2 OR id = ?3 AND channel = ?2 AND \"offset\" < ?4 AND (event_time > ?5) IS NOT TRUE
            RETURNING iif(id = ?3 AND body != ?1, CAST(body AS BLOB), NULL), file",
            self.table
        );
        let (id, until) = corrected.unzip();
        let mut statement = self.connection.prepare_cached(&delete)?;
        let time = own_time(record).filter(|_| self.by == By::EventTime).map(|time| time.0);
        let values =
            params![body(&record.payload), channel.as_str(), id, until.map(integer), time, file_of(record)];
        let removed =
            statement.query_map(values, |row| Ok((row.get::<_, Option<Vec<u8>>>(0)?, row.get(1)?)))?;
        let removed = removed.collect::<Result<Vec<_>, _>>()?;
        Ok(removed.into_iter().filter_map(|(payload, file)| Some((payload?, file))).collect())
    }

    /// Removes the earlier records of an ID from the file of a record, which is sent again. The last line of an ID counts.
    pub(super) fn remove_of_file(&self, Received { channel, record }: &Received, id: &str) -> Result<()> {
        let delete = format!(
            "DELETE FROM {} WHERE id = ?1 AND channel = ?2 AND file = ?3 AND \"offset\" < ?4",
            self.table
        );
        let values = params![id, channel.as_str(), file_of(record), integer(record.offset)];
        self.connection.prepare_cached(&delete)?.execute(values)?;
        Ok(())
    }
}

fn body(payload: &[u8]) -> ValueRef<'_> {
    // SQLite would show nothing after a NUL byte.
    let payload = Some(after_nuls(payload)).filter(|rest| !rest.is_empty()).unwrap_or(payload);
    let is_text = std::str::from_utf8(payload).is_ok_and(|text| !text.contains('\0'));
    if is_text { ValueRef::Text(payload) } else { ValueRef::Blob(payload) }
}
