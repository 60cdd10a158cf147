//! Finds one value in a JSON payload.
//!
//! Only the path to the value is parsed; what precedes it is skipped by counting brackets. The result is a
//! slice of the payload. This is not a validator: errors in skipped parts and after the value go unnoticed.

use memchr::memchr2;

use super::ast::{Ast, Step};
use super::number::Decimal;
use super::text::Text;

/// A JSON value.
#[derive(Clone, Copy, Debug)]
pub(super) enum Value<'a> {
    Text(Text<'a>),
    Number(Decimal<'a>),
    True,
    False,
    Null,
    /// An object or an array.
    Container,
}

/// U+FEFF in UTF-8, with which some programs begin a text.
pub(super) const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// The value at `path`.
pub(super) fn find<'a>(filter: &Ast, payload: &'a [u8], path: &[Step]) -> Option<Value<'a>> {
    let mut at = Cursor { rest: payload.strip_prefix(BYTE_ORDER_MARK).unwrap_or(payload) };
    for step in path {
        match step {
            Step::Name(name) => at.enter_member(filter.bytes(*name))?,
            Step::Index(index) => at.enter_item(*index)?,
        }
    }
    at.value(path.last())
}

struct Cursor<'a> {
    rest: &'a [u8],
}

impl<'a> Cursor<'a> {
    /// Moves to the value of the first member `name` of the object at the current position.
    fn enter_member(&mut self, name: &[u8]) -> Option<()> {
        self.expect(b'{')?;
        loop {
            self.expect(b'"')?;
            let found = self.string()?;
            self.expect(b':')?;
            if found.equals(name) {
                return Some(());
            }
            self.pass_value()?;
            self.expect(b',')?;
        }
    }

    /// Moves to the item `index`, from 0, of the array at the current position.
    fn enter_item(&mut self, index: u32) -> Option<()> {
        self.expect(b'[')?;
        for _ in 0..index {
            self.pass_value()?;
            self.expect(b',')?;
        }
        Some(())
    }

    /// Parses the value at the current position. `last` is the step that led to it, if any.
    fn value(mut self, last: Option<&Step>) -> Option<Value<'a>> {
        self.pass_space();
        match *self.rest.first()? {
            b'"' => {
                self.rest = &self.rest[1..];
                self.string().map(Value::Text)
            }
            b'{' | b'[' => Some(Value::Container),
            _ => match self.scalar() {
                _ if last.is_some_and(|last| !self.ends_scalar(last)) => None,
                b"true" => Some(Value::True),
                b"false" => Some(Value::False),
                b"null" => Some(Value::Null),
                text => Decimal::parse(text).map(Value::Number),
            },
        }
    }

    /// Returns whether the scalar before the current position is whole: `{"a":2` may have been `{"a":25}`, and `{"a":2,5}` means 2.5.
    fn ends_scalar(&self, step: &Step) -> bool {
        match (step, self.rest.trim_ascii_start()) {
            (Step::Name(_), [b',', next @ ..]) => matches!(next.trim_ascii_start(), [] | [b'"' | b'}', ..]),
            (_, [] | [b',' | b']' | b'}', ..]) => !self.rest.is_empty(),
            _ => false,
        }
    }

    fn pass_space(&mut self) {
        while let [b' ' | b'\t' | b'\n' | b'\r', rest @ ..] = self.rest {
            self.rest = rest;
        }
    }

    /// Consumes `byte`, after optional white space.
    #[inline]
    fn expect(&mut self, byte: u8) -> Option<()> {
        self.pass_space();
        let (first, rest) = self.rest.split_first()?;
        (*first == byte).then(|| self.rest = rest)
    }

    /// Parses a string after its opening quote.
    #[inline]
    fn string(&mut self) -> Option<Text<'a>> {
        let all = self.rest;
        let mut is_plain = true;
        let mut at = 0;
        loop {
            at += end_of_plain(&all[at..])?;
            if all[at] == b'"' {
                self.rest = &all[at + 1..];
                let inner = &all[..at];
                return Some(if is_plain { Text::Plain(inner) } else { Text::Escaped(inner) });
            }
            is_plain = false;
            at += 2;
            if at > all.len() {
                return None;
            }
        }
    }

    /// Consumes a value that is neither a string nor a container.
    fn scalar(&mut self) -> &'a [u8] {
        let ends = |byte: &u8| matches!(byte, b',' | b']' | b'}' | b' ' | b'\t' | b'\n' | b'\r');
        let end = self.rest.iter().position(ends).unwrap_or(self.rest.len());
        let (scalar, rest) = self.rest.split_at(end);
        self.rest = rest;
        scalar
    }

    /// Skips the value at the current position.
    fn pass_value(&mut self) -> Option<()> {
        self.pass_space();
        let mut depth = 0usize;
        loop {
            let (first, rest) = self.rest.split_first()?;
            match first {
                b'"' => {
                    self.rest = rest;
                    self.string()?;
                }
                b'{' | b'[' => {
                    self.rest = rest;
                    depth += 1;
                }
                b'}' | b']' => {
                    self.rest = rest;
                    depth = depth.checked_sub(1)?;
                }
                _ if depth == 0 => {
                    // A line that was cut off in a number may run into the next one.
                    let scalar = self.scalar();
                    return (!scalar.is_empty() && !scalar.contains(&b'{')).then_some(());
                }
                _ => self.rest = rest,
            }
            if depth == 0 {
                return Some(());
            }
        }
    }
}

/// The position of the next quote or backslash. Most strings are short, so the first bytes are searched
/// without the overhead of `memchr`.
#[inline]
fn end_of_plain(bytes: &[u8]) -> Option<usize> {
    let is_end = |byte: &u8| matches!(byte, b'"' | b'\\');
    match bytes.iter().take(16).position(is_end) {
        Some(at) => Some(at),
        None => memchr2(b'"', b'\\', bytes.get(16..)?).map(|at| at + 16),
    }
}

#[cfg(test)]
mod tests {
    use crate::filter::{Filter, View};

    /// NC-FLT-007
    #[test]
    fn a_number_that_goes_on_after_a_comma_or_a_space_is_none() {
        let filter = Filter::parse("json.a exists").unwrap();
        for (line, expected) in
            [(r#"{"a":30,9}"#, false), (r#"{"a":3 5}"#, false), (r#"{"a":3 , "b":9}"#, true)]
        {
            let record = View { payload: line.as_bytes(), ..View::default() };
            assert_eq!(filter.matches(&record), Ok(expected), "{line}");
        }
    }

    #[test]
    fn a_line_that_was_cut_off_has_no_fields_of_the_one_after_it() {
        let filter = Filter::parse("json.celsius == 60").unwrap();
        let (cut, next) = (r#"{"n":9,"id":"a","ts":17.5,"ok":true}"#, r#"{"n":10,"celsius":60}"#);
        for end in 0..cut.len() {
            let line = [&cut[..end], next].concat();
            let record = View { payload: line.as_bytes(), ..View::default() };
            assert_eq!(filter.matches(&record), Ok(end == 0), "{line}");
        }
    }
}
