//! Recognises a file in the place of the channel, as in `netchan send --follow app.log app`.
//!
//! The command would wait for a file called `app`, or send one log into a channel that is named as another. A channel may be named as a
//! file, though: then the names have to show that this is meant.

use std::ffi::OsStr;
use std::path::Path;

use anyhow::{Result, bail};
use netchan::Target;

use super::{Look, PathKind};
use crate::args;
use crate::terminal::status::Notice;

/// The most files in a message.
const MAX_SHOWN: usize = 3;

/// Checks that CHANNEL is meant as one.
///
/// # Errors
/// Says how the command is to be typed.
pub(crate) fn check(args: &args::Send, look: Look, is_stdin_a_device: bool) -> Result<Option<Notice>> {
    let args::Send { target: shown, files, .. } = args;
    let channel = Path::new(shown);
    if let Some(address) = files.iter().find(|file| is_address(file) && !look(file).exists()) {
        bail!(
            "there is no file {}, which looks like a channel: the channel comes first, as in `{}`",
            address.display(),
            command(args, Some(address))
        );
    }
    // A program is often named as its channel.
    let is_file = matches!(look(channel), PathKind::EmptyFile | PathKind::OtherFile);
    if files.is_empty() {
        if is_file && !args.seal && args.delete_key.is_empty() && is_stdin_a_device {
            bail!(
                "{shown} is a file, and no channel is named: to send it, type `{}`; to send stdin to a channel called {shown}, \
                 add -",
                command(args, None)
            );
        }
        return Ok(None);
    }
    // Many a channel has the name of a directory. The command cannot be meant so if it would fail.
    let is_directory =
        look(channel) == PathKind::Directory && !args.follow && !files.iter().any(|file| look(file).exists());
    let has_same_name = files.iter().any(|file| file.file_name() == channel.file_name());
    if has_same_name || !is_file && !is_directory {
        return Ok(None);
    }
    let Some(file) = files.iter().find(|file| !is_surely_a_file(file, channel)) else {
        if is_file
            && channel.extension().is_some()
            && files.iter().any(|file| file.is_absolute() || file.starts_with(".."))
        {
            let text = format!(
                "{shown} is taken as the channel, and the file of that name is not sent: the channel comes first"
            );
            return Ok(Some(Notice::Warn(text)));
        }
        return Ok(None);
    };
    let misplaced = files.iter().find(|file| file.extension().is_none() && !look(file).exists());
    if is_directory {
        bail!(
            "there is no file {}. If the directory {shown} is to be sent, the channel comes first, as in `{}`",
            misplaced.unwrap_or(file).display(),
            command(args, misplaced.map(|path| &**path))
        );
    }
    let file = misplaced.unwrap_or(file);
    let otherwise = match file.is_relative() {
        true => format!(". If {shown} is the channel, write the file as ./{}", file.display()),
        false => String::new(),
    };
    bail!(
        "{shown} is a file, and the channel comes first, as in `{}`{otherwise}",
        command(args, misplaced.map(|path| &**path))
    );
}

/// The command with the channel first: the FILE that was to be the channel, if there is one.
fn command(args: &args::Send, channel: Option<&Path>) -> String {
    let mut words = vec!["netchan send".to_owned()];
    words.push(channel.map_or("CHANNEL".to_owned(), |channel| quoted(channel.as_os_str())));
    let flags = [(args.follow, "--follow"), (args.resume, "--resume")];
    words.extend(flags.iter().filter(|(is_given, _)| *is_given).map(|(_, flag)| (*flag).to_owned()));
    let files =
        args.files.iter().map(|file| file.as_os_str()).filter(|file| channel.is_none_or(|it| it != *file));
    let files: Vec<_> = [OsStr::new(&args.target)].into_iter().chain(files).collect();
    words.extend(files.iter().take(MAX_SHOWN).map(|file| quoted(file)));
    if files.len() > MAX_SHOWN {
        words.push("...".to_owned());
    }
    words.join(" ")
}

/// Returns true if a FILE argument has the form of a remote channel.
fn is_address(file: &Path) -> bool {
    let text = file.to_string_lossy();
    let is_place = text.starts_with('@') && text.contains('/');
    is_place || text.parse::<Target>().is_ok_and(|target| target.remote.is_some())
}

/// Returns true if a FILE argument cannot be a channel, or looks more like a file than `channel`.
fn is_surely_a_file(file: &Path, channel: &Path) -> bool {
    let is_path = |path: &Path| path.is_absolute() || path.starts_with(".") || path.starts_with("..");
    file == Path::new("-")
        || is_path(file) && !is_path(channel)
        || file.extension().is_some() && channel.extension().is_none()
}

/// A word as a shell takes it.
fn quoted(word: &OsStr) -> String {
    let word = word.to_string_lossy();
    let is_plain = |c: char| c.is_alphanumeric() || "@%+=:,./-_[]".contains(c);
    if word.chars().all(is_plain) { word.into_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}
