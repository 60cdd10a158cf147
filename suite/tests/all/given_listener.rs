//! A node serves on a listener that its program has opened.

use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::time::Duration;

use netchan_node::api::prelude::{Side, Start, TlsMode};
use netchan_node::{ErrorKind, Node, NodeBuilder};
use netchan_smol::Smol;
use netchan_std::Std;
use netchan_suite::{TestRuntime, free_address, wait_until, with_time_limit};
use netchan_tokio::Tokio;

const DEADLINE: Duration = Duration::from_secs(60);
const NO_SEEDS: [&str; 0] = [];

fn bound() -> (TcpListener, SocketAddr) {
    let address = free_address();
    (TcpListener::bind(address).unwrap(), address)
}

fn serving<Rt: TestRuntime>(dir: &Path, listener: TcpListener) -> NodeBuilder<Rt> {
    Node::builder().data_dir(dir).listen_on(listener)
}

fn client() -> Node<Std> {
    Node::<Std>::builder().start().unwrap()
}

fn publish(client: &Node<Std>, address: SocketAddr) {
    client.sender(format!("{address}/a")).open().unwrap().send("x").unwrap().durable().unwrap();
}

fn wait_until_closed(address: SocketAddr) {
    wait_until(|| TcpStream::connect(address).is_err());
}

fn assert_refused(builder: NodeBuilder<Std>, text: &str) {
    let error = builder.start().unwrap_err();
    assert!(error.kind() == ErrorKind::Config && error.to_string().contains(text), "{error}");
}

/// The program keeps the socket, as a service manager does. Each run finds a connection that was made while no node ran.
fn serves_waiting_connections<Rt: TestRuntime>() {
    let (dir, (listener, address)) = (tempfile::tempdir().unwrap(), bound());
    for (run, is_nonblocking) in [(1, false), (2, true)] {
        listener.set_nonblocking(is_nonblocking).unwrap();
        // The stream is the receiver's only way to the node, so a new connection cannot take its place.
        let (client, early) = (client(), TcpStream::connect(address).unwrap());
        let builder = serving::<Rt>(dir.path(), listener.try_clone().unwrap());
        let node = Rt::wait(|| builder.start()).unwrap();
        assert_eq!(node.local_addr(), Some(address));
        publish(&client, address);
        let receiver = client.receiver("a").from(Start::Earliest);
        let mut receiver = receiver.over(early, Side::Dialler).open().unwrap();
        (0..run).for_each(|_| assert_eq!(receiver.recv().unwrap().unwrap().payload, "x"));
        drop((receiver, client));
        Rt::wait(|| node.shutdown(DEADLINE)).unwrap();
    }
    drop(listener);
    wait_until_closed(address);
}

#[test]
fn blocking_and_nonblocking_listeners_serve_waiting_connections_on_each_runtime() {
    with_time_limit(serves_waiting_connections::<Tokio>);
    with_time_limit(serves_waiting_connections::<Smol>);
    with_time_limit(serves_waiting_connections::<Std>);
}

#[test]
fn contradicting_settings_are_refused_by_name() {
    let (dir, given) = (tempfile::tempdir().unwrap(), || Node::builder().listen_on(bound().0));
    let with_dir = || given().data_dir(dir.path().join("data"));
    assert_refused(with_dir().listen("127.0.0.1:0"), "listen_on() cannot be combined with listen()");
    assert_refused(Node::builder().listen("127.0.0.1:0").listen_on(bound().0), "with listen()");
    assert_refused(with_dir().listen_if_free("127.0.0.1:0"), "with listen_if_free()");
    assert_refused(with_dir().only_reads(true), "with only_reads()");
    assert_refused(given().in_memory(), "in_memory() cannot be combined with listen_on()");
    assert_refused(given(), "without a data directory");
    #[cfg(unix)]
    assert_refused(with_dir().guest(true), "with guest()");
    assert!(!dir.path().join("data").exists());
}

/// These sockets are only bound, so nobody can reach them.
#[test]
#[cfg(target_os = "linux")]
fn a_socket_needs_a_token_beyond_loopback_and_must_be_listening() {
    use std::os::fd::AsFd;

    let dir = tempfile::tempdir().unwrap();
    let given = || {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([0; 4], 0).into()).unwrap();
        serving(dir.path(), socket.as_fd().try_clone_to_owned().unwrap().into())
    };
    assert_refused(given(), "set a token");
    assert_refused(given().grant_on("1234", netchan_proto::Permissions::READ, "logs/**"), "could guess");
    assert_refused(given().token("a token that is long enough"), "it is not listening");
    assert_refused(given().insecure(true), "it is not listening");
}

#[test]
fn peers_need_the_token_and_can_use_tls() {
    with_time_limit(|| {
        let (dir, (listener, address)) = (tempfile::tempdir().unwrap(), bound());
        let _node = serving::<Std>(dir.path(), listener).token("secret").start().unwrap();
        publish(&Node::<Std>::builder().token("secret").tls(TlsMode::Always).start().unwrap(), address);
        assert_eq!(client().info(format!("{address}/a")).unwrap_err().kind(), ErrorKind::Auth);
    });
}

#[test]
fn a_member_gets_datagrams_on_the_port_of_its_listener() {
    with_time_limit(|| {
        let (listener, address) = bound();
        let first = Node::<Std>::builder().listen_on(listener).join(NO_SEEDS).start().unwrap();
        assert!(UdpSocket::bind(address).is_err());
        let second = Node::<Std>::builder().join([address.to_string()]).start().unwrap();
        wait_until(|| second.members().unwrap().list().iter().any(|member| member.node == first.id()));
    });
}

#[test]
fn a_start_that_fails_closes_the_listener() {
    with_time_limit(|| {
        let (dir, (listener, address)) = (tempfile::tempdir().unwrap(), bound());
        let _holder = Node::<Std>::builder().data_dir(dir.path()).start().unwrap();
        assert_eq!(serving::<Std>(dir.path(), listener).start().unwrap_err().kind(), ErrorKind::Locked);
        wait_until_closed(address);
    });
}

#[cfg(unix)]
mod shared {
    use super::*;

    fn shared(dir: &Path) -> NodeBuilder<Std> {
        Node::builder().data_dir(dir).shared(true)
    }

    #[test]
    fn a_standby_passes_connections_on_from_its_start_and_then_serves_them() {
        with_time_limit(|| {
            let (dir, (listener, address)) = (tempfile::tempdir().unwrap(), bound());
            let holder = shared(dir.path()).start().unwrap();
            let standby = shared(dir.path()).standby(true).listen_on(listener).start().unwrap();
            publish(&client(), address);
            assert!(holder.is_holder() && !standby.is_holder());
            wait_until(|| standby.hold().unwrap());
            holder.shutdown(DEADLINE).unwrap();
            publish(&client(), address);
            assert_eq!(standby.info("a").unwrap().next.0, 2);
        });
    }

    #[test]
    fn a_borrower_returns_the_directory_but_never_its_listener() {
        with_time_limit(|| {
            let (dir, (listener, address)) = (tempfile::tempdir().unwrap(), bound());
            let _borrower = shared(dir.path()).listen_on(listener).start().unwrap();
            let standby = shared(dir.path()).standby(true).listen(address.to_string()).start().unwrap();
            wait_until(|| standby.hold().unwrap());
            assert_eq!(standby.local_addr(), None);
            publish(&client(), address);
            assert_eq!(standby.info("a").unwrap().next.0, 1);
        });
    }

    #[test]
    fn a_node_with_a_bucket_accepts_only_once_it_has_the_directory() {
        with_time_limit(|| {
            let [dir, folder] = [(); 2].map(|()| tempfile::tempdir().unwrap());
            let holder = shared(dir.path()).start().unwrap();
            let [(stopped, closed), (node, address)] = [(); 2].map(|()| {
                let bucket = netchan_store_bucket::open(&format!("file://{}", folder.path().display()));
                let (listener, address) = bound();
                (shared(dir.path()).bucket(bucket.unwrap()).listen_on(listener).start().unwrap(), address)
            });
            assert!(!node.hold().unwrap() && node.local_addr().is_none());
            stopped.shutdown(DEADLINE).unwrap();
            wait_until_closed(closed);

            holder.shutdown(DEADLINE).unwrap();
            wait_until(|| node.hold().unwrap());
            assert_eq!(node.local_addr(), Some(address));
            publish(&client(), address);
            node.shutdown(DEADLINE).unwrap();
        });
    }
}
