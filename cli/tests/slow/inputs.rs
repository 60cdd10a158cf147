//! What `send` makes of files as people have them: several, compressed, saved by other systems, or broken.

use std::fs::{self, File};
use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;

use crate::program::TestDir;

fn utf16(text: &str) -> Vec<u8> {
    "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect()
}

#[test]
fn json_lines_and_tables_are_read_as_windows_saves_them() {
    let dir = TestDir::new();
    let json = "{\"payload\":\"ä\",\"key\":\"k\"}\r\n\r\n{\"payload\":\"b\"}\r\n\r\n";
    let csv = "shop1,ä\r\nshop2,b\r\n\r\n";
    for (name, as_saved) in [
        ("mark", &(|text: &str| format!("\u{feff}{text}").into_bytes()) as &dyn Fn(&str) -> Vec<u8>),
        ("utf16", &utf16),
    ] {
        fs::write(dir.path("in.jsonl"), as_saved(json)).unwrap();
        assert_eq!(dir.run(&format!("send json-{name} in.jsonl --json")).success().stderr, "");
        assert_eq!(dir.received(&format!("json-{name}")).text(), "ä\nb\n");
        fs::write(dir.path("in.csv"), as_saved(csv)).unwrap();
        assert_eq!(dir.run(&format!("send csv-{name} in.csv -K ,")).success().stderr, "");
        assert_eq!(dir.received(&format!("csv-{name} --format %k=%s")).text(), "shop1=ä\nshop2=b\n");
    }
    let done = dir.run("send tail in.csv -K , --resume").code(1);
    assert!(done.stderr.contains("is UTF-16") && done.stderr.contains("iconv"), "{}", done.stderr);
}

#[test]
fn plain_lines_are_sent_byte_for_byte_with_a_warning_if_they_are_no_text() {
    let dir = TestDir::new();
    let content = [b"\xef\xbb\xbfone\r\n\r\n\xe9\x00\n".as_slice()].concat();
    fs::write(dir.path("in"), &content).unwrap();
    assert_eq!(dir.run("send x in").success().stderr, "");
    assert_eq!(dir.run("recv x --from earliest --no-follow").success().stdout, content);
    for (name, content, why) in
        [("a", utf16("one\n"), "is UTF-16"), ("b", b"\x28\xb5\x2f\xfd\n".to_vec(), "zstd -dc")]
    {
        fs::write(dir.path("in"), &content).unwrap();
        for words in ["in --resume", "in"] {
            let done = dir.run(&format!("send {name} {words}")).success();
            assert!(done.stderr.contains(why), "{words}: {}", done.stderr);
        }
        assert_eq!(dir.run(&format!("send {name}2 in --whole")).success().stderr, "");
    }
}

#[test]
fn an_invalid_line_is_named_and_can_be_skipped_and_kept() {
    let dir = TestDir::new();
    fs::write(dir.path("in"), b"{\"payload\":\"a\"}\n\nno\n{\"payload\":\"\xe9\"}\n{\"payload\":\"b\"}\n")
        .unwrap();
    let done = dir.run("send x in --json").code(1);
    assert!(done.stderr.contains("line 3: it is not JSON"), "{}", done.stderr);
    let done = dir.run("send y in --json --skip-invalid=bad").success();
    assert!(done.stderr.contains("line 3: ") && done.stderr.contains("line 4: "), "{}", done.stderr);
    assert!(
        done.stderr.contains("0xe9") && done.stderr.contains("2 invalid lines were not sent"),
        "{}",
        done.stderr
    );
    assert_eq!(dir.received("y").text(), "a\nb\n");
    assert_eq!(fs::read(dir.path("bad")).unwrap(), b"no\n{\"payload\":\"\xe9\"}\n");

    let long = [b"a\n".as_slice(), &vec![b'x'; (16 << 20) + 1], b"\nb\n"].concat();
    fs::write(dir.path("in"), &long).unwrap();
    for (channel, words) in [("long", ""), ("resumed", "--resume")] {
        let done = dir.run(&format!("send {channel} in {words}")).code(1);
        assert!(done.stderr.contains("line 2: it has 16777217 bytes"), "{}", done.stderr);
        assert!(
            done.stderr.contains("in, line 2: ") && done.stderr.contains("--skip-invalid"),
            "{}",
            done.stderr
        );
        dir.run(&format!("send {channel} in {words} --skip-invalid={channel}.bad")).success();
        assert!(
            fs::read(dir.path(&format!("{channel}.bad"))).unwrap() == long[2..long.len() - 2],
            "{channel}"
        );
    }
    assert_eq!(dir.received("long").text(), "a\na\nb\n");
    assert_eq!(dir.received("resumed").text(), "a\nb\n");
}

#[test]
fn the_file_that_takes_the_invalid_lines_is_not_read_as_an_input() {
    let dir = TestDir::new();
    fs::create_dir(dir.path("in")).unwrap();
    fs::write(dir.path("in/a"), "{\"payload\":\"one\"}\nbroken\n").unwrap();
    for _ in 0..2 {
        dir.run("send x in --json --skip-invalid=in/bad").success();
    }
    assert_eq!(dir.received("x").text(), "one\none\n");
    assert_eq!(fs::read_to_string(dir.path("in/bad")).unwrap(), "broken\nbroken\n");
    let refused = dir.run("send x in/bad --json --skip-invalid=in/bad").code(1);
    assert!(refused.stderr.contains("in/bad takes the invalid lines"), "{}", refused.stderr);
}

#[test]
fn several_files_a_directory_and_gzip_are_sent_in_order() {
    let dir = TestDir::new();
    fs::create_dir_all(dir.path("logs/old")).unwrap();
    for (name, text) in
        [("logs/b", "4\n"), ("logs/a", "3"), ("logs/.hidden", "no\n"), ("first", "1\n"), ("packed", "2\n")]
    {
        fs::write(dir.path(name), text).unwrap();
    }
    assert!(std::process::Command::new("gzip").arg(dir.path("packed")).status().unwrap().success());
    for (channel, words) in [("x", ""), ("y", "--resume")] {
        let done = dir.run(&format!("send {channel} first packed.gz logs {words}")).success();
        assert!(done.stderr.contains("logs/old is not sent"), "{}", done.stderr);
        let last = if words.is_empty() { "3\n4\n" } else { "4\n" };
        assert_eq!(dir.received(channel).text(), format!("1\n2\n{last}"));
    }
    dir.run("send raw packed.gz --whole").success();
    let raw = dir.run("recv raw --from earliest --no-follow").success().stdout;
    assert_eq!(raw, fs::read(dir.path("packed.gz")).unwrap(), "one record is sent as it is");

    fs::write(dir.path("bad"), "{}\n").unwrap();
    let done = dir.run("send z first bad --json").code(1);
    assert!(done.stderr.contains("first, line 1: "), "{}", done.stderr);
    assert!(dir.run("send z first missing").code(1).stderr.contains("missing cannot be read"));
    fs::create_dir(dir.path("empty")).unwrap();
    assert!(dir.run("send z empty").code(1).stderr.contains("has no files"));
}

#[test]
fn a_stdin_that_does_not_block_is_read_to_its_end() {
    let dir = TestDir::new();
    let (mut writer, stdin) = UnixStream::pair().unwrap();
    stdin.set_nonblocking(true).unwrap();
    let mut command = dir.netchan("send x --acks --listen none");
    command.stdin(OwnedFd::from(stdin));
    let sender = dir.spawn_command(command);
    writer.write_all(b"one\n").unwrap();
    sender.wait_for_stdout(2);
    writer.write_all(b"two\n").unwrap();
    sender.wait_for_stdout(4);
    drop(writer);
    sender.wait().success();
    assert_eq!(dir.received("x").text(), "one\ntwo\n");
}

#[test]
fn acknowledgements_that_cannot_be_written_are_an_error() {
    let dir = TestDir::new();
    fs::write(dir.path("in"), "one\n").unwrap();
    let mut command = dir.netchan("send x in --acks --listen none");
    command.stdout(File::create("/dev/full").unwrap());
    let done = command.output().unwrap();
    let stderr = String::from_utf8(done.stderr).unwrap();
    assert!(done.status.code() == Some(1) && stderr.contains("stdout cannot be written"), "{stderr}");
    assert_eq!(dir.received("x").text(), "one\n");
}

#[test]
fn the_configuration_file_may_be_saved_by_windows() {
    let dir = TestDir::new();
    fs::create_dir_all(dir.path("config/netchan")).unwrap();
    let file = dir.path("config/netchan/config.toml");
    let text = "[defaults]\r\nlisten = \"none\"\r\n";
    for content in [format!("\u{feff}{text}").into_bytes(), utf16(text)] {
        fs::write(&file, content).unwrap();
        let done = dir.run("config").success();
        assert!(String::from_utf8(done.stdout).unwrap().contains("none"), "{}", done.stderr);
    }
    fs::write(&file, b"[defaults]\n# caf\xe9\n").unwrap();
    let done = dir.run("config");
    assert!(done.stderr.contains("line 2: the byte 0xe9 is not UTF-8"), "{}", done.stderr);
}

#[test]
fn the_last_words_of_a_writer_that_got_the_same_signal_are_sent() {
    let arrive = |_| {
        let dir = TestDir::new();
        let (sender, mut pipe) = dir.spawn_piped("send app --listen none --acks");
        pipe.write_all(b"running\n").unwrap();
        sender.wait_for_stdout(2);
        sender.signal("TERM");
        std::thread::sleep(std::time::Duration::from_millis(50));
        let _ = pipe.write_all(b"stopping\n");
        drop(pipe);
        sender.wait();
        dir.received("app").text() == "running\nstopping\n"
    };
    // A busy machine may keep this thread from writing in time.
    assert!((0..10).any(arrive));
}

#[test]
fn a_plain_send_can_name_the_file_of_each_record() {
    let dir = TestDir::new();
    for name in ["a", "b"] {
        std::fs::write(dir.path(name), "1\n").unwrap();
    }
    dir.run("send x a b --file-header file").success();
    let paths = ["a", "b"].map(|name| dir.path(name).canonicalize().unwrap().display().to_string());
    assert_eq!(dir.run("recv x --from earliest --no-follow --format %h{file}").success().lines(), paths);
}
