//! The format of a bucket: a stored sample, and its limits.

use std::fs;
use std::io::IoSlice;
use std::path::{Path, PathBuf};

use netchan_proto::bucket::{Change, Entry, Extent, FileName, Manifest, Object};
use netchan_proto::limits::{MAX_DATA_OBJECT, MAX_EXTENT};
use netchan_store::disk::{Disk, Open};

use super::*;

fn sample_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/samples/bucket-1")
}

/// A bucket in the first format, which never changes. The channel `a` has the records 8 to 11, and the key `k` the value `v`.
pub(super) fn sample() -> Memory {
    let bucket = Memory::default();
    for folder in ["journal", "data", "checkpoint"] {
        for file in fs::read_dir(sample_dir().join(folder)).unwrap().map(Result::unwrap) {
            bucket.objects().insert(
                format!("{folder}/{}", file.file_name().display()),
                fs::read(file.path()).unwrap().into(),
            );
        }
    }
    bucket
}

// NC-BKT-001
#[test]
fn the_sample_is_restored_and_its_owners_link_is_understood() {
    let restored = sample().restored();
    assert_eq!(stored(&restored), records(8..12));
    assert_eq!(open(&restored).state().get(b"k").unwrap(), "v");

    let (disk, link) = (SimDisk::new(1), fs::read(sample_dir().join("link")).unwrap());
    disk.create_dir("replica").unwrap();
    disk.open("replica/link", Open::CreateNew).unwrap().write_all_at(&[IoSlice::new(&link)], 0).unwrap();
    assert_eq!(
        texts(&send(&Owner::start(&disk, &sample().options()).unwrap().store, 12..13)),
        records(8..13)
    );
}

// NC-BKT-003
#[test]
fn extents_beyond_the_limits_or_at_the_wrong_place_are_refused() {
    let file = FileName::parse("state/00000000000000000000.log").unwrap();
    let accepts = |changes: Vec<Change>| {
        let entry = Entry::decode(&Entry { changes, ..Entry::default() }.encode());
        entry.and_then(|entry| Manifest::default().apply(entry, [0; 32])).is_ok()
    };
    let (len, object_len) = (MAX_EXTENT, MAX_DATA_OBJECT);
    let most =
        Extent { pos: 0, len, hash: 0, object: Object::Entry(1), offset: object_len - len, object_len };
    assert!(accepts(vec![Change::Append(file, most), Change::Move(file, most)]));
    assert!(!accepts(vec![Change::Append(file, most), Change::Move(file, Extent { len: 1, ..most })]));
    for wrong in [
        Extent { len: 0, ..most },
        Extent { len: len + 1, offset: 0, ..most },
        Extent { object_len: object_len + 1, ..most },
        Extent { offset: most.offset + 1, ..most },
        Extent { pos: 1, ..most },
    ] {
        assert!(!accepts(vec![Change::Append(file, wrong)]), "{wrong:?}");
    }
}

#[test]
fn a_url_has_at_most_2048_bytes() {
    #[derive(Debug)]
    struct Named(String, Memory);
    impl Bucket for Named {
        fn url(&self) -> &str {
            &self.0
        }
        fn send(&self, request: Request, done: Box<dyn FnOnce(Reply) + Send>) {
            self.1.send(request, done);
        }
    }
    let start = |len| Owner::start(&SimDisk::new(1), &Named("u".repeat(len), Memory::default()).into());
    start(2048).unwrap().close();
    assert!(matches!(refusal(start(2049)), BucketError::Refused(_)));
}
