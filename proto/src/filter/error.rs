//! Errors of parsing and evaluating a filter.

use std::fmt;

use crate::limits::{
    MAX_FILTER, MAX_FILTER_DEPTH, MAX_FILTER_NODES, MAX_FILTER_PATH, MAX_FILTER_PATTERN, MAX_FILTER_REGEX,
    MAX_FILTER_STEPS,
};

/// Where and why a text is not a filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}, column {column}: {problem}")]
pub struct FilterError {
    /// The position in bytes.
    pub at: usize,
    /// The line, from 1.
    pub line: usize,
    /// The column in characters, from 1.
    pub column: usize,
    /// What is wrong.
    pub problem: FilterProblem,
}

impl FilterError {
    pub(super) fn new(text: &str, at: usize, problem: FilterProblem) -> FilterError {
        let before = text.get(..at).unwrap_or(text);
        FilterError::at_end_of(before, problem)
    }

    pub(super) fn at_end_of(before: &str, problem: FilterProblem) -> FilterError {
        let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);
        FilterError {
            at: before.len(),
            line: before.matches('\n').count() + 1,
            column: before[line_start..].chars().count() + 1,
            problem,
        }
    }
}

/// What is wrong at the position that a [`FilterError`] gives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FilterProblem {
    /// Unexpected text; this was expected.
    Expected(&'static str),
    /// The text has too many bytes.
    TooLong,
    /// The filter has too many terms, operators and list items.
    TooManyNodes,
    /// Parentheses and `not` are nested too deeply.
    TooDeep,
    /// A JSON path has too many steps.
    PathTooLong,
    /// A pattern has too many elements.
    PatternTooLong,
    /// The regular expression is invalid.
    InvalidRegex,
    /// The regular expressions of the filter are too complex.
    RegexTooLarge,
    /// The text is not UTF-8.
    NotText,
}

pub(super) const FIELD: &str =
    "a field (key, payload, size, offset, time, header.NAME, json.PATH), 'not' or '('";
pub(super) const ESCAPES: &str = "one of \\\\ \\' \\\" \\n \\r \\t \\0 \\xHH \\u{H}";
pub(super) const TEXT: &str = "a text in quotes";
pub(super) const ORDERED_VALUE: &str = "a text in quotes, a number or a time";
pub(super) const JSON_VALUE: &str = "a text in quotes, a number, a time, true, false or null";

impl FilterProblem {
    /// Returns true if the name of a field would be valid at the position.
    #[must_use]
    pub fn expects_field(self) -> bool {
        self == FilterProblem::Expected(FIELD)
    }

    /// Returns true if a text in quotes would be valid at the position.
    #[must_use]
    pub fn expects_text(self) -> bool {
        matches!(self, FilterProblem::Expected(TEXT | ORDERED_VALUE | JSON_VALUE))
    }

    /// Returns true if a backslash in a text is followed by no valid escape.
    #[must_use]
    pub fn expects_escape(self) -> bool {
        self == FilterProblem::Expected(ESCAPES)
    }
}

impl fmt::Display for FilterProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FilterProblem::Expected(what) => write!(f, "expected {what}"),
            FilterProblem::TooLong => write!(f, "a filter has at most {MAX_FILTER} bytes"),
            FilterProblem::TooManyNodes => {
                write!(f, "a filter has at most {MAX_FILTER_NODES} terms, operators and list items")
            }
            FilterProblem::TooDeep => {
                write!(f, "parentheses and 'not' are nested at most {MAX_FILTER_DEPTH} deep")
            }
            FilterProblem::PathTooLong => write!(f, "a path has at most {MAX_FILTER_PATH} steps"),
            FilterProblem::PatternTooLong => {
                write!(f, "a pattern has at most {MAX_FILTER_PATTERN} elements")
            }
            FilterProblem::InvalidRegex => write!(
                f,
                "expected a regular expression, such as 'err(or)?': put \\ before a ( or [ that is meant as text. Look-around and back-references are not supported"
            ),
            FilterProblem::RegexTooLarge => write!(
                f,
                "the regular expressions are too complex (more than {MAX_FILTER_REGEX} bytes when compiled): \
                 use * or + in place of counts such as {{20}}, and \\S in place of large classes such as \\p{{L}}"
            ),
            FilterProblem::NotText => write!(f, "expected UTF-8"),
        }
    }
}

/// Evaluating the filter on a record would take too many steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the filter would take more than {MAX_FILTER_STEPS} steps for this record")]
pub struct TooCostly;
