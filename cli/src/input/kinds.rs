//! Tells what a path or stdin is, for advice about a command line.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::path::Path;

use crate::advice::PathKind;

pub(crate) fn of_path(path: &Path) -> PathKind {
    match path.metadata() {
        Err(_) => PathKind::Missing,
        Ok(found) if found.is_dir() => PathKind::Directory,
        Ok(found) if !found.is_file() => PathKind::Special,
        Ok(found) if found.len() == 0 => PathKind::EmptyFile,
        Ok(_) if is_program(path) => PathKind::Program,
        Ok(_) => PathKind::OtherFile,
    }
}

fn is_program(path: &Path) -> bool {
    let mut first = [0; 4];
    let read = File::open(path).and_then(|mut file| file.read(&mut first));
    read.is_ok() && (first == *b"\x7fELF" || first.starts_with(b"#!"))
}

/// Returns true if nobody has redirected an input to stdin: it is a terminal or /dev/null.
pub(crate) fn is_stdin_a_device() -> bool {
    let file = io::stdin().as_fd().try_clone_to_owned().map(File::from);
    file.and_then(|file| file.metadata()).is_ok_and(|metadata| metadata.file_type().is_char_device())
}
