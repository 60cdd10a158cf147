//! Functions that the `sqlite3` program has and the bundled SQLite lacks, so that a table which was made there can be written.

use std::cell::RefCell;
use std::collections::HashMap;
use std::f64::consts::PI;

use regex::{Regex, RegexBuilder};
use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Result};

use super::number::Number;

/// Regular expressions that stay compiled.
const MAX_PATTERNS: usize = 64;

type Unary = (&'static str, fn(f64) -> f64);
type Binary = (&'static str, fn(f64, f64) -> f64);

// As in https://www.sqlite.org/lang_mathfunc.html. SQLite makes null of NaN.
const ROUNDING: [Unary; 4] =
    [("ceil", f64::ceil), ("ceiling", f64::ceil), ("floor", f64::floor), ("trunc", f64::trunc)];
const UNARY: [Unary; 20] = [
    ("acos", f64::acos),
    ("acosh", f64::acosh),
    ("asin", f64::asin),
    ("asinh", f64::asinh),
    ("atan", f64::atan),
    ("atanh", f64::atanh),
    ("cos", f64::cos),
    ("cosh", f64::cosh),
    ("degrees", f64::to_degrees),
    ("exp", f64::exp),
    ("ln", |x| positive(x).ln()),
    ("log", |x| positive(x).log10()),
    ("log10", |x| positive(x).log10()),
    ("log2", |x| positive(x).log2()),
    ("radians", f64::to_radians),
    ("sin", f64::sin),
    ("sinh", f64::sinh),
    ("sqrt", f64::sqrt),
    ("tan", f64::tan),
    ("tanh", f64::tanh),
];
const BINARY: [Binary; 5] = [
    ("atan2", f64::atan2),
    ("log", |base, x| positive(x).ln() / positive(base.ln())),
    ("mod", |x, y| x % y),
    ("pow", f64::powf),
    ("power", f64::powf),
];

pub(super) fn register(connection: &Connection) -> Result<()> {
    let flags =
        || FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC | FunctionFlags::SQLITE_INNOCUOUS;
    for (name, round) in ROUNDING {
        connection.create_scalar_function(name, 1, flags(), move |call| {
            Ok(match number(call, 0) {
                Value::Real(x) => Value::Real(round(x)),
                whole => whole,
            })
        })?;
    }
    for (name, function) in UNARY {
        connection.create_scalar_function(name, 1, flags(), move |call| Ok(real(call, 0).map(function)))?;
    }
    for (name, function) in BINARY {
        connection.create_scalar_function(name, 2, flags(), move |call| {
            Ok(real(call, 0).zip(real(call, 1)).map(|(x, y)| function(x, y)))
        })?;
    }
    for (name, ignores_case) in [("regexp", false), ("regexpi", true)] {
        // SQLite's own cache of arguments lasts for one row only.
        let compiled = RefCell::new(HashMap::new());
        connection.create_scalar_function(name, 2, flags(), move |call| {
            let Some((pattern, text)) = text(call, 0).zip(text(call, 1)) else { return Ok(None) };
            let mut compiled = compiled.borrow_mut();
            if compiled.len() > MAX_PATTERNS {
                compiled.clear();
            }
            match compiled.entry(pattern).or_insert_with_key(|pattern| regex(pattern, ignores_case)) {
                Ok(regex) => Ok(Some(regex.is_match(&text))),
                Err(error) => Err(rusqlite::Error::UserFunctionError(error.clone().into())),
            }
        })?;
    }
    connection.create_scalar_function("pi", 0, flags(), |_| Ok(PI))
}

fn positive(x: f64) -> f64 {
    if x > 0.0 { x } else { f64::NAN }
}

/// An argument as a number, or else null.
fn number(call: &Context<'_>, at: usize) -> Value {
    match call.get_raw(at) {
        ValueRef::Integer(x) => x.into(),
        ValueRef::Real(x) => x.into(),
        ValueRef::Text(text) => {
            let text = String::from_utf8_lossy(text.trim_ascii());
            text.parse().map_or_else(|_| Number::parse(&text).map(Number::real).into(), Value::Integer)
        }
        ValueRef::Null | ValueRef::Blob(_) => Value::Null,
    }
}

fn real(call: &Context<'_>, at: usize) -> Option<f64> {
    match number(call, at) {
        Value::Integer(x) => Some(x as f64),
        Value::Real(x) => Some(x),
        _ => None,
    }
}

fn text(call: &Context<'_>, at: usize) -> Option<String> {
    match call.get_raw(at) {
        ValueRef::Null => None,
        ValueRef::Integer(x) => Some(x.to_string()),
        ValueRef::Real(x) => Some(format!("{x:?}")),
        ValueRef::Text(text) | ValueRef::Blob(text) => Some(String::from_utf8_lossy(text).into_owned()),
    }
}

/// Compiles a pattern of `sqlite3`. There, classes have only ASCII, brackets have no operators but ranges, and a dot matches a newline.
fn regex(pattern: &str, ignores_case: bool) -> Result<Regex, regex::Error> {
    let (mut text, mut rest, mut is_in_brackets) = (String::new(), pattern.chars(), false);
    while let Some(c) = rest.next() {
        match c {
            '\\' => match rest.next() {
                Some(class @ ('b' | 'd' | 's' | 'w')) if !is_in_brackets => {
                    text += &format!(r"(?-u:\{class})")
                }
                Some('D') => text += "[[:^digit:]]",
                Some('S') => text += "[[:^space:]]",
                Some('W') => text += "[[:^word:]]",
                other => text.extend([c].into_iter().chain(other)),
            },
            '[' | '&' | '~' if is_in_brackets => text.extend(['\\', c]),
            '-' if is_in_brackets && text.ends_with('-') => text += r"\x2d",
            '{' if !is_in_brackets && rest.as_str().starts_with(',') => text += "{0",
            _ => {
                is_in_brackets = c == '[' || is_in_brackets && c != ']';
                text.push(c);
            }
        }
    }
    RegexBuilder::new(&text).dot_matches_new_line(true).case_insensitive(ignores_case).build()
}
