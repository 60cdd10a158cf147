//! Optional parameters, with which later versions extend frames (spec/15-extending.md).
//!
//! They fill the rest of a payload as `{u16 id, u16 len, bytes}*`. An unknown parameter is skipped unless bit
//! 15 of its id is set; then the frame is refused. Version 1 defines [`CONTENT`], [`PARTITIONS`],
//! [`KNOWN_PRODUCERS`], [`SETTINGS`], [`RIGHTS`], [`BINDING`], [`ADDRESS`], [`APPENDS`], [`CODECS`], [`KEY_CONDITIONS`],
//! [`KEYS_UNCHANGED`], [`REQUIRED`] and [`RULES`].

use nom::bytes::complete::take;
use nom::number::complete::le_u16;

use super::admin::{Unknown, put_settings, settings};
use super::parse::{FieldError, Parsed, Put, fail, position, text};
use super::token_rights::TokenRights;
use crate::batch::compression::Compression;
use crate::limits::{MAX_CONDITION_KEYS, MAX_PEER_TEXT};
use crate::partition::Partitions;
use crate::rules::{PayloadRule, Rules};
use crate::settings::Settings;
use crate::types::{Content, Hash, Offset, Position};

/// The bit of an id that forbids ignoring the parameter.
const CRITICAL: u16 = 1 << 15;

/// The payload format. In PUBLISH_OPEN and, if known, in OPENED and SEEKED.
const CONTENT: u16 = 0x0010;

/// The number of the channel's partitions. In OPENED, SEEKED, PUBLISH_OPEN and PUBLISH_OPENED for a
/// partition.
const PARTITIONS: u16 = 0x0011;

/// Which producers the node still knows, and the end of the log. In PUBLISH_OPENED.
const KNOWN_PRODUCERS: u16 = 0x0012;

/// The settings of the channel, if this creates it. In PUBLISH_OPEN.
const SETTINGS: u16 = 0x0013;

/// The rights of tokens by channel. In RELAYED. Critical: who ignored it would give a token fewer rights than it has.
const RIGHTS: u16 = CRITICAL | 0x0014;

/// The channel binding of the peer's TLS connection. In RELAYED. Critical: who ignored it would refuse the peer's proof.
const BINDING: u16 = CRITICAL | 0x0015;

/// The peer's address, for people. In RELAYED.
const ADDRESS: u16 = 0x0016;

/// The node accepts APPEND. In SERVES; its value is ignored.
const APPENDS: u16 = 0x0017;

/// In SERVES: the codecs of published batches.
const CODECS: u16 = 0x0018;

/// The node checks [`KEYS_UNCHANGED`]. In SERVES; its value is ignored.
const KEY_CONDITIONS: u16 = 0x0019;

/// The positions since which the keys of an append must be unchanged. In APPEND. It is critical, since a node that skipped it would store
/// the records in any case.
const KEYS_UNCHANGED: u16 = CRITICAL | 0x001A;

/// The settings whose protection the channel must have. In PUBLISH_OPEN. It is not critical, since an older node would then refuse
/// all such publishers, also where it creates their channel.
const REQUIRED: u16 = 0x001B;

/// The rules for the log's records. In PUBLISH_OPENED.
const RULES: u16 = 0x001D;

/// The flags of [`RULES`].
const NEEDS_KEY: u8 = 1;
const LIMITS_KEY: u8 = 2;
const JSON: u8 = 4;
const ENCODED: u8 = 8;

/// The parameters of SERVES.
#[derive(Debug, Default)]
pub(super) struct ServesParams {
    pub(super) appends: bool,
    pub(super) codecs: Vec<Compression>,
    pub(super) key_conditions: bool,
}

/// The parameters of RELAYED.
#[derive(Debug, Default)]
pub(super) struct RelayedParams {
    pub(super) rights: Option<TokenRights>,
    pub(super) binding: Option<Hash>,
    pub(super) address: Option<Box<str>>,
}

/// The parameters that describe a channel.
#[derive(Debug, Default)]
pub(super) struct ChannelParams {
    /// The payload format.
    pub(super) content: Option<Content>,
    /// The number of partitions.
    pub(super) partitions: Option<Partitions>,
}

/// Parses parameters to the end of the payload and ignores their values.
pub(super) fn params(input: &[u8]) -> Parsed<'_, ()> {
    walk(input, |_, _| Ok(()))
}

/// Like [`params`], but returns those of SERVES.
pub(super) fn serves_params(input: &[u8]) -> Parsed<'_, ServesParams> {
    let mut params = ServesParams::default();
    let (input, ()) = walk(input, |id, bytes| {
        match id {
            APPENDS => params.appends = true,
            CODECS => params.codecs = bytes.iter().copied().filter_map(Compression::from_code).collect(),
            KEY_CONDITIONS => params.key_conditions = true,
            _ => {}
        }
        Ok(())
    })?;
    Ok((input, params))
}

/// Appends the parameters of SERVES.
pub(super) fn put_serves_params(
    appends: bool,
    codecs: &[Compression],
    key_conditions: bool,
    out: &mut Vec<u8>,
) {
    if appends {
        out.u16(APPENDS);
        out.bytes16(&[]);
    }
    if !codecs.is_empty() {
        out.u16(CODECS);
        out.bytes16(&codecs.iter().map(|codec| codec.code()).collect::<Vec<_>>());
    }
    if key_conditions {
        out.u16(KEY_CONDITIONS);
        out.bytes16(&[]);
    }
}

/// Like [`params`], but returns the positions in APPEND since which its keys must be unchanged.
pub(super) fn append_params(input: &[u8]) -> Parsed<'_, Vec<Position>> {
    let mut found = None;
    let (input, ()) = walk_known(input, &[KEYS_UNCHANGED], |id, mut bytes| {
        if id != KEYS_UNCHANGED {
            return Ok(());
        }
        let mut positions = Vec::new();
        while let Ok((rest, next)) = position(bytes) {
            positions.push(next);
            bytes = rest;
        }
        if !bytes.is_empty() || !(1..=MAX_CONDITION_KEYS).contains(&positions.len()) {
            return Err(nom::Err::Error(FieldError::Invalid("positions")));
        }
        once(&mut found, positions, "positions")
    })?;
    Ok((input, found.unwrap_or_default()))
}

/// Appends the positions since which the keys of an append must be unchanged, if there are any.
pub(super) fn put_append_params(positions: &[Position], out: &mut Vec<u8>) {
    if !positions.is_empty() {
        let mut value = Vec::new();
        positions.iter().for_each(|position| value.position(*position));
        out.u16(KEYS_UNCHANGED);
        out.bytes16(&value);
    }
}

/// Like [`params`], but returns those of RELAYED, which has this number of tokens.
pub(super) fn relayed_params(input: &[u8], tokens: usize) -> Parsed<'_, RelayedParams> {
    let mut params = RelayedParams::default();
    let invalid = |field| nom::Err::Error(FieldError::Invalid(field));
    let (input, ()) = walk_known(input, &[RIGHTS, BINDING], |id, bytes| match id {
        RIGHTS => once(&mut params.rights, TokenRights::parse(bytes, tokens)?, "rights"),
        BINDING => once(&mut params.binding, bytes.try_into().map_err(|_| invalid("binding"))?, "binding"),
        ADDRESS if bytes.len() > MAX_PEER_TEXT => Err(invalid("address")),
        ADDRESS => once(&mut params.address, text(bytes, "address")?.into(), "address"),
        _ => Ok(()),
    })?;
    Ok((input, params))
}

/// Appends the address of a relayed peer, if there is one.
pub(super) fn put_relayed_address(address: Option<&str>, out: &mut Vec<u8>) {
    if let Some(address) = address.filter(|address| address.len() <= MAX_PEER_TEXT) {
        out.u16(ADDRESS);
        out.bytes16(address.as_bytes());
    }
}

/// Appends the rights of tokens by channel and the channel binding, if there are any.
pub(super) fn put_relayed_params(rights: &TokenRights, binding: Option<&Hash>, out: &mut Vec<u8>) {
    if !rights.bytes().is_empty() {
        out.u16(RIGHTS);
        out.bytes16(rights.bytes());
    }
    if let Some(binding) = binding {
        out.u16(BINDING);
        out.bytes16(binding);
    }
}

/// Like [`params`], but returns the payload format and the number of partitions.
pub(super) fn params_with_content(input: &[u8]) -> Parsed<'_, ChannelParams> {
    let mut params = ChannelParams::default();
    let (input, ()) = walk(input, |id, bytes| params.see(id, bytes))?;
    Ok((input, params))
}

/// The parameters of PUBLISH_OPEN.
#[derive(Debug, Default)]
pub(super) struct PublishOpenParams {
    pub(super) channel: ChannelParams,
    pub(super) settings: Option<Settings>,
    pub(super) required: Option<Settings>,
}

/// Like [`params`], but returns those of PUBLISH_OPEN.
pub(super) fn publish_open_params(input: &[u8]) -> Parsed<'_, PublishOpenParams> {
    let mut params = PublishOpenParams::default();
    let (input, ()) = walk(input, |id, bytes| match id {
        SETTINGS => once(&mut params.settings, only_settings(bytes)?, "settings"),
        REQUIRED => once(&mut params.required, only_settings(bytes)?, "required settings"),
        _ => params.channel.see(id, bytes),
    })?;
    Ok((input, params))
}

fn only_settings(bytes: &[u8]) -> Result<Settings, nom::Err<FieldError>> {
    match settings(bytes, Unknown::Refused)? {
        ([], settings) => Ok(settings),
        _ => Err(nom::Err::Error(FieldError::Invalid("settings"))),
    }
}

impl ChannelParams {
    fn see(&mut self, id: u16, bytes: &[u8]) -> Result<(), nom::Err<FieldError>> {
        match id {
            CONTENT => {
                let content = text(bytes, "content")?
                    .parse()
                    .map_err(|_| nom::Err::Error(FieldError::Invalid("content")))?;
                once(&mut self.content, content, "content")
            }
            PARTITIONS => once(&mut self.partitions, count(bytes)?, "partitions"),
            _ => Ok(()),
        }
    }
}

/// Which producers a node still knows in a log, and where the log ends. A publisher can tell from it whether a
/// next sequence number of 0 means that none of its records arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KnownProducers {
    /// The node knows every producer that has a record at this offset or a later one.
    pub from: Offset,
    /// The offset after the last record in the log. What is published on the stream comes at or after it.
    pub end: Offset,
}

/// The parameters of PUBLISH_OPENED.
#[derive(Debug, Default)]
pub(super) struct PublishParams {
    /// The number of partitions.
    pub(super) partitions: Option<Partitions>,
    /// Which producers the node still knows.
    pub(super) known: Option<KnownProducers>,
    pub(super) rules: Option<Rules>,
}

/// Like [`params`], but returns those of PUBLISH_OPENED.
pub(super) fn publish_params(input: &[u8]) -> Parsed<'_, PublishParams> {
    let mut params = PublishParams::default();
    let (input, ()) = walk(input, |id, bytes| match id {
        PARTITIONS => once(&mut params.partitions, count(bytes)?, "partitions"),
        KNOWN_PRODUCERS => once(&mut params.known, known_producers(bytes)?, "known producers"),
        RULES => once(&mut params.rules, rules(bytes)?, "rules"),
        _ => Ok(()),
    })?;
    Ok((input, params))
}

fn known_producers(bytes: &[u8]) -> Result<KnownProducers, nom::Err<FieldError>> {
    let offset = |at: usize| {
        let bytes = bytes.get(at..at + 8)?.try_into().ok()?;
        Some(Offset(u64::from_le_bytes(bytes))).filter(|offset| *offset != Offset::NONE)
    };
    let known = offset(0).zip(offset(8)).filter(|_| bytes.len() == 16);
    let known = known.map(|(from, end)| KnownProducers { from, end });
    known.ok_or(nom::Err::Error(FieldError::Invalid("known producers")))
}

/// Appends which producers the node still knows, if it says so.
pub(super) fn put_known_producers(known: Option<KnownProducers>, out: &mut Vec<u8>) {
    if let Some(KnownProducers { from, end }) = known {
        out.u16(KNOWN_PRODUCERS);
        out.u16(16);
        out.offset(from);
        out.offset(end);
    }
}

fn rules(bytes: &[u8]) -> Result<Rules, nom::Err<FieldError>> {
    // A later version may append further rules.
    let [flags, low, high, count_low, count_high, ..] = *bytes else {
        return Err(nom::Err::Error(FieldError::Invalid("rules")));
    };
    let partition = match [count_low, count_high] {
        [0, 0] => None,
        partitions => Some((u16::from_le_bytes([low, high]), count(&partitions)?)),
    };
    let payload = match flags & (JSON | ENCODED) {
        0 => PayloadRule::Any,
        JSON => PayloadRule::Json,
        _ => PayloadRule::Encoded,
    };
    Ok(Rules { needs_key: flags & NEEDS_KEY != 0, limits_key: flags & LIMITS_KEY != 0, partition, payload })
}

/// Appends the rules for a log's records, if it has any.
pub(super) fn put_rules(rules: &Rules, out: &mut Vec<u8>) {
    if rules.is_empty() {
        return;
    }
    let payload = match rules.payload {
        PayloadRule::Any => 0,
        PayloadRule::Json => JSON,
        PayloadRule::Encoded => ENCODED,
    };
    out.u16(RULES);
    out.u16(5);
    out.u8((u8::from(rules.needs_key) * NEEDS_KEY) | (u8::from(rules.limits_key) * LIMITS_KEY) | payload);
    out.u16(rules.partition.map_or(0, |(number, _)| number));
    out.u16(rules.partition.map_or(0, |(_, count)| count.get()));
}

fn count(bytes: &[u8]) -> Result<Partitions, nom::Err<FieldError>> {
    let count =
        <[u8; 2]>::try_from(bytes).ok().and_then(|bytes| Partitions::new(u16::from_le_bytes(bytes)).ok());
    count.ok_or(nom::Err::Error(FieldError::Invalid("partitions")))
}

/// Stores a parameter that may occur only once.
fn once<T>(slot: &mut Option<T>, value: T, field: &'static str) -> Result<(), nom::Err<FieldError>> {
    match slot.replace(value) {
        None => Ok(()),
        Some(_) => Err(nom::Err::Error(FieldError::Invalid(field))),
    }
}

/// Appends the number of partitions, if there is one.
pub(super) fn put_partitions(partitions: Option<Partitions>, out: &mut Vec<u8>) {
    if let Some(partitions) = partitions {
        out.u16(PARTITIONS);
        out.u16(2);
        out.u16(partitions.get());
    }
}

/// Appends the settings of a channel to create, and those that are required of an existing one, as far as there are any.
pub(super) fn put_publish_settings(new: &Settings, required: &Settings, out: &mut Vec<u8>) {
    for (id, settings) in [(SETTINGS, new), (REQUIRED, required)] {
        if !settings.is_empty() {
            let mut value = Vec::new();
            put_settings(settings, &mut value);
            out.u16(id);
            out.bytes16(&value);
        }
    }
}

/// Appends the payload format, if there is one.
pub(super) fn put_content(content: Option<&Content>, out: &mut Vec<u8>) {
    if let Some(content) = content {
        out.u16(CONTENT);
        out.bytes16(content.as_str().as_bytes());
    }
}

fn walk(input: &[u8], see: impl FnMut(u16, &[u8]) -> Result<(), nom::Err<FieldError>>) -> Parsed<'_, ()> {
    walk_known(input, &[], see)
}

/// Like [`walk`], for a frame that has these critical parameters.
fn walk_known<'a>(
    mut input: &'a [u8],
    critical: &[u16],
    mut see: impl FnMut(u16, &[u8]) -> Result<(), nom::Err<FieldError>>,
) -> Parsed<'a, ()> {
    while !input.is_empty() {
        let (rest, id) = le_u16(input)?;
        let (rest, len) = le_u16(rest)?;
        let (rest, bytes) = take(len)(rest)?;
        if id & CRITICAL != 0 && !critical.contains(&id) {
            return fail(FieldError::Param(id));
        }
        see(id, bytes)?;
        input = rest;
    }
    Ok((input, ()))
}

/// Appends a parameter without a meaning, derived from `nonce`, so that every implementation learns to ignore
/// unknown ones. Its id satisfies `id & 0x8F0F == 0x0A0A`, and it has 0 to 7 bytes.
pub(super) fn put_grease(nonce: &[u8; 16], out: &mut Vec<u8>) {
    let id = 0x0A0A | u16::from(nonce[0] & 0x70) << 8 | u16::from(nonce[1] & 0xF0);
    let len = nonce[2] & 7;
    out.u16(id);
    out.u16(len.into());
    out.all(&nonce[3..3 + usize::from(len)]);
}
