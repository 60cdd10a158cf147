//! The result of a transaction, for each of its records.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::by::By;

/// The result of a transaction.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Loaded {
    /// One for each record.
    pub outcomes: Vec<Outcome>,
    /// The IDs of the rows that were removed, because their keys are deleted.
    pub removed: Vec<String>,
    /// The IDs of the rows that the table refuses to delete, although the cleaning of their map shows that their keys are deleted.
    pub not_removed: Vec<String>,
    /// Numbers that may not be stored as they were meant, by the index of their record.
    pub doubts: BTreeMap<usize, Vec<Doubt>>,
    /// Names of fields that the table has no place for.
    pub left_out: BTreeSet<String>,
    /// Names of columns that no record has a field for, if there was a record with an ID.
    pub unfilled: Option<Vec<String>>,
    /// For each file, the columns that are to be filled, and whether its first record has a field for them.
    #[doc(hidden)]
    pub files: Vec<(String, Vec<(String, bool)>)>,
}

/// The result for one record.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// It is empty, and is left out.
    Empty,
    /// It is in the table of rejects.
    #[non_exhaustive]
    Rejected {
        /// Its ID, if that is known.
        id: Option<String>,
        /// As that table has it.
        why: Reason,
        /// The table has a row with that ID.
        has_row: bool,
    },
    /// The record of this ID waits for the rest of a file, or for [`release`](super::Loader::release). Nothing was written.
    Held(String),
    /// The ID, and what the record means for its row.
    Taken(String, Change),
    /// It deletes its key. The row is among the [removed](Loaded::removed) ones, if the key had one.
    Deletion,
}

/// Why a record is rejected. It is displayed as a clause: "it has no field id".
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reason {
    /// The kind of the reason.
    pub cause: Cause,
    pub(super) text: String,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// The kind of a [`Reason`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// The record is no JSON object with an ID, or its sender has marked it as invalid.
    Invalid,
    /// It looks like a row of CSV.
    Csv,
    /// A value does not fit the type of its column.
    Value,
    /// A number has a comma, and the decimal sign is a point.
    Comma,
    /// A constraint, an expression or a trigger of the table refuses it.
    Refused,
}

impl Cause {
    pub(super) fn since(self, text: impl Into<String>) -> Reason {
        Reason { cause: self, text: text.into() }
    }
}

/// A number that is stored, but perhaps not as it was meant.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Doubt {
    /// The comma in the `text` for this `column` is `stored` as the decimal sign, and may stand between thousands.
    Comma { column: String, text: String, stored: f64 },
    /// The `text` for this `column` has more digits than the `stored` number.
    Rounded { column: String, text: String, stored: f64 },
}

/// The effect of a record on the row of its ID.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// The row is new.
    New,
    /// The row has its values, or had them when it was read before.
    Repeat,
    /// The same, but another program has deleted the row since.
    Deleted,
    /// The same, but the table had other values: it has a new column, or another program has changed the row.
    Rewritten,
    /// It replaces the row: the names of the fields that differ, if they are known.
    Replaced(Vec<String>),
    /// The same if event times should have decided, and one of the two versions has none.
    Untimed(Vec<String>),
    /// It replaces the row, with the values that these fields had before another file corrected them. It may be of a copy, or a new export.
    Reverted(Vec<String>),
    /// It is of a file that is sent again, and a record from elsewhere has replaced it.
    Superseded,
    /// The row has a later time of this kind.
    Older(By),
    /// It has come before, and has no event time by which it could replace the row.
    UntimedRepeat,
}

impl Change {
    /// Returns whether the record becomes the current version of its row.
    pub fn replaces(&self) -> bool {
        matches!(self, Change::New | Change::Replaced(_) | Change::Untimed(_) | Change::Reverted(_))
    }
}
