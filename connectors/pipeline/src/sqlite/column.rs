//! One column: its affinity, and the value that a field has in it.

use rusqlite::types::Value;

use super::loaded::{Cause, Doubt, Reason};
use super::number::Number;
use super::row::{Field, with_point};

/// The column that gets the whole record.
const BODY: &str = "body";

/// Characters of a value that a message has.
const MAX_SHOWN: usize = 40;

/// How SQLite converts the values of a column. See section 3 of <https://www.sqlite.org/datatype3.html>.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Affinity {
    Integer,
    Text,
    None,
    Real,
    Numeric,
}

impl Affinity {
    /// `kind` is the declared type, in upper case.
    pub(super) fn of(kind: &str, is_strict: bool) -> Affinity {
        let has = |words: &[&str]| words.iter().any(|word| kind.contains(word));
        if has(&["INT"]) {
            Affinity::Integer
        } else if has(&["CHAR", "CLOB", "TEXT"]) {
            Affinity::Text
        } else if has(&["BLOB"]) || kind.is_empty() || is_strict && kind == "ANY" {
            Affinity::None
        } else if has(&["REAL", "FLOA", "DOUB"]) {
            Affinity::Real
        } else {
            Affinity::Numeric
        }
    }
}

#[derive(Debug)]
pub(super) struct Column {
    pub(super) name: String,
    /// The declared type, in upper case.
    pub(super) kind: String,
    pub(super) affinity: Affinity,
    /// It is the primary key, or a part of it.
    pub(super) is_primary: bool,
    /// In SQL.
    pub(super) default: Option<String>,
    pub(super) has_decimal_comma: bool,
}

type Stored = Result<(Value, Option<Doubt>), Reason>;

impl Column {
    pub(super) fn is_body(&self) -> bool {
        self.name.eq_ignore_ascii_case(BODY)
    }

    /// Returns whether SQLite makes a number of a text that is one.
    pub(super) fn converts(&self) -> bool {
        !matches!(self.affinity, Affinity::Text | Affinity::None)
    }

    /// Returns whether it is meant for numbers alone. `DATE` and unknown types have the affinity of `DECIMAL`, and are not.
    fn is_for_numbers(&self) -> bool {
        match self.affinity {
            Affinity::Numeric => {
                self.kind.split(' ').any(|word| word.starts_with("DEC") || word.starts_with("NUM"))
            }
            _ => self.converts(),
        }
    }

    /// Returns whether true and false become 1 and 0. As an amount they are a mistake.
    fn takes_flags(&self) -> bool {
        !self.is_for_numbers() || self.affinity == Affinity::Integer
    }

    /// Returns whether it may take this ID and another one for the same number.
    pub(super) fn rounds_id(&self, id: &str) -> bool {
        Number::parse(id).filter(|_| self.converts()).is_some_and(|number| {
            let is_integer = self.affinity != Affinity::Real && id.parse::<i64>().is_ok();
            let is_real =
                number.is_kept_by_real() && number.real().abs() <= (1_u64 << f64::MANTISSA_DIGITS) as f64;
            !is_integer && !is_real
        })
    }

    /// Returns the value to store, and any doubt about it.
    ///
    /// # Errors
    /// It is a whole number that would be rounded. Or it is no number, though the column is for numbers: SQLite would store a text, which
    /// is above any number.
    pub(super) fn value(&self, field: Field<'_>) -> Stored {
        match field {
            Field::Null => Ok((Value::Null, None)),
            Field::Bool(flag) if self.takes_flags() => Ok((Value::Integer(flag.into()), None)),
            Field::Bool(flag) => self.text(flag.to_string()),
            Field::Number(text) if self.affinity != Affinity::Text => self.number(text, text),
            Field::Number(text) | Field::Json(text) => self.text(text.to_owned()),
            Field::Text(text) if !self.converts() => self.text(text),
            // CSV has only texts.
            Field::Text(text) => match text.trim().to_ascii_lowercase().as_str() {
                "" => Ok((Value::Null, None)),
                word @ ("true" | "false") if self.takes_flags() => self.value(Field::Bool(word == "true")),
                _ if self.is_for_numbers() => self.grouped_number(&text),
                _ => self.number(text.trim(), &text),
            },
        }
    }

    /// The number in a text, which may have groups of thousands. A channel can have files of both kinds, so neither `2,500` nor `2.500`
    /// is read against the decimal sign that is expected.
    fn grouped_number(&self, written: &str) -> Stored {
        let text = written.trim();
        match (self.has_decimal_comma, text.split_once(','), text.split_once('.')) {
            (false, Some(_), _) if text.rfind(',') > text.rfind('.') => self.text(written.to_owned()),
            (true, None, Some(parts)) if is_thousands(parts) => self.text(written.to_owned()),
            (true, Some(parts), None) => {
                let plain = text.replacen(',', ".", 1);
                let (value, rounded) = self.number(&plain, written)?;
                let doubt =
                    |stored| Doubt::Comma { column: self.name.clone(), text: written.to_owned(), stored };
                Ok((value, plain.parse().ok().filter(|_| is_thousands(parts)).map(doubt).or(rounded)))
            }
            _ => self.number(&with_point(text), written),
        }
    }

    /// The number that `plain` is, or else the text as it was `written`.
    fn number(&self, plain: &str, written: &str) -> Stored {
        let Some(number) = Number::parse(plain) else { return self.text(written.to_owned()) };
        let takes_integer = self.affinity != Affinity::Real && (self.converts() || number.is_plain());
        if let Some(whole) = number.integer().filter(|_| takes_integer) {
            return Ok((Value::Integer(whole), None));
        }
        let stored = number.real();
        if number.is_kept_by_real() {
            Ok((Value::Real(stored), None))
        } else if number.is_plain() || !stored.is_finite() {
            Err(self.unfit(
                Cause::Value,
                written,
                "has too many digits for its column, unless the type of that is TEXT",
            ))
        } else {
            Ok((
                Value::Real(stored),
                Some(Doubt::Rounded { column: self.name.clone(), text: written.to_owned(), stored }),
            ))
        }
    }

    fn text(&self, text: String) -> Stored {
        if !self.is_for_numbers() {
            return Ok((Value::Text(text), None));
        }
        let (cause, why) = match Number::parse(&text.trim().replace([',', '.'], "")) {
            Some(_) if self.has_decimal_comma => (
                Cause::Value,
                "has a point that may be the decimal sign or not: write a comma in its place if it is, and otherwise leave it out",
            ),
            Some(_) if text.contains(',') => (Cause::Comma, "has a comma"),
            _ => (Cause::Value, "is no number"),
        };
        Err(self.unfit(cause, &text, why))
    }

    fn unfit(&self, cause: Cause, text: &str, why: &str) -> Reason {
        let shown: String = text.chars().take(MAX_SHOWN).collect();
        cause.since(format!("its field {} is {shown:?}, which {why}", self.name))
    }
}

/// Returns whether the sign between these digits may be one between thousands.
fn is_thousands((whole, rest): (&str, &str)) -> bool {
    let whole = whole.trim_start_matches(['-', '+']);
    !whole.starts_with('0') && (1..=3).contains(&whole.len()) && rest.len() == 3
}
