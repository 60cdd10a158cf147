//! Warns when `--follow` or `--resume` is started again without an option that gave the records of the last run a key, a header or a time.

use netchan::Target;

use super::logs::command_place;
use crate::args;
use crate::terminal::status::Status;

/// Compares the options with those that the last run for the same files and channel has saved, and saves these. Blocks.
pub(super) fn mention(args: &args::Send, target: &Target, status: Status) {
    let Some(saved) = command_place(args, target).map(|place| place.beside("options")) else { return };
    let given = [
        ("--event-time", args.event_time.is_some()),
        ("--file-header", args.file_header.is_some()),
        ("--key-field", args.key_field.is_some()),
        ("--key-delimiter", args.key_delimiter.is_some()),
    ];
    let before =
        saved.read().map(|(bytes, _)| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default();
    let missing =
        given.iter().filter(|(option, is_given)| !is_given && before.split(' ').any(|word| word == *option));
    let missing: Vec<_> = missing.map(|(option, _)| *option).collect();
    if !missing.is_empty() && !args.from_start {
        status.warn(format_args!(
            "the last run had {}, and this one sends the next lines without. If that is a mistake, stop it and add the option again",
            missing.join(" and ")
        ));
    }
    let now: Vec<_> = given.iter().filter(|(_, is_given)| *is_given).map(|(option, _)| *option).collect();
    if now.join(" ") != before {
        // Without it, the next run only lacks the warning.
        let _ = saved.write(now.join(" ").as_bytes(), false);
    }
}
