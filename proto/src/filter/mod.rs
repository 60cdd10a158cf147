//! Filter expressions, with which a receiver selects records (spec/14-filters.md).
//!
//! The sender evaluates them. A [`Filter`] is applied to single records ([`View`]); [`apply`] applies it to
//! stored batches.
//!
//! | module | contents |
//! |---|---|
//! | `lex`, `parse` | from text to a syntax tree (`ast`) |
//! | `eval` | evaluation of the tree on a record |
//! | `json` | lookup of one value in a JSON payload |
//! | `valid_json` | `payload is json` |
//! | `text`, `number` | comparison of values |
//! | `regex` | regular expressions |
//! | [`terms`] | the tests of which a filter consists |
//! | `unknown_value` | times that only the program can read |
//! | `whole_payload` | a pattern that may be meant for a part of the payload |

pub mod apply;
mod ast;
mod error;
mod eval;
mod json;
mod lex;
mod number;
mod parse;
mod record_view;
mod regex;
pub mod terms;
mod text;
mod unknown_value;
mod valid_json;
mod whole_payload;

use std::fmt;
use std::sync::Arc;

use crate::batch::compression::{Compression, Readable};

use self::ast::Ast;
pub use self::error::{FilterError, FilterProblem, TooCostly};
pub use self::record_view::View;
use self::regex::Regex;
pub use self::unknown_value::UnknownValue;
#[doc(hidden)]
pub use self::valid_json::is_json;
pub(crate) use self::valid_json::is_strict_json;
use crate::types::Timestamp;

/// A parsed filter. Cheap to clone. Filters are equal if their texts are.
///
/// ```
/// use netchan_proto::filter::{Filter, View};
/// let filter = Filter::parse("key ^= 'user.' and json.level in ('warn', 'error')")?;
/// let record = View { key: Some(b"user.7"), payload: br#"{"level":"error"}"#, ..View::default() };
/// assert_eq!(filter.matches(&record), Ok(true));
/// # Ok::<(), netchan_proto::filter::FilterError>(())
/// ```
#[derive(Clone)]
pub struct Filter {
    ast: Arc<Ast>,
    /// What the side can read that gets the batches.
    readable: Readable,
}

impl PartialEq for Filter {
    fn eq(&self, other: &Filter) -> bool {
        self.text() == other.text()
    }
}

impl Eq for Filter {}

impl Filter {
    /// Parses a filter.
    ///
    /// # Errors
    /// [`FilterError`] tells where the text is wrong and what was expected.
    pub fn parse(text: &str) -> Result<Filter, FilterError> {
        parse::parse(text, None).map(Filter::from_ast)
    }

    /// Like [`parse`](Self::parse), for a filter that a person typed. It may have times that depend on a clock or a time zone, such
    /// as `yesterday`. `read_time` reads them: it returns how many bytes of the text the time takes, and the time. The filter's
    /// [`text`](Self::text) has them as RFC 3339, which every node understands.
    ///
    /// ```
    /// use netchan_proto::Timestamp;
    /// use netchan_proto::filter::Filter;
    /// let filter = Filter::parse_with_times("time > noon + 1h", |value| {
    ///     value.text.starts_with("noon").then_some((4, Timestamp(1_767_268_800_000_000_000)))
    /// })?;
    /// assert_eq!(filter.text(), "time > 2026-01-01T12:00:00.000000000Z + 1h");
    /// # Ok::<(), netchan_proto::filter::FilterError>(())
    /// ```
    ///
    /// # Errors
    /// As for [`parse`](Self::parse). The place is one in `text`.
    pub fn parse_with_times(
        text: &str,
        mut read_time: impl FnMut(UnknownValue<'_>) -> Option<(usize, Timestamp)>,
    ) -> Result<Filter, FilterError> {
        parse::parse(text, Some(&mut read_time)).map(Filter::from_ast)
    }

    fn from_ast(ast: Ast) -> Filter {
        Filter { ast: Arc::new(ast), readable: Readable::ALL }
    }

    /// Like [`parse`](Self::parse), for bytes that a peer sent.
    ///
    /// # Errors
    /// [`FilterError`], also if `text` is not UTF-8.
    pub fn from_bytes(text: &[u8]) -> Result<Filter, FilterError> {
        match std::str::from_utf8(text) {
            Ok(text) => Filter::parse(text),
            Err(error) => {
                let before = String::from_utf8_lossy(&text[..error.valid_up_to()]);
                Err(FilterError::at_end_of(&before, FilterProblem::NotText))
            }
        }
    }

    /// The filter for a receiver that can read these compressions: `filter`, or one that all records match if
    /// stored batches may have to be decompressed, else `None`.
    pub fn for_receiver(filter: Option<Filter>, readable: Readable) -> Option<Filter> {
        if readable == Readable::ALL {
            return filter;
        }
        let filter = filter.or_else(|| Filter::parse("offset >= 0").ok())?;
        Some(Filter { readable, ..filter })
    }

    /// Whether the receiver can read batches with this compression.
    pub(super) fn may_send(&self, compression: Compression) -> bool {
        self.readable.has(compression)
    }

    /// Whether a batch may be sent with other checksums than it is stored with, although all its records match.
    pub fn may_decompress(&self) -> bool {
        self.readable != Readable::ALL
    }

    /// The text of the filter.
    pub fn text(&self) -> &str {
        &self.ast.text
    }

    /// Whether `record` matches.
    ///
    /// # Errors
    /// [`TooCostly`] if the evaluation would take more steps than the limit for a record.
    #[inline]
    pub fn matches(&self, record: &View<'_>) -> Result<bool, TooCostly> {
        self.evaluate(record).0
    }

    /// Whether `record` matches, and the number of steps that it took.
    pub fn evaluate(&self, record: &View<'_>) -> (Result<bool, TooCostly>, u64) {
        eval::evaluate(&self.ast, record)
    }

    /// An upper bound for the number of steps for each byte of a record.
    pub fn weight(&self) -> u64 {
        self.ast.weight
    }

    /// The size in bytes of the automata for regular expressions, at most [`MAX_FILTER_REGEX`](crate::limits::MAX_FILTER_REGEX).
    pub fn regex_bytes(&self) -> usize {
        self.ast.regexes.iter().map(Regex::size).sum()
    }

    /// Whether the filter uses `payload` or `json`. Such a filter does not work on transformed payloads.
    pub fn reads_payload(&self) -> bool {
        self.ast.reads_payload
    }

    /// The key that each matching record has, if the filter requires one, as `key == 'ann' and size > 0` does.
    pub fn required_key(&self) -> Option<&[u8]> {
        self.ast.required_key(self.ast.root)
    }

    /// The tests of which the filter consists, from left to right.
    pub fn terms(&self) -> Vec<terms::Term> {
        let mut all = Vec::new();
        terms::add(&self.ast, self.ast.root, false, &mut all);
        all
    }

    /// If records must match a pattern as a whole (`payload ~ 'err*'`): the condition that finds it anywhere in them
    /// (`payload contains 'err'`), which may have been meant.
    pub fn anywhere_in_payload(&self) -> Option<String> {
        whole_payload::anywhere(&self.ast)
    }
}

impl fmt::Debug for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Filter").field(&self.text()).finish()
    }
}
