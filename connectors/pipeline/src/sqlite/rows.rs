//! Makes a row or a reject of each record, within a transaction.

use std::collections::BTreeMap;

use netchan::{ChannelPositions, LogId, Offset, Position, Received};
use netchan_formats::headers::INVALID;
use netchan_formats::{FieldPath, Loss};
use netchan_proto::batch::known_headers::Effect;
use rusqlite::Connection;

use super::columns::Columns;
use super::deletions::Deletions;
use super::held::Held;
use super::loaded::{Cause, Change, Loaded, Outcome, Reason};
use super::rejects::Rejects;
use super::row::{Row, id_of_damaged, trimmed};
use super::schema::Schema;
use super::upsert::{Failure, is_refusal};
use super::versions::{Version, Versions};
use super::{file_of, header, may_repeat};
use crate::error::Result;

/// The tables that records go into.
pub(super) struct Rows<'a> {
    pub(super) connection: &'a Connection,
    pub(super) key: &'a FieldPath,
    /// Records that are read again write their rows again: these may be deleted, or have new columns.
    pub(super) rewrites: bool,
    pub(super) has_decimal_comma: bool,
    /// The records at which a trigger has rolled an earlier attempt back, by their indexes.
    pub(super) refused: &'a BTreeMap<usize, Reason>,
    pub(super) schema: &'a Schema,
    pub(super) columns: Columns,
    pub(super) versions: Versions<'a>,
    pub(super) rejects: Rejects<'a>,
    pub(super) deletions: Deletions<'a>,
}

impl Rows<'_> {
    /// `position` is one in the record's channel. What is odd about its fields is added to `loaded`. A rejected record may have ended
    /// the transaction.
    ///
    /// # Errors
    /// The transaction has failed.
    pub(super) fn take(
        &self,
        received: &Received,
        position: Option<Position>,
        held: Option<&Held>,
        loaded: &mut Loaded,
    ) -> Result<Outcome> {
        if let Some(loss) = Loss::before(&received.record) {
            self.rejects.add_loss(received, &loss)?;
        }
        let outcome = match received.record.effect() {
            // A version has the first time of its record, so a move is a repeat.
            Effect::Value | Effect::Move(_) => self.put(received, position, held, loaded)?,
            Effect::Deletion => {
                self.delete(received, position.map_or(LogId::NONE, |position| position.log), loaded)?
            }
        };
        if let Outcome::Rejected { id, why, .. } = &outcome
            && !self.connection.is_autocommit()
        {
            self.rejects.add(received, id.as_deref(), &why.text)?;
        }
        if let Outcome::Taken(id, _) | Outcome::Held(id) | Outcome::Rejected { id: Some(id), .. } = &outcome
            && !self.connection.is_autocommit()
        {
            self.deletions.keep(id)?;
        }
        Ok(outcome)
    }

    /// Makes a row of a value, or finds why it is none.
    fn put(
        &self,
        received: &Received,
        position: Option<Position>,
        held: Option<&Held>,
        loaded: &mut Loaded,
    ) -> Result<Outcome> {
        let payload = trimmed(&received.record.payload);
        Ok(match Row::parse(payload).and_then(|row| Ok((row.id(self.key)?, row))) {
            parsed if received.record.headers().get(INVALID).is_some() => {
                let key = received.record.key().map(|key| String::from_utf8_lossy(key).into_owned());
                let id = parsed.ok().map(|(id, _)| id).or(key).or_else(|| id_of_damaged(payload, self.key));
                self.rejected(
                    received,
                    id,
                    Cause::Invalid.since(header(&received.record, INVALID).unwrap_or_default()),
                )?
            }
            _ if payload.is_empty() => Outcome::Empty,
            Err(why) => {
                let is_row = !payload.starts_with(b"{")
                    && !payload.starts_with(b"[")
                    && payload.iter().any(|byte| b",;\t".contains(byte));
                let cause = if is_row && why.contains("not JSON") { Cause::Csv } else { Cause::Invalid };
                self.rejected(received, id_of_damaged(payload, self.key), cause.since(why))?
            }
            Ok((id, row)) => {
                loaded.left_out.extend(self.columns.left_out(&row).map(str::to_owned));
                loaded
                    .unfilled
                    .get_or_insert_with(|| self.columns.to_fill())
                    .retain(|name| row.field(name).is_none());
                let is_new_file = |file: &String| loaded.files.last().is_none_or(|(last, _)| last != file);
                if let Some(file) = file_of(&received.record).filter(is_new_file) {
                    let columns = self
                        .columns
                        .to_fill()
                        .into_iter()
                        .map(|name| (name.clone(), row.field(&name).is_some()));
                    loaded.files.push((file, columns.collect()));
                }
                let version = Version::new(received, position, &row);
                self.write(
                    id,
                    &if held.is_some() { version } else { version.released() },
                    &row,
                    received,
                    held,
                    loaded,
                )?
            }
        })
    }

    /// Removes the rows of a key.
    fn delete(&self, Received { record, .. }: &Received, log: LogId, loaded: &mut Loaded) -> Result<Outcome> {
        for id in self.deletions.deleted_by(record, log)? {
            let why = match self.refused.get(&loaded.outcomes.len()) {
                Some(why) => why.clone(),
                None => match self.columns.delete(self.connection, &id) {
                    Err(error) if is_refusal(&error) => {
                        Cause::Refused.since(format!("the table refuses to delete its row: {error}"))
                    }
                    was_there => {
                        let was_there = was_there?;
                        self.deletions.forget(&id)?;
                        loaded.removed.extend(was_there.then_some(id));
                        continue;
                    }
                },
            };
            return Ok(Outcome::Rejected { id: Some(id), why, has_row: true });
        }
        Ok(Outcome::Deletion)
    }

    /// Removes the rows whose keys were deleted in a gap of a map, if these positions show that. Without `may_delete` they all stay.
    /// A trigger may have ended the transaction afterwards.
    ///
    /// # Errors
    /// The transaction has failed.
    pub(super) fn remove_overdue(
        &self,
        positions: &ChannelPositions,
        may_delete: bool,
        loaded: &mut Loaded,
    ) -> Result<()> {
        for id in self.deletions.overdue(positions)? {
            match may_delete.then(|| self.columns.delete(self.connection, &id)) {
                Some(Err(error)) if !is_refusal(&error) => return Err(error.into()),
                Some(Err(_)) if self.connection.is_autocommit() => break,
                Some(Ok(was_there)) => {
                    self.deletions.forget(&id)?;
                    loaded.removed.extend(was_there.then_some(id));
                }
                Some(Err(_)) | None => {
                    self.deletions.keep(&id)?;
                    loaded.not_removed.push(id);
                }
            }
        }
        Ok(())
    }

    /// The outcome of a record that is no row, but may have an ID.
    fn rejected(
        &self,
        Received { record, .. }: &Received,
        id: Option<String>,
        why: Reason,
    ) -> Result<Outcome> {
        let (id, has_row) = id.map(|id| self.columns.find(self.connection, id)).transpose()?.unzip();
        Ok(match id {
            Some(id) if may_repeat(record) && self.versions.was_corrected(&id, &record.payload)? => {
                Outcome::Taken(id, Change::Repeat)
            }
            id => Outcome::Rejected { id, why, has_row: has_row.unwrap_or(false) },
        })
    }

    /// Writes the row if it is new or newer, and keeps it as a version.
    fn write(
        &self,
        id: String,
        version: &Version,
        row: &Row<'_>,
        received: &Received,
        held: Option<&Held>,
        loaded: &mut Loaded,
    ) -> Result<Outcome> {
        let Rows { connection, columns, versions, rejects, .. } = self;
        if let Err(why) = columns.check_id(&id) {
            return Ok(Outcome::Rejected { id: Some(id), why, has_row: false });
        }
        let (id, is_there) = columns.find(connection, id)?;
        let kept = versions.current(&id)?;
        let before = kept.as_ref().and_then(|current| Row::parse(current.body.as_bytes()).ok());
        let current = kept.as_ref().zip(before.as_ref());
        let change = versions.judge(&id, (version, row), current)?;
        if let Some((current, _)) =
            current.filter(|_| change.replaces() && held.is_some_and(|held| !held.has(&id, received)))
            && versions.may_be_passing(&id, (version, row), current)?
        {
            return Ok(Outcome::Held(id));
        }
        let is_current = change.replaces() || current.is_some_and(|(current, _)| current.is(version));
        let is_rewritten = self.rewrites && (is_current || !is_there);
        let written = match &before {
            _ if change.replaces() => Some((row, before.as_ref())),
            before => before.as_ref().filter(|_| is_rewritten).map(|before| (before, None)),
        };
        let stored = match written {
            Some((row, before)) => self.store(&id, row, before, loaded)?,
            // An earlier run may have taken its 2.500 for 2.5.
            None if self.has_decimal_comma
                && before.as_ref().is_some_and(|now| row.differences(now, self.key).is_empty()) =>
            {
                columns.upsert(connection, &id, row, None).map(|_| false)
            }
            None => Ok(false),
        };
        let has_changed = match stored {
            Ok(has_changed) => has_changed,
            // It may need a value that a held record frees.
            Err(why)
                if why.text.contains("UNIQUE constraint failed")
                    && !connection.is_autocommit()
                    && change.replaces()
                    && held.is_some_and(|held| !held.is_empty()) =>
            {
                return Ok(Outcome::Held(id));
            }
            Err(why) => return Ok(Outcome::Rejected { id: Some(id), why, has_row: is_there }),
        };
        versions.add(&id, (version, row), current, &change)?;
        // Offsets begin anew in a channel that was created again.
        let until = if change.replaces() { Offset(u64::MAX) } else { received.record.offset };
        for (payload, file) in rejects.remove(received, is_current.then_some((&id, until)))? {
            versions.add_rejected(&id, &payload, file.as_deref())?;
        }
        if change == Change::Repeat && may_repeat(&received.record) {
            // A line that was broken may have been edited back.
            rejects.remove_of_file(received, &id)?;
        }
        let change = match change {
            _ if !is_there && (is_rewritten || change.replaces()) => Change::New,
            // Another program has written the row, or added a column.
            Change::New => Change::Replaced(Vec::new()),
            Change::Repeat if !is_there && !may_repeat(&received.record) => Change::Deleted,
            Change::Repeat if has_changed => Change::Rewritten,
            // It differs in a field without a column, or in how a number is written.
            Change::Replaced(_) | Change::Untimed(_) if !has_changed => Change::Repeat,
            change => change,
        };
        Ok(Outcome::Taken(id, change))
    }

    /// Writes a row in place of the version `before` it. Returns whether that has changed it, or why its values cannot be stored.
    fn store(
        &self,
        id: &str,
        row: &Row<'_>,
        before: Option<&Row<'_>>,
        loaded: &mut Loaded,
    ) -> Result<Result<bool, Reason>> {
        let index = loaded.outcomes.len();
        if let Some(why) = self.refused.get(&index) {
            return Ok(Err(why.clone()));
        }
        let (upsert, doubts) = match self.columns.upsert(self.connection, id, row, before) {
            Ok(converted) => converted,
            Err(why) => return Ok(Err(why)),
        };
        match upsert.run(self.schema) {
            Ok(has_changed) => {
                loaded.doubts.extend((!doubts.is_empty()).then_some((index, doubts)));
                Ok(Ok(has_changed))
            }
            Err(Failure::Refused(why)) => {
                Ok(Err(Cause::Refused.since(format!("the table refuses it: {why}"))))
            }
            Err(Failure::Other(error)) => Err(error.into()),
        }
    }
}
