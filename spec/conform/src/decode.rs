//! Cuts a peer's bytes into frames, batches and messages, and checks each by itself.
//!
//! The functions return the first unit with its size in bytes, or `None` until all of it has arrived.

use crate::layouts::{Place, Reader, TABLES};
use crate::value::{Item, NONE, Value};

pub(crate) const FRAME_HEADER: usize = 16;
const BATCH_HEADER: usize = 64;
const MAX_FRAME: u64 = 65_792;
const MAX_BODY: u64 = 16_908_352;
const MAX_BATCH_RECORDS: u64 = 65_536;
const MAX_MESSAGE: u64 = 16_908_320;
pub(crate) const TAGGED: u64 = 1 << 31;
pub(crate) const NO_KEY: u64 = u32::MAX as u64;
const HAS_PRODUCER: u64 = 1;
pub(crate) const SPARSE: u64 = 2;

type Decoded<T> = Result<Option<(T, usize)>, String>;

pub(crate) fn crc(bytes: &[u8]) -> u64 {
    crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, bytes)
}

pub(crate) fn frame(bytes: &[u8]) -> Decoded<Item> {
    let Some(header) = bytes.get(..FRAME_HEADER) else { return Ok(None) };
    let header = TABLES.layout("FRAME_HEADER")?.decode(header)?;
    ensure!(header.number("header.crc")? == crc(&bytes[..12]), "a frame has a wrong CRC (NC-FRM-003)");
    ensure!(header.number("header.flags")? == 0, "a frame has flags (NC-FRM-004)");
    let (length, frame_type) = (header.number("header.len")?, header.number("header.type")?);
    ensure!(length <= MAX_FRAME, "a frame has {length} bytes (NC-FRM-005)");
    let Some(payload) = Reader(&bytes[FRAME_HEADER..]).take(length) else { return Ok(None) };
    let layout = match TABLES.frame(frame_type) {
        Some(layout) => layout,
        None if frame_type & 0x80 != 0 => TABLES.layout("UNKNOWN")?,
        None => return Err(format!("a frame has the unexpected type {frame_type:#04x} (NC-FRM-012)")),
    };
    let stream = header.number("stream")?;
    match (layout.name, layout.place) {
        ("ERROR" | "UNKNOWN", _) => {}
        (name, Place::Connection) => ensure!(stream == 0, "{name} is on stream {stream} (NC-FRM-016)"),
        (name, _) => ensure!(stream != 0, "{name} is on stream 0 (NC-FRM-017)"),
    }
    Ok(Some((layout.decode(payload)?.with("stream", stream), FRAME_HEADER + payload.len())))
}

pub(crate) struct Batch {
    pub(crate) header: Item,
    pub(crate) records: Vec<Item>,
}

pub(crate) fn batch(bytes: &[u8], seed: &[u8]) -> Decoded<Batch> {
    let Some((head, rest)) = bytes.split_at_checked(BATCH_HEADER) else { return Ok(None) };
    ensure!(head.starts_with(b"NCB1"), "a batch lacks its magic (NC-BAT-001)");
    let header = TABLES.layout("BATCH")?.decode(head)?;
    let field = |name| header.number(name);
    let header_crc = crc(&[seed, &head[8..]].concat());
    ensure!(field("header_crc")? == header_crc, "a batch has a wrong header CRC (NC-BAT-003)");
    let (length, count, span) = (field("length")?, field("count")?, field("span")?);
    ensure!(length <= MAX_BODY && count <= MAX_BATCH_RECORDS, "a batch is too large (NC-BAT-006)");
    ensure!(field("kind")? == 0, "a batch is not of kind 0 (NC-STR-021, NC-PUB-006)");
    ensure!(field("codec")? == 0, "a batch is compressed (NC-STR-050, NC-PUB-006)");
    ensure!(field("attributes")? <= HAS_PRODUCER | SPARSE, "a batch has unknown attributes (NC-BAT-005)");
    ensure!(field("base")?.saturating_add(span) < NONE, "the offsets of a batch overflow (NC-BAT-007)");
    ensure!(span > 0, "a batch covers no offset (NC-BAT-010)");

    let Some(padded) = Reader(rest).take(length.next_multiple_of(8)) else { return Ok(None) };
    let (body, padding) = padded.split_at(length as usize);
    ensure!(field("body_crc")? == crc(body), "a batch has a wrong body CRC (NC-BAT-004)");
    ensure!(padding.iter().all(|byte| *byte == 0), "the padding of a batch is not zero (NC-BAT-013)");
    let records = records(&header, Reader(body))?;
    Ok(Some((Batch { header, records }, BATCH_HEADER + padded.len())))
}

fn records(header: &Item, mut body: Reader<'_>) -> Result<Vec<Item>, String> {
    const CUT: &str = "the records of a batch do not end with its body (NC-BAT-020)";
    let field = |name| header.number(name);
    let is_sparse = field("attributes")? & SPARSE != 0;
    ensure!(is_sparse || field("count")? == field("span")?, "count and span of a batch differ (NC-BAT-009)");
    if field("attributes")? & HAS_PRODUCER != 0 {
        body.take(24).ok_or("a batch lacks its producer (NC-BAT-015)")?;
    }
    let (mut records, mut last_delta, mut last_index) = (Vec::new(), None, None);
    for index in 0..field("count")? {
        let (length, delta) = (body.integer(4).ok_or(CUT)?, body.integer(4).ok_or(CUT)?);
        let index = if is_sparse { body.integer(4).ok_or(CUT)? } else { index };
        ensure!(Some(delta) > last_delta, "the times in a batch do not increase (NC-BAT-016)");
        ensure!(is_sparse || index > 0 || delta == 0, "the first time delta is not 0 (NC-BAT-017)");
        ensure!(Some(index) > last_index && index < field("span")?, "an offset delta is wrong (NC-BAT-019)");
        (last_delta, last_index) = (Some(delta), Some(index));

        let content = body.take(length & !TAGGED).ok_or(CUT)?;
        let record = Item::new("RECORD")
            .with("offset", field("base")? + index)
            .with("time", field("time")?.wrapping_add(delta))
            .with("epoch", field("epoch")?)
            .with("remaining", field("span")? - index - 1);
        records.push(match length & TAGGED {
            0 => record.with("key", NONE).with("headers", "").with("payload", content),
            _ => with_tags(record, content).ok_or("key and headers exceed their record (NC-BAT-021)")?,
        });
    }
    ensure!(body.0.is_empty(), "{CUT}");
    ensure!(
        is_sparse || last_delta == Some(field("last_delta")?),
        "the last time delta is wrong (NC-BAT-017)"
    );
    Ok(records)
}

pub(crate) fn message(bytes: &[u8]) -> Decoded<Item> {
    let Some(length) = Reader(bytes).integer(4) else { return Ok(None) };
    ensure!((32..=MAX_MESSAGE).contains(&length), "a message has the length {length} (NC-WRK-005)");
    let Some(bytes) = Reader(bytes).take(4 + length) else { return Ok(None) };
    let fields = TABLES.layout("MESSAGE")?.decode(bytes)?;
    let name = TABLES.messages.name(fields.number("kind")?);
    let mut message = Item::new(name.ok_or("a message has an undefined kind (NC-WRK-005)")?);
    for field in ["number", "detail", "time"] {
        message = message.with(field, fields.number(field)?);
    }
    let message = with_tags(message, fields.bytes("content")?);
    Ok(Some((message.ok_or("key and headers exceed their message (NC-WRK-005)")?, bytes.len())))
}

fn with_tags(item: Item, content: &[u8]) -> Option<Item> {
    let mut content = Reader(content);
    let (key_length, headers_length) = (content.integer(4)?, content.integer(4)?);
    let key = if key_length == NO_KEY { Value::Number(NONE) } else { content.take(key_length)?.into() };
    Some(item.with("key", key).with("headers", content.take(headers_length)?).with("payload", content.0))
}
