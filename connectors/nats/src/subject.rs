//! Subjects: their syntax, wildcards, and those that end with a record's key.

use netchan::Record;

use crate::error::{Error, Result};

/// Bytes of a subject. A server drops a client whose command, with two subjects, exceeds 4,096.
const MAX_SUBJECT: usize = 2000;
const KEY: &str = "{key}";

/// Checks a subject that may have wildcards.
pub(crate) fn check_pattern(subject: &str) -> Result<()> {
    let why = if subject.len() > MAX_SUBJECT {
        return Err(Error::Invalid(format!("a subject has at most {MAX_SUBJECT} bytes")));
    } else if subject.contains(|c: char| c.is_whitespace() || c.is_control()) {
        "it has a blank or a control character"
    } else if subject.split('.').any(str::is_empty) {
        "a part of it is empty"
    } else if subject.rsplit('.').skip(1).any(|token| token == ">") {
        "only its last part can be >"
    } else {
        return Ok(());
    };
    Err(Error::Invalid(format!("invalid subject {subject:?}: {why}")))
}

/// Checks a subject to publish to.
pub(crate) fn check(subject: &str) -> Result<()> {
    // Every message passes here, and most subjects are plain.
    let is_plain = |byte: &u8| byte.is_ascii_graphic() && !matches!(byte, b'*' | b'>');
    let mut parts = subject.as_bytes().split(|byte| *byte == b'.');
    if subject.len() <= MAX_SUBJECT && parts.all(|part| !part.is_empty() && part.iter().all(is_plain)) {
        return Ok(());
    }
    check_pattern(subject)?;
    if has_wildcard(subject) {
        return Err(Error::Invalid(format!("cannot publish to the subject {subject:?}: it has a wildcard")));
    }
    Ok(())
}

pub(crate) fn has_wildcard(subject: &str) -> bool {
    subject.split('.').any(|token| matches!(token, "*" | ">"))
}

/// Returns true if `pattern` matches every subject that `other` matches.
pub(crate) fn covers(pattern: &str, other: &str) -> bool {
    let mut others = other.split('.');
    for token in pattern.split('.') {
        match (token, others.next()) {
            (">", Some(_)) => return true,
            (_, Some(other)) if token == other || (token == "*" && other != ">") => {}
            _ => return false,
        }
    }
    others.next().is_none()
}

/// Returns true if some subject matches both patterns.
pub(crate) fn overlap(one: &str, other: &str) -> bool {
    let (mut one, mut other) = (one.split('.'), other.split('.'));
    loop {
        match (one.next(), other.next()) {
            (None, None) | (Some(">"), Some(_)) | (Some(_), Some(">")) => return true,
            (Some(one), Some(other)) if one == other || one == "*" || other == "*" => {}
            _ => return false,
        }
    }
}

/// The subject to which records are published.
#[derive(Clone, Copy)]
pub(crate) enum Template<'a> {
    Fixed(&'a str),
    /// A prefix for the key. It keeps keys from naming the server's own subjects.
    Keyed(&'a str),
}

impl Template<'_> {
    pub(crate) fn parse(text: &str) -> Result<Template<'_>> {
        check(text)?;
        match text.split_once(KEY) {
            None => Ok(Template::Fixed(text)),
            Some((prefix, "")) if prefix.ends_with('.') => Ok(Template::Keyed(prefix)),
            Some(_) => {
                Err(Error::Invalid(format!("{KEY} must follow the last dot of a subject: orders.{KEY}")))
            }
        }
    }

    pub(crate) fn pattern(self) -> String {
        match self {
            Template::Fixed(subject) => subject.to_owned(),
            Template::Keyed(prefix) => format!("{prefix}>"),
        }
    }

    pub(crate) fn subject_of(self, record: &Record) -> Result<String> {
        match (self, record.key()) {
            (Template::Fixed(subject), _) => Ok(subject.to_owned()),
            (Template::Keyed(prefix), Some(key)) => Ok(format!("{prefix}{}", String::from_utf8_lossy(key))),
            (Template::Keyed(_), None) => Err(Error::Invalid("it has no key for the subject".into())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_match_whole_parts() {
        for (one, other, expected) in [
            ("a.b", "a.b", (true, true)),
            ("a.*", "a.b", (true, true)),
            ("a.>", "a.*.c", (true, true)),
            ("a.*", "a.>", (false, true)),
            ("a.*", "*.b", (false, true)),
            ("a.>", "a", (false, false)),
            ("a.*", "a.b.c", (false, false)),
            ("a*", "ab", (false, false)),
        ] {
            assert_eq!((covers(one, other), overlap(one, other)), expected, "{one} {other}");
        }
    }

    #[test]
    fn invalid_subjects_are_refused() {
        assert!(check(&"a".repeat(MAX_SUBJECT)).is_ok());
        for bad in
            ["", "a.", "a b", "a\r\n", ">.a", "a.*", "{key}", "a.{key}.b", &"a".repeat(MAX_SUBJECT + 1)]
        {
            assert!(Template::parse(bad).is_err(), "{bad}");
        }
    }
}
