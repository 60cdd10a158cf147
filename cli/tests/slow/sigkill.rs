//! SIGKILL at random moments: durable records are there once, in order, and receivers get what the log has.
//!
//! By default each test kills 20 times. NETCHAN_KILLS=200 makes a long run.

use std::fs;
use std::path::Path;
use std::time::Duration;

use netchan_suite::free_port;

use crate::program::{Output, Process, Random, TestDir, assert_same, wait_until};

pub(crate) fn kills() -> u64 {
    std::env::var("NETCHAN_KILLS").ok().and_then(|count| count.parse().ok()).unwrap_or(20)
}

/// Writes a file of numbered lines, and returns its content.
pub(crate) fn numbered(dir: &TestDir, name: &str, lines: u64) -> Vec<u8> {
    let content: String =
        (0..lines).map(|line| format!("{name} line {line} {}\n", "x".repeat(line as usize % 90))).collect();
    fs::write(dir.path(name), &content).unwrap();
    content.into_bytes()
}

/// The number of lines that takes longer to send than all kills, at `RATE`.
fn line_count() -> u64 {
    kills() * 10_000
}

/// Lines a second, slow line_count to kill a process in the middle of its work.
const RATE: u64 = 100_000;

/// Asserts that at least a quarter of the kills hit a process at work: else the test shows nothing.
pub(crate) fn assert_interrupted(runs: u64) {
    println!("{runs} of {} were killed in the middle", kills());
    assert!(runs >= kills() / 4, "only {runs} of {} were killed in the middle", kills());
}

/// The last number that `send --acks` wrote: that of durable records.
fn acknowledged(acks: &[u8]) -> u64 {
    let whole = acks.iter().rposition(|&byte| byte == b'\n').map_or(0, |at| at + 1);
    let text = std::str::from_utf8(&acks[..whole]).unwrap();
    text.lines().last().map_or(0, |line| line.parse().unwrap())
}

/// Kills a process at a random moment. One of four may be killed right after its start, the others only after they wrote output:
/// a slow machine would else kill all of them before they begin. `file` is the output, with its length before the start; by
/// default it is stdout.
pub(crate) fn kill_randomly(process: Process, file: Option<(&Path, u64)>, random: &mut Random) -> Output {
    let (file, before) = file.unwrap_or((&process.stdout, 0));
    let file = file.to_owned();
    kill_randomly_after(process, || fs::metadata(&file).is_ok_and(|metadata| metadata.len() > before), random)
}

/// The same, with a function that tells whether the process has written output.
fn kill_randomly_after(mut process: Process, has_begun: impl Fn() -> bool, random: &mut Random) -> Output {
    if random.below(4) > 0 {
        wait_until("the process to do something", || (has_begun() || !process.is_running()).then_some(()));
    }
    std::thread::sleep(Duration::from_micros(random.below(50_000)));
    process.kill()
}

#[test]
fn durable_records_of_killed_senders_are_there_once_in_order_and_reach_a_receiver() {
    let dir = TestDir::new();
    let port = free_port();
    let mut random = Random(0x6b69_6c6c);
    let receiver = dir.spawn(&format!("recv 127.0.0.1:{port}/x --from earliest"));
    let mut durable = Vec::new();
    let mut middle = 0;
    for round in 0..kills() {
        let name = format!("input{round}");
        let content = numbered(&dir, &name, 10_000);
        let killed = kill_randomly(
            dir.spawn(&format!("send x {name} --acks --rate 100000 --listen 127.0.0.1:{port}")),
            None,
            &mut random,
        );
        let acknowledged = acknowledged(&killed.stdout);
        middle += u64::from(acknowledged > 0 && acknowledged < 10_000);
        durable.push((name, content, acknowledged));
    }
    dir.run(&format!("send x --seal --listen 127.0.0.1:{port} -v")).success();
    let server = dir.spawn(&format!("serve --listen 127.0.0.1:{port}"));
    let log = dir.run("recv x --from earliest").success().stdout;
    let received = receiver.wait().success().stdout;
    server.kill();
    assert_same(&received, &log, "the receiver that was never restarted");
    assert_interrupted(middle);

    // The log has the beginning of each input, with at least the acknowledged lines.
    let mut rest = &log[..];
    for (name, content, acknowledged) in &durable {
        let prefix = format!("{name} line ");
        let mut count = 0;
        for line in content.split_inclusive(|&byte| byte == b'\n') {
            if !rest.starts_with(line) {
                break;
            }
            rest = &rest[line.len()..];
            count += 1;
        }
        assert!(!rest.starts_with(prefix.as_bytes()), "{name}: out of order or duplicated after {count}");
        assert!(
            count >= *acknowledged,
            "{name}: {acknowledged} lines were acknowledged as durable, {count} are there"
        );
    }
    assert!(rest.is_empty(), "records that were never sent");
}

#[test]
fn a_file_sent_with_resume_arrives_once_although_its_sender_is_killed() {
    let dir = TestDir::new();
    let mut random = Random(0x7265_7375);
    let content = numbered(&dir, "input", line_count());
    let mut middle = 0;
    for _ in 0..kills() {
        let sender = dir.spawn(&format!("send x input --resume --acks --rate {RATE} --listen none"));
        middle += u64::from(!kill_randomly(sender, None, &mut random).stdout.is_empty());
    }
    dir.run("send x input --resume --seal").success();
    assert_same(&dir.run("recv x --from earliest").success().stdout, &content, "the file");
    assert_interrupted(middle);
}

#[test]
fn a_sender_continues_after_its_node_was_killed_without_loss_or_duplicates() {
    let dir = TestDir::new();
    let mut random = Random(0x7075_626c);
    let content = numbered(&dir, "input", line_count());
    let port = free_port();
    let mut sender = dir.spawn(&format!("send 127.0.0.1:{port}/x input --rate {RATE} --acks --seal"));
    let receiver = dir.spawn(&format!("recv 127.0.0.1:{port}/x --from earliest"));
    let mut middle = 0;
    for _ in 0..kills() {
        let node = dir.spawn(&format!("serve --listen 127.0.0.1:{port}"));
        let before = sender.stdout().len();
        if random.below(4) > 0 {
            let mut gets_on = || sender.stdout().len() > before || !sender.is_running();
            wait_until("the sender to get on", || gets_on().then_some(()));
        }
        std::thread::sleep(Duration::from_micros(random.below(50_000)));
        node.kill();
        middle += u64::from(sender.is_running());
    }
    let _node = dir.spawn(&format!("serve --listen 127.0.0.1:{port}"));
    let done = sender.wait().success();
    assert_eq!(acknowledged(&done.stdout), line_count());
    assert_same(&receiver.wait().success().stdout, &content, "the receiver that was never restarted");
    assert_same(&dir.run("recv x --from earliest").success().stdout, &content, "the log");
    assert_interrupted(middle);
}

#[test]
fn a_sender_whose_node_was_killed_becomes_the_node() {
    let dir = TestDir::new();
    let content = numbered(&dir, "input", 20_000);
    let (node, _) = dir.serve("--listen none");
    let sender = dir.spawn("send x input --rate 20000 --acks --listen none");
    sender.wait_for_stdout(1);
    node.kill();
    assert_eq!(acknowledged(&sender.wait().success().stdout), 20_000);
    assert_same(&dir.run("recv x --from earliest --no-follow").success().stdout, &content, "what was sent");
}

/// Starts a sender that is slow line_count for receivers to be killed in the middle.
fn slow_sender(dir: &TestDir) -> (Process, Vec<u8>) {
    let content = numbered(dir, "input", line_count());
    let sender = dir.spawn(&format!("send x input --seal --serve --rate {RATE} --listen none"));
    wait_until("the channel to be there", || dir.run("info x").status.success().then_some(()));
    (sender, content)
}

#[test]
fn a_killed_receiver_with_a_position_repeats_at_most_one_write() {
    let dir = TestDir::new();
    let mut random = Random(0x706f_7369);
    let (_sender, content) = slow_sender(&dir);
    let mut outputs = Vec::new();
    for _ in 0..kills() {
        let receiver = dir.spawn("recv x --from earliest --position at");
        outputs.push(kill_randomly(receiver, None, &mut random).stdout);
    }
    outputs.push(dir.run("recv x --from earliest --position at").success().stdout);
    let mut expected = 0usize;
    for (run, output) in outputs.iter().enumerate() {
        // The output starts where the previous one ended, or up to one write before.
        let mut places = (expected.saturating_sub(64 << 10)..=expected).rev();
        let from = places.find(|&from| content[from..].starts_with(output));
        let from =
            from.unwrap_or_else(|| panic!("run {run} lost or disordered something after byte {expected}"));
        expected = expected.max(from + output.len());
    }
    assert_eq!(expected, content.len(), "everything was received");
    assert_interrupted(outputs.iter().filter(|output| !output.is_empty()).count() as u64 - 1);
}

#[test]
fn a_killed_receiver_with_position_and_output_repeats_nothing() {
    let dir = TestDir::new();
    let mut random = Random(0x6f75_7470);
    let (_sender, content) = slow_sender(&dir);
    let output = dir.path("out");
    let mut middle = 0;
    let mut length = 0;
    for _ in 0..kills() {
        kill_randomly(
            dir.spawn("recv x --from earliest --position at --output out"),
            Some((&output, length)),
            &mut random,
        );
        let now = fs::metadata(&output).map_or(0, |metadata| metadata.len());
        // Shorter, if it was cut back to the saved position.
        middle += u64::from(now != length && now < content.len() as u64);
        length = now;
    }
    dir.run("recv x --from earliest --position at --output out").success();
    assert_same(&fs::read(&output).unwrap(), &content, "the output");
    assert_interrupted(middle);
}

#[test]
fn the_position_is_saved_before_the_first_record_is_written() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --seal", b"one\ntwo\n").success();
    // The failed write stands for a SIGKILL at this moment.
    dir.run("recv x --from earliest --position at --output /dev/full").code(1);
    let at = fs::read_to_string(dir.path("at")).unwrap();
    assert!(at.contains("\"offset\":0") && at.contains("\"length\":0"), "{at}");
    dir.run("recv x --position at --output out").success();
    assert_eq!(fs::read(dir.path("out")).unwrap(), b"one\ntwo\n");
}

/// Creates a sealed channel, small line_count to run a command or write a file for each record. Returns its lines.
fn short_channel(dir: &TestDir) -> Vec<String> {
    let lines: Vec<String> = (0..kills() * 25).map(|line| format!("line {line}")).collect();
    dir.run_with_stdin("send x --seal", (lines.join("\n") + "\n").as_bytes()).success();
    lines
}

#[test]
fn after_sigkill_the_command_runs_again_for_the_last_record_only() {
    let dir = TestDir::new();
    let mut random = Random(0x6578_6563);
    let lines = short_channel(&dir);
    fs::write(dir.path("command"), "read -r line; echo \"$NETCHAN_OFFSET $line\" >> ran\n").unwrap();
    let words = "recv x --from earliest --position at --exec";
    let ran = dir.path("ran");
    let mut middle = 0;
    let mut length = 0;
    for _ in 0..kills() {
        kill_randomly(dir.spawn_with(words, "sh ./command"), Some((&ran, length)), &mut random);
        let now = fs::metadata(&ran).map_or(0, |metadata| metadata.len());
        middle += u64::from(now > length);
        length = now;
    }
    dir.spawn_with(words, "sh ./command").wait().success();
    let ran = fs::read_to_string(&ran).unwrap();
    let mut next = 0;
    let mut again = 0;
    for line in ran.lines() {
        let (offset, text) = line.split_once(' ').unwrap();
        let offset: usize = offset.parse().unwrap();
        assert_eq!(text, lines[offset], "the environment is that of the same record");
        assert!(offset <= next, "the commands of {next} to {offset} did not run");
        again += u64::from(offset < next);
        next = next.max(offset + 1);
    }
    assert_eq!(next, lines.len(), "all of them ran");
    assert!(again <= kills(), "{again} commands ran again after {} kills", kills());
    assert_interrupted(middle);
}

/// Records of `--files` that may come again after a kill.
const MAX_UNSYNCED: u64 = 1024;

/// The offset in a position file of one channel.
fn saved_offset(path: &Path) -> u64 {
    let saved = fs::read_to_string(path).unwrap_or_default();
    let digits = saved.split("\"offset\":").nth(1).unwrap_or_default().split(|c: char| !c.is_ascii_digit());
    digits.clone().next().and_then(|digits| digits.parse().ok()).unwrap_or_default()
}

#[test]
fn a_killed_receiver_leaves_no_partial_record_files() {
    let dir = TestDir::new();
    let mut random = Random(0x6469_7273);
    let (_sender, content) = slow_sender(&dir);
    let words = "recv x --from earliest --position at --output records/ --files";
    let records = dir.path("records");
    fs::create_dir(&records).unwrap();
    let whole = || {
        let mut names: Vec<_> = fs::read_dir(&records).unwrap().map(|file| file.unwrap().path()).collect();
        names.retain(|path| path.extension().is_none());
        names.sort();
        names
    };
    let mut lines = content.split(|&byte| byte == b'\n');
    let mut checked = 0;
    let mut middle = 0;
    for _ in 0..kills() {
        // Looks only at the next record's file: listing all of them takes longer than writing them.
        let next = records.join(format!("{checked:020}"));
        kill_randomly_after(dir.spawn(words), || next.exists(), &mut random);
        // At any moment the files are complete, and none is missing between others.
        let names = whole();
        middle += u64::from(names.len() > checked);
        for (offset, path) in names.iter().enumerate().skip(checked) {
            assert_eq!(path.file_name().unwrap().to_str().unwrap(), format!("{offset:020}"));
            assert_same(&fs::read(path).unwrap(), lines.next().unwrap(), "a record's file");
        }
        checked = names.len();
        // All that was written after the saved position comes again.
        let files =
            fs::read_dir(&records).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
        let number =
            |name: String| name.trim_matches(|c: char| !c.is_ascii_digit()).parse::<u64>().unwrap() + 1;
        let again = files.map(number).max().unwrap_or_default() - saved_offset(&dir.path("at"));
        assert!(again <= MAX_UNSYNCED, "{again} records come again");
    }
    let count = content.iter().filter(|&&byte| byte == b'\n').count();
    dir.run(&format!("{words} --count {}", 2_000)).success();
    let names = whole();
    assert!(names.len() > checked || checked == count, "{} after {checked}", names.len());
    for path in &names[checked..] {
        assert_same(&fs::read(path).unwrap(), lines.next().unwrap(), "a record's file");
    }
    let parts = fs::read_dir(&records).unwrap().count() - names.len();
    assert_eq!(parts, 0, "partial files of killed runs are replaced");
    assert_interrupted(middle);
}

#[test]
fn a_waiting_receiver_takes_over_the_directory_of_a_killed_node() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"one\n").success();
    let (node, _) = dir.serve("--listen none");
    let receiver = dir.spawn("recv x --from earliest");
    receiver.wait_for_stdout(4);
    node.kill();
    let sent = dir.run_with_stdin("send x --seal", b"two\n").success();
    drop(sent);
    assert_same(&receiver.wait().success().stdout, b"one\ntwo\n", "before and after the kill of the node");
    wait_until("the lock to be free", || dir.run("ls").status.success().then_some(()));
}
