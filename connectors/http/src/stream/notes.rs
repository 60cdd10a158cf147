//! The protocol's state as notes of producers (spec/31-http.md).
//!
//! A note is stored together with records, goes to the bucket, is deleted with its channel, and means nothing to older builds.

use std::time::Duration;

use bytes::{Buf, BufMut};
use netchan::{Error, ErrorKind, Note, ProducerId, Settings, Timestamp};
use sha2::{Digest, Sha256};

use super::headers::MediaType;

const VERSION: u8 = 1;

/// The producer whose note is the channel's [`Config`].
pub(super) fn creator() -> ProducerId {
    reserved("config", "")
}

/// The producer whose note has the channel's `Stream-Seq`. It also writes for requests that need a note and name no producer.
pub(super) fn sequencer() -> ProducerId {
    reserved("sequence", "")
}

/// The producer of requests without a note, while another program holds the data directory. With a new one for each, the channel would
/// soon forget all others.
pub(super) fn plain() -> ProducerId {
    reserved("plain", "")
}

/// The same for writes of keys.
pub(super) fn keys() -> ProducerId {
    reserved("keys", "")
}

/// The producer that stands for a `Producer-Id`.
pub(super) fn producer(id: &str) -> ProducerId {
    reserved("producer/", id)
}

fn reserved(kind: &str, name: &str) -> ProducerId {
    let hash = Sha256::new().chain_update(kind).chain_update(name).finalize();
    ProducerId(std::array::from_fn(|at| *ProducerId::RESERVED_PREFIX.get(at).unwrap_or(&hash[at])))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expiry {
    Never,
    Idle(Duration),
    At(Timestamp),
}

impl Expiry {
    /// The node's settings for it; `None` if it needs none.
    pub(super) fn settings(self) -> Option<Settings> {
        match self {
            Expiry::Never => None,
            Expiry::Idle(time) => Some(Settings::default().expire_idle(Some(time))),
            Expiry::At(time) => Some(Settings::default().expire_at(Some(time))),
        }
    }

    /// The expiry of a channel with the `actual` settings, whose note has this one.
    pub(super) fn present(self, actual: &Settings) -> Expiry {
        // The settings cut an idle time of centuries short, and an earlier release that holds the data directory has none.
        let holds =
            self.settings().is_some_and(|own| Expiry::of(&own) == Expiry::of(actual)) || !has_expiry(actual);
        if holds { self } else { Expiry::of(actual) }
    }

    /// The protocol cannot show both settings, so a date comes first.
    fn of(settings: &Settings) -> Expiry {
        settings
            .expires_at()
            .map(Expiry::At)
            .or(settings.expires_idle().map(Expiry::Idle))
            .unwrap_or(Expiry::Never)
    }
}

/// Returns true if a channel with these settings has ever had an expiry, even one that was removed.
pub(super) fn has_expiry(settings: &Settings) -> bool {
    settings.iter().any(|(setting, _)| setting.is_expiry())
}

/// The settings from the PUT that created a channel.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Config {
    pub(super) media_type: MediaType,
    pub(super) expiry: Expiry,
    pub(super) closes: bool,
}

impl Config {
    pub(super) fn encode(&self) -> Result<Note, Error> {
        let expiry = match self.expiry {
            Expiry::Never => [0, 0],
            Expiry::Idle(time) => [1, time.as_secs()],
            Expiry::At(time) => [2, time.0.cast_unsigned()],
        };
        encode(self.closes, expiry, &self.media_type.0)
    }

    pub(super) fn decode(note: &Note) -> Result<Option<Config>, Error> {
        let Some((closes, expiry, text)) = decode(note)? else { return Ok(None) };
        let expiry = match expiry {
            [0, _] => Expiry::Never,
            [1, seconds] => Expiry::Idle(Duration::from_secs(seconds)),
            [2, nanos] => Expiry::At(Timestamp(nanos.cast_signed())),
            _ => return Err(unknown()),
        };
        Ok(Some(Config { media_type: MediaType(text), expiry, closes }))
    }
}

/// The last request of a writer that was stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) epoch: u64,
    pub(super) sequence: u64,
    /// Empty without a `Stream-Seq`.
    pub(super) stream_seq: String,
    pub(super) closes: bool,
}

impl Progress {
    pub(super) fn encode(&self) -> Result<Note, Error> {
        encode(self.closes, [self.epoch, self.sequence], &self.stream_seq)
    }

    pub(super) fn decode(note: &Note) -> Result<Option<Progress>, Error> {
        Ok(decode(note)?.map(|(closes, [epoch, sequence], stream_seq)| Progress {
            epoch,
            sequence,
            stream_seq,
            closes,
        }))
    }
}

fn encode(closes: bool, numbers: [u64; 2], text: &str) -> Result<Note, Error> {
    let mut bytes = vec![VERSION, closes.into()];
    numbers.into_iter().for_each(|number| bytes.put_u64_le(number));
    bytes.put(text.as_bytes());
    Note::new(bytes).map_err(|error| Error::new(ErrorKind::TooLarge, error.to_string()))
}

fn decode(note: &Note) -> Result<Option<(bool, [u64; 2], String)>, Error> {
    let (closes, mut rest) = match &note.bytes()[..] {
        [] => return Ok(None),
        [VERSION, closes @ (0 | 1), rest @ ..] => (*closes == 1, rest),
        _ => return Err(unknown()),
    };
    match (rest.try_get_u64_le(), rest.try_get_u64_le(), str::from_utf8(rest)) {
        (Ok(first), Ok(second), Ok(text)) => Ok(Some((closes, [first, second], text.to_owned()))),
        _ => Err(unknown()),
    }
}

fn unknown() -> Error {
    Error::new(
        ErrorKind::Unsupported,
        "the channel's state for HTTP has an unknown format; a newer build may have written it",
    )
}
