//! Behaviour that only Windows has.

use std::io::Read;
use std::net::{TcpListener, TcpStream};

use netchan_node::driver::socket_pair_through;
use netchan_std::{ErrorKind, Node};

#[test]
fn sharing_a_data_directory_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let builder = || Node::builder().data_dir(&data);
    for sharing in [builder().shared(true), builder().guest(true), builder().standby(true)] {
        let error = sharing.start().unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Config);
        assert!(error.to_string().contains("cannot share a data directory on Windows"), "{error}");
    }
    assert!(!data.exists());
    let _holder = builder().start().unwrap();
    assert_eq!(builder().start().unwrap_err().kind(), ErrorKind::Locked);
}

#[test]
fn a_socket_pair_closes_another_connection_that_came_first() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut other = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let (near, far) = socket_pair_through::<TcpStream>(listener.into()).unwrap();
    assert_eq!(far.peer_addr().unwrap(), near.local_addr().unwrap());
    assert!(near.nodelay().unwrap() && far.nodelay().unwrap());
    assert_eq!(other.read(&mut [0]).unwrap(), 0);
}

#[test]
fn a_port_in_use_is_refused() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let first = Node::builder().data_dir(dirs[0].path()).listen("127.0.0.1:0").start().unwrap();
    let second = Node::builder().data_dir(dirs[1].path()).listen(first.local_addr().unwrap().to_string());
    assert_eq!(second.start().unwrap_err().kind(), ErrorKind::Unreachable);
}
