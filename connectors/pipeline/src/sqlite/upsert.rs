//! Writes one row, so that the table's triggers work as SQLite documents them, and a refusal leaves nothing behind.
//!
//! `INSERT OR ABORT` overrides the table's own conflict clauses, which would drop this row or another in silence. But it overrides those in
//! triggers too, as does the `DO UPDATE` of an upsert. So a table with triggers takes more than one statement.

use rusqlite::config::DbConfig;
use rusqlite::types::Value;
use rusqlite::{Connection, OptionalExtension, ffi, params_from_iter};

use super::column::Column;
use super::quoted;
use super::schema::Schema;

/// Why a row is not written.
pub(super) enum Failure {
    /// Its values are at fault. A trigger may have rolled the transaction back.
    Refused(String),
    Other(rusqlite::Error),
}

impl From<rusqlite::Error> for Failure {
    fn from(error: rusqlite::Error) -> Failure {
        Failure::Other(error)
    }
}

/// A row to insert or update.
pub(super) struct Upsert<'a> {
    pub(super) connection: &'a Connection,
    /// In quotes.
    pub(super) table: &'a str,
    /// The ID is the first one. A column without a value gets its default.
    pub(super) values: Vec<(&'a Column, Option<Value>)>,
}

impl Upsert<'_> {
    /// Returns whether the database has changed.
    pub(super) fn run(&self, schema: &Schema) -> Result<bool, Failure> {
        if !schema.has_triggers {
            return self.upsert("OR ABORT");
        }
        let changes = self.connection.total_changes();
        let has_changed = if schema.may_have_conflict_clause {
            self.without_own_clauses()?
        } else {
            self.with_all_clauses()?
        };
        if has_changed {
            return Ok(true);
        }
        match self.has_values()? {
            Some(true) => Ok(false),
            // A trigger may have put it into another table.
            None if self.connection.total_changes() > changes => Ok(true),
            _ => Err(Failure::Refused("a trigger ignores it".into())),
        }
    }

    fn with_all_clauses(&self) -> Result<bool, Failure> {
        match self.in_savepoint(true, || self.upsert("")) {
            Err(Failure::Refused(_)) if !self.connection.is_autocommit() => {
                self.in_savepoint(true, || Ok(self.insert("", "DO NOTHING")? || self.update()?))
            }
            written => written,
        }
    }

    /// Lets clauses hold only if the first conflict is in another table, and the row by itself has none in this one.
    fn without_own_clauses(&self) -> Result<bool, Failure> {
        // SQLite names the table of a constraint nowhere else.
        let own = format!("failed: {}.", self.table.trim_matches('"')).to_lowercase();
        match self.in_savepoint(true, || self.upsert("OR ABORT")) {
            Err(Failure::Refused(why))
                if !self.connection.is_autocommit() && !why.to_lowercase().contains(&own) => {}
            written => return written,
        }
        self.connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER, false)?;
        let alone = self.in_savepoint(false, || self.upsert("OR ABORT"));
        self.connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER, true)?;
        alone.and_then(|_| self.with_all_clauses())
    }

    /// Undoes `write`, unless that succeeds and `is_kept`.
    fn in_savepoint(
        &self,
        is_kept: bool,
        write: impl FnOnce() -> Result<bool, Failure>,
    ) -> Result<bool, Failure> {
        let run = |sql| self.connection.prepare_cached(sql)?.execute([]);
        run("SAVEPOINT record")?;
        let written = write();
        if !self.connection.is_autocommit() {
            if written.is_err() || !is_kept {
                run("ROLLBACK TO record")?;
            }
            run("RELEASE record")?;
        }
        written
    }

    fn upsert(&self, or: &str) -> Result<bool, Failure> {
        let (names, new) =
            (self.list(|_, name| name), self.list(|_, name| format!("excluded.{name} COLLATE BINARY")));
        self.insert(or, &format!("DO UPDATE SET ({names}) = ({new}) WHERE ({names}) IS NOT ({new})"))
    }

    fn insert(&self, or: &str, action: &str) -> Result<bool, Failure> {
        let given =
            self.values.iter().filter_map(|(column, value)| Some((quoted(&column.name), value.as_ref()?)));
        let (names, values): (Vec<_>, Vec<_>) = given.unzip();
        let (table, key, marks) = (self.table, self.key(), vec!["?"; names.len()].join(", "));
        self.execute(
            &format!(
                "INSERT {or} INTO {table} ({}) VALUES ({marks}) ON CONFLICT ({key}) {action}",
                names.join(", ")
            ),
            values,
        )
    }

    fn update(&self) -> Result<bool, Failure> {
        let (table, key, (names, new)) = (self.table, self.key(), self.names_and_parameters());
        self.execute(
            &format!("UPDATE {table} SET ({names}) = ({new}) WHERE {key} = ?1"),
            &self.with_defaults(),
        )
    }

    /// Returns whether the stored row has these values. `None` if there is none.
    fn has_values(&self) -> rusqlite::Result<Option<bool>> {
        let (table, key, (names, new)) = (self.table, self.key(), self.names_and_parameters());
        let query = format!("SELECT ({names}) IS ({new}) FROM {table} WHERE {key} = ?1");
        self.connection
            .prepare_cached(&query)?
            .query_row(params_from_iter(self.with_defaults()), |row| row.get(0))
            .optional()
    }

    /// A statement that cannot be prepared would fail for any row, so only later errors are refusals.
    fn execute<'v>(&self, sql: &str, values: impl IntoIterator<Item = &'v Value>) -> Result<bool, Failure> {
        match self.connection.prepare_cached(sql)?.execute(params_from_iter(values)) {
            Err(error) if is_refusal(&error) => Err(Failure::Refused(error.to_string())),
            changed => Ok(changed? > 0),
        }
    }

    fn key(&self) -> String {
        quoted(&self.values[0].0.name)
    }

    /// A list with an item for each column, from its number and its quoted name.
    fn list(&self, item: impl Fn(usize, String) -> String) -> String {
        (1..)
            .zip(&self.values)
            .map(|(number, (column, _))| item(number, quoted(&column.name)))
            .collect::<Vec<_>>()
            .join(", ")
    }

    fn names_and_parameters(&self) -> (String, String) {
        (self.list(|_, name| name), self.list(|number, _| format!("?{number} COLLATE BINARY")))
    }

    /// All values: `UPDATE` cannot name a default.
    fn with_defaults(&self) -> Vec<Value> {
        let evaluate = |sql: &str| {
            let value = self.connection.query_row(&format!("SELECT {sql}"), [], |row| row.get(0));
            // SQLite takes an identifier for a text there.
            value.unwrap_or_else(|_| Value::Text(sql.trim_matches(['"', '`', '[', ']']).to_owned()))
        };
        let value = |(column, value): &(&Column, Option<Value>)| {
            value.clone().or_else(|| column.default.as_deref().map(evaluate))
        };
        self.values.iter().map(|pair| value(pair).unwrap_or(Value::Null)).collect()
    }
}

/// Returns whether a constraint or an expression has failed.
pub(super) fn is_refusal(error: &rusqlite::Error) -> bool {
    let code = error.sqlite_error().map(|error| error.extended_code.get() & 0xff);
    matches!(
        code,
        Some(ffi::SQLITE_CONSTRAINT | ffi::SQLITE_MISMATCH | ffi::SQLITE_ERROR | ffi::SQLITE_TOOBIG)
    )
}
