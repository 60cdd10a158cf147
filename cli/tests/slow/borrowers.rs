//! `serve --bucket` restarts beside every program that may borrow its data directory. `NETCHAN_RESTARTS` sets how often.

use std::fs::File;
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::bridge::Shop;
use crate::program::{TestDir, assert_same, wait_until};

#[test]
fn serve_has_its_port_back_each_time_and_each_record_is_in_the_bucket_once() {
    let restarts = std::env::var("NETCHAN_RESTARTS").map_or(5, |count| count.parse().unwrap());
    let (dir, far, restored) = (TestDir::new(), TestDir::new(), TestDir::new());
    let [address, hub] = [(); 2].map(|()| netchan_suite::free_address());
    let bucket = format!("file://{}", dir.path("bucket").display());
    let _hub = far.spawn(&format!("serve --listen {hub}"));
    let serve = || {
        let serve = dir.spawn(&format!("serve --listen {address} --bucket {bucket}"));
        wait_until("serve to have its port", || {
            far.run(&format!("ls {address}")).status.success().then_some(())
        });
        serve
    };
    let mut serving = serve();
    dir.run("create piped").success();
    dir.run("create asked").success();
    let mut file = File::create(dir.path("in.log")).unwrap();
    let commands = [
        "recv piped --from earliest",
        "work asked -- cat",
        "send followed --follow in.log",
        "work piped -- cat",
        "load piped db.sqlite --key-field n --follow",
        "copy piped copied --follow",
        &format!("copy piped {hub}/pushed/ --follow --append"),
    ]
    .map(|command| dir.spawn(command));
    let shop = Shop::open();
    let _bridges = shop.as_ref().map(|shop| {
        let subject = shop.server.url() + "/shop.a";
        [format!("piped {subject}"), format!("{subject} bridged")]
            .map(|route| dir.spawn(&format!("bridge {route} --stream SHOP")))
    });
    let [(_piped, mut stdin), (caller, mut calls)] =
        ["send piped", "call asked"].map(|command| dir.spawn_piped(command));
    let node = netchan::blocking::Node::builder().data_dir(dir.path("data")).shared(true).start().unwrap();
    let is_over = Arc::new(AtomicBool::new(false));
    let sending = thread::spawn({
        let is_over = Arc::clone(&is_over);
        move || {
            let mut lines = String::new();
            for number in (0..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                let line = format!("{{\"n\":{number}}}\n");
                node.sender("library").open().unwrap().send(line.trim_end()).unwrap().durable().unwrap();
                stdin.write_all(line.as_bytes()).unwrap();
                file.write_all(line.as_bytes()).unwrap();
                lines += &line;
                thread::sleep(Duration::from_millis(20));
            }
            (lines, stdin)
        }
    });

    let mut longest = Duration::ZERO;
    for _ in 0..restarts {
        serving.signal("TERM");
        serving.wait().success();
        wait_until("a borrower", || std::os::unix::net::UnixStream::connect(dir.path("data/socket")).ok());
        let began = Instant::now();
        serving = serve();
        longest = longest.max(began.elapsed());
        let answered = caller.stdout().len();
        calls.write_all(b"x\n").unwrap();
        caller.wait_for_stdout(answered + 2);
    }

    is_over.store(true, Ordering::Relaxed);
    let (lines, _stdin) = sending.join().unwrap();
    let (count, mut channels) = (lines.lines().count(), vec!["library", "piped", "followed", "copied"]);
    channels.extend(shop.as_ref().map(|_| "bridged"));
    for channel in channels.iter().copied().chain([&*format!("{hub}/pushed/piped")]) {
        let received = dir.run(&format!("recv {channel} --from earliest --count {count}")).success().stdout;
        assert_same(&received, lines.as_bytes(), channel);
    }
    assert_same(&commands[0].wait_for_stdout(lines.len()), lines.as_bytes(), "recv");
    for mut command in commands {
        assert!(command.is_running(), "{}", command.stderr());
    }
    serving.signal("TERM");
    serving.wait().success();
    restored.run(&format!("restore {bucket}")).success();
    for channel in channels {
        let stored = restored.run(&format!("recv {channel} --from earliest --no-follow")).success().stdout;
        assert_same(&stored, lines.as_bytes(), channel);
    }
    println!("{restarts} restarts, {count} records in each channel; the port was back within {longest:?}");
}

#[test]
fn serve_is_not_ready_while_another_program_keeps_the_directory_from_its_bucket() {
    let (dir, http) = (TestDir::new(), netchan_suite::free_address());
    let mut keeper = dir.spawn("serve");
    keeper.wait_for_line("serving");
    let mut waiting =
        dir.spawn(&format!("serve --http {http} --bucket file://{}", dir.path("bucket").display()));
    waiting.wait_for_line("serve takes over");
    let mut stream = std::net::TcpStream::connect(http).unwrap();
    write!(stream, "GET /ready HTTP/1.1\r\nHost: {http}\r\nConnection: close\r\n\r\n").unwrap();
    let answer = std::io::read_to_string(stream).unwrap();
    assert!(answer.starts_with("HTTP/1.1 503") && answer.contains("nothing is uploaded"), "{answer}");
}

#[test]
fn a_sender_that_has_returned_the_directory_still_fails_at_a_full_channel() {
    let dir = TestDir::new();
    let (sender, mut stdin) = dir.spawn_piped("send x --acks --ceiling 1M");
    stdin.write_all(b"one\n").unwrap();
    sender.wait_for_stdout(2);
    let mut serve = dir.spawn("serve");
    serve.wait_for_line("serving");
    let _ = stdin.write_all(format!("{}\n", "x".repeat(999)).repeat(4_000).as_bytes());
    let said = sender.wait().code(1).stderr;
    assert!(said.contains("nothing more can be written"), "{said}");
}
