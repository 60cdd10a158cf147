//! Names the files whose lines a channel has lost, as by a restored backup: this machine's lists have more than the channel then.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use anyhow::Result;

use super::continuing::Continuing;
use super::logs::command_place;
use super::sender::ChannelSender;
use crate::input::follow::{Backlog, Beginning, Log, Options, SentLog, is_copy_of, modified};
use crate::terminal::units::counted;

/// Files that are gone, and that the channel is asked about. Each takes a connection.
const MAX_GONE: usize = 256;
const CAUSE: &str = "by a restored backup or a power failure";

impl Continuing<'_> {
    /// Warns that the channel has lost lines of a log that this run sends.
    pub(super) fn mention_lost(&self, list: &SentLog) {
        self.options.status.warn(format_args!(
            "{} has lost lines of {}, {CAUSE}. They are sent again, as far as the file and its rotations still have them",
            self.channel.target,
            list.path.display()
        ));
    }

    /// For a log of which the channel has lost everything: moves the `beginning` back to the first rotated file that was sent. Returns the
    /// older ones, which stay left out. `None` if it stays where it is, as when the order of the files is in doubt, or one was sent on its own.
    ///
    /// # Errors
    /// The channel cannot be asked, or the directory cannot be read.
    pub(super) async fn begin_again(
        &self,
        own: &SentLog,
        beginning: &mut Beginning,
    ) -> Result<Option<(Log, Backlog)>> {
        let Some(before) = SentLog::load(own.saved()) else { return Ok(None) };
        let mut older = Log::alone(own.path.clone());
        let mut files = older.clone().with_all_rotated(&self.options.files).rotated;
        files.retain(|file| older.has_usual_name(file) && !is_copy_of(file, &own.path));
        older.sort_by_age(&mut files);
        let later = || files.iter().position(|file| modified(file) > before.modified());
        let first = files.iter().position(|file| before.has_lines_of(file)).or_else(later);
        let Some(first) = first.filter(|_| older.is_surely_sorted(&files)) else { return Ok(None) };
        let has_one = |list: &SentLog| files[first..].iter().any(|file| list.has_all_of(file, &self.options));
        for mut list in own.others().into_iter().filter(|list| has_one(list) && !list.is_followed()) {
            // The restore may have taken those lines too.
            self.correct(&mut list).await?;
            if has_one(&list) {
                return Ok(None);
            }
        }
        beginning
            .move_to(&Log { path: own.path.clone(), rotated: files.split_off(first) }, &self.options.files)?;
        older.rotated = files;
        let backlog = Backlog::look(&older);
        Ok(Some((older, backlog)))
    }

    /// Warns of each file that is gone from the given directories, and of which the channel has lost lines. Unless the channel
    /// `has_lost` lines of other files, the newest one tells for all. `senders` are those of this run.
    ///
    /// # Errors
    /// The channel cannot be asked.
    pub(super) async fn mention_gone(&self, senders: &[ChannelSender], mut has_lost: bool) -> Result<()> {
        for mut list in self.others(senders).await?.into_iter().filter(SentLog::is_gone).take(MAX_GONE) {
            let known = self.ask(&self.channel.open_as(list.producer).await?).await?;
            let lost = list.missing_in(&known);
            if lost == 0 && !has_lost {
                break;
            } else if lost > 0 {
                has_lost = true;
                let Options { files, split, status, .. } = &self.options;
                if !files.iter().any(|file| list.has_last_in(lost, file)) {
                    status.warn(format_args!(
                        "{} is gone, and {} has lost at least {} of it, {CAUSE}. If you have a copy, send that",
                        list.path.display(),
                        self.channel.target,
                        counted(lost, split.word())
                    ));
                }
                // It is reported once.
                list.correct(&known);
                list.save();
                list.saved().beside("").remove();
            }
        }
        Ok(())
    }

    /// The lists of files in the given directories that this run does not send, the newest first. A question about a producer takes it from the sender that has it.
    async fn others(&self, senders: &[ChannelSender]) -> Result<Vec<SentLog>> {
        let (args, mut own) = (self.channel.args, Vec::new());
        let Some((saved, first)) = command_place(args, self.channel.target).zip(senders.first()) else {
            return Ok(Vec::new());
        };
        for sender in senders {
            own.push(sender.producer().await?.id);
        }
        let channel = self.channel.id(first).await?;
        let dirs: Vec<_> = args.files.iter().filter_map(|file| directory_of(file)).collect();
        let is_given = |file: &Path| {
            dirs.iter().any(|(dir, is_deep)| file.parent() == Some(dir) || *is_deep && file.starts_with(dir))
        };
        let mut lists: Vec<SentLog> = SentLog::all(&saved)
            .filter(|list| {
                list.channel == channel && is_given(&list.path) && list.has_split(&self.options.split)
            })
            .filter(|list| list.producer.is_some_and(|id| !own.contains(&id)))
            .collect();
        lists.sort_by_key(|list| Reverse(list.modified()));
        Ok(lists)
    }
}

/// The directory that a FILE is, or the one that it is in or that its pattern begins with, and whether the pattern goes deeper.
fn directory_of(file: &Path) -> Option<(PathBuf, bool)> {
    let file = std::path::absolute(file).ok()?;
    let (dir, levels) = file.ancestors().zip(0..).find(|(dir, _)| dir.is_dir())?;
    Some((dir.canonicalize().ok()?, levels > 1))
}
