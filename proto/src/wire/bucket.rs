//! BUCKET_REPLY: what a node does with its bucket (spec/13-status.md).

use std::time::Duration;

use nom::number::complete::{le_u8, le_u64};

use super::params::params;
use super::parse::{Parsed, Payload, Put, bytes16, cut, invalid, text};
use crate::bucket::{BucketMode, BucketRole, BucketStatus};
use crate::limits::MAX_ERROR_TEXT;

/// In the order of their numbers.
const MODES: [BucketMode; 2] = [BucketMode::Backup, BucketMode::Safe];
const ROLES: [BucketRole; 7] = {
    use BucketRole::{Closed, CutOff, Failed, Follower, Owner, Replaced, Starting};
    [Starting, Follower, Owner, CutOff, Replaced, Failed, Closed]
};

fn one_of<'a, T: Copy>(input: &'a [u8], all: &[T], field: &'static str) -> Parsed<'a, T> {
    let (input, number) = le_u8(input)?;
    all.get(usize::from(number)).map_or_else(|| invalid(field), |value| Ok((input, *value)))
}

fn number<T: PartialEq>(value: &T, all: &[T]) -> u8 {
    (0..).zip(all).find(|(_, known)| *known == value).map_or(u8::MAX, |(number, _)| number)
}

impl Payload for Box<BucketStatus> {
    fn parse(input: &[u8]) -> Parsed<'_, Box<BucketStatus>> {
        let (input, mode) = one_of(input, &MODES, "mode")?;
        let (input, role) = one_of(input, &ROLES, "role")?;
        let (mut input, lag) = le_u64(input)?;
        let mut status =
            BucketStatus { mode, role, lag: Duration::from_nanos(lag), ..BucketStatus::default() };
        for value in [
            &mut status.lag_bytes,
            &mut status.entry,
            &mut status.local_bytes,
            &mut status.evicted_bytes,
            &mut status.uploaded_bytes,
            &mut status.fetched_bytes,
            &mut status.journal_puts,
            &mut status.requests,
            &mut status.failed_requests,
        ] {
            (input, *value) = le_u64(input)?;
        }
        let (input, url) = bytes16(input, MAX_ERROR_TEXT, "url")?;
        let (input, error) = bytes16(input, MAX_ERROR_TEXT, "error")?;
        let (input, ()) = params(input)?;
        status.url = text(url, "url")?.to_owned();
        status.error = Some(text(error, "error")?.to_owned()).filter(|error| !error.is_empty());
        Ok((input, Box::new(status)))
    }

    fn put(&self, out: &mut Vec<u8>) {
        out.u8(number(&self.mode, &MODES));
        out.u8(number(&self.role, &ROLES));
        for value in [
            u64::try_from(self.lag.as_nanos()).unwrap_or(u64::MAX),
            self.lag_bytes,
            self.entry,
            self.local_bytes,
            self.evicted_bytes,
            self.uploaded_bytes,
            self.fetched_bytes,
            self.journal_puts,
            self.requests,
            self.failed_requests,
        ] {
            out.u64(value);
        }
        for text in [&self.url, self.error.as_deref().unwrap_or_default()] {
            out.bytes16(cut(text, MAX_ERROR_TEXT).as_bytes());
        }
    }
}
