//! Patterns that select channels by name (spec/18-patterns.md).
//!
//! A [`Matcher`] simulates a nondeterministic automaton with at most 256 states, one bit each. All states
//! advance together for each byte of a name, so matching takes linear time for every pattern.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use crate::limits::MAX_PATTERN;
use crate::types::ChannelName;

/// A set of states.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct States([u64; 4]);

impl States {
    fn add(&mut self, state: usize) {
        self.0[state / 64] |= 1 << (state % 64);
    }

    fn and(self, other: States) -> States {
        States(std::array::from_fn(|at| self.0[at] & other.0[at]))
    }

    fn or(self, other: States) -> States {
        States(std::array::from_fn(|at| self.0[at] | other.0[at]))
    }

    /// The successors of these states.
    fn next(self) -> States {
        let [a, b, c, d] = self.0;
        States([a << 1, b << 1 | a >> 63, c << 1 | b >> 63, d << 1 | c >> 63])
    }

    fn is_empty(self) -> bool {
        self.0 == [0; 4]
    }
}

/// A pattern for channel names: `*` matches any text within one level, and `**`, as a whole level, any number
/// of levels including none. Cheap to clone.
///
/// ```
/// use netchan_proto::{ChannelName, Pattern};
/// let logs: Pattern = "logs/*".parse()?;
/// assert!(logs.matches(&ChannelName::new("logs/web")?));
/// assert!(!logs.matches(&ChannelName::new("logs/web/1")?));
/// let all: Pattern = "logs/**".parse()?;
/// assert!(all.matches(&ChannelName::new("logs/web/1")?));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct Pattern(Arc<str>);

/// A compiled pattern, for matching many names. The last state has no successor: a name that ends there
/// matches.
#[derive(Clone, Debug)]
pub struct Matcher {
    /// For each byte, the states that advance on it.
    literals: Box<[(u8, States)]>,
    /// `*`: stays on every byte but `/`. Its successor is entered along with it.
    stars: States,
    /// Before `**/`: enters `levels` and the state after it.
    entries: States,
    /// Inside the levels that `**/` matches: stays on every byte and also advances on `/`.
    levels: States,
    /// Final `**`: stays on every byte.
    all: States,
    /// Accepting states.
    ends: States,
    /// The pattern has no `*`.
    is_name: bool,
}

impl Pattern {
    /// Validates `text`.
    ///
    /// # Errors
    /// [`InvalidPattern`] tells where `text` breaks which rule.
    pub fn new(text: &str) -> Result<Pattern, InvalidPattern> {
        check(text)?;
        Ok(Pattern(text.into()))
    }

    /// The pattern as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether `text` contains `*`, which no channel name does.
    #[must_use]
    pub fn is_meant(text: &str) -> bool {
        text.contains('*')
    }

    /// The prefix that all matching names have.
    #[must_use]
    pub fn prefix(&self) -> &str {
        let text = self.as_str();
        let before = text.split('*').next().unwrap_or(text);
        // `logs/**` matches `logs` too.
        if text[before.len()..] == *"**" { before.trim_end_matches('/') } else { before }
    }

    /// Compiles the pattern.
    #[must_use]
    pub fn matcher(&self) -> Matcher {
        Matcher::new(self.as_str())
    }

    /// Whether the pattern matches all of `name`. To match many names, use a [`matcher`](Self::matcher).
    #[must_use]
    pub fn matches(&self, name: &ChannelName) -> bool {
        self.matcher().matches(name)
    }
}

impl Matcher {
    /// Whether the pattern matches all of `name`. The time is linear in the length of `name`.
    #[must_use]
    pub fn matches(&self, name: &ChannelName) -> bool {
        let mut first = States::default();
        first.add(0);
        let mut here = self.enter(first);
        for &byte in name.as_str().as_bytes() {
            let literal = match self.literals.binary_search_by_key(&byte, |(byte, _)| *byte) {
                Ok(at) => here.and(self.literals[at].1),
                Err(_) => States::default(),
            };
            let (beyond, stays) = match byte {
                b'/' => (here.and(self.levels), States::default()),
                _ => (States::default(), here.and(self.stars)),
            };
            let next = literal.or(beyond).next().or(stays).or(here.and(self.all)).or(here.and(self.levels));
            if next.is_empty() {
                return false;
            }
            here = self.enter(next);
        }
        !here.and(self.ends).is_empty()
    }

    /// Like [`matches`](Self::matches), but a pattern without `*` stands for the partitions of its channel too.
    #[must_use]
    pub fn covers(&self, name: &ChannelName) -> bool {
        self.matches(name) || (self.is_name && name.partition().is_some() && self.matches(&name.base()))
    }

    /// Heap memory in bytes: about 40 for each distinct byte of the pattern other than `*`.
    #[must_use]
    pub fn bytes(&self) -> usize {
        size_of_val(&*self.literals)
    }

    /// Compiles a valid pattern. Each state but the last consumes at least one byte of `text`, which bounds
    /// their number.
    fn new(text: &str) -> Matcher {
        let mut literals: Vec<(u8, States)> = Vec::new();
        let (mut stars, mut entries, mut levels, mut all, mut ends) = <(_, _, _, _, _)>::default();
        let (mut state, mut rest) = (0, text.as_bytes());
        let literal = |literals: &mut Vec<(u8, States)>, byte: u8, state: usize| {
            let at = literals.binary_search_by_key(&byte, |(byte, _)| *byte).unwrap_or_else(|at| {
                literals.insert(at, (byte, States::default()));
                at
            });
            literals[at].1.add(state);
        };
        loop {
            match rest {
                [] => {
                    States::add(&mut ends, state);
                    break;
                }
                b"/**" => {
                    States::add(&mut ends, state);
                    literal(&mut literals, b'/', state);
                    (state, rest) = (state + 1, b"**");
                }
                b"**" => {
                    States::add(&mut all, state);
                    States::add(&mut ends, state);
                    break;
                }
                [b'*', b'*', b'/', after @ ..] => {
                    States::add(&mut entries, state);
                    States::add(&mut levels, state + 1);
                    (state, rest) = (state + 2, after);
                }
                [b'*', after @ ..] => {
                    States::add(&mut stars, state);
                    (state, rest) = (state + 1, after);
                }
                [byte, after @ ..] => {
                    literal(&mut literals, *byte, state);
                    (state, rest) = (state + 1, after);
                }
            }
        }
        let literals = literals.into_boxed_slice();
        Matcher { literals, stars, entries, levels, all, ends, is_name: !Pattern::is_meant(text) }
    }

    /// Adds the states that are entered without consuming a byte.
    fn enter(&self, states: States) -> States {
        let entered = states.and(self.entries).next();
        let states = states.or(entered).or(entered.next());
        states.or(states.and(self.stars).next())
    }
}

/// Returns an error for the first position that breaks a rule.
fn check(text: &str) -> Result<(), InvalidPattern> {
    let refuse = |at: usize, problem| {
        let column = text.get(..at).map_or(1, |before| before.chars().count() + 1);
        Err(InvalidPattern { at, column, problem })
    };
    if text.is_empty() {
        return refuse(0, PatternProblem::Empty);
    }
    if text.len() > MAX_PATTERN {
        let at = (0..=MAX_PATTERN).rev().find(|&at| text.is_char_boundary(at)).unwrap_or(0);
        return refuse(at, PatternProblem::TooLong);
    }
    let refused = |c: char| c.is_control() || c.is_whitespace() || matches!(c, '@' | ':' | '#');
    // A partition's number: `@` in the last level, followed by digits and `*` only.
    let numbers = text.rsplit_once('@').filter(|(name, numbers)| {
        let may_be = numbers.bytes().all(|byte| byte.is_ascii_digit() || byte == b'*');
        may_be
            && !numbers.is_empty()
            && !matches!(name.rsplit('/').next(), None | Some("" | "." | ".." | "**"))
    });
    let names = numbers.map_or(text, |(name, _)| name);
    let (mut from, mut before) = (0, "");
    for segment in text.split('/') {
        if let Some((at, found)) =
            segment.char_indices().find(|&(at, c)| refused(c) && from + at != names.len())
        {
            return refuse(from + at, PatternProblem::Character { found });
        }
        match segment {
            "" | "." | ".." => return refuse(from, PatternProblem::Segment),
            "**" if before == "**" => return refuse(from, PatternProblem::Repeated),
            "**" => {}
            _ => {
                if let Some(at) = segment.find("**") {
                    return refuse(from + at, PatternProblem::NotAlone);
                }
            }
        }
        (from, before) = (from + segment.len() + 1, segment);
    }
    Ok(())
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Pattern").field(&self.as_str()).finish()
    }
}

impl FromStr for Pattern {
    type Err = InvalidPattern;

    fn from_str(text: &str) -> Result<Pattern, InvalidPattern> {
        Pattern::new(text)
    }
}

/// Where and why a text is not a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("column {column}: {problem}")]
pub struct InvalidPattern {
    /// The position in bytes.
    pub at: usize,
    /// The position in characters, from 1.
    pub column: usize,
    /// The rule that is broken.
    pub problem: PatternProblem,
}

/// The rule that an [`InvalidPattern`] breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PatternProblem {
    /// The text is empty.
    Empty,
    /// The text has too many bytes.
    TooLong,
    /// A character that neither names nor patterns can contain.
    Character {
        /// The character.
        found: char,
    },
    /// A segment that is empty, `.` or `..`.
    Segment,
    /// `**` that is not a whole segment.
    NotAlone,
    /// `**` directly after `**/`.
    Repeated,
}

impl fmt::Display for PatternProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PatternProblem::Empty => f.write_str("a pattern cannot be empty"),
            PatternProblem::TooLong => write!(f, "a pattern can have at most {MAX_PATTERN} bytes"),
            PatternProblem::Character { found } => {
                write!(
                    f,
                    "a pattern cannot contain {found:?}{}: white space, control characters, : and # are not allowed",
                    if *found == '@' { " except before a partition number at the end" } else { "" }
                )
            }
            PatternProblem::Segment => {
                f.write_str("a pattern cannot contain an empty, '.' or '..' segment between slashes")
            }
            PatternProblem::NotAlone => f.write_str("** must be a whole segment between slashes"),
            PatternProblem::Repeated => f.write_str("** directly after **/ is redundant"),
        }
    }
}
