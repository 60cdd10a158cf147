//! Logs that begin with the same lines, and are rotated and compressed while no sender runs. A new file may get the inode of a deleted one.

use std::os::unix::fs::MetadataExt;

use super::*;

/// The lines that were sent last before the sender stopped.
#[derive(Clone, Copy, Debug)]
enum Last {
    /// A line of the log, which begins as all other files.
    Line,
    /// A line of the log, which alone begins otherwise.
    OtherLine,
    /// A late line of the rotated file, while the log has the common lines alone.
    LateLine,
}

fn inode(path: impl AsRef<Path>) -> u64 {
    fs::metadata(path).unwrap().ino()
}

/// Waits until new files get a later creation time than all that exist, if they get one.
pub(super) fn wait_for_tick() {
    let now = || tempfile::tempfile().unwrap().metadata().unwrap().created().ok();
    let first = now();
    while first.is_some() && now() == first {
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Changes the numbers by which a note names its own file, and the one beside it.
fn with_files(note: &str, change: impl Fn(u64, u64) -> (u64, u64)) -> String {
    let mut words: Vec<String> = note.split(' ').map(str::to_owned).collect();
    let (own, beside) = change(words[2].parse().unwrap(), u64::from_str_radix(&words[11], 16).unwrap());
    (words[2], words[11]) = (own.to_string(), format!("{beside:x}"));
    words.join(" ")
}

fn append_late(writer: &mut Writer, text: &str) {
    let mut file = OpenOptions::new().append(true).open(writer.path(1)).unwrap();
    file.write_all(text.as_bytes()).unwrap();
    writer.touch(&file);
}

/// Returns whether each line is sent once. The new file with the number `heir` gets the inode of the one that the place names beside its own.
fn is_exact(head: &str, last: Last, rotations: usize, heir: Option<usize>, is_idle: bool) -> bool {
    let (mut writer, mut channel) = (Writer::new(), Channel::default());
    let log = writer.path(0);
    let mut all = String::new();
    let mut write = |writer: &mut Writer, text: &str| {
        writer.append(text);
        all.push_str(text);
    };
    write(&mut writer, head);
    let mut run = Run::start(&log, options(true), &channel).unwrap();
    run.poll(&mut channel, usize::MAX);
    writer.rename();
    match last {
        Last::Line => write(&mut writer, &format!("{head}sent\n")),
        Last::OtherLine => write(&mut writer, "sent\n"),
        Last::LateLine => write(&mut writer, head),
    }
    run.poll(&mut channel, usize::MAX);
    let (mut beside, mut late) = (inode(writer.path(1)), "");
    if let Last::LateLine = last {
        (beside, late) = (inode(&log), "late\n");
        append_late(&mut writer, late);
        run.poll(&mut channel, usize::MAX);
    }
    drop(run);

    wait_for_tick();
    writer.compress(1, true);
    write(&mut writer, "not sent yet\n");
    for number in 0..rotations {
        writer.rename();
        writer.compress(1, true);
        write(&mut writer, head);
        if !is_idle {
            write(&mut writer, &format!("file {number}\n"));
        }
    }
    // A test cannot choose the inode of a new file, but it can change the one that the deleted file had.
    if let Some(heir) = heir {
        let heir = if heir == 0 { inode(&log) } else { inode(format!("{}.gz", writer.path(heir).display())) };
        channel.note = with_files(&channel.note, |own, number| (own, number ^ beside ^ heir));
    }
    for _ in 0..2 {
        Run::start(&log, options(true), &channel).unwrap().poll(&mut channel, usize::MAX);
    }
    let mut expected: Vec<&str> = all.lines().chain(late.lines()).collect();
    expected.sort_unstable();
    channel.records.sort_unstable();
    channel.records == expected
}

#[test]
fn a_new_file_is_not_taken_for_a_deleted_one_with_the_same_first_lines_or_inode() {
    let mut wrong = Vec::new();
    for head in ["time,level,text\n".to_owned(), "a line of a long banner\n".repeat(200)] {
        for last in [Last::Line, Last::OtherLine, Last::LateLine] {
            for (rotations, is_idle) in (1..=3).flat_map(|count| [(count, false), (count, true)]) {
                for heir in (0..=rotations).map(Some).chain([None]) {
                    if !is_exact(&head, last, rotations, heir, is_idle) {
                        wrong.push(format!("{} {last:?} {rotations} {heir:?} {is_idle}", head.len()));
                    }
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{} cases: {wrong:?}", wrong.len());
}

#[test]
fn an_older_file_with_a_new_time_is_not_taken_for_the_renamed_log() {
    let (mut writer, mut channel) = (Writer::new(), Channel::default());
    let log = writer.path(0);
    writer.append("head\none\n");
    let mut run = Run::start(&log, options(true), &channel).unwrap();
    run.poll(&mut channel, usize::MAX);
    writer.rename();
    writer.append("head\n");
    run.poll(&mut channel, usize::MAX);
    drop(run);
    wait_for_tick();
    writer.compress(1, false);
    writer.append("two\n");
    writer.rename();
    writer.append("head\nthree\n");
    Run::start(&log, options(true), &channel).unwrap().poll(&mut channel, usize::MAX);
    assert_eq!(channel.records, ["head", "one", "head", "two", "head", "three"]);
}

#[test]
fn a_place_with_plain_inodes_finds_its_files_under_any_name() {
    let (mut writer, mut channel) = (Writer::new(), Channel::default());
    let log = writer.path(0);
    writer.append("head\n");
    let mut run = Run::start(&log, options(true), &channel).unwrap();
    run.poll(&mut channel, usize::MAX);
    writer.rename();
    writer.append("head\none\n");
    run.poll(&mut channel, usize::MAX);
    drop(run);
    channel.note = with_files(&channel.note, |_, _| (inode(&log), inode(writer.path(1))));
    append_late(&mut writer, "late\n");
    writer.append("two\n");
    fs::rename(&log, log.with_file_name("moved")).unwrap();
    writer.append("head\nthree\n");
    Run::start(&log, options(true), &channel).unwrap().poll(&mut channel, usize::MAX);
    assert_eq!(channel.records, ["head", "head", "one", "two", "head", "three", "late"]);
}

#[test]
fn a_log_with_a_new_creation_time_gets_late_lines_after_its_rotation() {
    let (mut writer, mut channel) = (Writer::new(), Channel::default());
    let log = writer.path(0);
    writer.append("one\n");
    Run::start(&log, options(true), &channel).unwrap().poll(&mut channel, usize::MAX);
    let copy = log.with_file_name("copy");
    fs::copy(&log, &copy).unwrap();
    fs::rename(&copy, &log).unwrap();
    let mut run = Run::start(&log, options(true), &channel).unwrap();
    writer.rename();
    writer.append("two\n");
    run.poll(&mut channel, usize::MAX);
    append_late(&mut writer, "late\n");
    run.poll(&mut channel, usize::MAX);
    assert_eq!(channel.records, ["one", "two", "late"]);
}

#[test]
fn the_newest_rotated_file_gets_late_lines_after_any_pause() {
    let (mut writer, mut channel, mut options) = (Writer::new(), Channel::default(), options(true));
    options.pauses.late = Duration::ZERO;
    writer.append("one\n");
    let mut run = Run::start(&writer.path(0), options, &channel).unwrap();
    run.poll(&mut channel, usize::MAX);
    writer.rename();
    writer.append("two\n");
    run.poll(&mut channel, usize::MAX);
    append_late(&mut writer, "late\n");
    run.poll(&mut channel, usize::MAX);
    assert_eq!(channel.records, ["one", "two", "late"]);
}

#[test]
fn a_file_that_is_compressed_during_a_look_is_sent_once() {
    for _ in 0..seeds(200) {
        let (mut writer, mut channel) = (Writer::new(), Channel::default());
        writer.append("one\n");
        let mut run = Run::start(&writer.path(0), options(true), &channel).unwrap();
        run.poll(&mut channel, usize::MAX);
        writer.append("two\n");
        writer.rename();
        std::thread::scope(|scope| {
            let gzip = scope.spawn(|| writer.compress(1, true));
            while !gzip.is_finished() {
                run.poll(&mut channel, usize::MAX);
            }
        });
        writer.append("three\n");
        run.poll(&mut channel, usize::MAX);
        assert_eq!(channel.records, ["one", "two", "three"]);
    }
}

#[test]
fn a_log_that_is_copied_and_truncated_just_before_it_is_read_loses_nothing() {
    for is_copied_before_start in [false, true] {
        let (mut writer, mut channel) = (Writer::new(), Channel::default());
        let log = writer.path(0);
        writer.append("one\ntwo\n");
        assert!(Run::start(&log, options(true), &channel).unwrap().poll(&mut channel, 1));
        if is_copied_before_start {
            writer.copy();
        }
        let mut tail = Run::start(&log, options(true), &channel).unwrap().tail;
        let (mut sent, mut is_rotated) = (Vec::new(), false);
        let mut out = |step| {
            match step {
                // This step comes between the sync of the file and the first read.
                Step::File { .. } if !std::mem::replace(&mut is_rotated, true) => {
                    if !is_copied_before_start {
                        writer.copy();
                    }
                    writer.truncate();
                    writer.append("three\n");
                }
                Step::Chunk(chunk) => sent.extend_from_slice(chunk.bytes()),
                _ => {}
            }
            Ok(())
        };
        tail.read(&mut out).unwrap();
        assert_eq!(String::from_utf8(sent).unwrap(), "one\ntwo\nthree\n", "{is_copied_before_start}");
    }
}

#[test]
fn a_log_that_is_rotated_while_the_file_before_it_is_finished_is_not_skipped() {
    let (mut writer, mut channel) = (Writer::new(), Channel::default());
    writer.append("one\n");
    let mut run = Run::start(&writer.path(0), options(true), &channel).unwrap();
    run.poll(&mut channel, usize::MAX);
    writer.append("two\n");
    writer.rename();
    writer.append("three\n");
    let mut sent = Vec::new();
    let mut out = |step| {
        if let Step::Chunk(chunk) = step {
            if sent.is_empty() {
                writer.copy();
                writer.truncate();
                writer.append("four\n");
            }
            sent.extend_from_slice(chunk.bytes());
        }
        Ok(())
    };
    run.tail.read(&mut out).unwrap();
    assert_eq!(String::from_utf8(sent).unwrap(), "two\nthree\nfour\n");
}
