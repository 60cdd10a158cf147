//! Files and stdin, read once from beginning to end, in the order in which they were given.

use std::cell::Cell;
use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf, absolute};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use netchan_formats::encoding::{Kind, Utf8Reader};
use netchan_formats::{Found, Split, Splitter};
use regex::Regex;

use crate::input::Step;
use crate::input::content::{Content, FileId};
use crate::input::follow::{Measured, RECORD_TIME, is_copy_of};
use crate::terminal::blocking::{Blocking, Impatient};
use crate::terminal::closed_stream::was_closed;
use crate::terminal::formats;
use crate::terminal::status::Status;

/// Bytes of a slow input in which the end of a record is expected.
const CHECKED: usize = 4096;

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
    let mut files = expand(paths, status)?;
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
pub(crate) fn id(path: &Path) -> Option<FileId> {
    let path = if path == Path::new("-") { Path::new("/dev/stdin") } else { path };
    path.metadata().ok().filter(Metadata::is_file).map(|metadata| FileId::of(&metadata))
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
        let mut inside = Vec::new();
        for entry in fs::read_dir(path).with_context(cannot)? {
            let entry = entry.with_context(cannot)?;
            let name = entry.file_name();
            if name.as_encoded_bytes().starts_with(b".") || is_lock_file(name.as_encoded_bytes()) {
                continue;
            }
            if entry.path().is_dir() {
                status.warn(format_args!(
                    "the directory {} is not sent: name it to send the files in it",
                    entry.path().display()
                ));
            } else if is_temporary(name.as_encoded_bytes()) {
                status.warn(format_args!(
                    "{} is not sent before it has its final name: name it to send it as it is",
                    entry.path().display()
                ));
            } else if is_backup(name.as_encoded_bytes()) || original_of(&entry.path()).is_some() {
                status.warn(format_args!(
                    "{} is not sent, since it is a backup or a copy: name it to send it",
                    entry.path().display()
                ));
            } else {
                inside.push(entry.path());
            }
        }
        if inside.is_empty() {
            bail!("the directory {} has no files to send", path.display());
        }
        inside.sort();
        files.append(&mut inside);
    }
    Ok(files)
}

/// Returns whether a file of this name gets another one when it is complete.
pub(crate) fn is_temporary(name: &[u8]) -> bool {
    [".tmp", ".part", ".partial", ".filepart", ".crdownload"]
        .iter()
        .any(|ending| name.ends_with(ending.as_bytes()))
}

/// Returns whether editors and people give such a name to the copy of a file.
pub(crate) fn is_backup(name: &[u8]) -> bool {
    ["~", ".bak", ".orig"].iter().any(|ending| name.ends_with(ending.as_bytes()))
}

/// The file beside `copy` that begins with all its lines, and has [its name](name_of_original).
pub(crate) fn original_of(copy: &Path) -> Option<PathBuf> {
    let original = name_of_original(copy)?;
    if original.exists() {
        return is_copy_of(copy, &original).then_some(original);
    }
    // The first copy stands for an original that is gone.
    let dir = copy.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let others = fs::read_dir(dir).ok()?.flatten().map(|entry| copy.with_file_name(entry.file_name()));
    let first = others.filter(|other| name_of_original(other).as_ref() == Some(&original)).min()?;
    (first != copy && is_copy_of(copy, &first)).then_some(first)
}

/// The path of the original, if browsers, file managers and people give such a name to a copy: `a (1).csv`, `a - Copy.csv`, `Copy of a.csv`, `a-backup.log`.
pub(crate) fn name_of_original(copy: &Path) -> Option<PathBuf> {
    static ADDED: LazyLock<Option<Regex>> = LazyLock::new(|| {
        Regex::new(
            r"(?i)^copy( \(\d+\))? of |( -)? (\((\d+|copy)\)|copy( \(?\d+\)?)?)|[-_.](copy|backup|bak)\b",
        )
        .ok()
    });
    let name = copy.file_name()?.to_str()?;
    let added = ADDED.as_ref()?.find_iter(name).last()?;
    Some(copy.with_file_name([&name[..added.start()], &name[added.end()..]].concat()))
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

/// Returns whether Microsoft Office has made a file of this name beside a document that is open.
pub(crate) fn is_lock_file(name: &[u8]) -> bool {
    name.starts_with(b"~$")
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
        out(Step::File { name: source.name.clone(), lines: 0, table: None, origin: super::Origin::Same })?;
        match source.input {
            Input::Open(file) if reading.split.is_multiline() => {
                read_one(Impatient(file, RECORD_TIME), &source.name, reading, out)?;
            }
            Input::Open(file) => {
                read_one(Blocking(file), &source.name, reading, out)?;
            }
            Input::Regular { path, .. } => {
                let name = || source.name.clone();
                // As one record, a compressed file stays as it is.
                let content = Content::open(&path, reading.split != Split::Whole).with_context(name)?;
                let mut input = Measured::new(content.from(0).with_context(name)?);
                let lines = read_one(&mut input, &source.name, reading, out)?;
                if let Some(file) = input.finish(&path, &content, lines, &reading.split) {
                    out(Step::End(file))?;
                }
            }
        }
    }
    Ok(())
}

/// Returns the number of its records.
fn read_one(
    mut input: impl Read,
    name: &str,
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
    let mut count = 0;
    for (at, found) in
        Splitter::new(input, reading.split.clone(), reading.limit).skipping(reading.skips).enumerate()
    {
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
            Ok(Found::Excess(bytes)) => out(Step::Excess(bytes))?,
            Err(error) if error.can_be_skipped() => {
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
