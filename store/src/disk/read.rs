//! Reads as many bytes of a file as are asked for.

use std::io;

use super::DiskFile;

/// Reads `len` bytes at `at`, fewer only where the file ends.
pub(crate) fn read_exactly(file: &dyn DiskFile, at: u64, len: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(len);
    read_into(file, at, len, &mut bytes)?;
    Ok(bytes)
}

/// As [`read_exactly`], into an existing buffer.
pub(crate) fn read_into(file: &dyn DiskFile, at: u64, len: usize, bytes: &mut Vec<u8>) -> io::Result<()> {
    bytes.clear();
    bytes.reserve_exact(len);
    while bytes.len() < len {
        let next = at + bytes.len() as u64;
        if file.read_at(bytes, next)? == 0 {
            break;
        }
    }
    bytes.truncate(len);
    Ok(())
}
