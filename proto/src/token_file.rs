//! The contents of a file with tokens (docs/access.md).
//!
//! A label or a comment must never pass for a secret, and nothing in its text tells it from a passphrase. So beside a generated token,
//! other text counts only if that token was [made to replace it](replacing). Anything doubtful is an error.

use std::borrow::Cow;

use sha2::{Digest, Sha256};

/// The beginning of a generated token.
pub const PREFIX: &str = "netchan_";
/// Its length, with 32 bytes in base64url.
const LEN: usize = PREFIX.len() + 43;
/// The end of the characters after the prefix that can be the check of a passphrase.
const CHECK_END: usize = PREFIX.len() + 8;

/// A line that may or may not be meant as a secret. The message does not quote it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "line {0} is neither a generated token nor a comment. Begin a comment with `# `. To replace a passphrase, leave it alone in the \
     file, and run `netchan token --file`"
)]
pub struct UnclearLine(usize);

/// The tokens of a file, in order and each once. A file of comments has none.
///
/// # Errors
/// [`UnclearLine`]
pub fn parse(contents: &[u8]) -> Result<Vec<Vec<u8>>, UnclearLine> {
    let text = decode(contents);
    let line_break = if text.contains(&b'\n') { b'\n' } else { b'\r' };
    let lines = (1..).zip(text.split(|byte| *byte == line_break).map(without_break));
    let (comments, lines): (Vec<_>, Vec<_>) =
        lines.filter(|(_, line)| !line.trim_ascii().is_empty()).partition(|(_, line)| is_comment(line));
    let has_generated = contains_generated(&text);
    // Random bytes can have a line that looks like a comment.
    let is_binary = text.iter().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace());
    if !has_generated && (is_binary || comments.is_empty() && !lines.is_empty()) {
        // Earlier releases take a byte order mark for a part of the passphrase, and so may the peers.
        let mut forms = vec![without_break(contents).to_vec(), without_break(&text).to_vec()];
        forms.dedup();
        return Ok(forms);
    }
    let is_passphrase = |line: &[u8]| match lines.len() {
        // A remark must not become the secret when the token beside it is commented out.
        1 => !has_generated && !line.trim_ascii().starts_with(b"#"),
        _ => lines
            .iter()
            .filter_map(|(_, other)| generated(other))
            .any(|token| replacing(token, line) == token),
    };
    let mut tokens = Vec::new();
    for &(number, line) in &lines {
        let token = generated(line).or_else(|| is_passphrase(line).then_some(line));
        let token = token.ok_or(UnclearLine(number))?.to_vec();
        if !tokens.contains(&token) {
            tokens.push(token);
        }
    }
    Ok(tokens)
}

/// The generated tokens of a file, whatever its other lines are.
#[must_use]
pub fn generated_in(contents: &[u8]) -> Vec<Vec<u8>> {
    let text = decode(contents);
    let lines = text.split(|byte| b"\r\n".contains(byte)).filter_map(generated);
    parse(&lines.collect::<Vec<_>>().join(&b'\n')).unwrap_or_default()
}

/// Changes a generated token so that a file may have it beside `passphrase`. It keeps 208 random bits, and the form that earlier
/// releases know.
#[must_use]
pub fn replacing(token: &[u8], passphrase: &[u8]) -> Vec<u8> {
    let random = token.get(CHECK_END..).unwrap_or_default();
    let hash = Sha256::new().chain_update(random).chain_update(passphrase).finalize();
    let check = u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]);
    [format!("{PREFIX}{check:08x}").as_bytes(), random].concat()
}

/// Returns true if `text` has the form of a generated token.
#[must_use]
pub fn is_generated(text: &[u8]) -> bool {
    text.len() == LEN && text.starts_with(PREFIX.as_bytes()) && text.iter().all(is_base64)
}

fn contains_generated(text: &[u8]) -> bool {
    text.split(|byte| !is_base64(byte)).any(is_generated)
}

fn is_base64(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-_".contains(byte)
}

/// The generated token of a line that has nothing else but white space and a comment.
fn generated(line: &[u8]) -> Option<&[u8]> {
    let (token, rest) = line.trim_ascii().split_at_checked(LEN)?;
    (is_generated(token) && matches!(rest.trim_ascii(), [] | [b'#', ..])).then_some(token)
}

/// `#word` is no comment, since it would be a passphrase once it is the only line.
fn is_comment(line: &[u8]) -> bool {
    let word = line.trim_ascii().split(u8::is_ascii_whitespace).next().unwrap_or_default();
    word.starts_with(b"#") && (word.iter().all(|byte| b"#-=*".contains(byte)) || contains_generated(word))
}

fn without_break(mut line: &[u8]) -> &[u8] {
    while let [rest @ .., b'\n' | b'\r'] = line {
        line = rest;
    }
    line
}

/// The text after a byte order mark as UTF-8, or else the same bytes.
fn decode(contents: &[u8]) -> Cow<'_, [u8]> {
    let (rest, unit): (_, fn([u8; 2]) -> u16) = match contents {
        [0xff, 0xfe, rest @ ..] => (rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => (rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => return rest.into(),
    };
    let (units, []) = rest.as_chunks() else { return contents.into() };
    let text: Result<String, _> = char::decode_utf16(units.iter().copied().map(unit)).collect();
    text.map_or(contents.into(), |text| text.into_bytes().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `A` and `B` stand for generated tokens, and `R` for one that replaces `s3cret`.
    fn expanded(text: &str) -> String {
        let [a, b] = ["a", "b"].map(|letter| PREFIX.to_owned() + &letter.repeat(43));
        let r = String::from_utf8(replacing(a.as_bytes(), b"s3cret")).unwrap();
        text.replace('A', &a).replace('B', &b).replace('R', &r)
    }

    fn encodings(text: &str) -> [Vec<u8>; 6] {
        let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        [
            text.into(),
            text.replace('\n', "\r\n").into(),
            text.replace('\n', "\r").into(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            marked.into(),
        ]
    }

    #[test]
    fn an_annotated_file_has_its_secrets_and_no_others_however_it_is_saved() {
        for (text, expected) in [
            ("A", Ok("A")),
            ("# managed\nA\n", Ok("A")),
            ("#\n## für web1\n#---\n \n\t A \nB # new\nA\n", Ok("A B")),
            ("#A\n# A\nB", Ok("B")),
            ("# managed\n\n", Ok("")),
            ("#A\n", Ok("")),
            (" \n", Ok("")),
            ("# managed\ns3cret\n", Ok("s3cret")),
            ("s3cret\n\n# new\nR\nB\n", Ok("s3cret R B")),
            ("production\nA", Err(1)),
            ("production\nR", Err(1)),
            ("A\n\n; managed", Err(3)),
            ("#web1\nA", Err(1)),
            ("production\n# A", Err(1)),
            ("# managed\n#web1", Err(2)),
            ("# managed\nprod-A", Ok("prod-A")),
            ("token=A", Err(1)),
            ("\"A\"", Err(1)),
            ("A B", Err(1)),
            ("# managed\none\ntwo", Err(2)),
        ] {
            let expected = expected.map(|all| expanded(all).into_bytes()).map_err(UnclearLine);
            for bytes in encodings(&expanded(text)) {
                assert_eq!(parse(&bytes).map(|all| all.join(&b' ')), expected, "{text:?}");
            }
        }
    }

    #[test]
    fn a_passphrase_is_the_whole_file_without_its_last_line_break() {
        for text in [&b"#s3cret"[..], b" a # b ", b"one\ntwo", b"netchan_short\nother", b"\xff\x01\n# \x80"] {
            assert_eq!(parse(&[text, b"\r\n\n"].concat()).unwrap(), [text]);
        }
        assert_eq!(parse(b"\xef\xbb\xbfs3cret\n").unwrap(), [&b"\xef\xbb\xbfs3cret"[..], b"s3cret"]);
    }
}
