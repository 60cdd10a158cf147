//! Warns when `--follow` or `--resume` is started again without an option that gave the records of the last run a key, a header or a time.
//! Refuses a `--resume` once that lacks such an option of the log's `--follow`: it would be done before anybody could stop it.
//! A run that lacks `--csv` is always refused.

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use netchan::{LogId, Target};
use netchan_tail::{LogStatus, Options, names};

use super::followed::MAX_FILES;
use super::options::{command, open_state, state_path};
use super::sender::Channel;
use crate::args;
use crate::terminal::status::Status;

/// The options of this run, while the file still has those of the last one.
pub(super) struct Dropped {
    saved: PathBuf,
    options: String,
}

/// Compares the options with those that the last run for the same files and channel has saved. Saves them, unless some were dropped. Blocks.
pub(super) fn mention(
    args: &args::Send,
    target: &Target,
    options: &Options,
    status: Status,
) -> Option<Dropped> {
    if !args.follow && !args.resume {
        return None;
    }
    let saved = path(&args.files, args, target, options)?;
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
pub(super) fn check_csv(args: &args::Send, target: &Target, options: &Options) -> Result<()> {
    if args.csv || args.from_start || args.whole {
        return Ok(());
    }
    let had_csv = |files: &[PathBuf]| {
        path(files, args, target, options).is_some_and(|saved| read(&saved).ends_with("--csv"))
    };
    ensure!(
        !(args.follow || args.resume) || !had_csv(&args.files),
        "the last run had --csv: give that again. Nothing was sent. To send the files as plain lines, run once with --from-start"
    );
    for file in args.files.iter().filter(|file| names::is_table(file)).take(MAX_FILES) {
        let dir = file.parent().filter(|dir| *dir != Path::new("")).unwrap_or(Path::new("."));
        ensure!(
            !had_csv(&[dir.to_owned()]) && !had_csv(&[dir.join("")]),
            "the directory of {} is sent to {target} with --csv: give that here too. Nothing was sent. A pipe sends it as plain lines",
            file.display()
        );
    }
    Ok(())
}

/// Compares the options of `--resume` with those of the commands that have followed its `logs` into the channel with this `id`. Blocks.
///
/// # Errors
/// `--resume` lacks one. The same command is not refused again, unless a right one comes between.
pub(super) fn check_logs(
    Channel { args, target, .. }: Channel<'_>,
    options: &Options,
    logs: &[LogStatus],
    id: LogId,
) -> Result<()> {
    let (given, mut refusal) = (given(args), None);
    if !logs.is_empty() && logs.iter().all(|log| log.channel != Some(id)) {
        // The channel was deleted, with all records that had the options.
        path(&args.files, args, target, options).map(std::fs::remove_file);
    }
    for log in logs.iter().filter(|log| args.resume && log.channel == Some(id)) {
        let Some(saved) = log.command.as_ref().and_then(|command| state_path(options, command, "options"))
        else {
            continue;
        };
        let (followed, saved, own) = (read(&saved), saved.with_extension("refused"), given.join(" ") + "\n");
        let mut missing = missing(&followed, &given);
        // It has its own refusal.
        missing.retain(|option| *option != "--csv");
        if missing.is_empty() {
            // The refusal was heeded, so that the same slip is refused again.
            let _ = std::fs::remove_file(saved);
        } else if read(&saved) != own {
            refusal.get_or_insert((&log.path, missing.join(" and ")));
            Dropped { saved, options: own }.save();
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

/// Returns the file with the options of the command for these FILEs.
fn path(files: &[PathBuf], args: &args::Send, target: &Target, options: &Options) -> Option<PathBuf> {
    state_path(options, &command(files, args, target, options)?, "options")
}

fn read(saved: &Path) -> String {
    std::fs::read_to_string(saved).unwrap_or_default()
}

fn missing<'a>(before: &'a str, given: &[&str]) -> Vec<&'a str> {
    before.split_whitespace().filter(|option| !given.contains(option)).collect()
}

impl Dropped {
    /// Records were sent without the options, so that the next run need not warn again. Blocks.
    pub(super) fn save(self) {
        // If it fails, the next run only warns wrongly, or not at all.
        let _ = open_state(&self.saved)
            .and_then(|mut file| file.set_len(0).and_then(|()| file.write_all(self.options.as_bytes())));
    }
}
