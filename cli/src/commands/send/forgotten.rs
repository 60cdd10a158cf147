//! Warns when `--follow` or `--resume` is started again without an option that gave the records of the last run a key, a header or a time.
//! Refuses a `--resume` once that lacks such an option of the log's `--follow`: it would be done before anybody could stop it.
//! A run that lacks `--csv` is always refused.

use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use netchan::Target;

use super::continuing::Begin;
use super::logs::{MAX_TAILS, command_place, command_place_for, saved_place, split};
use crate::args;
use crate::input::follow::{SavedPlace, SentLog, has_table_name};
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
    let (given, before) = (given(args), read(&saved));
    let missing = missing(&before, &given);
    let now = Dropped { saved, options: given.join(" ") };
    if missing.is_empty() || args.from_start {
        if now.options != before {
            now.save();
        }
        return None;
    }
    status.warn(format_args!(
        "the last run had {}, which this one lacks. If that is a mistake, {}add the option again",
        missing.join(" and "),
        if args.follow { "stop it and " } else { "" }
    ));
    Some(now)
}

/// Refuses a run that has forgotten `--csv`. Blocks.
///
/// # Errors
/// The last run for these files or their directory had `--csv`, and this one would pass over the rows, or send them as they are.
pub(super) fn check_csv(args: &args::Send, target: &Target) -> Result<()> {
    if args.csv || args.from_start || args.whole {
        return Ok(());
    }
    let had_csv = |files: &[PathBuf]| {
        command_place_for(files, args, target)
            .is_some_and(|place| read(&place.beside("options")).ends_with("--csv"))
    };
    ensure!(
        !(args.follow || args.resume) || !had_csv(&args.files),
        "the last run had --csv: give that again. Nothing was sent. To send the files as plain lines, run once with --from-start"
    );
    for file in args.files.iter().filter(|file| has_table_name(file)).take(MAX_TAILS) {
        let dir = file.parent().filter(|dir| *dir != Path::new("")).unwrap_or(Path::new("."));
        ensure!(
            !had_csv(&[dir.to_owned()]) && !had_csv(&[dir.join("")]),
            "the directory of {} is sent to {target} with --csv: give that here too. Nothing was sent. A pipe sends it as plain lines",
            file.display()
        );
    }
    Ok(())
}

/// Refuses to add a rotated file, whose list is `own`, to a channel that has the lines of its `log` split in another way. Blocks.
///
/// # Errors
/// It has. A channel that was deleted and made anew has none of them.
pub(super) fn check_split(args: &args::Send, target: &Target, log: &Path, own: &SentLog) -> Result<()> {
    let list = saved_place(log, args, target).and_then(SentLog::load);
    match list.filter(|list| list.channel == own.channel && !list.has_split(&split(args))) {
        Some(list) => bail!(
            "{} was sent {}: give this command the same options, or run --follow with the new ones first. Nothing was sent",
            log.display(),
            list.other_split(&split(args))
        ),
        None => Ok(()),
    }
}

/// Saves the options of `--follow` for each log, or compares those of `--resume` with them. Blocks.
///
/// # Errors
/// `--resume` lacks one. The same command is not refused again, unless a right one comes between.
pub(super) fn check_logs(args: &args::Send, target: &Target, begins: &[Begin]) -> Result<()> {
    let (given, mut refusal) = (given(args), None);
    for begin in begins {
        let Some(log) = begin.rotated_from.as_ref().or(begin.log.as_ref()) else { continue };
        let Some(place) = saved_place(log, args, target) else { continue };
        let saved = place.follower_options();
        if let (0, Some(now)) = (begin.sequence, &begin.sent)
            && SentLog::load(place).is_some_and(|last| now.channel != last.channel)
        {
            // The channel was deleted, with all records that had the options.
            saved.clear();
            if let Some(command) =
                command_place(args, target).filter(|_| begins.iter().all(|begin| begin.sequence == 0))
            {
                command.beside("options").clear();
            }
        }
        // The second line has the options of the last `--resume` that was refused.
        let (text, own) = (read(&saved), given.join(" "));
        let (followed, refused) = text.split_once('\n').map_or((&*text, None), |(one, two)| (one, Some(two)));
        let mut missing = missing(followed, &given);
        // It has its own refusal.
        missing.retain(|option| *option != "--csv");
        if args.follow && text != own {
            Dropped { saved, options: own }.save();
        } else if missing.is_empty() && refused.is_some() {
            // The refusal was heeded, so that the same slip is refused again.
            Dropped { saved, options: followed.to_owned() }.save();
        } else if !missing.is_empty() && refused != Some(&own) {
            refusal.get_or_insert((log, missing.join(" and ")));
            Dropped { saved, options: format!("{followed}\n{own}") }.save();
        }
    }
    if let Some((log, missing)) = refusal.filter(|_| !args.from_start) {
        bail!(
            "{} was followed with {missing}, which this command lacks: add that, or run the same command again to send without. Nothing was sent",
            log.display()
        );
    }
    Ok(())
}

fn given(args: &args::Send) -> Vec<&'static str> {
    let all = [
        ("--event-time", args.event_time.is_some()),
        ("--file-header", args.file_header.is_some()),
        ("--key-field", args.key_field.is_some()),
        ("--key-delimiter", args.key_delimiter.is_some()),
        ("--csv", args.csv),
    ];
    all.iter().filter(|(_, is_given)| *is_given).map(|(option, _)| *option).collect()
}

fn read(saved: &SavedPlace) -> String {
    saved.read().map(|(bytes, _)| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default()
}

fn missing<'a>(before: &'a str, given: &[&str]) -> Vec<&'a str> {
    before.split_whitespace().filter(|option| !given.contains(option)).collect()
}

impl Dropped {
    /// Records were sent without the options, so that the next run need not warn again. Blocks.
    pub(super) fn save(self) {
        // If it fails, the next run only warns wrongly, or not at all.
        let _ = self.saved.write(self.options.as_bytes(), false);
    }
}
