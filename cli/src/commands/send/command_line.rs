//! Commands that messages suggest, written as a shell takes them.

use std::ffi::{OsStr, OsString};

use clap::{Arg, Args, Command};

use crate::args;

/// The options among the `words` of a `send` that another run for the same log needs too, each after a space. A token is not among them.
pub(super) fn repeated_options(mut words: impl Iterator<Item = OsString>) -> String {
    let command = args::Send::augment_args(Command::new("send"));
    let is_repeated =
        |arg: &&Arg| !["follow", "resume", "from_start", "serve", "token"].contains(&arg.get_id().as_str());
    let mut options = String::new();
    while let Some(word) = words.next() {
        let text = word.to_string_lossy();
        let name = text.split('=').next().unwrap_or_default();
        let is_named = |arg: &&Arg| match name.strip_prefix("--") {
            Some(long) => arg.get_long() == Some(long),
            None => arg.get_short().is_some_and(|short| name.starts_with(&format!("-{short}"))),
        };
        let Some(arg) = command.get_arguments().find(is_named) else { continue };
        let is_alone = name == text && (name.starts_with("--") || name.len() == 2);
        let has_next = is_alone && arg.get_action().takes_values() && !arg.is_require_equals_set();
        let value = has_next.then(|| words.next()).flatten();
        if is_repeated(&arg) {
            options.extend([&word].into_iter().chain(&value).map(|word| format!(" {}", quoted(word))));
        }
    }
    options
}

/// A word as a shell takes it.
pub(super) fn quoted(word: &OsStr) -> String {
    let word = word.to_string_lossy();
    let is_plain = |c: char| c.is_alphanumeric() || "@%+=:,./-_[]".contains(c);
    if word.chars().all(is_plain) { word.into_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_repeated_with_their_values_but_without_the_token() {
        let line = "netchan|send|x|--follow|a.log|--token|secret|--token=secret|-k|--csv|--skip-invalid|b.log|--multiline|^a b|-Ha=1|--csv";
        assert_eq!(
            repeated_options(line.split('|').map(OsString::from)),
            " -k --csv --skip-invalid --multiline '^a b' -Ha=1 --csv"
        );
    }
}
