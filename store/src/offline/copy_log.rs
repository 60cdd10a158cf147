//! Copies a log under another id. The id is the seed of each batch's header CRC, on which the next header and the digest depend.
//! Every batch keeps its place in its file.

use std::io::{self, IoSlice};

use netchan_proto::batch::{BatchHeader, BatchKind, HEADER_LEN, header_crc};
use netchan_proto::crc::crc32c;
use netchan_proto::{Digest, LogId};

use super::verify_segment::{CHUNK, FoundBatch, batch_at, len_without_zeros};
use crate::StoreError;
use crate::disk::read::read_exactly;
use crate::disk::{Disk, DiskFile, Open};
use crate::log::scan::{Location, Window};
use crate::log::segment::{SegmentHead, is_segment};
use crate::meta::{self, Meta, failed, join};

/// Copies the intact log in the directory `from` to the new directory `to`, whose contents are then durable.
pub(super) fn copy_log(
    disk: &dyn Disk,
    from: &str,
    to: &str,
    meta: &Meta,
    id: LogId,
) -> Result<(), StoreError> {
    disk.create_dir(to).map_err(failed("creating", to))?;
    let mut names = disk.list(from).map_err(failed("listing", from))?;
    names.retain(|name| name != "meta" && name != "meta.tmp");
    names.sort_unstable();
    let mut chain = Chain { old: meta.id, new: id, crcs: (0, 0), digest: None };
    for name in names {
        let path = join(from, &name);
        let mut copy = || {
            let (source, copy) =
                (disk.open(&path, Open::Read)?, disk.open(&join(to, &name), Open::CreateNew)?);
            match is_segment(&name) {
                true => chain.copy_segment(&*source, &*copy)?,
                false => copy_bytes(&*source, &*copy, 0, source.size()?)?,
            }
            copy.sync()
        };
        copy().map_err(failed("copying", &path))?;
    }
    meta::replace(disk, to, "meta", &Meta { id, ..meta.clone() }.encode())
}

/// The values that link a batch to those before it.
struct Chain {
    old: LogId,
    new: LogId,
    /// The header CRC of the last batch, in the original and in the copy.
    crcs: (u32, u32),
    /// The digest of the copy so far, if it is known.
    digest: Option<Digest>,
}

impl Chain {
    fn copy_segment(&mut self, source: &dyn DiskFile, copy: &dyn DiskFile) -> io::Result<()> {
        let mut out = SegmentHead::read_whole(source)?.unwrap_or_default();
        let head = SegmentHead::decode(&out).ok_or(io::ErrorKind::InvalidData)?;
        // After records that are gone, any digest will do to go on from.
        self.digest = head.digest.map(|stored| self.digest.unwrap_or(stored));
        SegmentHead::relink(&mut out, self.new, self.translated(head.previous_crc), self.digest);
        let (mut window, mut written) = (Window::new(source, CHUNK), 0);
        let mut at = Location { offset: head.base, pos: head.data_start };
        while let FoundBatch::Intact(header, crc, batch) = batch_at(&mut window, &self.old, at)? {
            if out.len() >= CHUNK {
                copy.write_all_at(&[IoSlice::new(&out)], written)?;
                written = at.pos;
                out.clear();
            }
            self.put_batch(header, crc, batch.stored(), &mut out);
            at = at.after(&header);
        }
        copy.write_all_at(&[IoSlice::new(&out)], written)?;
        // A torn tail is left to recovery, which sets it aside.
        copy_bytes(source, copy, at.pos, len_without_zeros(source, at.pos)?)
    }

    fn put_batch(&mut self, mut header: BatchHeader, crc: u32, stored: &[u8], out: &mut Vec<u8>) {
        let has_digest = header.kind == BatchKind::Seal && Digest::of_seal(&header, stored).is_some();
        let seal = self.digest.filter(|_| has_digest).map(|digest| digest.get().to_le_bytes());
        header.body_crc = seal.map_or(header.body_crc, |body| crc32c(&body));
        header.previous_crc = self.translated(header.previous_crc);
        let encoded = header.encode(&self.new.0);
        out.extend_from_slice(&encoded);
        out.extend_from_slice(seal.as_ref().map_or(&stored[HEADER_LEN..], |body| body));
        self.crcs = (crc, header_crc(&encoded));
        self.digest = self.digest.map(|digest| digest.with(&header, &encoded));
    }

    /// The CRC of a batch that is gone stays as it is.
    fn translated(&self, previous_crc: u32) -> u32 {
        if previous_crc == self.crcs.0 { self.crcs.1 } else { previous_crc }
    }
}

fn copy_bytes(source: &dyn DiskFile, copy: &dyn DiskFile, from: u64, len: u64) -> io::Result<()> {
    let mut chunks = (from..from + len).step_by(CHUNK);
    chunks.try_for_each(|at| copy.write_all_at(&[IoSlice::new(&read_exactly(source, at, CHUNK)?)], at))
}
