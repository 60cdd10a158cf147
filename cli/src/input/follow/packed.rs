//! Rotated files that another program than gzip has compressed, and that cannot be read here.

use std::path::Path;

use crate::input::content::Content;
use crate::input::encoding::Kind;

/// If the file is compressed in this way, says so and what to do. A run that `follows` goes on; any other ends before the file.
pub(super) fn advice(content: &Content, path: &Path, follows: bool) -> Option<String> {
    let first = content.bytes(0, 8).ok()?;
    let Kind::Packed { format, print, unpack } = Kind::of(&first)? else { return None };
    let path = path.display();
    let cure = if follows {
        format!(
            "Going on without it: `{print} {path}` prints its lines, of which the first may have been sent"
        )
    } else {
        format!("Run `{unpack} {path}`, then this command again")
    };
    Some(format!(
        "{path} may have lines that were not sent, but is {format}, which netchan cannot read. {cure}. To avoid this, rotate with gzip"
    ))
}
