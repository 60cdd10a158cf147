//! The columns of the table, and the values that a row has for them.

use netchan_formats::FieldPath;
use rusqlite::types::Value;
use rusqlite::{Connection, OptionalExtension};

use super::column::{Affinity, Column};
use super::loaded::{Cause, Doubt, Reason};
use super::quoted;
use super::row::{Row, is_same_name};
use super::upsert::Upsert;
use crate::error::{Error, Result};

#[derive(Debug)]
pub(super) struct Columns {
    /// In quotes.
    table: String,
    key: Column,
    /// That column is SQLite's own number of a row, which cannot be a text.
    is_row_id: bool,
    /// Fields that need no column: the one at the top of a record that the ID is in, and that of the number which SQLite gives each row.
    passed: Vec<String>,
    others: Vec<Column>,
}

impl Columns {
    /// # Errors
    /// The table has no unique column for the ID.
    pub(super) fn read(
        connection: &Connection,
        table: &str,
        FieldPath(path): &FieldPath,
        has_decimal_comma: bool,
    ) -> Result<Columns> {
        let is_strict =
            connection.prepare("SELECT 1 FROM pragma_table_list(?1) WHERE strict")?.exists([table])?;
        let mut statement =
            connection.prepare("SELECT name, upper(type), pk > 0, dflt_value FROM pragma_table_info(?1)")?;
        let read = |row: &rusqlite::Row<'_>| {
            let kind: String = row.get(1)?;
            Ok(Column {
                name: row.get(0)?,
                affinity: Affinity::of(&kind, is_strict),
                kind,
                is_primary: row.get(2)?,
                default: row.get(3)?,
                has_decimal_comma,
            })
        };
        let mut others = statement.query_map([table], read)?.collect::<Result<Vec<_>, _>>()?;
        let find = |name: &str| others.iter().position(|column| is_same_name(&column.name, name));
        let field = path.last().map_or("id", String::as_str);
        let at = find(&path.join("_")).or_else(|| find(field)).or_else(|| find("id")).ok_or_else(|| {
            Error::UnfitTable(format!("the table {table} has no column {field} for the ID: add it"))
        })?;
        let parts = others.iter().filter(|column| column.is_primary).count();
        let is_counter = |column: &Column| column.is_primary && parts == 1 && column.kind == "INTEGER";
        // A table WITHOUT ROWID has an index for it.
        let is_row_id = is_counter(&others[at])
            && !connection
                .prepare("SELECT 1 FROM pragma_index_list(?1) WHERE origin = 'pk'")?
                .exists([table])?;
        let key = others.remove(at);
        // A number that SQLite gives each row is not to be overwritten.
        let counters = others.extract_if(.., |column| is_counter(column));
        let passed = counters.map(|column| column.name).chain(path.first().cloned()).collect();
        let (name, column) = (quoted(table), quoted(&key.name));
        let upsert = connection
            .prepare(&format!("INSERT INTO {name} ({column}) VALUES (?1) ON CONFLICT ({column}) DO NOTHING"));
        let is_ambiguous = upsert.as_ref().is_err_and(|error| error.to_string().contains("ON CONFLICT"));
        if is_ambiguous {
            return Err(Error::KeyNotUnique { table: table.to_owned(), column: key.name });
        }
        upsert?;
        Ok(Columns { table: name, key, is_row_id, passed, others })
    }

    /// The name of the column of the ID.
    pub(super) fn key(&self) -> &str {
        &self.key.name
    }

    /// The fields of a row that have no column. With a body that matters only if a column stays empty: they may be meant for it.
    pub(super) fn left_out<'a>(&'a self, row: &'a Row<'_>) -> impl Iterator<Item = &'a str> {
        let is_filled = |column: &Column| {
            column.is_body() || column.default.is_some() || row.field(&column.name).is_some()
        };
        let matters = !self.others.iter().any(Column::is_body) || !self.others.iter().all(is_filled);
        row.names().filter(move |name| {
            let takes = |column: &Column| is_same_name(&column.name, name);
            matters
                && !self.passed.iter().any(|passed| is_same_name(passed, name))
                && !self.others.iter().any(takes)
        })
    }

    /// The names of the columns that stay empty without a field.
    pub(super) fn to_fill(&self) -> Vec<String> {
        let needs_field = |column: &&Column| !column.is_body() && column.default.is_none();
        self.others.iter().filter(needs_field).map(|column| column.name.clone()).collect()
    }

    /// # Errors
    /// The column would round the ID, or takes only whole numbers.
    pub(super) fn check_id(&self, id: &str) -> Result<(), Reason> {
        let name = self.key();
        if self.is_row_id && id.parse::<f64>().is_err() {
            return Err(Cause::Value.since(format!(
                "the ID is no number, and the column {name} is an INTEGER PRIMARY KEY: TEXT takes any ID"
            )));
        }
        if self.key.rounds_id(id) {
            return Err(Cause::Value.since(format!(
                "the ID has too many digits for the column {name}, unless its type is TEXT"
            )));
        }
        Ok(())
    }

    /// Returns the ID as its column has it, which may ignore case or leading zeros, and whether the table has its row.
    pub(super) fn find(&self, connection: &Connection, id: String) -> Result<(String, bool)> {
        let query =
            format!("SELECT CAST({0} AS TEXT) FROM {1} WHERE {0} = ?1", quoted(self.key()), self.table);
        let stored = connection.prepare_cached(&query)?.query_row([&id], |row| row.get(0)).optional()?;
        Ok(match (id.parse::<i64>(), stored) {
            (Ok(number), stored) if self.key.converts() => (number.to_string(), stored.is_some()),
            (_, Some(stored)) => (stored, true),
            (_, None) => (id, false),
        })
    }

    /// Deletes a row, and returns whether there was one.
    pub(super) fn delete(&self, connection: &Connection, id: &str) -> rusqlite::Result<bool> {
        let delete = format!("DELETE FROM {} WHERE {} = ?1", self.table, quoted(self.key()));
        Ok(connection.prepare_cached(&delete)?.execute([id])? > 0)
    }

    /// Returns how to insert the row, or update the version `before` it, and the doubts about its numbers. Columns for which neither has a
    /// field keep their values or defaults.
    ///
    /// # Errors
    /// A field does not fit its column.
    pub(super) fn upsert<'a>(
        &'a self,
        connection: &'a Connection,
        id: &str,
        row: &Row<'_>,
        before: Option<&Row<'_>>,
    ) -> Result<(Upsert<'a>, Vec<Doubt>), Reason> {
        let (mut values, mut doubts) = (vec![(&self.key, Some(Value::Text(id.to_owned())))], Vec::new());
        for column in &self.others {
            let value = match row.field(&column.name) {
                _ if column.is_body() => Some(Value::Text(row.body().to_owned())),
                Some(field) => {
                    let (value, doubt) = column.value(field)?;
                    doubts.extend(doubt);
                    Some(value)
                }
                None if before.is_some_and(|before| before.field(&column.name).is_some()) => None,
                None => continue,
            };
            values.push((column, value));
        }
        Ok((Upsert { connection, table: &self.table, values }, doubts))
    }
}
