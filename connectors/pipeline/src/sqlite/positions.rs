//! The table `netchan_positions`: how far each channel is loaded into each table. `netchan_deletions` beside it has how far the deleted
//! channels of each node were reported.

use std::collections::BTreeMap;

use netchan::{ChannelName, ChannelPositions, Filter, Holder, Pattern, Position, parse_pattern};
use netchan_formats::FieldPath;
use rusqlite::Connection;

use crate::by::By;
use crate::error::{Error, Result};

pub(super) const TABLE: &str = "netchan_positions";
const PLACES: &str = "netchan_deletions";

// The parts of `Source::options`. They are a stored format, which is spelt as the program's options are.
const KEY_FIELD: &str = "--key-field ";
const FILTER: &str = " --filter ";
pub(super) const BY_EVENT_TIME: &str = " --by event-time";
pub(super) const DECIMAL_COMMA: &str = " --decimal-comma";

/// The channels that a loader loads, and how it selects their records.
#[derive(Debug)]
pub(crate) struct Source {
    /// The address of the node. Empty for this machine. `None` for all nodes: each row then has the id of its own.
    node: Option<String>,
    pub(crate) pattern: Pattern,
    /// With other options, other records may be loaded, so they have other positions. The key is the first one.
    pub(crate) options: String,
}

/// Positions that the database has.
#[derive(Debug, Default)]
pub(crate) struct Saved {
    /// Those that this source has saved.
    pub(super) own: ChannelPositions,
    /// Where to continue. A channel without a position of its own has one that was saved with another address: the node may be the same,
    /// and if it is not, the position is of another log, and receiving begins with the first record.
    pub(crate) start: ChannelPositions,
    /// Positions that are not for this loader: the options of each.
    pub(crate) other_options: Vec<String>,
    /// A later run has had another clock or decimal sign, so that the records must be read again.
    pub(crate) is_outdated: bool,
    /// For each channel, the options of its last run with the same selection.
    last_options: BTreeMap<ChannelName, String>,
    /// Somebody has deleted all rows that were loaded.
    pub(crate) is_emptied: bool,
}

impl Saved {
    /// Returns whether the last runs had [`DECIMAL_COMMA`] or [`BY_EVENT_TIME`].
    ///
    /// # Errors
    /// Only those of some channels had.
    pub(crate) fn had(&self, option: &str) -> Result<bool> {
        let has = |options: &&String| options[selection(options).len()..].contains(option);
        let count = self.last_options.values().filter(has).count();
        if count > 0 && count < self.last_options.len() {
            return Err(Error::MixedOptions);
        }
        Ok(count > 0)
    }

    /// Returns whether receiving that began at `earlier` is still at the right place. Once it has saved a position, others may move theirs.
    pub(super) fn is_as(&self, earlier: &Saved) -> bool {
        self.own == earlier.own
            && (!self.own.is_empty() || self.start == earlier.start)
            && (earlier.is_outdated || !self.is_outdated)
    }

    /// Returns whether saving `positions` would change nothing.
    pub(crate) fn has(&self, positions: &ChannelPositions) -> bool {
        // A place alone does not create the database.
        let is_new = self.own == ChannelPositions::default();
        positions.iter().all(|(channel, position)| self.own.get_in(channel, position.log) == Some(*position))
            && (is_new || positions.places().all(|place| self.own.places().any(|own| own == place)))
            && self
                .own
                .entries()
                .all(|(holder, channel, _)| holder.is_none() || positions.get_on(holder, channel).is_some())
    }
}

/// The options of a source that select its records and their IDs.
fn selection(options: &str) -> &str {
    options.trim_end_matches(DECIMAL_COMMA).trim_end_matches(BY_EVENT_TIME)
}

/// The field of the key in the options of a source.
pub(super) fn key_field(options: &str) -> &str {
    options.trim_start_matches(KEY_FIELD).split(" --").next().unwrap_or_default()
}

pub(super) fn create(connection: &Connection) -> Result<()> {
    Ok(connection.execute_batch(
        "CREATE TABLE IF NOT EXISTS netchan_positions (name TEXT COLLATE NOCASE, node TEXT, channel TEXT, options TEXT, position TEXT,
            PRIMARY KEY (name, node, channel, options))",
    )?)
}

/// Deletes the positions of all sources of a table.
pub(super) fn forget_all(connection: &Connection, table: &str) -> Result<()> {
    connection.execute("DELETE FROM netchan_positions WHERE name = ?1", [table])?;
    if connection.table_exists(None::<&str>, PLACES)? {
        connection.execute("DELETE FROM netchan_deletions WHERE name = ?1", [table])?;
    }
    Ok(())
}

impl Source {
    pub(super) fn new(
        target: &str,
        is_of_all: bool,
        key: &FieldPath,
        filter: Option<&Filter>,
        by: By,
        has_decimal_comma: bool,
    ) -> Result<Source> {
        let (remote, pattern) = parse_pattern(target)?;
        let mut options = format!("{KEY_FIELD}{}", key.0.join(".").to_ascii_lowercase());
        options.extend(filter.map(|filter| format!("{FILTER}{}", filter.text())));
        options.extend((by == By::EventTime).then_some(BY_EVENT_TIME));
        options.extend(has_decimal_comma.then_some(DECIMAL_COMMA));
        let node = (!is_of_all).then(|| remote.map(|remote| remote.to_string()).unwrap_or_default());
        Ok(Source { node, pattern, options })
    }

    /// Returns whether these channels were read before by the same field, with any other options.
    pub(crate) fn is_known(&self, saved: &Saved) -> bool {
        !saved.start.is_empty()
            || saved.other_options.iter().any(|other| key_field(other) == key_field(&self.options))
    }

    /// The column `node` of a position that is this source's to save.
    fn node_of(&self, holder: Option<&Holder>) -> Option<String> {
        self.node.clone().or_else(|| Some(holder?.node().to_string()))
    }

    /// Deletes the positions that this source has `saved`.
    pub(super) fn forget(&self, connection: &Connection, table: &str, saved: &Saved) -> Result<()> {
        self.write_places(connection, table, &ChannelPositions::default())?;
        self.delete(connection, table, &saved.own)
    }

    /// Tells this source from others in `netchan_deletions`.
    fn description(&self) -> String {
        format!("{} {} {}", self.node.as_deref().unwrap_or("--all"), self.pattern, self.options)
    }

    fn read_places(&self, connection: &Connection, table: &str, saved: &mut Saved) -> Result<()> {
        if !connection.table_exists(None::<&str>, PLACES)? {
            return Ok(());
        }
        let mut select = connection
            .prepare("SELECT node, place FROM netchan_deletions WHERE (name, source) = (?1, ?2)")?;
        let mut rows = select.query((table, self.description()))?;
        while let Some(row) = rows.next()? {
            let (node, place): (String, i64) = (row.get(0)?, row.get(1)?);
            if let Ok(node) = node.parse() {
                saved.own.set_place(node, Some(place.cast_unsigned()));
                saved.start.set_place(node, Some(place.cast_unsigned()));
            }
        }
        Ok(())
    }

    fn write_places(&self, connection: &Connection, table: &str, positions: &ChannelPositions) -> Result<()> {
        connection.execute_batch(
            "CREATE TABLE IF NOT EXISTS netchan_deletions (name TEXT COLLATE NOCASE, source TEXT, node TEXT, place INTEGER,
                PRIMARY KEY (name, source, node))",
        )?;
        let source = self.description();
        connection
            .execute("DELETE FROM netchan_deletions WHERE (name, source) = (?1, ?2)", (table, &source))?;
        for (node, place) in positions.places() {
            let row = (table, &source, node.to_string(), place.cast_signed());
            connection.execute("INSERT INTO netchan_deletions VALUES (?1, ?2, ?3, ?4)", row)?;
        }
        Ok(())
    }

    pub(super) fn delete(
        &self,
        connection: &Connection,
        table: &str,
        positions: &ChannelPositions,
    ) -> Result<()> {
        let mut delete = connection.prepare(
            "DELETE FROM netchan_positions WHERE (name, node, channel, options) = (?1, ?2, ?3, ?4)",
        )?;
        for (holder, channel, _) in positions.entries() {
            delete.execute((table, self.node_of(holder), channel.as_str(), &self.options))?;
        }
        Ok(())
    }

    pub(super) fn read(&self, connection: &Connection, table: &str) -> Result<Saved> {
        // The last one of a channel counts: its own, or else the one that was saved last.
        let query = "SELECT channel, position, node, options FROM netchan_positions WHERE name = ?1 ORDER BY node = ?2, rowid";
        let mut statement = connection.prepare(query)?;
        let mut rows = statement.query((table, &self.node))?;
        let mut saved = Saved::default();
        while let Some(row) = rows.next()? {
            let (channel, position): (String, String) = (row.get(0)?, row.get(1)?);
            let (channel, position) =
                ChannelName::new(&channel).ok().zip(position.parse::<Position>().ok()).ok_or_else(|| {
                    Error::Unusable(format!(
                        "netchan_positions has an invalid row for the channel {channel}: delete it"
                    ))
                })?;
            let whole = channel.as_str().rsplit_once('@').filter(|_| channel.partition().is_some());
            if !self.pattern.matches(&channel) && whole.is_none_or(|(name, _)| name != self.pattern.as_str())
            {
                continue;
            }
            let (node, options): (String, String) = (row.get(2)?, row.get(3)?);
            let holder = node.parse().ok().filter(|_| self.node.is_none()).map(|node| Holder::new(node, ""));
            let has_same_selection = selection(&options) == selection(&self.options);
            if has_same_selection {
                saved.last_options.insert(channel.clone(), options.clone());
            }
            if options != self.options {
                saved.is_outdated |=
                    saved.own.get_on(holder.as_ref(), &channel).is_some() && has_same_selection;
                saved.other_options.push(options);
                continue;
            }
            if self.node_of(holder.as_ref()) == Some(node) {
                saved.own.set_on(holder.clone(), channel.clone(), position);
            }
            saved.start.set_on(holder, channel, position);
        }
        self.read_places(connection, table, &mut saved)?;
        Ok(saved)
    }

    /// Saves those of `positions` that differ from what is `saved`.
    pub(super) fn write(
        &self,
        connection: &Connection,
        table: &str,
        saved: &Saved,
        positions: &ChannelPositions,
    ) -> Result<()> {
        if saved.is_outdated {
            self.forget(connection, table, saved)?;
        } else if self.node.is_none() {
            // A row that is left over would make its node a known holder for ever.
            let mut gone = saved.own.clone();
            gone.retain(|holder, channel, _| positions.get_on(holder, channel).is_none());
            self.delete(connection, table, &gone)?;
        }
        if positions.places().next().is_some()
            && (saved.is_outdated || !positions.places().eq(saved.own.places()))
        {
            self.write_places(connection, table, positions)?;
        }
        let mut insert =
            connection.prepare("INSERT OR REPLACE INTO netchan_positions VALUES (?1, ?2, ?3, ?4, ?5)")?;
        for (holder, channel, position) in positions.entries() {
            if (saved.is_outdated || saved.own.get_on(holder, channel) != Some(*position))
                && let Some(node) = self.node_of(holder)
            {
                insert.execute([table, &node, channel.as_str(), &self.options, &position.to_string()])?;
            }
        }
        Ok(())
    }
}
