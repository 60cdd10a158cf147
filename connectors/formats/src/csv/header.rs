//! Finds the header of a table, and reads its names.

use std::collections::HashSet;
use std::sync::Arc;

use super::{SEPARATORS, clean, fields, is_empty};
use crate::error::{Error, ErrorKind};

/// Characters after the letters of an ID: `Q1` and `PM10` are names.
const MIN_ID: usize = 3;
/// Characters of an ID in hexadecimal digits.
const MIN_HEX: usize = 8;
/// Digits at the end of a key by which another one is recognized. Keys may differ in length.
const KEY_END: usize = 3;
/// Names of a row that a message lists.
const MAX_LISTED: usize = 20;
const TOTALS: [&str; 9] =
    ["total", "totals", "subtotal", "grand total", "sum", "summe", "gesamt", "gesamtsumme", "zwischensumme"];
const SUBTOTALS: [&str; 2] = ["subtotal", "zwischensumme"];
const AVERAGES: [&str; 2] = ["average", "durchschnitt"];
const TAXES: [&str; 3] = ["vat", "tax", "mwst"];
/// Words that a footer begins with.
const FOOTERS: [&str; 11] = [
    "exported",
    "export",
    "generated",
    "created",
    "printed",
    "report",
    "end",
    "page",
    "erstellt",
    "exportiert",
    "seite",
];
/// Words that a last row has beside a number, as in `(2 rows)`.
const COUNTS: [&str; 8] = ["row", "rows", "records", "lines", "orders", "items", "count", "total"];

/// The column of the key, if there is one. The header is then the first row that has it, and need not be guessed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct KeyColumn(pub(super) Option<Arc<str>>);

impl KeyColumn {
    /// Returns whether `row` is the header, if no row before it is.
    pub(super) fn is_header(&self, row: &[u8]) -> bool {
        let row = clean(row);
        !is_empty(row, &SEPARATORS) && self.check_header(row).is_ok()
    }

    /// Says why a row that is not empty is no header.
    pub(super) fn check_header(&self, row: &[u8]) -> Result<(), Error> {
        match &self.0 {
            None if is_title(row) => Err("it is a title above the header".into()),
            None => Ok(()),
            Some(key) => match Columns::parse(row)? {
                columns if self.is_of_header(&columns) => Ok(()),
                columns if self.is_in(&columns) => Err(Error::new(
                    ErrorKind::Title,
                    format!("it has only {key} and a number, as a title has"),
                )),
                Columns { names, .. }
                    if (2..=MAX_LISTED).contains(&names.len())
                        && are_names(&names)
                        && !names[1..].iter().all(|name| name.starts_with('_'))
                        && !names[0].contains(char::is_numeric) =>
                {
                    Err(Error::new(
                        ErrorKind::NoKeyColumn,
                        format!(
                            "a header with the column {key} must come first, and this row has {}",
                            names.join(", ")
                        ),
                    ))
                }
                _ => Err(Error::new(
                    ErrorKind::NoHeader,
                    format!("it comes before any header with the column {key}"),
                )),
            },
        }
    }

    /// Returns whether one of the columns is that of the key, or none has to be.
    pub(super) fn is_in(&self, columns: &Columns) -> bool {
        self.0.as_ref().is_none_or(|key| columns.names.iter().any(|name| name.eq_ignore_ascii_case(key)))
    }

    /// Returns whether a row with these names has the key, and is no part of a title such as `ID,4711`.
    fn is_of_header(&self, columns: &Columns) -> bool {
        let is_spelt_so = self.0.as_deref().is_some_and(|key| columns.names.iter().any(|name| name == key));
        let is_number = |name: &str| is_figure(name) && !name.starts_with(char::is_alphabetic);
        // Empty names have got a number after an underscore.
        let empty = columns.names.iter().filter(|name| name.strip_prefix('_').is_some_and(is_figure)).count();
        let count = columns.names.len() - if is_spelt_so && empty == 1 { 0 } else { empty };
        let is_title = count == 2 && columns.names.iter().any(|name| is_number(name));
        self.is_in(columns) && !is_title
    }

    /// Reads a header.
    pub(super) fn columns(&self, header: &[u8]) -> Result<Columns, Error> {
        let columns = Columns::parse(header)?;
        let is_it = |name: &String| self.0.as_ref().is_some_and(|key| name.eq_ignore_ascii_case(key));
        Ok(Columns { key: columns.names.iter().position(is_it), ..columns })
    }

    /// Returns whether a row shows the header to be a title such as `Export,ID,4711`: a value follows the key there, and the row has none, but
    /// the key, spelt as there or as it was given.
    pub(super) fn is_after_title(&self, title: &Columns, fields: &[String]) -> bool {
        let Some([key, next, ..]) = title.key.and_then(|at| title.names.get(at..)) else { return false };
        let names = [self.0.as_deref(), Some(key)];
        is_value(next) && fields.iter().any(|field| names.contains(&Some(field.trim()))) && are_names(fields)
    }

    /// The name of a column in JSON. That of the key is spelt as it was given.
    pub(super) fn field_name<'a>(&'a self, name: &'a str, names: &[String]) -> &'a str {
        let is_it = |key: &&str| {
            key.eq_ignore_ascii_case(name)
                && names.iter().filter(|name| key.eq_ignore_ascii_case(name)).count() == 1
        };
        self.0.as_deref().filter(is_it).unwrap_or(name)
    }
}

/// Returns whether a row has three or more fields, and all but the first are empty: a spreadsheet saves a title so.
fn is_title(row: &[u8]) -> bool {
    let Some(&separator) = row.last().filter(|last| SEPARATORS.contains(last)) else { return false };
    fields(row, separator, false)
        .is_ok_and(|fields| fields.len() > 2 && fields[1..].iter().all(String::is_empty))
}

/// The names of a header.
#[derive(Clone, Debug)]
pub(super) struct Columns {
    pub(super) separator: u8,
    pub(super) names: Vec<String>,
    /// The header has a space after each separator, so that spaces around the values are no part of them.
    pub(super) is_padded: bool,
    /// The column of the key.
    key: Option<usize>,
}

/// Returns whether both have digits, and the same runs of letters, digits and other characters, as `A9` and `B10` have.
pub(super) fn has_digits_as(name: &str, field: &str) -> bool {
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

fn is_one_of(words: &[&str], text: &str) -> bool {
    words.iter().any(|word| text.eq_ignore_ascii_case(word))
}

fn first_word(text: &str) -> &str {
    text.trim().split([' ', ':']).next().unwrap_or_default()
}

/// Returns whether a row is one text, which begins as a footer or a comment does.
pub(super) fn is_remark(fields: &[String]) -> bool {
    matches!(fields, [text] if !text.contains([',', ';', '\t', '|']) && is_footer(text.trim()))
}

fn is_footer(text: &str) -> bool {
    text.starts_with(['#', '*', '-', '=']) || is_one_of(&FOOTERS, first_word(text))
}

/// Returns whether no field is empty, or like a value.
fn are_names(fields: &[String]) -> bool {
    !fields.iter().any(|field| field.trim().is_empty() || is_value(field))
}

/// Returns whether a text is a number, a date or a time.
fn is_figure(text: &str) -> bool {
    text.contains(|c: char| c.is_ascii_digit())
        && text.chars().all(|c| c.is_ascii_digit() || " +-.,:/TZ".contains(c))
}

/// Returns whether a name of a column is a number, a date, a time, or an ID such as `ORD-1001` or a UUID.
pub(super) fn is_value(name: &str) -> bool {
    let number = name.trim_start_matches(|c: char| c.is_ascii_uppercase());
    let is_hex = name.len() >= MIN_HEX
        && name.contains(|c: char| c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_hexdigit() || c == '-');
    is_hex || is_figure(name) || number.len() >= MIN_ID && is_figure(number)
}

impl Columns {
    pub(super) fn parse(header: &[u8]) -> Result<Columns, Error> {
        if header.starts_with(b"{\"") {
            return Err(Error::new(ErrorKind::NotCsv, "it is JSON"));
        }
        let mut unquoted = header.split(|byte| *byte == b'"').step_by(2);
        if unquoted.any(|part| part.contains(&b'\r')) && !header.contains(&b'\n') {
            return Err(
                r"carriage returns alone end its rows, but not its first line: convert it with tr '\r' '\n'"
                    .into(),
            );
        }
        let splits = SEPARATORS.into_iter().map(|separator| (separator, fields(header, separator, false)));
        // With one column, a comma in a row is a mistake.
        let count = |(separator, names): &(u8, Result<Vec<String>, Error>)| {
            let count = match names {
                Err(error) if *error.kind() == ErrorKind::TooManyFields => usize::MAX,
                names => names.as_ref().map_or(0, Vec::len),
            };
            // A comma in a name has a space after it, and another separator comes first then.
            let is_prose = *separator == b','
                && matches!(names.as_deref(), Ok([first, rest @ ..]) if first.contains([';', '\t']) && rest.iter().all(|name| name.starts_with(' ')));
            // A separator within the quotes of a name leaves these in the parts.
            let is_whole = names.iter().flatten().all(|name| !name.contains('"') || name.starts_with(' '));
            (
                count > 1 && *separator != b'|',
                count > 1 && is_whole,
                count > 1 && !is_prose,
                count,
                count < 2 && *separator == b',',
            )
        };
        let best = splits.max_by_key(count);
        let (separator, given) = best.unwrap_or((b',', Ok(Vec::new())));
        let (mut names, mut taken) = (Vec::new(), HashSet::new());
        let given = given?;
        let is_padded = given.len() > 1 && given[1..].iter().all(|name| name.starts_with(' '));
        let given = if is_padded { fields(header, separator, true).unwrap_or(given) } else { given };
        for (name, number) in given.iter().map(|name| name.trim()).zip(1..) {
            // A byte-order mark that was converted as if it were text.
            let name = name.trim_start_matches("ï»¿");
            let is_free = !name.is_empty() && !taken.contains(name);
            let name = if is_free { name.to_owned() } else { format!("{name}_{number}") };
            taken.insert(name.clone());
            names.push(name);
        }
        Ok(Columns { separator, names, is_padded, key: None })
    }

    pub(super) fn split(&self, row: &[u8]) -> Result<Vec<String>, Error> {
        fields(row, self.separator, self.is_padded)
    }

    /// Returns whether a row has several lines, and over two thirds of them have as many separators as the header. Prose has a space after them.
    pub(super) fn fit_lines_of(&self, row: &[u8]) -> bool {
        let fits = |line: &&[u8]| {
            let mut fields = line.split(|byte| *byte == self.separator);
            fields.clone().count() == self.names.len()
                && (self.is_padded || !fields.any(|field| field.starts_with(b" ")))
        };
        let newline = if row.contains(&b'\n') { b'\n' } else { b'\r' };
        let lines = || row.split(|byte| *byte == newline).filter(|line| !line.trim_ascii().is_empty());
        let fitting = || lines().filter(fits).count();
        self.names.len() > 1 && row.contains(&newline) && fitting() > 1 && 3 * fitting() > 2 * lines().count()
    }

    /// Returns whether `fields` are the names. Those that are `given` may have another case.
    pub(super) fn are(&self, fields: &[String], are_given: bool) -> bool {
        let is_name = |((field, name), number): ((&String, &String), usize)| {
            let field = field.trim();
            field == name
                || are_given && field.eq_ignore_ascii_case(name)
                || name.strip_prefix(field).is_some_and(|added| added == format!("_{number}"))
        };
        fields.len() == self.names.len() && fields.iter().zip(&self.names).zip(1..).all(is_name)
    }

    /// Returns false if `row` has neither the first name nor that of the key, so that it need not be split. Quotes in a name would be doubled.
    pub(super) fn may_end_at(&self, row: &[u8]) -> bool {
        self.names.first().into_iter().chain(self.key.and_then(|at| self.names.get(at))).any(|name| {
            name.contains('"')
                || row.windows(name.len()).any(|part| part.eq_ignore_ascii_case(name.as_bytes()))
        })
    }

    /// Returns whether a row of several fields has the name of the key in that column.
    fn has_key_name(&self, fields: &[String]) -> bool {
        let key = self.key.and_then(|at| fields.get(at).zip(self.names.get(at)));
        fields.len() > 1 && key.is_some_and(|(field, name)| field.trim().eq_ignore_ascii_case(name))
    }

    /// Returns whether a row may be a header: it has the name of the key in that column, or in another one and nothing like a value.
    pub(super) fn may_be_header(&self, fields: &[String]) -> bool {
        let is_key = |field: &String| {
            self.key.and_then(|at| self.names.get(at)).is_some_and(|key| key == field.trim())
        };
        self.has_key_name(fields)
            || fields.len() > 1 && fields.iter().any(is_key) && !fields.iter().any(|field| is_value(field))
    }

    /// The key of a row that may be damaged. Unless it has all its fields, only the first column is certain. A row to
    /// which another may be joined has none: a correction of the first would hide the second.
    pub(super) fn key_of(&self, row: &str) -> Option<String> {
        let key = match self.split(row.as_bytes()) {
            Ok(fields) if fields.len() == self.names.len() => fields.get(self.key?)?.clone(),
            _ if self.key == Some(0) && !self.may_be_two(row) => {
                self.split(row.split_once(char::from(self.separator))?.0.as_bytes()).ok()?.pop()?
            }
            _ => return None,
        };
        Some(key.trim().to_owned())
            .filter(|key| !key.is_empty() && !key.contains(char::REPLACEMENT_CHARACTER))
    }

    /// Returns whether a row has so many fields that it may be two. With one too many, the first row ends in its second field, and
    /// the next key is joined to that.
    fn may_be_two(&self, row: &str) -> bool {
        let plain = |_| row.split(char::from(self.separator)).map(str::to_owned).collect();
        let fields: Vec<String> = self.split(row.as_bytes()).unwrap_or_else(plain);
        let digits = |field: &str| field.bytes().rev().take(KEY_END).take_while(u8::is_ascii_digit).count();
        let has_digit = |field: &str| field.contains(|c: char| c.is_ascii_digit());
        if fields.iter().skip(self.names.len()).all(|field| field.trim().is_empty()) {
            return false;
        }
        match (fields.len().saturating_sub(self.names.len()), &fields[..]) {
            (1, [key, second, ..]) if !has_digit(key) => second.len() >= key.len(),
            (1, [key, second, ..]) if key.contains(char::is_alphabetic) => has_digit(second),
            (1, [key, second, ..]) => digits(second) >= digits(key),
            _ => true,
        }
    }

    /// Returns whether the key of a row is one word with a digit.
    pub(super) fn has_numbered_key(&self, fields: &[String]) -> bool {
        self.key
            .and_then(|at| fields.get(at))
            .is_some_and(|key| key.contains(char::is_numeric) && !key.trim().contains(' '))
    }

    /// Returns whether a row may be a footer, or totals such as `Total net,,5`. `are_numbered` if the keys of the rows before it are.
    pub(super) fn may_be_footer(&self, fields: &[String], are_numbered: bool) -> bool {
        let is_sum = |key: &String| {
            are_numbered && !key.trim().is_empty() && !self.has_numbered_key(fields)
                || is_one_of(&TOTALS, first_word(key))
        };
        self.has_only_words(fields)
            || self.key.and_then(|at| fields.get(at)).is_some_and(is_sum)
                && fields.iter().any(|field| field.trim().is_empty())
    }

    /// Returns whether a row has several words as its key, and no other value.
    fn has_only_words(&self, fields: &[String]) -> bool {
        let filled = fields.iter().filter(|field| !field.trim().is_empty()).count();
        fields.len() > 2
            && filled == 1
            && self.key.and_then(|at| fields.get(at)).is_some_and(|key| key.trim().contains(' '))
    }

    /// Returns whether the key of a row is a word that spreadsheets have before their sums, a count of the rows, or the words of a footer.
    pub(super) fn has_totals(&self, fields: &[String]) -> bool {
        let is_total = |text: &str| is_one_of(&TOTALS, text.trim_end_matches(':'));
        let is_it = |key: &String| {
            let words = key.trim_matches(|c: char| !c.is_alphabetic());
            let is_count = key.contains(' ')
                && (key.contains(':') || !key.starts_with(char::is_alphabetic))
                && is_one_of(&COUNTS, words);
            // As in `Total EUR`.
            let has_unit = key.trim().rsplit_once(' ').is_some_and(|(words, unit)| {
                is_total(words) && !unit.contains(|c: char| c.is_lowercase() || c.is_numeric())
            });
            let is_subtotal = (has_unit
                || is_one_of(&TAXES, first_word(key)) && key.contains('%')
                || is_one_of(&SUBTOTALS, first_word(key))
                || is_one_of(&AVERAGES, key.trim().trim_end_matches(':')))
                && fields.iter().any(|field| field.trim().is_empty());
            is_count
                || is_subtotal
                || self.has_only_words(fields) && is_footer(key.trim())
                || is_total(key.trim())
        };
        self.key.and_then(|at| fields.get(at)).is_some_and(is_it)
    }

    /// Returns whether a row is the header of other columns. It has only their names, but fewer, or in another order or case. Or it has nothing like a value, and the name of the
    /// key in its place with another number of fields, all names, or the first one in its place and half of them. Names that are `given` may only come in another order.
    pub(super) fn end_at(&self, fields: &[String], are_given: bool) -> bool {
        let is = |field: &String, name: &String| field.trim().eq_ignore_ascii_case(name);
        let has = |name: &String| fields.iter().any(|field| is(field, name));
        if self.has_key_name(fields) && fields.len() != self.names.len() && are_names(fields) {
            return true;
        }
        // Every other header has the first name, and few rows do.
        if !self.names.first().is_some_and(has) {
            return false;
        }
        let in_row: HashSet<_> = fields.iter().map(|field| field.trim().to_ascii_lowercase()).collect();
        let found = self.names.iter().filter(|name| in_row.contains(&name.to_ascii_lowercase())).count();
        let is_reordered = found == fields.len() && (found == self.names.len() || !are_given);
        let is_changed = || {
            (found == self.names.len()
                || fields.first().zip(self.names.first()).is_some_and(|(field, name)| is(field, name)))
                && 2 * found >= self.names.len()
                && are_names(fields)
        };
        found > 1 && (is_reordered || !are_given && is_changed()) && !self.are(fields, are_given)
    }
}
