//! Regular expressions, and texts that are searched without regard to case.
//!
//! Each becomes a deterministic automaton when the filter is parsed. Matching then takes one step for each byte, whatever the
//! expression, and no memory. A text that is not UTF-8 is searched twice.

use std::fmt;

use regex_automata::dfa::{Automaton, StartKind, dense};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::util::{start, syntax};
use regex_automata::{Anchored, Input};

use crate::limits::MAX_FILTER_REGEX;

/// The memory that building an automaton may take besides the automaton.
const MAX_BUILD: usize = 4 * MAX_FILTER_REGEX;

/// A regular expression that is found anywhere in a text.
pub(super) struct Regex {
    automaton: dense::DFA<Vec<u32>>,
    /// A byte that is not UTF-8 also counts as U+FFFD, so that `.` matches it.
    replaces: bool,
}

/// Why a text is not a regular expression, or not one that can be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RegexError {
    Invalid,
    TooLarge,
}

impl Regex {
    /// Builds the automaton, with at most `size` bytes.
    pub(super) fn new(expression: &str, ignores_case: bool, size: usize) -> Result<Regex, RegexError> {
        let syntax = syntax::Config::new().utf8(false).case_insensitive(ignores_case);
        syntax::parse_with(expression, &syntax).map_err(|_| RegexError::Invalid)?;
        let states = thompson::Config::new()
            .utf8(false)
            .which_captures(WhichCaptures::None)
            .nfa_size_limit(Some(MAX_BUILD));
        let automaton = dense::Config::new()
            .start_kind(StartKind::Unanchored)
            .dfa_size_limit(Some(size))
            .determinize_size_limit(Some(MAX_BUILD));
        let mut builder = dense::Builder::new();
        builder.syntax(syntax).thompson(states).configure(automaton);
        // The only other errors are those of expressions that it does not support.
        let automaton = builder.build(&with_ascii_classes(expression)).map_err(|_| RegexError::TooLarge)?;
        Ok(Regex { automaton, replaces: true })
    }

    /// Finds `literal` without regard to case.
    pub(super) fn ignoring_case(literal: &[u8], size: usize) -> Result<Regex, RegexError> {
        let mut expression = String::new();
        for chunk in literal.utf8_chunks() {
            for c in chunk.valid().chars() {
                if c.is_ascii_punctuation() {
                    expression.push('\\');
                }
                expression.push(c);
            }
            for byte in chunk.invalid() {
                expression += &format!("(?-u:\\x{byte:02x})");
            }
        }
        Ok(Regex { replaces: false, ..Regex::new(&expression, true, size)? })
    }

    /// The automaton's size in bytes.
    pub(super) fn size(&self) -> usize {
        self.automaton.memory_usage()
    }

    pub(super) fn is_in(&self, text: &[u8]) -> bool {
        // The automaton has neither a byte that it cannot read nor another start, which would be errors.
        matches!(self.automaton.try_search_fwd(&Input::new(text).earliest(true)), Ok(Some(_)))
            || self.needs_replacing(text) && self.finds(replaced(text.iter().copied()))
    }

    /// Searches `bytes`, which `raw` has with escapes.
    pub(super) fn is_in_bytes(&self, bytes: impl Iterator<Item = u8> + Clone, raw: &[u8]) -> bool {
        self.finds(bytes.clone()) || self.needs_replacing(raw) && self.finds(replaced(bytes))
    }

    fn needs_replacing(&self, text: &[u8]) -> bool {
        self.replaces && std::str::from_utf8(text).is_err()
    }

    fn finds(&self, bytes: impl Iterator<Item = u8>) -> bool {
        let Ok(mut state) = self.automaton.start_state(&start::Config::new().anchored(Anchored::No)) else {
            return false;
        };
        for byte in bytes {
            state = self.automaton.next_state(state, byte);
            if self.automaton.is_match_state(state) {
                return true;
            }
        }
        self.automaton.is_match_state(self.automaton.next_eoi_state(state))
    }
}

impl fmt::Debug for Regex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Regex({} bytes)", self.size())
    }
}

/// `bytes` with U+FFFD for each one that is no part of a character.
fn replaced(mut bytes: impl Iterator<Item = u8> + Clone) -> impl Iterator<Item = u8> {
    let characters = std::iter::from_fn(move || {
        let mut next = [bytes.next()?, 0, 0, 0];
        if next[0].is_ascii() {
            return Some(char::from(next[0]));
        }
        next[1..].iter_mut().zip(bytes.clone()).for_each(|(place, byte)| *place = byte);
        let character = next.utf8_chunks().next().and_then(|chunk| chunk.valid().chars().next());
        bytes.by_ref().take(character.map_or(0, |character| character.len_utf8() - 1)).for_each(drop);
        Some(character.unwrap_or(char::REPLACEMENT_CHARACTER))
    });
    characters.flat_map(|character| {
        let mut encoded = [0; 4];
        character.encode_utf8(&mut encoded);
        encoded.into_iter().take(character.len_utf8())
    })
}

/// Replaces the classes `\d`, `\s` and `\w` and the word boundaries by those of ASCII: automata for those of Unicode are large,
/// and cannot find word boundaries.
fn with_ascii_classes(expression: &str) -> String {
    let mut out = String::with_capacity(expression.len());
    let mut rest = expression.chars();
    while let Some(c) = rest.next() {
        let escaped = if c == '\\' { rest.next() } else { None };
        match escaped {
            Some('d') => out += "[0-9]",
            Some('D') => out += "[^0-9]",
            Some('s') => out += "[\\t-\\r ]",
            Some('S') => out += "[^\\t-\\r ]",
            Some('w') => out += "[0-9A-Za-z_]",
            Some('W') => out += "[^0-9A-Za-z_]",
            Some(boundary @ ('b' | 'B')) => {
                out.extend(["(?-u:\\", if boundary == 'b' { "b)" } else { "B)" }])
            }
            Some(other) => out.extend([c, other]),
            None => out.push(c),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finds(expression: &str, text: &str) -> bool {
        let regex = Regex::new(expression, false, MAX_FILTER_REGEX).unwrap();
        let found = regex.is_in(text.as_bytes());
        assert_eq!(regex.is_in_bytes(text.bytes(), text.as_bytes()), found, "{expression} in {text}");
        found
    }

    #[test]
    fn expressions_are_found_anywhere() {
        for (expression, yes, no) in [
            ("err(or)?", "an error", "a mistake"),
            ("^err", "error", "an error"),
            ("or$", "error", "errors"),
            (r"\berr\b", "an err, é", "error"),
            (r"took \d{3,}ms", "took 340ms", "took 34ms"),
            (r"[\w-]+@\S", "é <ann-b@x>", "@ x"),
            (r"\\d", r"a\d", "7"),
            ("é.€", "aéß€", "aé€"),
            ("(?i)É", "é", "e"),
            ("", "", "\0never"),
        ] {
            assert!(finds(expression, yes), "{expression} in {yes}");
            assert!(expression.is_empty() || !finds(expression, no), "{expression} in {no}");
        }
    }

    /// NC-FLT-035
    #[test]
    fn a_byte_that_is_not_utf8_is_one_character() {
        for (expression, text, expected) in [
            ("ERROR.*failed", &b"ERROR M\xfcller failed"[..], true),
            (r"^M\Sller$", b"M\xfcller", true),
            ("^é.[^a]€$", b"\xc3\xa9\xe2\x82\xe2\x82\xac", true),
            ("^...$", b"\xc3\xa9\xff", false),
            (r"(?-u:\xfc)", b"M\xfcller", true),
            ("Müller", b"M\xfcller", false),
        ] {
            let regex = Regex::new(expression, false, MAX_FILTER_REGEX).unwrap();
            assert_eq!(regex.is_in(text), expected, "{expression}");
            assert_eq!(regex.is_in_bytes(text.iter().copied(), text), expected, "{expression}");
        }
    }

    #[test]
    fn a_text_is_found_in_any_case() {
        let regex = Regex::ignoring_case("a.É\n".as_bytes(), MAX_FILTER_REGEX).unwrap();
        assert!(regex.is_in("xA.é\n".as_bytes()) && !regex.is_in("abé\n".as_bytes()));
        let regex = Regex::ignoring_case(b"a\xff\0", MAX_FILTER_REGEX).unwrap();
        assert!(regex.is_in(b"A\xff\0") && !regex.is_in("aÿ\0".as_bytes()));
    }

    #[test]
    fn invalid_and_large_expressions_are_refused() {
        let error = |expression: &str| Regex::new(expression, false, MAX_FILTER_REGEX).unwrap_err();
        for invalid in ["(", "[a", "a{2,1}", "*", r"\q", r"(a)\1", "(?=a)"] {
            assert_eq!(error(invalid), RegexError::Invalid, "{invalid}");
        }
        for large in ["((a{100}){100}){100}", "a.{20}b.{20}c", r"(\w{50}-){50}"] {
            assert_eq!(error(large), RegexError::TooLarge, "{large}");
        }
    }
}
