//! Text as other systems save it: with a byte-order mark, in UTF-16, with CRLF; and input that is no text at all.

use std::io::{self, Read};

const MARK: &[u8] = b"\xef\xbb\xbf";

/// What the first bytes of an input show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// UTF-16, after this many bytes of a byte-order mark.
    Utf16 { is_big_endian: bool, mark: usize },
    /// Compressed, or an archive: the format, a command that prints what is in it, and one that unpacks it in its place.
    Packed { format: &'static str, print: &'static str, unpack: &'static str },
}

impl Kind {
    /// Recognises an input by its first bytes. `None` for UTF-8, and whatever else can be sent as lines.
    pub fn of(first: &[u8]) -> Option<Kind> {
        let packed = |format, print, unpack| Some(Kind::Packed { format, print, unpack });
        match first {
            [0xff, 0xfe, ..] => Some(Kind::Utf16 { is_big_endian: false, mark: 2 }),
            [0xfe, 0xff, ..] => Some(Kind::Utf16 { is_big_endian: true, mark: 2 }),
            [1..=0x7f, 0, 1..=0x7f, 0, ..] => Some(Kind::Utf16 { is_big_endian: false, mark: 0 }),
            [0, 1..=0x7f, 0, 1..=0x7f, ..] => Some(Kind::Utf16 { is_big_endian: true, mark: 0 }),
            [0x1f, 0x8b, 8, ..] => packed("gzip", "gzip -dc", "gzip -d"),
            [0x28, 0xb5, 0x2f, 0xfd, ..] => packed("zstd", "zstd -dc", "zstd -d"),
            [0xfd, b'7', b'z', b'X', b'Z', ..] => packed("xz", "xz -dc", "xz -d"),
            [b'B', b'Z', b'h', b'1'..=b'9', ..] => packed("bzip2", "bzip2 -dc", "bzip2 -d"),
            [b'P', b'K', 3, 4, ..] => packed("a zip archive, or a spreadsheet", "unzip -p", "unzip"),
            _ => None,
        }
    }

    /// What is wrong with sending this as text, and what to do.
    pub fn advice(self) -> String {
        match self {
            Kind::Utf16 { .. } => {
                "is UTF-16; to send its text, convert it with: iconv -f UTF-16 -t UTF-8".into()
            }
            Kind::Packed { format, unpack: "unzip", .. } => {
                format!(
                    "is not text but {format}; to send what is in it, unpack it with `unzip -p`, or save it as CSV"
                )
            }
            Kind::Packed { format, print, .. } => {
                format!("is not text but {format}; to send what is in it, unpack it with: {print}")
            }
        }
    }
}

/// A line without the NUL bytes before it, which a truncation or a power failure leaves in a file.
pub fn after_nuls(line: &[u8]) -> &[u8] {
    &line[line.iter().take_while(|byte| **byte == 0).count()..]
}

/// A line without a byte-order mark at its beginning, and without the carriage return of CRLF.
pub fn trim(line: &[u8]) -> &[u8] {
    let line = line.strip_prefix(MARK).unwrap_or(line);
    line.strip_suffix(b"\r").unwrap_or(line)
}

/// The text of a small file.
///
/// # Errors
/// Says where the file is not text.
pub fn text(bytes: Vec<u8>) -> Result<String, String> {
    let bytes = match Kind::of(&bytes) {
        Some(Kind::Utf16 { .. }) => {
            let mut text = Vec::new();
            // Reading from memory cannot fail.
            let _ = Utf8Reader::new(&bytes[..]).read_to_end(&mut text);
            text
        }
        Some(packed) => return Err(format!("it {}", packed.advice())),
        None => bytes,
    };
    let text = String::from_utf8(bytes).map_err(|error| {
        let at = error.utf8_error().valid_up_to();
        let line = error.as_bytes()[..at].iter().filter(|&&byte| byte == b'\n').count() + 1;
        format!("line {line}: {}", not_utf8(&error.as_bytes()[at..]))
    })?;
    Ok(text.strip_prefix('\u{feff}').map(str::to_owned).unwrap_or(text))
}

/// The message for text that goes on with these bytes.
pub(crate) fn not_utf8(rest: &[u8]) -> String {
    let byte = rest.first().copied().unwrap_or_default();
    format!(
        "the byte 0x{byte:02x} is not UTF-8; if the whole file has another encoding, convert it: iconv -f WINDOWS-1252 -t UTF-8"
    )
}

/// Reads UTF-16 as UTF-8, and everything else as it is. It knows by the first bytes.
#[derive(Debug)]
pub struct Utf8Reader<R> {
    input: R,
    state: State,
    /// Bytes that were read and do not make a character yet.
    rest: Vec<u8>,
    /// Text that was not returned yet, from this position on.
    text: Vec<u8>,
    position: usize,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Start,
    AsIs,
    Utf16 { is_big_endian: bool },
    End,
}

impl<R: Read> Utf8Reader<R> {
    /// Reads from `input`.
    pub fn new(input: R) -> Utf8Reader<R> {
        Utf8Reader { input, state: State::Start, rest: Vec::new(), text: Vec::new(), position: 0 }
    }

    /// Decides on the encoding, unless the next bytes may still show UTF-16. So a short line of a pipe does not wait for the next.
    fn detect(&mut self, is_end: bool) {
        let is_undecided = matches!(
            self.rest[..],
            [0..=0x7f | 0xfe | 0xff]
                | [1..=0x7f, 0]
                | [0, 1..=0x7f]
                | [1..=0x7f, 0, 1..=0x7f]
                | [0, 1..=0x7f, 0]
        );
        if let Some(Kind::Utf16 { is_big_endian, mark }) = Kind::of(&self.rest) {
            self.state = State::Utf16 { is_big_endian };
            self.rest.drain(..mark);
        } else if is_end || !is_undecided {
            self.state = if is_end { State::End } else { State::AsIs };
            self.text = std::mem::take(&mut self.rest);
        }
    }

    /// Turns whole characters of `rest` into text; all of it at the end of the input.
    fn convert(&mut self, is_big_endian: bool, is_end: bool) {
        let unit = |&pair: &[u8; 2]| {
            if is_big_endian { u16::from_be_bytes(pair) } else { u16::from_le_bytes(pair) }
        };
        let mut units: Vec<u16> = self.rest.as_chunks().0.iter().map(unit).collect();
        let is_first_half = |unit: &u16| (0xd800..0xdc00).contains(unit);
        if !is_end && units.last().is_some_and(is_first_half) {
            units.pop();
        }
        self.rest.drain(..units.len() * 2);
        if is_end && !self.rest.is_empty() {
            units.push(0xfffd);
        }
        self.text.clear();
        self.position = 0;
        let mut bytes = [0; 4];
        for character in char::decode_utf16(units) {
            let character = character.unwrap_or(char::REPLACEMENT_CHARACTER);
            self.text.extend_from_slice(character.encode_utf8(&mut bytes).as_bytes());
        }
    }
}

impl<R: Read> Read for Utf8Reader<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        loop {
            if self.position < self.text.len() || into.is_empty() {
                let count = (&self.text[self.position..]).read(into)?;
                self.position += count;
                return Ok(count);
            }
            match self.state {
                State::AsIs => return self.input.read(into),
                State::End => return Ok(0),
                State::Start | State::Utf16 { .. } => {}
            }
            let read = self.input.read(into)?;
            self.rest.extend_from_slice(&into[..read]);
            let is_end = read == 0;
            if let State::Start = self.state {
                self.detect(is_end);
            }
            if let State::Utf16 { is_big_endian } = self.state {
                self.convert(is_big_endian, is_end);
                if is_end {
                    self.state = State::End;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns at most `.1` bytes per read.
    struct Slowly<'a>(&'a [u8], usize);

    impl Read for Slowly<'_> {
        fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
            let count = self.0.len().min(self.1).min(into.len());
            into[..count].copy_from_slice(&self.0[..count]);
            self.0 = &self.0[count..];
            Ok(count)
        }
    }

    fn utf16(text: &str, is_big_endian: bool) -> Vec<u8> {
        let bytes = |unit: u16| if is_big_endian { unit.to_be_bytes() } else { unit.to_le_bytes() };
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn utf16_is_read_as_utf8_whatever_the_sizes_of_reads() {
        let text = "{\"a\":\"ü🙂\"}\r\n{}\n";
        for is_big_endian in [false, true] {
            for mark in ["\u{feff}", ""] {
                let input = utf16(&format!("{mark}{text}"), is_big_endian);
                for step in [1, 3, 1000] {
                    let mut found = String::new();
                    Utf8Reader::new(Slowly(&input, step)).read_to_string(&mut found).unwrap();
                    assert_eq!(found, text, "{is_big_endian} {mark:?} {step}");
                }
            }
        }
        let mut broken = utf16("\u{feff}ab", false);
        broken.extend([0x3d, 0xd8, 0x41]);
        let mut found = String::new();
        Utf8Reader::new(&broken[..]).read_to_string(&mut found).unwrap();
        assert_eq!(found, "ab\u{fffd}\u{fffd}", "what is cut off is replaced");
    }

    #[test]
    fn other_input_stays_as_it_is() {
        for input in [&b""[..], b"a", b"\xef\xbb\xbfab\xff", b"\0\0\0\0", b"a\0b"] {
            let mut found = Vec::new();
            Utf8Reader::new(input).read_to_end(&mut found).unwrap();
            assert_eq!(found, input);
        }
    }

    #[test]
    fn a_short_first_line_is_returned_without_another_read() {
        let mut reader = Utf8Reader::new(Slowly(b"a\nb\n", 2));
        assert_eq!(reader.read(&mut []).unwrap(), 0);
        assert_eq!((reader.read(&mut [0; 8]).unwrap(), reader.input.0), (2, &b"b\n"[..]));
    }

    #[test]
    fn a_small_file_is_text_or_the_message_says_why_not() {
        assert_eq!(text(b"\xef\xbb\xbfa = 1\r\n".to_vec()).unwrap(), "a = 1\r\n");
        assert_eq!(text(utf16("\u{feff}ü", false)).unwrap(), "ü");
        let error = text(b"a\nb\xe9\n".to_vec()).unwrap_err();
        assert!(error.starts_with("line 2: the byte 0xe9 is not UTF-8"), "{error}");
        assert!(text(b"\x1f\x8b\x08\0".to_vec()).unwrap_err().contains("gzip"));
    }
}
