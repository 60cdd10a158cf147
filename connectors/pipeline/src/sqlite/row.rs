//! A record as a row: its ID, its fields, and how they differ from those of another.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use netchan_formats::encoding::after_nuls;
use netchan_formats::{FieldPath, json};
use regex::{Captures, Regex};
use serde_json::value::RawValue;
use sha2::{Digest, Sha256};

/// Arrays and objects that are nested deeper are compared as texts.
const MAX_DEPTH: usize = 8;

/// The commas of a damaged record before which its ID is looked for.
const MAX_CUTS: usize = 16;

type Fields = BTreeMap<String, Box<RawValue>>;

/// A JSON object.
#[derive(Debug)]
pub(super) struct Row<'a> {
    source: &'a str,
    /// With null in place of NaN and Infinity.
    valid: Cow<'a, str>,
    fields: Fields,
}

/// The value of a field. Numbers stay as they are written, since they may have any number of digits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Field<'a> {
    Null,
    Bool(bool),
    Number(&'a str),
    Text(String),
    /// An array or an object.
    Json(&'a str),
}

/// A payload without a byte-order mark, and the white space around it.
pub(super) fn trimmed(payload: &[u8]) -> &[u8] {
    payload.strip_prefix("\u{feff}".as_bytes()).unwrap_or(payload).trim_ascii()
}

/// The ID of a record that is cut off or damaged after it, or follows NUL bytes, unless a second record may be joined to it.
pub(super) fn id_of_damaged(payload: &[u8], key: &FieldPath) -> Option<String> {
    let payload = after_nuls(payload);
    if let Ok(row) = Row::parse(payload) {
        return row.id(key).ok();
    }
    let name = format!("\"{}\"", key.0.last()?.to_lowercase());
    let text = String::from_utf8_lossy(payload).to_lowercase();
    let is_alone = text.matches(&name).count() == 1 && text.matches("{\"").count() == 1;
    memchr::memchr_iter(b',', payload)
        .take(if is_alone { MAX_CUTS } else { 0 })
        .find_map(|end| Row::parse(&[&payload[..end], b"}"].concat()).ok()?.id(key).ok())
}

impl<'a> Row<'a> {
    /// # Errors
    /// Says why it is no JSON object.
    pub(super) fn parse(payload: &'a [u8]) -> Result<Row<'a>, String> {
        let source = std::str::from_utf8(payload).map_err(|_| "it is not UTF-8")?;
        if let Ok(fields) = serde_json::from_str(source) {
            return Ok(Row { source, valid: source.into(), fields });
        }
        // It says best what is wrong.
        json::at_path(payload, &[])?;
        let valid = String::from_utf8_lossy(&json::without_nan(payload)).into_owned();
        let fields = serde_json::from_str(&valid).map_err(|error| format!("it is not JSON: {error}"))?;
        Ok(Row { source, valid: valid.into(), fields })
    }

    /// The text as it came.
    pub(super) fn source(&self) -> &'a str {
        self.source
    }

    /// The text as valid JSON.
    pub(super) fn body(&self) -> &str {
        &self.valid
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.fields.keys().map(String::as_str)
    }

    /// The field of this name, or else one whose name differs only in its case.
    pub(super) fn field(&self, name: &str) -> Option<Field<'_>> {
        find(&self.fields, name).map(Field::new)
    }

    /// # Errors
    /// Says why it has no ID at `path`.
    pub(super) fn id(&self, FieldPath(path): &FieldPath) -> Result<String, String> {
        let value = path.split_first().and_then(|(first, rest)| {
            let inner = |value: Box<RawValue>, name: &String| {
                find(&serde_json::from_str(value.get()).ok()?, name).map(RawValue::to_owned)
            };
            rest.iter().try_fold(find(&self.fields, first)?.to_owned(), inner)
        });
        let name = || path.join(".");
        let may_be_twice =
            path.last().is_some_and(|last| self.valid.matches(&format!("\"{last}\"")).nth(1).is_some());
        if may_be_twice
            && json::first_at_path(self.valid.as_bytes(), path) != json::at_path(self.valid.as_bytes(), path)
        {
            return Err(format!("it has the field {} twice, with different values", name()));
        }
        match value.as_deref().map(Field::new) {
            None => Err(format!("it has no field {}", name())),
            Some(Field::Number(id)) => Ok(whole(id).to_owned()),
            Some(Field::Text(id)) if is_no_id(id.trim()) => Err(format!(
                "its field {} is {id:?}, a placeholder or a rounded number, which other records may have too",
                name()
            )),
            Some(Field::Text(id)) if !id.trim().is_empty() => Ok(whole(id.trim()).to_owned()),
            Some(Field::Null | Field::Text(_)) => Err(format!("its field {} is empty", name())),
            Some(Field::Bool(_) | Field::Json(_)) => {
                Err(format!("its field {} is neither a text nor a number", name()))
            }
        }
    }

    /// It is the same for rows without [differences](Self::differences), unless their arrays or objects are written differently.
    pub(super) fn checksum(&self) -> i32 {
        let of_field = |(name, value): (&String, &RawValue)| {
            let text = match Field::new(value) {
                Field::Null => String::new(),
                Field::Bool(value) => value.to_string(),
                Field::Number(text) => shortest(text).to_owned(),
                Field::Text(text) => shortest(&with_point(&text)).to_owned(),
                Field::Json(text) => text.split_ascii_whitespace().collect(),
            };
            let digest = Sha256::digest(format!("{name}\0{text}").to_ascii_lowercase());
            if text.is_empty() { 0 } else { i32::from_le_bytes(std::array::from_fn(|at| digest[at])) }
        };
        self.fields.iter().map(|(name, value)| of_field((name, value))).fold(0, i32::wrapping_add)
    }

    /// Returns whether both have the same values in the fields that both have, of which there is more than the ID. A spreadsheet
    /// may have saved `4.50` as `4,5`.
    pub(super) fn agrees_with(&self, other: &Row<'_>) -> bool {
        let shared: Vec<_> =
            self.names().filter_map(|name| self.field(name).zip(other.field(name))).collect();
        let agree = |fields: &(Field<'_>, Field<'_>)| match fields {
            (Field::Text(one), Field::Text(other)) => {
                shortest(&with_point(one)) == shortest(&with_point(other))
            }
            (one, other) => one.is_like(other, MAX_DEPTH),
        };
        shared.len() > 1 && shared.iter().all(agree)
    }

    /// The names of the fields whose values differ. The ID, at `key`, may be written in another way.
    pub(super) fn differences(&self, other: &Row<'_>, key: &FieldPath) -> Vec<String> {
        let is_same_id = |name: &str| {
            let [id] = &key.0[..] else { return false };
            is_same_name(id, name)
                && [self, other].iter().all(|row| row.field(name) == row.field(id))
                && self.id(key).is_ok_and(|id| Ok(id) == other.id(key))
        };
        let differs = |name: &&str| {
            let [one, two] = [self, other].map(|row| row.field(name).unwrap_or(Field::Null));
            !one.is_like(&two, MAX_DEPTH) && !is_same_id(name)
        };
        let mut named = BTreeSet::new();
        let names = self.names().chain(other.names()).filter(differs);
        names.filter(|name| named.insert(name.to_ascii_lowercase())).map(str::to_owned).collect()
    }
}

/// Returns whether two names differ at most in their case.
pub(super) fn is_same_name(one: &str, other: &str) -> bool {
    one.eq_ignore_ascii_case(other) || !one.is_ascii() && one.to_lowercase() == other.to_lowercase()
}

fn find<'a>(fields: &'a Fields, name: &str) -> Option<&'a RawValue> {
    let in_any_case = || fields.iter().find(|(other, _)| is_same_name(other, name));
    fields.get_key_value(name).or_else(in_any_case).map(|(_, value)| &**value)
}

impl<'a> Field<'a> {
    fn new(value: &'a RawValue) -> Field<'a> {
        let text = value.get();
        match text.as_bytes().first() {
            Some(b'n') | None => Field::Null,
            Some(b't' | b'f') => Field::Bool(text == "true"),
            Some(b'"') => serde_json::from_str(text)
                .or_else(|_| serde_json::from_str(&without_half_pairs(text)))
                .map_or(Field::Json(text), Field::Text),
            Some(b'[' | b'{') => Field::Json(text),
            Some(_) => Field::Number(text),
        }
    }

    /// Returns whether both are the same value, if one may have been a text in a CSV file.
    fn is_like(&self, other: &Field<'_>, depth: usize) -> bool {
        match (self, other) {
            (Field::Text(one), Field::Text(other)) => one == other,
            (Field::Text(_), _) => other.is_like(self, depth),
            (Field::Null, Field::Text(text)) => text.is_empty(),
            (Field::Bool(value), Field::Text(text)) => text.eq_ignore_ascii_case(&value.to_string()),
            (Field::Number(one), Field::Text(other)) => shortest(one) == shortest(&with_point(other)),
            (Field::Number(one), Field::Number(other)) => shortest(one) == shortest(other),
            (Field::Json(one), Field::Json(other))
                if one != other && depth > 0 && one.get(..1) == other.get(..1) =>
            {
                parts(one).zip(parts(other)).is_some_and(|(one, other)| {
                    one.keys().eq(other.keys())
                        && one
                            .values()
                            .zip(other.values())
                            .all(|(one, other)| Field::new(one).is_like(&Field::new(other), depth - 1))
                })
            }
            _ => self == other,
        }
    }
}

/// A JSON string with U+FFFD in place of each half of a surrogate pair, as JavaScript leaves one when it cuts a text.
fn without_half_pairs(json: &str) -> Cow<'_, str> {
    static ESCAPE: LazyLock<Option<Regex>> =
        LazyLock::new(|| Regex::new(r"(?i)(\\\\|\\ud[89ab]..\\ud[c-f]..)|\\ud[89a-f]..").ok());
    let whole = |found: &Captures<'_>| found.get(1).map_or("\u{fffd}", |kept| kept.as_str()).to_owned();
    ESCAPE.as_ref().map_or(json.into(), |escape| escape.replace_all(json, whole))
}

/// The fields of an object, or the elements of an array by their numbers.
fn parts(json: &str) -> Option<Fields> {
    let numbered =
        |list: Vec<Box<RawValue>>| (0_usize..).map(|number| number.to_string()).zip(list).collect();
    serde_json::from_str(json).or_else(|_| serde_json::from_str(json).map(numbered)).ok()
}

/// Returns whether a text is what exports have in place of an ID: `N/A`, `#REF!`, `\N`, or `4.00638E+12` as spreadsheets round long numbers.
fn is_no_id(id: &str) -> bool {
    static NO_ID: LazyLock<Option<Regex>> = LazyLock::new(|| {
        Regex::new(r"(?i)^(null|#?n/a|undefined|#(ref|value|num|null|div/0)!|#name\?|(?-i:\\N|None|NaN|nan)|-|[0-9]([.,][0-9]+)?e\+[0-9]+)$").ok()
    });
    NO_ID.as_ref().is_some_and(|no_id| no_id.is_match(id))
}

/// An ID without a fraction of zeros, which some programs add to all numbers.
fn whole(id: &str) -> &str {
    Some(shortest(id)).filter(|short| short.parse::<i128>().is_ok()).unwrap_or(id)
}

/// A text without spaces around it, and in the form `1234.50` if it is a number such as `1.234,50` or `1,234.50`. `1,234` can be two numbers.
pub(super) fn with_point(text: &str) -> Cow<'_, str> {
    static NUMBER: LazyLock<Option<Regex>> = LazyLock::new(|| {
        Regex::new(r"(?-u)^[-+]?(\d+,(\d{1,2}|\d{4,})|0,\d+|\d{1,3}((\.\d{3})+,|(,\d{3})+\.)\d+)$").ok()
    });
    let text = text.trim();
    match text
        .rsplit_once([',', '.'])
        .filter(|_| text.contains(',') && NUMBER.as_ref().is_some_and(|number| number.is_match(text)))
    {
        Some((whole, fraction)) => format!("{}.{fraction}", whole.replace([',', '.'], "")).into(),
        None => text.into(),
    }
}

/// A decimal number without the zeros at the end of its fraction.
fn shortest(number: &str) -> &str {
    match number.split_once('.') {
        Some((_, fraction)) if fraction.bytes().all(|byte| byte.is_ascii_digit()) => {
            number.trim_end_matches('0').trim_end_matches('.')
        }
        _ => number,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(line: &str, path: &str) -> Result<String, String> {
        Row::parse(line.as_bytes())?.id(&path.parse().unwrap())
    }

    #[test]
    fn an_id_is_the_text_of_a_string_or_a_number_in_a_field_of_any_case() {
        for (line, path, expected) in [
            (r#"{"id":" a'b "}"#, "id", "a'b"),
            (r#"{"id":"60.0"}"#, "id", "60"),
            (r#"{"id":"Nan"}"#, "id", "Nan"),
            (r#"{"id":"\\ud83d\ud83d\ude00\ud83d"}"#, "id", "\\ud83d😀\u{fffd}"),
            (r#"{"ID":0,"id":1.10}"#, "id", "1.10"),
            (r#"{"Id":20261226120000000001}"#, "id", "20261226120000000001"),
            (r#"{"User":{"ID":7},"price":NaN}"#, "user.id", "7"),
        ] {
            assert_eq!(id(line, path).as_deref(), Ok(expected));
        }
        for (line, why) in [
            ("{}", "no field id"),
            (r#"{"id":" "}"#, "is empty"),
            (r#"{"id":null}"#, "is empty"),
            (r#"{"id":[1]}"#, "neither"),
            (r#"{"id":7,"id":8}"#, "twice"),
            (r#"{"id":"N/A"}"#, "placeholder"),
            (r##"{"id":"#REF!"}"##, "placeholder"),
            (r#"{"id":"\\N"}"#, "placeholder"),
            (r#"{"id":"None"}"#, "placeholder"),
            (r#"{"id":"4,00638E+12"}"#, "rounded"),
            (r#"{"id":1}{"id":2}"#, "not JSON"),
            ("[1]", "not an object"),
        ] {
            assert!(id(line, "id").is_err_and(|error| error.contains(why)), "{line}");
        }
    }

    #[test]
    fn a_damaged_record_has_an_id_only_if_that_is_whole_and_its_own() {
        let id = |line: &str| id_of_damaged(line.as_bytes(), &"id".parse().unwrap());
        assert_eq!(id(r#"{"a":"x,y","ID":7,"item":"te"#).as_deref(), Some("7"));
        for line in
            [r#"{"a":1,"id":7"#, r#"{"user":{"id":7,"#, r#"{"id":7,"it{"a":8}"#, r#"{"id":7,"it "id":8}"#]
        {
            assert_eq!(id(line), None, "{line}");
        }
    }

    #[test]
    fn a_decimal_comma_is_read_where_it_can_be_nothing_else() {
        let numbers = ["-3,50", " 1.234,5", "1,234.50", "0,125", "1,234", "1,2,3", "1.234"];
        assert_eq!(
            numbers.map(with_point),
            ["-3.50", "1234.5", "1234.50", "0.125", "1,234", "1,2,3", "1.234"]
        );
    }

    #[test]
    fn a_row_of_csv_differs_from_its_json_only_where_the_values_do() -> Result<(), String> {
        let differences = |one: &str, other: &str| -> Result<String, String> {
            Ok(Row::parse(one.as_bytes())?
                .differences(&Row::parse(other.as_bytes())?, &"id".parse().unwrap())
                .join(" "))
        };
        let json = r#"{"id":7,"sum":12.5,"count":100,"paid":true,"note":null,"tags":[1, 2]}"#;
        let csv =
            r#"{"tags":[1,2],"Sum":"12.50","count":"100.0","paid":"TRUE","note":"","more":"","id":"7"}"#;
        assert_eq!((differences(json, csv)?, differences(csv, json)?), (String::new(), String::new()));
        assert_eq!(Row::parse(json.as_bytes())?.checksum(), Row::parse(csv.as_bytes())?.checksum());
        for (one, other) in [
            (r#""1.1""#, r#""1.10""#),
            ("7", r#""007""#),
            ("10", "100"),
            ("1.0e10", "1.0e1"),
            ("0", "null"),
            ("[20261226120000000001]", "[20261226120000000002]"),
            ("[]", "{}"),
        ] {
            assert_eq!(differences(&format!(r#"{{"a":{one}}}"#), &format!(r#"{{"A":{other}}}"#))?, "a");
        }
        assert_eq!(differences(r#"{"a":1}"#, r#"{"b":1}"#)?, "a b");
        assert_eq!(differences(r#"{"id":"A1","a":"x"}"#, r#"{"ID":" A1 ","a":"x "}"#)?, "a");
        assert_eq!(differences(r#"{"id":1,"ID":"old"}"#, r#"{"id":1,"ID":"new"}"#)?, "ID");
        Ok(())
    }
}
