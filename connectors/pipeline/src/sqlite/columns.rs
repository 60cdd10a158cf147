//! The columns of the table, and the values that a row has for them.

use netchan_formats::FieldPath;
use rusqlite::types::Value;
use rusqlite::{Connection, OptionalExtension, params_from_iter};

use super::loaded::{Cause, Doubt, Reason};
use super::quoted;
use super::row::{Field, Row, is_same_name, with_point};
use super::table::Table;
use crate::error::{Error, Result};

/// The column that gets the whole record.
const BODY: &str = "body";

/// Characters of a value that a message has.
const MAX_SHOWN: usize = 40;

#[derive(Debug)]
pub(super) struct Columns {
    /// In quotes.
    table: String,
    key: String,
    /// If the column of the ID converts texts to numbers, the greatest one that it does not round.
    max_id: Option<u64>,
    /// That column is SQLite's own number of a row, which cannot be a text.
    is_row_id: bool,
    /// Fields that need no column: the one at the top of a record that the ID is in, and that of the number which SQLite gives each row.
    passed: Vec<String>,
    others: Vec<Column>,
}

#[derive(Debug)]
struct Column {
    name: String,
    /// The declared type, in upper case.
    kind: String,
    /// It is the primary key, or a part of it.
    is_primary: bool,
    has_default: bool,
    has_decimal_comma: bool,
}

impl Columns {
    /// # Errors
    /// The table has no unique column for the ID.
    pub(super) fn read(connection: &Connection, of: &Table) -> Result<Columns> {
        let Table { name: table, key: FieldPath(path), has_decimal_comma, .. } = of;
        let mut statement = connection
            .prepare("SELECT name, upper(type), pk > 0, dflt_value NOT NULL FROM pragma_table_info(?1)")?;
        let read = |row: &rusqlite::Row<'_>| {
            Ok(Column {
                name: row.get(0)?,
                kind: row.get(1)?,
                is_primary: row.get(2)?,
                has_default: row.get(3)?,
                has_decimal_comma: *has_decimal_comma,
            })
        };
        let mut others = statement.query_map([table], read)?.collect::<Result<Vec<_>, _>>()?;
        let find = |name: &str| others.iter().position(|column| is_same_name(&column.name, name));
        let field = path.last().map_or("id", String::as_str);
        let at = find(&path.join("_")).or_else(|| find(field)).or_else(|| find("id")).ok_or_else(|| {
            Error::UnfitTable(format!("the table {table} has no column {field} for the ID: add it"))
        })?;
        let parts = others.iter().filter(|column| column.is_primary).count();
        let max_id = others[at].max_exact();
        let is_counter = |column: &Column| column.is_primary && parts == 1 && column.kind == "INTEGER";
        // A table WITHOUT ROWID has an index for it.
        let is_row_id = is_counter(&others[at])
            && !connection
                .prepare("SELECT 1 FROM pragma_index_list(?1) WHERE origin = 'pk'")?
                .exists([table])?;
        let key = others.remove(at).name;
        // A number that SQLite gives each row is not to be overwritten.
        let counters = others.extract_if(.., |column| is_counter(column));
        let passed = counters.map(|column| column.name).chain(path.first().cloned()).collect();
        let (name, column) = (quoted(table), quoted(&key));
        let upsert = connection
            .prepare(&format!("INSERT INTO {name} ({column}) VALUES (?1) ON CONFLICT ({column}) DO NOTHING"));
        let is_ambiguous = upsert.as_ref().is_err_and(|error| error.to_string().contains("ON CONFLICT"));
        if is_ambiguous {
            return Err(Error::KeyNotUnique { table: table.clone(), column: key });
        }
        upsert?;
        Ok(Columns { table: name, key, max_id, is_row_id, passed, others })
    }

    /// The name of the column of the ID.
    pub(super) fn key(&self) -> &str {
        &self.key
    }

    /// The fields of a row that have no column. With a body that matters only if a column stays empty: they may be meant for it.
    pub(super) fn left_out<'a>(&'a self, row: &'a Row<'_>) -> impl Iterator<Item = &'a str> {
        let is_filled =
            |column: &Column| column.is_body() || column.has_default || row.field(&column.name).is_some();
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
        let needs_field = |column: &&Column| !column.is_body() && !column.has_default;
        self.others.iter().filter(needs_field).map(|column| column.name.clone()).collect()
    }

    /// # Errors
    /// The column would round the ID, or takes only whole numbers.
    pub(super) fn check_id(&self, id: &str) -> Result<(), Reason> {
        let digits = id.strip_prefix('-').unwrap_or(id);
        if self.is_row_id && id.parse::<f64>().is_err() {
            return Err(Cause::Value.since(format!(
                "the ID is no number, and the column {} is an INTEGER PRIMARY KEY: TEXT takes any ID",
                self.key
            )));
        }
        let is_rounded = |max: u64| digits.parse().ok().is_none_or(|number: u64| number > max);
        match !digits.is_empty()
            && digits.bytes().all(|byte| byte.is_ascii_digit())
            && self.max_id.is_some_and(is_rounded)
        {
            true => Err(Cause::Value.since(format!(
                "the ID has too many digits for the column {}, unless its type is TEXT",
                self.key
            ))),
            false => Ok(()),
        }
    }

    /// # Errors
    /// Names a field that is no number, though its column is for numbers. SQLite would store it as a text, which is above any number.
    pub(super) fn check(&self, row: &Row<'_>) -> Result<(), Reason> {
        for column in self.others.iter().filter(|column| column.is_number()) {
            if let Some(Value::Text(text)) = row.field(&column.name).map(|field| column.value(field)) {
                let (cause, advice) = match number(&text.trim().replace([',', '.'], "")) {
                    Some(_) if column.has_decimal_comma => (
                        Cause::Value,
                        "has a point that may be the decimal sign or not: write a comma in its place if it is, and otherwise leave it out",
                    ),
                    Some(_) if text.contains(',') => (Cause::Comma, "has a comma"),
                    _ => (Cause::Value, "is no number"),
                };
                let shown: String = text.chars().take(MAX_SHOWN).collect();
                return Err(cause.since(format!("its field {} is {shown:?}, which {advice}", column.name)));
            }
        }
        Ok(())
    }

    /// Says how a number is read whose comma may as well stand between thousands.
    pub(super) fn doubt(&self, row: &Row<'_>) -> Option<Doubt> {
        self.others.iter().filter(|column| column.has_decimal_comma && column.is_number()).find_map(
            |column| {
                let Field::Text(text) = row.field(&column.name)? else { return None };
                let (whole, rest) = text.trim().split_once(',').filter(|parts| is_thousands(*parts))?;
                let stored = format!("{whole}.{rest}").parse().ok()?;
                Some(Doubt::Comma { column: column.name.clone(), text, stored })
            },
        )
    }

    /// Returns the ID as its column has it, which may ignore case or leading zeros, and whether the table has its row.
    pub(super) fn find(&self, connection: &Connection, id: String) -> Result<(String, bool)> {
        let query =
            format!("SELECT CAST({0} AS TEXT) FROM {1} WHERE {0} = ?1", quoted(&self.key), self.table);
        let stored = connection.prepare_cached(&query)?.query_row([&id], |row| row.get(0)).optional()?;
        Ok(match (id.parse::<i64>(), stored) {
            (Ok(number), stored) if self.max_id.is_some() => (number.to_string(), stored.is_some()),
            (_, Some(stored)) => (stored, true),
            (_, None) => (id, false),
        })
    }

    /// Inserts the row, or updates the version `before` it. Columns for which neither has a field keep their values or defaults.
    /// Returns whether that has changed the table.
    pub(super) fn write(
        &self,
        connection: &Connection,
        id: &str,
        row: &Row<'_>,
        before: Option<&Row<'_>>,
    ) -> rusqlite::Result<bool> {
        let key = quoted(&self.key);
        let (mut names, mut values) = (vec![key.clone()], vec![Value::Text(id.to_owned())]);
        let mut updated = vec![key.clone()];
        for column in &self.others {
            let name = quoted(&column.name);
            let value = match row.field(&column.name) {
                _ if column.is_body() => Some(Value::Text(row.body().to_owned())),
                Some(field) => Some(column.value(field)),
                // It gets its default.
                None if before.is_some_and(|before| before.field(&column.name).is_some()) => None,
                None => continue,
            };
            updated.push(name.clone());
            names.extend(value.is_some().then_some(name));
            values.extend(value);
        }
        let (columns, new) = (updated.join(", "), updated.join(", excluded."));
        // ABORT overrides clauses of the table that would drop a row in silence, or end the transaction.
        let upsert = format!(
            "INSERT OR ABORT INTO {} ({}) VALUES ({}) ON CONFLICT ({key}) DO UPDATE SET ({columns}) = (excluded.{new})
            WHERE ({columns}) IS NOT (excluded.{} COLLATE BINARY)",
            self.table,
            names.join(", "),
            vec!["?"; names.len()].join(", "),
            updated.join(" COLLATE BINARY, excluded.")
        );
        Ok(connection.prepare_cached(&upsert)?.execute(params_from_iter(values))? > 0)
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

    /// The greatest whole number that it stores exactly, if SQLite converts texts to numbers in it: that it does for unknown types too.
    fn max_exact(&self) -> Option<u64> {
        let has = |words: &[&str]| words.iter().any(|word| self.kind.contains(word));
        match self.kind.as_str() {
            _ if has(&["INT"]) => Some(i64::MAX.unsigned_abs()),
            "" | "ANY" => None,
            _ if self.is_text() || has(&["BLOB"]) => None,
            _ if has(&["REAL", "FLOA", "DOUB"]) => Some(1 << f64::MANTISSA_DIGITS),
            _ => Some(i64::MAX.unsigned_abs()),
        }
    }

    /// Returns whether true and false become 1 and 0. As an amount they are a mistake.
    fn takes_flags(&self) -> bool {
        !self.is_number() || self.kind.contains("INT")
    }

    fn is_number(&self) -> bool {
        ["INT", "REAL", "FLOA", "DOUB", "DEC", "NUM"].iter().any(|word| self.kind.starts_with(word))
            || self.kind.ends_with("INT")
    }

    /// The number in a text, which may have groups of thousands. A channel can have files of both kinds, so neither `2,500` nor `2.500`
    /// is read against the decimal sign that is expected.
    fn number_in(&self, text: &str) -> Option<Value> {
        match (self.has_decimal_comma, text.contains(','), text.split_once('.')) {
            (false, true, _) if text.rfind(',') > text.rfind('.') => None,
            (true, false, Some(parts)) if is_thousands(parts) => None,
            (true, true, None) => number(&text.replacen(',', ".", 1)),
            _ => number(&with_point(text)),
        }
    }

    fn value(&self, field: Field<'_>) -> Value {
        match field {
            Field::Null => Value::Null,
            Field::Bool(value) if !self.takes_flags() => Value::Text(value.to_string()),
            Field::Bool(value) => Value::Integer(value.into()),
            Field::Number(text) if !self.is_text() => {
                number(text).unwrap_or_else(|| Value::Text(text.to_owned()))
            }
            Field::Number(text) | Field::Json(text) => Value::Text(text.to_owned()),
            Field::Text(text) if self.kind.is_empty() || self.is_text() => Value::Text(text),
            // CSV has only texts.
            Field::Text(text) => match text.trim().to_ascii_lowercase().as_str() {
                "" => Value::Null,
                word @ ("true" | "false") if self.takes_flags() => Value::Integer((word == "true").into()),
                _ => self.number_in(text.trim()).filter(|_| self.is_number()).unwrap_or(Value::Text(text)),
            },
        }
    }
}

/// Returns whether the sign between these digits may be one between thousands.
fn is_thousands((whole, rest): (&str, &str)) -> bool {
    let whole = whole.trim_start_matches(['-', '+']);
    !whole.starts_with('0') && (1..=3).contains(&whole.len()) && rest.len() == 3
}

fn number(text: &str) -> Option<Value> {
    let real = || text.parse().ok().filter(|real: &f64| real.is_finite()).map(Value::Real);
    text.parse().map(Value::Integer).ok().or_else(real)
}
