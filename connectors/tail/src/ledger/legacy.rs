//! Reads the state that the releases before ledgers have saved. Its files stay in place, and a ledger takes precedence over them.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use netchan_proto::Timestamp;

use super::note::Note;
use super::{Generation, Key, Kind, Ledger, Location, Loss, Position, State, Version};
use crate::disk::Disk;
use crate::mark::Checksum;

/// The directory with those files.
#[derive(Clone, Copy)]
pub(crate) struct Folder<'a> {
    pub(super) disk: &'a dyn Disk,
    pub(super) root: &'a Path,
}

pub(super) fn path(folder: Folder<'_>, key: Key, extension: &str) -> PathBuf {
    folder.root.join(format!("{key:032x}")).with_extension(extension)
}

fn text(folder: Folder<'_>, key: Key, extension: &str) -> Option<String> {
    String::from_utf8(folder.disk.read(&path(folder, key, extension)).ok()?).ok()
}

/// Returns the name and the bytes of each list of sent files.
fn read_lists(disk: &dyn Disk, root: &Path) -> impl Iterator<Item = (String, Vec<u8>)> {
    let names = disk.list(root).unwrap_or_default().into_iter().flat_map(|entry| entry.name.into_string());
    names
        .filter(|name| name.ends_with(".sent"))
        .filter_map(|name| disk.read(&root.join(&name)).ok().map(|bytes| (name, bytes)))
}

/// Returns a ledger for each list of sent files. The lists do not tell the names of their channels.
pub(super) fn lists(folder: Folder<'_>) -> impl Iterator<Item = (Key, Ledger)> {
    read_lists(folder.disk, folder.root).filter_map(move |(name, bytes)| {
        let (key, mut ledger) = (Key::from_str_radix(name.split('.').next()?, 16).ok()?, parse_list(&bytes)?);
        if ledger.kind == Kind::Once {
            return Some((!key, ledger));
        }
        ledger.command =
            text(folder, key, "follower").and_then(|text| Some(text.split_once(' ')?.0.to_owned()));
        let rules = folder.disk.read(&path(folder, key, "rejected")).ok();
        ledger.rules = rules.and_then(|hash| Some(u64::from_be_bytes(*hash.first_chunk()?)));
        if ledger.rules.is_some() && !ledger.has_records() {
            ledger.stretches.first_mut()?.start = Position::default();
        }
        // The place on this machine may be ahead of the list.
        let sequence = place(folder, key).map_or(0, |note| note.sequence).max(ledger.sequence);
        let since = |text: String| Timestamp::from_rfc3339(&text).map(|time| time.0);
        ledger.loss = text(folder, key, "loss").map(|text| Loss { sequence, since: since(text) });
        ledger.generations.last_mut()?.repeats_until =
            text(folder, key, "repeats").and_then(|lines| lines.parse().ok()).unwrap_or(0);
        Some((key, ledger))
    })
}

/// A list has a header, the log's path, and a line for each file and gap. A NUL byte ends each of the three.
pub(crate) fn parse_list(bytes: &[u8]) -> Option<Ledger> {
    let [header, path, lines, b""] = bytes.split(|byte| *byte == 0).collect::<Vec<_>>()[..] else {
        return None;
    };
    let ["sent1", channel, producer, crc, is_whole] =
        str::from_utf8(header).ok()?.split(' ').collect::<Vec<_>>()[..]
    else {
        return None;
    };
    let mut ledger = Ledger {
        kind: if crc.is_empty() { Kind::Log } else { Kind::Once },
        path: OsStr::from_bytes(path).into(),
        channel: Some(u128::from_str_radix(channel, 16).ok()?),
        producer: u128::from_str_radix(producer, 16).ok().filter(|id| *id != 0),
        ..Ledger::default()
    };
    let (mut last, mut gaps) = (None, Vec::new());
    for line in str::from_utf8(lines).ok()?.lines() {
        match line.splitn(4, ' ').collect::<Vec<_>>()[..] {
            ["file", _, rows, note] => {
                let (note, _) = *last.insert((Note::parse(note)?, rows));
                ledger.push(Generation::at(note.id, note.position, State::Passed, Location::Rotated));
            }
            ["gap", start, _] => gaps.push(start.parse().ok()?),
            _ => return None,
        }
    }
    for written in gaps {
        match ledger.generations.iter_mut().rfind(|it| it.written == written && !it.is_blank()) {
            Some(before) => before.state = State::Lost,
            None => drop(ledger.push(Generation::at(
                0,
                Position { written, ..Position::default() },
                State::Lost,
                Location::Unseen,
            ))),
        }
    }
    let (note, rows) = last?;
    ledger.import(&note);
    ledger.known_since.take_if(|_| is_whole == "true");
    let (at, (rows, checksum)) = (ledger.current()?, rows.split_once('/').unwrap_or((rows, "")));
    let (len, crc) = match checksum.split_once(':') {
        Some((len, crc)) => (len.parse().ok()?, crc),
        None => (note.position.mark.len, crc),
    };
    let current = &mut ledger.generations[at];
    current.path = ledger.path.clone();
    current.rows = rows.split_terminator(',').map(|row| u64::from_str_radix(row, 16).ok()).collect();
    current.checksum = crc.parse().ok().map(|crc| Checksum { len, crc });
    Some(ledger)
}

/// Returns the last place of a log. With sequence number 0, it is where a run began that may not have reached the channel.
pub(crate) fn place(folder: Folder<'_>, key: Key) -> Option<Note> {
    Note::parse(text(folder, key, "")?.trim_end())
}

/// Returns the renamed logs of a directory or pattern, each with the path from which its producer is derived.
pub(crate) fn renamed(folder: Folder<'_>, key: Key) -> Vec<(PathBuf, PathBuf)> {
    let bytes = folder.disk.read(&path(folder, key, "")).unwrap_or_default();
    let fields = bytes.strip_prefix(b"logs1\0").unwrap_or_default().split(|byte| *byte == 0);
    let fields: Vec<&OsStr> = fields.map(OsStr::from_bytes).collect();
    let (logs, _) = fields.as_chunks::<3>();
    logs.iter().filter(|log| log[0] != log[1]).map(|log| (log[0].into(), log[1].into())).collect()
}

/// Returns the labels of the rotated files that the first run of a log has left out.
pub(crate) fn left_out(folder: Folder<'_>, key: Key) -> Vec<String> {
    text(folder, key, "backlog").unwrap_or_default().lines().map(str::to_owned).collect()
}

/// Returns true if this version of a file was left out as a copy.
pub(crate) fn is_copy(folder: Folder<'_>, key: Key, version: Version) -> bool {
    text(folder, key, "copy") == Some(format!("{} {}", version.size, version.modified))
}

pub(super) fn translate(disk: &dyn Disk, root: &Path, ids: &BTreeMap<u128, u128>) -> io::Result<()> {
    for (name, bytes) in read_lists(disk, root) {
        if let Some(new) = parse_list(&bytes).and_then(|list| ids.get(&list.channel?))
            && let Some(rest) = bytes.splitn(3, |byte| *byte == b' ').nth(2)
        {
            disk.replace(&root.join(name), &[format!("sent1 {new:x} ").as_bytes(), rest].concat(), true)?;
        }
    }
    Ok(())
}
