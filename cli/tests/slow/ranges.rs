//! Compares `--from`, `--since`, `--last`, `--until` and `--count` with a model, exactly to the record.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::program::{Random, TestDir};
use netchan::{Node, Offset, Start, Timestamp};
use serde_json::Value;

const RECORDS: u64 = 3_000;
/// Records between two pauses. `Start::Ago` is tested with times in the pauses.
const GROUP: u64 = 100;
const PAUSE: Duration = Duration::from_millis(20);

fn now() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_nanos() as i64
}

/// The time of a record, a time next to one, or one far away from all.
fn random_time(times: &[i64], random: &mut Random) -> i64 {
    let time = times[random.below(times.len() as u64) as usize];
    match random.below(6) {
        0 => time - 1,
        1 => time + 1,
        2 => times[0] - 1_000_000_000,
        3 if random.below(4) == 0 => times[times.len() - 1] + 1_000_000_000,
        _ => time,
    }
}

/// The first record at or after this time.
fn at_or_after(times: &[i64], time: i64) -> u64 {
    times.partition_point(|&other| other < time) as u64
}

#[test]
fn random_ranges_of_the_library_are_exact_to_the_record() {
    let dir = TestDir::new();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(async {
        let node = Node::builder().data_dir(dir.path("data")).start().await.unwrap();
        // Small segments, so that the search has many to choose from.
        let sender = node.sender("x").segment_bytes(16 << 10).open().await.unwrap();
        for record in 0..RECORDS {
            sender.send(format!("{record} {}", "x".repeat(record as usize % 50))).await.unwrap();
            if record % GROUP == GROUP - 1 {
                sender.flush().await.unwrap();
                tokio::time::sleep(PAUSE).await;
            }
        }
        sender.flush().await.unwrap();
        let mut all = node.receiver("x").from(Start::Earliest).follow(false).open().await.unwrap();
        let mut times = Vec::new();
        while let Some(record) = all.recv().await.unwrap() {
            assert_eq!(record.offset.0, times.len() as u64);
            assert!(times.last().is_none_or(|&last| last < record.timestamp.0), "times strictly increase");
            times.push(record.timestamp.0);
        }
        assert_eq!(times.len() as u64, RECORDS);

        let mut random = Random(0x7261_6e67);
        for case in 0..1_000 {
            let asked = now();
            let (start, from) = match random.below(6) {
                0 => (Start::Earliest, 0),
                1 => (Start::Latest, RECORDS),
                2 => {
                    let offset = random.below(RECORDS + 1);
                    (Start::Offset(Offset(offset)), offset)
                }
                3 => {
                    let count = random.below(RECORDS + 10);
                    (Start::Last(count), RECORDS.saturating_sub(count))
                }
                4 => {
                    let time = random_time(&times, &mut random);
                    (Start::Time(Timestamp(time)), at_or_after(&times, time))
                }
                _ => {
                    // In the middle of a pause, because the clock goes on before the node gets the request.
                    let group = random.below(RECORDS / GROUP - 1) + 1;
                    let first = times[(group * GROUP) as usize];
                    let ago = Duration::from_nanos((asked - (first - 10_000_000)) as u64);
                    (Start::Ago(ago), group * GROUP)
                }
            };
            let mut receiver = node.receiver("x").from(start).follow(false);
            let mut to = RECORDS;
            if random.below(2) == 0 {
                let until = random_time(&times, &mut random);
                receiver = receiver.until(Timestamp(until));
                to = at_or_after(&times, until);
            }
            let mut receiver = receiver.open().await.unwrap();
            let answered = now();
            let mut next = from;
            while let Some(record) = receiver.recv().await.unwrap() {
                if let (Start::Ago(ago), true) = (&start, next == from) {
                    // The node's clock was read between the request and its reply.
                    let ago = ago.as_nanos() as i64;
                    let range = at_or_after(&times, asked - ago)..=at_or_after(&times, answered - ago);
                    assert!(range.contains(&record.offset.0), "case {case}: {start:?}: {range:?}");
                    next = record.offset.0;
                }
                assert_eq!(record.offset.0, next, "case {case}: {start:?}, to {to}");
                next += 1;
            }
            if let Start::Ago(ago) = &start
                && next == from
                && at_or_after(&times, answered - ago.as_nanos() as i64) >= to
            {
                // The request took so long that the range may be empty.
                continue;
            }
            assert_eq!(next, to.max(from), "case {case}: {start:?} ends too early");
        }
        node.shutdown(Duration::from_secs(1)).await.unwrap();
    });
}

#[test]
fn random_ranges_of_the_program_are_exact_to_the_record() {
    let dir = TestDir::new();
    let lines: Vec<String> = (0..500).map(|line| format!("line {line}")).collect();
    dir.run_with_stdin("send x", (lines.join("\n") + "\n").as_bytes()).success();
    let times: Vec<String> = dir
        .run("recv x --from earliest --no-follow --json")
        .success()
        .lines()
        .iter()
        .map(|line| serde_json::from_str::<Value>(line).unwrap()["time"].as_str().unwrap().to_owned())
        .collect();
    let mut random = Random(0x7072_6f67);
    for _ in 0..40 {
        let (a, b) = (random.below(500) as usize, random.below(500) as usize);
        let (first, last) = (a.min(b), a.max(b));
        let count = random.below(20);
        for (words, range) in [
            (format!("--from {first} --until {}", times[last]), first..last),
            (format!("--since {} --until {}", times[first], times[last]), first..last),
            (format!("--since {} --count {count}", times[first]), first..(first + count as usize).min(500)),
            (format!("--last {count} --until {}", times[last]), last.saturating_sub(count as usize)..last),
        ] {
            let done = dir.run(&format!("recv x --no-follow {words}")).success();
            assert_eq!(done.lines(), lines[range], "{words}");
        }
    }
}

#[test]
fn the_last_record_of_busy_channels_is_one() {
    let dir = TestDir::new();
    std::fs::write(dir.path("in"), "line\n".repeat(100_000)).unwrap();
    let _senders = ["s/a", "s/b"]
        .map(|name| dir.spawn(&format!("send {name} in --rate 1000 --durability os --listen none")));
    dir.run("recv s/a --from earliest --count 1").success();
    dir.run("recv s/b --from earliest --count 1").success();
    for _ in 0..10 {
        assert_eq!(dir.run("recv s/* --last 1 --no-follow").success().lines(), ["line"]);
        assert_eq!(dir.run("recv s/* --last 1 --each --no-follow").success().lines(), ["line", "line"]);
        assert_eq!(dir.run("recv s/a --last 1 --no-follow").success().lines(), ["line"]);
        assert!(dir.run("recv s/a --last 1 --until 20ms").success().lines().len() <= 1);
    }
}
