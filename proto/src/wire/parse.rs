//! Parsers and writers for the fields of payloads.
//!
//! `nom` is used only inside `wire`. A parser allocates memory only for bytes that have arrived.

use std::time::Duration;

use nom::bytes::complete::take;
use nom::error::{ErrorKind, ParseError};
use nom::number::complete::{le_u8, le_u16, le_u32, le_u64};

use crate::batch::digest::Digest;
use crate::error_code::ErrorCode;
use crate::filter::FilterError;
use crate::types::{ChannelName, Content, Durability, Epoch, LogId, Offset, Position, Timestamp};

/// The result of a parser.
pub(super) type Parsed<'a, T> = nom::IResult<&'a [u8], T, FieldError>;

/// Why a payload cannot be decoded. `DecodeError` adds the type of the frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FieldError {
    /// The payload ends within a field.
    Short,
    /// The field has an invalid value.
    Invalid(&'static str),
    /// The parameter is unknown and must not be ignored.
    Param(u16),
    /// The filter is invalid.
    Filter(FilterError),
}

impl<'a> ParseError<&'a [u8]> for FieldError {
    fn from_error_kind(_: &'a [u8], _: ErrorKind) -> FieldError {
        FieldError::Short // the parsers of nom that are used here only fail at the end of the input
    }

    fn append(_: &'a [u8], _: ErrorKind, other: FieldError) -> FieldError {
        other
    }
}

pub(super) fn fail<T>(error: FieldError) -> Parsed<'static, T> {
    Err(nom::Err::Error(error))
}

pub(super) fn invalid<'a, T>(field: &'static str) -> Parsed<'a, T> {
    fail(FieldError::Invalid(field))
}

pub(super) fn array<const N: usize>(input: &[u8]) -> Parsed<'_, [u8; N]> {
    match input.split_first_chunk::<N>() {
        Some((array, rest)) => Ok((rest, *array)),
        None => fail(FieldError::Short),
    }
}

/// Parses `N` reserved bytes, which must be zero.
pub(super) fn zeros<const N: usize>(input: &[u8]) -> Parsed<'_, ()> {
    let (input, bytes) = array::<N>(input)?;
    if bytes == [0; N] { Ok((input, ())) } else { invalid("reserved") }
}

/// Parses a byte that must be 0 or 1.
pub(super) fn flag<'a>(input: &'a [u8], field: &'static str) -> Parsed<'a, bool> {
    match le_u8(input)? {
        (input, 0) => Ok((input, false)),
        (input, 1) => Ok((input, true)),
        _ => invalid(field),
    }
}

pub(super) fn bytes8(input: &[u8]) -> Parsed<'_, &[u8]> {
    let (input, len) = le_u8(input)?;
    take(len)(input)
}

pub(super) fn bytes16<'a>(input: &'a [u8], limit: usize, field: &'static str) -> Parsed<'a, &'a [u8]> {
    let (input, len) = le_u16(input)?;
    if usize::from(len) > limit {
        return invalid(field);
    }
    take(len)(input)
}

pub(super) fn text<'a>(bytes: &'a [u8], field: &'static str) -> Result<&'a str, nom::Err<FieldError>> {
    std::str::from_utf8(bytes).map_err(|_| nom::Err::Error(FieldError::Invalid(field)))
}

pub(super) fn name(input: &[u8]) -> Parsed<'_, ChannelName> {
    let (input, bytes) = bytes8(input)?;
    match ChannelName::new(text(bytes, "name")?) {
        Ok(name) => Ok((input, name)),
        Err(_) => invalid("name"),
    }
}

/// Parses an optional name. A zero byte means "none".
pub(super) fn maybe_name(input: &[u8]) -> Parsed<'_, Option<ChannelName>> {
    match input {
        [0, rest @ ..] => Ok((rest, None)),
        _ => name(input).map(|(input, name)| (input, Some(name))),
    }
}

/// Parses an optional payload format. A zero byte means "none".
pub(super) fn maybe_content(input: &[u8]) -> Parsed<'_, Option<Content>> {
    match bytes8(input)? {
        (input, []) => Ok((input, None)),
        (input, bytes) => match text(bytes, "content")?.parse() {
            Ok(content) => Ok((input, Some(content))),
            Err(_) => invalid("content"),
        },
    }
}

/// A value that can be a whole payload by itself.
pub(super) trait Payload: Sized {
    fn parse(input: &[u8]) -> Parsed<'_, Self>;
    fn put(&self, out: &mut Vec<u8>);
}

/// An empty payload.
impl Payload for () {
    fn parse(input: &[u8]) -> Parsed<'_, ()> {
        Ok((input, ()))
    }

    fn put(&self, _: &mut Vec<u8>) {}
}

impl Payload for u64 {
    fn parse(input: &[u8]) -> Parsed<'_, u64> {
        le_u64(input)
    }

    fn put(&self, out: &mut Vec<u8>) {
        out.u64(*self);
    }
}

impl Payload for u16 {
    fn parse(input: &[u8]) -> Parsed<'_, u16> {
        le_u16(input)
    }

    fn put(&self, out: &mut Vec<u8>) {
        out.u16(*self);
    }
}

impl Payload for ErrorCode {
    fn parse(input: &[u8]) -> Parsed<'_, ErrorCode> {
        le_u16(input).map(|(input, code)| (input, ErrorCode(code)))
    }

    fn put(&self, out: &mut Vec<u8>) {
        out.u16(self.0);
    }
}

/// "No offset" is invalid here.
impl Payload for Offset {
    fn parse(input: &[u8]) -> Parsed<'_, Offset> {
        match offset(input)? {
            (_, Offset::NONE) => invalid("offset"),
            parsed => Ok(parsed),
        }
    }

    fn put(&self, out: &mut Vec<u8>) {
        out.offset(*self);
    }
}

impl Payload for ChannelName {
    fn parse(input: &[u8]) -> Parsed<'_, ChannelName> {
        name(input)
    }

    fn put(&self, out: &mut Vec<u8>) {
        out.bytes8(self.as_str().as_bytes());
    }
}

impl Payload for Digest {
    fn parse(input: &[u8]) -> Parsed<'_, Digest> {
        let (input, number) = le_u64(input)?;
        match Digest::from_number(number) {
            Some(digest) => Ok((input, digest)),
            None => invalid("digest"),
        }
    }

    fn put(&self, out: &mut Vec<u8>) {
        out.u64(self.get());
    }
}

pub(super) fn durability(input: &[u8]) -> Parsed<'_, Durability> {
    let (input, code) = le_u8(input)?;
    match Durability::from_code(code) {
        Some(durability) => Ok((input, durability)),
        None => invalid("durability"),
    }
}

pub(super) fn log(input: &[u8]) -> Parsed<'_, LogId> {
    array(input).map(|(input, id)| (input, LogId(id)))
}

pub(super) fn epoch(input: &[u8]) -> Parsed<'_, Epoch> {
    le_u32(input).map(|(input, epoch)| (input, Epoch(epoch)))
}

pub(super) fn offset(input: &[u8]) -> Parsed<'_, Offset> {
    le_u64(input).map(|(input, offset)| (input, Offset(offset)))
}

pub(super) fn position(input: &[u8]) -> Parsed<'_, Position> {
    let (input, log) = log(input)?;
    let (input, epoch) = epoch(input)?;
    let (input, offset) = offset(input)?;
    Ok((input, Position { log, epoch, offset }))
}

/// Parses an optional offset.
pub(super) fn maybe_offset(input: &[u8]) -> Parsed<'_, Option<Offset>> {
    offset(input).map(|(input, offset)| (input, (offset != Offset::NONE).then_some(offset)))
}

pub(super) fn timestamp(input: &[u8]) -> Parsed<'_, Timestamp> {
    le_u64(input).map(|(input, nanos)| (input, Timestamp(nanos.cast_signed())))
}

pub(super) fn millis(input: &[u8]) -> Parsed<'_, Duration> {
    le_u32(input).map(|(input, millis)| (input, Duration::from_millis(millis.into())))
}

/// The longest prefix of `text` that has at most `limit` bytes and ends at a character boundary.
pub(crate) fn cut(text: &str, limit: usize) -> &str {
    let mut end = text.len().min(limit);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

/// Writers for fields. All of them append.
pub(super) trait Put {
    fn u8(&mut self, value: u8);
    fn u16(&mut self, value: u16);
    fn u32(&mut self, value: u32);
    fn u64(&mut self, value: u64);
    fn all(&mut self, bytes: &[u8]);

    fn zeros<const N: usize>(&mut self) {
        self.all(&[0; N]);
    }

    fn offset(&mut self, offset: Offset) {
        self.u64(offset.0);
    }

    fn position(&mut self, position: Position) {
        self.all(&position.log.0);
        self.u32(position.epoch.0);
        self.offset(position.offset);
    }

    fn timestamp(&mut self, time: Timestamp) {
        self.u64(time.0.cast_unsigned());
    }

    /// Appends whole milliseconds. Saturates.
    fn millis(&mut self, duration: Duration) {
        self.u32(u32::try_from(duration.as_millis()).unwrap_or(u32::MAX));
    }

    /// Appends a length of one byte and the bytes. Their types ensure that there are at most 255.
    fn bytes8(&mut self, bytes: &[u8]) {
        let len = u8::try_from(bytes.len()).unwrap_or(u8::MAX);
        self.u8(len);
        self.all(&bytes[..usize::from(len)]);
    }

    /// Appends an optional name. A zero byte means "none".
    fn maybe_name(&mut self, name: Option<&ChannelName>) {
        self.bytes8(name.map_or("", ChannelName::as_str).as_bytes());
    }

    /// Appends a length of one byte and the text, cut to `limit` bytes.
    fn text8(&mut self, text: &str, limit: usize) {
        self.bytes8(cut(text, limit).as_bytes());
    }

    /// Appends a length of two bytes and the bytes.
    fn bytes16(&mut self, bytes: &[u8]) {
        let len = u16::try_from(bytes.len()).unwrap_or(u16::MAX);
        self.u16(len);
        self.all(&bytes[..usize::from(len)]);
    }
}

impl Put for Vec<u8> {
    fn u8(&mut self, value: u8) {
        self.push(value);
    }

    fn u16(&mut self, value: u16) {
        self.all(&value.to_le_bytes());
    }

    fn u32(&mut self, value: u32) {
        self.all(&value.to_le_bytes());
    }

    fn u64(&mut self, value: u64) {
        self.all(&value.to_le_bytes());
    }

    fn all(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }
}
