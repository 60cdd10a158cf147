//! Records one after another, to stdout or into one file.
//!
//! One write has at most [`MAX_WRITE`] bytes, or one record that is larger. That bounds what a SIGKILL can duplicate (see
//! [`position`](crate::export::position)).

use std::fs::File;
use std::io;

use netchan_formats::Encoder;
use netchan_proto::{BorrowedRecord, ChannelName, Position};

use super::event::Events;
use super::pipe::{self, Flow};
use crate::error::{Error, Result};
use crate::export::file::OutputFile;

/// Bytes of output in one write.
pub(crate) const MAX_WRITE: usize = 64 << 10;

/// A file or a pipe that takes records, and a buffer in front of it.
#[derive(Debug)]
pub(crate) struct OutputStream {
    file: OutputFile,
    encoder: Encoder,
    buffer: Vec<u8>,
    /// Records are buffered. Their bytes may be none.
    is_buffered: bool,
    /// The last record in the buffer, and that in the file, has no delimiter: one is due if another record follows.
    unterminated: bool,
    written_unterminated: bool,
    awaits_reader: bool,
    flow: Flow,
    has_failed: bool,
}

impl OutputStream {
    /// Writes to `file`; `written_unterminated` if the record before had no delimiter.
    pub(crate) fn new(file: OutputFile, encoder: Encoder, written_unterminated: bool) -> OutputStream {
        let buffer = Vec::with_capacity(MAX_WRITE);
        OutputStream {
            file,
            encoder,
            buffer,
            is_buffered: false,
            unterminated: false,
            written_unterminated,
            awaits_reader: false,
            flow: Flow::default(),
            has_failed: false,
        }
    }

    /// With `awaits_reader`, bytes in a pipe count only when the reader has read them, so that no position passes unread records.
    pub(crate) fn awaiting_reader(self, awaits_reader: bool) -> OutputStream {
        OutputStream { awaits_reader, ..self }
    }

    /// Whether the buffer can take the record. If not, [`write`](Self::write) first.
    pub(crate) fn has_room_for(&self, record: &BorrowedRecord<'_>) -> bool {
        // The length in other forms than the payload alone is not known before: half the buffer is left for it.
        let most = if self.encoder.writes_payload_unchanged() { MAX_WRITE - 16 } else { MAX_WRITE / 2 };
        self.buffer.is_empty() || self.buffer.len() + record.payload.len() <= most
    }

    /// Appends a record of `channel` to the buffer.
    pub(crate) fn push(
        &mut self,
        channel: &ChannelName,
        after: impl FnOnce() -> Position,
        record: &BorrowedRecord<'_>,
    ) {
        if !std::mem::replace(&mut self.is_buffered, true) {
            self.unterminated = false;
        }
        self.encoder.push_terminated_borrowed(
            &mut self.buffer,
            channel,
            after,
            record,
            &mut self.unterminated,
        );
    }

    /// The number of bytes of this run up to the end of the record that was pushed last. `None` if its delimiter is still to come.
    #[inline]
    pub(super) fn end_of_last(&self) -> Option<u64> {
        let late_ending = if self.written_unterminated { self.encoder.ending().len() } else { 0 };
        (!self.unterminated).then_some(self.flow.written + (late_ending + self.buffer.len()) as u64)
    }

    /// Returns true if it writes to a pipe, and waits for its reader.
    pub(super) fn has_awaited_reader(&self) -> bool {
        self.awaits_reader && matches!(self.file.as_pipe(), Ok(Some(_)))
    }

    /// Whether there is anything to [`write`](Self::write).
    pub(crate) fn is_buffered(&self) -> bool {
        self.is_buffered
    }

    /// Looks at the file's end if others have changed it and the buffer is to be written, and returns whether that was so. A deleted file
    /// is created again.
    ///
    /// # Errors
    /// As [`OutputFile::see_changes`].
    pub(crate) fn see_changes(&mut self, events: &Events) -> Result<bool> {
        let has_changed = self.is_buffered && self.file.see_changes(events)?;
        if has_changed {
            self.written_unterminated = self.file.is_cut_off(self.encoder.ending());
        }
        Ok(has_changed)
    }

    /// Writes out the buffer. Blocks while the reader is slow.
    ///
    /// # Errors
    /// [`Error::OutputClosed`], or it cannot be written.
    pub(crate) fn write(&mut self) -> Result<()> {
        if !std::mem::take(&mut self.is_buffered) {
            return Ok(());
        }
        if self.written_unterminated {
            self.buffer.splice(..0, self.encoder.ending().iter().copied());
        }
        let mut rest = &self.buffer[..];
        let written = self.file.write_all(&mut rest);
        self.flow.written += (self.buffer.len() - rest.len()) as u64;
        self.has_failed |= written.is_err();
        written.map_err(write_error)?;
        self.written_unterminated = self.unterminated;
        self.buffer.clear();
        // Give back the memory of a single huge record.
        self.buffer.shrink_to(4 * MAX_WRITE);
        Ok(())
    }

    /// Blocks until the reader of a pipe has read all that was written.
    ///
    /// # Errors
    /// [`Error::OutputClosed`] if it has ended before that.
    pub(crate) fn wait_until_read(&mut self) -> Result<()> {
        if let Some(pipe) = self.awaited_pipe().map_err(write_error)? {
            pipe::wait_until_read(pipe).map_err(write_error)?;
        }
        self.flow.read = self.flow.written;
        Ok(())
    }

    /// Looks how far the reader is, without waiting for it.
    pub(super) fn flow(&self) -> Flow {
        let unread = self.awaited_pipe().and_then(|pipe| pipe.map_or(Ok(0), pipe::unread));
        let read = unread.map_or(0, |unread| self.flow.written.saturating_sub(unread));
        Flow { read: read.max(self.flow.read), ..self.flow }
    }

    fn awaited_pipe(&self) -> io::Result<Option<&File>> {
        if !self.awaits_reader || self.flow.read >= self.flow.written {
            return Ok(None);
        }
        match self.file.as_pipe()? {
            // The write has taken the error by which a socket shows that bytes were left unread.
            Some(pipe) if self.has_failed && pipe::is_socket(pipe) => Err(io::ErrorKind::BrokenPipe.into()),
            pipe => Ok(pipe),
        }
    }

    /// The file that takes the records.
    pub(crate) fn file(&mut self) -> &mut OutputFile {
        &mut self.file
    }

    /// Continues in a new file, if the old one was renamed. To be called when everything is written.
    ///
    /// # Errors
    /// As [`OutputFile::reopen`].
    pub(crate) fn reopen(&mut self) -> Result<()> {
        self.file.reopen()?;
        self.written_unterminated &= !self.file.is_empty();
        Ok(())
    }

    /// Whether the last record that was written had no delimiter.
    pub(crate) fn is_unterminated(&self) -> bool {
        self.written_unterminated
    }
}

fn write_error(error: io::Error) -> Error {
    match error.kind() {
        io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset => Error::OutputClosed,
        _ => Error::Io { what: "the output cannot be written".into(), source: error },
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Seek};

    use netchan_formats::fixture::received;
    use netchan_formats::headers::UNTERMINATED;
    use netchan_formats::{Escape, Style};
    use netchan_proto::NewRecord;

    use super::*;
    use crate::source::BEFORE_FIRST;

    fn stream(delimiter: &[u8], unterminated: bool) -> (OutputStream, File) {
        let encoder = Encoder::new(Style::Payload, delimiter.to_vec(), Escape::Off);
        let file = tempfile::tempfile().unwrap();
        let output = OutputFile::stdout(file.try_clone().unwrap().into());
        (OutputStream::new(output, encoder, unterminated), file)
    }

    fn channel() -> ChannelName {
        ChannelName::new("x").unwrap()
    }

    fn written(delimiter: &[u8], unterminated: bool, sent: &[NewRecord]) -> Vec<u8> {
        let (mut output, mut file) = stream(delimiter, unterminated);
        for record in received(sent) {
            output.push(&channel(), || BEFORE_FIRST, &BorrowedRecord::from(&record));
        }
        output.write().unwrap();
        let mut bytes = Vec::new();
        file.rewind().unwrap();
        file.read_to_end(&mut bytes).unwrap();
        bytes
    }

    #[test]
    fn each_record_is_followed_by_the_delimiter() {
        let sent = [NewRecord::new("a"), NewRecord::new(""), NewRecord::new(&b"\n\xff"[..]).key("k")];
        assert_eq!(written(b"\n", false, &sent), b"a\n\n\n\xff\n");
        assert_eq!(written(b"\0", false, &sent), b"a\0\0\n\xff\0");
    }

    #[test]
    fn an_unterminated_record_gets_its_delimiter_only_when_another_follows() {
        let open = |text: &'static str| NewRecord::new(text).header(UNTERMINATED, "");
        assert_eq!(written(b"\n", false, &[NewRecord::new("a"), open("b")]), b"a\nb");
        assert_eq!(written(b"\n", false, &[open("b"), NewRecord::new("c")]), b"b\nc\n");
        assert_eq!(written(b"\n", true, &[NewRecord::new("c")]), b"\nc\n", "over a restart too");
    }

    #[test]
    fn no_write_exceeds_the_limit_but_for_one_larger_record() {
        let sizes = [10, 60_000, 5_000, 65_000, 600, 200_000, 1, 65_520, 1];
        let sent: Vec<_> = sizes.iter().map(|&size| NewRecord::new(vec![b'x'; size])).collect();
        let (mut output, _file) = stream(b"\n", false);
        for record in received(&sent) {
            if !output.has_room_for(&BorrowedRecord::from(&record)) {
                output.write().unwrap();
            }
            output.push(&channel(), || BEFORE_FIRST, &BorrowedRecord::from(&record));
            let most = MAX_WRITE.max(record.payload.len() + 1);
            assert!(output.buffer.len() <= most, "{}", output.buffer.len());
        }
    }
}
