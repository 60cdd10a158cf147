//! CSV as RFC 4180 has it, with commas, semicolons, tabs or bars: where rows end, and a row as a JSON object with the names of the header.
//!
//! It is strict about quotes, unlike the `csv` crate: a stray one would make one row of several in silence.

mod header;
mod row_ends;
mod write;

use self::header::{Columns, KeyColumn, has_digits_as, is_remark, is_value};
pub use self::row_ends::RowEnds;
pub(crate) use self::row_ends::Search;
pub(crate) use self::write::{quoted, without_formula};
use crate::encoding::{after_nuls, not_utf8, trim};
use crate::error::{Error, ErrorKind};
use crate::warning::Warning;

/// Characters of a row that a warning shows.
const MAX_SHOWN: usize = 80;
/// If the header has as many of two, the later one counts. The first counts only if there is no other: names may have it.
const SEPARATORS: [u8; 4] = *b"|,;\t";
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
/// The most fields of a row.
pub const MAX_COLUMNS: usize = 32_768;

/// Where in a field a byte is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Quoting {
    #[default]
    Start,
    Plain,
    Quoted,
    /// After a quote in a quoted field: that ends, or the quote is doubled.
    Closed,
    /// In the spaces after a closing quote.
    Padding,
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

    /// The state after a space around a field or its quotes, in a file that pads its fields. `None` for any other byte.
    fn after_padding(self, byte: u8, is_separator: bool) -> Option<Quoting> {
        match self {
            _ if is_separator || !b" \t".contains(&byte) => None,
            Quoting::Start => Some(Quoting::Start),
            Quoting::Closed | Quoting::Padding => Some(Quoting::Padding),
            Quoting::Plain | Quoting::Quoted => None,
        }
    }
}

/// Turns the rows of one file into JSON objects.
#[derive(Clone, Debug, Default)]
pub struct Table {
    /// `None` before the header.
    columns: Option<Result<Columns, Error>>,
    /// They are those of all files, which need no header.
    is_given: bool,
    key: KeyColumn,
    /// The last row, if it was taken as the header: the next one may show that it was none.
    header: Option<Vec<u8>>,
    doubt: Option<Doubt>,
    /// The last row with values had a digit in its first field, and whether an empty row has followed it.
    after_id: Option<bool>,
    /// Rows with a digit in their keys, since the last full one without.
    numbered: usize,
    /// A warning about the last row.
    warning: Option<Warning>,
}

/// A row that was taken as the header, and may be none.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Doubt {
    /// Its bytes.
    pub row: Vec<u8>,
    /// The name in it that looks like a value.
    pub name: String,
}

impl Table {
    /// `names` are those of files without a header, and written as one. With the name of a `key` column, the header is the first row that has it.
    ///
    /// # Errors
    /// The names are invalid, or lack the key.
    pub fn new(names: Option<&str>, key: Option<&str>) -> Result<Table, Error> {
        let key = KeyColumn(key.map(Into::into));
        let Some(names) = names else { return Ok(Table { key, ..Table::default() }) };
        if is_empty(names.as_bytes(), &SEPARATORS) {
            return Err("it has no names".into());
        }
        let columns = Columns::parse(names.as_bytes())?;
        if !key.is_in(&columns) {
            return Err(Error::new(ErrorKind::NoKeyColumn, "it lacks the name of the key"));
        }
        Ok(Table { columns: Some(Ok(columns)), is_given: true, key, ..Table::default() })
    }

    /// Where the rows of a file end that is read from its first one.
    pub fn row_ends(&self) -> RowEnds {
        RowEnds::new(self.columns.iter().flatten().next(), self.key.clone())
    }

    /// Takes a row as the header of those after it. Without the key it is none, and they are invalid.
    fn begin_at(&mut self, row: &[u8]) -> Result<(), Error> {
        self.columns = None;
        self.key.check_header(row)?;
        self.columns = Some(self.key.columns(row));
        Ok(())
    }

    fn is_empty(&self, row: &[u8]) -> bool {
        match &self.columns {
            Some(Ok(columns)) => is_empty(row, &[columns.separator]),
            _ => is_empty(row, &SEPARATORS),
        }
    }

    /// Returns whether a row ends the rows of these columns.
    fn is_next_header(&self, columns: &Columns, fields: &[String]) -> bool {
        columns.end_at(fields, self.is_given) || self.key.is_after_title(columns, fields)
    }

    /// Passes over a row that an earlier run has read. It may be a header.
    #[doc(hidden)]
    pub fn pass(&mut self, row: &[u8]) {
        let row = clean(row);
        if self.is_empty(row) {
            return;
        }
        let is_header = match &self.columns {
            None => true,
            Some(columns) => columns.as_ref().is_ok_and(|columns| {
                columns.may_end_at(row)
                    && columns.split(row).is_ok_and(|fields| self.is_next_header(columns, &fields))
            }),
        };
        if is_header {
            // That run has reported it.
            let _ = self.begin_at(row);
        }
    }

    /// Returns the object for a row; `None` for the header, and for an empty row.
    ///
    /// # Errors
    /// Says what is wrong with the row, or with the header.
    pub fn read(&mut self, row: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        let row = clean(row);
        if self.is_empty(row) {
            self.after_id = self.after_id.map(|_| true);
            return Ok(None);
        }
        let Some(columns) = &self.columns else {
            self.begin_at(row)?;
            if let Some(columns) = &self.columns {
                let columns = columns.as_ref().map_err(Clone::clone)?;
                match columns.names.iter().find(|name| is_value(name)) {
                    _ if self.key.0.is_some() => {}
                    Some(name) => self.doubt = Some(Doubt { row: row.to_vec(), name: name.clone() }),
                    None => self.header = Some(row.to_vec()),
                }
            }
            return Ok(None);
        };
        let columns =
            columns.as_ref().map_err(|why| why.with_text(format!("the file has no valid header ({why})")))?;
        let fields = columns.split(row)?;
        // Exports that were put together. In a single column it may be a value.
        if (columns.names.len() > 1 || self.is_given) && columns.are(&fields, self.is_given) {
            return Ok(None);
        }
        if self.is_next_header(columns, &fields) {
            self.begin_at(row)?;
            self.warning = Some(Warning::NewHeader);
            return Ok(None);
        }
        let names = &columns.names;
        if let Some(row) = self.header.take() {
            let alike = names.iter().zip(&fields).find(|(name, field)| has_digits_as(name, field));
            self.doubt = alike.map(|(name, _)| Doubt { row, name: name.clone() });
        }
        if fields.len() != names.len() {
            return Err(format!(
                "{} has {} field{}, but this row has {}{}",
                if self.is_given { "the given header" } else { "the header" },
                names.len(),
                if names.len() == 1 { "" } else { "s" },
                fields.len(),
                if names.len() == 1 && !self.is_given {
                    " (if the first row is a title, remove it)"
                } else if fields.len() == 1 && row.iter().any(|byte| SEPARATORS.contains(byte)) {
                    " (it has another separator: a file can have only one)"
                } else {
                    ""
                }
            )
            .into());
        }
        if columns.has_totals(&fields) {
            return Err(Error::new(ErrorKind::Totals, "it looks like a line of totals or a footer"));
        }
        let has_digit = |field: &String| field.contains(|c: char| c.is_ascii_digit());
        let is_after_gap = self.after_id == Some(true);
        self.after_id = fields.first().is_some_and(has_digit).then_some(false);
        if columns.has_numbered_key(&fields) {
            self.numbered += 1;
        } else if !fields.iter().any(|field| field.trim().is_empty()) {
            self.numbered = 0;
        }
        if columns.may_be_header(&fields) {
            self.warning = Some(Warning::MayBeHeader);
        } else if columns.may_be_footer(&fields, self.numbered > 1) {
            let start: String = String::from_utf8_lossy(row).trim().chars().take(MAX_SHOWN).collect();
            self.warning = Some(Warning::MayBeFooter { start });
        } else if is_after_gap && !fields.iter().any(has_digit) {
            self.warning = Some(Warning::MayBeNextTable);
        } else if columns.fit_lines_of(row) {
            self.warning = Some(Warning::MayBeStrayQuotes);
        }
        let pair = |(name, field): (&String, String)| {
            let name = self.key.field_name(name, names);
            format!("{}:{}", serde_json::Value::from(name), serde_json::Value::from(field))
        };
        let pairs: Vec<String> = names.iter().zip(fields).map(pair).collect();
        Ok(Some(format!("{{{}}}", pairs.join(",")).into_bytes()))
    }

    /// Returns whether a row has as many fields as the header, and that several.
    #[doc(hidden)]
    pub fn fits(&self, row: &[u8]) -> bool {
        self.columns.iter().flatten().any(|columns| {
            columns.names.len() > 1
                && columns.split(clean(row)).is_ok_and(|fields| fields.len() == columns.names.len())
        })
    }

    /// Returns whether the columns of the next row are known.
    #[doc(hidden)]
    pub fn has_columns(&self) -> bool {
        matches!(self.columns, Some(Ok(_)))
    }

    /// Returns whether a row above the header has too few values to be one of the table.
    #[doc(hidden)]
    pub fn is_title(&self, row: &[u8]) -> bool {
        self.columns.iter().flatten().any(|columns| {
            columns.split(clean(row)).is_ok_and(|fields| {
                let filled = fields.iter().filter(|field| !field.trim().is_empty()).count();
                !columns.has_numbered_key(&fields)
                    && (filled < 2
                        || fields.len() < columns.names.len() && filled == 2
                        || 2 * filled <= columns.names.len())
            })
        })
    }

    /// Returns whether an invalid row has totals, or is a footer.
    #[doc(hidden)]
    pub fn is_footer(&self, row: &[u8]) -> bool {
        self.columns.iter().flatten().any(|columns| {
            columns.split(clean(row)).is_ok_and(|fields| {
                columns.has_totals(&fields) || is_remark(&fields) && !columns.has_numbered_key(&fields)
            })
        })
    }

    /// The key of an invalid row, if that is whole and in its place.
    #[doc(hidden)]
    pub fn key_of(&self, row: &[u8]) -> Option<String> {
        self.columns.iter().flatten().find_map(|columns| columns.key_of(&String::from_utf8_lossy(clean(row))))
    }

    /// Returns whether a line is neither a row of values by itself, nor unknown for want of a header: many exports may have it.
    #[doc(hidden)]
    pub fn is_filler(&self, line: &[u8]) -> bool {
        self.columns.iter().flatten().any(|columns| {
            !columns.split(clean(line)).is_ok_and(|fields| {
                fields.len() == columns.names.len()
                    && !columns.has_totals(&fields)
                    && !self.is_empty(clean(line))
            })
        })
    }

    /// The warning about the last row.
    pub fn take_warning(&mut self) -> Option<Warning> {
        self.warning.take()
    }

    /// Returns whether the first row of a file is its header.
    #[doc(hidden)]
    pub fn has_header_row(&self) -> bool {
        !self.is_given
    }

    /// The doubt about the header that the last row has raised.
    pub fn take_doubt(&mut self) -> Option<Doubt> {
        self.doubt.take()
    }
}

/// A row without its byte-order mark and carriage return, and without the NUL bytes of a truncated file.
fn clean(row: &[u8]) -> &[u8] {
    trim(after_nuls(row))
}

/// Spreadsheets end with rows of nothing but separators, and may begin with `sep=;`.
fn is_empty(row: &[u8], separators: &[u8]) -> bool {
    row.strip_prefix(b"sep=")
        .unwrap_or(row)
        .iter()
        .all(|byte| separators.contains(byte) || byte.is_ascii_whitespace())
}

/// If the row `is_padded`, spaces around a field or its quotes are left out.
fn fields(row: &[u8], separator: u8, is_padded: bool) -> Result<Vec<String>, Error> {
    let row = std::str::from_utf8(row).map_err(|error| not_utf8(&row[error.valid_up_to()..]))?;
    let (mut fields, mut field, mut quoting) = (Vec::new(), String::new(), Quoting::Start);
    let finish = |field: String, last: Quoting| match is_padded && last == Quoting::Plain {
        true => field.trim().to_owned(),
        false => field,
    };
    for character in row.chars() {
        let byte = u8::try_from(character).unwrap_or(u8::MAX);
        if let Some(next) = quoting.after_padding(byte, byte == separator).filter(|_| is_padded) {
            quoting = next;
            continue;
        }
        let next = quoting.after(byte, byte == separator);
        match (quoting, next) {
            (Quoting::Closed | Quoting::Padding, Quoting::Plain) => {
                return Err(format!("field {} goes on after its closing quote", fields.len() + 1).into());
            }
            (_, Quoting::Start) if byte == b'\n' => {
                return Err(format!("field {} has a stray quote", fields.len() + 1).into());
            }
            (_, Quoting::Start) if fields.len() + 1 == MAX_COLUMNS => {
                return Err(Error::new(
                    ErrorKind::TooManyFields,
                    format!("it has more than {MAX_COLUMNS} fields, the most that a row can have"),
                ));
            }
            (_, Quoting::Start) => fields.push(finish(std::mem::take(&mut field), quoting)),
            (Quoting::Start, Quoting::Quoted) | (_, Quoting::Closed) => {}
            _ => field.push(character),
        }
        quoting = next;
    }
    if quoting == Quoting::Quoted {
        return Err(format!("field {} has no closing quote", fields.len() + 1).into());
    }
    fields.push(finish(field, quoting));
    Ok(fields)
}

#[cfg(test)]
mod tests;
