//! CSV: rows and their objects do not depend on how the input arrives.

use std::io::{self, Read};

use netchan_formats::csv::Table;
use netchan_formats::{Error, Found, Split, Splitter};

use crate::Operations;

/// Gives at most so many bytes at a time.
struct Trickle<'a>(&'a [u8], u64);

impl Read for Trickle<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        (&mut self.0).take(self.1).read(into)
    }
}

/// Reads a table at once, in small parts, and with a limit that rows may exceed.
pub fn csv(data: &[u8]) {
    let mut operations = Operations::new(data);
    let choice = operations.byte();
    let (input, key) = (operations.bytes(usize::MAX), choice.is_multiple_of(2).then_some("id"));
    let parts = || Trickle(input, u64::from(choice) + 1);
    assert_eq!(rows(input, key, input.len()), rows(parts(), key, input.len()));
    rows(parts(), key, choice.into());
}

fn rows(input: impl Read, key: Option<&str>, limit: usize) -> Vec<Result<Option<Vec<u8>>, Error>> {
    let (mut table, mut rows) = (Table::new(None, key).unwrap_or_default(), Vec::new());
    for found in Splitter::new(input, Split::Rows(table.row_ends()), limit) {
        if let Ok(Found::Records(chunk)) = found {
            assert!(chunk.pieces().all(|row| row.payload.len() <= limit));
            rows.extend(chunk.pieces().map(|row| table.read(row.payload)));
        }
    }
    rows
}
