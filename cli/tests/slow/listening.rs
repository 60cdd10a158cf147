//! `--listen` beside a program that holds the data directory already.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::mpsc;
use std::time::Duration;

use netchan_proto::limits::MAX_HANDSHAKES;
use netchan_proto::wire::{FRAME_HEADER_LEN, FrameHeader, Message, PREFACE, Relayed};

use crate::program::{Process, TestDir, is_missing};

/// The address in a line of stderr.
fn address(process: &mut Process, line: &str) -> String {
    let line = process.wait_for_line(line);
    line.split([' ', ';']).find(|word| word.starts_with("127.0.0.1:")).unwrap().to_owned()
}

/// A program that keeps the data directory, in which `channel` has this line. Any other command would return it to `serve`.
pub(crate) fn keeper(dir: &TestDir, channel: &str, line: &[u8]) -> Process {
    let (keeper, _) = dir.serve("--listen none");
    dir.run_with_stdin(&format!("send {channel}"), line).success();
    keeper
}

/// A program that holds the data directory, and a node beside it that listens at the address.
fn beside(dir: &TestDir, options: &str) -> (Process, Process, String) {
    let holder = keeper(dir, "app", b"one\n");
    let mut node = dir.spawn(&format!("-v serve --listen 127.0.0.1:0 {options}"));
    let address = address(&mut node, "through it");
    (holder, node, address)
}

/// The sender runs already when `serve` starts.
#[test]
fn a_node_started_beside_a_sender_opens_its_port_at_once() {
    let dir = TestDir::new();
    let (sender, stdin) = dir.spawn_piped("send app --listen none --acks");
    std::io::Write::write_all(&mut &stdin, b"one\n").unwrap();
    sender.wait_for_stdout(2);
    let mut node = dir.spawn("serve --listen 127.0.0.1:0 --token secret");
    let address = address(&mut node, "serving");
    let received = dir.run(&format!("recv {address}/app --from earliest --count 1 --token secret")).success();
    assert_eq!(received.lines(), ["one"]);
    dir.run(&format!("info {address}/app --token wrong")).code(1);
    // The node takes the sender's place, at the same address.
    drop(stdin);
    sender.wait().success();
    node.wait_for_line(&format!("on {address}"));
    dir.run(&format!("info {address}/app --token secret")).success();
    node.signal("TERM");
    node.wait().success();
}

#[test]
fn a_serving_sender_beside_a_node_opens_its_port() {
    let dir = TestDir::new();
    let (_node, _) = dir.serve("--listen none");
    let (mut sender, stdin) = dir.spawn_piped("-v send app --serve --listen 127.0.0.1:0");
    std::io::Write::write_all(&mut &stdin, b"one\n").unwrap();
    drop(stdin);
    let address = address(&mut sender, "to receive from it");
    let address = address.split('/').next().unwrap();
    let received = dir.run(&format!("recv {address}/app --from earliest --count 1")).success();
    assert_eq!(received.lines(), ["one"]);
}

#[test]
fn an_invalid_address_to_listen_on_is_a_usage_error() {
    let dir = TestDir::new();
    for (address, advice) in [
        ("4747", "127.0.0.1:4747"),
        ("127.0.0.1", "127.0.0.1:4747"),
        ("127.0.0.1:x", "0 to 65535"),
        ("127.0.0.1:65536", "0 to 65535"),
        (":4747", "ADDRESS:PORT"),
        ("::1:4747", "[::1]:4747"),
        ("http://127.0.0.1:4747", "ADDRESS:PORT"),
    ] {
        for command in ["serve --listen", "send x --listen", "serve --metrics"] {
            let refused = dir.run(&format!("{command} {address}")).code(2).stderr;
            assert!(refused.contains(advice), "{command} {address}: {refused}");
        }
    }
}

#[test]
fn an_address_that_another_program_uses_is_an_error() {
    let dir = TestDir::new();
    let used = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = used.local_addr().unwrap();
    let refused = dir.run(&format!("serve --listen {address}")).code(1).stderr;
    assert!(refused.contains("--listen none"), "{refused}");
}

/// NC-LIM-010, NC-HSK-032
#[test]
fn silent_peers_beside_a_holder_cannot_keep_out_others() {
    let dir = TestDir::new();
    let (_holder, _node, address) = beside(&dir, "--token secret");
    let strangers: Vec<TcpStream> = (0..=MAX_HANDSHAKES)
        .map(|_| {
            let mut stream = TcpStream::connect(&address).unwrap();
            stream.write_all(&PREFACE).unwrap();
            stream
        })
        .collect();
    strangers[0].set_read_timeout(Some(Duration::from_secs(5))).unwrap();
    let mut told = Vec::new();
    (&strangers[0]).read_to_end(&mut told).unwrap();
    assert!(String::from_utf8_lossy(&told).contains("too many handshakes"));
    dir.run(&format!("info {address}/app --token secret")).success();
}

/// What the holder of a data directory is told about the next peer whose connection is passed on to it.
fn next_relayed(dir: &TestDir) -> mpsc::Receiver<Relayed> {
    let (socket, moved) = (dir.path("data/socket"), dir.path("data/moved"));
    std::fs::rename(&socket, &moved).unwrap();
    let listener = UnixListener::bind(&socket).unwrap();
    let (tell, told) = mpsc::channel();
    std::thread::spawn(move || {
        for near in listener.incoming().map(Result::unwrap) {
            let (far, tell) = (UnixStream::connect(&moved).unwrap(), tell.clone());
            let (mut back, mut to_near) = (far.try_clone().unwrap(), near.try_clone().unwrap());
            std::thread::spawn(move || std::io::copy(&mut back, &mut to_near));
            std::thread::spawn(move || {
                let mut start = [0; PREFACE.len() + FRAME_HEADER_LEN];
                (&near).read_exact(&mut start).unwrap();
                let header = FrameHeader::decode(start.last_chunk().unwrap()).unwrap();
                let mut payload = vec![0; header.len as usize];
                (&near).read_exact(&mut payload).unwrap();
                (&far).write_all(&[&start[..], &payload].concat()).unwrap();
                if let Ok(Message::Relayed(relayed)) = Message::decode(&header, payload.into()) {
                    let _ = tell.send(relayed);
                }
                std::io::copy(&mut &near, &mut &far)
            });
        }
    });
    told
}

/// NC-TLS-009: a holder of an earlier build refuses parameters that it does not know.
#[test]
fn a_peer_that_uses_tls_is_passed_on_to_a_holder_of_an_earlier_build() {
    let dir = TestDir::new();
    let (_holder, _node, address) = beside(&dir, "--token secret");
    let told = next_relayed(&dir);
    dir.run(&format!("info {address}/app --token secret --tls always")).success();
    let relayed = told.recv().unwrap();
    assert_eq!((relayed.tokens.len(), relayed.binding), (1, None));
}

/// NC-ADM-046
#[test]
fn a_peer_beside_a_holder_stays_connected_while_its_own_token_is_valid() {
    let dir = TestDir::new();
    std::fs::write(dir.path("reader"), "the token of a reader").unwrap();
    let (_holder, mut node, address) = beside(&dir, "--token secret --grant read=reader");
    let far = TestDir::new();
    let mut receiver = far.spawn(&format!(
        "-v recv {address}/app --from earliest --token-file {}",
        dir.path("reader").display()
    ));
    receiver.wait_for_stdout(4);
    node.signal("HUP");
    node.wait_for_line("read again");
    std::fs::write(dir.path("reader"), "another token of readers").unwrap();
    node.signal("HUP");
    let told = receiver.wait_for_line("GOING_AWAY");
    assert!(told.contains("tokens have changed"), "{told}");
    assert_eq!(node.stderr().matches("a peer connected").count(), 1, "{}", node.stderr());
}

/// NC-HSK-034
#[test]
fn a_sender_with_the_settings_of_the_node_accepts_its_grants_and_gives_it_the_port() {
    let dir = TestDir::listening();
    let address = netchan_suite::free_address().to_string();
    let write = |name: &str, text: &str| std::fs::write(dir.path(name), text).unwrap();
    write("reader", "reader-token");
    write(
        "c.toml",
        &format!("[defaults]\nlisten = '{address}'\ntoken = 'owner-token'\ngrant = 'read=reader'\n"),
    );
    let (sender, mut stdin) = dir.spawn_piped("--config c.toml send app --acks");
    stdin.write_all(b"one\n").unwrap();
    sender.wait_for_stdout(2);
    let receiver = dir.spawn(&format!("recv {address}/app --from earliest --token reader-token"));
    receiver.wait_for_stdout(4);
    let mut node = dir.spawn("--config c.toml serve");
    // The sender may have returned the directory by then.
    node.wait_for_line_with(&["serving", &format!("on {address}")]);
    stdin.write_all(b"two\n").unwrap();
    receiver.wait_for_stdout(8);
    write("reader", "another-token");
    node.signal("HUP");
    assert!(receiver.wait().code(1).stderr.contains("AUTH_FAILED"));
    let doctor = dir.run("--config c.toml doctor").lines();
    assert!(doctor.iter().any(|line| line.starts_with("ok       port")), "{doctor:?}");
    let doctor = dir.run(&format!("doctor {address} --listen none --token another-token")).lines();
    assert!(doctor.iter().any(|line| line.starts_with("ok       place")), "{doctor:?}");
    // The sender listens again, and has the new token too.
    node.kill();
    let list = |token| dir.run(&format!("ls {address} --token {token}"));
    crate::program::wait_until("the sender to listen", || {
        list("another-token").status.success().then_some(())
    });
    list("reader-token").code(1);
}

/// NC-HSK-035
#[test]
fn beside_a_holder_peers_keep_their_addresses_and_get_the_defaults_of_the_node() {
    let dir = TestDir::new();
    let (_holder, _node, address) = beside(&dir, "--keep-size 5M");
    dir.run_with_stdin(&format!("send {address}/sent"), b"x\n").success();
    dir.run(&format!("create {address}/created")).success();
    dir.run_with_stdin("send local", b"x\n").success();
    for channel in ["sent", "created", "local"] {
        let info = dir.run(&format!("info {channel} --json")).success().lines().concat();
        assert!(info.contains(r#""max_bytes":5242880"#), "{info}");
    }
    let receiver = dir.spawn(&format!("recv {address}/sent --from earliest"));
    receiver.wait_for_stdout(2);
    let top = dir.run("top sent --once --json --interval 100ms").success().lines().concat();
    assert!(top.contains(r#""from":"127.0.0.1:"#), "{top}");
}

/// NC-HSK-034
#[test]
fn a_node_with_a_token_closes_the_open_port_of_a_sender_and_succeeds_it_before_other_senders() {
    let dir = TestDir::listening();
    let open = netchan_suite::free_address().to_string();
    std::fs::write(dir.path("c.toml"), format!("[defaults]\nlisten = '{open}'\n")).unwrap();
    let send = || {
        let (sender, mut stdin) = dir.spawn_piped("--config c.toml send app --acks");
        stdin.write_all(b"one\n").unwrap();
        sender.wait_for_stdout(2);
        (sender, stdin)
    };
    let ((holder, _stdin), mut others) = (send(), [send(), send(), send()]);
    dir.run(&format!("ls {open}")).success();
    let mut node = dir.spawn("serve --listen 127.0.0.1:0 --token secret");
    let address = address(&mut node, "serving");
    crate::program::wait_until("the port to close", || TcpStream::connect(&open).err());
    holder.kill();
    for (sender, stdin) in &mut others {
        stdin.write_all(b"two\n").unwrap();
        sender.wait_for_stdout(4);
    }
    let serves = || node.stderr().lines().any(|line| line.ends_with(&format!("on {address}"))).then_some(());
    crate::program::wait_until("the node to take over", serves);
}

#[test]
fn a_receiver_gives_the_data_directory_back_to_serve_and_misses_nothing() {
    for words in ["s/x", "s/*", "s/x --cursor c", "s/* --cursor c", "s/* --position at --filter size>0"] {
        let dir = TestDir::new();
        dir.run_with_stdin("send s/x", b"old\n").success();
        let receiver = dir.spawn(&format!("recv {words} --last 1"));
        receiver.wait_for_stdout(4);
        let lines: String = (0..3000).map(|line| format!("{line}\n")).collect();
        std::fs::write(dir.path("in"), &lines).unwrap();
        let mut node = dir.spawn("serve --listen none");
        node.wait_for_line("serve takes over");
        dir.run("send s/x in --rate 1500 --listen none").success();
        node.wait_for_line("to this machine");
        dir.run_with_stdin("send s/x", b"last\n").success();
        let expected = format!("old\n{lines}last\n");
        crate::program::assert_same(&receiver.wait_for_stdout(expected.len()), expected.as_bytes(), words);
        assert_eq!(receiver.kill().stderr, "", "{words}");
    }
}

#[test]
fn a_handover_waits_until_all_partitions_are_open() {
    let dir = TestDir::new();
    dir.run_with_stdin("send p --partitions 200 --durability os", "old\n".repeat(400).as_bytes()).success();
    let mut receiver = dir.spawn("recv p -v");
    receiver.wait_for_line("receiving from");
    let mut node = dir.spawn("serve --listen none");
    node.wait_for_line("to this machine");
    dir.run_with_stdin("send p@199", b"new\n").success();
    assert_eq!(receiver.wait_for_stdout(4), b"new\n");
}

#[test]
fn a_sender_gives_the_data_directory_back_to_serve_and_loses_nothing() {
    let lines: String = (0..3000).map(|line| format!("{line}\n")).collect();
    for words in ["--follow in", "-"] {
        let dir = TestDir::new();
        std::fs::write(dir.path("in"), &lines).unwrap();
        let mut first = dir.spawn("serve --listen none");
        first.wait_for_line("to this machine");
        let (mut sender, mut stdin) = dir.spawn_piped(&format!("send x {words} --rate 1000 --listen none"));
        std::io::Write::write_all(&mut stdin, lines.as_bytes()).unwrap();
        dir.run("recv x --from earliest --count 1").success();
        first.kill();
        crate::program::wait_until("the sender has the directory", || {
            dir.run("doctor").lines().iter().any(|line| line.contains("netchan send")).then_some(())
        });
        let mut second = dir.spawn("serve --listen none");
        second.wait_for_line("to this machine");
        let received = dir.run("recv x --from earliest --count 3000").success().stdout;
        crate::program::assert_same(&received, lines.as_bytes(), words);
        assert!(sender.is_running());
    }
}

#[test]
fn a_command_that_waits_for_nothing_lives_through_returning_the_directory() {
    for words in ["recv x --from earliest", "send x --follow in --acks"] {
        let dir = TestDir::new();
        dir.run_with_stdin("send x", b"1\n").success();
        std::fs::write(dir.path("in"), "1\n").unwrap();
        let command = dir.spawn(&format!("{words} --wait 0s"));
        command.wait_for_stdout(2);
        let mut node = dir.spawn("serve --listen none");
        node.wait_for_line("to this machine");
        crate::disks::shell(&dir, "echo 2 | tee -a in | $NC send x").success();
        assert_eq!(command.wait_for_stdout(4), b"1\n2\n", "{words}");
    }
}

#[test]
fn a_sender_that_has_returned_the_directory_fails_at_a_full_channel_before_its_input_ends() {
    let dir = TestDir::new();
    let (sender, mut stdin) = dir.spawn_piped("send x --acks --ceiling 1M");
    stdin.write_all(b"1\n").unwrap();
    sender.wait_for_stdout(2);
    let mut node = dir.spawn("serve --listen none");
    node.wait_for_line("to this machine");
    let line = "x".repeat(999) + "\n";
    std::thread::spawn(move || while stdin.write_all(line.as_bytes()).is_ok() {});
    assert!(sender.wait().code(1).stderr.contains("nothing more can be written"));
}

#[test]
fn a_serve_that_waits_and_is_suspended_holds_up_no_sender() {
    let dir = TestDir::new();
    let first = keeper(&dir, "first", b"1\n");
    let mut node = dir.spawn("serve --listen none");
    node.wait_for_line("serve takes over");
    let (mut sender, mut lines) = dir.spawn_piped("send x --acks --listen none -v");
    std::io::Write::write_all(&mut lines, b"1\n").unwrap();
    sender.wait_for_stdout(2);
    node.signal("STOP");
    first.kill();
    sender.wait_for_line("giving the data directory");
    std::io::Write::write_all(&mut lines, b"2\n").unwrap();
    drop(lines);
    assert_eq!(sender.wait().success().lines(), ["1", "2"]);
}

#[test]
fn a_sender_reads_a_token_from_a_pipe_once() {
    let dir = TestDir::new();
    std::fs::write(dir.path("in"), "1\n").unwrap();
    let (sender, mut stdin) = dir.spawn_piped("send x --follow in --token-file /dev/stdin --listen none");
    std::io::Write::write_all(&mut stdin, b"a-secret-that-is-long-enough\n").unwrap();
    drop(stdin);
    assert_eq!(dir.run("recv x --from earliest --count 1").success().lines(), ["1"]);
    drop(sender);
}

#[test]
fn serve_waits_for_a_sender_that_is_about_to_give_up_the_port() {
    if is_missing("strace") {
        return;
    }
    let dir = TestDir::new();
    let mut sender = dir.spawn("-v send app /dev/null --serve --listen 127.0.0.1:0 --data-dir other");
    let address = address(&mut sender, "to receive from it").replace("/app", "");
    // It waits without a word, so only its system calls show that it has found the port in use, and by which program.
    let traced = format!("exec strace -D -f -qq -y -e trace=bind,close netchan serve --listen {address}");
    let mut node = dir.spawn_command(dir.shell(&traced));
    node.wait_for_line("EADDRINUSE");
    node.wait_for_line(&format!("/proc/{}/cmdline", sender.child.id()));
    sender.kill();
    node.wait_for_line(&format!("on {address}"));
}
