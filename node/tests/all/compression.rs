//! Compressed batches: the same bytes on disk and on the wire, and batches that cannot be decompressed.

use netchan_node::{ErrorKind, ReceiverCore, ReceiverOptions};
use netchan_proto::batch::BatchStream;
use netchan_proto::batch::{BatchBuilder, BatchHeader, HEADER_LEN, RECORD_PREFIX, Stamp};
use netchan_proto::conn::{ConnectionConfig, Event};
use netchan_proto::crc::crc32c;
use netchan_proto::limits::MAX_COMPRESSED;
use netchan_proto::subscription::Subscription;
use netchan_proto::wire::{End, GapReason, Open, PublishOpen, Request, SettingsChange};
use netchan_proto::{
    AsRecord, Compression, Epoch, ErrorCode, Filter, Offset, ProducerId, Roles, Settings, Side, Start,
    Timestamp,
};
use netchan_store::LogOptions;

use crate::scripted_node::{ScriptedNode, client_node};
use crate::test_node::{ALL, Link, TestNode, name, peer_config};
use crate::wire::{Got, Wire};

/// NC-BAT-028
#[test]
fn compressed_batches_are_sent_as_they_are_stored() {
    let node = TestNode::new();
    let log = node.log_with("my_log", LogOptions { compression: Compression::Lz4, ..LogOptions::default() });
    let records: Vec<String> =
        (0..500).map(|number| format!("record {number} {}", "x".repeat(100))).collect();
    for record in &records {
        log.append(&record.as_record()).unwrap();
    }
    node.commit();
    log.append(&"short".as_record()).unwrap(); // too short to compress
    node.commit();
    let path = format!("channels/{}/{:020}.log", log.id(), 0);
    let on_disk = node.disk.contents(&path).unwrap();

    let mut link = Link::new(&node);
    let open =
        Open { name: name("my_log"), start: Start::Earliest, wait: false, credit: 1 << 20, filter: None };
    link.peer.open(&open).unwrap();
    link.pump();
    let mut on_wire = Vec::new();
    let mut inflow = BatchStream::new(log.id().0);
    for event in &link.events {
        if let Event::Data(_, range) = event {
            on_wire.extend_from_slice(range);
            inflow.push(range.clone());
        }
    }
    assert_eq!(on_wire, on_disk[4096..4096 + on_wire.len()]);
    assert!(on_wire.len() < 8000, "{} bytes for 60,000", on_wire.len());
    let (mut read, mut compressed) = (Vec::new(), Vec::new());
    while let Some(batch) = inflow.next_batch().unwrap() {
        compressed.push(batch.header().compression);
        read.extend(batch.records().map(|record| record.unwrap().payload));
    }
    assert_eq!(compressed, [Compression::Lz4, Compression::None]);
    assert_eq!(read[..500], records);
    // Times within a compressed batch can be looked up.
    let time = log.info().first_time.plus_nanos(7);
    let from = log.resolve(&Start::Time(time)).unwrap().start;
    assert!(Offset(0) < from && from < Offset(500), "{from}");
}

/// NC-BAT-029, NC-PUB-045
#[test]
fn compressed_batches_from_publishers_are_refused_beyond_their_limit() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let id = link.publish_open("my_log", 1);
    for (excess, code) in [(0, None), (1, Some(ErrorCode::MALFORMED))] {
        let mut builder = BatchBuilder::new(Offset(excess as u64), None);
        builder.push(Timestamp(0), &vec![0; MAX_COMPRESSED - RECORD_PREFIX + excess].as_record());
        let seed = ProducerId([1; 16]);
        let stamp = Stamp { seed: &seed.0, epoch: Epoch(0), durable_offset: Offset(0), previous_crc: 0 };
        let (header, bytes) = builder.finish_as(stamp, Compression::Lz4);
        assert_eq!(header.compression, Compression::Lz4);
        link.offer(id, bytes);
        assert_eq!(link.stream_error(id).map(|error| error.code), code);
        assert_eq!(node.log("my_log").queued(), Offset(1));
    }
}

fn receives(peer: &mut ScriptedNode) -> Vec<Got> {
    let options = ReceiverOptions { start: Start::Earliest, ..ReceiverOptions::new(name("my_log")) };
    Wire::new().run(&mut ReceiverCore::new(&client_node(), options), peer)
}

/// Batches of three records each. The first has this body, with valid checksums.
fn with_first(compression: Compression, body: &[u8]) -> ScriptedNode {
    let mut peer = ScriptedNode::with_batches(&[3, 3]);
    let body_len = body.len() as u32;
    let header = BatchHeader { compression, body_len, body_crc: crc32c(body), ..peer.batches[0].header };
    let mut bytes = [&header.encode(&peer.log.0), body].concat();
    bytes.resize(HEADER_LEN + body.len().next_multiple_of(8), 0);
    (peer.batches[0].header, peer.batches[0].bytes) = (header, bytes.into());
    peer
}

fn later_records() -> Vec<Got> {
    (3..6u64).map(|offset| Got::Record(offset, offset.to_string())).collect()
}

/// NC-BAT-030
#[test]
fn a_decompression_bomb_is_reported_as_a_gap() {
    let mut block = Vec::new();
    assert!(Compression::Lz4.compress(&vec![0; 1 << 20], &mut block));
    for claim in [u32::MAX, 17 << 20, 16_908_353, 100] {
        let body = [&claim.to_le_bytes(), &block[..]].concat();
        let got = receives(&mut with_first(Compression::Lz4, &body));
        let gap = ErrorKind::Gap { from: Offset(0), to: Offset(3), why: GapReason::Damaged };
        assert_eq!(got, [vec![Got::Error(gap)], later_records()].concat(), "{claim}");
    }
}

/// NC-BAT-031
#[test]
fn an_unsupported_compression_ends_the_receiver() {
    let got = receives(&mut with_first(Compression::Zstd, &[100, 0, 0, 0, 1, 2, 3, 4]));
    if Compression::Zstd.is_known() {
        let gap = ErrorKind::Gap { from: Offset(0), to: Offset(3), why: GapReason::Damaged };
        assert_eq!(got, [vec![Got::Error(gap)], later_records()].concat());
    } else {
        assert_eq!(got, [Got::Error(ErrorKind::Config), Got::Over]);
    }
}

fn letters(node: &TestNode, compression: Compression) {
    let log = node.log_with("my_log", LogOptions { compression, ..LogOptions::default() });
    for letter in ["a", "b", "c"] {
        for _ in 0..20 {
            log.append(&letter.repeat(100).as_record()).unwrap();
        }
        node.commit();
    }
    node.core.seal(&name("my_log")).unwrap();
}

/// NC-STR-050: from memory and from the disk.
#[test]
fn a_receiver_without_the_compression_gets_decompressed_batches() {
    for tail_cache in [1 << 20, 1] {
        let node = TestNode::with(|options| options.tail_cache = tail_cache);
        letters(&node, Compression::Lz4);
        for filter in [None, Filter::parse("offset != 25").ok()] {
            for (roles, is_stored) in [(ALL, true), (ALL.and(Roles::NO_LZ4), false)] {
                let mut link = Link::of(&node, ConnectionConfig { roles, ..peer_config(Side::Dialler) });
                let subscription = Subscription::new(name("my_log"), Start::Earliest, 1 << 20, false);
                let id = link.read_with(subscription.filtered(filter.clone()));
                let reader = link.reader(id);
                assert_eq!(reader.got.len(), if filter.is_some() { 59 } else { 60 });
                assert!(matches!(reader.end, Some(End::Sealed { final_offset: Offset(60) })));
                assert_eq!(reader.digest.is_some(), is_stored);
                let bytes = reader.ranges.concat().len();
                assert_eq!(bytes < 60 * 100, is_stored, "{bytes} bytes");
            }
        }
    }
}

/// NC-STR-050, NC-BAT-031: with small batches and with ones that are larger than a read, from memory and from the disk.
#[test]
fn batches_from_before_a_change_of_the_compression_are_decompressed_too() {
    let lacking = [(Compression::Lz4, Roles::NO_LZ4), (Compression::Zstd, Roles::NO_ZSTD)];
    for (compression, role) in lacking.into_iter().filter(|(compression, _)| compression.is_known()) {
        for (tail_cache, digits) in [(8 << 20, 50), (1, 50), (1, 250_000)] {
            let node = TestNode::with(|options| options.tail_cache = tail_cache);
            let log = node.log("my_log");
            for compression in [Compression::None, compression, Compression::None] {
                let settings = Settings::default().compression(compression);
                node.core.change(&SettingsChange { name: name("my_log"), settings }).unwrap();
                let numbers = (0..digits).map(|number: u64| format!("{:>16x}", number.wrapping_pow(5) >> 28));
                log.append(&numbers.collect::<String>().as_record()).unwrap();
                node.commit();
            }
            node.core.seal(&name("my_log")).unwrap();

            for start in 0..3 {
                let mut link =
                    Link::of(&node, ConnectionConfig { roles: ALL.and(role), ..peer_config(Side::Dialler) });
                let start = Offset(start);
                let id =
                    link.read_with(Subscription::new(name("my_log"), Start::Offset(start), 1 << 20, false));
                let reader = link.reader(id);
                assert!(matches!(reader.end, Some(End::Sealed { final_offset: Offset(3) })));
                assert_eq!((reader.got.len() as u64, reader.digest), (3 - start.0, None));
                let mut batches = BatchStream::new(log.id().0);
                batches.push(reader.ranges.concat().into());
                while let Some(batch) = batches.next_batch().unwrap() {
                    assert_eq!(batch.header().compression, Compression::None);
                }
            }
        }
    }
}

/// NC-STR-039
#[test]
fn a_receiver_without_a_compression_gets_the_digest_of_an_uncompressed_channel() {
    let node = TestNode::new();
    letters(&node, Compression::None);
    let roles = ALL.and(Roles::NO_LZ4).and(Roles::NO_ZSTD);
    let mut link = Link::of(&node, ConnectionConfig { roles, ..peer_config(Side::Dialler) });
    let id = link.read("my_log", Start::Earliest);
    assert_eq!((link.reader(id).got.len(), link.reader(id).digest.is_some()), (60, true));
}

/// NC-ADM-037, NC-ERR-014
#[test]
fn a_compression_that_the_node_lacks_is_refused() {
    let node = TestNode::new();
    node.log("old");
    let settings = Settings::default().compression(Compression::Zstd);
    let changes =
        ["new", "old"].map(|channel| SettingsChange { name: name(channel), settings: settings.clone() });
    let results = [node.core.create(&changes[0]), node.core.change(&changes[1])];
    for result in results {
        let kind = result.map(|_| ()).map_err(|error| error.kind());
        assert_eq!(kind, if Compression::Zstd.is_known() { Ok(()) } else { Err(ErrorKind::Unsupported) });
    }
    assert_eq!(node.store.open_existing(&name("new")).unwrap().is_some(), Compression::Zstd.is_known());

    let mut link = Link::new(&node);
    let id = link.peer.request(Request::Create(changes[0].clone())).unwrap();
    link.pump();
    let code = link.stream_error(id).map(|error| error.code);
    assert_eq!(code, (!Compression::Zstd.is_known()).then_some(ErrorCode::UNSUPPORTED));
    let id = link.read("old", Start::Earliest);
    assert!(link.reader(id).opened.is_some(), "the connection continues");
}

/// NC-PUB-038
#[test]
fn a_publisher_creates_no_channel_with_a_compression_that_the_node_lacks() {
    let node = TestNode::new();
    node.log("old");
    let mut link = Link::new(&node);
    for (channel, is_served) in [("new", Compression::Zstd.is_known()), ("old", true)] {
        let open = PublishOpen {
            name: name(channel),
            create: true,
            durability: None,
            producer: ProducerId([1; 16]),
            content: None,
            partitions: None,
            settings: Settings::default().compression(Compression::Zstd),
            required: Settings::default(),
        };
        let id = link.peer.publish_open(&open).unwrap();
        link.pump();
        let code = link.stream_error(id).map(|error| error.code);
        assert_eq!(code, (!is_served).then_some(ErrorCode::UNSUPPORTED), "{channel}");
        assert_eq!(node.store.contains(&open.name), is_served);
    }
}
