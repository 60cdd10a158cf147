//! How a table was defined, so that a running loader can create it again when it is dropped.

use rusqlite::Connection;

use super::{mark, quoted};
use crate::error::Result;

/// Empty before the table was seen.
#[derive(Debug, Default)]
pub(crate) struct Schema {
    /// The name and the statement of the table, then those of its indexes.
    parts: Vec<(String, String)>,
    pub(super) has_triggers: bool,
    pub(super) may_have_conflict_clause: bool,
    /// A trigger, or a table that one writes to, may roll the transaction back.
    pub(super) may_roll_back: bool,
}

impl Schema {
    pub(super) fn read(connection: &Connection, table: &str) -> Result<Schema> {
        let mut statement = connection.prepare(
            "SELECT name, sql FROM sqlite_schema WHERE tbl_name = ?1 COLLATE NOCASE AND type IN ('table', 'index') AND sql NOT NULL
            AND name != ?2 COLLATE NOCASE ORDER BY type DESC",
        )?;
        let parts = statement.query_map([table, &mark(table)], |row| row.try_into())?;
        let parts: Vec<(String, String)> = parts.collect::<Result<_, _>>()?;
        let has_triggers = connection
            .prepare("SELECT 1 FROM sqlite_schema WHERE tbl_name = ?1 COLLATE NOCASE AND type = 'trigger'")?
            .exists([table])?;
        Ok(Schema {
            has_triggers,
            may_have_conflict_clause: parts
                .first()
                .is_some_and(|(_, sql)| sql.to_uppercase().contains("CONFLICT")),
            may_roll_back: has_triggers
                && connection
                    .prepare("SELECT 1 FROM sqlite_schema WHERE sql LIKE '%ROLLBACK%'")?
                    .exists([])?,
            parts,
        })
    }

    /// Creates the table as it was, or else with the columns `id` and `body`.
    pub(super) fn create(&self, connection: &Connection, table: &str) -> Result<()> {
        let plain = format!("CREATE TABLE {} (id TEXT PRIMARY KEY, body TEXT)", quoted(table));
        connection.execute_batch(self.parts.first().map_or(&plain, |(_, sql)| sql))?;
        for (name, sql) in self.parts.iter().skip(1) {
            let (mut free, mut sql) = (name.clone(), sql.clone());
            let mut taken =
                connection.prepare("SELECT 1 FROM sqlite_schema WHERE name = ?1 COLLATE NOCASE")?;
            // A table that was renamed has taken the name along.
            while taken.exists([&free])? {
                free.push('_');
            }
            if let Some((create, rest)) = sql.split_once("INDEX ") {
                sql = format!("{create}INDEX {}", rest.replacen(name, &free, 1));
            }
            connection.execute_batch(&sql)?;
        }
        Ok(())
    }
}
