//! Server-sent events. Each has the position after it as its id, so that a browser resumes exactly.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::json;

use super::headers::StreamOffset;
use super::reader::{Reader, Stop};
use crate::response::Refusal;

/// The events for the reader's chunk, and for the reason why that ends.
pub(super) fn take(reader: &mut Reader, stop: &Stop, cursor: u64) -> Vec<u8> {
    let (mut out, id) = (Vec::new(), StreamOffset(reader.position).to_string());
    if !reader.chunk.is_empty() {
        let data = reader.chunk.take();
        let data = if reader.chunk.is_binary() { BASE64_STANDARD.encode(data).into_bytes() } else { data };
        push(&mut out, "data", &data, Some(&id));
    }
    let cursor = cursor.to_string();
    let control = match stop {
        Stop::Closed => json!({"streamNextOffset": id, "upToDate": true, "streamClosed": true}),
        Stop::UpToDate => json!({"streamNextOffset": id, "upToDate": true, "streamCursor": cursor}),
        Stop::Partial | Stop::Failed(_) => json!({"streamNextOffset": id, "streamCursor": cursor}),
    };
    push(&mut out, "control", control.to_string().as_bytes(), Some(&id));
    if let Stop::Failed(refusal) = stop {
        out.extend(error(refusal));
    }
    out
}

pub(super) fn error(refusal: &Refusal) -> Vec<u8> {
    let mut out = Vec::new();
    push(&mut out, "error", refusal.json().to_string().as_bytes(), None);
    out
}

/// Each line of the data gets its own field, so that none can pass for an event.
fn push(out: &mut Vec<u8>, kind: &str, mut data: &[u8], id: Option<&str>) {
    out.reserve(data.len() + data.len() / 16 + 512);
    out.extend(format!("event: {kind}\n").bytes());
    loop {
        let (line, rest) = data.split_at(memchr::memchr2(b'\r', b'\n', data).unwrap_or(data.len()));
        // Clients remove one space after the colon.
        out.extend_from_slice(if line.starts_with(b" ") { b"data: " } else { b"data:" });
        out.extend_from_slice(line);
        out.push(b'\n');
        match rest {
            [] => break,
            [b'\r', b'\n', rest @ ..] | [_, rest @ ..] => data = rest,
        }
    }
    if let Some(id) = id {
        out.extend(format!("id: {id}\n").bytes());
    }
    out.push(b'\n');
}
