//! Writes a field.

use std::borrow::Cow;

/// A spreadsheet takes a text that begins with one of these for a formula. Some do so for the full-width forms too.
const FORMULA_SIGNS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

/// The field, in quotes if it needs them.
pub(crate) fn quoted(field: &[u8]) -> Cow<'_, [u8]> {
    if !field.iter().any(|byte| b",;\t\"\r\n".contains(byte)) {
        return field.into();
    }
    let doubled = field.split(|byte| *byte == b'"').collect::<Vec<_>>().join(&b"\"\""[..]);
    [b"\"", &doubled[..], b"\""].concat().into()
}

/// The field, after an apostrophe if a spreadsheet would run it. A number or a lone sign stays as it is.
pub(crate) fn without_formula(field: &[u8]) -> Cow<'_, [u8]> {
    let text = String::from_utf8_lossy(field);
    let text = text.trim_matches(|c: char| c.is_whitespace() || c.is_control() || c == '\u{feff}');
    let is_number =
        || text.contains(|c: char| c.is_ascii_digit()) && text.replace([',', '.'], "").parse::<f64>().is_ok();
    match text.strip_prefix(FORMULA_SIGNS) {
        Some(rest) if !rest.is_empty() && !is_number() => [b"'", field].concat().into(),
        _ => field.into(),
    }
}
