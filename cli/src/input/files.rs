//! Files and stdin, read once from beginning to end, in the order in which they were given.

use std::cell::Cell;
use std::fs::{File, Metadata};
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf, absolute};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use netchan_formats::encoding::{Kind, Utf8Reader};
use netchan_formats::{Found, Split, Splitter};
use netchan_tail::{EventKind, Reason, once};

use crate::input::Step;
use crate::terminal::blocking::{Blocking, Impatient};
use crate::terminal::closed_stream::was_closed;
use crate::terminal::formats;
use crate::terminal::status::Status;

/// Bytes of a slow input in which the end of a record is expected.
const CHECKED: usize = 4096;

/// The time for which the last record of a pipe waits for more lines, if it may have several.
const RECORD_TIME: Duration = Duration::from_secs(1);

/// stdout, for [`inputs`].
pub(crate) fn stdout() -> (PathBuf, &'static str) {
    ("/dev/stdout".into(), "the output")
}

/// One input.
#[derive(Debug)]
pub(crate) struct Source {
    /// For messages.
    name: String,
    input: Input,
}

#[derive(Debug)]
enum Input {
    /// stdin, or a file that can be opened only once, such as a pipe.
    Open(File),
    /// A regular file. It is opened when its turn comes: there may be more files than descriptors.
    Regular { path: PathBuf, len: u64 },
}

impl Source {
    /// The path of a regular file.
    pub(crate) fn path(&self) -> Option<&Path> {
        match &self.input {
            Input::Open(_) => None,
            Input::Regular { path, .. } => Some(path),
        }
    }

    /// The bytes of a regular file.
    pub(crate) fn len(&self) -> Option<u64> {
        match &self.input {
            Input::Open(_) => None,
            Input::Regular { len, .. } => Some(*len),
        }
    }
}

/// The files that the command line names, and those in its directories, without the files that the command itself writes: they would be
/// read as long as they grow. `written` has these, and what they take.
///
/// # Errors
/// A directory cannot be read, or no input is left.
pub(crate) fn inputs(paths: &[PathBuf], written: &[(PathBuf, &str)], status: Status) -> Result<Vec<PathBuf>> {
    without(expand(paths, status)?, written, status)
}

/// The same, but directories stay as they are.
///
/// # Errors
/// No input is left.
pub(crate) fn without(
    mut files: Vec<PathBuf>,
    written: &[(PathBuf, &str)],
    status: Status,
) -> Result<Vec<PathBuf>> {
    // One that does not exist yet is known by its path.
    let known_as = |path: &Path| id(path).ok_or_else(|| absolute(path).ok().filter(|_| !path.exists()));
    let written: Vec<_> = written
        .iter()
        .map(|(path, what)| (known_as(path), what))
        .filter(|(known, _)| *known != Err(None))
        .collect();
    let taken_by = |file: &Path| {
        let file = (!written.is_empty()).then(|| known_as(file))?;
        written.iter().find(|(known, _)| *known == file).map(|(_, what)| what)
    };
    let stdin = [PathBuf::from("-")];
    let given = if files.is_empty() { &stdin[..] } else { &files };
    let taken: Vec<_> = given.iter().filter_map(|file| Some((file.clone(), taken_by(file)?))).collect();
    if let Some((file, what)) = taken.first().filter(|_| taken.len() == given.len()) {
        bail!("{} takes {what}, and cannot be the input too: use another file for {what}", file.display());
    }
    for (file, what) in &taken {
        status.warn(format_args!("{} is not sent, because it takes {what}", file.display()));
    }
    files.retain(|file| taken.iter().all(|(taken, _)| taken != file));
    Ok(files)
}

/// The id of a regular file.
fn id(path: &Path) -> Option<(u64, u64)> {
    let path = if path == Path::new("-") { Path::new("/dev/stdin") } else { path };
    path.metadata().ok().filter(Metadata::is_file).map(|metadata| (metadata.dev(), metadata.ino()))
}

/// Opens [`inputs`]: stdin for none and for `-`.
///
/// # Errors
/// One of them cannot be read. Nothing was read then.
pub(crate) fn sources(paths: &[PathBuf]) -> Result<Vec<Source>> {
    if paths.is_empty() {
        return Ok(vec![Source { name: "stdin".into(), input: Input::Open(stdin()?) }]);
    }
    let mut sources = Vec::new();
    for path in paths.iter().cloned() {
        if path == Path::new("-") {
            sources.push(Source { name: "stdin".into(), input: Input::Open(stdin()?) });
            continue;
        }
        let name = path.display().to_string();
        let cannot = || cannot_read(&path);
        let file = File::open(&path).with_context(cannot)?;
        let metadata = file.metadata().with_context(cannot)?;
        let input =
            if metadata.is_file() { Input::Regular { path, len: metadata.len() } } else { Input::Open(file) };
        sources.push(Source { name, input });
    }
    Ok(sources)
}

/// Replaces each directory by its files, by name, as `DIR/*` does in a shell.
///
/// # Errors
/// A directory cannot be read, or has no files.
fn expand(paths: &[PathBuf], status: Status) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for path in paths {
        if !path.is_dir() {
            files.push(path.clone());
            continue;
        }
        let cannot = || format!("the directory {} cannot be read", path.display());
        let (mut inside, skipped) = once::files_in(path).with_context(cannot)?;
        for event in skipped {
            if let EventKind::LeftOut(reason) = &event.kind {
                warn_of_skipped(&event.path, reason, status);
            }
        }
        if inside.is_empty() {
            bail!("the directory {} has no files to send", path.display());
        }
        files.append(&mut inside);
    }
    Ok(files)
}

/// Says why an entry of a directory is not sent.
pub(crate) fn warn_of_skipped(path: &Path, reason: &Reason, status: Status) {
    let file = path.display();
    status.warn(match reason {
        Reason::Directory => format!("the directory {file} is not sent: name it to send the files in it"),
        Reason::Copy(original) => format!(
            "{file} is not sent, since it is a backup or a copy of {}: give it alone to send it",
            original.display()
        ),
        _ => format!("{file} is not sent before it has its final name: name it to send it as it is"),
    });
}

/// Says that a file cannot be read, and what may have been meant.
pub(crate) fn cannot_read(path: &Path) -> String {
    let advice = match path.exists() {
        false if path.as_os_str().as_encoded_bytes().contains(&b'*') => {
            " (if the pattern is in quotes, remove them: only --follow takes it so. Otherwise no file matches)"
        }
        false
            if !path
                .extension()
                .is_some_and(|it| it.as_encoded_bytes().first().is_some_and(u8::is_ascii_alphabetic)) =>
        {
            " (an argument is a file: pipe a text, as with echo)"
        }
        _ => "",
    };
    format!("{} cannot be read{advice}", path.display())
}

/// stdin as a file, without the standard library's lock and buffer.
fn stdin() -> Result<File> {
    if was_closed(io::stdin()) {
        bail!("stdin is closed, so that there is nothing to send: name a FILE, or redirect stdin");
    }
    Ok(File::from(io::stdin().as_fd().try_clone_to_owned().context("stdin cannot be read")?))
}

/// How inputs are read.
#[derive(Clone, Debug)]
pub(crate) struct Reading {
    pub(crate) split: Split,
    /// Bytes of the longest record.
    pub(crate) limit: usize,
    /// Text in UTF-16 is converted. Otherwise it stays as it is.
    pub(crate) needs_utf8: bool,
    /// Records that are too long do not end the input.
    pub(crate) skips: bool,
    pub(crate) status: Status,
}

/// Reads all sources, and hands over what they have, until `out` takes no more.
///
/// # Errors
/// A source cannot be read to its end, or has a record that is too long and is not to be skipped.
pub(crate) fn read(
    sources: Vec<Source>,
    reading: &Reading,
    out: &mut dyn FnMut(Step) -> Result<()>,
) -> Result<()> {
    for source in sources {
        out(Step::File(source.name.clone()))?;
        match source.input {
            Input::Open(file) if reading.split.is_multiline() => {
                read_one(Impatient(file, RECORD_TIME), &source.name, true, reading, out)?;
            }
            Input::Open(file) => {
                read_one(Blocking(file), &source.name, reading.split != Split::Whole, reading, out)?;
            }
            Input::Regular { path, .. } => {
                let name = || source.name.clone();
                // As one record, a compressed file stays as it is.
                let mut input =
                    once::Reader::open(&path, reading.split != Split::Whole).with_context(name)?;
                let lines = read_one(&mut input, &source.name, false, reading, out)?;
                if let Some(file) = input.finish(&path, lines) {
                    out(Step::End(file))?;
                }
            }
        }
    }
    Ok(())
}

/// Returns the number of its records. `may_be_endless`: a record may never end, as in the pipe from a program that keeps running.
fn read_one(
    mut input: impl Read,
    name: &str,
    may_be_endless: bool,
    reading: &Reading,
    out: &mut dyn FnMut(Step) -> Result<()>,
) -> Result<u64> {
    let has_warned = Cell::new(false);
    let input = Checked {
        input: &mut input,
        name,
        reading,
        start: Vec::new(),
        first_read: None,
        has_warned: &has_warned,
    };
    let input: Box<dyn Read> =
        if reading.needs_utf8 { Box::new(Utf8Reader::new(input)) } else { Box::new(input) };
    let mut splitter = Splitter::new(input, reading.split.clone(), reading.limit).skipping(reading.skips);
    if may_be_endless && !reading.skips {
        splitter = splitter.without_measuring();
    }
    let mut count = 0;
    // The parts of the current record, if it is too long.
    let mut parts = 0;
    for (at, found) in splitter.enumerate() {
        match found {
            Ok(Found::Records(chunk)) => {
                if at == 0
                    && !has_warned.get()
                    && let Some(warning) = reading.split.unmatched(chunk.bytes())
                {
                    reading.status.warn(formats::warning(name, warning));
                }
                count += chunk.count();
                out(Step::Chunk(chunk))?;
            }
            Ok(Found::Excess(bytes)) => {
                parts += 1;
                // A record that ends within the first part is reported with its size at once.
                if parts == 2 && may_be_endless && reading.skips {
                    let (word, limit) = (reading.split.word(), reading.limit);
                    reading.status.warn(format_args!(
                        "{name}: a {word} has more than {limit} bytes, so all input is skipped until it ends. If records end \
                         otherwise, see --null and --delimiter"
                    ));
                }
                out(Step::Excess(bytes))?;
            }
            Err(error) if error.can_be_skipped() => {
                parts = 0;
                let why = anyhow!("{error}");
                out(Step::TooLong(error))?;
                // A caller that ignores the step gets an error.
                if !reading.skips {
                    return Err(why.context(name.to_owned()));
                }
            }
            Err(error) => return Err(anyhow::Error::from(error).context(name.to_owned())),
        }
    }
    Ok(count)
}

/// A first line that still grows after this time may be several records.
const SLOW_LINE: Duration = Duration::from_secs(2);

/// Warns if the input cannot be meant to be sent as lines.
struct Checked<'a> {
    input: &'a mut dyn Read,
    name: &'a str,
    reading: &'a Reading,
    /// The first bytes, at most [`CHECKED`].
    start: Vec<u8>,
    first_read: Option<Instant>,
    /// A warning was given that they have no end of a record.
    has_warned: &'a Cell<bool>,
}

impl Read for Checked<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.input.read(into)?;
        if self.start.is_empty() {
            let is_text = self.reading.split.is_text();
            match Kind::of(&into[..read]).filter(|_| is_text) {
                // It is converted.
                Some(Kind::Utf16 { .. }) if self.reading.needs_utf8 => {}
                Some(kind) => {
                    let Checked { name, reading, .. } = self;
                    reading.status.warn(format_args!(
                        "the lines of {name} are sent as they are, but it {}",
                        kind.advice()
                    ));
                }
                None => {}
            }
        }
        // A device whose lines end otherwise never gives a first record.
        if self.start.len() < CHECKED && !self.has_warned.get() {
            self.start.extend(&into[..read.min(CHECKED)]);
            let is_all = read < into.len().min(CHECKED) && !self.reading.split.is_multiline();
            if let Some(warning) = self.reading.split.unmatched(&self.start).filter(|_| is_all) {
                self.has_warned.set(true);
                self.reading.status.warn(formats::warning(self.name, warning));
            } else if read > 0
                && self.reading.split.is_text()
                && !self.start.contains(&b'\n')
                && self.first_read.get_or_insert_with(Instant::now).elapsed() >= SLOW_LINE
            {
                self.has_warned.set(true);
                self.reading.status.tell(format_args!(
                    "{} has had no newline yet, so nothing is sent: its writer must end each record with one, or see --delimiter",
                    self.name
                ));
            }
        }
        Ok(read)
    }
}
