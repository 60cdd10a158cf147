//! Evaluates a filter on a record and counts the steps.
//!
//! Terms are evaluated from left to right until the result is known. Evaluation allocates no memory and reads
//! only the fields that a term names.

use std::cmp::Ordering;

use super::ast::{Ast, Field, Literal, Node, NodeId, Order, Span, TextTest};
use super::error::TooCostly;
use super::json::{self, Value};
use super::number::Decimal;
use super::record_view::View;
use super::text::Text;
use super::valid_json::is_json;
use crate::batch::record::Headers;
use crate::limits::{MAX_FILTER_CONVERTED, MAX_FILTER_STEPS};
use crate::rfc3339;

/// The value of a field.
#[derive(Clone, Copy, Debug)]
enum FieldValue<'a> {
    /// Converted to a number or a time when compared to one, like JSON text.
    Bytes(&'a [u8]),
    Count(u64),
    Time(i128),
    Json(Value<'a>),
}

pub(super) fn evaluate(filter: &Ast, record: &View<'_>) -> (Result<bool, TooCostly>, u64) {
    let mut evaluation = Evaluation { filter, record, left: MAX_FILTER_STEPS };
    let result = evaluation.matches(filter.root);
    (result, MAX_FILTER_STEPS - evaluation.left)
}

/// Returns true for several JSON lines in one record, as an upload over HTTP leaves them. A log message that merely quotes one neither begins
/// with a brace nor ends with a newline.
#[inline]
fn has_json_lines(payload: &[u8]) -> bool {
    let text = || payload.strip_prefix("\u{feff}".as_bytes()).unwrap_or(payload);
    memchr::memchr_iter(b'\n', payload).any(|at| payload.get(at + 1) == Some(&b'{'))
        && (text().starts_with(b"{") || payload.ends_with(b"\n"))
        && !is_json(payload)
}

struct Evaluation<'f, 'r> {
    filter: &'f Ast,
    record: &'r View<'r>,
    /// The remaining steps.
    left: u64,
}

impl<'r> Evaluation<'_, 'r> {
    /// The depth of the recursion is bounded by the number of nodes.
    fn matches(&mut self, node: NodeId) -> Result<bool, TooCostly> {
        Ok(match self.filter.nodes[usize::from(node)] {
            Node::And(a, b) => self.matches(a)? && self.matches(b)?,
            Node::Or(a, b) => self.matches(a)? || self.matches(b)?,
            Node::Not(a) => !self.matches(a)?,
            Node::Exists(field) => self.is_true_of(field, 1, |_, _| true)?,
            Node::IsJson => self.value_of(Field::Payload, 1).map(|_| is_json(self.record.payload))?,
            Node::Compare(field, order, literal) => {
                self.is_true_of(field, 1, |this, found| this.compare(found, order, literal))?
            }
            Node::Text(field, test) => {
                self.is_true_of(field, passes_of(test), |this, found| this.test(found, test))?
            }
            Node::In(field, from, to) => {
                let items = &self.filter.nodes[usize::from(from)..usize::from(to)];
                self.is_true_of(field, items.len() as u64, |this, found| {
                    items.iter().any(|item| match item {
                        Node::Item(literal) => this.compare(found, Order::Equal, *literal),
                        _ => false,
                    })
                })?
            }
            Node::Item(_) => false,
        })
    }

    /// Evaluates a term. A path has a value in each of several JSON lines, and looking only at the first would miss the others in silence.
    #[inline]
    fn is_true_of(
        &mut self,
        field: Field,
        passes: u64,
        term: impl Fn(&Self, FieldValue<'r>) -> bool,
    ) -> Result<bool, TooCostly> {
        if self.value_of(field, passes)?.is_some_and(|found| term(self, found)) {
            return Ok(true);
        }
        let (Field::Json(path), payload) = (field, self.record.payload) else { return Ok(false) };
        let find = |line| json::find(self.filter, line, &self.filter.steps[path.range()]);
        let later = || payload.split(|byte| *byte == b'\n').skip(1).filter(|line| line.starts_with(b"{"));
        Ok(has_json_lines(payload)
            && later().filter_map(find).any(|found| term(self, FieldValue::Json(found))))
    }

    /// The value of `field`. Costs one step, plus the field's length for each of the `passes` that a test may
    /// make over it.
    fn value_of(&mut self, field: Field, passes: u64) -> Result<Option<FieldValue<'r>>, TooCostly> {
        let View { offset, timestamp, key, headers, payload } = *self.record;
        let looked_at = match field {
            Field::Size | Field::Offset | Field::Time => 0,
            Field::Key => key.map_or(0, <[u8]>::len),
            Field::Header(_) => headers.len(),
            Field::Payload | Field::Json(_) => payload.len(),
        };
        let steps = (looked_at as u64).saturating_mul(passes).saturating_add(1);
        self.left = self.left.checked_sub(steps).ok_or(TooCostly)?;
        Ok(match field {
            Field::Key => key.map(FieldValue::Bytes),
            Field::Payload => Some(FieldValue::Bytes(payload)),
            Field::Size => Some(FieldValue::Count(payload.len() as u64)),
            Field::Offset => Some(FieldValue::Count(offset.0)),
            Field::Time => Some(FieldValue::Time(timestamp.0.into())),
            Field::Header(name) => {
                let name = self.filter.bytes(name);
                let header = Headers::decode(headers).find(|(found, _)| found.as_bytes() == name);
                header.map(|(_, value)| FieldValue::Bytes(value))
            }
            Field::Json(path) => {
                json::find(self.filter, payload, &self.filter.steps[path.range()]).map(FieldValue::Json)
            }
        })
    }

    fn compare(&self, found: FieldValue<'_>, order: Order, literal: Literal) -> bool {
        match self.compare_to(found, literal) {
            Some(is) => match order {
                Order::Equal => is.is_eq(),
                Order::Unequal => is.is_ne(),
                Order::Less => is.is_lt(),
                Order::LessOrEqual => is.is_le(),
                Order::Greater => is.is_gt(),
                Order::GreaterOrEqual => is.is_ge(),
            },
            // The values have different types and are therefore unequal.
            None => order == Order::Unequal,
        }
    }

    /// Compares a value to a literal; `None` if their types differ.
    fn compare_to(&self, found: FieldValue<'_>, literal: Literal) -> Option<Ordering> {
        match literal {
            Literal::Text(span) => Some(text_of(found)?.compare(self.filter.bytes(span))),
            Literal::Number(span) => self.compare_to_number(found, span),
            Literal::Time(index) => {
                let mut buffer = [0; MAX_FILTER_CONVERTED];
                let time = match found {
                    FieldValue::Time(time) => time,
                    found => rfc3339::parse_common(text_of(found)?.trimmed(&mut buffer)?)?,
                };
                Some(time.cmp(&self.filter.times[usize::from(index)]))
            }
            Literal::True => matches!(found, FieldValue::Json(Value::True)).then_some(Ordering::Equal),
            Literal::False => matches!(found, FieldValue::Json(Value::False)).then_some(Ordering::Equal),
            Literal::Null => matches!(found, FieldValue::Json(Value::Null)).then_some(Ordering::Equal),
        }
    }

    fn compare_to_number(&self, found: FieldValue<'_>, literal: Span) -> Option<Ordering> {
        let literal = Decimal::parse(self.filter.bytes(literal))?;
        let (mut digits, mut buffer) = ([0; 20], [0; MAX_FILTER_CONVERTED]);
        let number = match found {
            FieldValue::Json(Value::Number(number)) => number,
            FieldValue::Count(count) => Decimal::of_digits(digits_of(count, &mut digits)),
            found => Decimal::parse_common(text_of(found)?.trimmed(&mut buffer)?)?,
        };
        Some(number.compare(&literal))
    }

    fn test(&self, found: FieldValue<'_>, test: TextTest) -> bool {
        let Some(text) = text_of(found) else { return false };
        match test {
            TextTest::Prefix(literal) => text.begins_with(self.filter.bytes(literal)),
            TextTest::Suffix(literal) => text.ends_with(self.filter.bytes(literal)),
            TextTest::Contains(literal, overlaps) => {
                text.contains(self.filter.bytes(literal), self.filter.elements(overlaps))
            }
            TextTest::Glob(pattern) => text.matches(self.filter.elements(pattern)),
            TextTest::Regex(index) => text.has(&self.filter.regexes[usize::from(index)]),
        }
    }
}

/// How often a test may read each byte.
pub(super) fn passes_of(test: TextTest) -> u64 {
    match test {
        TextTest::Glob(pattern) => pattern.len().max(1) as u64,
        _ => 1,
    }
}

fn text_of(found: FieldValue<'_>) -> Option<Text<'_>> {
    match found {
        FieldValue::Bytes(bytes) => Some(Text::Plain(bytes)),
        FieldValue::Json(Value::Text(text)) => Some(text),
        _ => None,
    }
}

fn digits_of(mut count: u64, buffer: &mut [u8; 20]) -> &[u8] {
    let mut at = buffer.len();
    while at > 0 && (count > 0 || at == buffer.len()) {
        at -= 1;
        buffer[at] = b'0' + u8::try_from(count % 10).unwrap_or(0);
        count /= 10;
    }
    &buffer[at..]
}
