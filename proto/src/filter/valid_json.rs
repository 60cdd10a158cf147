//! Checks that a payload is one JSON text (RFC 8259), in one pass and without allocating.
//!
//! A filter is to find damage, so it accepts what working programs write: NaN and Infinity, and strings in other encodings than UTF-8.
//! A channel of JSON values accepts only what all of its readers can parse.

use super::json::BYTE_ORDER_MARK;
use super::number::Decimal;
use crate::limits::MAX_FILTER_JSON_DEPTH;

/// Returns whether `payload` is JSON that is nested at most [`MAX_FILTER_JSON_DEPTH`] deep.
#[doc(hidden)]
#[must_use]
pub fn is_json(payload: &[u8]) -> bool {
    let text = payload.strip_prefix(BYTE_ORDER_MARK).unwrap_or(payload);
    after_value::<false>(text, 0).is_some_and(|rest| after_space(rest).is_empty())
}

/// As [`is_json`], but only for UTF-8 without a byte order mark, NaN or Infinity.
pub(crate) fn is_strict_json(payload: &[u8]) -> bool {
    str::from_utf8(payload).is_ok()
        && after_value::<true>(payload, 0).is_some_and(|rest| after_space(rest).is_empty())
}

/// Returns the bytes after the value at the start of `text`, which is within `depth` arrays and objects.
fn after_value<const IS_STRICT: bool>(text: &[u8], depth: usize) -> Option<&[u8]> {
    match after_space(text) {
        [b'"', rest @ ..] => after_string(rest),
        [b'[' | b'{', ..] if depth == MAX_FILTER_JSON_DEPTH => None,
        [b'[', rest @ ..] => after_list(rest, b']', |item| after_value::<IS_STRICT>(item, depth + 1)),
        [b'{', rest @ ..] => after_list(rest, b'}', |member| {
            let rest = after_string(after_sign(member, b'"')?)?;
            after_value::<IS_STRICT>(after_sign(rest, b':')?, depth + 1)
        }),
        text => {
            let len =
                text.iter().take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(byte)).count();
            let (word, rest) = text.split_at(len);
            (matches!(word, b"true" | b"false" | b"null")
                || Decimal::parse(word).is_some()
                || (!IS_STRICT && is_not_finite(word)))
            .then_some(rest)
        }
    }
}

fn is_not_finite(word: &[u8]) -> bool {
    let word = word.strip_prefix(b"-").unwrap_or(word);
    ["nan", "inf", "infinity"].iter().any(|name| word.eq_ignore_ascii_case(name.as_bytes()))
}

/// Returns the bytes after the items of an array or the members of an object, and the bracket at their `end`.
fn after_list(mut rest: &[u8], end: u8, after_item: impl Fn(&[u8]) -> Option<&[u8]>) -> Option<&[u8]> {
    if let Some(rest) = after_sign(rest, end) {
        return Some(rest);
    }
    loop {
        rest = after_item(rest)?;
        match after_sign(rest, b',') {
            Some(next) => rest = next,
            None => return after_sign(rest, end),
        }
    }
}

/// Returns the bytes after a string, whose opening quote is before `rest`.
fn after_string(mut rest: &[u8]) -> Option<&[u8]> {
    loop {
        rest = match rest {
            [b'"', rest @ ..] => return Some(rest),
            [b'\\', b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't', rest @ ..] => rest,
            [b'\\', b'u', rest @ ..] => {
                rest.split_at_checked(4).filter(|(digits, _)| digits.iter().all(u8::is_ascii_hexdigit))?.1
            }
            [] | [b'\\' | ..b' ', ..] => return None,
            [_, rest @ ..] => rest,
        };
    }
}

fn after_sign(text: &[u8], sign: u8) -> Option<&[u8]> {
    after_space(text).strip_prefix(&[sign])
}

fn after_space(mut text: &[u8]) -> &[u8] {
    while let [b' ' | b'\t' | b'\n' | b'\r', rest @ ..] = text {
        text = rest;
    }
    text
}

#[cfg(test)]
mod tests {
    use serde::de::IgnoredAny;

    use super::*;

    /// NC-FLT-038
    #[test]
    fn a_text_with_any_one_fault_is_json_if_serde_json_says_so() {
        let whole = r#" {"a":[1,-0.5e+3,true,null,{}],"é\n\u00e9":{"b":"\\\""},"c":false} "#.as_bytes();
        for at in 0..whole.len() {
            let (before, after) = whole.split_at(at);
            let mut texts = vec![before.to_vec(), [before, whole].concat(), [before, &after[1..]].concat()];
            for byte in 0..=u8::MAX {
                texts.extend([after, &after[1..]].map(|after| [before, &[byte], after].concat()));
            }
            for text in texts {
                let expected = serde_json::from_str::<IgnoredAny>(&String::from_utf8_lossy(&text)).is_ok();
                assert_eq!(is_json(&text), expected, "{}", text.escape_ascii());
                assert_eq!(is_strict_json(&text), expected && str::from_utf8(&text).is_ok());
            }
        }
    }

    /// NC-FLT-038
    #[test]
    fn nesting_is_limited() {
        let nested = |depth| is_json(("[".repeat(depth) + &"]".repeat(depth)).as_bytes());
        assert_eq!(
            [MAX_FILTER_JSON_DEPTH, MAX_FILTER_JSON_DEPTH + 1, 1 << 20].map(nested),
            [true, false, false]
        );
    }
}
