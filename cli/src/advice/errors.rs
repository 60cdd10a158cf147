//! Adds to an error what the user can do about it.
//!
//! The library's messages say what happened. Only the program knows which flag or command helps.

use std::fmt;

use netchan::{BucketError, Error, ErrorCause, ErrorKind, host_without_port, missing_port};

use super::protection::with_set_command;
use crate::terminal::events::{with_node, with_tls_option};

/// What to do about a sealed channel.
pub(crate) const SEALED: &str =
    "a seal cannot be undone: send to another channel, or delete this one with netchan rm";

/// How `send` gives records their keys.
pub(crate) const KEY_OPTIONS: &str =
    "send takes keys from --key, --key-delimiter or --key-field, or with --json from the field key";

/// An error, and a sentence about what the command had done before it.
#[derive(Debug)]
struct WithOutcome {
    error: anyhow::Error,
    outcome: String,
}

impl fmt::Display for WithOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}. {}", one_line(&self.error), self.outcome)
    }
}

impl std::error::Error for WithOutcome {}

/// Adds what the command had done before `error`, which still gets its hint.
pub(crate) fn with_outcome(error: anyhow::Error, outcome: impl Into<String>) -> anyhow::Error {
    WithOutcome { error, outcome: outcome.into() }.into()
}

fn is_backup_in_use(error: &Error) -> bool {
    std::error::Error::source(error).and_then(|source| source.downcast_ref()) == Some(&BucketError::InUse)
}

/// The error in one line, with a hint if there is one. `target` is the channel or node that the user named, and
/// `with_place` another name of it, from the configuration file.
pub(crate) fn with_hint(error: &anyhow::Error, target: Option<&str>, with_place: Option<&str>) -> String {
    if let Some(WithOutcome { error, outcome }) = error.downcast_ref() {
        // A sender has no start to choose.
        let has_hint = error.downcast_ref().map(Error::kind) != Some(ErrorKind::OtherLog);
        let text = if has_hint { with_hint(error, target, with_place) } else { one_line(error) };
        return format!("{text}. {outcome}");
    }
    let text = match (error.chain().next().and_then(|first| first.downcast_ref::<Error>()), target) {
        (Some(error), Some(target))
            if error.kind() == ErrorKind::Auth
                || error.channel().is_none_or(|name| target.ends_with(&format!("/{name}"))) =>
        {
            one_line(&with_node(error.clone(), target).into())
        }
        _ => one_line(error),
    };
    let text = with_tls_option(&text);
    let Some(error) = error.downcast_ref::<Error>() else { return text };
    match (error.kind(), target) {
        (ErrorKind::NoChannel, Some(target)) if host_without_port(target).is_some() => {
            missing_port(target).to_string()
        }
        (ErrorKind::NoChannel, Some(target)) => {
            let place = target
                .rsplit_once(':')
                .and_then(|(host, rest)| rest.split_once('/').map(|(port, _)| format!(" {host}:{port}")));
            let is_pattern = target.contains('*');
            let missing = match (is_pattern, &place) {
                (false, _) => format!("there is no channel {target}"),
                (true, None) => format!("no channel on this machine matches {target}"),
                // A grant hides the channels that it does not cover.
                (true, Some(_)) => format!("no channel that you may read matches {target}"),
            };
            let token = if place.is_some() { ", with the same token" } else { "" };
            let text =
                format!("{missing}; netchan ls{} lists the existing ones{token}", place.unwrap_or_default());
            if target.rsplit_once('/').map_or(target, |(_, name)| name).contains(['[', '{']) {
                return format!("{text}. The only wildcards are * and **");
            }
            if leaves_out_deeper_names(target) {
                return format!("{text}. If their names have more levels, '{target}*' matches all levels");
            }
            match target.strip_suffix('*').filter(|start| !start.contains('*')) {
                Some(start) => {
                    format!(
                        "{text}. * matches within one level: for names with more levels, use '{start}/**'"
                    )
                }
                None => text,
            }
        }
        (ErrorKind::Unreachable, _) if error.is_about_holder() => {
            format!("{text}; stop that program, or use another --data-dir")
        }
        // Another node tells only by its text why it refuses a record.
        (ErrorKind::Denied, _) if text.contains("each record needs a key") => {
            format!("{text}; {KEY_OPTIONS}")
        }
        (ErrorKind::Content, _) if error.why() == Some(ErrorCause::NotEncoded) => {
            format!("{text}; send encoded bytes with --whole")
        }
        (ErrorKind::Bucket, _) if is_backup_in_use(error) => {
            format!("{text}: netchan restore --take-over. In a drill, serve with --bucket none")
        }
        // The text comes from the channel's node, which does not know the options of its senders.
        (ErrorKind::Partitioned { count }, _) => text.replace(
            &format!("with {count} partitions"),
            &format!("with `netchan send --partitions {count}`"),
        ),
        (ErrorKind::Sealed, _) => format!("{text}; {SEALED}"),
        (ErrorKind::Damaged, _) if error.why() == Some(ErrorCause::DamagedObject) => {
            format!(
                "{text}; only the node's bucket has these records: put an intact copy of that object there"
            )
        }
        // A repair has been made, and the channel's node has named what helps now.
        (ErrorKind::Damaged, _) if text.contains("truncate the channel") => {
            format!("{text}; netchan recv --from earliest shows the records that are left")
        }
        (ErrorKind::Damaged, _) => format!(
            "{text}; netchan verify lists all damage, and netchan repair sets damaged files aside (see --dry-run)"
        ),
        (ErrorKind::OtherLog, _) => format!(
            "{text}; the channel was created again, or the position is of another one: choose where to start with --from"
        ),
        (ErrorKind::Target, _) if error.why() == Some(ErrorCause::AbsolutePath) => format!(
            "{text}; to name a channel of another data directory, use --data-dir DIR, and for the TO of `copy` --to-data-dir DIR"
        ),
        (ErrorKind::Target, Some(target))
            if target.ends_with('/') && error.why() == Some(ErrorCause::InvalidSegment) =>
        {
            format!("{text}; a pattern for all channels below a name ends with /**")
        }
        (ErrorKind::Auth, _) => {
            let place = with_place.map(|target| format!(", or write {target} for the token of that place"));
            let how = match error.why() == Some(ErrorCause::WrongToken) {
                true => {
                    "copy its token file to this machine, and check --token-file, the NETCHAN_TOKEN variables and the configuration file"
                }
                false => "give it with --token-file FILE",
            };
            format!("{text}: {how}{}", place.unwrap_or_default())
        }
        (ErrorKind::Unprotected { .. }, _) => with_set_command(text, error, target),
        (ErrorKind::NoAccess, _) => {
            format!("{text}; give this user access to the data directory, or use another --data-dir")
        }
        _ => text,
    }
}

/// Returns true for a pattern whose last level is `*`, where `**` may have been meant.
pub(crate) fn leaves_out_deeper_names(target: &str) -> bool {
    target.rsplit('/').next() == Some("*") && !target.contains("**")
}

/// The error and its causes, except those that the text already has: the library's errors include theirs.
fn one_line(error: &anyhow::Error) -> String {
    error.chain().map(ToString::to_string).fold(String::new(), |text, cause| match text.as_str() {
        "" => cause,
        _ if text.contains(&cause) => text,
        _ => format!("{text}: {cause}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_is_not_repeated() {
        let cause = std::io::Error::other("disk full");
        let error = anyhow::Error::new(cause).context("writing failed: disk full").context("a");
        assert_eq!(one_line(&error), "a: writing failed: disk full");
    }

    fn hint(kind: ErrorKind, target: &str) -> String {
        with_hint(&Error::new(kind, "x").into(), Some(target), None)
    }

    #[test]
    fn an_unknown_channel_has_a_hint_how_to_list_channels() {
        assert!(hint(ErrorKind::NoChannel, "x").ends_with("netchan ls lists the existing ones"));
        assert!(hint(ErrorKind::NoChannel, "shop/[ab]*").ends_with("* and **"));
        assert!(hint(ErrorKind::NoChannel, "shop*").ends_with("'shop/**'"));
        assert!(hint(ErrorKind::NoChannel, "a:1/x/y").contains("netchan ls a:1 lists"));
        assert!(hint(ErrorKind::NoChannel, "[::1]:1/x").contains("netchan ls [::1]:1 lists"));
        assert!(hint(ErrorKind::NoChannel, "build7.invalid/x").contains("build7.invalid:4747/x"));
    }

    #[test]
    fn an_error_with_an_outcome_keeps_its_hint() {
        let error = with_outcome(Error::new(ErrorKind::Auth, "x").into(), "Nothing was sent");
        let text = with_hint(&error, Some("x"), None);
        assert!(text.ends_with("--token-file FILE. Nothing was sent"), "{text}");
    }

    #[test]
    fn the_kind_of_an_error_selects_its_hint() {
        assert!(hint(ErrorKind::Damaged, "x").contains("netchan repair"));
        assert!(hint(ErrorKind::NoAccess, "x").contains("--data-dir"));
        assert_eq!(hint(ErrorKind::Unreachable, "x"), "x", "it may be about any node");
    }
}
