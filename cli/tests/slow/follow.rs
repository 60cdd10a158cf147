//! `send --follow` and `--resume`: logs that grow and are rotated, sent by runs that are killed.
//!
//! Here and in the other tests of followed files, a message is known by the files, options and numbers that it names. A word of its
//! text is added only to tell it from another message about the same file.
//!
//! The tests with kills take ten each. `NETCHAN_KILLS=300 cargo test -p netchan-cli --test slow follow::` makes a long run, with a
//! rotation each second. It needs an idle machine: a sender that falls behind by more than [`ROTATED`] files loses lines, and says so.

use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use netchan_proto::batch::{Batch, BatchBuilder, Stamp};
use netchan_proto::limits::MAX_PRODUCERS;
use netchan_proto::{AsRecord, ChannelName, Epoch, LogOptions, Offset, ProducerId, Timestamp};
use netchan_suite::free_port;

use crate::program::{Process, Random, TestDir, assert_same, has_line_with, wait_until};
use crate::sigkill::{kill_sender, kills};

/// Rotated files that are kept.
const ROTATED: usize = 60;

fn is_long() -> bool {
    std::env::var_os("NETCHAN_KILLS").is_some()
}

/// Writes numbered lines into `app.log`, and rotates it: by renaming and by copying in turns.
struct Logger {
    dir: PathBuf,
    file: File,
    lines: u64,
    rotations: u64,
}

impl Logger {
    fn new(dir: &TestDir) -> Logger {
        let dir = dir.path("");
        Logger { file: Logger::open(&dir), dir, lines: 0, rotations: 0 }
    }

    fn open(dir: &std::path::Path) -> File {
        OpenOptions::new().append(true).create(true).open(dir.join("app.log")).unwrap()
    }

    fn line(number: u64) -> String {
        format!("line {number} {}\n", "x".repeat(number as usize % 90))
    }

    fn write(&mut self, lines: u64) {
        for _ in 0..lines {
            let line = Logger::line(self.lines);
            // Some lines come in two parts.
            let (first, rest) = line.split_at(if self.lines.is_multiple_of(7) { 6 } else { 0 });
            self.file.write_all(first.as_bytes()).unwrap();
            self.file.write_all(rest.as_bytes()).unwrap();
            self.lines += 1;
        }
    }

    fn rotate(&mut self) {
        let name = |number: usize| self.dir.join(format!("app.log.{number}"));
        for number in (1..ROTATED).rev() {
            let _ = fs::rename(name(number), name(number + 1));
        }
        self.rotations += 1;
        if self.rotations.is_multiple_of(2) {
            fs::rename(self.dir.join("app.log"), name(1)).unwrap();
            self.file = Logger::open(&self.dir);
        } else {
            fs::copy(self.dir.join("app.log"), name(1)).unwrap();
            self.file.set_len(0).unwrap();
        }
    }

    /// All that was written.
    fn content(&self) -> Vec<u8> {
        (0..self.lines).flat_map(|number| Logger::line(number).into_bytes()).collect()
    }
}

/// Follows a log that is written and rotated all the time, while `round` starts senders and kills them. `target` is the channel.
fn each_line_arrives_once(dir: &TestDir, target: &str, mut round: impl FnMut(u64, Process)) {
    let sender = || dir.spawn(&format!("send {target} --follow app.log --acks --listen none"));
    let mut logger = Logger::new(dir);
    logger.write(10);
    let first = sender();
    first.wait_for_stdout(3);
    first.kill();
    let is_over = AtomicBool::new(false);
    let pause = Duration::from_millis(if is_long() { 1000 } else { 150 });
    let logger = std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let mut rotated = Instant::now();
            while !is_over.load(Ordering::Relaxed) {
                logger.write(20);
                std::thread::sleep(Duration::from_millis(2));
                // A short run deletes no file, however far a busy machine lets the sender fall behind.
                if rotated.elapsed() > pause && (is_long() || logger.rotations < ROTATED as u64) {
                    logger.rotate();
                    rotated = Instant::now();
                }
            }
            logger
        });
        for number in 0..if is_long() { kills() } else { 10 } {
            round(number, sender());
        }
        is_over.store(true, Ordering::Relaxed);
        writer.join().unwrap()
    });
    let last = sender();
    // Lines that are missing would otherwise end the test by a timeout, which names no cause.
    let newest = Logger::line(logger.lines - 1);
    let end = format!("recv {target} --last 1 --no-follow");
    wait_until("the last line", || (dir.run(&end).stdout == newest.as_bytes()).then_some(()));
    let all = dir.run(&format!("recv {target} --from earliest --no-follow")).success();
    assert!(after_losses(dir, target).is_empty(), "more than {ROTATED} rotations behind? {}", all.stderr);
    println!("{} lines, {} rotations", logger.lines, logger.rotations);
    assert_same(&all.stdout, &logger.content(), "the lines");
    last.signal("TERM");
    last.wait().code(143);
    let info = dir.run(&format!("recv {target} --from earliest --no-follow")).success().stdout;
    assert_same(&info, &logger.content(), "nothing came twice");
}

/// Asks for the lag until a line of the answer has all `parts`. The thread that answers may learn of an acknowledgement later than the test does.
pub(crate) fn ask_until(sender: &Process, parts: &[&str]) {
    wait_until(&format!("a lag with {parts:?}"), || {
        sender.signal("USR1");
        has_line_with(&sender.stderr(), parts).then_some(())
    });
}

#[test]
fn each_line_of_a_rotated_log_arrives_once_although_its_sender_is_killed() {
    let dir = TestDir::new();
    let mut random = Random(0x666f_6c6c);
    each_line_arrives_once(&dir, "app", |_, sender| {
        kill_sender(sender, &mut random, 200);
    });
}

#[test]
fn each_line_of_a_rotated_log_reaches_another_node_once_although_both_are_killed() {
    let dir = TestDir::new();
    let address = format!("127.0.0.1:{}", free_port());
    let serve = || dir.serve(&format!("--listen {address} --data-dir other")).0;
    let mut random = Random(0x6f74_6865);
    let mut node = Some(serve());
    each_line_arrives_once(&dir, &format!("{address}/app"), |number, sender| {
        if number % 2 == 0 {
            kill_sender(sender, &mut random, 200);
            return;
        }
        sender.wait_for_stdout(1);
        node.take().map(Process::kill);
        node = Some(serve());
        let before = sender.stdout().len();
        wait_until("the sender to go on", || (sender.stdout().len() > before).then_some(()));
        kill_sender(sender, &mut random, 200);
    });
}

/// The records whose header says that lines may be missing before them.
pub(crate) fn after_losses(dir: &TestDir, channel: &str) -> Vec<String> {
    let recv = format!("recv {channel} --from earliest --no-follow --filter");
    dir.spawn_with(&recv, "header.after-loss exists").wait().success().lines()
}

#[test]
fn a_half_written_last_line_waits_for_its_end() {
    let dir = TestDir::new();
    let log = dir.path("app.log");
    fs::write(&log, "one\ntwo\nthr").unwrap();
    let send = "send app app.log --resume --listen none";
    let done = dir.run(send).success();
    assert!(done.stderr.contains("app.log") && done.stderr.contains("--complete"), "{}", done.stderr);
    assert_eq!(dir.received("app").text(), "one\ntwo\n");
    fs::write(&log, "one\ntwo\nthree\nfour").unwrap();
    dir.run(send).success();
    assert_eq!(dir.received("app").text(), "one\ntwo\nthree\n");
    dir.run(&format!("{send} --seal")).success();
    dir.run(&format!("{send} --seal")).success();
    assert_eq!(dir.received("app").text(), "one\ntwo\nthree\nfour");
}

#[test]
fn after_a_rotation_resume_finishes_the_old_file_and_goes_on_with_the_new_one() {
    let dir = TestDir::new();
    let send = || dir.run("send app app.log --resume --listen none").success();
    let log = |name: &str, text: &str| fs::write(dir.path(name), text).unwrap();
    log("app.log", "1\n2\n");
    send();
    log("app.log", "1\n2\n3\n");
    fs::rename(dir.path("app.log"), dir.path("app.log.1")).unwrap();
    log("app.log", "4\n");
    send();
    assert_eq!(dir.received("app").text(), "1\n2\n3\n4\n");
    log("app.log", "4\n5\n");
    send();
    // Files that are compressed meanwhile are found too.
    fs::rename(dir.path("app.log"), dir.path("app.log.1")).unwrap();
    let gzip = std::process::Command::new("gzip").arg(dir.path("app.log.1")).status().unwrap();
    assert!(gzip.success());
    log("app.log", "6\n");
    send();
    assert_eq!(dir.received("app").text(), "1\n2\n3\n4\n5\n6\n");
}

#[test]
fn a_log_that_is_given_with_its_rotated_files_is_resumed_as_one() {
    let dir = TestDir::new();
    let write = |name: &str, text: &str| fs::write(dir.path(name), text).unwrap();
    let rename = |from: &str, to: &str| fs::rename(dir.path(from), dir.path(to)).unwrap();
    let send = |files: &str| dir.run(&format!("send app {files} --resume --listen none")).success();
    write("app.log.2", "1\n");
    write("app.log.1", "2\n");
    write("app.log", "3\n");
    send("app.log app.log.1 app.log.2");
    assert_eq!(dir.received("app").text(), "1\n2\n3\n");
    rename("app.log.2", "app.log.3");
    rename("app.log.1", "app.log.2");
    write("app.log", "3\n4\n");
    rename("app.log", "app.log.1");
    write("app.log", "5\n");
    send("app.log app.log.1 app.log.2 app.log.3");
    send("app.log app.log.1");
    assert_eq!(dir.received("app").text(), "1\n2\n3\n4\n5\n");
}

#[test]
fn lines_that_a_rotation_deleted_before_they_were_sent_are_reported() {
    let dir = TestDir::new();
    fs::write(dir.path("app.log"), "1\n").unwrap();
    dir.run("send app app.log --resume --listen none").success();
    fs::rename(dir.path("app.log"), dir.path("app.log.2")).unwrap();
    fs::write(dir.path("app.log.1"), "3\n").unwrap();
    fs::remove_file(dir.path("app.log.2")).unwrap();
    fs::write(dir.path("app.log"), "4\n").unwrap();
    let done = dir.run("send app app.log --resume --listen none").code(3);
    assert!(done.stderr.contains("app.log"), "{}", done.stderr);
    let all = dir.run("recv app --from earliest --no-follow").success();
    assert_eq!(all.stdout, b"1\n3\n4\n");
    assert!(all.stderr.contains("app.log") && all.stderr.contains("offset 1 "), "{}", all.stderr);
    assert_eq!(all.stderr.lines().count(), 1);
    assert_eq!(after_losses(&dir, "app"), ["3"]);
    assert!(!dir.run("recv app --since 6h --until 2h --by event-time").success().stderr.contains("app.log"));
    assert_eq!(dir.run("recv app --no-follow --last 2 --filter payload!='3'").success().lines(), ["1", "4"]);
    for (options, said) in [
        ("earliest --filter payload=='4'", &*all.stderr),
        ("earliest --filter payload=='3'", &all.stderr),
        ("2 --filter payload=='4'", ""),
    ] {
        assert_eq!(dir.run(&format!("recv app --no-follow --from {options}")).success().stderr, said);
    }
}

#[test]
fn a_search_by_event_time_is_not_warned_of_a_loss_before_its_range() {
    let dir = TestDir::new();
    let send = "$NC send x a.log --resume --event-time ts --listen none";
    let line = |day: u32| format!("echo '{{\"ts\":\"2020-01-{day}T12:00:00Z\"}}'");
    let script = format!(
        "{} >a.log; touch -d 2020-01-20T12:00:00Z a.log; {send}; {} >a.log.1; {} >new; mv new a.log; {send}",
        line(20),
        line(23),
        line(24)
    );
    crate::disks::shell(&dir, &script).code(3);
    for (since, is_warned) in [(21, true), (23, true), (24, false)] {
        let said = dir
            .run(&format!("recv x --since 2020-01-{since}T00:00:00Z --by event-time --no-follow"))
            .success()
            .stderr;
        assert_eq!(said.contains("a.log"), is_warned, "{since}: {said}");
    }
}

#[test]
fn an_edited_file_is_sent_again_only_from_its_start() {
    let dir = TestDir::new();
    fs::write(dir.path("list"), "1\n2\n").unwrap();
    dir.run("send x list --resume --listen none").success();
    fs::write(dir.path("list"), "1\n3\n").unwrap();
    let done = dir.run("send x list --resume --listen none").code(1);
    assert!(done.stderr.contains("/list") && done.stderr.contains("--from-start"), "{}", done.stderr);
    dir.run("send x list --resume --from-start --listen none").success();
    fs::write(dir.path("list"), "1\n3\n4\n").unwrap();
    dir.run("send x list --resume --listen none").success();
    assert_eq!(dir.received("x").text(), "1\n2\n1\n3\n4\n");
}

#[test]
fn a_full_channel_ends_resume_with_an_error_and_follow_goes_on_when_there_is_space() {
    let dir = TestDir::new();
    let log: String = (0..30_000).map(|number| format!("line {number} {}\n", "x".repeat(80))).collect();
    fs::write(dir.path("app.log"), &log).unwrap();
    dir.run("create app --ceiling 1M").success();
    let done = dir.run("send app app.log --resume --listen none").code(1);
    assert!(done.stderr.contains("--wait"), "{}", done.stderr);
    let sender = dir.spawn("send app --follow app.log --listen none");
    wait_until("the sender to report the full channel", || (!sender.stderr().is_empty()).then_some(()));
    dir.run("set app --ceiling none").success();
    let all = dir.run("recv app --from earliest --count 30000").success().stdout;
    assert_same(&all, log.as_bytes(), "the log");
    sender.kill();
}

#[test]
fn several_logs_are_followed_into_one_channel_also_one_that_comes_later() {
    let dir = TestDir::new();
    let append = |name: &str, text: &str| {
        let mut file = OpenOptions::new().append(true).create(true).open(dir.path(name)).unwrap();
        file.write_all(text.as_bytes()).unwrap();
    };
    append("a.log", "a1\n");
    let words = "send x --follow a.log b.log --acks --listen none";
    let mut sender = dir.spawn(words);
    sender.wait_for_line("b.log");
    sender.wait_for_stdout(2);
    append("b.log", "b1\n");
    sender.wait_for_stdout(4);
    sender.signal("INT");
    sender.wait().code(130);
    append("a.log", "a2\n");
    let sender = dir.spawn(words);
    sender.wait_for_stdout(2);
    append("b.log", "b2\n");
    sender.wait_for_stdout(4);
    sender.kill();
    assert_eq!(dir.received("x").text(), "a1\nb1\na2\nb2\n");
}

#[test]
fn an_edited_file_is_refused_in_the_same_words_after_a_kill() {
    let dir = TestDir::new();
    let errors = ["resume", "follow"].map(|first| {
        fs::write(dir.path("list"), "1\n2\n").unwrap();
        let sender = dir.spawn(&format!("send {first} list --{first} --acks --listen none"));
        sender.wait_for_stdout(2);
        if first == "follow" {
            sender.kill()
        } else {
            sender.wait().success()
        };
        fs::write(dir.path("list"), "3\n").unwrap();
        dir.run(&format!("send {first} list --resume --listen none")).code(1).stderr
    });
    assert_eq!(errors[0], errors[1]);
}

/// Appends a record of each of so many other producers to a channel that no program uses.
fn publish_as_others(dir: &TestDir, channel: &str, producers: u32) {
    let disk = netchan_store::disk::RealDisk::new(dir.path("data")).unwrap();
    let store = netchan_store::Store::open(Arc::new(disk), netchan_store::StoreOptions::default()).unwrap();
    let log = store.create_or_open(&ChannelName::new(channel).unwrap(), &LogOptions::default()).unwrap();
    for number in 0..producers {
        let mut id = [1; 16];
        id[..4].copy_from_slice(&number.to_le_bytes());
        let mut builder = BatchBuilder::new(Offset(0), None);
        builder.push(Timestamp(1), &"other".as_record());
        let stamp = Stamp { seed: &id, epoch: Epoch(0), durable_offset: Offset(0), previous_crc: 0 };
        let batch = Batch::verify(builder.finish(stamp).1, &id).unwrap();
        log.append_batch(&log.claim(ProducerId(id)), &batch).unwrap();
    }
    log.sync().unwrap();
}

#[test]
fn a_file_goes_on_although_the_channel_has_forgotten_its_producer() {
    let dir = TestDir::new();
    let mut log = "1\n2\n".to_owned();
    for next in ["3\n", "4\n", "5\n"] {
        fs::write(dir.path("app.log"), &log).unwrap();
        dir.run("send app app.log --resume --listen none").success();
        publish_as_others(&dir, "app", MAX_PRODUCERS as u32 + 1);
        log += next;
    }
    fs::write(dir.path("app.log"), &log).unwrap();
    dir.run("send app app.log --resume --listen none").success();
    assert_eq!(dir.received("app").text().replace("other\n", ""), log);
}

#[test]
fn a_file_that_is_deleted_while_a_new_run_waits_for_its_node_is_sent() {
    let (dir, address) = (TestDir::new(), format!("127.0.0.1:{}", free_port()));
    let serve = || dir.spawn(&format!("serve --listen {address} --data-dir node"));
    let node = serve();
    fs::write(dir.path("app.log"), "1\n").unwrap();
    dir.run(&format!("send {address}/app app.log --resume --wait 30s")).success();
    node.kill();
    fs::write(dir.path("app.log"), "1\n2\n").unwrap();
    let mut sender = dir.spawn(&format!("send {address}/app app.log --follow"));
    sender.wait_for_line("retrying");
    for line in ["33\n", "4444\n"] {
        fs::rename(dir.path("app.log"), dir.path("app.log.1")).unwrap();
        fs::write(dir.path("app.log"), line).unwrap();
        wait_until_seen(&dir, "app.log", line.len());
    }
    fs::remove_file(dir.path("app.log")).unwrap();
    fs::write(dir.path("app.log"), "5\n").unwrap();
    let _node = serve();
    let all = dir.run(&format!("recv {address}/app --from earliest --count 5")).success();
    assert_eq!(all.lines(), ["1", "2", "33", "4444", "5"]);
    assert!(after_losses(&dir, &format!("{address}/app")).is_empty());
}

#[test]
fn a_loss_is_marked_by_a_later_run_if_no_line_follows_it_at_once() {
    let dir = TestDir::new();
    let send = || dir.run("send app app.log --resume");
    fs::write(dir.path("app.log"), "1\n").unwrap();
    send().success();
    fs::write(dir.path("new"), "").unwrap();
    fs::rename(dir.path("new"), dir.path("app.log")).unwrap();
    // The warning comes before the place in the new file is saved. A run that is stopped between the two leaves that to the next.
    wait_until("a place in the new file", || {
        let mut sender = dir.spawn("send app app.log --follow");
        sender.wait_for_line("app.log");
        sender.signal("TERM");
        sender.wait();
        send().status.success().then_some(())
    });
    for lines in ["2\n", "2\n3\n"] {
        fs::write(dir.path("app.log"), lines).unwrap();
        send().success();
    }
    assert_eq!(after_losses(&dir, "app"), ["2"]);
}

/// Waits until the journal of a log has seen so many bytes of one of its files.
pub(crate) fn wait_until_seen(dir: &TestDir, log: &str, bytes: usize) {
    wait_for_journal(dir, log, &format!(r#""seen":{{"len":{bytes},"#));
}

/// Waits until the journal of a log knows that so many records are durable.
pub(crate) fn wait_until_saved(dir: &TestDir, log: &str, records: u64) {
    wait_for_journal(dir, log, &format!(r#""sequence":{records},"#));
}

fn wait_for_journal(dir: &TestDir, log: &str, text: &str) {
    let inside = |dir: PathBuf| fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    wait_until(text, || {
        // A file with an extension is still being synced, and a kill would lose it.
        let files = inside(dir.path("data/followed/journals")).flat_map(inside);
        let mut journals = files.filter(|file| file.extension().is_none()).flat_map(fs::read_to_string);
        journals.any(|journal| journal.contains(&format!("/{log}")) && journal.contains(text)).then_some(())
    });
}

#[test]
fn a_journal_of_a_later_release_is_refused_and_kept() {
    let dir = TestDir::new();
    fs::write(dir.path("app.log"), "1\n").unwrap();
    dir.run("send app app.log --resume --listen none").success();
    let first = |path| fs::read_dir(path).unwrap().next().unwrap().unwrap().path();
    let journal = first(first(dir.path("data/followed/journals")));
    fs::write(&journal, r#"{"journal2":{}}"#).unwrap();
    let said = dir.run("send app app.log --resume --listen none").code(1).stderr;
    assert!(said.contains("format journal2"), "{said}");
    assert_eq!(fs::read_to_string(journal).unwrap(), r#"{"journal2":{}}"#);
}

#[test]
fn a_sender_that_has_the_data_directory_and_no_open_log_says_why_its_channel_has_ended() {
    for (command, why) in [("rm x --yes", "The next run creates it again"), ("seal x", "x is sealed")] {
        let dir = TestDir::new();
        let mut sender = dir.spawn("send x --follow later.log -v");
        sender.wait_for_line("sending to x");
        dir.run(command).success();
        let said = sender.wait().code(1).stderr;
        assert!(said.contains(why), "{said}");
    }
}
