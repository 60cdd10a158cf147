//! Log and status lines on stderr: levels, colours, and the limit of repeated lines.

use std::io::{Read, Write};

use crate::program::{TIMEOUT, TestDir, assert_same};

#[test]
fn colours_are_used_only_on_a_terminal_or_on_request() {
    let dir = TestDir::new();
    let fails = |words: &str| dir.run(words).code(1).stderr;
    assert!(!fails("info nothing").contains('\x1b'), "stderr is no terminal");
    assert!(fails("info nothing --color always").contains("\x1b[1;31mnetchan: "));
    assert!(!fails("info nothing --color never").contains('\x1b'));
}

#[test]
fn an_invalid_log_filter_is_refused_with_the_valid_form() {
    let dir = TestDir::new();
    let err = dir.run("ls --log loud").code(1).stderr;
    assert!(err.contains("invalid log filter \"loud\": use a LEVEL"), "{err}");
    let mut command = dir.netchan("ls");
    command.env("NETCHAN_LOG", "netchan_store=loud");
    let err = dir.spawn_command(command).wait().code(1).stderr;
    assert!(err.contains("netchan_store=loud"), "{err}");
}

/// The log lines in stderr: level and message.
fn events(err: &str) -> Vec<(String, String)> {
    let event = |line: &str| {
        let (_, rest) = line.strip_prefix("netchan: 20")?.split_once("Z ")?;
        let (level, rest) = rest.split_once(' ')?;
        Some((level.to_owned(), rest.to_owned()))
    };
    err.lines().filter_map(event).collect()
}

#[test]
fn each_v_logs_more() {
    let dir = TestDir::new();
    let sent = |words: &str| {
        let err = dir.run_with_stdin(words, b"one\ntwo\n").success().stderr;
        let has = |level: &str, text: &str| {
            events(&err).iter().any(|(found, event)| found == level && event.contains(text))
        };
        let life = has("INFO", "created a channel")
            && has("INFO", "opened a log")
            && has("INFO", "sealed")
            && has("INFO", "closed the data directory");
        (life, has("DEBUG", "closed the log"), has("TRACE", "written"), events(&err).len())
    };
    assert_eq!(sent("send plain --seal"), (false, false, false, 0));
    assert_eq!(sent("send quiet --seal -q"), (false, false, false, 0));
    let (life, protocol, batches, _) = sent("send v --seal -v");
    assert_eq!((life, protocol, batches), (true, false, false));
    let (life, protocol, batches, _) = sent("send vv --seal -vv");
    assert_eq!((life, protocol, batches), (true, true, false));
    let (life, protocol, batches, _) = sent("send vvv --seal -vvv");
    assert_eq!((life, protocol, batches), (true, true, true));
    let (life, protocol, batches, _) = sent("send filter --seal --log netchan_store=trace");
    assert_eq!((life, protocol, batches), (true, true, true));
}

#[test]
fn a_log_line_names_its_module_channel_and_path() {
    let dir = TestDir::new();
    let err = dir.run_with_stdin("send orders --seal -v", b"one\n").success().stderr;
    let made = events(&err).into_iter().find(|(_, event)| event.contains("created a channel"));
    let (_, made) = made.unwrap_or_else(|| panic!("{err}"));
    assert!(
        made.contains("netchan_store::store::channel: ") && made.contains(" channel=orders path=channels/"),
        "{made}"
    );
}

#[test]
fn many_opened_channels_log_ten_lines_and_a_count() {
    let dir = TestDir::new();
    for number in 0..25 {
        dir.run(&format!("send c{number} --seal")).success();
    }
    let (node, address) = dir.serve("-v");
    for number in 0..25 {
        dir.run(&format!("info {address}/c{number}")).success();
    }
    node.signal("TERM");
    let err = node.wait().code(0).stderr;
    let lines: Vec<_> = err.lines().filter(|line| line.contains("opened a log")).collect();
    // 25 channels and the node's state log.
    assert_eq!(lines.len(), 11, "{err}");
    assert!(lines[10].contains("and 16 more like this"), "{err}");
}

/// Connects, sends `bytes` and reads until the node closes the connection. Returns the local address.
fn call(address: &str, bytes: &[u8]) -> String {
    let mut stream = std::net::TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let _ = stream.write_all(bytes);
    let mut reply = Vec::new();
    let _ = stream.read_to_end(&mut reply);
    stream.local_addr().unwrap().to_string()
}

#[test]
fn connections_and_their_requests_are_logged_with_the_peer() {
    let dir = TestDir::new();
    dir.run_with_stdin("send orders", b"one\n").success();
    let (mut node, address) = dir.serve("-vv");
    let far = TestDir::new();
    far.run(&format!("recv {address}/orders --from earliest --no-follow")).success();
    let connected = node.wait_for_line("a peer connected");
    assert!(connected.contains("INFO netchan_node::server::log: ") && connected.contains(" peer=127.0.0.1:"));
    let open = node.wait_for_line(" OPEN ");
    assert!(open.contains(" channel=orders start=Earliest "), "{open}");
    node.wait_for_line("a peer disconnected");
    far.run(&format!("info {address}/nothing")).code(1);
    assert!(node.wait_for_line(" ERROR ").contains("nothing"), "{}", node.stderr());
}

#[test]
fn many_foreign_connections_log_ten_lines_and_a_count() {
    let dir = TestDir::new();
    let (node, address) = dir.serve("--token s3cret");
    let first = call(&address, b"GET /\x1b[2J\nnetchan: all is well HTTP/1.1\r\n\r\n");
    for _ in 0..30 {
        call(&address, b"SSH-2.0-OpenSSH_9.9\r\n");
    }
    let far = TestDir::new();
    far.run(&format!("ls {address} --token guessed")).code(1);
    node.signal("TERM");
    let err = node.wait().code(0).stderr;
    let lines: Vec<_> = err
        .lines()
        .filter(|line| line.contains("rejected a connection that does not use this protocol"))
        .collect();
    assert_eq!(lines.len(), 11, "{err}");
    assert!(lines[0].contains(" WARN ") && lines[0].contains(&format!("peer={first} ")), "{}", lines[0]);
    assert!(lines[10].contains("and 21 more like this"), "{err}");
    let strangers = err.lines().filter(|line| line.contains("rejected a connection without a valid token"));
    assert_eq!(strangers.count(), 1, "{err}");
    assert!(
        !err.contains('\x1b') && !err.lines().any(|line| line.starts_with("netchan: all is well")),
        "{err}"
    );
    assert!(!err.contains("s3cret") && !err.contains("guessed"), "no secrets: {err}");
}

/// The segment files below a directory.
fn segments(dir: &std::path::Path) -> Vec<std::path::PathBuf> {
    let entries = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { segments(&path) } else { vec![path] }).collect()
}

#[test]
fn many_gaps_print_ten_lines_and_a_count() {
    let dir = TestDir::new();
    // Each record is a batch of its own.
    let (_sender, mut stdin) = dir.spawn_piped("send orders --listen none");
    let receiver = dir.spawn("recv orders --from earliest");
    let mut length = 0;
    for number in 0..50 {
        let line = format!("record number {number:03}\n");
        stdin.write_all(line.as_bytes()).unwrap();
        length += line.len();
        receiver.wait_for_stdout(length);
    }
    drop((stdin, receiver));
    _sender.wait().success();
    let mut damaged = 0;
    for path in segments(&dir.path("data/channels")) {
        let mut bytes = std::fs::read(&path).unwrap();
        for number in (1..47).step_by(2) {
            let text = format!("record number {number:03}");
            if let Some(at) = bytes.windows(text.len()).position(|window| window == text.as_bytes()) {
                bytes[at] = b'R';
                damaged += 1;
            }
        }
        std::fs::write(&path, &bytes).unwrap();
    }
    assert_eq!(damaged, 23, "the last ones stay intact: they show that all before them were durable");
    let done = dir.run("recv orders --from earliest --no-follow").code(3);
    let gaps: Vec<_> = done.stderr.lines().filter(|line| line.contains("the record at offset")).collect();
    assert_eq!(gaps.len(), 11, "{}", done.stderr);
    assert!(gaps[10].contains("and 13 more like this"), "{}", done.stderr);
    assert_eq!(done.lines().len(), 27);
}

#[test]
fn no_log_line_is_written_per_record_even_at_trace() {
    const RECORDS: usize = 100_000;
    let dir = TestDir::new();
    let input = "a line of text\n".repeat(RECORDS);
    // Through a separate node, so that publishing, serving, storing and receiving all write their logs.
    let (node, address) = dir.serve("-vvv");
    let far = TestDir::new();
    let sent = far.run_with_stdin(&format!("send {address}/orders --seal -vvv"), input.as_bytes()).success();
    let received = far.run(&format!("recv {address}/orders --from earliest -vvv")).success();
    assert_same(&received.stdout, input.as_bytes(), "what was received");
    node.signal("TERM");
    let served = node.wait().code(0);
    for (command, err) in
        [("sending", sent.stderr), ("serving", served.stderr), ("receiving", received.stderr)]
    {
        let lines = events(&err);
        assert!(lines.iter().any(|(level, _)| level == "TRACE"), "{command}: {err}");
        // Each batch has some, and the scheduler decides how small batches are.
        assert!(lines.len() < RECORDS / 2, "{command}: {} events for {RECORDS} records", lines.len());
    }
}
