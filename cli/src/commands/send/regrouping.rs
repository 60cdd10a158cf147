//! Corrects which files of `--resume` are rotations of others, once the channel can be asked. Until then only their names tell.

use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use tokio::task::spawn_blocking;

use super::continuing::Continuing;
use super::logs::{TailInput, check_count, saved_place};
use super::sender::ChannelSender;
use crate::input::follow::{
    Known, Log, Role, SentLog, is_copy_of, is_no_rotation, modified, name_after_gzip, name_before_gzip,
};

impl Continuing<'_> {
    /// Returns the files to send in order, each with the index of its sender. Adds to `senders`, which has
    /// one for each of `inputs`.
    ///
    /// # Errors
    /// The channel cannot be asked, or there are too many files.
    pub(super) async fn regroup(
        &self,
        inputs: Vec<TailInput>,
        senders: &mut Vec<ChannelSender>,
    ) -> Result<Vec<(usize, TailInput)>> {
        let mut inputs: Vec<_> = inputs.into_iter().enumerate().collect();
        if self.channel.args.follow {
            return Ok(inputs);
        }
        let mut added = Vec::new();
        for (at, input) in inputs.iter_mut().filter(|(_, input)| !input.log.rotated.is_empty()) {
            let known = self.known_unless_from_start(&mut senders[*at], &input.log.path).await?;
            let mut separate = self.take_separate(&mut input.log, &known).await?;
            input.log.sort_by_age(&mut separate);
            added.extend(separate.into_iter().map(|file| (*at, Log::alone(file))));
        }
        // Between a rotation and the next line there may be no log.
        let orphans = inputs.iter().filter(|(_, input)| input.link.is_none() && input.log.rotated.is_empty());
        for mut log in Log::missing(orphans.map(|(_, input)| &*input.log.path)) {
            let mut sender = self.sender(&log.path, 0).await?;
            let known = self.known_unless_from_start(&mut sender, &log.path).await?;
            self.take_separate(&mut log, &known).await?;
            self.refuse_moved(&log, &sender, &known).await?;
            let parts = inputs.extract_if(.., |(_, input)| log.rotated.contains(&input.log.path));
            if let Some(at) = parts.map(|(at, _)| at).min().filter(|_| log.has_rest(&known)) {
                added.push((at, log));
            }
        }
        let logs = inputs.iter().map(|(_, input)| &input.log).chain(added.iter().map(|(_, log)| log));
        let paths: Vec<PathBuf> = logs.map(|log| log.path.clone()).collect();
        check_count(paths.len(), self.channel.args)?;
        let mut all = Vec::new();
        for (before, log) in added {
            senders.push(self.sender(&log.path, 0).await?);
            let input = TailInput::new(
                log.clone(),
                log.path,
                &paths,
                self.channel.args,
                self.channel.target,
                self.options.status,
            )?;
            all.push((before, (senders.len() - 1, input)));
        }
        all.extend(inputs.into_iter().map(|(at, input)| (at, (at, input))));
        all.sort_by_key(|(order, _)| *order);
        Ok(all.into_iter().map(|(_, input)| input).collect())
    }

    /// Refuses the rotated files of a new log if one of them was sent from another directory, as with logrotate's `olddir`: that log would
    /// send it again.
    async fn refuse_moved(&self, log: &Log, sender: &ChannelSender, known: &Known) -> Result<()> {
        if self.from_start || self.channel.args.source.is_some() || !known.note.is_empty() {
            return Ok(());
        }
        let own = self.sent_log(sender, (&log.path, &log.path), known).await?;
        let lists = own.map(|own| own.others()).unwrap_or_default();
        for list in
            lists.iter().filter(|list| list.path.exists() && list.path.file_name() == log.path.file_name())
        {
            if let Some(file) = log
                .rotated
                .iter()
                .find(|file| list.start_of(file, &self.options.split).is_some() || list.is_archived_as(file))
            {
                bail!(
                    "{} was sent, at least in part, when it was {}: move the rotated files beside that with mv, and give them there. Nothing was sent",
                    file.display(),
                    list.path.display()
                );
            }
        }
        Ok(())
    }

    async fn known_unless_from_start(&self, sender: &mut ChannelSender, path: &Path) -> Result<Known> {
        if self.from_start { Ok(Known::default()) } else { self.known(sender, path).await }
    }

    /// Removes the files from `log` that are no rotations of it, and returns them.
    async fn take_separate(&self, log: &mut Log, known: &Known) -> Result<Vec<PathBuf>> {
        let sent = saved_place(&log.path, self.channel.args, self.channel.target).and_then(SentLog::load);
        let roles = spawn_blocking({
            let (log, known, sent) = (log.clone(), known.clone(), sent.clone());
            move || log.roles(&known, sent.as_ref())
        });
        let mut separate = Vec::new();
        for (file, role) in std::mem::take(&mut log.rotated).into_iter().zip(roles.await?) {
            if role == Role::Separate || role == Role::Doubtful && self.was_sent_alone(&file).await? {
                separate.push(file);
            } else {
                log.rotated.push(file);
            }
        }
        // `gzip` makes a newer file of an older rotation.
        let is_own = |file: &&PathBuf| {
            name_before_gzip(file).is_none()
                && !name_after_gzip(file).exists()
                && !known.is_in(file)
                && is_no_rotation(file, &log.path)
                && modified(file) >= modified(&log.path)
        };
        if let Some(file) = log.rotated.iter().filter(|_| known.is_in(&log.path)).find(is_own) {
            self.options.status.warn(format_args!(
                "{} is not sent now: it is newer than {}, but has the name of a rotation of that. If its lines are new, rename it. \
                 Rotated files that are copied back must keep their times, as with cp -p",
                file.display(),
                log.path.display()
            ));
        } else if let Some(sent) = sent.filter(|sent| sent.is_whole() && !known.note.is_empty()) {
            let is_unrotated = log.is_unrotated(known);
            let is_left_out = |file: &&PathBuf| match is_unrotated {
                true => sent.has_nothing_of(file) && !is_copy_of(file, &log.path),
                false => sent.lacks(file),
            };
            let is_sent_alone =
                |file: &Path| sent.others().iter().any(|list| list.has_all_of(file, &self.options));
            for file in log.rotated.iter().filter(is_left_out).filter(|file| !is_sent_alone(file)) {
                self.options.status.tell_often("passed", format_args!(
                    "{} is not sent: it has the name of a rotation of {}, but earlier runs have gone past it. To add its lines, give it alone with --resume",
                    file.display(),
                    log.path.display()
                ));
            }
        } else if let Some(files) = log.rotated_in_words().filter(|_| !known.note.is_empty()) {
            // Real rotations get this in each run, so a job must be able to silence it.
            self.options.status.tell(format_args!(
                "{files} not sent separately, but read as rotated or copied from {}: this run goes on where the last one \
                 ended. This machine has no full list of the files that were sent. If the channel lacks one, send it alone: look first, since that may \
                 repeat all its lines",
                log.path.display()
            ));
        }
        Ok(separate)
    }

    pub(super) async fn was_sent_alone(&self, file: &Path) -> Result<bool> {
        let known = self.known(&mut self.sender(file, 0).await?, file).await?;
        Ok(known.is_in(file) || self.before_gzip(file).await?.is_some())
    }
}
