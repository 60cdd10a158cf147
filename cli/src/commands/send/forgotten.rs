//! Warns when `--follow` or `--resume` is started again without an option that gave the records of the last run a key, a header or a time.

use netchan::Target;

use super::logs::command_place;
use crate::args;
use crate::input::follow::SavedPlace;
use crate::terminal::status::Status;

/// The options of this run, while the file still has those of the last one.
pub(super) struct Dropped {
    saved: SavedPlace,
    options: String,
}

/// Compares the options with those that the last run for the same files and channel has saved. Saves them, unless some were dropped. Blocks.
pub(super) fn mention(args: &args::Send, target: &Target, status: Status) -> Option<Dropped> {
    if !args.follow && !args.resume {
        return None;
    }
    let saved = command_place(args, target)?.beside("options");
    let all = [
        ("--event-time", args.event_time.is_some()),
        ("--file-header", args.file_header.is_some()),
        ("--key-field", args.key_field.is_some()),
        ("--key-delimiter", args.key_delimiter.is_some()),
    ];
    let given: Vec<_> = all.iter().filter(|(_, is_given)| *is_given).map(|(option, _)| *option).collect();
    let before =
        saved.read().map(|(bytes, _)| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default();
    let missing: Vec<_> = before.split_whitespace().filter(|option| !given.contains(option)).collect();
    let now = Dropped { saved, options: given.join(" ") };
    if missing.is_empty() || args.from_start {
        if now.options != before {
            now.save();
        }
        return None;
    }
    status.warn(format_args!(
        "the last run had {}, and this one sends the next lines without. If that is a mistake, stop it and add the option again",
        missing.join(" and ")
    ));
    Some(now)
}

impl Dropped {
    /// Records were sent without the options, so that the next run need not warn again. Blocks.
    pub(super) fn save(self) {
        // If it fails, the next run only warns wrongly, or not at all.
        let _ = self.saved.write(self.options.as_bytes(), false);
    }
}
