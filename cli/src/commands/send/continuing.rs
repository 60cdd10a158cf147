//! Asks the channel how far each file was sent, and opens it there.
//!
//! `--resume` knows a link by its target, so that a file has one place under any name. If the link has moved on to a later date, the
//! targets that it has left are continued first, each with its own producer.

use std::io;
use std::path::{Path, PathBuf};

use anyhow::Result;
use netchan::Sender;
use tokio::task::spawn_blocking;

use super::command_line::repeated_options;
use super::logs::{MAX_TAILS, saved_place};
use super::rejected::Rejected;
use super::sender::{Channel, ChannelSender};
use crate::input::files;
use crate::input::follow::{
    Backlog, Beginning, EarlierTarget, Known, Log, Options, Place, SavedPlace, SentLog, Start, Tail,
    is_copy_of, name_after_gzip, name_before_gzip,
};
use crate::terminal::units::counted;

/// Where a sender begins.
#[derive(Clone, Debug, Default)]
pub(super) struct Begin {
    /// The file, if it is sent over several runs.
    pub(super) log: Option<PathBuf>,
    /// The log of which that is a rotated file, if it is sent on its own.
    pub(super) rotated_from: Option<PathBuf>,
    /// The sequence of its next record.
    pub(super) sequence: u64,
    pub(super) start: Start,
    /// Bytes of the input that were sent before.
    pub(super) passed: u64,
    /// The place, in a file that is sent over several runs.
    pub(super) place: Option<Place>,
    /// Where its place is saved on this machine.
    pub(super) saved: Option<SavedPlace>,
    /// This machine's list of its files.
    pub(super) sent: Option<SentLog>,
    /// Its mark, if none of its lines is in the channel, nor was under another name.
    pub(super) rejected: Option<Rejected>,
    /// The end of what was sent before, if event times are in the text.
    pub(super) before: Vec<u8>,
}

/// A run of `--resume` or `--follow` that is about to begin.
pub(super) struct Continuing<'a> {
    pub(super) channel: Channel<'a>,
    pub(super) options: Options,
    /// Event times are read from the lines.
    pub(super) has_times: bool,
    /// Files are sent from their first lines, whatever the channel has of them.
    pub(super) from_start: bool,
}

impl Continuing<'_> {
    /// Returns what the channel knows of the file that `sender` was opened for.
    ///
    /// # Errors
    /// The channel cannot be asked.
    pub(super) async fn known(&self, sender: &mut ChannelSender, path: &Path) -> Result<Known> {
        let mut known = self.ask(sender).await?;
        let mut generation = 0;
        while known.is_forgotten() {
            // The node refuses a producer that it has forgotten. Another one continues at the same place.
            generation += 1;
            *sender = self.sender(path, generation).await?;
            let next = self.ask(sender).await?;
            if next.note.is_empty() {
                known.sequence = next.sequence;
                break;
            }
            known = next;
        }
        Ok(known)
    }

    /// Opens a file after the records that the channel has of it.
    ///
    /// # Errors
    /// It cannot be read, or is not the one that an earlier run sent.
    pub(super) async fn open(
        &self,
        path: PathBuf,
        beginning: Beginning,
        mut known: Known,
        sent: Option<SentLog>,
    ) -> Result<(Tail, Begin)> {
        let (options, from_start, has_times) = (self.options.clone(), self.from_start, self.has_times);
        let rejected = sent.as_ref().map(|sent| Rejected::of(sent, self.channel.args));
        let is_sent_elsewhere =
            |sent: &SentLog| sent.others().iter().any(|list| list.start_of(&path, &options.split).is_some());
        // The channel that was told of it was deleted, or restored. Only the place finds late lines of a rotated file.
        let is_untold = known.is_local
            && rejected.as_ref().is_some_and(Rejected::is_set)
            && Log::alone(path.clone()).with_all_rotated(&options.files).rotated.is_empty();
        let is_retried = !from_start
            && known.sequence == 0
            && !known.is_forgotten()
            && beginning.rotated_len == 0
            && (is_untold || rejected.as_ref().is_some_and(Rejected::may_be_valid_now))
            && known.is_in(&path)
            && !sent.as_ref().is_some_and(is_sent_elsewhere);
        if is_retried && !is_untold {
            options.status.tell(format_args!(
                "{} is read again: all of it was skipped as invalid, with other options",
                path.display()
            ));
        }
        let from_start = from_start || is_retried;
        let last = sent.as_ref().and_then(|sent| sent.saved().beside("").load()).filter(|_| options.follows);
        let restored = sent.as_ref().filter(|sent| !from_start && sent.has_lost());
        restored.inspect(|sent| self.mention_lost(sent));
        let lost = last.and_then(|last| last.replaced_unsent(&path, &known, restored.is_some(), &options));
        lost.inspect(|warning| options.status.warn(warning));
        let is_first_run = known.note.is_empty() || from_start;
        sent.as_ref()
            .filter(|_| known.note.is_empty() || known.is_local)
            .inspect(|sent| self.mention_other_channel(sent));
        let rotated_len = if is_first_run { 0 } else { beginning.rotated_len };
        spawn_blocking(move || {
            let (tail, start) = if from_start {
                (Tail::from_start(path, options, beginning), Start::default())
            } else {
                beginning.versions.set_reached(&known, || {
                    sent.iter().flat_map(|sent| sent.others().into_iter().chain([sent.clone()])).collect()
                });
                if let Some(sent) = &sent {
                    let has_place = known.is_in(&path);
                    known.is_rejected =
                        known.sequence == 0 && rejected.as_ref().is_some_and(Rejected::is_set);
                    known.is_replaced = !has_place && sent.is_replaced(&options);
                    known.has_checksum = sent.has_checksum();
                    known.has_rows = !has_place && !known.is_replaced && sent.has_rows();
                    known.is_edited = has_place && options.follows && sent.is_edited();
                    known.sent = Some(sent.clone());
                }
                Tail::open(path, options, beginning, &known)?
            };
            let before = if has_times { tail.before()? } else { Vec::new() };
            let (sequence, passed, place) = (known.sequence, rotated_len + start.offset, tail.place());
            let rejected = rejected.filter(|mark| sequence == 0 && (start.offset == 0 || mark.is_set()));
            Ok((tail, Begin { sequence, start, passed, place, sent, rejected, before, ..Begin::default() }))
        })
        .await?
    }

    /// Opens the targets that `link` has had before `file`, from the last one that the channel knows. Unless `file` `is_new` to the
    /// channel, that is at most the one before it, which may have got late lines. Adds a message to `lost` for each that is left out.
    ///
    /// # Errors
    /// The channel cannot be asked.
    pub(super) async fn earlier_targets(
        &self,
        link: &Path,
        file: &Path,
        is_new: bool,
        lost: &mut Vec<String>,
    ) -> Result<Vec<(ChannelSender, Tail, Begin)>> {
        // A file can be read without the right to list its directory.
        let mut files = EarlierTarget::list(link, file, &self.options.files).unwrap_or_default();
        files.truncate(if is_new { MAX_TAILS } else { 1 });
        files.retain(|file| is_new || file.path == file.known_as);
        let Some((last, sender)) = self.first_known(&files).await? else { return Ok(Vec::new()) };
        let complete = Continuing { options: Options { is_complete: true, ..self.options.clone() }, ..*self };
        let (mut opened, mut first) = (Vec::new(), Some(sender));
        for file in files[..=last].iter().rev() {
            let mut sender = match first.take() {
                Some(sender) => sender,
                None => self.sender(&file.known_as, 0).await?,
            };
            let known = self.known(&mut sender, &file.known_as).await?;
            let open = async {
                complete.open(file.path.clone(), file.beginning(&self.options.files)?, known, None).await
            };
            match open.await {
                // The progress bar counts the given files alone.
                Ok((tail, begin)) => opened.push((sender, tail, Begin { log: Some(link.to_owned()), passed: 0, ..begin })),
                Err(error) if is_new && error.downcast_ref().map(io::Error::kind) == Some(io::ErrorKind::Unsupported) => {
                    return Err(error);
                }
                // An error would keep all later runs from the link's target too.
                Err(_) if is_new => lost.push(format!(
                    "{}, an earlier file of {}, has changed or cannot be read: lines that it got after the last run are not sent",
                    file.path.display(),
                    link.display()
                )),
                // The run that left it has finished or reported it.
                Err(_) => {}
            }
        }
        Ok(opened)
    }

    /// The sender and the place of a file that was sent before gzip or gunzip gave it this name, or of its original, which is gone.
    ///
    /// # Errors
    /// The channel cannot be asked.
    pub(super) async fn before_gzip(&self, path: &Path) -> Result<Option<(ChannelSender, Known)>> {
        let is_free = |before: &PathBuf| !self.channel.args.whole && !self.options.files.contains(before);
        let packed =
            name_before_gzip(path).or_else(|| self.channel.args.resume.then(|| name_after_gzip(path)));
        // Of several copies, only one can continue the original.
        let is_first_copy = |original: &PathBuf| {
            let mut earlier = self.options.files.iter().filter(|other| other.as_path() < path);
            !original.exists()
                && earlier.all(|other| files::name_of_original(other).as_ref() != Some(original))
        };
        for before in
            packed.into_iter().chain(files::name_of_original(path).filter(is_first_copy)).filter(is_free)
        {
            let mut sender = self.sender(&before, 0).await?;
            let known = self.known(&mut sender, &before).await?;
            if known.is_in(path) {
                return Ok(Some((sender, known)));
            }
        }
        Ok(None)
    }

    /// Warns of the `skipped` files of a log, and remembers them. Unless this is its first run, those with the usual names are rotations since.
    ///
    /// # Errors
    /// The channel cannot be asked.
    pub(super) async fn mention_skipped(
        &self,
        skipped: Option<(Log, Backlog)>,
        known: &Known,
        own: Option<&SentLog>,
    ) -> Result<()> {
        let Some((log, mut files)) = skipped else { return Ok(()) };
        let (Channel { args, target, .. }, status) = (self.channel, self.options.status);
        let doubtful = log.rotated.iter().filter(|file| !log.has_usual_name(file)).cloned().collect();
        Log { rotated: doubtful, path: log.path.clone() }
            .not_followed()
            .inspect(|warning| status.warn(warning));
        if !known.note.is_empty() {
            return Ok(());
        }
        for file in files.paths() {
            if self.was_sent_alone(&file).await? {
                files.remove(&file);
            }
        }
        saved_place(&log.path, args, target).into_iter().for_each(|saved| files.save(saved));
        let mut log = Log { rotated: files.paths(), ..log };
        // `--resume` adds what they may get, but a plain `send` has left nothing to mention.
        let lists = own.filter(|_| !log.rotated.is_empty()).map(SentLog::others).unwrap_or_default();
        log.rotated.retain(|file| !lists.iter().any(|list| list.has_all_of(file, &self.options)));
        // This run goes on where the plain `send` has ended.
        let ends = lists
            .iter()
            .filter(|_| !self.from_start)
            .filter_map(|list| list.place_in(&log.path, &self.options));
        for end in ends {
            log.rotated.retain(|file| end.is_after(file));
        }
        if let Some(files) = log.rotated_in_words() {
            status.tell(format_args!(
                "{files} older than this first run, and left out. To add those lines once, after the newer ones (receivers take them for the latest), run `netchan send {target} {} \
                 --resume{}`",
                log.pattern(),
                repeated_options(std::env::args_os())
            ));
        }
        Ok(())
    }

    /// Says if a file that is new to the channel was sent to another one: the name may be wrong, or the address forgotten.
    fn mention_other_channel(&self, own: &SentLog) {
        let Channel { args, target, .. } = self.channel;
        let is_of_file = |list: &SentLog| {
            (list.path == own.path || Log::of_rotated(&own.path).as_ref() == Some(&list.path))
                && list.saved() != own.saved()
        };
        // The lists are read once, though a directory may have many new files.
        let is_first = self.options.files.first() == Some(&own.path);
        let lists = is_first.then(|| SentLog::all(&own.saved())).into_iter().flatten();
        let lists: Vec<_> = lists.filter(is_of_file).collect();
        if let Some(other) = lists.first().filter(|_| lists.iter().all(|list| list.channel != own.channel)) {
            let advice = match !args.is_remote(target) {
                true => format!(" on this machine. For another machine, write HOST:PORT/{target}"),
                false => String::new(),
            };
            let files = if other.path == own.path { "is" } else { "its rotated files are" };
            self.options.status.tell(format_args!(
                "{} was sent to another or a deleted channel before, and {files} new to {target}{advice}",
                other.path.display()
            ));
        }
    }

    /// Warns of the `new` files of `--resume` that have the same content as another given one.
    pub(super) fn mention_copies(&self, new: &[PathBuf]) {
        let len = |file: &Path| file.metadata().ok().map(|file| file.len());
        let files: Vec<_> = self
            .options
            .files
            .iter()
            .filter(|_| self.channel.args.resume)
            .map(|file| (file, len(file)))
            .collect();
        for (at, copy) in new.iter().enumerate() {
            let own = len(copy);
            let is_original = |(file, len): &&(&PathBuf, _)| {
                *len == own && !new[at..].contains(file) && is_copy_of(copy, file)
            };
            if let Some((original, _)) = files.iter().find(is_original) {
                self.options.status.warn(format_args!(
                    "{} has the same lines as {}, and they are sent from both: keep copies in another directory",
                    copy.display(),
                    original.display()
                ));
            }
        }
    }

    /// Says which files are `new` to a channel that has records: it cannot tell whether they were sent under another name.
    pub(super) async fn mention_new(&self, sender: &ChannelSender, new: &[PathBuf]) {
        let logs = sender.logs();
        let (Some(first), Some(publisher)) = (new.first(), logs.first().and_then(Sender::publisher)) else {
            return;
        };
        if publisher.info().await.is_ok_and(|info| info.next.0 > 0) {
            let more = match new.len() as u64 - 1 {
                0 => String::new(),
                more => format!(" and {}", counted(more, "more file")),
            };
            self.options.status.tell(format_args!(
                "{}{more}: new to {}, sending from the first line",
                first.display(),
                self.channel.target
            ));
            if let [link] = &self.channel.args.files[..]
                && self.channel.args.resume
                && link.is_symlink()
                && link.is_file()
            {
                self.options.status.warn(format_args!(
                    "only the present target of the link {} is sent: to miss none, give the directory of its targets instead",
                    link.display()
                ));
            }
        }
    }

    /// The index and the sender of the first file in which the channel has a place.
    async fn first_known(&self, files: &[EarlierTarget]) -> Result<Option<(usize, ChannelSender)>> {
        for (at, file) in files.iter().enumerate() {
            let sender = self.sender(&file.known_as, 0).await?;
            if !self.ask(&sender).await?.note.is_empty() {
                return Ok(Some((at, sender)));
            }
        }
        Ok(None)
    }

    pub(super) async fn sender(&self, path: &Path, generation: u32) -> Result<ChannelSender> {
        self.channel.open(Some((path, generation))).await
    }

    pub(super) async fn ask(&self, sender: &ChannelSender) -> Result<Known> {
        let producer = sender.producer().await?;
        let note = String::from_utf8_lossy(producer.note.bytes()).into_owned();
        Ok(Known { sequence: producer.next_sequence, note, ..Known::default() })
    }
}
