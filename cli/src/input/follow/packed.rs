//! Rotated files that cannot be unpacked here: another program than gzip has compressed them, or they are damaged.

use std::path::Path;

use crate::input::content::Content;
use crate::input::encoding::Kind;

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

/// If a gzip file cannot be unpacked to its end, says so. An error in the middle of it would stop all later runs too.
pub(super) fn damage(content: &Content, path: &Path) -> Option<String> {
    let error = content.is_gzip.then(|| content.from(u64::MAX))?.err()?;
    let path = path.display();
    Some(format!(
        "{path} is damaged ({error}), and was not sent: `gzip -dc {path}` prints the lines that are left"
    ))
}
