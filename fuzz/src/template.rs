//! Templates: text is written as it stands, encoded fields can be read back, and no record controls a terminal.

use base64::prelude::{BASE64_STANDARD, Engine};
use netchan_formats::{Encoder, Escape, Style, fixture, is_control};
use netchan_proto::{ChannelName, NewRecord};

use crate::Operations;

/// A line with a template, and the content of all fields of a record.
pub fn template(data: &[u8]) {
    let mut input = Operations::new(data);
    let (text, value) = (input.line(), input.rest());
    let record = NewRecord::new(value.to_vec()).key(value.to_vec()).header("a", value);
    let write = |text: &str, escape| Some(written(Style::Template(text.parse().ok()?), escape, &record));
    let valid = |text: &str| write(text, Escape::Off).expect("a valid template");

    assert_eq!(valid(&text.replace('\\', r"\\").replace('%', "%%")), text.as_bytes());
    assert_eq!(BASE64_STANDARD.decode(valid("%s{base64}")).as_deref(), Ok(value));
    assert_eq!(serde_json::from_slice(&valid("%h{a}{json}")).ok(), Some(String::from_utf8_lossy(value)));
    let escapes: String =
        valid("%k{hex}").chunks(2).map(|pair| format!(r"\x{}", pair.escape_ascii())).collect();
    assert_eq!(valid(&escapes), value);

    let Some(once) = write(&text, Escape::On) else { return };
    assert_eq!(write(&format!("{text}|{text}"), Escape::On), Some([&once[..], &once].join(&b'|')));
    if !text.contains(|c| c == '\\' || is_control(c)) {
        let shown = String::from_utf8(once).expect("other bytes are escaped");
        assert!(!shown.contains(|c| is_control(c) && !"\t\r\n".contains(c)), "{shown:?}");
    }
}

/// The bytes that a receiver writes for a record.
pub(crate) fn written(style: Style, escape: Escape, record: &NewRecord) -> Vec<u8> {
    let channel = ChannelName::new("orders").expect("a valid name");
    let (received, mut out) = (fixture::received(std::slice::from_ref(record)), Vec::new());
    let position = || unreachable!("positions are not written by default");
    Encoder::new(style, Vec::new(), escape).push(&mut out, &channel, position, &received[0]);
    out
}
