//! The names of files in a data directory, and of objects in a bucket. Both are numbers, so no object can name another path.

use std::fmt;
use std::ops::RangeInclusive;

use super::status::BucketError;
use crate::types::{LogId, Offset};

/// One of the files of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileKind {
    /// The name and the settings. The log exists as long as this file does.
    Meta,
    /// The changes of the clock.
    Clock,
    /// The segment that begins with this offset.
    Segment(Offset),
}

/// A file that a bucket keeps. It is displayed as its path in the data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileName {
    /// The log; [`LogId::NONE`] for the state log.
    pub log: LogId,
    /// The file in the log's directory.
    pub kind: FileKind,
}

impl FileName {
    /// The file at `path`; `None` if a bucket does not keep it.
    #[must_use]
    pub fn parse(path: &str) -> Option<FileName> {
        let (dir, name) = path.rsplit_once('/')?;
        let log = if dir == "state" { LogId::NONE } else { dir.strip_prefix("channels/")?.parse().ok()? };
        let kind = match name {
            "meta" => FileKind::Meta,
            "clock" => FileKind::Clock,
            _ => FileKind::Segment(Offset(number(name.strip_suffix(".log")?)?)),
        };
        Some(FileName { log, kind })
    }

    /// The log's directory.
    #[must_use]
    pub fn dir(self) -> String {
        if self.log == LogId::NONE { "state".to_owned() } else { format!("channels/{}", self.log) }
    }

    /// The meta file of the same log.
    #[must_use]
    pub fn meta(self) -> FileName {
        FileName { kind: FileKind::Meta, ..self }
    }

    /// This file and the later ones of its log.
    #[must_use]
    pub fn and_later(self) -> RangeInclusive<FileName> {
        self..=FileName { kind: FileKind::Segment(Offset(u64::MAX)), ..self }
    }

    /// Removes this file from `files`, and with a meta file its whole log. Returns what they had.
    pub fn remove_from<T>(self, files: &mut std::collections::BTreeMap<FileName, T>) -> Vec<T> {
        let range = if self.kind == FileKind::Meta { self.and_later() } else { self..=self };
        let names: Vec<FileName> = files.range(range).map(|(name, _)| *name).collect();
        names.iter().filter_map(|name| files.remove(name)).collect()
    }

    /// True if this is a segment, which only grows. Other files are small, and are replaced as a whole.
    #[must_use]
    pub fn is_segment(self) -> bool {
        matches!(self.kind, FileKind::Segment(_))
    }
}

impl fmt::Display for FileKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FileKind::Meta => f.write_str("meta"),
            FileKind::Clock => f.write_str("clock"),
            FileKind::Segment(base) => write!(f, "{:020}.log", base.0),
        }
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.dir(), self.kind)
    }
}

/// An object in a bucket. It is displayed as its name below the prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Object {
    /// Bytes of segments.
    Data {
        /// The number of its writer's claim.
        term: u64,
        /// Counts the data objects of the term.
        number: u64,
    },
    /// An entry of the chain.
    Entry(u64),
    /// All files after an entry.
    Checkpoint(u64),
}

impl Object {
    /// The object with this name; `None` for any other name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Object> {
        match name.split_once('/')? {
            ("journal", name) => number(name).map(Object::Entry),
            ("checkpoint", name) => number(name).map(Object::Checkpoint),
            ("data", name) => {
                let (term, count) = name.split_once('-')?;
                Some(Object::Data { term: number(term)?, number: number(count)? })
            }
            _ => None,
        }
    }

    /// The part of its name before the slash.
    pub(super) fn folder(self) -> &'static str {
        match self {
            Object::Data { .. } => "data",
            Object::Entry(_) => "journal",
            Object::Checkpoint(_) => "checkpoint",
        }
    }

    /// The error for this object if `what` is wrong with it.
    #[must_use]
    pub fn damaged(self, what: &'static str) -> BucketError {
        BucketError::Damaged { object: self.to_string(), what }
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Object::Data { term, number } => write!(f, "data/{term:020}-{number:020}"),
            Object::Entry(number) => write!(f, "journal/{number:020}"),
            Object::Checkpoint(number) => write!(f, "checkpoint/{number:020}"),
        }
    }
}

fn number(digits: &str) -> Option<u64> {
    (digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit())).then(|| digits.parse().ok())?
}
