//! The syntax tree of a filter.
//!
//! Nodes refer to each other and to literals by index, so a tree consists of a few flat lists.

use std::ops::Range;

use super::regex::Regex;

/// A parsed filter.
#[derive(Debug)]
pub(super) struct Ast {
    pub(super) text: Box<str>,
    pub(super) root: NodeId,
    pub(super) nodes: Box<[Node]>,
    /// The steps of all JSON paths.
    pub(super) steps: Box<[Step]>,
    /// All literals and names, unescaped and concatenated.
    pub(super) bytes: Box<[u8]>,
    /// The patterns of `~`, and the overlap tables for literals of `*=`.
    pub(super) elements: Box<[u16]>,
    pub(super) times: Box<[i128]>,
    pub(super) regexes: Box<[Regex]>,
    pub(super) weight: u64,
    pub(super) reads_payload: bool,
}

impl Ast {
    pub(super) fn bytes(&self, span: Span) -> &[u8] {
        &self.bytes[span.range()]
    }

    pub(super) fn elements(&self, span: Span) -> &[u16] {
        &self.elements[span.range()]
    }

    pub(super) fn required_key(&self, node: NodeId) -> Option<&[u8]> {
        match self.nodes[usize::from(node)] {
            Node::And(left, right) => self.required_key(left).or_else(|| self.required_key(right)),
            Node::Compare(Field::Key, Order::Equal, Literal::Text(key)) => Some(self.bytes(key)),
            _ => None,
        }
    }
}

/// The index of a node.
pub(super) type NodeId = u8;

/// A range of one of the lists. None is longer than the filter's text, which has 4 KiB at most.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) from: u16,
    pub(super) to: u16,
}

impl Span {
    pub(super) fn range(self) -> Range<usize> {
        self.from.into()..self.to.into()
    }

    pub(super) fn len(self) -> usize {
        self.range().len()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Node {
    And(NodeId, NodeId),
    Or(NodeId, NodeId),
    Not(NodeId),
    Exists(Field),
    /// The payload is valid JSON.
    IsJson,
    Compare(Field, Order, Literal),
    Text(Field, TextTest),
    /// The field equals one of the [`Node::Item`]s in this range.
    In(Field, NodeId, NodeId),
    /// An item of a list. Only evaluated as part of [`Node::In`].
    Item(Literal),
}

/// The part of a record that a term refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Field {
    Key,
    Payload,
    Size,
    Offset,
    Time,
    Header(Span),
    Json(Span),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    Equal,
    Unequal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TextTest {
    Prefix(Span),
    Suffix(Span),
    /// A literal, and its overlap table.
    Contains(Span, Span),
    Glob(Span),
    /// An index into `regexes`.
    Regex(u8),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Literal {
    Text(Span),
    /// The number as it was written.
    Number(Span),
    /// An index into `times`.
    Time(u8),
    True,
    False,
    Null,
}

/// One step of a JSON path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Name(Span),
    Index(u32),
}
