//! The grammar of filters.

use std::ops::Range;

use super::ast::{Ast, Field, Literal, Node, NodeId, Order, Span, Step, TextTest};
use super::error::{FIELD, FilterError, FilterProblem, JSON_VALUE, ORDERED_VALUE};
use super::eval::passes_of;
use super::lex::{self, Parsed, after_space, expected, fail, keyword, sign};
use super::regex::{Regex, RegexError};
use super::text::overlaps;
use super::unknown_value::{ReadTime, UnknownValue};
use crate::batch::known_headers::EVENT_TIME;
use crate::limits::{
    MAX_FILTER, MAX_FILTER_DEPTH, MAX_FILTER_NODES, MAX_FILTER_PATH, MAX_FILTER_PATTERN, MAX_FILTER_REGEX,
};
use crate::types::Timestamp;

const TEXT_OPERATOR: &str =
    "an operator (== != < <= > >= ^= $= ~ contains icontains matches imatches in exists)";
const ORDER_OPERATOR: &str = "an operator (== != < <= > >= in exists)";

/// Parses a filter. `read_time` is asked for times that are not in the language; the text of the result has them as RFC 3339.
pub(super) fn parse(text: &str, read_time: Option<ReadTime<'_>>) -> Result<Ast, FilterError> {
    if text.len() > MAX_FILTER {
        let at = (0..=MAX_FILTER).rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0);
        return Err(FilterError::new(text, at, FilterProblem::TooLong));
    }
    let mut builder = AstBuilder { read_time, ..AstBuilder::default() };
    match builder.all(text) {
        Ok((_, root)) => Ok(Ast {
            text: with_times(text, &builder.read)?.into(),
            root,
            weight: builder.nodes.iter().map(weight_of).sum::<u64>(),
            reads_payload: builder.nodes.iter().any(reads_payload),
            nodes: builder.nodes.into(),
            steps: builder.steps.into(),
            bytes: builder.bytes.into(),
            elements: builder.elements.into(),
            times: builder.times.into(),
            regexes: builder.regexes.into(),
        }),
        Err(nom::Err::Error(error) | nom::Err::Failure(error)) => {
            Err(FilterError::new(text, text.len() - error.left, error.problem))
        }
        Err(nom::Err::Incomplete(_)) => {
            Err(FilterError::new(text, text.len(), FilterProblem::Expected("more")))
        }
    }
}

/// The text with RFC 3339 in place of the times that the caller has read.
fn with_times(text: &str, read: &[ReadPlace]) -> Result<String, FilterError> {
    let mut out = String::with_capacity(text.len());
    let mut copied = 0;
    for ReadPlace { left, time } in read {
        let range = text.len() - left.start..text.len() - left.end;
        out.push_str(&text[copied..range.start]);
        out.push_str(&time.to_rfc3339());
        copied = range.end;
        if out.len() + text.len() - copied > MAX_FILTER {
            return Err(FilterError::new(text, range.start, FilterProblem::TooLong));
        }
    }
    out.push_str(&text[copied..]);
    Ok(out)
}

/// A time that the caller has read.
struct ReadPlace {
    /// The bytes from its beginning and from its end to the end of the filter.
    left: Range<usize>,
    time: Timestamp,
}

/// Builds the syntax tree while parsing.
#[derive(Default)]
struct AstBuilder<'t> {
    read_time: Option<ReadTime<'t>>,
    read: Vec<ReadPlace>,
    nodes: Vec<Node>,
    steps: Vec<Step>,
    bytes: Vec<u8>,
    elements: Vec<u16>,
    times: Vec<i128>,
    regexes: Vec<Regex>,
    depth: usize,
}

impl AstBuilder<'_> {
    fn all<'a>(&mut self, input: &'a str) -> Parsed<'a, NodeId> {
        let (rest, root) = self.or(input)?;
        match after_space(rest) {
            "" => Ok(("", root)),
            rest => expected(rest, "'and', 'or' or the end"),
        }
    }

    fn or<'a>(&mut self, input: &'a str) -> Parsed<'a, NodeId> {
        let (mut rest, mut left) = self.and(input)?;
        while let Some(after) = keyword(rest, "or") {
            let at = after_space(rest);
            let right;
            (rest, right) = self.and(after)?;
            left = self.node(at, Node::Or(left, right))?;
        }
        Ok((rest, left))
    }

    fn and<'a>(&mut self, input: &'a str) -> Parsed<'a, NodeId> {
        let (mut rest, mut left) = self.not(input)?;
        while let Some(after) = keyword(rest, "and") {
            let at = after_space(rest);
            let right;
            (rest, right) = self.not(after)?;
            left = self.node(at, Node::And(left, right))?;
        }
        Ok((rest, left))
    }

    fn not<'a>(&mut self, input: &'a str) -> Parsed<'a, NodeId> {
        let at = after_space(input);
        if let Some(rest) = keyword(at, "not") {
            let (rest, inner) = self.nested(at, |builder| builder.not(rest))?;
            return Ok((rest, self.node(at, Node::Not(inner))?));
        }
        let Some(rest) = sign(at, "(") else { return self.term(at) };
        let (rest, inner) = self.nested(at, |builder| builder.or(rest))?;
        match sign(rest, ")") {
            Some(rest) => Ok((rest, inner)),
            None => expected(after_space(rest), "'and', 'or' or ')'"),
        }
    }

    fn nested<'a>(
        &mut self,
        at: &'a str,
        inner: impl FnOnce(&mut Self) -> Parsed<'a, NodeId>,
    ) -> Parsed<'a, NodeId> {
        if self.depth == MAX_FILTER_DEPTH {
            return fail(at, FilterProblem::TooDeep);
        }
        self.depth += 1;
        let parsed = inner(self)?;
        self.depth -= 1;
        Ok(parsed)
    }

    /// Parses a field, an operator and its operand.
    fn term<'a>(&mut self, at: &'a str) -> Parsed<'a, NodeId> {
        let (rest, field) = self.field(at)?;
        if let Some(rest) = keyword(rest, "exists") {
            return Ok((rest, self.node(at, Node::Exists(field))?));
        }
        if let (Field::Payload, Some(rest)) = (field, keyword(rest, "is")) {
            let Some(rest) = keyword(rest, "json") else { return expected(after_space(rest), "'json'") };
            return Ok((rest, self.node(at, Node::IsJson)?));
        }
        if let Some(rest) = keyword(rest, "in") {
            return self.list(at, field, rest);
        }
        let operator = after_space(rest);
        for (text, order) in [
            ("==", Order::Equal),
            ("!=", Order::Unequal),
            ("<=", Order::LessOrEqual),
            (">=", Order::GreaterOrEqual),
            ("<", Order::Less),
            (">", Order::Greater),
        ] {
            if let Some(rest) = operator.strip_prefix(text) {
                let is_ordered = !matches!(order, Order::Equal | Order::Unequal);
                let (rest, literal) = self.literal(after_space(rest), field, is_ordered)?;
                return Ok((rest, self.node(at, Node::Compare(field, order, literal))?));
            }
        }
        if !field.has_text() {
            return expected(operator, ORDER_OPERATOR);
        }
        let Some((rest, test)) = self.text_test(operator)? else { return expected(operator, TEXT_OPERATOR) };
        Ok((rest, self.node(at, Node::Text(field, test))?))
    }

    fn text_test<'a>(
        &mut self,
        operator: &'a str,
    ) -> Result<Option<(&'a str, TextTest)>, nom::Err<lex::SyntaxError>> {
        let test = |text| operator.strip_prefix(text).map(after_space);
        Ok(Some(if let Some(rest) = test("^=") {
            let (rest, literal) = self.text(rest)?;
            (rest, TextTest::Prefix(literal))
        } else if let Some(rest) = test("$=") {
            let (rest, literal) = self.text(rest)?;
            (rest, TextTest::Suffix(literal))
        } else if let Some(rest) = test("*=").or_else(|| keyword(operator, "contains").map(after_space)) {
            let (rest, literal) = self.text(rest)?;
            let from = self.elements.len();
            self.elements.extend(overlaps(&self.bytes[literal.range()]));
            (rest, TextTest::Contains(literal, span(from, self.elements.len())))
        } else if let Some(at) = test("~") {
            let from = self.elements.len();
            let (rest, ()) = lex::pattern(at, &mut self.elements)?;
            if self.elements.len() - from > MAX_FILTER_PATTERN {
                return fail(at, FilterProblem::PatternTooLong).map(|_: (&str, ())| None);
            }
            (rest, TextTest::Glob(span(from, self.elements.len())))
        } else if let Some(at) = keyword(operator, "icontains").map(after_space) {
            let (rest, literal) = self.text(at)?;
            let regex = Regex::ignoring_case(&self.bytes[literal.range()], self.regex_bytes_left());
            (rest, self.regex(at, regex)?)
        } else if let Some(at) = keyword(operator, "matches").map(after_space) {
            let (rest, expression) = lex::raw(at)?;
            (rest, self.regex(at, Regex::new(expression, false, self.regex_bytes_left()))?)
        } else if let Some(at) = keyword(operator, "imatches").map(after_space) {
            let (rest, expression) = lex::raw(at)?;
            (rest, self.regex(at, Regex::new(expression, true, self.regex_bytes_left()))?)
        } else {
            return Ok(None);
        }))
    }

    /// How large the automata of further regular expressions may be.
    fn regex_bytes_left(&self) -> usize {
        MAX_FILTER_REGEX.saturating_sub(self.regexes.iter().map(Regex::size).sum())
    }

    fn regex(
        &mut self,
        at: &str,
        regex: Result<Regex, RegexError>,
    ) -> Result<TextTest, nom::Err<lex::SyntaxError>> {
        let problem = match regex {
            Ok(regex) => {
                self.regexes.push(regex);
                // There is one a node at most.
                return Ok(TextTest::Regex(node_id(self.regexes.len() - 1)));
            }
            Err(RegexError::Invalid) => FilterProblem::InvalidRegex,
            Err(RegexError::TooLarge) => FilterProblem::RegexTooLarge,
        };
        Err(nom::Err::Error(lex::SyntaxError { left: at.len(), problem }))
    }

    fn list<'a>(&mut self, at: &'a str, field: Field, input: &'a str) -> Parsed<'a, NodeId> {
        let Some(mut rest) = sign(input, "(") else { return expected(after_space(input), "'('") };
        let from = self.nodes.len();
        loop {
            let item = after_space(rest);
            let literal;
            (rest, literal) = self.literal(item, field, false)?;
            self.node(item, Node::Item(literal))?;
            if let Some(after) = sign(rest, ",") {
                rest = after;
            } else if let Some(rest) = sign(rest, ")") {
                let items = (node_id(from), node_id(self.nodes.len()));
                return Ok((rest, self.node(at, Node::In(field, items.0, items.1))?));
            } else {
                return expected(after_space(rest), "',' or ')'");
            }
        }
    }

    fn field<'a>(&mut self, at: &'a str) -> Parsed<'a, Field> {
        let Ok((rest, word)) = lex::name(at) else { return expected(at, FIELD) };
        let field = match word {
            "key" => Field::Key,
            "payload" | "value" => Field::Payload,
            "size" => Field::Size,
            "offset" => Field::Offset,
            "time" => Field::Time,
            "header" => {
                let Some(rest) = rest.strip_prefix('.') else {
                    return expected(rest, "'.' and the header's name");
                };
                let (rest, name) = self.name(rest)?;
                return Ok((rest, Field::Header(name)));
            }
            "json" => {
                let (rest, path) = self.path(rest)?;
                return Ok((rest, Field::Json(path)));
            }
            _ => return expected(at, FIELD),
        };
        Ok((rest, field))
    }

    /// Parses all steps of a JSON path.
    fn path<'a>(&mut self, input: &'a str) -> Parsed<'a, Span> {
        let from = self.steps.len();
        let mut rest = input;
        loop {
            let at = rest;
            let step = if let Some(after) = rest.strip_prefix('.') {
                let name;
                (rest, name) = self.name(after)?;
                Step::Name(name)
            } else if let Some(after) = rest.strip_prefix('[') {
                let digits = after.find(|c: char| !c.is_ascii_digit()).unwrap_or(after.len());
                let Ok(index) = after[..digits].parse() else {
                    return expected(after, r#"an index from 0 on; a name follows a dot, as in json."a b""#);
                };
                let Some(after) = after[digits..].strip_prefix(']') else {
                    return expected(&after[digits..], "']'");
                };
                rest = after;
                Step::Index(index)
            } else {
                return Ok((rest, span(from, self.steps.len())));
            };
            if self.steps.len() - from == MAX_FILTER_PATH {
                return fail(at, FilterProblem::PathTooLong);
            }
            self.steps.push(step);
        }
    }

    /// Parses a name with or without quotes.
    fn name<'a>(&mut self, at: &'a str) -> Parsed<'a, Span> {
        if at.starts_with(['"', '\'']) {
            return self.text(at);
        }
        let Ok((rest, name)) = lex::name(at) else {
            return expected(at, "a name, in quotes unless it is of A-Z a-z 0-9 _ -");
        };
        let from = self.bytes.len();
        self.bytes.extend_from_slice(name.as_bytes());
        Ok((rest, span(from, self.bytes.len())))
    }

    fn text<'a>(&mut self, at: &'a str) -> Parsed<'a, Span> {
        let from = self.bytes.len();
        let (rest, ()) = lex::text(at, &mut self.bytes)?;
        Ok((rest, span(from, self.bytes.len())))
    }

    /// Parses a literal of a type that `field` can be compared to. `is_ordered` is true for `<`, `<=`, `>`
    /// and `>=`.
    fn literal<'a>(&mut self, at: &'a str, field: Field, is_ordered: bool) -> Parsed<'a, Literal> {
        let what = match field {
            Field::Size | Field::Offset => "a number",
            Field::Time => "a time like 2026-01-02T03:04:05Z",
            Field::Json(_) if !is_ordered => JSON_VALUE,
            _ => ORDERED_VALUE,
        };
        if at.starts_with(['"', '\'']) && field.has_text() {
            let (rest, text) = self.text(at)?;
            return Ok((rest, Literal::Text(text)));
        }
        if at.len() > 4 && at.bytes().take(4).all(|byte| byte.is_ascii_digit()) && at[4..].starts_with('-') {
            if matches!(field, Field::Size | Field::Offset) {
                return expected(at, what);
            }
            let (rest, time) = match lex::date_time(at) {
                Ok(read) => read,
                Err(error) => self.unknown_time(at, field, is_ordered).ok_or(error)?,
            };
            return self.time(at, rest, time);
        }
        if let Ok((rest, number)) = lex::number(at)
            && field != Field::Time
            && !rest.starts_with(|c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.' | ':'))
        {
            let from = self.bytes.len();
            self.bytes.extend_from_slice(number.as_bytes());
            return Ok((rest, Literal::Number(span(from, self.bytes.len()))));
        }
        if matches!(field, Field::Json(_)) && !is_ordered {
            for (word, literal) in
                [("true", Literal::True), ("false", Literal::False), ("null", Literal::Null)]
            {
                if let Some(rest) = keyword(at, word) {
                    return Ok((rest, literal));
                }
            }
        }
        match self.unknown_time(at, field, is_ordered) {
            Some((rest, time)) => self.time(at, rest, time),
            None => expected(at, what),
        }
    }

    /// Parses the durations after a time.
    fn time<'a>(&mut self, at: &'a str, rest: &'a str, time: i128) -> Parsed<'a, Literal> {
        let (rest, time) = lex::durations(rest, time)?;
        self.times.push(time);
        match u8::try_from(self.times.len() - 1) {
            Ok(index) => Ok((rest, Literal::Time(index))),
            Err(_) => fail(at, FilterProblem::TooManyNodes),
        }
    }

    /// Has the caller read a time. A field that may have text is not compared for equality with one: a word there is more
    /// likely a text without its quotes.
    fn unknown_time<'a>(&mut self, at: &'a str, field: Field, is_ordered: bool) -> Option<(&'a str, i128)> {
        let is_time = match field {
            Field::Time => true,
            Field::Header(name) => is_ordered && self.bytes[name.range()] == *EVENT_TIME.as_bytes(),
            _ => false,
        };
        if !(is_time || is_ordered && field.has_text()) {
            return None;
        }
        let (len, time) = self.read_time.as_mut()?(UnknownValue { text: at, is_time })?;
        let rest = at.get(len..)?;
        self.read.push(ReadPlace { left: at.len()..rest.len(), time });
        Some((rest, time.0.into()))
    }

    fn node(&mut self, at: &str, node: Node) -> Result<NodeId, nom::Err<lex::SyntaxError>> {
        if self.nodes.len() == MAX_FILTER_NODES {
            let error = lex::SyntaxError { left: at.len(), problem: FilterProblem::TooManyNodes };
            return Err(nom::Err::Error(error));
        }
        self.nodes.push(node);
        Ok(node_id(self.nodes.len() - 1))
    }
}

impl Field {
    /// Whether the field can contain text.
    fn has_text(self) -> bool {
        !matches!(self, Field::Size | Field::Offset | Field::Time)
    }
}

fn weight_of(node: &Node) -> u64 {
    match node {
        Node::Exists(field) | Node::Compare(field, ..) => field.has_text().into(),
        Node::IsJson => 1,
        Node::Text(_, test) => passes_of(*test),
        Node::In(field, from, to) => u64::from(field.has_text()) * u64::from(to - from),
        _ => 0,
    }
}

fn reads_payload(node: &Node) -> bool {
    match node {
        Node::Exists(field) | Node::Compare(field, ..) | Node::Text(field, _) | Node::In(field, ..) => {
            matches!(field, Field::Payload | Field::Json(_))
        }
        Node::IsJson => true,
        _ => false,
    }
}

/// The range fits in a [`Span`]: a filter's text has at most [`MAX_FILTER`] bytes, and no list is longer than
/// that.
fn span(from: usize, to: usize) -> Span {
    let place = |at| u16::try_from(at).unwrap_or(u16::MAX);
    Span { from: place(from), to: place(to) }
}

/// The index fits in a [`NodeId`]: there are at most [`MAX_FILTER_NODES`] nodes.
fn node_id(index: usize) -> NodeId {
    NodeId::try_from(index).unwrap_or(NodeId::MAX)
}
