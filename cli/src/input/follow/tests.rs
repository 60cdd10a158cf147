//! Random histories of a log: written, rotated and read in any order, by runs that are killed at any step. More of them with
//! `NETCHAN_SEEDS=10000`.

use std::fs::{self, File, OpenOptions};
use std::io::{Read, Write};
use std::time::UNIX_EPOCH;

use anyhow::anyhow;
use flate2::Compression;
use flate2::read::GzEncoder;

use super::place::Hash;
use super::*;
use crate::hex::hex;

mod alike;
mod backups;
mod directories;
mod joined;
mod repeated;

/// The records of one producer in a channel, and its note.
#[derive(Default)]
struct Channel {
    records: Vec<String>,
    note: String,
    /// A log that grows by a line at each step.
    busy: Option<PathBuf>,
}

impl Channel {
    fn known(&self) -> Known {
        Known { sequence: self.records.len() as u64, note: self.note.clone(), ..Known::default() }
    }
}

fn options(follows: bool) -> Options {
    Options {
        scans: false,
        table: None,
        split: Split::At(vec![b'\n']),
        limit: 1000,
        follows,
        is_complete: false,
        seals: false,
        needs_utf8: false,
        skips: false,
        files: Arc::default(),
        status: Status::new(false, true),
        pauses: Pauses {
            place: Duration::ZERO,
            reopen: Duration::ZERO,
            line: Duration::ZERO,
            copy: Duration::ZERO,
            record: Duration::ZERO,
            rename: Duration::ZERO,
            ..Pauses::default()
        },
    }
}

fn log_of(path: &Path) -> Log {
    Log { path: path.to_owned(), rotated: Vec::new() }
}

/// Each line alone, and records of about four lines.
fn splits() -> [Split; 2] {
    let first = regex::bytes::Regex::new(r"^line \d+[048] ").unwrap();
    [Split::At(vec![b'\n']), Split::Before(first.into())]
}

fn lines(records: &[String]) -> Vec<String> {
    records.iter().flat_map(|record| record.split('\n')).map(str::to_owned).collect()
}

/// A run of `netchan send`.
struct Run {
    tail: Tail,
    skip: u64,
    has_sent: bool,
    lost: Vec<String>,
}

impl Run {
    fn start(path: &Path, options: Options, channel: &Channel) -> Result<Run> {
        let beginning = Beginning::look(&log_of(path), &options.files)?;
        Run::start_from(path, options, beginning, channel)
    }

    fn start_from(path: &Path, options: Options, beginning: Beginning, channel: &Channel) -> Result<Run> {
        let (tail, start) = Tail::open(path.to_owned(), options, beginning, &channel.known())?;
        Ok(Run { tail, skip: start.skip, has_sent: false, lost: Vec::new() })
    }

    /// Looks at the file once. Returns whether it was killed, after `life` records and notes.
    fn poll(&mut self, channel: &mut Channel, mut life: usize) -> bool {
        let Run { tail, skip, has_sent, lost } = self;
        let read = tail.read(&mut |step| {
            if let Some(log) = &channel.busy {
                writeln!(OpenOptions::new().append(true).open(log)?, "written meanwhile")?;
            }
            match step {
                Step::Place { place, when, .. } => {
                    match when {
                        PlaceWhen::NewFile => assert_eq!(*skip, 0),
                        PlaceWhen::Due if *skip > 0 => return Ok(()),
                        PlaceWhen::Idle if !*has_sent => return Ok(()),
                        _ => {}
                    }
                    life = life.checked_sub(1).ok_or_else(|| anyhow!("killed"))?;
                    channel.note = place.note(channel.records.len() as u64);
                }
                Step::Chunk(chunk) => {
                    for piece in chunk.pieces() {
                        if *skip > 0 {
                            *skip -= 1;
                            continue;
                        }
                        life = life.checked_sub(1).ok_or_else(|| anyhow!("killed"))?;
                        channel.records.push(String::from_utf8(piece.payload.to_vec()).unwrap());
                        *has_sent = true;
                    }
                }
                Step::Lost(text) => lost.push(text),
                Step::File { .. } | Step::ChunkStart(_) | Step::CaughtUp | Step::Gap => {}
                Step::Excess(_) | Step::TooLong(_) | Step::End(_) | Step::Unreadable(..) => {
                    panic!("{step:?}")
                }
            }
            Ok(())
        });
        match read {
            Ok(_) => false,
            Err(error) => {
                assert_eq!(error.to_string(), "killed");
                true
            }
        }
    }
}

/// A program that writes a log, and what rotates it.
struct Writer {
    dir: tempfile::TempDir,
    written: Vec<String>,
    /// The time of the next change: those of the file system are too coarse for this.
    now: u64,
    /// A rotation without a log has left a number out, which looks like a deleted file.
    has_hole: bool,
}

impl Writer {
    fn new() -> Writer {
        Writer { dir: tempfile::tempdir().unwrap(), written: Vec::new(), now: 1_000, has_hole: false }
    }

    fn path(&self, number: usize) -> PathBuf {
        let ending = if number == 0 { String::new() } else { format!(".{number}") };
        self.dir.path().canonicalize().unwrap().join(format!("app.log{ending}"))
    }

    fn touch(&mut self, file: &File) {
        self.now += 1;
        file.set_modified(UNIX_EPOCH + Duration::from_secs(self.now)).unwrap();
    }

    fn append(&mut self, text: &str) {
        let mut file = OpenOptions::new().append(true).create(true).open(self.path(0)).unwrap();
        file.write_all(text.as_bytes()).unwrap();
        self.touch(&file);
    }

    fn line(&mut self) -> String {
        let line = format!("line {:05} {}", self.written.len(), "x".repeat(70));
        self.written.push(line.clone());
        line + "\n"
    }

    /// Gives each rotated file the next number.
    fn shift(&mut self) {
        self.has_hole |= !self.path(0).exists();
        for number in (1..40).rev() {
            for ending in ["", ".gz"] {
                let name = |number| PathBuf::from(format!("{}{ending}", self.path(number).display()));
                let _ = fs::rename(name(number), name(number + 1));
            }
        }
    }

    /// Returns whether each warning in `lost` is about a number that this writer has left out.
    fn explains(&self, lost: &[String]) -> bool {
        lost.iter().all(|text| self.has_hole && text.starts_with("a number is missing"))
    }

    fn copy(&mut self) {
        self.shift();
        if self.path(0).exists() {
            fs::copy(self.path(0), self.path(1)).unwrap();
            let copy = OpenOptions::new().append(true).open(self.path(1)).unwrap();
            self.touch(&copy);
        }
    }

    fn truncate(&mut self) {
        if let Ok(file) = OpenOptions::new().write(true).open(self.path(0)) {
            file.set_len(0).unwrap();
            self.touch(&file);
        }
    }

    fn rename(&mut self) {
        self.shift();
        let _ = fs::rename(self.path(0), self.path(1));
    }

    /// Compresses a rotated file, as gzip does: the time stays. With `gzip -c` it is a new one.
    fn compress(&mut self, number: usize, keeps_time: bool) {
        let Ok(file) = File::open(self.path(number)) else { return };
        let modified = file.metadata().unwrap().modified().unwrap();
        let mut packed = Vec::new();
        GzEncoder::new(file, Compression::fast()).read_to_end(&mut packed).unwrap();
        let path = format!("{}.gz", self.path(number).display());
        fs::write(&path, packed).unwrap();
        let file = OpenOptions::new().append(true).open(&path).unwrap();
        if keeps_time {
            file.set_modified(modified).unwrap()
        } else {
            self.touch(&file)
        }
        fs::remove_file(self.path(number)).unwrap();
    }

    /// Gives a rotated file a new time: with `touch`, or with `cp` a new inode too.
    fn renew(&mut self, number: usize, is_copied: bool) {
        for ending in ["", ".gz"] {
            let path = PathBuf::from(format!("{}{ending}", self.path(number).display()));
            let Ok(bytes) = fs::read(&path) else { continue };
            if is_copied {
                let copy = path.with_extension("copy");
                fs::write(&copy, bytes).unwrap();
                fs::rename(copy, &path).unwrap();
            }
            let file = OpenOptions::new().append(true).open(&path).unwrap();
            self.touch(&file);
        }
    }
}

/// Numbers below the one that is given.
fn random(mut state: u64) -> impl FnMut(u64) -> u64 {
    move |below| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) % below
    }
}

/// Seeds with which longer campaigns have found faults.
const FOUND_FAULTS: [u64; 5] = [597, 832, 918, 1145, 1857];

fn seeds(default: u64) -> u64 {
    std::env::var("NETCHAN_SEEDS").map_or(default, |text| text.parse().unwrap())
}

#[test]
fn each_line_is_sent_once_in_order_whatever_happens_to_log_and_sender() {
    for (seed, split) in
        FOUND_FAULTS.into_iter().chain(0..seeds(100)).flat_map(|seed| splits().map(|split| (seed, split)))
    {
        let options = |follows| Options { split: split.clone(), ..options(follows) };
        let mut next = random(seed);
        let (mut writer, mut channel) = (Writer::new(), Channel::default());
        let log = writer.path(0);
        let mut history = Vec::new();
        let first = writer.line();
        writer.append(&first);
        let mut run = Some(Run::start(&log, options(true), &channel).unwrap());
        // A kill before the first note would be as if it had never run.
        if run.as_mut().unwrap().poll(&mut channel, 1 + next(3) as usize) {
            run = None;
        }
        for _ in 0..40 {
            let event = next(15);
            history.push(event);
            match event {
                0..=2 => {
                    for _ in 0..=next(4) {
                        let line = writer.line();
                        writer.append(&line);
                    }
                }
                3 => {
                    let line = writer.line();
                    writer.append(&line[..20]);
                    if let Some(run) = &mut run {
                        assert!(!run.poll(&mut channel, usize::MAX));
                    }
                    writer.append(&line[20..]);
                }
                4 => writer.rename(),
                5 => {
                    writer.copy();
                    if let Some(run) = &mut run {
                        assert!(!run.poll(&mut channel, usize::MAX));
                    }
                    writer.truncate();
                }
                6 => writer.compress(1 + next(3) as usize, next(2) == 0),
                7 | 8 => run = None,
                12 | 13 => writer.renew(1 + next(4) as usize, next(2) == 0),
                _ => {
                    let mut now = match run.take() {
                        Some(run) => run,
                        None => Run::start(&log, options(true), &channel).unwrap(),
                    };
                    let life = if next(2) == 0 { next(6) as usize } else { usize::MAX };
                    let is_killed = now.poll(&mut channel, life);
                    assert!(writer.explains(&now.lost), "seed {seed} {history:?}: {:?}", now.lost);
                    run = (!is_killed).then_some(now);
                }
            }
        }
        let line = writer.line();
        writer.append(&line);
        for _ in 0..3 {
            let mut run = Run::start(&log, options(true), &channel).unwrap();
            // The last record waits for more lines at first.
            assert!(!run.poll(&mut channel, usize::MAX) && !run.poll(&mut channel, usize::MAX));
            assert!(writer.explains(&run.lost), "seed {seed} {history:?}: {:?}", run.lost);
        }
        let numbers = |lines: &[String]| lines.iter().map(|line| line[5..10].to_owned()).collect::<Vec<_>>();
        assert_eq!(numbers(&lines(&channel.records)), numbers(&writer.written), "seed {seed} {history:?}");
    }
}

#[test]
fn a_log_that_lost_its_end_with_the_power_is_sent_on_without_repeating_or_skipping_a_line() {
    let (mut writer, mut channel) = (Writer::new(), Channel::default());
    let log = writer.path(0);
    for _ in 0..100 {
        for _ in 0..2 {
            let line = writer.line();
            writer.append(&line);
        }
        channel.busy = Some(log.clone());
        let mut run = Run::start(&log, options(true), &channel).unwrap();
        run.poll(&mut channel, usize::MAX);
        assert!(run.lost.is_empty() && channel.records == writer.written, "{:?}", run.lost);
        let synced = run.tail.current.unwrap().content.synced();
        OpenOptions::new().write(true).open(&log).unwrap().set_len(synced).unwrap();
    }
}

#[test]
fn a_log_that_was_rotated_out_of_reach_is_reported_and_the_later_files_are_sent() {
    let (mut writer, mut channel) = (Writer::new(), Channel::default());
    let log = writer.path(0);
    let send = |writer: &mut Writer| {
        let line = writer.line();
        writer.append(&line);
    };
    send(&mut writer);
    Run::start(&log, options(true), &channel).unwrap().poll(&mut channel, usize::MAX);
    for _ in 0..3 {
        send(&mut writer);
        writer.rename();
    }
    send(&mut writer);
    fs::remove_file(writer.path(3)).unwrap();
    let mut run = Run::start(&log, options(false), &channel).unwrap();
    run.poll(&mut channel, usize::MAX);
    assert!(run.lost.len() == 1 && run.lost[0].contains("lines may be lost"), "{:?}", run.lost);
    let expected = [&writer.written[..1], &writer.written[2..]].concat();
    assert_eq!(channel.records, expected, "only the second line was in the deleted file alone");
}

#[test]
fn a_file_that_was_edited_is_refused_unless_it_is_followed() {
    let (mut writer, mut channel) = (Writer::new(), Channel::default());
    let log = writer.path(0);
    writer.append("one\ntwo\n");
    Run::start(&log, options(false), &channel).unwrap().poll(&mut channel, usize::MAX);
    for other in ["one\nTWO\nthree\n", "one\n", "", "xone\ntwo\n"] {
        fs::write(&log, other).unwrap();
        let error = Run::start(&log, options(false), &channel).err().unwrap().to_string();
        assert!(error.contains("has changed since it was sent"), "{other:?}: {error}");
        assert!(Run::start(&log, options(true), &channel).is_ok());
    }
    fs::write(&log, "one\ntwo\nthree\n").unwrap();
    Run::start(&log, options(false), &channel).unwrap().poll(&mut channel, usize::MAX);
    assert_eq!(channel.records, ["one", "two", "three"]);
}

#[test]
fn a_note_of_the_first_version_is_continued() {
    use sha2::{Digest, Sha256};
    let sha = hex(&Sha256::digest(b"one\ntwo\nthr"));
    let split = Hash::of_split(&Split::At(vec![b'\n'])).to_string();
    let note = format!("file1 3 11 {sha} open {split}");
    for (sent, content, expected) in [
        // All of the block was sent, with the unfinished line.
        (&["one", "two", "thr"][..], "one\ntwo\nthree\nfour\n", &["one", "two", "thr", "ee", "four"][..]),
        (&["one", "two", "thr"], "one\ntwo\nthr\nfour\n", &["one", "two", "thr", "four"]),
        // It was killed before.
        (&["one"], "one\ntwo\nthree\nfour\n", &["one", "two", "three", "four"]),
    ] {
        let mut writer = Writer::new();
        writer.append(content);
        writer.rename();
        writer.append("new\n");
        let records = sent.iter().map(|record| (*record).to_owned()).collect();
        let mut channel = Channel { records, note: note.clone(), busy: None };
        for life in [1, 2, usize::MAX] {
            let mut run = Run::start(&writer.path(0), options(false), &channel).unwrap();
            run.poll(&mut channel, life);
        }
        assert_eq!(channel.records, [expected, &["new"]].concat());
    }
}

#[test]
fn a_hole_that_a_writer_leaves_in_a_truncated_log_is_passed_over() {
    let (mut writer, mut channel) = (Writer::new(), Channel::default());
    let log = writer.path(0);
    writer.append("one\ntwo\n");
    let mut run = Run::start(&log, options(true), &channel).unwrap();
    run.poll(&mut channel, usize::MAX);
    writer.copy();
    writer.truncate();
    let file = OpenOptions::new().write(true).open(&log).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, b"three\n", 100_000).unwrap();
    writer.touch(&file);
    run.poll(&mut channel, usize::MAX);
    assert_eq!(channel.records, ["one", "two", "three"]);
}

#[test]
fn a_log_that_is_rotated_before_the_channel_is_reached_is_sent_from_where_the_command_began() {
    for is_there in [true, false] {
        let (mut writer, mut channel) = (Writer::new(), Channel::default());
        let log = writer.path(0);
        writer.append("old\n");
        writer.rename();
        if is_there {
            writer.append("1\n");
        }
        let beginning = Beginning::look(&log_of(&log), &[]).unwrap();
        writer.append("2\n");
        writer.rename();
        writer.append("3\n");
        writer.rename();
        writer.compress(2, true);
        writer.append("4\n");
        let mut run = Run::start_from(&log, options(true), beginning, &channel).unwrap();
        run.poll(&mut channel, usize::MAX);
        assert_eq!(channel.records.concat(), if is_there { "1234" } else { "234" });
    }
}

#[test]
fn a_rotated_file_is_sent_once_though_it_gets_a_new_time() {
    let (mut writer, mut channel) = (Writer::new(), Channel::default());
    let log = writer.path(0);
    writer.append("older\n");
    writer.rename();
    writer.append("a\n");
    let mut run = Run::start(&log, options(true), &channel).unwrap();
    run.poll(&mut channel, usize::MAX);
    for (line, is_compressed) in [("b\n", false), ("c\n", true), ("d\n", false), ("e\n", true)] {
        writer.rename();
        writer.append(line);
        run.poll(&mut channel, usize::MAX);
        writer.rename();
        for number in 2..9 {
            if is_compressed {
                writer.compress(number, true);
            }
            for ending in ["", ".gz"] {
                let name = format!("{}{ending}", writer.path(number).display());
                if let Ok(file) = OpenOptions::new().append(true).open(name) {
                    writer.touch(&file);
                }
            }
        }
        writer.append(&line.to_uppercase());
        run.poll(&mut channel, usize::MAX);
    }
    assert_eq!(channel.records.concat(), "abBcCdDeE");
}

#[test]
fn late_lines_of_a_rotated_file_are_sent_once_whatever_happens_to_the_sender() {
    for (seed, split) in (0..seeds(200)).flat_map(|seed| splits().map(|split| (seed, split))) {
        let options = |follows| Options { split: split.clone(), ..options(follows) };
        let mut next = random(seed);
        let (mut writer, mut channel) = (Writer::new(), Channel::default());
        let log = writer.path(0);
        let first = writer.line();
        writer.append(&first);
        let mut run = Some(Run::start(&log, options(true), &channel).unwrap());
        run.as_mut().unwrap().poll(&mut channel, usize::MAX);
        let mut history = Vec::new();
        let mut old = None;
        for _ in 0..30 {
            let event = next(10);
            history.push(event);
            match event {
                0..=2 => {
                    let line = writer.line();
                    writer.append(&line);
                }
                3 | 4 => {
                    if let Some(mut old) = old.as_ref() {
                        let line = writer.line();
                        std::io::Write::write_all(&mut old, line.as_bytes()).unwrap();
                        writer.touch(old);
                    }
                }
                5 => {
                    // All writers have opened the newest file, which was read.
                    if let Some(run) = &mut run {
                        assert!(!run.poll(&mut channel, usize::MAX));
                        old = OpenOptions::new().append(true).open(&log).ok();
                        writer.rename();
                        let line = writer.line();
                        writer.append(&line);
                        run.poll(&mut channel, usize::MAX);
                    }
                }
                6 => run = None,
                _ => {
                    let mut now = match run.take() {
                        Some(run) => run,
                        None => Run::start(&log, options(true), &channel).unwrap(),
                    };
                    let life = if next(2) == 0 { next(6) as usize } else { usize::MAX };
                    let is_killed = now.poll(&mut channel, life);
                    assert!(now.lost.is_empty(), "seed {seed} {history:?}: {:?}", now.lost);
                    run = (!is_killed).then_some(now);
                }
            }
        }
        for _ in 0..3 {
            let mut run = Run::start(&log, options(next(2) == 0), &channel).unwrap();
            assert!(!run.poll(&mut channel, usize::MAX) && !run.poll(&mut channel, usize::MAX));
            assert!(run.lost.is_empty(), "seed {seed} {history:?}: {:?}", run.lost);
        }
        let mut sent = lines(&channel.records);
        sent.sort();
        assert_eq!(sent, writer.written, "seed {seed} {history:?}");
    }
}

#[test]
fn files_that_are_deleted_while_the_channel_is_out_of_reach_are_reported() {
    let (mut writer, mut channel) = (Writer::new(), Channel::default());
    let log = writer.path(0);
    let beginning = Beginning::look(&log_of(&log), &[]).unwrap();
    let history = beginning.history.clone();
    let mut run = Run::start_from(&log, options(true), beginning, &channel).unwrap();
    writer.append("1\n");
    run.poll(&mut channel, usize::MAX);
    for round in 2..=6 {
        let _ = fs::rename(&log, writer.path(1));
        writer.append(&format!("{round}\n"));
        history.look(&log);
        if round == 3 {
            // A rotation that copies.
            fs::copy(&log, writer.path(1)).unwrap();
            writer.truncate();
            history.look(&log);
        }
    }
    run.poll(&mut channel, usize::MAX);
    assert_eq!(channel.records.concat(), "156");
    assert!(run.lost.len() == 1 && run.lost[0].contains("3 rotated files were moved away"), "{:?}", run.lost);
    for _ in 0..3 {
        writer.rename();
        writer.append("7\n");
        history.look(&log);
        run.poll(&mut channel, usize::MAX);
    }
    assert_eq!(run.lost.len(), 1);
}

#[test]
fn the_file_before_the_last_one_is_not_sent_again_though_it_was_compressed_while_nothing_ran() {
    let (mut writer, mut channel) = (Writer::new(), Channel::default());
    let log = writer.path(0);
    writer.append("a\n");
    let mut run = Run::start(&log, options(true), &channel).unwrap();
    run.poll(&mut channel, usize::MAX);
    writer.rename();
    writer.append("b\n");
    run.poll(&mut channel, usize::MAX);
    drop(run);
    writer.rename();
    writer.compress(2, true);
    let packed = OpenOptions::new().append(true).open(format!("{}.gz", writer.path(2).display())).unwrap();
    writer.touch(&packed);
    writer.append("c\n");
    Run::start(&log, options(true), &channel).unwrap().poll(&mut channel, usize::MAX);
    assert_eq!(channel.records.concat(), "abc");
}

#[test]
fn a_file_that_got_a_new_time_while_nothing_ran_is_neither_lost_nor_sent_again() {
    // The files before, at and after the place, and all.
    for renewed in [&[4, 3][..], &[2], &[1], &[4, 3, 2, 1], &[1, 2, 3, 4]] {
        for is_copied in [true, false] {
            let (mut writer, mut channel) = (Writer::new(), Channel::default());
            let log = writer.path(0);
            for line in ["old\n", "older\n"] {
                writer.append(line);
                writer.rename();
            }
            writer.append("1\n");
            Run::start(&log, options(true), &channel).unwrap().poll(&mut channel, usize::MAX);
            writer.append("2\n");
            writer.rename();
            writer.append("3\n");
            writer.rename();
            writer.append("4\n");
            for number in renewed {
                writer.renew(*number, is_copied);
            }
            let mut run = Run::start(&log, options(true), &channel).unwrap();
            run.poll(&mut channel, usize::MAX);
            assert!(run.lost.is_empty(), "{renewed:?} {is_copied}: {:?}", run.lost);
            assert_eq!(channel.records.concat(), "1234", "{renewed:?} {is_copied}");
        }
    }
}
