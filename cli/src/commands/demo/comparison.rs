//! Compares what the channel and the receivers have with the file that was sent, byte for byte.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::Path;

use anyhow::{Context, Result};
use netchan::Timestamp;
use netchan_formats::time::{self, When};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::input::Input;
use super::processes::Workspace;
use crate::hex::hex;

/// Size and checksum of some lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Sum {
    pub(crate) lines: u64,
    pub(crate) bytes: u64,
    pub(crate) sha256: String,
}

impl Sum {
    fn of(content: &[u8]) -> Sum {
        let digest = Sha256::digest(content);
        Sum {
            lines: memchr::memchr_iter(b'\n', content).count() as u64,
            bytes: content.len() as u64,
            sha256: hex(&digest),
        }
    }
}

/// Sent lines, compared with a copy of them.
pub(crate) struct Comparison {
    pub(crate) copy: &'static str,
    pub(crate) expected: Sum,
    pub(crate) found: Sum,
    /// Number of the first line that differs, counted from 1.
    pub(crate) first_difference: Option<u64>,
}

impl Comparison {
    fn new(copy: &'static str, expected: &[u8], found: &[u8]) -> Comparison {
        let first_difference = (expected != found).then(|| {
            let same = expected.iter().zip(found).take_while(|(a, b)| a == b).count();
            memchr::memchr_iter(b'\n', &expected[..same]).count() as u64 + 1
        });
        Comparison { copy, expected: Sum::of(expected), found: Sum::of(found), first_difference }
    }

    pub(crate) fn is_equal(&self) -> bool {
        self.first_difference.is_none()
    }
}

/// Compares the channel and the first receiver's file with the whole input, and the second receiver's file with the records that
/// the channel took at `since` or later.
pub(crate) fn compare(workspace: &Workspace, input: &Input, since: Timestamp) -> Result<[Comparison; 3]> {
    let sent = read(&input.path)?;
    let (channel, before) = records(&workspace.dump()?, since)?;
    let later: usize = sent.split_inclusive(|&byte| byte == b'\n').take(before).map(<[u8]>::len).sum();
    Ok([
        Comparison::new("in the channel", &sent, &channel),
        Comparison::new("first receiver", &sent, &read(&workspace.output("first"))?),
        Comparison::new("second receiver", &sent[later..], &read(&workspace.output("second"))?),
    ])
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("cannot read {}", path.display()))
}

/// The payloads of all records as lines, and the number of records before `since`.
///
/// # Errors
/// An offset is missing, or a line is not a record.
fn records(dump: &Path, since: Timestamp) -> Result<(Vec<u8>, usize)> {
    let mut content = Vec::new();
    let mut before = 0;
    for (offset, line) in BufReader::with_capacity(1 << 20, File::open(dump)?).lines().enumerate() {
        let record: Value = serde_json::from_str(&line?)?;
        let read = || {
            let time = match time::parse(record["time"].as_str()?) {
                Ok(When::At(time)) => time,
                _ => return None,
            };
            (record["offset"].as_u64()? == offset as u64).then_some(())?;
            Some((time, payload(&record)?))
        };
        let (time, payload) =
            read().with_context(|| format!("the channel has no valid record at offset {offset}"))?;
        before += usize::from(time < since);
        content.extend_from_slice(&payload);
        content.push(b'\n');
    }
    Ok((content, before))
}

fn payload(record: &Value) -> Option<Vec<u8>> {
    use base64::prelude::{BASE64_STANDARD, Engine};
    match record["payload"].as_str() {
        Some(text) => Some(text.as_bytes().to_vec()),
        None => BASE64_STANDARD.decode(record["payload_base64"].as_str()?).ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_repeated_or_moved_line_is_a_difference() {
        let sent = b"a\nb\nc\n";
        assert!(Comparison::new("x", sent, sent).is_equal());
        for (found, line) in [
            (&b"a\nc\n"[..], 2),
            (b"a\na\nb\nc\n", 2),
            (b"b\na\nc\n", 1),
            (b"a\nb\n", 3),
            (b"a\nb\nc\nc\n", 4),
        ] {
            let comparison = Comparison::new("x", sent, found);
            assert!(!comparison.is_equal());
            assert_eq!(comparison.first_difference, Some(line));
        }
    }
}
