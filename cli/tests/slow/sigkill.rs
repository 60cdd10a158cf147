//! SIGKILL at random moments: durable records are there once, in order, and receivers get what the log has.
//!
//! By default each test kills 20 times. NETCHAN_KILLS=200 makes a long run.

use std::fs;
use std::path::Path;
use std::time::Duration;

use netchan_suite::free_port;

use crate::program::{EndlessInput, Output, Process, Random, TestDir, assert_same, wait_until};

pub(crate) fn kills() -> u64 {
    std::env::var("NETCHAN_KILLS").ok().and_then(|count| count.parse().ok()).unwrap_or(20)
}

/// Lines a second of an input that never ends.
const RATE: u64 = 50_000;

/// The most records that a process handles before it is killed.
const MAX_PROGRESS: u64 = 2_500;

/// A line without its newline. The lengths vary, so that records end anywhere in a write.
pub(crate) fn numbered_line(name: &str, number: u64) -> String {
    format!("{name} line {number} {}", "x".repeat(number as usize % 90))
}

/// Writes a file of numbered lines, and returns its content.
pub(crate) fn numbered(dir: &TestDir, name: &str, lines: u64) -> Vec<u8> {
    let content: String = (0..lines).map(|number| numbered_line(name, number) + "\n").collect();
    fs::write(dir.path(name), &content).unwrap();
    content.into_bytes()
}

/// Starts `netchan send ARGS` on numbered lines that never end.
fn send_endless(dir: &TestDir, args: &str) -> (Process, EndlessInput) {
    dir.spawn_endless(&format!("send {args}"), RATE, |number| numbered_line("input", number))
}

fn count_lines(text: &[u8]) -> u64 {
    text.iter().filter(|&&byte| byte == b'\n').count() as u64
}

/// Waits for the moment of a kill. Three of four come after [`Process::wait_for_progress`], so they hit work on any machine.
/// The others do not wait for it, to meet the start and the recovery from the last kill, which report nothing.
pub(crate) fn wait_for_kill(
    process: &mut Process,
    random: &mut Random,
    most: u64,
    reported: impl FnMut(&Process) -> u64,
) {
    if random.below(4) > 0 {
        process.wait_for_progress(random, most, reported);
    }
    // Otherwise each kill would come right after a start or a report, and never late in the step that follows.
    random.pause(Duration::from_millis(50));
}

/// Kills a `send --acks` at a random moment.
pub(crate) fn kill_sender(mut sender: Process, random: &mut Random, most: u64) -> Output {
    wait_for_kill(&mut sender, random, most, Process::acknowledged);
    sender.kill()
}

#[test]
fn durable_records_of_killed_senders_are_there_once_in_order_and_reach_a_receiver() {
    let dir = TestDir::new();
    let port = free_port();
    let mut random = Random(0x6b69_6c6c);
    let receiver = dir.spawn(&format!("recv 127.0.0.1:{port}/x --from earliest"));
    let mut durable = Vec::new();
    for round in 0..kills() {
        let name = format!("input{round}");
        let prefix = name.clone();
        let args = format!("send x --acks --listen 127.0.0.1:{port}");
        let (sender, input) = dir.spawn_endless(&args, RATE, move |number| numbered_line(&prefix, number));
        let acknowledged = kill_sender(sender, &mut random, MAX_PROGRESS).acknowledged();
        durable.push((name, input.end(), acknowledged));
    }
    dir.run(&format!("send x --seal --listen 127.0.0.1:{port} -v")).success();
    let server = dir.spawn(&format!("serve --listen 127.0.0.1:{port}"));
    let log = dir.run("recv x --from earliest").success().stdout;
    let received = receiver.wait().success().stdout;
    server.kill();
    assert_same(&received, &log, "the receiver that was never restarted");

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
    // Only a file can be resumed, and a file ends. At this rate it lasts many times longer than all rounds.
    let content = numbered(&dir, "input", kills().max(10) * 10_000);
    for _ in 0..kills() {
        kill_sender(dir.spawn("send x input --resume --acks --rate 10000"), &mut random, 500);
    }
    dir.run("send x input --resume --seal").success();
    assert_same(&dir.run("recv x --from earliest").success().stdout, &content, "the file");
}

#[test]
fn a_sender_continues_after_its_node_was_killed_without_loss_or_duplicates() {
    let dir = TestDir::new();
    let mut random = Random(0x7075_626c);
    let port = free_port();
    let (mut sender, input) = send_endless(&dir, &format!("127.0.0.1:{port}/x --acks --seal"));
    let receiver = dir.spawn(&format!("recv 127.0.0.1:{port}/x --from earliest"));
    for _ in 0..kills() {
        let node = dir.spawn(&format!("serve --listen 127.0.0.1:{port}"));
        wait_for_kill(&mut sender, &mut random, MAX_PROGRESS, Process::acknowledged);
        node.kill();
    }
    let _node = dir.spawn(&format!("serve --listen 127.0.0.1:{port}"));
    let content = input.end();
    assert_eq!(sender.wait().success().acknowledged(), count_lines(&content));
    assert_same(&receiver.wait().success().stdout, &content, "the receiver that was never restarted");
    assert_same(&dir.run("recv x --from earliest").success().stdout, &content, "the log");
}

#[test]
fn a_sender_whose_node_was_killed_becomes_the_node() {
    let dir = TestDir::new();
    let mut random = Random(0x6e6f_6465);
    let (node, _) = dir.serve("--listen none");
    let (mut sender, input) = send_endless(&dir, "x --acks");
    sender.wait_for_progress(&mut random, MAX_PROGRESS, Process::acknowledged);
    node.kill();
    sender.wait_for_progress(&mut random, MAX_PROGRESS, Process::acknowledged);
    let content = input.end();
    assert_eq!(sender.wait().success().acknowledged(), count_lines(&content));
    assert_same(&dir.received("x").stdout, &content, "what was sent");
}

/// Starts a sender that holds the data directory, and seals its channel when the input is ended.
fn serving_sender(dir: &TestDir) -> (Process, EndlessInput) {
    let started = send_endless(dir, "x --seal --serve");
    wait_until("the channel to be there", || dir.run("info x").status.success().then_some(()));
    started
}

#[test]
fn a_killed_receiver_with_a_position_repeats_at_most_one_write() {
    let dir = TestDir::new();
    let mut random = Random(0x706f_7369);
    let (_sender, input) = serving_sender(&dir);
    let mut outputs = Vec::new();
    for _ in 0..kills() {
        let mut receiver = dir.spawn("recv x --from earliest --position at");
        wait_for_kill(&mut receiver, &mut random, MAX_PROGRESS, |receiver| count_lines(&receiver.stdout()));
        outputs.push(receiver.kill().stdout);
    }
    let content = input.end();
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
}

#[test]
fn a_killed_receiver_with_position_and_output_repeats_nothing() {
    let dir = TestDir::new();
    let mut random = Random(0x6f75_7470);
    let (_sender, input) = serving_sender(&dir);
    let output = dir.path("out");
    // Counting the lines of the whole file would take longer than writing more of them.
    let bytes = |_: &Process| fs::metadata(&output).map_or(0, |metadata| metadata.len());
    for _ in 0..kills() {
        let mut receiver = dir.spawn("recv x --from earliest --position at --output out");
        wait_for_kill(&mut receiver, &mut random, 64 * MAX_PROGRESS, bytes);
        receiver.kill();
    }
    let content = input.end();
    dir.run("recv x --from earliest --position at --output out").success();
    assert_same(&fs::read(&output).unwrap(), &content, "the output");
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

#[test]
fn after_sigkill_the_command_runs_again_for_the_last_record_only() {
    let dir = TestDir::new();
    let mut random = Random(0x6578_6563);
    fs::write(dir.path("command"), "read -r line; echo \"$NETCHAN_OFFSET $line\" >> ran\n").unwrap();
    let words = "recv x --from earliest --position at --exec";
    let ran = dir.path("ran");
    // Commands are slow, so an input at any fixed rate could leave too many for the last run. This one stays a little ahead.
    let mut lines = Vec::new();
    let mut count_and_refill = || {
        let count = count_lines(&fs::read(&ran).unwrap_or_default());
        if (lines.len() as u64) < count + 50 {
            let sent = lines.len();
            lines.extend((sent..sent + 100).map(|line| format!("line {line}")));
            dir.send_lines("x", &lines[sent..]);
        }
        count
    };
    for _ in 0..kills() {
        count_and_refill();
        let mut receiver = dir.spawn_with(words, "sh ./command");
        wait_for_kill(&mut receiver, &mut random, 20, |_| count_and_refill());
        receiver.kill();
    }
    dir.send("x --seal", "");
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
    // Far more than all rounds write, so that each receiver has a backlog. The channel is not sealed, so none of them ends.
    let content = numbered(&dir, "input", kills().max(10) * 10_000);
    let (_node, _) = dir.serve("--listen none");
    dir.run("send x input").success();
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
    for _ in 0..kills() {
        // Looks only at the files of the next records: listing all of them takes longer than writing them.
        let mut written = checked as u64;
        let mut receiver = dir.spawn(words);
        wait_for_kill(&mut receiver, &mut random, 500, |_| {
            while records.join(format!("{written:020}")).exists() {
                written += 1;
            }
            written
        });
        receiver.kill();
        // At any moment the files are complete, and none is missing between others.
        let names = whole();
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
