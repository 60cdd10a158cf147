//! The file that the demo sends: a list of this machine's files, in the form of `find -ls`.

use std::fs::{self, File, Metadata};
use std::io::{BufWriter, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use netchan::Timestamp;
use netchan_formats::time;

/// The file has more lines than this.
const MIN_LINES: u64 = 100_000;
/// The file has at most this many lines.
const MAX_LINES: u64 = 125_000;
/// Directories to list, until there are enough lines.
const DIRS: [&str; 6] = ["/usr", "/opt", "/etc", "/var", "/home", "/"];
/// Directories without files on a disk.
const SKIPPED: [&str; 4] = ["/proc", "/sys", "/dev", "/run"];

/// A file to send.
pub(crate) struct Input {
    pub(crate) path: PathBuf,
    pub(crate) lines: u64,
    pub(crate) bytes: u64,
    /// Description of the content.
    pub(crate) source: String,
}

/// Writes the file.
pub(crate) fn make(path: &Path) -> Result<Input> {
    let file = File::create(path).context("cannot create the file to send")?;
    let mut out = BufWriter::with_capacity(1 << 20, file);
    let mut lines = 0;
    let mut listed = Vec::new();
    for dir in DIRS {
        if lines > MIN_LINES {
            break;
        }
        let before = lines;
        list(Path::new(dir), &listed, &mut out, &mut lines)?;
        if lines > before {
            listed.push(PathBuf::from(dir));
        }
    }
    let source = listed.iter().map(|dir| dir.display().to_string()).collect::<Vec<_>>().join(", ");
    let mut source = format!("files in {source}");
    if lines <= MIN_LINES {
        source.push_str(&format!(
            ", and {} numbered lines, because there are so few files",
            MIN_LINES + 1 - lines
        ));
    }
    while lines <= MIN_LINES {
        lines += 1;
        writeln!(out, "{lines:>9}")?;
    }
    let file = out.into_inner().map_err(std::io::IntoInnerError::into_error)?;
    let bytes = file.metadata()?.len();
    Ok(Input { path: path.to_owned(), lines, bytes, source })
}

/// Writes a line for each file below `top`, except in the directories that are already `listed`.
fn list(top: &Path, listed: &[PathBuf], out: &mut impl Write, lines: &mut u64) -> Result<()> {
    let mut dirs = vec![top.to_owned()];
    while let Some(dir) = dirs.pop() {
        // Directories that this user may not read are left out.
        for entry in fs::read_dir(&dir).into_iter().flatten().flatten() {
            let path = entry.path();
            if SKIPPED.iter().any(|skipped| path == Path::new(skipped)) || listed.contains(&path) {
                continue;
            }
            let Ok(metadata) = entry.metadata() else { continue };
            line(out, &path, &metadata)?;
            *lines += 1;
            if *lines >= MAX_LINES {
                return Ok(());
            }
            if metadata.is_dir() {
                dirs.push(path);
            }
        }
    }
    Ok(())
}

fn line(out: &mut impl Write, path: &Path, metadata: &Metadata) -> Result<()> {
    let time = time::rfc3339(Timestamp(metadata.mtime().saturating_mul(1_000_000_000)));
    write!(
        out,
        "{:>9} {:>6} {} {:>3} {:>5} {:>5} {:>10} {} ",
        metadata.ino(),
        metadata.blocks() / 2,
        mode(metadata.mode()),
        metadata.nlink(),
        metadata.uid(),
        metadata.gid(),
        metadata.len(),
        time.get(..19).unwrap_or(&time),
    )?;
    for &byte in path.as_os_str().as_bytes() {
        // A file's name may contain a newline, which would end the line.
        out.write_all(if byte == b'\n' { b"\\n" } else { std::slice::from_ref(&byte) })?;
    }
    out.write_all(b"\n")?;
    Ok(())
}

fn mode(mode: u32) -> String {
    let kind = match mode & 0o170_000 {
        0o040_000 => 'd',
        0o120_000 => 'l',
        0o020_000 => 'c',
        0o060_000 => 'b',
        0o010_000 => 'p',
        0o140_000 => 's',
        _ => '-',
    };
    let bits = (0..9).rev().map(|bit| if mode >> bit & 1 == 1 { ['x', 'w', 'r'][bit % 3] } else { '-' });
    std::iter::once(kind).chain(bits).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "slow"]
    fn the_file_has_more_than_100_000_lines_on_any_machine() {
        let dir = tempfile::tempdir().unwrap();
        let input = make(&dir.path().join("input")).unwrap();
        let content = fs::read(&input.path).unwrap();
        assert_eq!(content.len() as u64, input.bytes);
        assert_eq!(memchr::memchr_iter(b'\n', &content).count() as u64, input.lines);
        assert!(input.lines > MIN_LINES && input.lines <= MAX_LINES);
    }

    #[test]
    fn modes_are_written_as_ls_does() {
        assert_eq!(mode(0o100_644), "-rw-r--r--");
        assert_eq!(mode(0o040_755), "drwxr-xr-x");
    }
}
