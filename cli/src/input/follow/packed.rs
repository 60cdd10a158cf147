//! Rotated files that cannot be unpacked here: another program than gzip has compressed them, or they are damaged.

use std::io;
use std::path::Path;

use netchan_formats::encoding::Kind;

use crate::input::content::Content;

/// If the file is compressed in this way, says so and what to do. A run that `follows` goes on; any other ends before the file.
pub(super) fn advice(content: &Content, path: &Path, follows: bool) -> Option<String> {
    let first = content.bytes(0, 8).ok()?;
    let Kind::Packed { format, unpack, .. } = Kind::of(&first)? else { return None };
    let path = path.display();
    let cure = if follows {
        format!(
            "Going on without it. To add its lines, run `{unpack} {path}`, and the command with --resume for the log and its rotated files"
        )
    } else {
        format!("Run `{unpack} {path}`, then this command again")
    };
    Some(format!(
        "{path} may have lines that were not sent, but is {format}, which netchan cannot read. {cure}. To avoid this, rotate with gzip"
    ))
}

/// The [`advice`] for `--resume`, of a file that is not open.
pub(crate) fn unpacking_advice(path: &Path) -> Option<String> {
    advice(&Content::open(path, true).ok()?, path, false)
}

/// If a gzip file cannot be unpacked to its end, says so. An error in the middle of it would stop all later runs too.
pub(super) fn damage(content: &Content, path: &Path) -> Option<String> {
    let error = content.is_gzip.then(|| content.from(u64::MAX))?.err()?;
    let path = path.display();
    Some(format!(
        "{path} is damaged ({error}), and was not sent: `gzip -dc {path}` prints the lines that are left"
    ))
}

/// Returns whether an error comes from unpacking, and not from the disk, which may work again.
pub(super) fn is_damage(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidData, InvalidInput, UnexpectedEof};
    matches!(error.kind(), InvalidData | InvalidInput | UnexpectedEof) && error.raw_os_error().is_none()
}

/// The result of a search, for which a file ends where it is damaged.
pub(super) fn unless_damaged(found: io::Result<bool>) -> io::Result<bool> {
    found.or_else(|error| if is_damage(&error) { Ok(false) } else { Err(error) })
}

/// Says that a rotated file is damaged after so many lines, and what to do.
pub(super) fn damaged_rest(path: &Path, lines: u64, error: &io::Error, follows: bool) -> String {
    let cure = match follows {
        true => "any later lines are lost to the channel. Going on with the next file",
        false => "restore it, or move it to another directory to go on without its later lines",
    };
    format!("{} is damaged after line {lines} ({error}): {cure}", path.display())
}
