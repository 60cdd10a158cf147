//! Escapes control characters in text that others wrote, before a terminal shows it.
//!
//! A payload with an escape sequence could clear the screen, change the window's title or imitate another line; one with a
//! direction override reads differently from what it is. Pipes and files get every byte as it was sent.

use std::io::Write;

/// Whether the parts of a record are escaped when they are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Escape {
    /// Every byte is written as it was sent.
    Off,
    /// Control characters, and bytes that are not UTF-8, are written as escapes.
    On,
}

impl Escape {
    /// Appends `bytes` to `out`.
    pub(crate) fn push(self, out: &mut Vec<u8>, bytes: &[u8]) {
        match self {
            Escape::Off => out.extend_from_slice(bytes),
            Escape::On => push_escaped(out, bytes),
        }
    }

    /// Appends `text`, which is JSON, to `out`. JSON has escapes of its own, so its value stays the same.
    pub(crate) fn push_json(self, out: &mut Vec<u8>, text: &[u8]) {
        match std::str::from_utf8(text) {
            Ok(text) if self == Escape::On => {
                for c in text.chars() {
                    if is_control(c) && c != '\n' {
                        // All of these characters have 16 bits. Writing to a Vec cannot fail.
                        let _ = write!(out, "\\u{:04x}", u32::from(c));
                    } else {
                        out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
                    }
                }
            }
            _ => out.extend_from_slice(text),
        }
    }
}

/// Whether a terminal acts on `c` instead of showing it: it is a control character, or changes the writing direction.
#[doc(hidden)]
pub fn is_control(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Tabs, newlines, and a carriage return at the end of a line stay as they are.
fn push_escaped(out: &mut Vec<u8>, bytes: &[u8]) {
    let mut rest = bytes;
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            rest = &rest[c.len_utf8()..];
            let ends_line = c == '\r' && matches!(rest.first(), None | Some(b'\n'));
            if !is_control(c) || ends_line || matches!(c, '\n' | '\t') {
                out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
            } else {
                let _ = write!(out, "{}", c.escape_default());
            }
        }
        rest = &rest[chunk.invalid().len()..];
        for byte in chunk.invalid() {
            let _ = write!(out, "\\x{byte:02x}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn escaped(bytes: &[u8]) -> String {
        let mut out = Vec::new();
        Escape::On.push(&mut out, bytes);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn control_characters_and_invalid_utf_8_are_escaped() {
        assert_eq!(escaped(b"\x1b[2J\x07\x7f"), r"\u{1b}[2J\u{7}\u{7f}");
        assert_eq!(
            escaped("\u{9b}31m \u{202e}txt.exe \u{2066}\u{200f}".as_bytes()),
            r"\u{9b}31m \u{202e}txt.exe \u{2066}\u{200f}"
        );
        assert_eq!(
            escaped(b"a\rb\r\nc\r"),
            "a\\rb\r\nc\r",
            "only at the end of a line a carriage return overwrites nothing"
        );
        assert_eq!(escaped(b"\xff\xc3\x28\x80"), r"\xff\xc3(\x80");
    }

    #[test]
    fn visible_text_is_unchanged() {
        for plain in ["", "tab\there", "two\nlines", "Grüße, 世界 🙂 שלום"] {
            assert_eq!(escaped(plain.as_bytes()), plain);
        }
    }

    #[test]
    fn without_escaping_every_byte_is_unchanged() {
        let all: Vec<u8> = (0..=255).collect();
        let mut out = Vec::new();
        Escape::Off.push(&mut out, &all);
        assert_eq!(out, all);
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let line = "{\"a\":\"\\u001b \u{7f} \u{202e} ü\"}\n";
        let mut out = Vec::new();
        Escape::On.push_json(&mut out, line.as_bytes());
        assert_eq!(String::from_utf8(out.clone()).unwrap(), "{\"a\":\"\\u001b \\u007f \\u202e ü\"}\n");
        let value = |text: &[u8]| serde_json::from_slice::<serde_json::Value>(text).unwrap();
        assert_eq!(value(&out), value(line.as_bytes()));
    }
}
