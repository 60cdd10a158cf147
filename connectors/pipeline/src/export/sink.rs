//! Opens an output so that it ends where the saved position says.

use std::path::Path;

use netchan_formats::Encoder;

use super::channel_files::ChannelFiles;
use super::event::{Event, Events};
use super::file::{OutputFile, is_cut_off};
use super::length::saved_length;
use super::options::Output;
use super::position::{Saved, Scope};
use super::record_files::RecordFiles;
use super::stream::OutputStream;
use crate::error::{Error, Result};

/// An open [`Output`].
#[derive(Debug)]
pub(super) enum Sink {
    Stream(OutputStream),
    ChannelFiles(ChannelFiles),
    RecordFiles(RecordFiles),
    None,
}

/// The state of the position file at the start of a run.
pub(super) struct Opening<'a> {
    pub(super) scope: &'a Scope,
    pub(super) saves: bool,
    /// The next run continues after what is written, by a position file or a cursor.
    pub(super) keeps_place: bool,
    /// Only what is about this kind of output is left of it.
    pub(super) saved: Option<&'a mut Saved>,
    /// The run begins with stored records, which it repeats if its position file was lost.
    pub(super) may_repeat: bool,
    pub(super) events: &'a Events,
}

impl Opening<'_> {
    pub(super) fn open(mut self, output: Output, encoder: Encoder) -> Result<Sink> {
        if !matches!(output, Output::ChannelFiles(_)) {
            self.saved.iter_mut().for_each(|saved| saved.files.clear());
        }
        let keeps_place = self.keeps_place;
        Ok(match output {
            Output::Stream(descriptor) => {
                let unterminated = self.saved.is_some_and(|saved| saved.unterminated);
                let stream = OutputStream::new(OutputFile::stdout(descriptor), encoder, unterminated);
                Sink::Stream(stream.awaiting_reader(keeps_place))
            }
            Output::File(path) => Sink::Stream(self.file(&path, encoder)?.awaiting_reader(keeps_place)),
            Output::ChannelFiles(dir) => Sink::ChannelFiles(self.channel_files(&dir, encoder)?),
            Output::RecordFiles(_) if !matches!(self.scope, Scope::Channel(_)) => {
                return Err(Error::Unusable(
                    "a file for each record works for one channel, not for a pattern".into(),
                ));
            }
            Output::RecordFiles(dir) => Sink::RecordFiles(RecordFiles::open(&dir, encoder)?),
            Output::None => Sink::None,
        })
    }

    fn file(self, path: &Path, encoder: Encoder) -> Result<OutputStream> {
        let (saved, is_missing) = (self.saved.as_deref(), !path.exists());
        let mut file = OutputFile::open(path)?;
        if self.saves {
            file.lock()?;
        } else if file.is_in_use() {
            self.events.report(Event::Shared(path.to_owned()));
        }
        let was_written =
            saved.is_some_and(|saved| saved.is_closed && saved.length.is_some_and(|length| length.bytes > 0));
        if was_written && is_missing {
            self.events.report(Event::Missing(path.to_owned()));
        }
        if self.may_repeat && !file.is_empty() {
            self.events.report(Event::NotEmpty(path.to_owned()));
        }
        let unterminated = match saved {
            Some(saved) if file.truncate(saved.length, saved.is_closed, self.events)? => saved.unterminated,
            _ => is_cut_off(path, encoder.ending()),
        };
        Ok(OutputStream::new(file, encoder, unterminated))
    }

    fn channel_files(self, dir: &Path, encoder: Encoder) -> Result<ChannelFiles> {
        let mut files = ChannelFiles::open(dir, encoder)?;
        if let Some(saved) = self.saved {
            if let Scope::Channel(_) = self.scope {
                saved_length(dir, saved.length)?;
            }
            (saved.unterminated, saved.length) = (false, None);
            files.continue_at(saved, self.events)?;
        } else if self.saves {
            files.continue_at(&Saved::default(), self.events)?;
        }
        if self.may_repeat {
            files.expect_empty(self.events);
        }
        Ok(files)
    }
}
