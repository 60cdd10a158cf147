//! Warns when the input does not have the keys that the command line says it has.

use std::collections::BTreeSet;

use netchan_proto::AsRecord;

use crate::args;
use crate::terminal::status::Status;
use crate::terminal::units::counted;

/// After so many records without any, a warning does not wait for the end of the input, which may never come.
const EARLY: u64 = 1000;
/// Files that are named in one run.
const MAX_NAMED: usize = 10_000;

/// What the command line says that each record of the input has.
#[derive(Debug)]
pub(super) struct NamedFields {
    /// For messages: `field user.id`.
    key: Option<String>,
    /// It is that of `--key-field`, which is not meant to be empty.
    is_field: bool,
    records: u64,
    missing: u64,
    /// The files in which a record was reported, with what is wrong with its key.
    named: BTreeSet<(String, &'static str)>,
    /// The input has no end at which to report.
    follows: bool,
    /// What the input calls a record.
    word: &'static str,
    status: Status,
}

impl NamedFields {
    /// With `--key`, no record is without a key.
    pub(super) fn new(args: &args::Send, word: &'static str, status: Status) -> NamedFields {
        let key = match (&args.key_delimiter, &args.key_field) {
            _ if args.key.is_some() => None,
            (Some(delimiter), _) => {
                Some(format!("key delimiter {:?}", String::from_utf8_lossy(&delimiter.0)))
            }
            (None, Some(path)) => Some(format!("field {}", path.0.join("."))),
            (None, None) => None,
        };
        NamedFields {
            key,
            is_field: args.key_field.is_some(),
            records: 0,
            missing: 0,
            named: BTreeSet::new(),
            follows: args.follow,
            word,
            status,
        }
    }

    /// Counts a record that is sent, of this file and line.
    pub(super) fn count(&mut self, record: &impl AsRecord, file: &str, line: u64) {
        let Some(name) = &self.key else { return };
        self.records += 1;
        let key = record.as_record().key;
        let mut is_first =
            |fault| self.named.len() < MAX_NAMED && self.named.insert((file.to_owned(), fault));
        if self.is_field && key.is_some_and(<[u8]>::is_empty) && is_first("empty") {
            self.status.warn(format_args!(
                "{file}, {} {line}: the {name} is empty: such records are sent with an empty key, and `netchan load` rejects them",
                self.word
            ));
        }
        if self.is_field && key.is_some_and(|key| key.trim_ascii() != key) && is_first("padded") {
            self.status.warn(format_args!(
                "{file}, {} {line}: the {name} begins or ends with a space: it is sent so, and is another key than without it (`netchan load` trims it)",
                self.word
            ));
        }
        let is_missing = key.is_none();
        self.missing += u64::from(is_missing);
        if self.follows && is_missing && is_first("missing") {
            self.status.warn(format_args!(
                "{file}, {} {line}: no {name}: such records are sent without a key",
                self.word
            ));
        }
        if self.records == EARLY && self.missing == EARLY {
            let first = counted(EARLY, self.word);
            self.status
                .warn(format_args!("none of the first {first} has the {name}: they are sent without a key"));
        }
    }

    /// Warns how many records had no key.
    pub(super) fn report(&self) {
        let Some(name) = &self.key else { return };
        let all = counted(self.records, self.word);
        let subject = match self.missing {
            0 => return,
            1 if self.records == 1 => format!("the {} has", self.word),
            1 => format!("1 of {all} has"),
            missing => format!("{missing} of {all} have"),
        };
        self.status.warn(format_args!("{subject} no {name}: sent without a key"));
    }
}
