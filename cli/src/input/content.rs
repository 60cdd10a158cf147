//! The content of a regular file: as it is, or decompressed if it is gzip. Offsets count bytes of the content.

use std::fs::{File, Metadata};
use std::io::{self, BufReader, Read};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use flate2::read::MultiGzDecoder;

/// The first bytes of a gzip file.
const GZIP: [u8; 2] = [0x1f, 0x8b];

/// What tells a file from others, whatever its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileId {
    device: u64,
    pub(crate) inode: u64,
}

impl FileId {
    #[cfg(test)]
    pub(crate) fn new(device: u64, inode: u64) -> FileId {
        FileId { device, inode }
    }

    pub(crate) fn of(metadata: &Metadata) -> FileId {
        FileId { device: metadata.dev(), inode: metadata.ino() }
    }
}

/// Length and time of the last change: if both are the same, there is nothing new in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    /// Bytes of the file itself.
    pub(crate) len: u64,
    /// Nanoseconds since 1970.
    pub(crate) modified: i64,
}

impl Version {
    pub(crate) fn of(metadata: &Metadata) -> Version {
        let modified = metadata.mtime().saturating_mul(1_000_000_000).saturating_add(metadata.mtime_nsec());
        Version { len: metadata.len(), modified }
    }

    /// The time since the file was modified.
    pub(crate) fn age(self) -> Duration {
        let modified = UNIX_EPOCH + Duration::from_nanos(u64::try_from(self.modified).unwrap_or_default());
        SystemTime::now().duration_since(modified).unwrap_or_default()
    }
}

/// An open file.
#[derive(Debug)]
pub(crate) struct Content {
    file: File,
    pub(crate) id: FileId,
    /// `None` if the file system does not know.
    pub(crate) created: Option<SystemTime>,
    pub(crate) is_gzip: bool,
    /// What a power failure leaves of it.
    synced: Option<Version>,
}

impl Content {
    /// Opens a file, which is decompressed if that is asked for and its first bytes are those of gzip.
    ///
    /// # Errors
    /// It cannot be read.
    pub(crate) fn open(path: &Path, decompress: bool) -> io::Result<Content> {
        Content::new(File::open(path)?, decompress)
    }

    /// The same for a file that is open.
    ///
    /// # Errors
    /// It cannot be read.
    pub(crate) fn new(file: File, decompress: bool) -> io::Result<Content> {
        let metadata = file.metadata()?;
        let (id, created) = (FileId::of(&metadata), metadata.created().ok());
        let mut content = Content { file, id, created, is_gzip: false, synced: None };
        content.is_gzip = decompress && content.bytes(0, GZIP.len())? == GZIP;
        Ok(content)
    }

    /// Another handle of the same file.
    ///
    /// # Errors
    /// There is no free descriptor, or it cannot be read.
    pub(crate) fn try_clone(&self) -> io::Result<Content> {
        Content::new(self.file.try_clone()?, self.is_gzip)
    }

    /// When the file was last changed in any way, in nanoseconds since 1970. No program can set this time.
    pub(crate) fn changed(&self) -> io::Result<i128> {
        let metadata = self.file.metadata()?;
        Ok(i128::from(metadata.ctime()) * 1_000_000_000 + i128::from(metadata.ctime_nsec()))
    }

    /// Whether the file has no name any more.
    pub(crate) fn is_deleted(&self) -> bool {
        self.file.metadata().is_ok_and(|metadata| metadata.nlink() == 0)
    }

    /// Whether the file was deleted when `other` existed already, as by a rename of that one over it.
    pub(crate) fn was_deleted_after(&self, other: &Content) -> bool {
        let Some((changed, created)) = self.changed().ok().zip(other.created) else { return false };
        let created = created.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
        self.is_deleted() && u128::try_from(changed).is_ok_and(|changed| created <= changed)
    }

    pub(crate) fn version(&self) -> io::Result<Version> {
        self.file.metadata().map(|metadata| Version::of(&metadata))
    }

    /// Makes what the file has now survive a power failure, which its writer may not do. Returns that version of it.
    ///
    /// # Errors
    /// Its metadata cannot be read.
    pub(crate) fn sync(&mut self) -> io::Result<Version> {
        let version = self.version()?;
        // The unit tests would take minutes.
        if self.synced != Some(version) && cfg!(not(test)) {
            // Some file systems cannot sync, and the lines of a failing disk are wanted all the more.
            let _ = self.file.sync_data();
        }
        self.synced = Some(version);
        Ok(version)
    }

    /// Bytes of the content that a power failure leaves.
    pub(crate) fn synced(&self) -> u64 {
        // Nothing is appended to a compressed file.
        if self.is_gzip { u64::MAX } else { self.synced.map_or(0, |version| version.len) }
    }

    /// Bytes of the content. Those of a compressed file are what its end says, which is right for one gzip member below 4 GiB.
    ///
    /// # Errors
    /// The file cannot be read.
    pub(crate) fn len(&self) -> io::Result<u64> {
        let len = self.version()?.len;
        if !self.is_gzip {
            return Ok(len);
        }
        let mut end = [0; 4];
        self.file.read_exact_at(&mut end, len.saturating_sub(4))?;
        Ok(u32::from_le_bytes(end).into())
    }

    /// A reader from `offset` to the end. In a compressed file all before it is decompressed first.
    ///
    /// # Errors
    /// The file cannot be read.
    pub(crate) fn from(&self, offset: u64) -> io::Result<Box<dyn Read + Send>> {
        let file = self.file.try_clone()?;
        if !self.is_gzip {
            return Ok(Box::new(ReadAt { file, at: offset }));
        }
        let mut decoder = MultiGzDecoder::new(BufReader::new(ReadAt { file, at: 0 }));
        io::copy(&mut decoder.by_ref().take(offset), &mut io::sink())?;
        Ok(Box::new(decoder))
    }

    /// Up to `count` bytes from `offset` on: fewer if the content ends before.
    ///
    /// # Errors
    /// The file cannot be read.
    pub(crate) fn bytes(&self, offset: u64, count: usize) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.from(offset)?.take(count as u64).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// Whether `text` is somewhere after `offset`.
    ///
    /// # Errors
    /// The file cannot be read.
    pub(crate) fn has(&self, text: &[u8], offset: u64) -> io::Result<bool> {
        let mut input = self.from(offset)?;
        let mut bytes = Vec::new();
        loop {
            // The last block may have ended within the text.
            bytes.drain(..(bytes.len() + 1).saturating_sub(text.len()).min(bytes.len()));
            if input.by_ref().take(SEARCHED as u64).read_to_end(&mut bytes)? == 0 {
                return Ok(false);
            }
            if memchr::memmem::find(&bytes, text).is_some() {
                return Ok(true);
            }
        }
    }
}

/// Bytes of one read of a search.
const SEARCHED: usize = 256 << 10;

/// Reads at its own position, whatever others do with the same open file.
#[derive(Debug)]
struct ReadAt {
    file: File,
    at: u64,
}

impl Read for ReadAt {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read_at(into, self.at)?;
        self.at += read as u64;
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    #[test]
    fn offsets_count_decompressed_bytes_of_all_gzip_members() {
        let mut packed = Vec::new();
        for part in ["hello ", "world"] {
            let mut encoder = GzEncoder::new(&mut packed, Compression::fast());
            encoder.write_all(part.as_bytes()).unwrap();
            encoder.finish().unwrap();
        }
        let dir = tempfile::tempdir().unwrap();
        for (name, bytes) in [("plain", &b"hello world"[..]), ("packed", &packed)] {
            std::fs::write(dir.path().join(name), bytes).unwrap();
            let content = Content::open(&dir.path().join(name), true).unwrap();
            assert_eq!(content.bytes(4, 4).unwrap(), b"o wo");
            assert_eq!(content.bytes(9, 9).unwrap(), b"ld");
            assert_eq!(content.bytes(99, 9).unwrap(), b"");
            assert!(content.has(b"o", 7).unwrap() && !content.has(b"o", 8).unwrap());
        }
        std::fs::write(dir.path().join("long"), [&vec![b'x'; SEARCHED - 1], &b"ab"[..]].concat()).unwrap();
        assert!(Content::open(&dir.path().join("long"), true).unwrap().has(b"ab", 0).unwrap());
        let raw = Content::open(&dir.path().join("packed"), false).unwrap();
        assert_eq!(raw.bytes(0, 1 << 20).unwrap(), packed);
    }
}
