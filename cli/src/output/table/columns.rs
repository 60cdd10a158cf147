//! The columns of the table, and the values that a row has for them.

use anyhow::{Context, Result, ensure};
use rusqlite::types::Value;
use rusqlite::{Connection, params_from_iter};

use super::quoted;
use super::row::{Field, Row};
use crate::args::field_path::FieldPath;

/// The column that gets the whole record.
const BODY: &str = "body";

#[derive(Debug)]
pub(super) struct Columns {
    /// In quotes.
    table: String,
    key: String,
    /// The field at the top of a record that the ID is in.
    key_field: String,
    others: Vec<Column>,
}

#[derive(Debug)]
struct Column {
    name: String,
    /// The declared type, in upper case.
    kind: String,
    /// It is the primary key, or a part of it.
    is_primary: bool,
}

impl Columns {
    /// # Errors
    /// The table has no unique column for the ID.
    pub(super) fn read(connection: &Connection, table: &str, FieldPath(path): &FieldPath) -> Result<Columns> {
        let mut statement =
            connection.prepare("SELECT name, upper(type), pk > 0 FROM pragma_table_info(?1)")?;
        let read = |row: &rusqlite::Row<'_>| {
            Ok(Column { name: row.get(0)?, kind: row.get(1)?, is_primary: row.get(2)? })
        };
        let mut others = statement.query_map([table], read)?.collect::<Result<Vec<_>, _>>()?;
        let find = |name: &str| others.iter().position(|column| column.name.eq_ignore_ascii_case(name));
        let field = path.last().map_or("id", String::as_str);
        let at = find(&path.join("_")).or_else(|| find(field)).or_else(|| find("id")).with_context(|| {
            format!("the table {table} has no column {field} for the ID: add it, or choose another table with --table")
        })?;
        let key = others.remove(at).name;
        // A number that SQLite gives each row is not to be overwritten.
        others.retain(|column| !column.is_primary);
        let (name, column) = (quoted(table), quoted(&key));
        let upsert = connection
            .prepare(&format!("INSERT INTO {name} ({column}) VALUES (?1) ON CONFLICT ({column}) DO NOTHING"));
        let is_ambiguous = upsert.as_ref().is_err_and(|error| error.to_string().contains("ON CONFLICT"));
        ensure!(
            !is_ambiguous,
            "the column {key} of the table {table} is neither its primary key nor unique: run CREATE UNIQUE INDEX {table}_{key} ON {table} ({key})"
        );
        upsert?;
        Ok(Columns { table: name, key, key_field: path.first().cloned().unwrap_or_default(), others })
    }

    /// The name of the column of the ID.
    pub(super) fn key(&self) -> &str {
        &self.key
    }

    /// The fields of a row that no column gets.
    pub(super) fn left_out<'a>(&'a self, row: &'a Row<'_>) -> impl Iterator<Item = &'a str> {
        row.names().filter(|name| {
            let takes = |column: &Column| column.name.eq_ignore_ascii_case(name) || column.is_body();
            !name.eq_ignore_ascii_case(&self.key_field) && !self.others.iter().any(takes)
        })
    }

    /// Returns whether the table has a row with this ID.
    pub(super) fn has(&self, connection: &Connection, id: &str) -> Result<bool> {
        let query = format!("SELECT 1 FROM {} WHERE {} = ?1", self.table, quoted(&self.key));
        Ok(connection.prepare_cached(&query)?.exists([id])?)
    }

    /// Inserts the row, or updates the version `before` it. Columns for which neither has a field keep their values or defaults.
    pub(super) fn write(
        &self,
        connection: &Connection,
        id: &str,
        row: &Row<'_>,
        before: Option<&Row<'_>>,
    ) -> rusqlite::Result<()> {
        let key = quoted(&self.key);
        let (mut names, mut values) = (vec![key.clone()], vec![Value::Text(id.to_owned())]);
        for column in &self.others {
            let value = match row.field(&column.name) {
                _ if column.is_body() => Value::Text(row.body().to_owned()),
                Some(field) => column.value(field),
                None if before.is_some_and(|before| before.field(&column.name).is_some()) => Value::Null,
                None => continue,
            };
            names.push(quoted(&column.name));
            values.push(value);
        }
        let updates: Vec<_> = names.iter().map(|name| format!("{name} = excluded.{name}")).collect();
        // ABORT overrides clauses of the table that would drop a row in silence, or end the transaction.
        let upsert = format!(
            "INSERT OR ABORT INTO {} ({}) VALUES ({}) ON CONFLICT ({key}) DO UPDATE SET {}",
            self.table,
            names.join(", "),
            vec!["?"; names.len()].join(", "),
            updates.join(", ")
        );
        connection.prepare_cached(&upsert)?.execute(params_from_iter(values)).map(drop)
    }
}

impl Column {
    fn is_body(&self) -> bool {
        self.name.eq_ignore_ascii_case(BODY)
    }

    /// Returns whether SQLite stores all values of the column as texts.
    fn is_text(&self) -> bool {
        !self.kind.contains("INT") && ["CHAR", "CLOB", "TEXT"].iter().any(|word| self.kind.contains(word))
    }

    fn value(&self, field: Field<'_>) -> Value {
        match field {
            Field::Null => Value::Null,
            Field::Bool(value) => Value::Integer(value.into()),
            Field::Number(text) if !self.is_text() => text
                .parse()
                .map(Value::Integer)
                .or_else(|_| text.parse().map(Value::Real))
                .unwrap_or(Value::Null),
            Field::Number(text) | Field::Json(text) => Value::Text(text.to_owned()),
            // CSV has no other way to say that a number is missing.
            Field::Text(text) if text.is_empty() && !self.kind.is_empty() && !self.is_text() => Value::Null,
            Field::Text(text) => Value::Text(text),
        }
    }
}
