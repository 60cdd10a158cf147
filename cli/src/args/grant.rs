//! The value of `--grant`.

use std::path::PathBuf;

use netchan::{InvalidPattern, InvalidPermissions, Pattern, Permissions};

/// Tokens in a file, and their rights.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Grant {
    pub(crate) may: Permissions,
    /// The channels for which the rights hold. `None`: all.
    pub(crate) channels: Option<Pattern>,
    pub(crate) file: PathBuf,
}

/// `RIGHTS=FILE` or `RIGHTS=PATTERN=FILE`.
pub(super) fn grant(text: &str) -> Result<Grant, String> {
    match grant_parts(text) {
        Some((rights, channels, file)) if !file.is_empty() => {
            let may = rights.parse().map_err(|error: InvalidPermissions| error.to_string())?;
            let channels = channels.map(str::parse).transpose();
            let channels = channels.map_err(|error: InvalidPattern| format!("invalid pattern: {error}"))?;
            Ok(Grant { may, channels, file: file.into() })
        }
        _ => Err("expected RIGHTS=FILE or RIGHTS=PATTERN=FILE, such as read,cursors=readers.token".into()),
    }
}

/// The rights, the pattern and the file. No pattern begins with a slash, so an absolute path after the rights may contain `=`.
pub(crate) fn grant_parts(text: &str) -> Option<(&str, Option<&str>, &str)> {
    let (rights, rest) = text.split_once('=')?;
    match rest.rsplit_once('=') {
        Some((pattern, file)) if !rest.starts_with('/') => Some((rights, Some(pattern), file)),
        _ => Some((rights, None, rest)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_has_a_pattern_or_not() {
        for (text, parts) in [
            ("read=a.token", Some(("read", None, "a.token"))),
            ("read,seal=logs/**=a.token", Some(("read,seal", Some("logs/**"), "a.token"))),
            ("read=day=1/*=a.token", Some(("read", Some("day=1/*"), "a.token"))),
            ("read=/env=prod/a.token", Some(("read", None, "/env=prod/a.token"))),
            ("read", None),
        ] {
            assert_eq!(grant_parts(text), parts, "{text}");
        }
        let found = grant("read=logs/*=a.token").unwrap();
        assert_eq!((found.may, found.channels.unwrap().as_str()), (Permissions::READ, "logs/*"));
        for (bad, why) in
            [("read=", "RIGHTS=FILE"), ("see=a", "see"), ("read=a**=f", "column 2"), ("read==f", "empty")]
        {
            let error = grant(bad).unwrap_err();
            assert!(error.contains(why), "{bad}: {error}");
        }
    }
}
