//! Encodings: UTF-16 becomes the text that `std` makes of it, and other input stays as it is, however it is read.

use std::io::Read;

use netchan_formats::Utf8Reader;
use netchan_formats::encoding::{Kind, text};

use crate::{Operations, Trickle};

/// The size of reads from the input, that of reads from the converter, and the input.
pub fn encoding(data: &[u8]) {
    let mut operations = Operations::new(data);
    let (inner, outer, input) = (operations.step(), operations.step(), operations.rest());
    let kind = Kind::of(input);
    let expected = match kind {
        Some(Kind::Utf16 { is_big_endian, mark }) => from_utf16(&input[mark..], is_big_endian).into_bytes(),
        _ => input.to_vec(),
    };
    let mut found = Vec::new();
    Trickle(Utf8Reader::new(Trickle(input, inner)), outer).read_to_end(&mut found).expect("it is in memory");
    assert_eq!(found, expected);

    let expected = str::from_utf8(&expected).ok().filter(|_| !matches!(kind, Some(Kind::Packed { .. })));
    let expected = expected.map(|text| text.strip_prefix('\u{feff}').unwrap_or(text));
    assert_eq!(text(input.to_vec()).ok().as_deref(), expected);
}

fn from_utf16(bytes: &[u8], is_big_endian: bool) -> String {
    let unit = if is_big_endian { u16::from_be_bytes } else { u16::from_le_bytes };
    let units: Vec<_> = bytes.chunks(2).map(|pair| pair.try_into().map_or(0xfffd, unit)).collect();
    String::from_utf16_lossy(&units)
}
