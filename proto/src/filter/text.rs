//! Comparison and search in text, which is either plain bytes or the content of a JSON string with escapes.
//!
//! Escapes are decoded while reading, so no memory is needed for the unescaped text.

use std::cmp::Ordering;

use memchr::memmem;

use super::regex::Regex;

/// The pattern element `?`, which matches one character.
pub(super) const ANY_ONE: u16 = 256;
/// The pattern element `*`, which matches any number of bytes.
pub(super) const ANY_RUN: u16 = 257;

#[derive(Clone, Copy, Debug)]
pub(super) enum Text<'a> {
    Plain(&'a [u8]),
    /// The content of a JSON string that contains a backslash.
    Escaped(&'a [u8]),
}

impl<'a> Text<'a> {
    fn bytes(self) -> Unescaped<'a> {
        let (Text::Plain(raw) | Text::Escaped(raw)) = self;
        Unescaped { raw, ready: [0; 4], at: 0, len: 0 }
    }

    pub(super) fn equals(self, literal: &[u8]) -> bool {
        match self {
            Text::Plain(text) => text == literal,
            Text::Escaped(_) => self.bytes().eq(literal.iter().copied()),
        }
    }

    pub(super) fn compare(self, literal: &[u8]) -> Ordering {
        match self {
            Text::Plain(text) => text.cmp(literal),
            Text::Escaped(_) => self.bytes().cmp(literal.iter().copied()),
        }
    }

    pub(super) fn begins_with(self, literal: &[u8]) -> bool {
        match self {
            Text::Plain(text) => text.starts_with(literal),
            Text::Escaped(_) => {
                let mut bytes = self.bytes();
                literal.iter().all(|byte| bytes.next() == Some(*byte))
            }
        }
    }

    pub(super) fn ends_with(self, literal: &[u8]) -> bool {
        match self {
            Text::Plain(text) => text.ends_with(literal),
            Text::Escaped(_) => {
                let before = self.bytes().count().checked_sub(literal.len());
                before.is_some_and(|before| self.bytes().skip(before).eq(literal.iter().copied()))
            }
        }
    }

    /// Whether the text contains `literal`, whose overlap table is `overlaps`.
    pub(super) fn contains(self, literal: &[u8], overlaps: &[u16]) -> bool {
        match self {
            Text::Plain(text) => memmem::find(text, literal).is_some(),
            Text::Escaped(_) if literal.is_empty() => true,
            Text::Escaped(_) => {
                let mut matched = 0;
                self.bytes().any(|byte| {
                    while matched > 0 && literal[matched] != byte {
                        matched = overlaps[matched - 1].into();
                    }
                    matched += usize::from(literal[matched] == byte);
                    matched == literal.len()
                })
            }
        }
    }

    pub(super) fn matches(self, pattern: &[u16]) -> bool {
        match self {
            Text::Plain(text) => matches(text.iter().copied(), pattern),
            Text::Escaped(_) => matches(self.bytes(), pattern),
        }
    }

    /// Whether the regular expression is found anywhere in the text.
    pub(super) fn has(self, regex: &Regex) -> bool {
        match self {
            Text::Plain(text) => regex.is_in(text),
            Text::Escaped(raw) => regex.is_in_bytes(self.bytes(), raw),
        }
    }

    /// The text without white space around it. Unescapes it into `buffer`; `None` if that is too short.
    pub(super) fn trimmed<'b>(self, buffer: &'b mut [u8]) -> Option<&'b [u8]>
    where
        'a: 'b,
    {
        let Text::Escaped(_) = self else {
            let (Text::Plain(text) | Text::Escaped(text)) = self;
            return Some(trimmed(text));
        };
        let mut len = 0;
        for byte in self.bytes().skip_while(is_space) {
            match buffer.get_mut(len) {
                Some(next) => {
                    *next = byte;
                    len += 1;
                }
                None if is_space(&byte) => {}
                None => return None,
            }
        }
        Some(trimmed(&buffer[..len]))
    }
}

fn is_space(byte: &u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\r' | b'\n')
}

fn trimmed(mut text: &[u8]) -> &[u8] {
    while let [first, rest @ ..] = text
        && is_space(first)
    {
        text = rest;
    }
    while let [rest @ .., last] = text
        && is_space(last)
    {
        text = rest;
    }
    text
}

/// The overlap table of the Knuth-Morris-Pratt algorithm: for each prefix of `literal`, the length of its
/// longest proper suffix that is also a prefix.
pub(super) fn overlaps(literal: &[u8]) -> Vec<u16> {
    let mut overlaps = vec![0u16; literal.len()];
    for at in 1..literal.len() {
        let mut matched = usize::from(overlaps[at - 1]);
        while matched > 0 && literal[matched] != literal[at] {
            matched = overlaps[matched - 1].into();
        }
        matched += usize::from(literal[matched] == literal[at]);
        overlaps[at] = u16::try_from(matched).unwrap_or(0);
    }
    overlaps
}

/// Whether `pattern` matches all of `text`. After a mismatch, the last `*` takes one more byte; earlier ones
/// never need to be reconsidered. The number of steps is therefore at most the product of both lengths.
fn matches(mut text: impl Iterator<Item = u8> + Clone, pattern: &[u16]) -> bool {
    let mut at = 0;
    // The pattern after the last `*`, and the text from which it was last tried.
    let mut again = None;
    loop {
        if pattern.get(at) == Some(&ANY_RUN) {
            at += 1;
            if at == pattern.len() {
                return true;
            }
            again = Some((at, text.clone()));
            continue;
        }
        let mut ahead = text.clone();
        let is_next = match (pattern.get(at), ahead.next()) {
            (None, None) => return true,
            (Some(_), None) => return false,
            (None, Some(_)) => false,
            (Some(&ANY_ONE), Some(_)) => {
                // Skip the continuation bytes of a UTF-8 character.
                for _ in 0..3 {
                    let mut beyond = ahead.clone();
                    if beyond.next().is_none_or(|byte| byte & 0xC0 != 0x80) {
                        break;
                    }
                    ahead = beyond;
                }
                true
            }
            (Some(element), Some(byte)) => *element == u16::from(byte),
        };
        if is_next {
            (at, text) = (at + 1, ahead);
        } else {
            let Some((after, from)) = &mut again else { return false };
            from.next();
            (at, text) = (*after, from.clone());
        }
    }
}

/// Iterator over the unescaped bytes of a JSON string. Half a surrogate pair becomes U+FFFD, and an invalid
/// escape becomes the character after its backslash.
#[derive(Clone, Copy, Debug)]
struct Unescaped<'a> {
    raw: &'a [u8],
    ready: [u8; 4],
    at: u8,
    len: u8,
}

impl Unescaped<'_> {
    fn char(&mut self, char: char) -> u8 {
        let len = char.encode_utf8(&mut self.ready).len();
        (self.at, self.len) = (1, u8::try_from(len).unwrap_or(1));
        self.ready[0]
    }

    /// Parses four hexadecimal digits.
    fn unit(&mut self) -> Option<u32> {
        let (digits, rest) = self.raw.split_first_chunk::<4>()?;
        let unit =
            digits.iter().try_fold(0, |sum, digit| Some(sum * 16 + char::from(*digit).to_digit(16)?))?;
        self.raw = rest;
        Some(unit)
    }

    fn escaped_unit(&mut self) -> u8 {
        let Some(first) = self.unit() else { return b'u' };
        if (0xD800..0xDC00).contains(&first)
            && let [b'\\', b'u', rest @ ..] = self.raw
        {
            let mut ahead = Unescaped { raw: rest, ..*self };
            if let Some(second @ 0xDC00..0xE000) = ahead.unit() {
                self.raw = ahead.raw;
                let code = 0x10000 + ((first - 0xD800) << 10) + (second - 0xDC00);
                return self.char(char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER));
            }
        }
        self.char(char::from_u32(first).unwrap_or(char::REPLACEMENT_CHARACTER))
    }
}

impl Iterator for Unescaped<'_> {
    type Item = u8;

    fn next(&mut self) -> Option<u8> {
        if self.at < self.len {
            self.at += 1;
            return Some(self.ready[usize::from(self.at) - 1]);
        }
        let (first, rest) = self.raw.split_first()?;
        self.raw = rest;
        if *first != b'\\' {
            return Some(*first);
        }
        let (escape, rest) = self.raw.split_first()?;
        self.raw = rest;
        Some(match escape {
            b'b' => 8,
            b'f' => 12,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'u' => self.escaped_unit(),
            other => *other,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pattern(text: &str) -> Vec<u16> {
        text.bytes()
            .map(|byte| match byte {
                b'*' => ANY_RUN,
                b'?' => ANY_ONE,
                byte => byte.into(),
            })
            .collect()
    }

    /// NC-FLT-014
    #[test]
    fn json_escapes_are_decoded() {
        let text =
            Text::Escaped(br#"a\"\\\/\b\f\n\r\tA\u0041\u00e9\u20AC\ud83d\ude00\ud800x\udc00\ud800\u0041"#);
        let read: Vec<u8> = text.bytes().collect();
        assert_eq!(
            String::from_utf8(read).unwrap(),
            "a\"\\/\u{8}\u{c}\n\r\tAAé€😀\u{FFFD}x\u{FFFD}\u{FFFD}A"
        );
        for odd in [&br"\"[..], br"\u", br"\u12", br"\uzzzz", br"\q", br"\ud800\u", br"\ud800\u12"] {
            assert!(Text::Escaped(odd).bytes().count() <= odd.len());
        }
    }

    #[test]
    fn tests_give_the_same_result_with_and_without_escapes() {
        let escaped = Text::Escaped(br"abab\u0061bac");
        let plain = Text::Plain(b"abababac");
        for literal in ["", "a", "ab", "ababac", "abababac", "abac", "ac", "c", "b", "abababacx", "bb"] {
            let literal = literal.as_bytes();
            let overlaps = overlaps(literal);
            assert_eq!(escaped.equals(literal), plain.equals(literal));
            assert_eq!(escaped.compare(literal), plain.compare(literal));
            assert_eq!(escaped.begins_with(literal), plain.begins_with(literal));
            assert_eq!(escaped.ends_with(literal), plain.ends_with(literal));
            assert_eq!(escaped.contains(literal, &overlaps), plain.contains(literal, &overlaps));
        }
    }

    /// NC-FLT-037
    #[test]
    fn white_space_around_a_text_takes_no_place_in_the_buffer() {
        let spaces = [b' '; 9];
        for (text, expected) in [
            (Text::Plain(b" \r\n12 3\t"), Some(&b"12 3"[..])),
            (Text::Plain(b"123456789"), Some(b"123456789")),
            (Text::Plain(&spaces), Some(b"")),
            (Text::Escaped(br"\n \r1\u0032 3\t\n\n\n\n\n\n"), Some(b"12 3")),
            (Text::Escaped(br"1234\n\n5"), None),
            (Text::Escaped(br"\u003123456"), None),
            (Text::Escaped(br"\n"), Some(b"")),
        ] {
            assert_eq!(text.trimmed(&mut [0; 5]), expected, "{text:?}");
        }
    }

    /// NC-FLT-013
    #[test]
    fn patterns_match_the_whole_text() {
        for (text, like, unlike) in [
            ("", "|*|**", "?|a|*a"),
            ("abc", "abc|a*|*c|a?c|???|*b*|a*c|*?c|abc*|*abc", "ab|bc|??|????|a*b|*?b|abc?|?abc"),
            ("aXbXc", "a*X*c|a*c|*X?|a?b?c", "a*Y*c|aX"),
            ("é", "?|*?|?*|*", "??"),
            ("aé€b", "a??b|a*b|??*?", "a?b|????*?"),
            ("aaaaab", "*a*a*b|*aab|a*ab", "*a*a*c|*aba"),
        ] {
            for good in like.split('|') {
                assert!(Text::Plain(text.as_bytes()).matches(&pattern(good)), "{text} is like {good}");
            }
            for bad in unlike.split('|') {
                assert!(!Text::Plain(text.as_bytes()).matches(&pattern(bad)), "{text} is not like {bad}");
            }
        }
    }
}
