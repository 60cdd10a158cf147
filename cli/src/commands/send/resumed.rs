//! Chooses the files of `--resume` among those that are given: not copies, nor what another command follows, and old rotations on their own.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use netchan::Target;

use super::logs::{
    Given, TailInput, check_count, group, is_of_target, registered_as, registry, saved_place, split,
};
use crate::args;
use crate::input::content::Content;
use crate::input::files;
use crate::input::follow::{self, Backlog, Log, Registered, SavedPlace, SentLog, modified};
use crate::terminal::status::Status;
use crate::terminal::units::files_are;

/// The logs of `--resume`.
///
/// # Errors
/// One cannot be read, or not from its beginning.
pub(super) fn resumed(args: &args::Send, target: &Target, status: Status) -> Result<Vec<TailInput>> {
    let Given { mut paths, mut named, mut links } = Given::new(&args.files, args, status)?;
    // A shell's `app*` gives `app.1.log` with its log.
    let is_own = |file: &Path| saved_place(file, args, target).and_then(SentLog::load).is_some();
    for log in Log::group(paths.clone(), &[]) {
        let numbered: Vec<_> = log.rotated.iter().filter(|file| log.has_usual_name(file)).collect();
        if log.grows_older_with_numbers() && !numbered.iter().any(|file| is_own(file)) {
            named.retain(|file| !numbered.contains(&file));
        }
    }
    leave_out_copies(&mut paths, args, target, status);
    let backlog = take_backlog(&mut paths, args, target, status)?;
    let (mut logs, paths) = group(paths, &named, args)?;
    let registered = register(&paths, args, target);
    let mut renamed: BTreeMap<_, _> =
        registered.iter().map(|(log, it)| (log.clone(), it.known_as.clone())).collect();
    let follower =
        |log: &Log| saved_place(renamed.get(&log.path).unwrap_or(&log.path), args, target)?.follower();
    if let Some((log, pid)) =
        logs.iter().find_map(|log| Some((log.path.display().to_string(), follower(log)?)))
    {
        let followed: Vec<Log> = logs.extract_if(.., |log| follower(log).is_some()).collect();
        let more = match followed.len() {
            0 | 1 => String::new(),
            2 => " (1 more file is followed too)".into(),
            count => format!(" ({} more files are followed too)", count - 1),
        };
        let text = format!("{log} is left to process {pid}, which follows it and its later rotations{more}");
        let has_others =
            !logs.is_empty() || !backlog.is_empty() || followed.iter().any(|log| !log.rotated.is_empty());
        ensure!(
            !args.seal && has_others,
            "{text}. Nothing was sent. To send a file with other options, stop that process first"
        );
        let others = logs.iter().map(|log| &log.path).chain(backlog.iter().map(|(file, _)| file));
        match files_are(&others.cloned().collect::<Vec<_>>()) {
            Some(files) => status.tell(format_args!(
                "{text}. {files} left to this run, which sends any lines that the channel lacks"
            )),
            None => status.tell(text),
        }
        for log in &followed {
            let Some(sent) = saved_place(&log.path, args, target).and_then(SentLog::load) else { continue };
            let unsure = log.rotated.iter().filter(|file| match sent.is_whole() {
                true => sent.has_skipped(file),
                false => modified(&log.path).is_some_and(|log| modified(file) > Some(log)),
            });
            let is_added = |file: &Path| Content::open(file, true).is_ok_and(|file| sent.has_added(&file));
            if let Some(files) =
                files_are(&unsure.filter(|file| !is_added(file)).cloned().collect::<Vec<_>>())
            {
                status.warn(format_args!(
                    "{files} not sent now, and may be missing in the channel. To add such a file, give it alone with --resume"
                ));
            }
        }
    }
    let older = backlog.iter().map(|(file, _)| Log::alone(file.clone()));
    let logs: Vec<Log> = older.chain(logs).collect();
    let paths: Vec<PathBuf> = logs.iter().map(|log| log.path.clone()).collect();
    check_count(paths.len(), args)?;
    for file in paths.iter().filter(|_| !args.whole) {
        let list_of = |log: PathBuf| SentLog::load(saved_place(&log, args, target)?);
        // It would be sent on its own, as lines.
        if let Some(advice) =
            Log::of_rotated(file).and_then(list_of).and_then(|_| follow::unpacking_advice(file))
        {
            bail!(advice);
        }
    }
    let with_backlog: BTreeSet<PathBuf> =
        backlog.iter().filter_map(|(file, _)| Log::of_rotated(file)).collect();
    renamed.extend(backlog);
    let open = |log: Log| {
        let (link, known_as) = (links.remove(&log.path), renamed.remove(&log.path));
        let known_as = known_as.unwrap_or_else(|| log.path.clone());
        let mut skipped = log.clone().with_all_rotated(&paths).rotated;
        // A run that is given rotated files also sends those after them.
        skipped.retain(|file| log.rotated.is_empty() && log.has_usual_name(file));
        let edited_within = registered.get(&log.path).and_then(|it| it.edited_within);
        let has_backlog = with_backlog.contains(&log.path);
        let input =
            TailInput { link, edited_within, ..TailInput::new(log, known_as, &paths, args, target, status)? };
        Ok(if has_backlog { input } else { input.skipping(skipped) })
    };
    logs.into_iter().map(open).collect()
}

/// Removes the files that a shell's `app.log*` gives with the log, and whose lines are sent as its own: a backup, and what `gzip app.log` has left.
fn leave_out_copies(paths: &mut Vec<PathBuf>, args: &args::Send, target: &Target, status: Status) {
    let given = paths.clone();
    let is_known = |log: &Path| {
        registered_as(log, args, target).is_some()
            || saved_place(log, args, target).is_some_and(|saved| saved.load().is_some())
    };
    paths.retain(|path| {
        let is_copy_of = |log: &&PathBuf| {
            let Some(added) =
                path.as_os_str().as_encoded_bytes().strip_prefix(log.as_os_str().as_encoded_bytes())
            else {
                return false;
            };
            let is_packed = added == b".gz" && log.extension().is_some_and(|ending| ending == "log");
            (is_packed || files::is_backup(added)) && is_known(log) && !is_known(path)
        };
        let Some(log) = given.iter().filter(|_| !args.from_start && !args.whole).find(is_copy_of) else {
            return true;
        };
        status.warn(format_args!(
            "{} is left out as a copy or an earlier file of {1}: if it has other lines, send it alone, which sends all of it. If it was copied \
             before the log was emptied, rename it to {1}.1 instead",
            path.display(),
            log.display()
        ));
        false
    });
}

/// Removes from `paths` the rotated files that the first run of their log has left out, and returns them, oldest first, each with the path by
/// which the channel knows it. The later rotations of such a log go too, unless the log is given: their lines are sent as its own.
///
/// # Errors
/// Only such later ones are given.
fn take_backlog(
    paths: &mut Vec<PathBuf>,
    args: &args::Send,
    target: &Target,
    status: Status,
) -> Result<Vec<(PathBuf, PathBuf)>> {
    let mut by_log = BTreeMap::<PathBuf, Vec<PathBuf>>::new();
    for path in paths.iter().filter(|_| !args.from_start) {
        Log::of_rotated(path).into_iter().for_each(|log| by_log.entry(log).or_default().push(path.clone()));
    }
    let mut found: Vec<(PathBuf, PathBuf)> = Vec::new();
    for (log, mut files) in by_log {
        if let Some(saved) =
            saved_place(&log, args, target).filter(|saved| SentLog::load(saved.clone()).is_none())
        {
            let lists = lists_of(&saved, args, target)
                .into_iter()
                .filter(|_| args.source.is_none() && paths.contains(&log));
            Backlog::begin_after(
                lists,
                &Log { path: log.clone(), rotated: files.clone() },
                &split(args),
                saved,
            );
        }
        let Some(backlog) =
            saved_place(&log, args, target).and_then(|saved| Backlog::load(log.clone(), saved))
        else {
            continue;
        };
        let mut later = Log::alone(log);
        later.sort_by_age(&mut files);
        for file in files {
            match backlog.known_as(&file, args.files.len() == 1 && paths.len() == 1) {
                Some(known_as) => match found.iter().find(|(_, other)| *other == known_as) {
                    None => found.push((file, known_as)),
                    Some((twin, _)) if is_empty(&file) || follow::is_copy_of(&file, twin) => {
                        paths.retain(|path| *path != file)
                    }
                    Some((other, _)) => bail!(
                        "{} and {} begin alike and have the same time, so that they cannot be told apart: send them without --resume",
                        other.display(),
                        file.display()
                    ),
                },
                None if paths.contains(&later.path) => {}
                None => later.rotated.push(file),
            }
        }
        paths.retain(|path| !later.rotated.contains(path) && found.iter().all(|(file, _)| file != path));
        if let Some(files) = later.rotated_in_words() {
            let text = format!(
                "{files} left out, since these lines are sent as those of {}, or have been",
                later.path.display()
            );
            ensure!(
                !paths.is_empty() || !found.is_empty(),
                "{text}. --from-start would send them a second time"
            );
            status.tell(text);
        }
    }
    Ok(found)
}

fn is_empty(file: &Path) -> bool {
    Content::open(file, true).and_then(|content| content.bytes(0, 1)).is_ok_and(|bytes| bytes.is_empty())
}

/// This machine's lists for the channel. If none was made under this address of it, those of all channels: it may have had another.
fn lists_of(saved: &SavedPlace, args: &args::Send, target: &Target) -> Vec<SentLog> {
    let mut lists: Vec<SentLog> = SentLog::all(saved).collect();
    let channels: Vec<_> =
        lists.iter().filter(|list| is_of_target(list, args, target)).map(|list| list.channel).collect();
    lists.retain(|list| channels.is_empty() || channels.contains(&list.channel));
    lists
}

/// Has this machine remember `logs`, and returns what it knew of them.
fn register(logs: &[PathBuf], args: &args::Send, target: &Target) -> BTreeMap<PathBuf, Registered> {
    let mut found = BTreeMap::new();
    for dir in logs.iter().filter_map(|log| log.parent()).collect::<BTreeSet<_>>() {
        let Some(saved) = registry(dir, args, target) else { continue };
        let inside: Vec<&Path> =
            logs.iter().map(PathBuf::as_path).filter(|log| log.parent() == Some(dir)).collect();
        found.extend(inside.iter().map(|log| log.to_path_buf()).zip(follow::register(&inside, &saved)));
    }
    found
}

/// Has a file that `--resume` cannot continue count as a new one once it is renamed.
pub(super) fn forget_file(log: &Path, args: &args::Send, target: &Target) {
    if let Some(saved) = log.parent().filter(|_| args.resume).and_then(|dir| registry(dir, args, target)) {
        follow::forget(log, &saved);
    }
}
