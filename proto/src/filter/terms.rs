//! The terms of a filter, for programs that explain why it does not match.

use super::ast::{self, Ast, Literal, Node, NodeId, Order, Step};
use crate::types::Timestamp;

/// One test of one field, such as `json.celsius > 30`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Term {
    /// The part of a record that is tested.
    pub field: Field,
    /// The test of that part.
    pub test: Test,
    /// It is within an odd number of `not`.
    pub is_negated: bool,
}

/// The part of a record that a [`Term`] tests. Bytes of names that are not UTF-8 are U+FFFD.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Field {
    /// `key`
    Key,
    /// `payload`
    Payload,
    /// `size`
    Size,
    /// `offset`
    Offset,
    /// `time`
    Time,
    /// `header.NAME`
    Header(String),
    /// `json.PATH`: the names, and the indexes in decimal.
    Json(Vec<String>),
}

/// The operator and the operand of a [`Term`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Test {
    /// `==`, or an item of `in`
    Equal(Operand),
    /// `<` or `<=`
    Less(Operand),
    /// `>` or `>=`
    Greater(Operand),
    /// Any other test.
    Other,
}

/// The value that a field is compared with.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Operand {
    /// A text in quotes, without its escapes.
    Text(String),
    /// A number.
    Number,
    /// A time, or the nearest one that a [`Timestamp`] can be.
    Time(Timestamp),
    /// `true`, `false` or `null`
    Keyword,
}

impl Test {
    /// The operand of `<`, `<=`, `>` or `>=`.
    pub fn bound(&self) -> Option<&Operand> {
        match self {
            Test::Less(bound) | Test::Greater(bound) => Some(bound),
            Test::Equal(_) | Test::Other => None,
        }
    }
}

/// Adds the terms of `node` from left to right.
pub(super) fn add(ast: &Ast, node: NodeId, is_negated: bool, terms: &mut Vec<Term>) {
    let mut push = |field, test| terms.push(Term { field: self::field(ast, field), test, is_negated });
    match ast.nodes[usize::from(node)] {
        Node::And(left, right) | Node::Or(left, right) => {
            add(ast, left, is_negated, terms);
            add(ast, right, is_negated, terms);
        }
        Node::Not(inner) => add(ast, inner, !is_negated, terms),
        Node::Compare(field, order, literal) => {
            let operand = operand(ast, literal);
            let test = match order {
                Order::Equal => Test::Equal(operand),
                Order::Less | Order::LessOrEqual => Test::Less(operand),
                Order::Greater | Order::GreaterOrEqual => Test::Greater(operand),
                Order::Unequal => Test::Other,
            };
            push(field, test);
        }
        Node::In(field, from, to) => {
            for item in &ast.nodes[from.into()..to.into()] {
                if let Node::Item(literal) = item {
                    push(field, Test::Equal(operand(ast, *literal)));
                }
            }
        }
        Node::Exists(field) | Node::Text(field, _) => push(field, Test::Other),
        Node::IsJson => push(ast::Field::Payload, Test::Other),
        Node::Item(_) => {}
    }
}

fn field(ast: &Ast, field: ast::Field) -> Field {
    let step = |step: &Step| match *step {
        Step::Name(name) => text(ast, name),
        Step::Index(index) => index.to_string(),
    };
    match field {
        ast::Field::Key => Field::Key,
        ast::Field::Payload => Field::Payload,
        ast::Field::Size => Field::Size,
        ast::Field::Offset => Field::Offset,
        ast::Field::Time => Field::Time,
        ast::Field::Header(name) => Field::Header(text(ast, name)),
        ast::Field::Json(path) => Field::Json(ast.steps[path.range()].iter().map(step).collect()),
    }
}

fn operand(ast: &Ast, literal: Literal) -> Operand {
    match literal {
        Literal::Text(span) => Operand::Text(text(ast, span)),
        Literal::Number(_) => Operand::Number,
        Literal::Time(index) => {
            let nanos = ast.times[usize::from(index)];
            let nearest = if nanos < 0 { i64::MIN } else { i64::MAX };
            Operand::Time(Timestamp(i64::try_from(nanos).unwrap_or(nearest)))
        }
        Literal::True | Literal::False | Literal::Null => Operand::Keyword,
    }
}

fn text(ast: &Ast, span: ast::Span) -> String {
    String::from_utf8_lossy(ast.bytes(span)).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::filter::Filter;

    #[test]
    fn terms_are_listed_from_left_to_right_with_their_negation() {
        let text = r#"not (json.a[0]."b c" <= 3 or not header.h in ('x', 7)) and key contains 'time < 1'
            or time > 9999-01-01T00:00:00Z"#;
        let terms = Filter::parse(text).unwrap().terms();
        let terms: Vec<_> = terms.into_iter().map(|term| (term.field, term.test, term.is_negated)).collect();
        let (path, header) = (["a", "0", "b c"].map(String::from), Field::Header("h".into()));
        let expected = [
            (Field::Json(path.into()), Test::Less(Operand::Number), true),
            (header.clone(), Test::Equal(Operand::Text("x".into())), false),
            (header, Test::Equal(Operand::Number), false),
            (Field::Key, Test::Other, false),
            (Field::Time, Test::Greater(Operand::Time(Timestamp(i64::MAX))), false),
        ];
        assert_eq!(terms, expected);
    }
}
