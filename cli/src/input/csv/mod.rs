//! CSV as RFC 4180 has it, with commas, semicolons, tabs or bars: where rows end, and a row as a JSON object.
//!
//! It is strict about quotes, unlike the `csv` crate: a stray one would make one row of several in silence.

use super::encoding::{not_utf8, trim};
use crate::terminal::units::counted;

/// If the header has as many of two, the later one counts. The first counts only if there is no other: names may have it.
const SEPARATORS: [u8; 4] = *b"|,;\t";
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
/// Characters after the letters of an ID: `Q1` and `PM10` are names.
const MIN_ID: usize = 3;
/// Characters of an ID in hexadecimal digits.
const MIN_HEX: usize = 8;
/// Bytes of a row with newlines. In a longer one, the opening quote counts as a stray one.
const MAX_QUOTED: usize = 1 << 20;

/// Where in a field a byte is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Quoting {
    Start,
    Plain,
    Quoted,
    /// After a quote in a quoted field: that ends, or the quote is doubled.
    Closed,
}

impl Quoting {
    fn after(self, byte: u8, is_separator: bool) -> Quoting {
        match (self, byte) {
            (Quoting::Quoted, b'"') => Quoting::Closed,
            (Quoting::Quoted, _) | (Quoting::Start | Quoting::Closed, b'"') => Quoting::Quoted,
            _ if is_separator || byte == b'\n' => Quoting::Start,
            _ => Quoting::Plain,
        }
    }
}

/// Finds the ends of the rows of one file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RowEnds {
    /// `None` before the header.
    separator: Option<u8>,
}

impl RowEnds {
    /// For the rows after `header`, if that was passed.
    pub(crate) fn after(header: Option<&[u8]>) -> RowEnds {
        RowEnds {
            separator: header
                .map(|header| Columns::parse(clean(header)).map_or(b',', |columns| columns.separator)),
        }
    }

    /// The newline after the first row of `bytes`. A row with a stray quote ends with its first line, so that it takes no others along.
    /// `is_all` if no more bytes follow.
    pub(super) fn find(&mut self, bytes: &[u8], is_all: bool) -> Option<usize> {
        let end = self.end(bytes, is_all)?;
        if self.separator.is_none() && may_be_header(&bytes[..end]) {
            *self = RowEnds::after(Some(&bytes[..end]));
        }
        Some(end)
    }

    /// Returns whether an unfinished row ends within quotes.
    pub(crate) fn is_in_quotes(self, row: &[u8]) -> bool {
        row.iter().fold(Quoting::Start, |quoting, byte| self.next(quoting, *byte)) == Quoting::Quoted
    }

    fn next(self, quoting: Quoting, byte: u8) -> Quoting {
        quoting.after(byte, self.separator.map_or_else(|| SEPARATORS.contains(&byte), |it| it == byte))
    }

    fn end(self, bytes: &[u8], is_all: bool) -> Option<usize> {
        let (mut quoting, mut line_end) = (Quoting::Start, None);
        let start = if bytes.starts_with(BYTE_ORDER_MARK) { BYTE_ORDER_MARK.len() } else { 0 };
        for (at, &byte) in bytes.iter().enumerate().skip(start) {
            let next = self.next(quoting, byte);
            let is_stray = (quoting, next) == (Quoting::Closed, Quoting::Plain) && byte != b'\r';
            if line_end.is_some() && (is_stray || at > MAX_QUOTED) {
                return line_end;
            }
            match (byte, next) {
                (b'\n', Quoting::Start) => return Some(at),
                (b'\n', _) => line_end = line_end.or(Some(at)),
                _ => {}
            }
            quoting = next;
        }
        line_end.filter(|_| is_all && quoting == Quoting::Quoted)
    }
}

/// Returns whether `row` is the header, if no row before it is.
pub(crate) fn may_be_header(row: &[u8]) -> bool {
    !is_empty(clean(row), &SEPARATORS) && !is_title(clean(row))
}

/// Returns whether a row has three or more fields, and all but the first are empty: a spreadsheet saves a title so.
fn is_title(row: &[u8]) -> bool {
    let Some(&separator) = row.last().filter(|last| SEPARATORS.contains(last)) else { return false };
    fields(row, separator).is_ok_and(|fields| fields.len() > 2 && fields[1..].iter().all(String::is_empty))
}

/// Turns the rows of one file into JSON objects.
#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    /// `None` before the header.
    columns: Option<Result<Columns, String>>,
    /// They are those of all files, which need no header.
    is_given: bool,
    /// The last row, if it was taken as the header: the next one may show that it was none.
    header: Option<Vec<u8>>,
    doubt: Option<Doubt>,
    has_new_header: bool,
}

/// A row that was taken as the header, and may be none.
#[derive(Clone, Debug)]
pub(crate) struct Doubt {
    pub(crate) row: Vec<u8>,
    /// The name in it that looks like a value.
    pub(crate) name: String,
}

#[derive(Clone, Debug)]
struct Columns {
    separator: u8,
    names: Vec<String>,
    /// The header has a space after each separator, so that spaces around the values are no part of them.
    is_padded: bool,
}

impl Table {
    /// For files without a header. `names` are written as one.
    ///
    /// # Errors
    /// Says what is wrong with them.
    pub(crate) fn with_columns(names: &str) -> Result<Table, String> {
        if is_empty(names.as_bytes(), &SEPARATORS) {
            return Err("it has no names".into());
        }
        Ok(Table { columns: Some(Ok(Columns::parse(names.as_bytes())?)), is_given: true, ..Table::default() })
    }

    /// Passes over a row that an earlier run has read. It may be a header.
    pub(crate) fn pass(&mut self, row: &[u8]) {
        let row = clean(row);
        match &self.columns {
            None if may_be_header(row) => self.columns = Some(Columns::parse(row)),
            Some(Ok(columns))
                if columns.may_end_at(row)
                    && columns.split(row).is_ok_and(|fields| columns.end_at(&fields, self.is_given)) =>
            {
                self.columns = Some(Columns::parse(row));
            }
            _ => {}
        }
    }

    /// Returns the object for a row; `None` for the header, and for an empty row.
    ///
    /// # Errors
    /// Says what is wrong with the row, or with the header.
    pub(crate) fn read(&mut self, row: &[u8]) -> Result<Option<Vec<u8>>, String> {
        let row = clean(row);
        let separators = match &self.columns {
            Some(Ok(columns)) => std::slice::from_ref(&columns.separator),
            _ => &SEPARATORS,
        };
        if is_empty(row, separators) {
            return Ok(None);
        }
        let Some(columns) = &self.columns else {
            if is_title(row) {
                return Err("it is a title above the header".into());
            }
            let columns = self.columns.insert(Columns::parse(row)).as_ref().map_err(Clone::clone)?;
            match columns.names.iter().find(|name| is_value(name)) {
                Some(name) => self.doubt = Some(Doubt { row: row.to_vec(), name: name.clone() }),
                None => self.header = Some(row.to_vec()),
            }
            return Ok(None);
        };
        let columns = columns.as_ref().map_err(|why| format!("the file has no valid header ({why})"))?;
        let fields = columns.split(row)?;
        // Exports that were put together. In a single column it may be a value.
        if (columns.names.len() > 1 || self.is_given) && columns.are(&fields, self.is_given) {
            return Ok(None);
        }
        if columns.end_at(&fields, self.is_given) {
            (self.columns, self.has_new_header) = (Some(Columns::parse(row)), true);
            return Ok(None);
        }
        let names = &columns.names;
        if let Some(row) = self.header.take() {
            let alike = names.iter().zip(&fields).find(|(name, field)| has_digits_as(name, field));
            self.doubt = alike.map(|(name, _)| Doubt { row, name: name.clone() });
        }
        if fields.len() != names.len() {
            return Err(format!(
                "{} has {}, but this row has {}{}",
                if self.is_given { "--columns" } else { "the header" },
                counted(names.len() as u64, "field"),
                fields.len(),
                if names.len() == 1 && !self.is_given {
                    " (if the first row is a title, remove it)"
                } else {
                    ""
                }
            ));
        }
        let pair = |(name, field): (&String, String)| {
            format!("{}:{}", serde_json::Value::from(name.as_str()), serde_json::Value::from(field))
        };
        let pairs: Vec<String> = names.iter().zip(fields).map(pair).collect();
        Ok(Some(format!("{{{}}}", pairs.join(",")).into_bytes()))
    }

    /// Returns whether the last row was the header of other columns.
    pub(crate) fn take_new_header(&mut self) -> bool {
        std::mem::take(&mut self.has_new_header)
    }

    /// Returns whether the first row of a file is its header.
    pub(crate) fn has_header_row(&self) -> bool {
        !self.is_given
    }

    /// The doubt about the header that the last row has raised.
    pub(crate) fn take_doubt(&mut self) -> Option<Doubt> {
        self.doubt.take()
    }
}

/// Returns whether both have digits, and the same runs of letters, digits and other characters, as `A9` and `B10` have.
fn has_digits_as(name: &str, field: &str) -> bool {
    let runs = |text: &str| {
        let class = |c: char| {
            if c.is_ascii_digit() {
                '0'
            } else if c.is_alphabetic() {
                'a'
            } else {
                c
            }
        };
        let mut runs: Vec<char> = text.trim().chars().map(class).collect();
        runs.dedup();
        runs
    };
    runs(name).contains(&'0') && runs(name) == runs(field)
}

/// Returns whether a name of a column is a number, a date, a time, or an ID such as `ORD-1001` or a UUID.
fn is_value(name: &str) -> bool {
    let is_figure = |text: &str| {
        text.contains(|c: char| c.is_ascii_digit())
            && text.chars().all(|c| c.is_ascii_digit() || " +-.,:/TZ".contains(c))
    };
    let number = name.trim_start_matches(|c: char| c.is_ascii_uppercase());
    let is_hex = name.len() >= MIN_HEX
        && name.contains(|c: char| c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_hexdigit() || c == '-');
    is_hex || is_figure(name) || number.len() >= MIN_ID && is_figure(number)
}

impl Columns {
    fn parse(header: &[u8]) -> Result<Columns, String> {
        if header.starts_with(b"{\"") {
            return Err("it is JSON: send JSON Lines without --csv".into());
        }
        if header.contains(&b'\r') && !header.contains(&b'\n') {
            return Err(r"carriage returns alone end its rows: convert it with tr '\r' '\n'".into());
        }
        let splits = SEPARATORS.into_iter().map(|separator| (separator, fields(header, separator)));
        // With one column, a comma in a row is a mistake.
        let count = |(separator, names): &(u8, Result<Vec<String>, String>)| {
            let count = names.as_ref().map_or(0, Vec::len);
            (count > 1 && *separator != b'|', count, count < 2 && *separator == b',')
        };
        let best = splits.max_by_key(count);
        let (separator, given) = best.unwrap_or((b',', Ok(Vec::new())));
        let mut names: Vec<String> = Vec::new();
        let given = given?;
        let is_padded = given.len() > 1 && given[1..].iter().all(|name| name.starts_with(' '));
        for (name, number) in
            given.iter().map(|name| if is_padded { unpadded(name) } else { name.trim() }).zip(1..)
        {
            // A byte-order mark that was converted as if it were text.
            let name = name.trim_start_matches("ï»¿");
            let is_free = !name.is_empty() && !names.iter().any(|other| other == name);
            names.push(if is_free { name.to_owned() } else { format!("{name}_{number}") });
        }
        Ok(Columns { separator, names, is_padded })
    }

    fn split(&self, row: &[u8]) -> Result<Vec<String>, String> {
        let fields = fields(row, self.separator)?;
        Ok(if self.is_padded {
            fields.iter().map(|field| unpadded(field).to_owned()).collect()
        } else {
            fields
        })
    }

    /// Returns whether `fields` are the names. Those that are `given` on the command line may have another case.
    fn are(&self, fields: &[String], are_given: bool) -> bool {
        let is_name = |((field, name), number): ((&String, &String), usize)| {
            let field = field.trim();
            field == name
                || are_given && field.eq_ignore_ascii_case(name)
                || name.strip_prefix(field).is_some_and(|added| added == format!("_{number}"))
        };
        fields.len() == self.names.len() && fields.iter().zip(&self.names).zip(1..).all(is_name)
    }

    /// Returns false if `row` lacks the first name, so that it need not be split. Quotes in a name would be doubled.
    fn may_end_at(&self, row: &[u8]) -> bool {
        self.names.first().is_some_and(|name| {
            name.contains('"')
                || row.windows(name.len()).any(|part| part.eq_ignore_ascii_case(name.as_bytes()))
        })
    }

    /// Returns whether a row is the header of other columns. It has the names in another order or case; or it has all or begins with the first, has at
    /// least half of them, and nothing like a value. Names that are `given` on the command line may only come in another order.
    fn end_at(&self, fields: &[String], are_given: bool) -> bool {
        let is = |field: &String, name: &String| field.trim().eq_ignore_ascii_case(name);
        let has = |name: &String| fields.iter().any(|field| is(field, name));
        // Every such header has the first name, and few rows do.
        if !self.names.first().is_some_and(has) {
            return false;
        }
        let found = self.names.iter().filter(|name| has(name)).count();
        let is_reordered = found == self.names.len() && found == fields.len();
        let is_changed = || {
            (found == self.names.len()
                || fields.first().zip(self.names.first()).is_some_and(|(field, name)| is(field, name)))
                && 2 * found >= self.names.len()
                && !fields.iter().any(|field| field.trim().is_empty() || is_value(field))
        };
        found > 1 && (is_reordered || !are_given && is_changed()) && !self.are(fields, are_given)
    }
}

/// A field without the spaces around it, and without quotes within these.
fn unpadded(field: &str) -> &str {
    let inner = field.trim().strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    inner.filter(|inner| field.starts_with(' ') && !inner.contains('"')).unwrap_or(field.trim())
}

/// A row without its byte-order mark and carriage return, and without the NUL bytes of a truncated file.
fn clean(row: &[u8]) -> &[u8] {
    trim(&row[row.iter().take_while(|byte| **byte == 0).count()..])
}

/// Spreadsheets end with rows of nothing but separators, and may begin with `sep=;`.
fn is_empty(row: &[u8], separators: &[u8]) -> bool {
    row.strip_prefix(b"sep=")
        .unwrap_or(row)
        .iter()
        .all(|byte| separators.contains(byte) || byte.is_ascii_whitespace())
}

fn fields(row: &[u8], separator: u8) -> Result<Vec<String>, String> {
    let row = std::str::from_utf8(row).map_err(|error| not_utf8(&row[error.valid_up_to()..]))?;
    let (mut fields, mut field, mut quoting) = (Vec::new(), String::new(), Quoting::Start);
    for character in row.chars() {
        let byte = u8::try_from(character).unwrap_or(u8::MAX);
        let next = quoting.after(byte, byte == separator);
        match (quoting, next) {
            (Quoting::Closed, Quoting::Plain) => {
                return Err(format!("field {} goes on after its closing quote", fields.len() + 1));
            }
            (_, Quoting::Start) if byte == b'\n' => {
                return Err(format!("field {} has a stray quote", fields.len() + 1));
            }
            (_, Quoting::Start) => fields.push(std::mem::take(&mut field)),
            (Quoting::Start, Quoting::Quoted) | (_, Quoting::Closed) => {}
            _ => field.push(character),
        }
        quoting = next;
    }
    if quoting == Quoting::Quoted {
        return Err(format!("field {} has no closing quote", fields.len() + 1));
    }
    fields.push(field);
    Ok(fields)
}

#[cfg(test)]
mod tests;
