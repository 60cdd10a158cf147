//! The objects of a bucket.

use netchan_proto::bucket::{Entry, FileName, Manifest, Object, Stamp};
use netchan_proto::crc::crc32c;
use netchan_proto::limits::MAX_EXTENT;

use crate::Operations;

/// Reads checkpoints and entries, each after its length and without its CRC, and applies them. What was read must survive being written.
pub fn bucket(data: &[u8]) {
    if let Ok(name) = str::from_utf8(data) {
        assert!(Object::parse(name).is_none_or(|object| object.to_string() == name));
        assert!(FileName::parse(name).is_none_or(|file| FileName::parse(&file.to_string()) == Some(file)));
    }
    let (mut input, mut manifest) = (Operations::new(data), Manifest::default());
    while !input.is_empty() {
        let len = input.word();
        let body = input.bytes(len.into());
        let object = [body, &crc32c(body).to_le_bytes()].concat();
        if let Ok(checkpoint) = Manifest::decode(&object) {
            assert_eq!(Manifest::decode(&checkpoint.encode()).as_ref(), Ok(&checkpoint));
            manifest = checkpoint;
        } else if let Ok(entry) = Entry::decode(&object) {
            assert_eq!(entry.encode(), object);
            assert!(Stamp::of(&entry).is_none() || entry.data.len() >= 24);
            if manifest.apply(entry, [0; 32]).is_err() {
                return;
            }
        }
    }
    for extents in manifest.segments.values() {
        assert!(extents[0].pos == 0 && extents.windows(2).all(|pair| pair[0].end() == pair[1].pos));
    }
    let files: Vec<_> = manifest.segments.keys().copied().collect();
    for join in manifest.joins(&files, MAX_EXTENT, &std::collections::BTreeSet::new()) {
        assert!((1..=MAX_EXTENT).contains(&join.extents.iter().map(|extent| extent.len).sum()));
    }
}
