//! Words of a command line that are probably meant otherwise.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::error::{ContextKind, ContextValue};
use netchan::{host_without_port, parse_names};

use super::{Look, PathKind};
use crate::args;
use crate::terminal::status::Notice;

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
        None if unknown == "--follow" => "recv follows by default".to_owned(),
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
pub(crate) fn misplaced_value(
    words: &[OsString],
    files: &[PathBuf],
    look: Look,
) -> anyhow::Result<Option<Notice>> {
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
    let has_input = is_pattern || !matches!(look(file), PathKind::Missing | PathKind::EmptyFile);
    Ok((!has_input).then(|| Notice::Warn(format!("{} is taken as a file to send. {advice}", file.display()))))
}

/// A warning if the value of `--token` in the command line `words` is the name of a file.
pub(crate) fn token_as_file(words: &[OsString], look: Look) -> Option<Notice> {
    let is_file = words.windows(2).any(|pair| pair[0] == "--token" && look(Path::new(&pair[1])).is_file());
    let text = "the value of --token is the name of a file, but is taken as the token itself: --token-file reads a file";
    is_file.then(|| Notice::Warn(text.into()))
}

/// A notice if the command line `words` gives a token to a `send` that connects to no other node, and names no port: its address may be missing.
pub(crate) fn needless_token(words: &[OsString], send: &args::Send, look: Look) -> Option<Notice> {
    let is_local = matches!(parse_names(&send.target), Ok((None, _)))
        && !send.is_indirect()
        && host_without_port(&send.target).is_none()
        && !look(Path::new(&send.target)).is_file();
    let serves = send.serve || send.listen.listen.is_some() || send.cluster.is_given();
    (has_option(words, "--token") && is_local && !serves).then(|| {
        Notice::Tell(format!(
            "{0} is a channel of this machine, so the token is not needed here; one of another machine is HOST:PORT/{0}",
            send.target
        ))
    })
}

/// Returns whether one of the command line's `words` begins with `option`.
fn has_option(words: &[OsString], option: &str) -> bool {
    words.iter().any(|word| word.as_encoded_bytes().starts_with(option.as_bytes()))
}
