//! Templates: text with escapes for the parts of a record.
//!
//! The escapes are those of kcat and date where these agree: `%` and a letter, then braces that say how.

mod write;

use std::str::FromStr;

use netchan_proto::Timestamp;

pub(crate) use self::write::{Warnings, push};
use crate::error::Error;
use crate::field_path::FieldPath;
use crate::time;

/// A text with escapes for the parts of a record. It is parsed from a text such as `%t %k %j{user.id}{csv}`.
///
/// | escape | part | braces after it |
/// |---|---|---|
/// | `%s`, `%k`, `%c`, `%o`, `%S` | payload, key, channel, offset, size | `{base64}`, `{hex}`, `{json}`, `{csv}` (with `'` before a formula), `{raw-csv}` |
/// | `%h{NAME}`, `%j{PATH}` | a header, a JSON field | the same |
/// | `%n`, `%N` | name and id of the [holder](netchan_proto::Record::holder); without a name, its id | the same |
/// | `%t`, `%e` | time, event time | `{s}`, `{ms}`, `{us}`, `{ns}`, or a format of `strftime` |
/// | `%h`, `%%` | all headers, a percent sign | |
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template(pub(crate) Vec<Part>);

/// One piece of a template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// Text that is written as it stands.
    Literal(Vec<u8>),
    /// A field of the record, or nothing where the record has none.
    Field(Field, Encoding),
    Headers,
    Time(TimeOf, TimeFormat),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Field {
    Payload,
    Key,
    Channel,
    Node,
    NodeName,
    Offset,
    Size,
    Header(String),
    /// The field at this path, of a payload that is a JSON object.
    Json(Vec<String>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    Plain,
    Base64,
    Hex,
    Json,
    /// A field of CSV that no spreadsheet runs as a formula.
    Csv,
    RawCsv,
}

/// Which of a record's two times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimeOf {
    /// When the log appended the record.
    Log,
    /// When the event happened, or the log's time where the record doesn't say.
    Event,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TimeFormat {
    Rfc3339,
    /// An integer since 1970, with this many units per second.
    Unix(i64),
    Strftime(String),
}

impl Template {
    /// Returns the paths of its JSON fields.
    #[doc(hidden)]
    pub fn json_fields(&self) -> impl Iterator<Item = &[String]> {
        self.0.iter().filter_map(|part| match part {
            Part::Field(Field::Json(path), _) => Some(&path[..]),
            _ => None,
        })
    }

    /// Returns whether it writes the node.
    #[doc(hidden)]
    pub fn has_node(&self) -> bool {
        self.0.iter().any(|part| matches!(part, Part::Field(Field::Node | Field::NodeName, _)))
    }

    /// `%t %s`.
    #[doc(hidden)]
    pub fn timed() -> Template {
        Template(vec![
            Part::Time(TimeOf::Log, TimeFormat::Rfc3339),
            Part::Literal(b" ".to_vec()),
            Part::Field(Field::Payload, Encoding::Plain),
        ])
    }
}

impl FromStr for Template {
    type Err = Error;

    fn from_str(text: &str) -> Result<Template, Error> {
        let mut parts = Vec::new();
        let mut literal = Vec::new();
        let mut rest = text;
        while let Some(c) = next(&mut rest) {
            let part = match c {
                '\\' => {
                    literal.push(backslash(&mut rest)?);
                    continue;
                }
                '%' => match next(&mut rest) {
                    Some('%') => {
                        literal.push(b'%');
                        continue;
                    }
                    Some(letter) => percent(letter, &mut rest)?,
                    None => return Err("a single % at the end: write %%".into()),
                },
                c => {
                    literal.extend(c.encode_utf8(&mut [0; 4]).as_bytes());
                    continue;
                }
            };
            if !literal.is_empty() {
                parts.push(Part::Literal(std::mem::take(&mut literal)));
            }
            parts.push(part);
        }
        if !literal.is_empty() {
            parts.push(Part::Literal(literal));
        }
        Ok(Template(parts))
    }
}

fn next(rest: &mut &str) -> Option<char> {
    let c = rest.chars().next()?;
    *rest = &rest[c.len_utf8()..];
    Some(c)
}

fn percent(letter: char, rest: &mut &str) -> Result<Part, String> {
    Ok(match letter {
        's' => Part::Field(Field::Payload, encoding(rest)?),
        'k' => Part::Field(Field::Key, encoding(rest)?),
        'h' => match braces(rest)? {
            Some(name) => Part::Field(Field::Header(name.to_owned()), encoding(rest)?),
            None => Part::Headers,
        },
        'j' => match braces(rest)?.and_then(|path| path.parse().ok()) {
            Some(FieldPath(path)) => Part::Field(Field::Json(path), encoding(rest)?),
            None => {
                return Err(
                    "%j needs the name of a JSON field, as in %j{user.id}, without a dot before it".into()
                );
            }
        },
        'c' => Part::Field(Field::Channel, known_encoding(rest)),
        'n' => Part::Field(Field::NodeName, known_encoding(rest)),
        'N' => Part::Field(Field::Node, known_encoding(rest)),
        'o' => Part::Field(Field::Offset, known_encoding(rest)),
        'S' => Part::Field(Field::Size, known_encoding(rest)),
        't' => Part::Time(TimeOf::Log, time_format(rest)?),
        'e' => Part::Time(TimeOf::Event, time_format(rest)?),
        other => {
            return Err(format!(
                "unknown escape %{other}; there are %s payload, %k key, %h headers, %j JSON field, %c channel, %n node, %N node id, %o offset, %t time, %e event time, %S size, %%"
            ));
        }
    })
}

/// The text in braces that follows, if there is any.
fn braces<'a>(rest: &mut &'a str) -> Result<Option<&'a str>, String> {
    let Some(inner) = rest.strip_prefix('{') else { return Ok(None) };
    let (inside, after) = inner.split_once('}').ok_or("a { has no }")?;
    *rest = after;
    Ok(Some(inside))
}

fn encoding(rest: &mut &str) -> Result<Encoding, String> {
    match braces(rest)? {
        None => Ok(Encoding::Plain),
        Some("base64") => Ok(Encoding::Base64),
        Some("hex") => Ok(Encoding::Hex),
        Some("json") => Ok(Encoding::Json),
        Some("csv") => Ok(Encoding::Csv),
        Some("raw-csv") => Ok(Encoding::RawCsv),
        Some(other) => Err(format!(
            "unknown encoding {{{other}}}; there are {{base64}}, {{hex}}, {{json}}, {{csv}} and {{raw-csv}}"
        )),
    }
}

/// The encoding that follows, if one does. Other braces are text.
fn known_encoding(rest: &mut &str) -> Encoding {
    let mut after = *rest;
    encoding(&mut after).inspect(|_| *rest = after).unwrap_or(Encoding::Plain)
}

fn time_format(rest: &mut &str) -> Result<TimeFormat, String> {
    let format = braces(rest)?;
    if known_encoding(&mut { *rest }) != Encoding::Plain {
        return Err("a time takes no encoding such as {csv}: write any quotes into the format".into());
    }
    Ok(match format {
        // It needs no quotes.
        None | Some("csv" | "raw-csv") => TimeFormat::Rfc3339,
        Some("s") => TimeFormat::Unix(1),
        Some("ms") => TimeFormat::Unix(1_000),
        Some("us") => TimeFormat::Unix(1_000_000),
        Some("ns") => TimeFormat::Unix(1_000_000_000),
        Some(form) if form.contains('%') && time::strftime(Timestamp(0), form).is_some() => {
            TimeFormat::Strftime(form.to_owned())
        }
        Some(other) => {
            return Err(format!(
                "unknown time format {{{other}}}; there are {{s}}, {{ms}}, {{us}}, {{ns}} and formats of the date command, as {{%H:%M:%S}}"
            ));
        }
    })
}

fn backslash(rest: &mut &str) -> Result<u8, String> {
    Ok(match next(rest) {
        Some('n') => b'\n',
        Some('r') => b'\r',
        Some('t') => b'\t',
        Some('e') => 0x1b,
        Some('0') => 0,
        Some('\\') => b'\\',
        Some('x') => {
            let digits = rest.get(..2).filter(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()));
            let byte = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
            let byte = byte.ok_or("\\x must be followed by two hexadecimal digits")?;
            *rest = &rest[2..];
            byte
        }
        _ => return Err("\\ must be followed by n, r, t, e, 0, x or \\".into()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_escape_is_refused_with_the_known_ones() {
        for (format, why) in [
            ("%", "%%"),
            ("%x", "%s payload"),
            ("%s{rot13}", "{base64}"),
            ("%s{base64", "has no }"),
            ("%t{}", "{ms}"),
            ("%t{%!}", "date"),
            ("%t{%", "has no }"),
            ("\\q", "n, r, t"),
            ("\\x4", "two hexadecimal"),
            ("\\xé1", "two hexadecimal"),
        ] {
            let error = format.parse::<Template>().unwrap_err().to_string();
            assert!(error.contains(why), "{format}: {error}");
        }
    }
}
