//! The grammar of a line in the files of cases and layouts: a verb and its arguments.

use nom::branch::alt;
use nom::bytes::complete::{tag, take, take_till, take_while1};
use nom::character::complete::{char, hex_digit1, one_of, space0, space1, u64 as decimal};
use nom::combinator::{all_consuming, opt, rest, value};
use nom::multi::{many0, separated_list0};
use nom::sequence::{delimited, preceded, terminated};
use nom::{IResult, Parser};

use crate::value::Value;

#[derive(Clone, Debug)]
pub(crate) struct Line {
    /// The file, the line's number and its text, for messages.
    pub(crate) source: String,
    pub(crate) is_indented: bool,
    pub(crate) verb: &'static str,
    pub(crate) arguments: Arguments,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Arguments {
    pub(crate) positional: Vec<Expression>,
    pub(crate) named: Vec<Named>,
}

pub(crate) type Named = (&'static str, Relation, Expression);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Relation {
    Equal,
    Different,
    AtLeast,
}

#[derive(Clone, Debug)]
pub(crate) enum Expression {
    Literal(Value),
    Word(&'static str),
    Variable(&'static str),
    Capture(&'static str),
    Call(&'static str, Arguments),
    Binary(Box<Expression>, char, Box<Expression>),
}

/// Parses all lines but empty ones and comments.
pub(crate) fn parse(file: &str, text: &'static str) -> Result<Vec<Line>, String> {
    let lines = text.lines().zip(1..).filter(|(line, _)| line.trim().starts_with(|first| first != '#'));
    let parsed = lines.map(|(line, number)| {
        let source = format!("{file}:{number}: {}", line.trim());
        let comment = (space0, opt((char('#'), rest)));
        match all_consuming((space0, word, space0, arguments, comment)).parse(line) {
            Ok((_, (indent, verb, _, arguments, _))) => {
                Ok(Line { source, is_indented: !indent.is_empty(), verb, arguments })
            }
            Err(error) => Err(format!("{source}: {error}")),
        }
    });
    parsed.collect()
}

type Parsed<T> = IResult<&'static str, T>;

fn word(input: &'static str) -> Parsed<&'static str> {
    take_while1(|letter: char| letter.is_ascii_alphanumeric() || "_-.".contains(letter)).parse(input)
}

fn arguments(input: &'static str) -> Parsed<Arguments> {
    let relation = alt((
        value(Relation::Equal, tag("=")),
        value(Relation::Different, tag("!=")),
        value(Relation::AtLeast, tag(">=")),
    ));
    let (input, list) = separated_list0(space1, (opt((word, relation)), expression)).parse(input)?;
    let mut arguments = Arguments::default();
    for (name, expression) in list {
        match name {
            Some((name, relation)) => arguments.named.push((name, relation, expression)),
            None => arguments.positional.push(expression),
        }
    }
    Ok((input, arguments))
}

/// Operators have no precedence, and group to the right.
fn expression(input: &'static str) -> Parsed<Expression> {
    let (input, (left, right)) = (operand, opt((one_of("+*&|"), expression))).parse(input)?;
    match right {
        Some((operator, right)) => Ok((input, Expression::Binary(left.into(), operator, right.into()))),
        None => Ok((input, left)),
    }
}

fn operand(input: &'static str) -> Parsed<Expression> {
    alt((
        literal.map(Expression::Literal),
        preceded(char('$'), word).map(Expression::Variable),
        preceded(char('?'), word).map(Expression::Capture),
        (word, delimited(char('('), arguments, char(')'))).map(|(name, list)| Expression::Call(name, list)),
        word.map(Expression::Word),
    ))
    .parse(input)
}

fn literal(input: &'static str) -> Parsed<Value> {
    let byte = take(2usize).map_res(|digits| u8::from_str_radix(digits, 16));
    alt((
        preceded(tag("0x"), hex_digit1).map_res(|digits| u64::from_str_radix(digits, 16)).map(Value::Number),
        decimal.map(Value::Number),
        delimited(tag("x\""), many0(terminated(byte, space0)), char('"')).map(Value::Bytes),
        delimited(char('"'), take_till(|letter| letter == '"'), char('"')).map(Value::from),
    ))
    .parse(input)
}
