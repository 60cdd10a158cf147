//! Warns when the input does not have the keys that the command line says it has.

use std::collections::BTreeSet;

use netchan_proto::AsRecord;

use crate::args;
use crate::terminal::status::Notice;
use crate::terminal::units::counted;

/// After so many records without any, a warning does not wait for the end of the input, which may never come.
const EARLY: u64 = 1000;
/// Files that are named in one run.
const MAX_NAMED: usize = 10_000;

/// What the command line says that each record of the input has.
#[derive(Debug)]
pub(crate) struct NamedFields {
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
}

impl NamedFields {
    /// With `--key`, no record is without a key.
    pub(crate) fn new(args: &args::Send, word: &'static str) -> NamedFields {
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
        }
    }

    /// Counts a record that is sent, of this file and line.
    pub(crate) fn count(&mut self, record: &impl AsRecord, file: &str, line: u64) -> Vec<Notice> {
        let mut warnings = Vec::new();
        let Some(name) = &self.key else { return warnings };
        self.records += 1;
        let key = record.as_record().key;
        let mut is_first =
            |fault| self.named.len() < MAX_NAMED && self.named.insert((file.to_owned(), fault));
        if self.is_field && key.is_some_and(<[u8]>::is_empty) && is_first("empty") {
            warnings.push(Notice::Warn(format!(
                "{file}, {} {line}: the {name} is empty: such records are sent with an empty key, and `netchan load` rejects them",
                self.word
            )));
        }
        if self.is_field && key.is_some_and(|key| key.trim_ascii() != key) && is_first("padded") {
            warnings.push(Notice::Warn(format!(
                "{file}, {} {line}: the {name} begins or ends with a space: it is sent so, and is another key than without it (`netchan load` trims it)",
                self.word
            )));
        }
        let is_missing = key.is_none();
        self.missing += u64::from(is_missing);
        if self.follows && is_missing && is_first("missing") {
            warnings.push(Notice::Warn(format!(
                "{file}, {} {line}: no {name}: such records are sent without a key",
                self.word
            )));
        }
        if self.records == EARLY && self.missing == EARLY {
            let first = counted(EARLY, self.word);
            let text = format!("none of the first {first} has the {name}: they are sent without a key");
            warnings.push(Notice::Warn(text));
        }
        warnings
    }

    /// Warns how many records had no key.
    pub(crate) fn report(&self) -> Option<Notice> {
        let name = self.key.as_ref()?;
        let all = counted(self.records, self.word);
        let subject = match self.missing {
            0 => return None,
            1 if self.records == 1 => format!("the {} has", self.word),
            1 => format!("1 of {all} has"),
            missing => format!("{missing} of {all} have"),
        };
        Some(Notice::Warn(format!("{subject} no {name}: sent without a key")))
    }
}
