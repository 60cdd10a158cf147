//! Requests that create, change, truncate and describe channels (spec/19-administration.md).

use nom::number::complete::{le_u8, le_u64};

use super::parse::{FieldError, Parsed, Put, fail, invalid, log, maybe_content, name, offset, timestamp};
use crate::batch::digest::Digest;
use crate::limits::MAX_SETTINGS;
use crate::settings::{Setting, Settings};
use crate::types::{ChannelName, Content, LogId, Offset, Timestamp};

/// How to treat a setting with an unknown number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unknown {
    /// Reject the frame: the peer asks for something that this version does not support.
    Refused,
    /// Ignore the setting: the peer reports something that this version does not know.
    Skipped,
}

pub(super) fn settings(input: &[u8], unknown: Unknown) -> Parsed<'_, Settings> {
    let (mut input, count) = le_u8(input)?;
    if usize::from(count) > MAX_SETTINGS {
        return invalid("count");
    }
    let (mut settings, mut last, mut refused) = (Settings::default(), 0, None);
    for _ in 0..count {
        let (number, value);
        (input, number) = le_u8(input)?;
        (input, value) = le_u64(input)?;
        if number <= last {
            return invalid("order");
        }
        last = number;
        match Setting::from_number(number) {
            Some(setting) if !settings.set(setting, value) => return invalid(setting.name()),
            Some(_) => {}
            None if unknown == Unknown::Refused => refused = refused.or(Some(number)),
            None => {}
        }
    }
    match refused {
        Some(number) => fail(FieldError::Param(number.into())),
        None => Ok((input, settings)),
    }
}

pub(super) fn put_settings(settings: &Settings, out: &mut Vec<u8>) {
    out.u8(u8::try_from(settings.iter().count()).unwrap_or(u8::MAX)); // there are fewer than 255 settings
    for (setting, value) in settings.iter() {
        out.u8(setting.number());
        out.u64(value);
    }
}

/// CREATE: creates a channel with these settings. CHANGE: changes the settings of an existing channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingsChange {
    /// The channel's name.
    pub name: ChannelName,
    /// The settings. Those that are not included are chosen by the node, or left unchanged.
    pub settings: Settings,
}

impl SettingsChange {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, SettingsChange> {
        let (input, name) = name(input)?;
        let (input, settings) = settings(input, Unknown::Refused)?;
        Ok((input, SettingsChange { name, settings }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.bytes8(self.name.as_str().as_bytes());
        put_settings(&self.settings, out);
    }
}

/// The end of the range of records to truncate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Before {
    /// Records before this offset.
    Offset(Offset),
    /// Records before the first one with this time or a later one; all visible records if there is none.
    Time(Timestamp),
}

/// TRUNCATE: deletes the oldest records of a channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Truncate {
    /// The channel's name.
    pub name: ChannelName,
    /// Which records to delete.
    pub before: Before,
}

impl Truncate {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Truncate> {
        let (input, kind) = le_u8(input)?;
        let (input, before) = match kind {
            0 => match offset(input)? {
                (_, Offset::NONE) => return invalid("offset"),
                (input, offset) => (input, Before::Offset(offset)),
            },
            1 => timestamp(input).map(|(input, time)| (input, Before::Time(time)))?,
            _ => return invalid("before"),
        };
        let (input, name) = name(input)?;
        Ok((input, Truncate { name, before }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        match self.before {
            Before::Offset(offset) => {
                out.u8(0);
                out.offset(offset);
            }
            Before::Time(time) => {
                out.u8(1);
                out.timestamp(time);
            }
        }
        out.bytes8(self.name.as_str().as_bytes());
    }
}

/// LOSS: asks if a repair has declared a record lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The channel's name.
    pub name: ChannelName,
    /// The record.
    pub at: Offset,
}

impl Loss {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Loss> {
        let (input, at) = match offset(input)? {
            (_, Offset::NONE) => return invalid("offset"),
            parsed => parsed,
        };
        let (input, name) = name(input)?;
        Ok((input, Loss { name, at }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.offset(self.at);
        out.bytes8(self.name.as_str().as_bytes());
    }
}

/// DESCRIPTION: a channel's settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    /// The channel's name.
    pub name: ChannelName,
    /// The id of its log.
    pub log: LogId,
    /// Records before this offset were truncated.
    pub start: Offset,
    /// The digest of a sealed channel; `None` if the channel is not sealed or the digest is not known.
    pub digest: Option<Digest>,
    /// The payload format, if a sender has declared one.
    pub content: Option<Content>,
    /// All settings that the node knows.
    pub settings: Settings,
    /// Bit N is set if setting N has the value that the node chooses for a new channel; `None` if the node does not say so.
    /// See [`is_default`](Self::is_default).
    pub defaults: Option<u64>,
}

/// The number in DESCRIPTION under which `defaults` stands among the settings.
const DEFAULTS: u8 = 16;

impl Description {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Description> {
        let (input, log) = log(input)?;
        let (input, start) = offset(input)?;
        let (input, digest) = le_u64(input)?;
        let digest = match (digest, Digest::from_number(digest)) {
            (0, _) => None,
            (_, None) => return invalid("digest"),
            (_, digest) => digest,
        };
        let (input, name) = name(input)?;
        let (input, content) = maybe_content(input)?;
        let (rest, settings) = settings(input, Unknown::Skipped)?;
        let entries = input.get(1..input.len() - rest.len()).unwrap_or_default();
        let defaults = entries.as_chunks::<9>().0.iter().find(|[id, ..]| *id == DEFAULTS);
        let defaults = defaults.map(|[_, value @ ..]| u64::from_le_bytes(*value));
        Ok((rest, Description { name, log, start, digest, content, settings, defaults }))
    }

    /// Whether the setting has the value that the node chooses for a new channel; `None` if the node does not say so.
    #[must_use]
    pub fn is_default(&self, setting: Setting) -> Option<bool> {
        self.defaults.map(|defaults| defaults & 1 << setting.number() != 0)
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.all(&self.log.0);
        out.offset(self.start);
        out.u64(self.digest.map_or(0, Digest::get));
        out.bytes8(self.name.as_str().as_bytes());
        out.bytes8(self.content.as_ref().map_or("", Content::as_str).as_bytes());
        let count = out.len();
        put_settings(&self.settings, out);
        if let Some(defaults) = self.defaults {
            out[count] += 1;
            let at = count
                + 1
                + 9 * self.settings.iter().filter(|(setting, _)| setting.number() < DEFAULTS).count();
            out.splice(at..at, [DEFAULTS].into_iter().chain(defaults.to_le_bytes()));
        }
    }
}
