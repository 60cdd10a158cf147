//! A filter for one key, with an index and without.

use netchan_proto::subscription::Subscription;
use netchan_proto::wire::End;
use netchan_proto::{Filter, Start};

use super::*;

const RECORDS: u64 = 6000;

/// A sealed channel of several segments and epochs, whose first records are truncated. Each key has four records.
fn filled(keys: Keys) -> Scene {
    let start = |disk| Scene::on(TestNode::on(disk, None, |options| options.tail_cache = 1));
    let mut scene = start(netchan_store::disk::SimDisk::new(1));
    scene.create("a", with(keys).segment_bytes(1 << 20)).unwrap();
    for first in (0..RECORDS).step_by(10) {
        if first == RECORDS / 2 {
            scene.node.store.close();
            scene = start(scene.node.disk.clone());
        }
        scene.put(
            "a",
            (first..first + 10)
                .map(|offset| record(&format!("k{}", offset % 1500), format!("{offset:0800}"))),
        );
    }
    scene.log("a").seal().unwrap();
    scene.truncate(5).unwrap();
    scene
}

/// The records that a receiver gets, the offset that it reaches, and the bytes that the node reads for it.
fn receive(scene: &Scene, filter: &str, start: Start) -> (Vec<(u64, Bytes)>, Offset, u64) {
    let (mut link, before) = (Link::new(&scene.node), scene.node.disk.bytes_read());
    let id = link
        .read_with(Subscription::new(name("a"), start, 1 << 20, false).filtered(Filter::parse(filter).ok()));
    let reader = link.reader(id);
    assert_eq!(reader.end, Some(End::Sealed { final_offset: Offset(RECORDS) }), "{filter}");
    let position = reader.subscription.position().unwrap();
    assert_eq!(position.epoch, scene.log("a").info().epoch, "{filter}");
    (reader.got.clone(), position.offset, scene.node.disk.bytes_read() - before)
}

/// NC-KEY-021
#[test]
fn an_index_gives_the_same_records_and_position_from_far_fewer_bytes() {
    let (plain, mut indexed) = (filled(Keys::None), filled(Keys::Indexed));
    indexed.position();
    for (filter, start, count, uses_index) in [
        ("key == 'k7'", Start::Earliest, 4, true),
        ("key == 'k3'", Start::Earliest, 3, true),
        ("key == 'k1499'", Start::Offset(Offset(0)), 4, true),
        ("key == 'k7'", Start::Offset(Offset(1507)), 3, true),
        ("key == 'k7'", Start::Offset(Offset(1508)), 2, true),
        ("size > 0 and key == 'k7' and offset < 3000", Start::Earliest, 2, true),
        ("key == 'none'", Start::Earliest, 0, true),
        ("key == 'k7' or key == 'k900'", Start::Earliest, 8, false),
        ("not key == 'k7' and offset < 10", Start::Earliest, 4, false),
    ] {
        let (expected, end, all_bytes) = receive(&plain, filter, start);
        let (got, reached, bytes) = receive(&indexed, filter, start);
        assert!(got == expected && got.len() == count, "{filter} from {start:?}: {} records", got.len());
        assert_eq!((reached, end), (Offset(RECORDS), Offset(RECORDS)), "{filter}");
        assert_eq!(bytes < all_bytes / 10, uses_index, "{filter}: {bytes} of {all_bytes} bytes");
    }
}
