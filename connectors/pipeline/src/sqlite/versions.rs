//! The versions of each row, by which a correction is told from a record that is sent or read again.

use netchan::{Position, Received};
use netchan_formats::encoding::after_nuls;
use netchan_formats::{FieldPath, own_time};
use rusqlite::{Connection, OptionalExtension, params};
use sha2::{Digest, Sha256};

use super::loaded::Change;
use super::row::{Row, is_same_name, trimmed};
use super::{file_of, integer, may_repeat, quoted};
use crate::by::By;
use crate::error::Result;

/// Earlier versions of an ID that are searched for one that a new one resembles.
const MAX_COMPARED: usize = 64;

/// Nanoseconds in which a file is sent again to a new channel. If one of its earlier versions comes later, that is meant.
const REPLAY_TIME: i64 = 60_000_000_000;

/// A record with an ID. Times are nanoseconds since 1970.
#[derive(Debug)]
pub(super) struct Version {
    pub(super) body: String,
    /// The key of its record. It is not read back.
    key: Option<Vec<u8>>,
    /// The file, if the sender has named it.
    file: Option<String>,
    /// That was sent in place of an earlier version, so that the record may be an old one. It is not stored.
    may_repeat: bool,
    /// It is not stored.
    channel: String,
    /// Channels of different nodes may have one name.
    log: String,
    offset: i64,
    time: i64,
    event_time: Option<i64>,
}

impl Version {
    /// `position` is one in the record's channel.
    pub(super) fn new(
        Received { channel, record }: &Received,
        position: Option<Position>,
        row: &Row<'_>,
    ) -> Version {
        Version {
            body: row.source().to_owned(),
            key: record.key().map(|key| key.to_vec()),
            file: file_of(record),
            may_repeat: may_repeat(record),
            channel: channel.to_string(),
            log: position.map(|position| position.log.to_string()).unwrap_or_default(),
            offset: integer(record.offset),
            // A record that the cleaning has moved must not undo a later correction.
            time: record.first_timestamp().0,
            event_time: own_time(record).map(|time| time.0),
        }
    }

    /// The same, known to be meant.
    pub(super) fn released(self) -> Version {
        Version { may_repeat: false, ..self }
    }

    /// Returns whether both are of one record.
    pub(super) fn is(&self, other: &Version) -> bool {
        (&self.log, self.offset, self.time) == (&other.log, other.offset, other.time)
    }

    /// Times alone would not do after a clock was set back, nor offsets after a channel was restored.
    fn was_sent_before(&self, other: &Version) -> bool {
        self.time < other.time && (self.log != other.log || self.offset < other.offset)
    }
}

/// A version, and its fields.
pub(super) type Parsed<'a> = (&'a Version, &'a Row<'a>);

/// The table of versions, in the order in which they came. Each ID has one that is current, with the place and the times of its last repeat.
pub(super) struct Versions<'a> {
    connection: &'a Connection,
    table: String,
    key: &'a FieldPath,
    by: By,
}

impl<'a> Versions<'a> {
    pub(super) const COLUMNS: &'static str = "id TEXT, body TEXT, is_current INTEGER, file TEXT, log TEXT, \"offset\" INTEGER, \
                                              time INTEGER, event_time INTEGER, checksum INTEGER";
    pub(super) const INDEX: &'static str = "id, is_current, checksum";

    pub(super) fn new(connection: &'a Connection, name: &str, key: &'a FieldPath, by: By) -> Versions<'a> {
        Versions { connection, table: quoted(name), key, by }
    }

    pub(super) fn current(&self, id: &str) -> Result<Option<Version>> {
        let query = format!(
            "SELECT body, file, log, \"offset\", time, event_time FROM {} WHERE id = ?1 AND is_current = 1",
            self.table
        );
        let read = |row: &rusqlite::Row<'_>| {
            let (body, file, log, offset, time, event_time) = row.try_into()?;
            Ok(Version {
                body,
                key: None,
                file,
                may_repeat: false,
                channel: String::new(),
                log,
                offset,
                time,
                event_time,
            })
        };
        Ok(self.connection.prepare_cached(&query)?.query_row([id], read).optional()?)
    }

    /// Decides what a version means for the `current` one.
    pub(super) fn judge(&self, id: &str, new: Parsed<'_>, current: Option<Parsed<'_>>) -> Result<Change> {
        let ((version, row), Some((current, before))) = (new, current) else { return Ok(Change::New) };
        let differences = row.differences(before, self.key);
        if differences.is_empty() {
            return Ok(Change::Repeat);
        }
        let (by, is_older) = match version.event_time.zip(current.event_time) {
            Some((new, old)) if self.by == By::EventTime && new != old => (By::EventTime, new < old),
            _ => (By::Time, version.was_sent_before(current)),
        };
        if is_older {
            // An earlier version that is sent anew may be meant to undo the current one.
            let is_meant = !version.may_repeat && current.was_sent_before(version);
            return Ok(if !is_meant && self.has(id, new)? { Change::Repeat } else { Change::Older(by) });
        }
        if self.by == By::EventTime
            && version.event_time.is_none()
            && current.event_time.is_some()
            && self.has(id, new)?
        {
            // Only its sending is new.
            return Ok(Change::UntimedRepeat);
        }
        // A file that the current version is from has the last word.
        let may_be_old = version.file != current.file
            && (version.may_repeat || self.is_replayed(id, new)? || self.was_compressed(id, version)?);
        if by == By::Time
            && may_be_old
            && (self.has(id, new)? || !row.agrees_with(before) && self.has_like(id, row)?)
        {
            return Ok(Change::Superseded);
        }
        if by == By::Time
            && version.file != current.file
            && let Some(fields) = self.undone(id, new, before)?
        {
            return Ok(Change::Reverted(fields));
        }
        if by == By::Time
            && version.may_repeat
            && version.file != current.file
            && self.was_rejected_in(id, version)?
        {
            return Ok(Change::Reverted(differences));
        }
        let is_untimed = self.by == By::EventTime && version.event_time.and(current.event_time).is_none();
        let replaced = if is_untimed { Change::Untimed } else { Change::Replaced };
        Ok(replaced(
            differences
                .into_iter()
                .map(|name| if row.field(&name).is_none() { name + " (no longer there)" } else { name })
                .collect(),
        ))
    }

    /// Returns whether a version is an earlier one of the file that the current one is from, and that file is being sent again.
    pub(super) fn may_be_passing(&self, id: &str, new: Parsed<'_>, current: &Version) -> Result<bool> {
        Ok(new.0.may_repeat && new.0.file == current.file && self.has(id, new)?)
    }

    /// Keeps a version that becomes the current one, or that has not come before.
    pub(super) fn add(
        &self,
        id: &str,
        new: Parsed<'_>,
        current: Option<Parsed<'_>>,
        change: &Change,
    ) -> Result<()> {
        let (Versions { connection, table, .. }, (version, row)) = (self, new);
        let Version { body, file, may_repeat, log, offset, time, event_time, .. } = version;
        let other_key = version.key.as_deref().filter(|key| *key != id.as_bytes());
        // Without one, an older version could replace it.
        let event_time = event_time.or(current.and_then(|(current, _)| current.event_time));
        let is_known = !change.replaces() && self.has(id, new)?;
        if change.replaces() {
            let update = format!("UPDATE {table} SET is_current = 0 WHERE id = ?1 AND is_current = 1");
            connection.prepare_cached(&update)?.execute([id])?;
        } else if let Some((current, before)) = current
            && !may_repeat
            && row.differences(before, self.key).is_empty()
        {
            // The values still hold, which a file that is only sent again does not say.
            let last = if version.was_sent_before(current) { current } else { version };
            let update = format!(
                "UPDATE {table} SET (log, \"offset\", time, event_time) = (?2, ?3, ?4, coalesce(max(event_time, ?5), event_time, ?5)),
                key = iif(?2 = ?6 AND ?4 >= time, ?7, key) WHERE id = ?1 AND is_current = 1"
            );
            connection.prepare_cached(&update)?.execute(params![
                id,
                last.log,
                last.offset,
                last.time,
                event_time,
                log,
                other_key
            ])?;
        }
        if *change == Change::Superseded {
            // Without an offset, it says when a replay came that its sender has not marked.
            let update = format!(
                "UPDATE {table} SET (log, \"offset\", time) = (?4, ?6, ?5) WHERE id = ?1 AND is_current = 0 AND checksum = ?2 AND file = ?3 AND log != ?4"
            );
            let values = params![id, row.checksum(), file, log, time, may_repeat.then_some(offset)];
            connection.prepare_cached(&update)?.execute(values)?;
        }
        if *may_repeat && !change.replaces() {
            // The file has the current version, so that it is no correction from elsewhere, unless it has changed the row back.
            let update = format!(
                "UPDATE {table} SET file = ?2 WHERE id = ?1 AND is_current = 1 AND checksum = ?3
                AND NOT EXISTS (SELECT 1 FROM {table} WHERE id = ?1 AND is_current = 0 AND checksum = ?3)"
            );
            connection.prepare_cached(&update)?.execute(params![id, file, row.checksum()])?;
        }
        if !is_known {
            let insert = format!(
                "INSERT INTO {table} (id, body, is_current, file, log, \"offset\", time, event_time, checksum, key) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)"
            );
            let values = params![
                id,
                body,
                change.replaces(),
                file,
                log,
                offset,
                time,
                event_time,
                row.checksum(),
                other_key
            ];
            connection.prepare_cached(&insert)?.execute(values)?;
        }
        Ok(())
    }

    /// Keeps a rejected record that was corrected, so that it is known if it is sent again. Of a line that is no JSON object, only a checksum
    /// is kept: queries expect JSON in `body`.
    pub(super) fn add_rejected(&self, id: &str, payload: &[u8], file: Option<&str>) -> Result<()> {
        let insert = format!(
            "INSERT INTO {} (id, body, is_current, checksum, file) VALUES (?, ?, 0, ?, ?)",
            self.table
        );
        let (body, checksum) = kept_of(payload);
        self.connection.prepare_cached(&insert)?.execute(params![id, body, checksum, file])?;
        Ok(())
    }

    /// Returns whether a record was rejected before, and has been corrected since.
    pub(super) fn was_corrected(&self, id: &str, payload: &[u8]) -> Result<bool> {
        let query = format!(
            "SELECT 1 FROM {} WHERE id = ?1 AND is_current = 0 AND checksum = ?2 AND body IS ?3 AND log IS NULL",
            self.table
        );
        let (body, checksum) = kept_of(payload);
        Ok(self.connection.prepare_cached(&query)?.exists(params![id, checksum, body])?)
    }

    /// Returns whether the current version has corrected a rejected line of the file of a new one.
    fn was_rejected_in(&self, id: &str, version: &Version) -> Result<bool> {
        let query = format!(
            "SELECT 1 FROM {0} WHERE id = ?1 AND file = ?2 AND log IS NULL AND rowid > (SELECT rowid FROM {0} WHERE id = ?1 AND is_current = 1)",
            self.table
        );
        Ok(self.connection.prepare_cached(&query)?.exists(params![id, version.file])?)
    }

    /// Notes that the channel has lost the records from a position on. They count as those of a channel that was deleted.
    pub(super) fn roll_back(&self, end: Position) -> Result<()> {
        let update =
            format!("UPDATE {} SET log = log || ' lost' WHERE log = ?1 AND \"offset\" >= ?2", self.table);
        self.connection.execute(&update, params![end.log.to_string(), integer(end.offset)])?;
        Ok(())
    }

    /// Gives a table of an earlier release the columns of this one.
    pub(super) fn upgrade(connection: &Connection, name: &str) -> Result<()> {
        if connection.column_exists(None::<&str>, name, "resent_from")? {
            connection.execute(&format!("ALTER TABLE {} RENAME resent_from TO file", quoted(name)), [])?;
        }
        Ok(())
    }

    /// Returns whether the version has come from the same file before the channel was created again or rolled back. A sender that has lost its data
    /// directory cannot know that it repeats itself.
    fn is_replayed(&self, id: &str, (version, row): Parsed<'_>) -> Result<bool> {
        // A log that another channel has a position in is not lost.
        let query = format!(
            "SELECT 1 FROM {} WHERE id = ?1 AND is_current = 0 AND checksum = ?2 AND file = ?3 AND iif(log = ?4, \"offset\" IS NULL AND ?5 - time < {REPLAY_TIME},
            NOT EXISTS (SELECT 1 FROM netchan_positions WHERE channel != ?6 AND instr(position, log)))",
            self.table
        );
        let Version { file, log, time, channel, .. } = version;
        Ok(self.connection.prepare_cached(&query)?.exists(params![
            id,
            row.checksum(),
            file,
            log,
            time,
            channel
        ])?)
    }

    /// Returns whether a version is of a file that has had its ID before gzip gave it this name.
    fn was_compressed(&self, id: &str, version: &Version) -> Result<bool> {
        let Some(name) = version.file.as_deref().and_then(|file| file.strip_suffix(".gz")) else {
            return Ok(false);
        };
        Ok(self.earlier(id)?.iter().any(|(_, file)| file.as_deref() == Some(name)))
    }

    /// The fields that the current version has corrected, if a new one has them all as an earlier one did. An unchanged row that is appended
    /// to its own file is meant.
    fn undone(&self, id: &str, (version, row): Parsed<'_>, current: &Row<'_>) -> Result<Option<Vec<String>>> {
        Ok(self.earlier(id)?.iter().find_map(|(body, file)| {
            let earlier = Row::parse(body.as_bytes()).ok()?;
            let (changed, mut corrected) =
                (row.differences(&earlier, self.key), earlier.differences(current, self.key));
            // A correction may be written with fewer fields.
            corrected
                .retain(|name| changed.is_empty() || current.field(name).and(earlier.field(name)).is_some());
            let is_meant = changed.is_empty() && *file == version.file;
            let is_changed = |name: &String| changed.iter().any(|other| is_same_name(name, other));
            let as_in_row = |name: String| {
                row.names().find(|own| is_same_name(own, &name)).map_or(name.clone(), str::to_owned)
            };
            (file.is_some() && !is_meant && !corrected.is_empty() && !corrected.iter().any(is_changed))
                .then(|| corrected.into_iter().map(as_in_row).collect())
        }))
    }

    /// Returns whether `row` is an earlier version under another header, or with its numbers written in another way.
    fn has_like(&self, id: &str, row: &Row<'_>) -> Result<bool> {
        Ok(self
            .earlier(id)?
            .iter()
            .any(|(body, _)| Row::parse(body.as_bytes()).is_ok_and(|earlier| earlier.agrees_with(row))))
    }

    /// The body and the file of versions that are not the current one.
    fn earlier(&self, id: &str) -> Result<Vec<(String, Option<String>)>> {
        let query = format!(
            "SELECT body, file FROM {} WHERE id = ?1 AND is_current = 0 AND body NOT NULL LIMIT {MAX_COMPARED}",
            self.table
        );
        let mut statement = self.connection.prepare_cached(&query)?;
        Ok(statement.query_map([id], |found| found.try_into())?.collect::<Result<_, _>>()?)
    }

    /// Returns whether a version has these values.
    fn has(&self, id: &str, (version, row): Parsed<'_>) -> Result<bool> {
        let query = format!(
            "SELECT body FROM {} WHERE id = ?1 AND is_current IN (0, 1) AND checksum = ?2 AND body NOT NULL",
            self.table
        );
        let mut statement = self.connection.prepare_cached(&query)?;
        for body in statement.query_map(params![id, row.checksum()], |found| found.get::<_, String>(0))? {
            let body = body?;
            if body == version.body
                || Row::parse(body.as_bytes())
                    .is_ok_and(|earlier| earlier.differences(row, self.key).is_empty())
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// The body and the checksum of the version for a rejected record.
fn kept_of(payload: &[u8]) -> (Option<&str>, i64) {
    let line = trimmed(after_nuls(payload));
    let of_line = |_| {
        let digest = Sha256::digest(line);
        (None, i64::from_le_bytes(std::array::from_fn(|at| digest[at])))
    };
    Row::parse(line).map_or_else(of_line, |row| (Some(row.source()), row.checksum().into()))
}
