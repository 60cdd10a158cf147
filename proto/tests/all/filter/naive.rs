//! A naive implementation of filters without code of the crate: it walks the tree, parses payloads with
//! serde_json, expands numbers to digits, and matches patterns by trying all possibilities.

use std::cell::RefCell;
use std::cmp::Ordering;
use std::collections::HashMap;
use std::fmt;

use regex::bytes::{Regex, RegexBuilder};
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

#[derive(Clone, Debug)]
pub(crate) enum Tree {
    And(Box<Tree>, Box<Tree>),
    Or(Box<Tree>, Box<Tree>),
    Not(Box<Tree>),
    Exists(Field),
    Compare(Field, &'static str, Literal),
    Text(Field, &'static str, String),
    In(Field, Vec<Literal>),
}

#[derive(Clone, Debug)]
pub(crate) enum Field {
    Key,
    Payload,
    Size,
    Offset,
    Time,
    Header(String),
    Json(Vec<Step>),
}

#[derive(Clone, Debug)]
pub(crate) enum Step {
    Name(String),
    Index(usize),
}

#[derive(Clone, Debug)]
pub(crate) enum Literal {
    Text(String),
    Number(String),
    /// Nanoseconds since 1970, and the text form.
    Time(i128, String),
    True,
    False,
    Null,
}

/// An owned record.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sample {
    pub(crate) offset: u64,
    pub(crate) time: i64,
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) headers: Vec<(String, Vec<u8>)>,
    pub(crate) payload: Vec<u8>,
}

/// The value of a field.
#[derive(Clone, Debug)]
enum FieldValue {
    Bytes(Vec<u8>),
    Number(String),
    Time(i128),
    JsonText(String),
    JsonNumber(String),
    True,
    False,
    Null,
    Container,
}

/// The members of an object in order, including duplicates.
struct Members(Vec<(String, Box<RawValue>)>);

impl<'de> Deserialize<'de> for Members {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Members, D::Error> {
        struct InOrder;
        impl<'de> Visitor<'de> for InOrder {
            type Value = Members;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }
            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Members, A::Error> {
                let mut members = Vec::new();
                while let Some(member) = map.next_entry()? {
                    members.push(member);
                }
                Ok(Members(members))
            }
        }
        deserializer.deserialize_map(InOrder)
    }
}

fn walk(json: &str, path: &[Step]) -> Option<FieldValue> {
    let json = json.trim_start_matches('\u{feff}');
    let Some((step, rest)) = path.split_first() else {
        let json = json.trim_matches([' ', '\t', '\n', '\r']);
        return Some(match json.as_bytes()[0] {
            b'{' | b'[' => FieldValue::Container,
            b'"' => FieldValue::JsonText(serde_json::from_str(json).unwrap()),
            b't' => FieldValue::True,
            b'f' => FieldValue::False,
            b'n' => FieldValue::Null,
            _ => FieldValue::JsonNumber(json.to_owned()),
        });
    };
    match step {
        Step::Name(name) => {
            let Members(members) = serde_json::from_str(json).ok()?;
            let (_, value) = members.iter().find(|(found, _)| found == name)?;
            walk(value.get(), rest)
        }
        Step::Index(index) => {
            let items: Vec<Box<RawValue>> = serde_json::from_str(json).ok()?;
            walk(items.get(*index)?.get(), rest)
        }
    }
}

fn held(field: &Field, sample: &Sample) -> Option<FieldValue> {
    match field {
        Field::Key => sample.key.clone().map(FieldValue::Bytes),
        Field::Payload => Some(FieldValue::Bytes(sample.payload.clone())),
        Field::Size => Some(FieldValue::Number(sample.payload.len().to_string())),
        Field::Offset => Some(FieldValue::Number(sample.offset.to_string())),
        Field::Time => Some(FieldValue::Time(sample.time.into())),
        Field::Header(name) => {
            let header = sample.headers.iter().find(|(found, _)| found == name);
            header.map(|(_, value)| FieldValue::Bytes(value.clone()))
        }
        Field::Json(path) => {
            let text = std::str::from_utf8(&sample.payload).ok()?;
            serde_json::from_str::<&RawValue>(text).ok()?;
            walk(text, path)
        }
    }
}

fn text(held: &FieldValue) -> Option<Vec<u8>> {
    match held {
        FieldValue::Bytes(bytes) => Some(bytes.clone()),
        FieldValue::JsonText(text) => Some(text.clone().into_bytes()),
        _ => None,
    }
}

/// The sign of a number and its decimal digits, 60 before the point and 40 after it.
fn digits(number: &str) -> Option<(bool, String)> {
    // Rust's own parser decides what is a number; `inf` and `nan` are none here.
    if number.parse::<f64>().is_err()
        || number.contains(|c: char| c.is_alphabetic() && !matches!(c, 'e' | 'E'))
    {
        return None;
    }
    let number = number.strip_prefix('+').unwrap_or(number);
    let (is_negative, number) = number.strip_prefix('-').map_or((false, number), |rest| (true, rest));
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let exponent: isize = exponent.parse().unwrap();
    let point = whole.len() as isize + exponent;
    let all = format!("{whole}{fraction}");
    let at = |place: isize| {
        // Index into the hundred digits; the point is after the sixtieth.
        let index = place - 60 + point;
        usize::try_from(index)
            .ok()
            .and_then(|index| all.as_bytes().get(index))
            .map_or('0', |digit| *digit as char)
    };
    assert!(point.abs() < 55 && all.len() < 35, "the generator keeps to small numbers");
    let digits: String = (0..100).map(at).collect();
    let is_zero = digits.bytes().all(|digit| digit == b'0');
    Some((is_negative && !is_zero, digits))
}

fn compare_numbers(a: &str, b: &str) -> Option<Ordering> {
    let ((a_negative, a), (b_negative, b)) = (digits(a)?, digits(b)?);
    Some(match (a_negative, b_negative) {
        (false, false) => a.cmp(&b),
        (true, true) => b.cmp(&a),
        (false, true) => Ordering::Greater,
        (true, false) => Ordering::Less,
    })
}

/// Parses a time of 2026 in any form that a text may have.
pub(crate) fn time(text: &[u8]) -> Option<i128> {
    const FORM: &str = r"^2026-(\d\d)-(\d\d)([Tt ](\d\d):(\d\d)(:(\d\d)([.,](\d{1,9}))?)?( ?(Z|z|UTC|GMT|([+-])(\d\d)(:?(\d\d))?))?)?$";
    let parts = regex(FORM, false).captures(text)?;
    let part = |at: usize| parts.get(at).map_or("0", |part| std::str::from_utf8(part.as_bytes()).unwrap());
    let number = |at: usize| part(at).parse::<i128>().unwrap();
    let months = [31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
    let days: i128 = months[..usize::try_from(number(1)).unwrap() - 1].iter().sum::<i128>() + number(2) - 1;
    let offset = (number(13) * 60 + number(15)) * if part(12) == "-" { -1 } else { 1 };
    let minutes = (days * 24 + number(4)) * 60 + number(5) - offset;
    let nanos: i128 = format!("{:0<9}", part(9)).parse().unwrap();
    Some((1_767_225_600 + minutes * 60 + number(7)) * 1_000_000_000 + nanos)
}

/// Removes white space around a text.
fn trimmed(text: &[u8]) -> Option<&str> {
    Some(std::str::from_utf8(text).ok()?.trim_matches([' ', '\t', '\r', '\n']))
}

fn compare(held: &FieldValue, literal: &Literal) -> Option<Ordering> {
    match literal {
        Literal::Text(literal) => Some(text(held)?.cmp(&literal.clone().into_bytes())),
        Literal::Number(literal) => match held {
            FieldValue::Number(number) | FieldValue::JsonNumber(number) => compare_numbers(number, literal),
            held => compare_numbers(trimmed(&text(held)?)?, literal),
        },
        Literal::Time(literal, _) => match held {
            FieldValue::Time(held) => Some(held.cmp(literal)),
            held => Some(time(trimmed(&text(held)?)?.as_bytes())?.cmp(literal)),
        },
        Literal::True => matches!(held, FieldValue::True).then_some(Ordering::Equal),
        Literal::False => matches!(held, FieldValue::False).then_some(Ordering::Equal),
        Literal::Null => matches!(held, FieldValue::Null).then_some(Ordering::Equal),
    }
}

/// Tries all ways in which `*` and `?` can match.
fn is_like(text: &[u8], pattern: &[char]) -> bool {
    match pattern.split_first() {
        None => text.is_empty(),
        Some(('*', rest)) => (0..=text.len()).any(|skip| is_like(&text[skip..], rest)),
        Some(('?', rest)) => {
            let Some((_, after)) = text.split_first() else { return false };
            let tail = after.iter().take(3).take_while(|byte| (0x80..=0xBF).contains(*byte)).count();
            is_like(&after[tail..], rest)
        }
        Some((c, rest)) => {
            let mut buffer = [0; 4];
            let c = c.encode_utf8(&mut buffer).as_bytes();
            text.starts_with(c) && is_like(&text[c.len()..], rest)
        }
    }
}

thread_local! {
    static REGEXES: RefCell<HashMap<(String, bool), Regex>> = RefCell::default();
}

fn regex(expression: &str, ignores_case: bool) -> Regex {
    let new = || RegexBuilder::new(expression).case_insensitive(ignores_case).build().unwrap();
    let key = (expression.to_owned(), ignores_case);
    REGEXES.with_borrow_mut(|known| known.entry(key).or_insert_with(new).clone())
}

pub(crate) fn passes(tree: &Tree, sample: &Sample) -> bool {
    match tree {
        Tree::And(a, b) => passes(a, sample) && passes(b, sample),
        Tree::Or(a, b) => passes(a, sample) || passes(b, sample),
        Tree::Not(a) => !passes(a, sample),
        Tree::Exists(field) => held(field, sample).is_some(),
        Tree::In(field, literals) => held(field, sample).is_some_and(|held| {
            literals.iter().any(|literal| compare(&held, literal) == Some(Ordering::Equal))
        }),
        Tree::Compare(field, operator, literal) => {
            let Some(held) = held(field, sample) else { return false };
            let ordering = compare(&held, literal);
            match *operator {
                "==" => ordering == Some(Ordering::Equal),
                "!=" => ordering != Some(Ordering::Equal),
                "<" => ordering == Some(Ordering::Less),
                "<=" => matches!(ordering, Some(Ordering::Less | Ordering::Equal)),
                ">" => ordering == Some(Ordering::Greater),
                ">=" => matches!(ordering, Some(Ordering::Greater | Ordering::Equal)),
                other => panic!("{other}"),
            }
        }
        Tree::Text(field, operator, literal) => {
            let Some(text) = held(field, sample).as_ref().and_then(text) else { return false };
            let bytes = literal.as_bytes();
            match *operator {
                "^=" => text.starts_with(bytes),
                "$=" => text.ends_with(bytes),
                "icontains" => {
                    let text = String::from_utf8_lossy(&text).to_lowercase();
                    text.contains(&literal.to_lowercase())
                }
                "matches" | "imatches" => {
                    let replaced = text
                        .utf8_chunks()
                        .map(|chunk| chunk.valid().to_owned() + &"\u{fffd}".repeat(chunk.invalid().len()));
                    let regex = regex(literal, *operator == "imatches");
                    regex.is_match(&text) || regex.is_match(replaced.collect::<String>().as_bytes())
                }
                "*=" | "contains" => {
                    bytes.is_empty() || text.windows(bytes.len()).any(|window| window == bytes)
                }
                "~" => is_like(&text, &literal.chars().collect::<Vec<_>>()),
                other => panic!("{other}"),
            }
        }
    }
}
