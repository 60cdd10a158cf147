//! TLS between nodes: what others see of it, and who is refused.

use std::io::{ErrorKind as IoError, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use bytes::Buf;
use netchan_node::api::prelude::{Counter, Error, ErrorKind, Offset, Side, Start, TlsMode};
use netchan_node::{Node, NodeBuilder};
use netchan_proto::conn::{Connection, ConnectionConfig, ConnectionError};
use netchan_proto::{ErrorCode, Instant, NodeId, Roles, Token};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, ServerConfig, ServerConnection, StreamOwned};

use crate::pair::{is_at_end, listening, open, open_sender, payload, receives, send, start, try_start};
use crate::runtime::TestRuntime;

const TOKEN: &str = "a-secret-that-nobody-sees";

fn using<A: TestRuntime>(mode: TlsMode) -> NodeBuilder<A> {
    Node::builder().tls(mode).token(TOKEN)
}

/// A node with the token, and its address.
fn server<S: TestRuntime>(dir: &Path) -> (Node<S>, SocketAddr) {
    let server = start::<S>(listening(dir).token(TOKEN));
    let address = server.local_addr().unwrap();
    (server, address)
}

/// Passes connections on to `to`, and keeps a copy of all their bytes.
fn tap(to: SocketAddr) -> (SocketAddr, Arc<Mutex<Vec<u8>>>) {
    let (listener, seen) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(Mutex::new(Vec::new())));
    let (address, all) = (listener.local_addr().unwrap(), Arc::clone(&seen));
    // Ends with the process of the test.
    thread::spawn(move || {
        for client in listener.incoming() {
            let (client, server) = (client.unwrap(), TcpStream::connect(to).unwrap());
            for (from, to) in [(&client, &server), (&server, &client)] {
                let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                let seen = Arc::clone(&seen);
                thread::spawn(move || {
                    let mut buffer = vec![0; 64 << 10];
                    while let Ok(count @ 1..) = from.read(&mut buffer) {
                        seen.lock().unwrap().extend_from_slice(&buffer[..count]);
                        if to.write_all(&buffer[..count]).is_err() {
                            break;
                        }
                    }
                    let _ = to.shutdown(Shutdown::Write);
                });
            }
        }
    });
    (address, all)
}

/// Whoever reads along sees neither payloads nor names nor the token. Without TLS they do, except for the token.
pub fn traffic_shows_no_payload_name_or_token<S: TestRuntime, R: TestRuntime>() {
    let dir = tempfile::tempdir().unwrap();
    let (_server, address) = server::<S>(dir.path());
    for (mode, is_seen) in [(TlsMode::Always, false), (TlsMode::Auto, true)] {
        let (tapped, all) = tap(address);
        let client = start::<R>(using(mode));
        let target = format!("{tapped}/name-of-{mode:?}");
        let log = open_sender(client.sender(&target));
        // Sizes of all kinds: fractions of a TLS record, and several in one write.
        let payloads = || (0..3000).map(payload).chain([b"the payload".to_vec(), vec![b'x'; 3 << 20]]);
        payloads().for_each(|payload| drop(send::<R>(&log, payload)));
        R::seal(&log).unwrap();
        let mut receiver = open(client.receiver(&target).from(Start::Earliest));
        receives::<R>(&mut receiver, 0, payloads());
        is_at_end::<R>(&mut receiver);
        let all = all.lock().unwrap();
        assert!(all.len() > 6 << 20, "everything went through the tap twice");
        let shows = |text: &str| all.windows(text.len()).any(|bytes| bytes == text.as_bytes());
        assert_eq!([shows("the payload"), shows("name-of-")], [is_seen; 2], "{mode:?}");
        assert!(!shows(TOKEN));
    }
}

fn certificate_in(dir: &Path) -> CertificateDer<'static> {
    CertificateDer::from_pem_file(dir.join("tls.pem")).unwrap()
}

/// Accepts TLS connections with a certificate of its own, which it keeps in `own`, and passes on what both sides say.
#[allow(deprecated, reason = "any algorithms will do")]
fn middle(to: SocketAddr, dir: &Path, own: &Path) -> SocketAddr {
    drop(start::<netchan_std::Std>(listening(own)));
    let key = PrivateKeyDer::from_pem_file(own.join("tls.pem")).unwrap();
    let server = ServerConfig::builder().with_no_client_auth();
    let mut server = server.with_single_cert(vec![certificate_in(own)], key).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(certificate_in(dir)).unwrap();
    let mut client = ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
    server.alpn_protocols = vec![b"netchan/1".to_vec()];
    client.alpn_protocols = server.alpn_protocols.clone();
    let (server, client) = (Arc::new(server), Arc::new(client));

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for dialler in listener.incoming() {
            let (dialler, node) = (dialler.unwrap(), TcpStream::connect(to).unwrap());
            let (server, client) = (Arc::clone(&server), Arc::clone(&client));
            thread::spawn(move || {
                let mut dialler = StreamOwned::new(ServerConnection::new(server).unwrap(), dialler);
                let name = "netchan".try_into().unwrap();
                let mut node = StreamOwned::new(ClientConnection::new(client, name).unwrap(), node);
                if dialler
                    .conn
                    .complete_io(&mut dialler.sock)
                    .and(node.conn.complete_io(&mut node.sock))
                    .is_err()
                {
                    return;
                }
                for stream in [&dialler.sock, &node.sock] {
                    stream.set_read_timeout(Some(Duration::from_millis(5))).unwrap();
                }
                while pass(&mut dialler, &mut node) && pass(&mut node, &mut dialler) {}
            });
        }
    });
    address
}

/// Passes on what `from` has said, if anything. False at the end.
fn pass(from: &mut impl Read, to: &mut impl Write) -> bool {
    let mut buffer = [0; 16 << 10];
    match from.read(&mut buffer) {
        Ok(count @ 1..) => to.write_all(&buffer[..count]).is_ok(),
        Err(error) => matches!(error.kind(), IoError::WouldBlock | IoError::TimedOut),
        Ok(0) => false,
    }
}

/// Does the handshake as a dialler whose TLS library has no exporter, with the listener that has its key in `dir`.
#[allow(deprecated, reason = "any algorithms will do")]
fn dial_without_exporter(address: SocketAddr, dir: &Path) -> Result<(), ConnectionError> {
    let mut roots = RootCertStore::empty();
    roots.add(certificate_in(dir)).unwrap();
    let client = ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
    let tls = ClientConnection::new(client.into(), "netchan".try_into().unwrap()).unwrap();
    let mut stream = StreamOwned::new(tls, TcpStream::connect(address).unwrap());
    let config = ConnectionConfig {
        side: Side::Dialler,
        node: NodeId([1; 16]),
        roles: Roles::RECEIVES,
        nonce: [2; 16],
        token: Some(Token::new(TOKEN).unwrap()),
        grants: Arc::default(),
        trusted: false,
        peer_timeout: Duration::from_secs(60),
    };
    let (now, mut buffer) = (Instant(0), [0; 4096]);
    let mut connection = Connection::new(config, now);
    connection.set_listener_certificate(&certificate_in(dir));
    while !connection.is_ready() {
        std::io::copy(&mut connection.outbound().reader(), &mut stream).unwrap();
        let count = stream.read(&mut buffer).unwrap();
        assert_ne!(count, 0, "the listener has closed the connection without an error");
        connection.read_buf().extend_from_slice(&buffer[..count]);
        connection.received(count, now);
        connection.poll_event(now)?;
    }
    Ok(())
}

/// NC-TLS-006, NC-TLS-014: they have a TLS connection to each side, with a certificate of their own.
pub fn somebody_in_the_middle_who_passes_everything_on_is_refused<S: TestRuntime, R: TestRuntime>() {
    let dir = tempfile::tempdir().unwrap();
    let (server, address) = server::<S>(dir.path());
    open_sender(server.sender("secrets"));
    let client = start::<R>(using(TlsMode::Always));
    let info = |address: SocketAddr| R::wait(|| client.info(format!("{address}/secrets")));
    assert_eq!(info(address).unwrap().next, Offset(0));
    dial_without_exporter(address, dir.path()).unwrap();
    let own = tempfile::tempdir().unwrap();
    let relay = middle(address, dir.path(), own.path());
    assert_eq!(info(relay).unwrap_err().kind(), ErrorKind::Auth);
    assert_eq!(dial_without_exporter(relay, own.path()).unwrap_err().code(), Some(ErrorCode::AUTH_FAILED));
    // Without a token they are not noticed.
    let other = tempfile::tempdir().unwrap();
    let open = start::<S>(listening(other.path()));
    open_sender(open.sender("secrets"));
    let client = start::<R>(Node::builder().tls(TlsMode::Always));
    let own = tempfile::tempdir().unwrap();
    let address = middle(open.local_addr().unwrap(), other.path(), own.path());
    assert_eq!(R::wait(|| client.info(format!("{address}/secrets"))).unwrap().next, Offset(0));
}

/// Neither the TLS handshake nor what follows it works on another connection.
pub fn a_replayed_connection_is_refused<S: TestRuntime, R: TestRuntime>() {
    let dir = tempfile::tempdir().unwrap();
    let (server, address) = server::<S>(dir.path());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let recording = listener.local_addr().unwrap();
    let recorded = thread::spawn(move || {
        let (mut client, _) = listener.accept().unwrap();
        let mut node = TcpStream::connect(address).unwrap();
        let (mut answers, mut to_client) = (node.try_clone().unwrap(), client.try_clone().unwrap());
        thread::spawn(move || std::io::copy(&mut answers, &mut to_client));
        let (mut said, mut buffer) = (Vec::new(), [0; 4096]);
        while let Ok(count @ 1..) = client.read(&mut buffer) {
            said.extend_from_slice(&buffer[..count]);
            node.write_all(&buffer[..count]).unwrap();
        }
        said
    });
    let client = start::<R>(using(TlsMode::Always));
    let target = |name: &str| format!("{recording}/{name}");
    let log = open_sender(client.sender(target("orders")));
    R::durable(&send::<R>(&log, "pay 100")).unwrap();
    R::wait(|| client.shutdown(Duration::from_secs(20))).unwrap();
    drop((log, client));
    let said = recorded.join().unwrap();

    let mut again = TcpStream::connect(address).unwrap();
    let _ = again.write_all(&said);
    let mut answer = Vec::new();
    let _ = again.read_to_end(&mut answer);
    assert_eq!(answer[0], 22, "a ServerHello, which belongs to another key");
    assert_eq!(S::wait(|| server.info("orders")).unwrap().next, Offset(1), "nothing was sent twice");
}

/// A node without TLS: it serves each connection as it comes.
fn plain_node<S: TestRuntime>(server: &Node<S>, listener: TcpListener) {
    let server = server.clone();
    thread::spawn(move || {
        for stream in listener.incoming() {
            let (server, stream) = (server.clone(), stream.unwrap());
            // The stream of a program: the node does not look for TLS there.
            let (near, far) = crate::socket_pair();
            let (mut from, mut to) = (stream.try_clone().unwrap(), near.try_clone().unwrap());
            let (mut back, mut peer) = (near, stream);
            thread::spawn(move || {
                let _ = std::io::copy(&mut from, &mut to);
                let _ = to.shutdown(Shutdown::Write);
            });
            thread::spawn(move || {
                let _ = std::io::copy(&mut back, &mut peer);
                let _ = peer.shutdown(Shutdown::Write);
            });
            thread::spawn(move || S::wait(move || server.serve_stream(S::brought(far), Side::Listener)));
        }
    });
}

/// NC-TLS-005, NC-TLS-008
pub fn a_node_without_tls_is_called_only_with_tls_turned_off<S: TestRuntime, R: TestRuntime>() {
    let dir = tempfile::tempdir().unwrap();
    let (server, address) = server::<S>(dir.path());
    open_sender(server.sender("orders"));
    let info = |mode: TlsMode, address: SocketAddr| -> Result<Offset, Error> {
        let client = start::<R>(using(mode));
        R::wait(|| client.info(format!("{address}/orders"))).map(|info| info.next)
    };
    assert_eq!(info(TlsMode::Never, address).unwrap(), Offset(0));

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let plain = listener.local_addr().unwrap();
    plain_node(&server, listener);
    let refused = info(TlsMode::Always, plain).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Unreachable);
    assert!(refused.to_string().ends_with("turn TLS off"), "{refused}");
    assert_eq!(info(TlsMode::Never, plain).unwrap(), Offset(0));
}

/// NC-TLS-012: neither side needs to know the other's certificate, but both must have one from the authority.
pub fn certificates_of_an_authority_take_the_place_of_a_token<S: TestRuntime, R: TestRuntime>() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let authority = authority(dir.path(), "authority");
    certificate(dir.path(), "node", "127.0.0.1", &authority);
    certificate(dir.path(), "client", "client", &authority);
    certificate(dir.path(), "elsewhere", "other.example", &authority);
    self::authority(dir.path(), "stranger");
    let serve = |name: &str| {
        let builder = listening(&path(&format!("data-{name}"))).tls_authorities(path("authority.pem"));
        start::<S>(builder.tls_certificate(path(&format!("{name}.pem")), path(&format!("{name}.key"))))
    };
    let server = serve("node");
    open_sender(server.sender("certified"));
    let info = |builder: NodeBuilder<R>, server: &Node<S>| {
        let client = start::<R>(builder.tls(TlsMode::Always));
        let target = format!("{}/certified", server.local_addr().unwrap());
        R::wait(|| client.info(target)).map(|info| info.next)
    };
    let with = |authority: &str, name: &str| {
        let builder = Node::builder().tls_authorities(path(&format!("{authority}.pem")));
        builder.tls_certificate(path(&format!("{name}.pem")), path(&format!("{name}.key")))
    };
    assert_eq!(info(with("authority", "client"), &server).unwrap(), Offset(0));
    for (builder, why) in [
        (Node::builder(), "CertificateRequired"),
        (with("stranger", "client"), "invalid peer certificate"),
        (with("authority", "stranger"), "CertificateUnknown"),
    ] {
        let error = info(builder, &server).unwrap_err();
        assert!(error.to_string().contains(why), "{why}: {error}");
    }
    // Other users of this machine have none.
    let (plain, target) =
        (start::<R>(Node::builder()), format!("{}/certified", server.local_addr().unwrap()));
    let error = R::wait(|| plain.info(target)).unwrap_err();
    assert!(error.to_string().contains("this node requires TLS"), "{error}");
    let mut stranger = TcpStream::connect(server.local_addr().unwrap()).unwrap();
    stranger.write_all(&[0x16, 3, 1, 0, 4, 1, 0, 0, 0]).unwrap();
    let _ = stranger.read_to_end(&mut Vec::new());
    // The operator sees them: a plain peer and two without a valid certificate, and one that speaks no TLS.
    let count = |counter| S::wait(|| server.status("")).unwrap().counters.get(counter);
    while count(Counter::HANDSHAKES_DENIED) < Some(3) || count(Counter::HANDSHAKES_FOREIGN) < Some(1) {
        thread::sleep(Duration::from_millis(5));
    }
    let elsewhere = serve("elsewhere");
    let error = info(with("authority", "client"), &elsewhere).unwrap_err();
    assert!(error.to_string().contains("not valid for name"), "{error}");
    let missing = try_start::<R>(Node::builder().tls_authorities(path("none.pem"))).unwrap_err();
    assert_eq!(missing.kind(), ErrorKind::Config);
}

/// Makes an authority, and writes its certificate and key to files.
fn authority(dir: &Path, name: &str) -> rcgen::CertifiedIssuer<'static, rcgen::KeyPair> {
    let mut params = rcgen::CertificateParams::default();
    params.distinguished_name.push(rcgen::DnType::CommonName, name);
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let issuer = rcgen::CertifiedIssuer::self_signed(params, rcgen::KeyPair::generate().unwrap()).unwrap();
    std::fs::write(dir.join(format!("{name}.pem")), issuer.pem()).unwrap();
    std::fs::write(dir.join(format!("{name}.key")), issuer.key().serialize_pem()).unwrap();
    issuer
}

fn certificate(dir: &Path, name: &str, subject: &str, by: &rcgen::CertifiedIssuer<'_, rcgen::KeyPair>) {
    let key = rcgen::KeyPair::generate().unwrap();
    let made = rcgen::CertificateParams::new([subject.to_owned()]).unwrap().signed_by(&key, by).unwrap();
    std::fs::write(dir.join(format!("{name}.pem")), made.pem()).unwrap();
    std::fs::write(dir.join(format!("{name}.key")), key.serialize_pem()).unwrap();
}

/// The program that listens ends TLS, and the holder checks the proof all the same.
pub fn tls_connections_are_passed_on_to_the_holder<S: TestRuntime, R: TestRuntime>() {
    let dir = tempfile::tempdir().unwrap();
    let holder = start::<S>(Node::builder().data_dir(dir.path()).shared(true));
    let listener = start::<R>(listening(dir.path()).shared(true).token(TOKEN));
    assert!(!R::wait(|| listener.hold()).unwrap());
    let address = listener.local_addr().unwrap();
    let client = start::<R>(using(TlsMode::Always));
    let log = open_sender(client.sender(format!("{address}/passed")));
    (0..2000).for_each(|number| drop(send::<R>(&log, payload(number))));
    R::seal(&log).unwrap();
    let mut receiver = open(client.receiver(format!("{address}/passed")).from(Start::Earliest));
    receives::<R>(&mut receiver, 0, (0..2000).map(payload));
    is_at_end::<R>(&mut receiver);
    let own = tempfile::tempdir().unwrap();
    let info = R::wait(|| client.info(format!("{}/passed", middle(address, dir.path(), own.path()))));
    assert_eq!(info.unwrap_err().kind(), ErrorKind::Auth);
    drop(holder);
}

/// The node calls, and the receiver has a listener of the program.
pub fn a_node_connects_to_its_receiver_by_tls<S: TestRuntime, R: TestRuntime>() {
    let dir = tempfile::tempdir().unwrap();
    let server = start::<S>(using(TlsMode::Always).data_dir(dir.path()));
    let log = open_sender(server.sender("called"));
    (0..200).for_each(|number| drop(send::<S>(&log, payload(number))));
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (tapped, all) = tap(listener.local_addr().unwrap());
    let (calling, client) = (server.clone(), start::<R>(using(TlsMode::Auto)));
    let calls = thread::spawn(move || S::wait(move || calling.dial(tapped.to_string())));
    let mut receiver = open(client.receiver("called").from(Start::Earliest).accept_on(R::listener(listener)));
    receives::<R>(&mut receiver, 0, (0..200).map(payload));
    assert_eq!(all.lock().unwrap()[0], 22, "a TLS record");
    S::wait(|| server.shutdown(Duration::ZERO)).unwrap();
    calls.join().unwrap().unwrap();
}
