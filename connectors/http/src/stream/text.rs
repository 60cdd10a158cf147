//! Keeps characters and CRLF whole in events, although records may end anywhere.
//!
//! A browser decodes each event by itself. So a character goes into the event of the record that completes it, and a stream that resumes
//! within a character reads its first bytes again.

use std::future::poll_fn;
use std::sync::Arc;

use netchan::{Error, Offset, Position, Start};

use super::channel::Channel;
use super::query::PEER;
use super::source::Source;

/// The most bytes of an unfinished character.
const UNFINISHED: usize = 3;

/// The end of the text so far.
#[derive(Default)]
pub(super) struct Seam {
    unfinished: Vec<u8>,
    follows_cr: bool,
}

impl Seam {
    /// The seam between the records before `at` and this `text`. They are read only if it may continue them.
    pub(super) async fn find(channel: &Arc<Channel>, at: Position, text: &[u8]) -> Result<Seam, Error> {
        let mut seam = Seam::default();
        if at.offset == Offset::ZERO || !matches!(text, [b'\n' | 0x80..0xc0, ..]) {
            return Ok(seam);
        }
        let start = Start::Offset(Offset(at.offset.0.saturating_sub(UNFINISHED as u64)));
        let mut source = Source::open(channel, at.log, start, None, PEER).await?;
        while source.position.offset < at.offset {
            match poll_fn(|cx| source.poll(cx, 1)).await {
                Ok(Some(batch)) => drop(seam.join(last_bytes(batch.first().payload).to_vec(), false)),
                Ok(None) => break,
                Err(error) if error.kind().is_loss() => seam = Seam::default(),
                Err(error) => return Err(error),
            }
        }
        Ok(seam)
    }

    /// Returns the text for the next event, which may be empty.
    pub(super) fn join(&mut self, mut text: Vec<u8>, is_last: bool) -> Vec<u8> {
        text.splice(..0, self.unfinished.drain(..));
        let Some(&last) = text.last() else { return text };
        // The CR has ended the line already.
        if std::mem::replace(&mut self.follows_cr, last == b'\r') && text.starts_with(b"\n") {
            text.remove(0);
        }
        let invalid = last_bytes(&text).utf8_chunks().last().map_or(&[][..], |chunk| chunk.invalid());
        if !is_last && str::from_utf8(invalid).is_err_and(|error| error.error_len().is_none()) {
            self.unfinished = text.split_off(text.len() - invalid.len());
        }
        text
    }
}

fn last_bytes(text: &[u8]) -> &[u8] {
    &text[text.len().saturating_sub(UNFINISHED)..]
}
