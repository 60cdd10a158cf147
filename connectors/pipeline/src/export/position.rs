//! The position file: where the next run continues, after any end, SIGKILL included.
//!
//! The output is written first, the position second. A process killed in between writes the output of its last write again,
//! and skips no record. With output files it also holds the length that the output had at that position. The next run
//! truncates the output to it, unless the last one ended its output as it should, so nothing is duplicated either. The output is synced before each such position is saved, so
//! that this holds after a power failure too. Other positions are not synced: after a power failure the file may be an older one.
//!
//! A small file is replaced at each save. A large one gets a line with the [changes](super::changes), until those are as long as the rest.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use netchan::{ChannelPositions, Holder, Pattern, Target, parse_pattern};
use netchan_proto::{ChannelName, Epoch, Offset, Position, Timestamp};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::error::{Context, Error, Result};
use crate::export::changes;
use crate::export::file::lock;
use crate::export::length::{Length, Origin};
use crate::selection::Selection;
use crate::source::BEFORE_FIRST;

/// A file of at most this many bytes is always written whole, which costs one page as an append does.
const SMALL: u64 = 4096;

/// What a position file belongs to. One file is not used for two.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Channel(ChannelName),
    /// All channels that match this pattern.
    Pattern(String),
    /// All logs of the cluster with this name, or that match this pattern.
    All(String),
}

impl Scope {
    pub(crate) fn of(Selection { target, is_of_all, .. }: &Selection) -> Result<Scope> {
        Ok(match Pattern::is_meant(target) {
            _ if *is_of_all => Scope::All(parse_pattern(target)?.1.as_str().to_owned()),
            true => Scope::Pattern(parse_pattern(target)?.1.as_str().to_owned()),
            false => Scope::Channel(target.parse::<Target>()?.name),
        })
    }
}

/// The content of a position file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Saved {
    /// Where to continue in each channel.
    pub(crate) positions: ChannelPositions,
    /// Whether the last record was written to stdout, or to the output file, without a delimiter.
    pub(crate) unterminated: bool,
    /// With one output file: the length of the file at these positions.
    pub(crate) length: Option<Length>,
    /// With a directory: the same of each channel's file.
    pub(crate) files: BTreeMap<ChannelName, FileEnd>,
    /// Nothing was written to the output files after these positions: what is behind these lengths is from others, and stays.
    pub(crate) is_closed: bool,
}

/// How a channel's own output file ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileEnd {
    pub(crate) length: Length,
    /// Whether the last record was written without a delimiter.
    pub(crate) unterminated: bool,
}

/// A position file.
#[derive(Debug)]
pub(crate) struct PositionFile {
    path: PathBuf,
    /// The next content is written here, then renamed to `path`.
    next: PathBuf,
    /// Locked by the run that uses `path`, which itself is replaced again and again.
    lock: PathBuf,
    scope: Scope,
    /// A hash of this run's filter.
    filter: Option<String>,
    /// Set after a save of this run that has succeeded.
    written: Option<Written>,
    /// The file has lines with changes.
    has_changes: bool,
}

#[derive(Debug)]
struct Written {
    saved: Saved,
    /// The length of the first line, and that of the file.
    whole: u64,
    len: u64,
}

impl PositionFile {
    /// The file at `path`, which need not exist.
    pub(crate) fn new(path: &Path, scope: Scope) -> PositionFile {
        let beside = |ending| {
            let mut name = path.as_os_str().to_owned();
            name.push(ending);
            PathBuf::from(name)
        };
        PositionFile {
            path: path.to_owned(),
            next: beside(".next"),
            lock: beside(".lock"),
            scope,
            filter: None,
            written: None,
            has_changes: false,
        }
    }

    /// Notes this run's filter. Returns true if the last run had another one.
    pub(crate) fn begin(&mut self, filter: Option<&str>) -> bool {
        let (saved, has_changes) = changes::apply(&fs::read(&self.path).unwrap_or_default());
        self.has_changes = has_changes;
        self.filter =
            filter.map(|text| Sha256::digest(text)[..8].iter().map(|byte| format!("{byte:02x}")).collect());
        saved["filter"].as_str().is_some_and(|before| Some(before) != self.filter.as_deref())
    }

    /// Keeps other runs from using the position until the file is dropped: both would write the same records, and cut off the output of
    /// each other.
    ///
    /// # Errors
    /// Another run uses it, or no file can be created beside it.
    pub(crate) fn lock(&self) -> Result<File> {
        let path = self.path.display();
        // Another user may have created it. To read it is enough to lock it.
        let file = match File::open(&self.lock) {
            Err(error) if error.kind() == ErrorKind::NotFound => File::create(&self.lock),
            opened => opened,
        };
        let file = file.with_context(|| {
            format!("the position cannot be saved in {path}: {} cannot be opened", self.lock.display())
        })?;
        if lock(&file) { Ok(file) } else { Err(Error::InUse(self.path.clone())) }
    }

    /// The saved positions; `None` if there are none yet.
    ///
    /// # Errors
    /// It cannot be read, is no position file, or belongs to another channel or pattern.
    pub(crate) fn load(&self) -> Result<Option<Saved>> {
        let path = self.path.display();
        match fs::read(&self.path) {
            Ok(text) => self.parse(&text),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error).with_context(|| format!("the position file {path} cannot be read")),
        }
    }

    fn parse(&self, text: &[u8]) -> Result<Option<Saved>> {
        let path = self.path.display();
        let (value, _) = changes::apply(text);
        if began(&value).is_some() {
            return Ok(None);
        }
        let is_closed = value["closed"] == true;
        let unmatched =
            value["pattern"].as_str().filter(|_| value["channels"].as_array().is_some_and(Vec::is_empty));
        let unused = |name: &str| {
            format!(
                "{path} is for {name}, which did not exist: delete the file if that name was a mistake, or use another file"
            )
        };
        let saved = match &self.scope {
            Scope::All(target) => self.of_all(&value, target)?,
            _ if value["all"].is_string() => return Err(Error::PositionOfAll(self.path.clone())),
            Scope::Channel(channel) => match Entry::from_json(&value) {
                Some(entry) if entry.channel != *channel && entry.position == BEFORE_FIRST => {
                    return Err(Error::Unusable(unused(entry.channel.as_str())));
                }
                None if unmatched.is_some() => {
                    return Err(Error::Unusable(unused(unmatched.unwrap_or_default())));
                }
                Some(entry) if entry.channel != *channel => {
                    return Err(Error::OtherTarget(format!(
                        "{path} holds a position in the channel {}, not in {channel}",
                        entry.channel
                    )));
                }
                None if value["pattern"].is_string() => {
                    return Err(Error::OtherTarget(format!(
                        "{path} holds positions for the pattern {}, not for the channel {channel}",
                        value["pattern"].as_str().unwrap_or_default()
                    )));
                }
                entry => entry.map(Entry::into_saved),
            },
            Scope::Pattern(pattern) => match value["pattern"].as_str() {
                Some(other) if other != pattern && unmatched.is_some() => {
                    return Err(Error::Unusable(unused(other)));
                }
                Some(other) if other != pattern => {
                    return Err(Error::OtherTarget(format!(
                        "{path} holds positions for the pattern {other}, not for {pattern}"
                    )));
                }
                _ => match (
                    pattern_from_json(&value).or_else(|| before_partitions(&value, pattern)),
                    Entry::from_json(&value),
                ) {
                    (None, Some(Entry { channel, position: BEFORE_FIRST, .. })) => {
                        return Err(Error::Unusable(unused(channel.as_str())));
                    }
                    (None, Some(Entry { channel, .. })) => {
                        return Err(Error::OtherTarget(format!(
                            "{path} holds a position in the channel {channel}, not for the pattern {pattern}"
                        )));
                    }
                    (saved, _) => saved,
                },
            },
        };
        saved
            .and_then(|saved| with_places(saved, &value))
            .map(|saved| Some(Saved { is_closed, ..saved }))
            .ok_or_else(|| Error::NoPositionFile(self.path.clone()))
    }

    /// The positions for all holders of `target`. A file for the same target on one node has some of them.
    fn of_all(&self, value: &Value, target: &str) -> Result<Option<Saved>> {
        let Some(other) = ["all", "pattern", "channel"].into_iter().find_map(|key| value[key].as_str())
        else {
            return Ok(None);
        };
        if other != target && other.strip_suffix("@*") != Some(target) {
            return Err(Error::OtherTarget(format!(
                "{} holds positions for {other}, not for {target}",
                self.path.display()
            )));
        }
        let mut saved = pattern_from_json(value).or_else(|| Entry::from_json(value).map(Entry::into_saved));
        saved.iter_mut().for_each(|saved| saved.positions.retain(|_, _, position| *position != BEFORE_FIRST));
        Ok(saved)
    }

    /// Its path, if there is no such file.
    pub(crate) fn path_if_missing(&self) -> Option<&Path> {
        (!self.path.exists()).then_some(&self.path)
    }

    /// Replaces the content. A reader finds the old or the new one, never a part. Returns whether there was anything to save:
    /// there is not while the position in the channel is unknown. With `synced` the file has one of the two after a power failure
    /// as well.
    ///
    /// # Errors
    /// It cannot be written.
    pub(crate) fn save(&mut self, saved: &Saved, synced: bool) -> Result<bool> {
        let last = self.written.take().filter(|last| last.whole > SMALL);
        // After a failed append the file is replaced, which also mends a line that was cut off.
        self.written = last.and_then(|last| self.append(last, saved, synced));
        self.has_changes = true;
        if self.written.is_none() {
            let Some(value) = self.content(saved, None) else { return Ok(false) };
            let len = self.replace(&value, synced)?;
            (self.written, self.has_changes) =
                (Some(Written { saved: saved.clone(), whole: len, len }), false);
        }
        Ok(true)
    }

    /// Makes the file one line again, as earlier releases and other programs expect it. `saved` is what it holds.
    ///
    /// # Errors
    /// It cannot be written.
    pub(crate) fn compact(&mut self, saved: &Saved) -> Result<()> {
        if self.has_changes {
            self.written = None;
            self.save(saved, true)?;
        }
        Ok(())
    }

    /// `None` if that has failed, if replacing the file costs little more, or if it is no longer the one that this run has written.
    fn append(&self, last: Written, saved: &Saved, synced: bool) -> Option<Written> {
        let line = format!("{}\n", self.content(saved, Some(&last.saved))?);
        if 2 * line.len() as u64 > last.whole || last.len + line.len() as u64 > 2 * last.whole {
            return None;
        }
        let mut file = File::options().append(true).open(&self.path).ok()?;
        file.metadata().ok().filter(|metadata| metadata.len() == last.len)?;
        file.write_all(line.as_bytes()).and_then(|()| if synced { file.sync_data() } else { Ok(()) }).ok()?;
        Some(Written { saved: saved.clone(), len: last.len + line.len() as u64, ..last })
    }

    /// The first line, or the one with the changes since `earlier`.
    fn content(&self, saved: &Saved, earlier: Option<&Saved>) -> Option<Value> {
        let mut value = self.to_json(saved, earlier)?;
        for (node, place) in saved.positions.places() {
            value["deletions"][node.to_string()] = place.into();
        }
        if saved.is_closed {
            value["closed"] = true.into();
        }
        if let Some(filter) = &self.filter {
            value["filter"] = filter.as_str().into();
        }
        Some(value)
    }

    /// Saves when a first run began, until its node names the position of that time.
    ///
    /// # Errors
    /// It cannot be written.
    pub(crate) fn save_began(&self, time: Timestamp) -> Result<()> {
        self.replace(&json!({ "began": time.0 }), true).map(drop)
    }

    /// Returns the new length.
    fn replace(&self, value: &Value, synced: bool) -> Result<u64> {
        let line = format!("{value}\n");
        let save = || {
            let mut file = File::create(&self.next)?;
            file.write_all(line.as_bytes())?;
            if synced {
                file.sync_data()?;
            }
            drop(file);
            fs::rename(&self.next, &self.path).map(|()| line.len() as u64)
        };
        let path = self.path.display();
        match save() {
            Err(error) if error.kind() == ErrorKind::ResourceBusy => Err(Error::Unusable(format!(
                "the position cannot be saved in {path}, since a file that is mounted cannot be replaced: mount its directory instead"
            ))),
            saved => saved.with_context(|| format!("the position cannot be saved in {path}")),
        }
    }

    /// `None`: the position in the channel is unknown.
    fn to_json(&self, saved: &Saved, earlier: Option<&Saved>) -> Option<Value> {
        let Saved { positions, unterminated, length, files, .. } = saved;
        let channel = match &self.scope {
            Scope::Channel(channel) => channel,
            Scope::Pattern(pattern) | Scope::All(pattern) => {
                let entry = |(holder, channel, position): (Option<&Holder>, &ChannelName, &Position)| {
                    let end = files.get(channel);
                    let entry = Entry {
                        channel: channel.clone(),
                        holder: holder.cloned(),
                        position: *position,
                        unterminated: end.is_some_and(|end| end.unterminated),
                        length: end.map(|end| end.length),
                    };
                    entry.to_json()
                };
                // A release without `all` refuses such a file.
                let key = if matches!(self.scope, Scope::All(_)) { "all" } else { "pattern" };
                let mut value = json!({ key: pattern });
                match earlier {
                    None => value["channels"] = positions.entries().map(entry).collect(),
                    Some(earlier) => {
                        // Another length of a channel's own file changes its entry too.
                        let mut same = earlier.positions.clone();
                        if *files != earlier.files {
                            same.retain(|_, channel, _| files.get(channel) == earlier.files.get(channel));
                        }
                        value["changed"] = positions.changed_since(&same).map(entry).collect();
                        value["removed"] = positions.removed_since(&earlier.positions).map(entry).collect();
                    }
                }
                push_end(&mut value, *unterminated, *length);
                return Some(value);
            }
        };
        let end = files.get(channel);
        let entry = Entry {
            channel: channel.clone(),
            holder: None,
            position: positions.get(channel)?,
            unterminated: end.map_or(*unterminated, |end| end.unterminated),
            length: end.map_or(*length, |end| Some(end.length)),
        };
        Some(entry.to_json())
    }
}

/// When the first run began that used the position file at `path`, if none has reached the node.
#[doc(hidden)]
pub fn first_run_began(path: &Path) -> Option<Timestamp> {
    began(&changes::apply(&fs::read(path).ok()?).0)
}

/// Returns the positions in the channel's partitions, if an earlier run has found that it has some.
#[doc(hidden)]
pub fn positions_in_partitions(path: &Path, channel: &ChannelName) -> Option<ChannelPositions> {
    let saved = PositionFile::new(path, Scope::Pattern(format!("{channel}@*"))).load().ok()??;
    Some(saved.positions).filter(|positions| !positions.is_empty())
}

/// For the fuzz target: the positions in a file with this content, and the content that saving them would write.
#[doc(hidden)]
pub fn resave_position(selection: &Selection, content: &[u8]) -> Option<(ChannelPositions, Value)> {
    let file = PositionFile::new(Path::new(""), Scope::of(selection).ok()?);
    let saved = file.parse(content).ok()??;
    file.content(&saved, None).map(|content| (saved.positions, content))
}

fn began(saved: &Value) -> Option<Timestamp> {
    saved["began"].as_i64().map(Timestamp)
}

/// The position in one channel, as it stands in the file.
struct Entry {
    channel: ChannelName,
    holder: Option<Holder>,
    position: Position,
    unterminated: bool,
    length: Option<Length>,
}

impl Entry {
    fn to_json(&self) -> Value {
        let mut value = json!({
            "channel": self.channel.as_str(),
            "log": self.position.log.to_string(),
            "epoch": self.position.epoch.0,
            "offset": self.position.offset.0,
        });
        if let Some(holder) = &self.holder {
            value["node"] = holder.node().to_string().into();
            value["node_name"] = holder.name().into();
        }
        push_end(&mut value, self.unterminated, self.length);
        value
    }

    fn from_json(value: &Value) -> Option<Entry> {
        let (unterminated, length) = end_from_json(value)?;
        let node = value["node"].as_str().map(str::parse).transpose().ok()?;
        Some(Entry {
            holder: node.map(|node| Holder::new(node, value["node_name"].as_str().unwrap_or_default())),
            channel: ChannelName::new(value["channel"].as_str()?).ok()?,
            position: Position {
                log: value["log"].as_str()?.parse().ok()?,
                epoch: Epoch(value["epoch"].as_u64()?.try_into().ok()?),
                offset: Offset(value["offset"].as_u64()?),
            },
            unterminated,
            length,
        })
    }

    /// A file with this entry alone. The length may be that of one output file or of the channel's file in a directory.
    fn into_saved(self) -> Saved {
        let end = self.length.map(|length| FileEnd { length, unterminated: self.unterminated });
        Saved {
            files: end.map(|end| (self.channel.clone(), end)).into_iter().collect(),
            positions: [(self.channel, self.position)].into_iter().collect(),
            unterminated: self.unterminated,
            length: self.length,
            is_closed: false,
        }
    }
}

fn pattern_from_json(value: &Value) -> Option<Saved> {
    value["pattern"].as_str().or(value["all"].as_str())?;
    let (unterminated, length) = end_from_json(value)?;
    let mut saved = Saved { unterminated, length, ..Saved::default() };
    for entry in value["channels"].as_array()? {
        let entry = Entry::from_json(entry)?;
        if let Some(length) = entry.length {
            saved.files.insert(entry.channel.clone(), FileEnd { length, unterminated: entry.unterminated });
        }
        saved.positions.set_on(entry.holder, entry.channel, entry.position);
    }
    Some(saved)
}

fn with_places(mut saved: Saved, value: &Value) -> Option<Saved> {
    for (node, place) in value["deletions"].as_object().into_iter().flatten() {
        saved.positions.set_place(node.parse().ok()?, Some(place.as_u64()?));
    }
    Some(saved)
}

/// The channel did not exist when its position was saved, and was then created with partitions: all of them are new.
fn before_partitions(value: &Value, pattern: &str) -> Option<Saved> {
    let Entry { channel, position, unterminated, length, .. } = Entry::from_json(value)?;
    let is_same = pattern.strip_suffix("@*") == Some(channel.as_str());
    (is_same && position == BEFORE_FIRST).then(|| Saved { unterminated, length, ..Saved::default() })
}

fn push_end(value: &mut Value, unterminated: bool, length: Option<Length>) {
    if unterminated {
        value["unterminated"] = true.into();
    }
    if let Some(Length { bytes, checksum, file }) = length {
        value["length"] = bytes.into();
        if let Some(checksum) = checksum {
            value["checksum"] = checksum.into();
        }
        if let Some(Origin { identity: file, name }) = file {
            // As text, since jq would round the number.
            value["file"] = format!("{file:x}-{name:x}").into();
        }
    }
}

fn end_from_json(value: &Value) -> Option<(bool, Option<Length>)> {
    let unterminated = match &value["unterminated"] {
        Value::Null => false,
        unterminated => unterminated.as_bool()?,
    };
    let length = match &value["length"] {
        Value::Null => None,
        length => Some(Length {
            bytes: length.as_u64()?,
            checksum: value["checksum"].as_u64().and_then(|checksum| checksum.try_into().ok()),
            file: value["file"].as_str().and_then(origin_from_text),
        }),
    };
    Some((unterminated, length))
}

fn origin_from_text(text: &str) -> Option<Origin> {
    let (file, name) = text.split_once('-')?;
    Some(Origin { identity: u64::from_str_radix(file, 16).ok()?, name: u32::from_str_radix(name, 16).ok()? })
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::{PermissionsExt, symlink};

    use netchan::LogId;

    use super::*;

    fn channel(name: &str) -> ChannelName {
        ChannelName::new(name).unwrap()
    }

    fn position(offset: u64) -> Position {
        Position { log: LogId([0xab; 16]), epoch: Epoch(3), offset: Offset(offset) }
    }

    fn saved(offset: u64) -> Saved {
        let positions = [(channel("a/b"), position(offset))].into_iter().collect();
        Saved { positions, ..Saved::default() }
    }

    fn of_channel(path: &Path, name: &str) -> PositionFile {
        PositionFile::new(path, Scope::Channel(channel(name)))
    }

    fn of_pattern(path: &Path, pattern: &str) -> PositionFile {
        PositionFile::new(path, Scope::Pattern(pattern.into()))
    }

    #[test]
    fn a_saved_position_is_loaded_again() {
        let dir = tempfile::tempdir().unwrap();
        let mut file = of_channel(&dir.path().join("at"), "a/b");
        assert_eq!(file.load().unwrap(), None);
        let length =
            Length { bytes: 1 << 60, checksum: Some(7), file: Some(Origin { identity: u64::MAX, name: 7 }) };
        let end = FileEnd { length, unterminated: false };
        let files = BTreeMap::from([(channel("a/b"), end)]);
        for saved in [
            saved(0),
            saved(u64::MAX),
            Saved { unterminated: true, ..saved(1) },
            Saved { length: Some(length), files, is_closed: true, ..saved(2) },
        ] {
            file.save(&saved, false).unwrap();
            assert_eq!(file.load().unwrap(), Some(saved));
        }
        let left: Vec<_> =
            fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        assert_eq!(left, ["at"]);
    }

    #[test]
    fn a_lock_file_that_can_only_be_read_is_locked_all_the_same() {
        let dir = tempfile::tempdir().unwrap();
        let file = of_channel(&dir.path().join("at"), "a/b");
        let lock = dir.path().join("at.lock");
        drop(file.lock().unwrap());
        fs::set_permissions(&lock, Permissions::from_mode(0o444)).unwrap();
        let held = file.lock().unwrap();
        assert!(file.lock().unwrap_err().to_string().contains("in use"));
        assert!((&held).write_all(b"x").is_err(), "opened to read, which other users may");
        drop(held);
        fs::remove_file(&lock).unwrap();
        symlink(dir.path().join("none/at.lock"), &lock).unwrap();
        assert!(file.lock().unwrap_err().to_string().contains("at.lock cannot be opened"));
    }

    #[test]
    fn the_file_is_what_the_documentation_shows() {
        let text = r#"{"channel":"a/b","log":"abababababababababababababababab","epoch":3,"offset":42}"#;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("at");
        let mut file = of_channel(&path, "a/b");
        fs::write(&path, text).unwrap();
        assert_eq!(file.load().unwrap(), Some(saved(42)));
        file.save(&saved(42), true).unwrap();
        let value = |text: &str| serde_json::from_str::<Value>(text).unwrap();
        assert_eq!(value(&fs::read_to_string(&path).unwrap()), value(text));
    }

    #[test]
    fn saved_positions_of_a_pattern_are_loaded_again() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("at");
        let mut file = of_pattern(&path, "a/*");
        assert_eq!(file.load().unwrap(), None);
        let positions = ["a/b", "a/c"].map(|name| (channel(name), position(7)));
        let length = Length::plain;
        let many = Saved {
            positions: positions.into_iter().collect(),
            unterminated: true,
            length: Some(length(9)),
            files: BTreeMap::new(),
            is_closed: true,
        };
        let files = BTreeMap::from([(channel("a/c"), FileEnd { length: length(3), unterminated: true })]);
        for many in [
            Saved { unterminated: false, length: None, ..many.clone() },
            Saved { unterminated: false, length: None, files, ..many.clone() },
            many,
        ] {
            file.save(&many, false).unwrap();
            assert_eq!(file.load().unwrap(), Some(many));
        }
        let refused = |file: PositionFile| file.load().unwrap_err().to_string();
        assert!(refused(of_pattern(&path, "b/*")).contains("for the pattern a/*"));
        assert!(refused(of_channel(&path, "a/b")).contains("not for the channel a/b"));
        of_channel(&path, "a/b").save(&saved(1), false).unwrap();
        assert!(refused(of_pattern(&path, "a/*")).contains("not for the pattern"));
        assert!(refused(of_pattern(&path, "a/b@*")).contains("not for the pattern"));
        let positions = [(channel("a/b"), BEFORE_FIRST)].into_iter().collect();
        of_channel(&path, "a/b").save(&Saved { positions, ..Saved::default() }, false).unwrap();
        assert_eq!(of_pattern(&path, "a/b@*").load().unwrap(), Some(Saved::default()));
    }

    #[test]
    fn a_large_file_gets_only_the_changes_and_a_line_that_was_cut_off_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("at");
        let (mut file, text) = (of_pattern(&path, "a/*"), || fs::read(&path).unwrap());
        let name = |number: u64| channel(&format!("a/{number}"));
        let mut saved =
            Saved { positions: (0..100).map(|it| (name(it), position(0))).collect(), ..Saved::default() };
        file.save(&saved, false).unwrap();
        let (whole, mut rewrites) = (text().len(), 0);
        for step in 1..100 {
            let (before, earlier) = (text(), saved.clone());
            match step % 4 {
                0 => saved.positions.retain(|_, channel, _| *channel != name(step)),
                1 => saved.positions.set(name(100 + step), position(1)),
                2 => saved.positions.set(name(step), position(step)),
                _ => {
                    _ = saved
                        .files
                        .insert(name(step), FileEnd { length: Length::plain(step), unterminated: true })
                }
            }
            saved.is_closed = step % 3 == 0;
            file.save(&saved, false).unwrap();
            let after = text();
            assert_eq!(file.load().unwrap().as_ref(), Some(&saved));
            if after.starts_with(&before) {
                assert!(after.len() - before.len() < 200 && after.len() < 3 * whole);
                assert_eq!(file.parse(&after[..after.len() - 2]).unwrap(), Some(earlier));
                assert!(serde_json::from_slice::<Value>(&after).is_err(), "earlier releases must refuse it");
            } else {
                rewrites += 1;
            }
        }
        assert_eq!(rewrites, 1);
        let mut next = of_pattern(&path, "a/*");
        next.begin(None);
        next.compact(&saved).unwrap();
        assert!(serde_json::from_slice::<Value>(&text()).is_ok());
        fs::write(&path, "replaced by somebody").unwrap();
        next.save(&saved, false).unwrap();
        assert_eq!(next.load().unwrap(), Some(saved));
    }

    #[test]
    fn a_file_of_another_channel_or_with_another_content_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("at");
        let mut file = of_channel(&path, "a/b");
        for text in ["", "{}", "7", r#"{"channel":"a/b","log":"ab","epoch":3,"offset":42}"#, "shopping list"]
        {
            fs::write(&path, text).unwrap();
            assert!(file.load().unwrap_err().to_string().contains("not a position file"), "{text}");
        }
        file.save(&saved(1), false).unwrap();
        let refused = of_channel(&path, "other").load().unwrap_err().to_string();
        assert!(refused.contains("a position in the channel a/b"), "{refused}");
    }
}
