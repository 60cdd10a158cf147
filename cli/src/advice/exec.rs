//! Commands of `recv --exec` that will fail.

use regex::Regex;

use crate::args;
use crate::terminal::status::Notice;

/// The shell's `read` fails at a line without a newline, and a loop over it does nothing.
pub(crate) fn read_without_newline(args: &args::Recv) -> Option<Notice> {
    let command = args.exec.as_deref().filter(|_| args.format.is_none() && !args.json)?;
    let reads = Regex::new(r"(^|;|&&|\bwhile)\s*(IFS=\S*\s+)?read\s").ok()?.is_match(command);
    let text = "`read` exits with 1, since a record has no newline: add --format '%s\\n', or use $(cat)";
    reads.then(|| Notice::Warn(text.into()))
}

/// The program without which the command surely fails.
pub(crate) fn needed_program(args: &args::Recv) -> Option<&str> {
    // It may have another way, or define a function.
    let command =
        args.exec.as_deref().filter(|command| !command.contains("||") && !command.contains("()"))?;
    let is_plain = |word: &&str| word.chars().all(|c| c.is_alphanumeric() || "./_-".contains(c));
    command.split_whitespace().next().filter(is_plain)
}

/// The command of an alert may run for the first time when it matters most.
pub(crate) fn missing_program(program: &str, why: &str) -> Notice {
    Notice::Warn(format!("--exec: {program} cannot be run: {why}; receiving all the same"))
}
