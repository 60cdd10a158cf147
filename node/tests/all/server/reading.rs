//! Streams that read: starts, gaps, credit and ends.

use std::time::Duration;

use bytes::Bytes;
use netchan_proto::batch::BatchStream;
use netchan_proto::batch::HEADER_LEN;
use netchan_proto::conn::Event;
use netchan_proto::subscription::Subscription;
use netchan_proto::wire::{End, GapReason, Open};
use netchan_proto::{Durability, Epoch, ErrorCode, LogId, Offset, Position, Start, Timestamp};
use netchan_store::disk::Disk;
use netchan_store::{LogOptions, Retention};

use crate::test_node::{Link, TestNode, append, name, options};

fn until(end: u64) -> Vec<u64> {
    (0..end).collect()
}

/// NC-POS-003, NC-POS-004, NC-STR-036
#[test]
fn every_kind_of_start_begins_at_the_right_offset() {
    let node = TestNode::new();
    let log = node.log("my_log");
    for second in 0..10i64 {
        node.clock.0.store(second * 1_000_000_000, std::sync::atomic::Ordering::Relaxed);
        append(&log, second.to_string());
        node.commit();
    }
    node.clock.0.store(10_000_000_000, std::sync::atomic::Ordering::Relaxed);
    let resume = Position { log: log.id(), epoch: Epoch(1), offset: Offset(8) };
    for (start, first) in [
        (Start::Earliest, 0),
        (Start::Latest, 10),
        (Start::Offset(Offset(4)), 4),
        (Start::Offset(Offset(10)), 10),
        (Start::Time(Timestamp(6_500_000_000)), 7),
        (Start::Time(Timestamp(60_000_000_000)), 10),
        (Start::Ago(Duration::from_secs(5)), 6),
        (Start::Last(3), 7),
        (Start::Last(100), 0),
        (Start::Resume(resume), 8),
    ] {
        let mut link = Link::new(&node);
        let id = link.read("my_log", start);
        let reader = link.reader(id);
        let opened = reader.opened.as_ref().unwrap();
        assert_eq!(opened.start, Offset(first), "{start:?}");
        assert_eq!(opened.next, Offset(10));
        assert_eq!(opened.log, log.id());
        assert_eq!(opened.epoch, if first == 0 { Epoch(0) } else { Epoch(1) }, "{start:?}");
        assert_eq!(reader.offsets(), (first..10).collect::<Vec<_>>(), "{start:?}");
        assert_eq!(reader.error, None);
    }
}

/// NC-STR-009
#[test]
fn new_records_are_sent_as_soon_as_they_are_visible() {
    let node = TestNode::new();
    let log = node.log("my_log");
    node.fill(&log, 3, true);
    let mut link = Link::new(&node);
    let id = link.read("my_log", Start::Earliest);
    assert_eq!(link.reader(id).offsets(), until(3));
    link.commits = None;
    for round in 0..50 {
        append(&log, format!("more {round}"));
        link.pump();
        assert_eq!(link.reader(id).got.len(), 3 + round, "seen before it was durable");
        node.commit();
        link.pump();
        assert_eq!(link.reader(id).got.len(), 4 + round);
    }
    assert_eq!(link.reader(id).offsets(), until(53));
}

/// NC-STR-003, NC-STR-007
#[test]
fn a_reader_can_wait_for_a_channel_to_be_created() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let id = link.read_with(Subscription::new(name("later"), Start::Earliest, 1 << 20, true));
    assert_eq!(link.reader(id).waiting, 1);
    assert_eq!(link.reader(id).opened, None);
    node.log("another");
    link.pump();
    assert_eq!(link.reader(id).opened, None);
    let log = node.log("later");
    link.pump();
    assert!(link.reader(id).opened.is_some());
    node.fill(&log, 2, false);
    link.pump();
    assert_eq!(link.reader(id).texts(), ["0", "1"]);
    assert_eq!(link.reader(id).waiting, 1);
}

/// NC-STR-002, NC-STR-007
#[test]
fn a_missing_channel_is_an_error_for_a_reader_that_does_not_wait() {
    let node = TestNode::new();
    let mut link = Link::new(&node);
    let id = link.read("nothing", Start::Earliest);
    let error = link.reader(id).error.clone().unwrap();
    assert_eq!((error.code, error.retryable), (ErrorCode::NO_CHANNEL, false));
    assert!(error.text.contains("nothing"));
}

/// NC-POS-005, NC-POS-007
#[test]
fn invalid_starts_are_refused_with_their_code() {
    let node = TestNode::new();
    let log = node.log("my_log");
    node.fill(&log, 3, false);
    let other = Position { log: LogId([9; 16]), epoch: Epoch(1), offset: Offset(1) };
    for (start, code, at) in [
        (Start::Offset(Offset(4)), ErrorCode::OFFSET_BEYOND_END, Some(Offset(3))),
        (Start::Resume(other), ErrorCode::OTHER_LOG, None),
    ] {
        let mut link = Link::new(&node);
        let id = link.read("my_log", start);
        let error = link.reader(id).error.as_ref().unwrap();
        assert_eq!((error.code, error.at), (code, at));
    }
}

#[test]
fn everything_arrives_with_one_byte_of_credit_at_a_time() {
    let node = TestNode::new();
    let log = node.log("my_log");
    node.fill(&log, 3, true);
    let mut link = Link::new(&node);
    let open = Open { name: name("my_log"), start: Start::Earliest, wait: false, credit: 0, filter: None };
    let id = link.peer.open(&open).unwrap();
    link.pump();
    let mut inflow = BatchStream::new(log.id().0);
    let (mut received, mut records) = (0, Vec::new());
    while records.len() < 3 {
        link.peer.grant(id, received + 1);
        link.events.clear();
        link.pump();
        let ranges: Vec<Bytes> = link
            .events
            .iter()
            .filter_map(|event| match event {
                Event::Data(_, range) => Some(range.clone()),
                _ => None,
            })
            .collect();
        assert_eq!(ranges.iter().map(Bytes::len).collect::<Vec<_>>(), [1]);
        inflow.push(ranges[0].clone());
        received += 1;
        while let Some(batch) = inflow.next_batch().unwrap() {
            records.extend(batch.records().map(|record| record.unwrap().payload));
        }
    }
    assert_eq!(records, ["0", "1", "2"]);
}

#[test]
fn the_largest_record_arrives_whole() {
    let large: Vec<u8> = (0..16u32 << 20).map(|index| ((index * 7) >> 3) as u8).collect();
    for node in [TestNode::new(), uncached_node()] {
        let log = node.log("my_log");
        append(&log, "before");
        node.commit();
        append(&log, &large);
        node.commit();
        append(&log, "after");
        node.commit();
        let mut link = Link::new(&node);
        link.step = 100_000;
        let id = link.read("my_log", Start::Earliest);
        let got = &link.reader(id).got;
        assert_eq!(got.len(), 3);
        assert!(got[1].1 == large);
    }
}

/// A node whose logs keep next to nothing in memory.
fn uncached_node() -> TestNode {
    TestNode::with(|options| options.tail_cache = 1)
}

#[test]
fn records_that_left_the_cache_are_read_from_disk() {
    let node = uncached_node();
    let log = node.log_with("my_log", LogOptions { segment_bytes: 1 << 20, ..LogOptions::default() });
    for index in 0..300u32 {
        append(&log, vec![index as u8; 20_000]);
        node.commit();
    }
    for step in [usize::MAX, 70_000, 4_001] {
        let mut link = Link::new(&node);
        link.step = step;
        let id = link.read("my_log", Start::Offset(Offset(7)));
        assert_eq!(link.reader(id).offsets(), (7..300).collect::<Vec<_>>());
        assert!(link.reader(id).got.iter().all(|(offset, payload)| payload[0] == *offset as u8));
    }
}

#[test]
fn frames_end_at_batch_boundaries_if_credit_allows() {
    let node = uncached_node();
    let log = node.log("my_log");
    for index in 0..200usize {
        append(&log, vec![1; 1 + index * 150]);
        node.commit();
    }
    for subscription_start in [Start::Earliest, Start::Offset(Offset(199))] {
        for step in [usize::MAX, 10_000] {
            let mut link = Link::new(&node);
            link.step = step;
            let id = link.read_with(Subscription::new(name("my_log"), subscription_start, 1 << 30, false));
            let ranges = &link.reader(id).ranges;
            if step == usize::MAX {
                assert!(ranges.len() < 100, "{} ranges for 3 MB", ranges.len());
            }
            for range in ranges {
                let mut rest = range.clone();
                while !rest.is_empty() {
                    let len = u32::from_le_bytes(rest[8..12].try_into().unwrap()) as usize;
                    let stored = HEADER_LEN + len.next_multiple_of(8);
                    assert!(stored <= rest.len(), "a batch was cut");
                    rest = rest.slice(stored..);
                }
            }
        }
    }
}

/// NC-POS-004, NC-POS-016
#[test]
fn records_removed_before_the_start_are_reported_as_a_gap() {
    let node = uncached_node();
    let retention = Retention { max_bytes: Some(64 << 10), ..Retention::default() };
    let options = LogOptions { segment_bytes: 16 << 10, retention, ..LogOptions::default() };
    let log = node.log_with("my_log", options);
    for _ in 0..200 {
        append(&log, vec![1; 2000]);
        node.commit();
    }
    let first = log.first();
    assert!(first > Offset(3));
    let mut link = Link::new(&node);
    let id = link.read("my_log", Start::Offset(Offset(3)));
    let reader = link.reader(id);
    assert_eq!(reader.opened.as_ref().unwrap().start, Offset(3));
    assert_eq!(reader.gaps.len(), 1);
    assert_eq!((reader.gaps[0].from, reader.gaps[0].to), (Offset(3), first));
    assert_eq!(reader.gaps[0].why, GapReason::Retention);
    assert_eq!(reader.offsets(), (first.0..200).collect::<Vec<_>>());
}

/// NC-POS-016
#[test]
fn records_removed_while_reading_are_reported_as_a_gap() {
    let node = uncached_node();
    let retention = Retention { max_bytes: Some(64 << 10), ..Retention::default() };
    let options = LogOptions { segment_bytes: 16 << 10, ..LogOptions::default() };
    let log = node.log_with("my_log", options);
    for _ in 0..100 {
        append(&log, vec![1; 2000]);
        node.commit();
    }
    let mut link = Link::new(&node);
    let mut subscription = Subscription::new(name("my_log"), Start::Earliest, 2072 * 2, false);
    let id = link.peer.open(&subscription.request()).unwrap();
    link.hold_jobs = true;
    let mut reader = link.read_later(id, subscription);
    reader.starves = false;
    link.readers.insert(id, reader);
    link.pump();
    link.jobs.pop_front().unwrap().run(); // opens the log
    link.pump();
    log.set_retention(retention).unwrap();
    node.commit();
    let first = log.first();
    assert!(first > Offset(0));
    link.hold_jobs = false;
    while let Some(job) = link.jobs.pop_front() {
        job.run();
    }
    link.pump();
    let reader = link.reader(id);
    assert_eq!(reader.gaps.iter().map(|gap| (gap.from, gap.to)).collect::<Vec<_>>(), [(Offset(0), first)]);
    assert_eq!(reader.offsets(), (first.0..100).collect::<Vec<_>>());
}

#[test]
fn a_batch_removed_while_it_is_sent_is_a_retryable_error() {
    let node = uncached_node();
    let log = node.log_with("my_log", LogOptions { segment_bytes: 16 << 10, ..LogOptions::default() });
    for _ in 0..100 {
        append(&log, vec![1; 2000]);
        node.commit();
    }
    let mut link = Link::new(&node);
    // Too many to keep all that they have read in memory.
    let open = Open { name: name("my_log"), start: Start::Earliest, wait: false, credit: 300, filter: None };
    let ids: Vec<_> = (0..60).map(|_| link.peer.open(&open).unwrap()).collect();
    link.pump();
    log.set_retention(Retention { max_bytes: Some(32 << 10), ..Retention::default() }).unwrap();
    node.commit();
    ids.iter().for_each(|id| link.peer.grant(*id, 1 << 20));
    link.pump();
    let errors: Vec<_> = ids.iter().filter_map(|id| link.stream_error(*id)).collect();
    assert!(!errors.is_empty());
    assert!(errors.iter().all(|error| (error.code, error.retryable) == (ErrorCode::INTERNAL, true)));
}

#[test]
fn the_next_read_is_made_while_one_is_being_sent() {
    let node = uncached_node();
    let log = node.log("my_log");
    for _ in 0..60 {
        append(&log, vec![1; 50_000]);
        node.commit();
    }
    let mut link = Link::new(&node);
    link.hold_jobs = true;
    let id = link.read("my_log", Start::Earliest);
    for _ in 0..2 {
        link.jobs.pop_front().unwrap().run(); // the start, and the first read
        link.peer_reads = false;
        link.pump();
    }
    assert_eq!(link.jobs.len(), 1, "the second run is not being read");
    link.hold_jobs = false;
    link.peer_reads = true;
    link.jobs.pop_front().unwrap().run();
    link.pump();
    assert_eq!(link.reader(id).offsets(), until(60));
}

/// NC-POS-016
#[test]
fn damage_is_reported_as_a_gap_and_reading_continues() {
    let node = uncached_node();
    let log = node.log_with("my_log", LogOptions { segment_bytes: 32 << 10, ..LogOptions::default() });
    for index in 0..40u8 {
        append(&log, vec![index; 1000]);
        node.commit();
    }
    let dir = format!("channels/{}", log.id());
    let files = node.disk.list(&dir).unwrap();
    let first = files.iter().filter(|file| file.ends_with(".log")).min().unwrap();
    let path = format!("{dir}/{first}");
    let mut bytes = node.disk.contents(&path).unwrap();
    let headers: Vec<usize> = (0..bytes.len() - 4).filter(|at| bytes[*at..].starts_with(b"NCB1")).collect();
    bytes[headers[3] + 20] ^= 1; // in the header of the fourth batch
    node.disk.overwrite(&path, bytes);
    let disk = node.disk.clone();
    node.store.close();
    drop((log, node));
    let node = TestNode::on(disk, None, |options| options.tail_cache = 1);
    let mut link = Link::new(&node);
    let id = link.read("my_log", Start::Earliest);
    let reader = link.reader(id);
    assert_eq!(reader.error, None);
    let gaps: Vec<_> = reader.gaps.iter().map(|gap| (gap.from, gap.to, gap.why)).collect();
    assert_eq!(gaps, [(Offset(3), Offset(4), GapReason::Damaged)]);
    assert_eq!(reader.offsets(), (0..3).chain(4..40).collect::<Vec<_>>());
}

/// NC-POS-004, NC-POS-009
#[test]
fn a_rollback_is_reported_once() {
    let node = TestNode::new();
    let log = node.log_with("my_log", options(Durability::Os));
    node.fill(&log, 5, false);
    log.sync().unwrap();
    for index in 5..9 {
        append(&log, index.to_string());
    }
    node.commit();
    let mut link = Link::new(&node);
    let id = link.read("my_log", Start::Earliest);
    assert_eq!(link.reader(id).offsets(), until(9));
    let position = link.reader(id).subscription.position().unwrap();
    drop((link, log));
    let disk = node.disk.clone();
    disk.crash();
    drop(node);
    let node = TestNode::on(disk, None, |_| ());
    let log = node.log_with("my_log", options(Durability::Os));
    let kept = log.visible().0;
    assert!((5..=9).contains(&kept));
    for index in 0..10 {
        append(&log, format!("again {index}"));
    }
    node.commit();
    let mut link = Link::new(&node);
    let id = link.read("my_log", Start::Resume(position));
    let reader = link.reader(id);
    assert_eq!(reader.opened.as_ref().unwrap().start, Offset(9));
    if kept < 9 {
        assert_eq!(reader.truncated.len(), 1);
        let truncated = reader.truncated[0];
        assert_eq!((truncated.epoch, truncated.log_epoch), (Epoch(1), Epoch(2)));
        assert_eq!(truncated.end, Offset(kept));
    }
    assert_eq!(reader.offsets(), (kept..kept + 10).collect::<Vec<_>>());
    assert!(kept < 9, "the seed of the disk should lose something");
}

#[test]
fn a_rollback_is_reported_even_after_retention_has_passed_it() {
    let node = TestNode::new();
    let small = LogOptions { segment_bytes: 8 << 10, ..options(Durability::Os) };
    let log = node.log_with("my_log", small);
    node.fill(&log, 5, false);
    log.sync().unwrap();
    for index in 5..9 {
        append(&log, index.to_string());
    }
    node.commit();
    let position = Position { log: log.id(), epoch: Epoch(1), offset: Offset(9) };
    drop(log);
    let disk = node.disk.clone();
    disk.crash();
    drop(node);
    let node = TestNode::on(disk, None, |_| ());
    let log = node.log_with("my_log", small);
    let kept = log.visible();
    assert!(kept < Offset(9), "the seed of the disk should lose something");
    for _ in 0..50 {
        append(&log, vec![1; 2000]);
        node.commit();
    }
    log.set_retention(Retention { max_bytes: Some(20_000), ..Retention::default() }).unwrap();
    node.commit();
    let first = log.first();
    assert!(first > Offset(9));
    let mut link = Link::new(&node);
    let id = link.read("my_log", Start::Resume(position));
    let reader = link.reader(id);
    assert_eq!(reader.truncated.iter().map(|cut| cut.end).collect::<Vec<_>>(), [kept]);
    let gaps: Vec<_> = reader.gaps.iter().map(|gap| (gap.from, gap.to, gap.epoch)).collect();
    assert_eq!(gaps, [(kept, first, Epoch(2))]);
    assert_eq!(reader.got[0].0, first.0);
}

/// NC-STR-028
#[test]
fn nothing_is_sent_after_a_close_is_answered() {
    let node = TestNode::new();
    let log = node.log("my_log");
    node.fill(&log, 2, false);
    let mut link = Link::new(&node);
    let id = link.read("my_log", Start::Earliest);
    link.peer.close_stream(id);
    link.pump();
    assert_eq!(link.reader(id).end, Some(End::Closed));
    append(&log, "more");
    link.pump();
    assert_eq!(link.reader(id).got.len(), 2);
}

/// NC-STR-023, NC-STR-039
#[test]
fn a_sealed_channel_ends_the_stream_after_the_last_record() {
    let node = TestNode::new();
    let log = node.log("my_log");
    node.fill(&log, 4, true);
    let mut link = Link::new(&node);
    let (early, tail) = (link.read("my_log", Start::Earliest), link.read("my_log", Start::Latest));
    assert_eq!((link.reader(early).end, link.reader(tail).end), (None, None));
    append(&log, "last");
    log.seal().unwrap();
    link.pump();
    for (id, from) in [(early, 0), (tail, 4)] {
        assert_eq!(link.reader(id).end, Some(End::Sealed { final_offset: Offset(5) }));
        assert_eq!(link.reader(id).offsets(), (from..5).collect::<Vec<_>>());
        assert!(log.digest().is_some() && link.reader(id).digest == log.digest());
    }
    assert_eq!(link.reader(early).subscription.digest(), log.digest(), "what was read comes to the same");
    let late = link.read("my_log", Start::Last(1));
    assert!(link.reader(late).opened.as_ref().unwrap().sealed);
    assert_eq!(link.reader(late).texts(), ["last"]);
    assert_eq!(link.reader(late).end, Some(End::Sealed { final_offset: Offset(5) }));
}

#[test]
fn a_sealed_log_is_read_from_disk_to_its_end() {
    let node = uncached_node();
    let log = node.log("my_log");
    node.fill(&log, 50, true);
    log.seal().unwrap();
    let mut link = Link::new(&node);
    let id = link.read("my_log", Start::Earliest);
    assert_eq!(link.reader(id).offsets(), until(50));
    assert_eq!(link.reader(id).end, Some(End::Sealed { final_offset: Offset(50) }));
}

#[test]
fn deleting_a_channel_ends_its_streams() {
    let node = TestNode::new();
    let log = node.log("my_log");
    node.fill(&log, 2, false);
    let mut link = Link::new(&node);
    let id = link.read("my_log", Start::Earliest);
    node.core.delete(&name("my_log")).unwrap();
    link.pump();
    assert_eq!(link.reader(id).error.as_ref().unwrap().code, ErrorCode::DELETED);
    assert_eq!(link.reader(id).got.len(), 2);
}

/// NC-STR-035, NC-POS-007
#[test]
fn resuming_in_a_recreated_channel_fails_with_other_log() {
    let node = uncached_node();
    let old = node.log("my_log");
    node.fill(&old, 300, true);
    let mut link = Link::new(&node);
    // One reader stays connected, and one resumes from its position.
    let tail = link.read("my_log", Start::Offset(Offset(298)));
    let position = Position { log: old.id(), epoch: old.epoch(), offset: Offset(2) };
    node.core.delete(&name("my_log")).unwrap();
    let new = node.log("my_log");
    node.fill(&new, 305, true);
    link.pump();
    assert_eq!(link.reader(tail).error.as_ref().map(|error| error.code), Some(ErrorCode::DELETED));
    assert_eq!(link.reader(tail).offsets(), [298, 299]);
    let late = link.read("my_log", Start::Resume(position));
    assert_eq!(link.reader(late).error.as_ref().map(|error| error.code), Some(ErrorCode::OTHER_LOG));
    assert!(link.reader(late).got.is_empty());
}

#[test]
fn visible_records_of_a_failed_log_are_sent_before_the_error() {
    let node = TestNode::new();
    let log = node.log("my_log");
    node.fill(&log, 3, true);
    node.disk.fail_sync(1);
    append(&log, "lost");
    node.commit();
    assert!(log.poisoned().is_some());
    // A new stream would open the log again, so this checks a reader that has it open.
    let node = TestNode::new();
    let log = node.log("my_log");
    node.fill(&log, 3, true);
    let mut link = Link::new(&node);
    link.step = 50;
    let id = link.read("my_log", Start::Earliest);
    node.disk.fail_sync(1);
    append(&log, "lost");
    link.pump();
    let error = link.reader(id).error.clone().unwrap();
    assert_eq!((error.code, error.retryable), (ErrorCode::POISONED, true));
    assert_eq!(link.reader(id).offsets(), until(3));
    let again = link.read("my_log", Start::Earliest);
    assert!(link.reader(again).offsets().starts_with(&until(3)));
    assert_eq!(link.reader(again).error, None);
}

#[test]
fn progress_is_sent_at_the_tail_at_most_once_a_second() {
    let node = TestNode::new();
    let log = node.log("my_log");
    node.fill(&log, 2, false);
    let mut link = Link::new(&node);
    let id = link.read("my_log", Start::Earliest);
    let told = |link: &Link| link.reader(id).progress.iter().map(|it| it.scanned.0).collect::<Vec<_>>();
    assert_eq!(told(&link), [2]);
    for _ in 0..10 {
        append(&log, "more");
        link.pump();
    }
    assert_eq!(told(&link), [2]);
    link.wait(Duration::from_secs(1));
    append(&log, "more");
    link.pump();
    assert_eq!(told(&link), [2, 13]);
}

#[test]
fn a_dropped_job_ends_only_its_own_stream() {
    let node = TestNode::new();
    let log = node.log("my_log");
    node.fill(&log, 2, false);
    let mut link = Link::new(&node);
    link.hold_jobs = true;
    let lost = link.read("my_log", Start::Earliest);
    let kept = link.read("my_log", Start::Earliest);
    drop(link.jobs.pop_front());
    link.jobs.pop_front().unwrap().run();
    link.pump();
    let error = link.reader(lost).error.clone().unwrap();
    assert_eq!((error.code, error.retryable), (ErrorCode::GOING_AWAY, true));
    assert_eq!(link.reader(kept).offsets(), until(2));
}
