//! Commands against a node that knows neither groups nor members, which the spec allows.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread;

use netchan_proto::wire::{FRAME_HEADER_LEN, FrameHeader, FrameType, PREFACE};

use crate::program::TestDir;

/// Passes frames on, and gives those requests a type that no node knows.
fn pass_on(mut from: &TcpStream, mut to: &TcpStream) -> io::Result<()> {
    io::copy(&mut from.take(PREFACE.len() as u64), &mut to)?;
    loop {
        let mut bytes = [0; FRAME_HEADER_LEN];
        from.read_exact(&mut bytes)?;
        let mut header = FrameHeader::decode(&bytes).unwrap();
        if [FrameType::GROUPS, FrameType::QUEUES, FrameType::MEMBERS].contains(&header.kind) {
            header.kind = FrameType(0x7e);
        }
        to.write_all(&header.encode())?;
        io::copy(&mut from.take(header.len.into()), &mut to)?;
    }
}

/// The address at which the `node` behaves like one without them.
fn without_groups(node: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let node = TcpStream::connect(&node).unwrap();
            thread::spawn(move || {
                thread::scope(|scope| {
                    scope.spawn(|| (io::copy(&mut &node, &mut &client), client.shutdown(Shutdown::Write)));
                    let _ = (pass_on(&client, &node), node.shutdown(Shutdown::Write));
                });
            });
        }
    });
    address
}

#[test]
fn commands_that_ask_for_groups_work_without_them() {
    let dir = TestDir::new();
    let (_node, address) = dir.serve("");
    let plain = without_groups(address);
    dir.run_with_stdin("send orders", b"a\n").success();
    dir.run("cursor set orders billing --from latest").success();
    for command in [format!("info {plain}/orders"), format!("top {plain} --once --interval 100ms")] {
        assert!(dir.run(&command).success().lines().iter().any(|line| line.contains("orders")), "{command}");
    }
    dir.run(&format!("cursor rm {plain}/orders billing")).success();
    assert!(!dir.run("cursor ls").success().lines().iter().any(|line| line.contains("billing")));
}
