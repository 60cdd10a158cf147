//! A segment: one file of a log, with its name, its head and its open file.

use std::io::{self, IoSlice};
use std::sync::{Arc, OnceLock};

use netchan_proto::crc::crc32c;
use netchan_proto::limits::MAX_PRODUCERS;
use netchan_proto::{ChannelName, Digest, Epoch, LogId, Offset, Timestamp};

use super::epochs::Epochs;
use super::index::Index;
use super::producers::{ENTRY_LEN, Producers};
use crate::disk::read::read_exactly;
use crate::disk::{Disk, DiskFile, Open};
use crate::error::{is_short_of_files, is_shortage};
use crate::sync::{Mutex, MutexGuard, locked};
use crate::table_sizes::MAX_EPOCHS;

/// Bytes of a head's fixed part. The first batch begins at a multiple of it.
pub(crate) const HEAD_LEN: usize = 4096;
const MAGIC: [u8; 8] = crate::meta::SEGMENT_MAGIC;
const PAIRS_AT: usize = 80;
const PAIR_LEN: usize = 12;
const NAME_AT: usize = PAIRS_AT + MAX_EPOCHS * PAIR_LEN;
const DIGEST_AT: usize = 4072;
const LOST_TO_AT: usize = 4080;
const CRC_AT: usize = HEAD_LEN - 4;

/// The start of a segment: which log it belongs to, what came before it, and what is needed to continue the log without
/// reading older segments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SegmentHead {
    pub(crate) log: LogId,
    pub(super) name: ChannelName,
    /// The offset of the first record.
    pub(crate) base: Offset,
    /// The header CRC of the batch before the first; 0 if there is none.
    pub(crate) previous_crc: u32,
    /// The time of the record before the first; `Timestamp::MIN` if there is none.
    pub(crate) previous_time: Timestamp,
    pub(crate) created: Timestamp,
    pub(crate) epochs: Epochs,
    /// Where the first batch begins.
    pub(crate) data_start: u64,
    producers_len: usize,
    producers_crc: u32,
    /// The digest of all batches before the first, if it is known.
    pub(crate) digest: Option<Digest>,
    /// Set for a segment without batches that declares records lost, from its base to here.
    pub(crate) lost_to: Option<Offset>,
}

/// The head of a new segment.
pub(crate) struct NewHead<'a> {
    pub(crate) log: LogId,
    pub(crate) name: &'a ChannelName,
    pub(crate) base: Offset,
    pub(crate) previous_crc: u32,
    pub(crate) previous_time: Timestamp,
    pub(crate) created: Timestamp,
    pub(crate) epochs: &'a Epochs,
    pub(crate) producers: &'a Producers,
    pub(crate) digest: Option<Digest>,
    pub(crate) lost_to: Option<Offset>,
}

impl NewHead<'_> {
    /// The fixed part, then the producers, padded with zeros.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let producers = self.producers.encode();
        let mut bytes = vec![0; HEAD_LEN];
        let mut put = |at: usize, field: &[u8]| bytes[at..at + field.len()].copy_from_slice(field);
        let count = |len: usize| u32::try_from(len).unwrap_or(0).to_le_bytes();
        let data_start = HEAD_LEN + producers.len().next_multiple_of(HEAD_LEN);
        let name = self.name.as_str().as_bytes();
        put(0, &MAGIC);
        put(8, &count(data_start));
        put(12, &self.previous_crc.to_le_bytes());
        put(16, &self.log.0);
        put(32, &self.base.0.to_le_bytes());
        put(40, &self.previous_time.0.to_le_bytes());
        put(48, &self.created.0.to_le_bytes());
        put(56, &count(self.epochs.pairs().len()));
        put(60, &count(producers.len() / ENTRY_LEN));
        put(64, &crc32c(&producers).to_le_bytes());
        put(68, &[u8::try_from(name.len()).unwrap_or(0)]);
        for (index, (epoch, first)) in self.epochs.pairs().iter().enumerate() {
            put(PAIRS_AT + index * PAIR_LEN, &epoch.0.to_le_bytes());
            put(PAIRS_AT + index * PAIR_LEN + 4, &first.0.to_le_bytes());
        }
        put(NAME_AT, name);
        put(DIGEST_AT, &self.digest.map_or(0, Digest::get).to_le_bytes());
        put(LOST_TO_AT, &self.lost_to.map_or(0, |to| to.0).to_le_bytes());
        let crc = crc32c(&bytes[..CRC_AT]);
        bytes[CRC_AT..].copy_from_slice(&crc.to_le_bytes());
        bytes.extend_from_slice(&producers);
        bytes.resize(data_start, 0);
        bytes
    }
}

impl SegmentHead {
    /// Decodes and checks the fixed part.
    pub(crate) fn decode(bytes: &[u8]) -> Option<SegmentHead> {
        let bytes: &[u8; HEAD_LEN] = bytes.first_chunk()?;
        let word = |at: usize| u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]);
        let long = |at: usize| u64::from(word(at)) | u64::from(word(at + 4)) << 32;
        if bytes[..8] != MAGIC || word(CRC_AT) != crc32c(&bytes[..CRC_AT]) {
            return None;
        }
        let pairs = word(56) as usize;
        let producers = word(60) as usize;
        let data_start = word(8) as usize;
        if pairs > MAX_EPOCHS
            || producers > MAX_PRODUCERS
            || data_start != HEAD_LEN + (producers * ENTRY_LEN).next_multiple_of(HEAD_LEN)
        {
            return None;
        }
        let mut epochs = Epochs::default();
        for index in 0..pairs {
            let at = PAIRS_AT + index * PAIR_LEN;
            epochs.note(Epoch(word(at)), Offset(long(at + 4)));
        }
        let name = std::str::from_utf8(&bytes[NAME_AT..NAME_AT + usize::from(bytes[68])]).ok()?;
        let lost_to = Some(Offset(long(LOST_TO_AT))).filter(|to| *to != Offset::ZERO);
        if lost_to.is_some_and(|to| to.0 <= long(32)) {
            return None;
        }
        Some(SegmentHead {
            log: LogId(*bytes[16..].first_chunk()?),
            name: ChannelName::new(name).ok()?,
            base: Offset(long(32)),
            previous_crc: word(12),
            previous_time: Timestamp(long(40).cast_signed()),
            created: Timestamp(long(48).cast_signed()),
            epochs,
            data_start: data_start as u64,
            producers_len: producers * ENTRY_LEN,
            producers_crc: word(64),
            digest: match (Digest::from_number(long(DIGEST_AT)), long(32)) {
                // Heads of earlier versions have no digest.
                (None, 0) => Some(Digest::START),
                (digest, _) => digest,
            },
            lost_to,
        })
    }

    /// The bytes of a whole head, with the producers; `None` if any of it is damaged.
    pub(crate) fn read_whole(file: &dyn DiskFile) -> io::Result<Option<Vec<u8>>> {
        let Some(head) = SegmentHead::decode(&read_exactly(file, 0, HEAD_LEN)?) else { return Ok(None) };
        let bytes = read_exactly(file, 0, HEAD_LEN + head.producers_len.next_multiple_of(HEAD_LEN))?;
        let producers = bytes.get(HEAD_LEN..HEAD_LEN + head.producers_len);
        let is_whole = SegmentHead::decode(&bytes).as_ref() == Some(&head)
            && producers.is_some_and(|producers| crc32c(producers) == head.producers_crc);
        Ok(is_whole.then_some(bytes))
    }

    /// Makes the bytes of a valid head those of another log.
    pub(crate) fn relink(bytes: &mut [u8], log: LogId, previous_crc: u32, digest: Option<Digest>) {
        bytes[12..16].copy_from_slice(&previous_crc.to_le_bytes());
        bytes[16..32].copy_from_slice(&log.0);
        bytes[DIGEST_AT..LOST_TO_AT].copy_from_slice(&digest.map_or(0, Digest::get).to_le_bytes());
        let crc = crc32c(&bytes[..CRC_AT]);
        bytes[CRC_AT..HEAD_LEN].copy_from_slice(&crc.to_le_bytes());
    }

    /// Reads the producers after the fixed part; `None` if they are damaged.
    pub(crate) fn producers(&self, file: &dyn DiskFile) -> io::Result<Option<Producers>> {
        let bytes = read_exactly(file, HEAD_LEN as u64, self.producers_len)?;
        Ok((bytes.len() == self.producers_len && crc32c(&bytes) == self.producers_crc)
            .then(|| Producers::decode(&bytes)))
    }
}

/// The name of the segment whose first offset is `base`.
pub(crate) fn file_name(base: Offset) -> String {
    format!("{:020}.log", base.0)
}

/// The first offset of the segment with this name; `None` for another file.
pub(crate) fn base_of(file_name: &str) -> Option<Offset> {
    let digits = file_name.strip_suffix(".log")?;
    (digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit()))
        .then(|| digits.parse().ok().map(Offset))?
}

/// Whether a file is a segment, judged by its name.
pub(crate) fn is_segment(file_name: &str) -> bool {
    base_of(file_name).is_some()
}

/// The log and channel that a segment belongs to, and when it was created; `None` if its head is damaged.
pub(crate) fn identity_of_segment(
    file: &dyn DiskFile,
) -> io::Result<Option<(LogId, ChannelName, Timestamp)>> {
    let head = SegmentHead::decode(&read_exactly(file, 0, HEAD_LEN)?);
    Ok(head.map(|head| (head.log, head.name, head.created)))
}

/// A segment, as readers and the writer share it.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(super) base: Offset,
    pub(super) path: String,
    /// Open while this is the newest segment, or was read lately.
    file: Mutex<Option<Arc<dyn DiskFile>>>,
    head: OnceLock<Option<SegmentHead>>,
    len: OnceLock<u64>,
    index: Mutex<Index>,
}

impl Segment {
    pub(super) fn new(dir: &str, base: Offset) -> Segment {
        Segment {
            base,
            path: Segment::path_of(dir, base),
            file: Mutex::default(),
            head: OnceLock::new(),
            len: OnceLock::new(),
            index: Mutex::new(Index::new(base)),
        }
    }

    pub(crate) fn path_of(dir: &str, base: Offset) -> String {
        format!("{dir}/{}", file_name(base))
    }

    pub(super) fn index(&self) -> MutexGuard<'_, Index> {
        locked(&self.index)
    }

    /// The file, and whether this call opened it.
    pub(super) fn open(&self, disk: &dyn Disk) -> io::Result<(Arc<dyn DiskFile>, bool)> {
        if let Some(file) = self.open_file() {
            return Ok((file, false));
        }
        // Without the lock: opening a file may close others, also of this log.
        let opened = disk.open(&self.path, Open::Read)?;
        let mut file = locked(&self.file);
        if let Some(file) = &*file {
            return Ok((Arc::clone(file), false));
        }
        *file = Some(Arc::clone(&opened));
        Ok((opened, true))
    }

    /// The open file, or one that the caller closes again: only reads of batches keep files open.
    fn file_for_once(&self, disk: &dyn Disk) -> io::Result<Arc<dyn DiskFile>> {
        self.open_file().map_or_else(|| disk.open(&self.path, Open::Read), Ok)
    }

    /// The file, if it is open.
    pub(super) fn open_file(&self) -> Option<Arc<dyn DiskFile>> {
        locked(&self.file).clone()
    }

    /// Keeps `file` open for readers, or closes it.
    pub(super) fn set_open_file(&self, file: Option<Arc<dyn DiskFile>>) {
        *locked(&self.file) = file;
    }

    /// The head; `None` if it is damaged.
    pub(super) fn head(&self, disk: &dyn Disk) -> io::Result<Option<&SegmentHead>> {
        if self.head.get().is_none() {
            let file = self.file_for_once(disk)?;
            let head = SegmentHead::decode(&read_exactly(&*file, 0, HEAD_LEN)?)
                .filter(|head| head.base == self.base);
            let _ = self.head.set(head);
        }
        Ok(self.head.get().and_then(Option::as_ref))
    }

    /// The length of a closed segment.
    pub(super) fn closed_len(&self, disk: &dyn Disk) -> io::Result<u64> {
        if let Some(&len) = self.len.get() {
            return Ok(len);
        }
        let len = match self.open_file() {
            Some(file) => file.size()?,
            None => disk.size(&self.path)?,
        };
        Ok(*self.len.get_or_init(|| len))
    }

    /// Notes that the segment was closed with `len` bytes.
    pub(super) fn set_len(&self, len: u64) {
        let _ = self.len.set(len);
    }
}

/// Why a segment could not be created.
#[derive(Debug)]
pub(super) struct CreateFailure {
    pub(super) source: io::Error,
    /// Its file may exist, and be found by recovery: no batch may follow in the segment before it.
    pub(super) may_exist: bool,
    /// The reason is a shortage, and it can be tried again with a new file.
    pub(super) may_retry: bool,
}

/// Creates a segment's file, with its head and directory entry durable. If `may_exist`, a file that an earlier attempt left is
/// replaced by a new one, because its contents cannot be trusted after a failed sync.
pub(super) fn create(
    disk: &dyn Disk,
    dir: &str,
    head: &NewHead<'_>,
    may_exist: bool,
) -> Result<(Segment, Arc<dyn DiskFile>, u64), CreateFailure> {
    let segment = Segment::new(dir, head.base);
    let bytes = head.encode();
    let failed = |has_file| {
        move |source: io::Error| CreateFailure {
            may_retry: is_shortage(&source),
            may_exist: has_file || may_exist,
            source,
        }
    };
    if may_exist {
        match disk.remove_file(&segment.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(true)(error)),
            _ => {}
        }
    }
    let file = disk.open(&segment.path, Open::CreateNew).map_err(failed(false))?;
    let written = file.write_all_at(&[IoSlice::new(&bytes)], 0).and_then(|()| file.sync());
    if let Err(error) = written {
        let _ = disk.remove_file(&segment.path); // others may need its space
        return Err(failed(true)(error));
    }
    // A failed sync of a directory cannot be repeated. One that could not open it has not been tried.
    disk.sync_dir(dir).map_err(|source| CreateFailure {
        may_retry: is_short_of_files(&source),
        may_exist: true,
        source,
    })?;
    let _ = segment.head.set(SegmentHead::decode(&bytes));
    let data_start = bytes.len() as u64;
    segment.index().start_at(data_start);
    segment.set_open_file(Some(Arc::clone(&file)));
    Ok((segment, file, data_start))
}

#[cfg(test)]
mod tests {
    use netchan_proto::ProducerId;

    use super::*;
    use crate::disk::{Fault, SimDisk};

    fn encoded() -> Vec<u8> {
        let mut epochs = Epochs::default();
        epochs.note(Epoch(1), Offset(0));
        epochs.note(Epoch(4), Offset(9));
        let mut producers = Producers::default();
        producers.note(ProducerId([1; 16]), 5, Offset(3));
        NewHead {
            log: LogId([7; 16]),
            name: &ChannelName::new("a").unwrap(),
            base: Offset(12),
            previous_crc: 99,
            previous_time: Timestamp(1000),
            created: Timestamp(1001),
            epochs: &epochs,
            producers: &producers,
            digest: Digest::from_number(5),
            lost_to: Some(Offset(20)),
        }
        .encode()
    }

    // NC-DSK-020
    #[test]
    fn every_flipped_bit_of_a_head_is_detected() {
        let good = encoded();
        assert_eq!(good.len(), 2 * HEAD_LEN);
        let head = SegmentHead::decode(&good).unwrap();
        assert_eq!((head.base, head.epochs.last(), head.data_start), (Offset(12), Epoch(4), 8192));
        assert_eq!((head.digest, head.lost_to), (Digest::from_number(5), Some(Offset(20))));
        for bit in 0..HEAD_LEN * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(SegmentHead::decode(&bad), None, "bit {bit}");
        }
    }

    // NC-DSK-020
    #[test]
    fn heads_with_numbers_that_exceed_a_limit_or_contradict_each_other_are_rejected() {
        let with = |pairs: u32, producers: u32, data_start: u32| {
            let mut bytes = encoded()[..HEAD_LEN].to_vec();
            bytes[8..12].copy_from_slice(&data_start.to_le_bytes());
            bytes[56..60].copy_from_slice(&pairs.to_le_bytes());
            bytes[60..64].copy_from_slice(&producers.to_le_bytes());
            let crc = crc32c(&bytes[..CRC_AT]);
            bytes[CRC_AT..].copy_from_slice(&crc.to_le_bytes());
            SegmentHead::decode(&bytes).is_some()
        };
        let start = |producers: u32| 4096 + (producers * 32).next_multiple_of(4096);
        assert!(with(2, 1, 8192) && with(2, 0, 4096) && with(256, 1, 8192) && with(2, 4096, start(4096)));
        assert!(!with(257, 1, 8192), "too many epochs");
        assert!(!with(2, 4097, start(4097)), "too many producers");
        assert!(
            !with(2, 1, 4096) && !with(2, 1, 8193) && !with(2, 0, 8192),
            "the first batch begins elsewhere"
        );
    }

    #[test]
    fn a_failed_creation_tells_whether_the_file_may_exist_and_whether_to_retry() {
        let (epochs, producers) = (Epochs::default(), Producers::default());
        let name = ChannelName::new("a").unwrap();
        let head = NewHead {
            log: LogId([7; 16]),
            name: &name,
            base: Offset(12),
            previous_crc: 99,
            previous_time: Timestamp(1000),
            created: Timestamp(1001),
            epochs: &epochs,
            producers: &producers,
            digest: None,
            lost_to: None,
        };
        let path = Segment::path_of("dir", head.base);
        let try_create = |disk: &SimDisk, may_exist| {
            let created = create(disk, "dir", &head, may_exist).map(drop);
            created.map_err(|failure| (failure.may_exist, failure.may_retry))
        };
        let disk_with = |has_file: bool| {
            let disk = SimDisk::new(1);
            disk.create_dir("dir").unwrap();
            if has_file {
                let file = disk.open(&path, Open::CreateNew).unwrap();
                file.write_all_at(&[IoSlice::new(b"half a head")], 0).unwrap();
            }
            disk
        };
        // An existing file is replaced only if an earlier attempt may have left it.
        assert_eq!(try_create(&disk_with(true), false), Err((false, false)));
        for has_file in [false, true] {
            let disk = disk_with(has_file);
            assert_eq!(try_create(&disk, true), Ok(()));
            assert_eq!(disk.contents(&path).unwrap(), head.encode());
        }
        assert_eq!(try_create(&disk_with(false), false), Ok(()));
        // The failing step, the number of its operation, and whether more space helps.
        let steps = [("remove", 0, true), ("create", 1, true), ("write", 2, true), ("sync", 3, true)];
        for (step, at, helps) in [&steps[..], &[("sync the directory", 4, false)]].concat() {
            for (fault, is_short) in [(Fault::Io, false), (Fault::NoSpace, true)] {
                for may_exist in [false, true] {
                    if at == 0 && !may_exist {
                        continue; // nothing is removed
                    }
                    let disk = disk_with(may_exist);
                    disk.fail_at(at + u64::from(may_exist), fault);
                    let left_file = may_exist || at > 1;
                    let expected = Err((left_file, is_short && helps));
                    assert_eq!(try_create(&disk, may_exist), expected, "{step}, {fault:?}, {may_exist}");
                    // The next attempt succeeds.
                    assert_eq!(try_create(&disk, left_file), Ok(()), "after {step}, {fault:?}, {may_exist}");
                    assert_eq!(disk.contents(&path).unwrap(), head.encode());
                }
            }
        }
    }

    // NC-DSK-004
    #[test]
    fn a_segment_is_named_by_its_first_offset() {
        assert_eq!(file_name(Offset(12)), "00000000000000000012.log");
        assert_eq!(base_of(&file_name(Offset(u64::MAX))), Some(Offset(u64::MAX)));
        for other in ["12.log", "00000000000000000012.bad", "+0000000000000000012.log", "meta"] {
            assert_eq!(base_of(other), None, "{other}");
        }
    }
}
