//! Adds to an error what the user can do about it.
//!
//! The library's messages say what happened. Only the program knows which flag or command helps.

use std::ffi::OsString;
use std::fmt;
use std::path::{Path, PathBuf};

use clap::error::{ContextKind, ContextValue};
use netchan::{Error, ErrorCause, ErrorKind, Remote, host_without_port, missing_port, parse_names};

use crate::args;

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
        (ErrorKind::Sealed, _) => format!("{text}; {SEALED}"),
        (ErrorKind::Damaged, _) if error.why() == Some(ErrorCause::DamagedObject) => {
            format!(
                "{text}; only the node's bucket has these records: put an intact copy of that object there"
            )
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

/// The node that `target` names before a channel or a pattern.
pub(crate) fn node_of(target: &str) -> Option<Remote> {
    parse_names(target).ok()?.0.filter(|_| target.contains('/'))
}

/// Names the channel of an error as the user has: the library names it without its node.
pub(crate) fn with_node(error: Error, target: &str) -> Error {
    node_of(target).into_iter().fold(error, Error::at_address)
}

/// Replaces clap's tip if the command line `words` gives `recv` an option of kcat or journalctl, or asks for current values of the past.
pub(crate) fn with_kcat_tip(mut error: clap::Error, words: &[OsString]) -> clap::Error {
    let Some(ContextValue::String(unknown)) = error.get(ContextKind::InvalidArg) else { return error };
    if error.kind() == clap::error::ErrorKind::InvalidValue
        && unknown.starts_with("--count ")
        && has_option(words, "recv")
    {
        let tip = "--count N ends after N records. To count the records, add --no-follow --format %o | wc -l";
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
        return error;
    }
    if error.kind() == clap::error::ErrorKind::ArgumentConflict
        && has_option(words, "--current")
        && has_option(words, "--until")
    {
        let tip = "the values at an earlier time are --last 1 --each --until TIME";
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
        return error;
    }
    if error.kind() != clap::error::ErrorKind::UnknownArgument || !words.iter().any(|word| word == "recv") {
        return error;
    }
    let is_like_tail =
        words.windows(2).any(|pair| pair[0] == "-f" && pair[1].as_encoded_bytes().starts_with(b"--"));
    let offset = words.windows(2).find(|pair| pair[0] == "-o").and_then(|pair| pair[1].to_str());
    // Of `-10`, clap names only `-1`.
    let last = offset
        .filter(|offset| offset.starts_with(unknown))
        .and_then(|offset| offset.strip_prefix('-')?.parse::<u64>().ok());
    let tip = match last {
        Some(count) => format!("kcat's -o -{count} is --last {count} here"),
        None if unknown == "-e" => "kcat's -e is --no-follow here".to_owned(),
        None if unknown == "--grep" => "to search, use --filter \"payload contains 'TEXT'\"".to_owned(),
        None if is_like_tail => "-f is --format here, and takes a value: recv follows by default".to_owned(),
        None if words.windows(3).any(|words| {
            words[0] == "--filter" && !words[1].as_encoded_bytes().contains(&b' ') && words[2] == **unknown
        }) && !unknown.starts_with('-') =>
        {
            "put the whole filter in quotes: --filter 'json.celsius > 30'".to_owned()
        }
        None if !unknown.starts_with('-') => {
            "recv takes one CHANNEL; a pattern in quotes, such as 'logs/*', gives several".to_owned()
        }
        None => return error,
    };
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    error
}

/// A warning if one of the `files` to send seems to be meant as the value of `--skip-invalid`, which needs an equals sign.
///
/// # Errors
/// It is apart from the other files, so that it is surely meant so.
pub(crate) fn misplaced_value(words: &[OsString], files: &[PathBuf]) -> anyhow::Result<Option<String>> {
    let after = words.windows(2).find(|pair| pair[0] == "--skip-invalid").map(|pair| Path::new(&pair[1]));
    let Some((index, file)) = files.iter().enumerate().find(|(_, file)| after == Some(file)) else {
        return Ok(None);
    };
    let advice = format!("To keep invalid lines in it, write --skip-invalid={}", file.display());
    anyhow::ensure!(
        index == 0,
        "{} follows --skip-invalid. {advice}; to send it, name it with the other files",
        file.display()
    );
    let is_pattern = file.as_os_str().as_encoded_bytes().contains(&b'*');
    let has_input = is_pattern || file.metadata().is_ok_and(|it| !it.is_file() || it.len() > 0);
    Ok((!has_input).then(|| format!("{} is taken as a file to send. {advice}", file.display())))
}

/// A warning if the value of `--token` in the command line `words` is the name of a file.
pub(crate) fn token_as_file(words: &[OsString]) -> Option<&'static str> {
    let is_file = words.windows(2).any(|pair| pair[0] == "--token" && Path::new(&pair[1]).is_file());
    is_file.then_some("the value of --token is the name of a file, but is taken as the token itself: --token-file reads a file")
}

/// A notice if the command line `words` gives a token to a `send` that connects to no other node, and names no port: its address may be missing.
pub(crate) fn needless_token(words: &[OsString], send: &args::Send) -> Option<String> {
    let is_local = matches!(parse_names(&send.target), Ok((None, _)))
        && !send.is_indirect()
        && host_without_port(&send.target).is_none()
        && !Path::new(&send.target).is_file();
    let serves = send.serve || send.listen.listen.is_some() || send.cluster.is_given();
    (has_option(words, "--token") && is_local && !serves).then(|| {
        format!(
            "{0} is a channel of this machine, so the token is not needed here; one of another machine is HOST:PORT/{0}",
            send.target
        )
    })
}

/// Returns whether one of the command line's `words` begins with `option`.
fn has_option(words: &[OsString], option: &str) -> bool {
    words.iter().any(|word| word.as_encoded_bytes().starts_with(option.as_bytes()))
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
