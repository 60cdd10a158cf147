//! The crate `netchan-store-bucket` with a folder, with MinIO, and with servers that fail.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::ops::Range;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{fs, io, thread};

use netchan_store::bucket::{Bucket, Reply, Request};
use netchan_store_bucket::{ObjectBucket, open_with};
use netchan_suite::{Minio, s3_env};
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

pub(crate) fn begin(bucket: &ObjectBucket, request: Request) -> mpsc::Receiver<Reply> {
    let (done, reply) = mpsc::channel();
    bucket.send(request, Box::new(move |reply| drop(done.send(reply))));
    reply
}

pub(crate) fn ask(bucket: &ObjectBucket, request: Request) -> Reply {
    begin(bucket, request).recv().unwrap()
}

pub(crate) fn create(name: &str, bytes: impl Into<Vec<u8>>) -> Request {
    Request::Create { name: name.into(), bytes: bytes.into().into() }
}

pub(crate) fn get(name: &str, range: Option<Range<u64>>) -> Request {
    Request::Get { name: name.into(), range }
}

pub(crate) fn list_between(bucket: &ObjectBucket, start: &str, end: &str) -> Reply {
    let (done, reply) = mpsc::channel();
    bucket.list_between("journal", start.into()..end.into(), Box::new(move |reply| drop(done.send(reply))));
    reply.recv().unwrap()
}

fn each_request() -> [Request; 5] {
    let delete = Request::Delete { names: vec!["probe".into()] };
    [
        create("probe", "x"),
        get("probe", None),
        get("probe", Some(0..1)),
        Request::List { folder: "data" },
        delete,
    ]
}

#[track_caller]
pub(crate) fn assert_refused(reply: Reply, part: &str) {
    assert!(matches!(&reply, Reply::Refused(text) if text.contains(part)), "{reply:?}");
}

#[track_caller]
fn assert_unavailable(reply: Reply, part: &str) {
    assert!(matches!(&reply, Reply::Unavailable(text) if text.contains(part)), "{reply:?}");
}

fn folder(path: &std::path::Path) -> ObjectBucket {
    netchan_store_bucket::open(&format!("file://{}", path.display())).unwrap()
}

pub(crate) fn env_with(address: SocketAddr, changes: &[(&'static str, &str)]) -> Vec<(&'static str, String)> {
    s3_env(address)
        .into_iter()
        .chain(changes.iter().map(|(name, value)| (*name, value.to_string())))
        .collect()
}

/// A server whose answers the test writes.
fn server() -> (TcpListener, ObjectBucket) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let bucket = open_with("s3://test/a", s3_env(listener.local_addr().unwrap())).unwrap();
    (listener, bucket)
}

pub(crate) fn read_head(stream: impl Read) -> String {
    let lines = BufReader::with_capacity(1, stream).lines().map_while(Result::ok);
    lines.take_while(|line| !line.is_empty()).collect::<Vec<_>>().join("\n")
}

fn accept(listener: &TcpListener) -> TcpStream {
    // A node of another test may still dial this port.
    let is_http = |stream: &TcpStream| {
        let mut start = [0; 3];
        stream.peek(&mut start).is_ok() && [b"GET", b"PUT", b"POS", b"DEL", b"HEA"].contains(&&start)
    };
    let stream = listener.incoming().map(Result::unwrap).find(is_http).unwrap();
    read_head(&stream);
    stream
}

fn respond(mut stream: impl Write, status: u16, body: &str) {
    let headers = "ETag: \"1\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\nConnection: close";
    let response =
        format!("HTTP/1.1 {status} X\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    stream.write_all(response.as_bytes()).unwrap();
}

fn keeps_objects(open: impl Fn(&str) -> ObjectBucket) {
    let bucket = &open("ä b");
    let list = || ask(bucket, Request::List { folder: "data" });
    assert_eq!(list(), Reply::Names(vec![]));
    for range in [None, Some(1..2)] {
        assert_eq!(ask(bucket, get("data/1", range)), Reply::Absent);
    }
    assert_eq!(ask(bucket, create("data/1", "first")), Reply::Done);
    // MinIO closes the connection of a refused request, which could fail the next one there.
    let rival = || open("ä b");
    assert_eq!(ask(&rival(), create("data/1", "second")), Reply::Exists);
    for (range, bytes) in
        [(None, "first"), (Some(1..3), "ir"), (Some(3..9), "st"), (Some(5..9), ""), (Some(2..2), "")]
    {
        assert_eq!(ask(bucket, get("data/1", range)), Reply::Bytes(bytes.into()));
    }
    // A server may answer the second before it has read it.
    let large = "seven b".repeat(2 << 20);
    assert_eq!(ask(bucket, create("data/2", &*large)), Reply::Done);
    let mut again = (0..5).map(|_| ask(&rival(), create("data/2", &*large)));
    assert_eq!(again.find(|reply| !matches!(reply, Reply::Unavailable(_))), Some(Reply::Exists));
    assert!(ask(bucket, get("data/2", None)) == Reply::Bytes(large.into()));

    let rivals = [0, 1, 2, 3].map(|writer| (rival(), writer));
    let race: Vec<_> =
        rivals.iter().map(|(rival, writer)| begin(rival, create("journal/1", [*writer]))).collect();
    assert_eq!(race.iter().filter(|reply| reply.recv().unwrap() == Reply::Done).count(), 1);

    for name in ["journal/3", "journal/2"] {
        assert_eq!(ask(bucket, create(name, "")), Reply::Done);
    }
    assert_eq!(list_between(bucket, "journal/", "journal/2"), Reply::Names(vec!["journal/1".into()]));
    assert_eq!(list_between(bucket, "journal/1", "journal/3"), Reply::Names(vec!["journal/2".into()]));

    for neighbour in ["ä bc", "ä b/data"] {
        assert_eq!(ask(&open(neighbour), create("data/3", "")), Reply::Done);
    }
    assert_eq!(list(), Reply::Names(vec!["data/1".into(), "data/2".into()]));
    assert_eq!(ask(bucket, Request::Delete { names: vec!["data/0".into(), "data/1".into()] }), Reply::Done);
    assert_eq!(list(), Reply::Names(vec!["data/2".into()]));
}

#[test]
fn a_folder_keeps_objects() {
    let dir = tempfile::tempdir().unwrap();
    keeps_objects(|prefix| folder(&dir.path().join(prefix)));
    assert_eq!(fs::read(dir.path().join("ä b/journal/1")).unwrap().len(), 1);
}

#[cfg(unix)]
#[test]
fn a_folder_is_as_private_as_a_data_directory() {
    use std::os::unix::fs::PermissionsExt;

    let dir = tempfile::tempdir().unwrap();
    for name in ["old", "old/data"] {
        fs::create_dir(dir.path().join(name)).unwrap();
        fs::set_permissions(dir.path().join(name), fs::Permissions::from_mode(0o755)).unwrap();
    }
    for (top, top_mode) in [("new", 0o700), ("old", 0o755)] {
        let top = dir.path().join(top);
        let mode = |name| top.join(name).metadata().unwrap().permissions().mode() & 0o777;
        for name in ["probe", "data/1", "journal/1"] {
            assert_eq!(ask(&folder(&top), create(name, "x")), Reply::Done);
            assert_eq!(mode(name), 0o600);
        }
        assert_eq!(["", "data", "journal"].map(mode), [top_mode, 0o700, 0o700]);
        assert_eq!(fs::read_dir(top.join("data")).unwrap().count(), 1);
    }
}

#[test]
fn minio_keeps_objects_and_refuses_wrong_keys_and_a_missing_bucket() {
    let Some(minio) = Minio::start() else { return };
    keeps_objects(|prefix| open_with(&minio.url(prefix), minio.env()).unwrap());
    let open = |url, change| open_with(url, env_with(minio.address(), &[change])).unwrap();
    assert_eq!(ask(&open("s3://test", ("AWS_UNSIGNED_PAYLOAD", "false")), create("probe", "x")), Reply::Done);
    for (url, change, reason) in [
        ("s3://test/a", ("AWS_ACCESS_KEY_ID", "wrong"), "the access key is unknown"),
        ("s3://test/a", ("AWS_SECRET_ACCESS_KEY", "wrong"), "the secret key is wrong"),
        ("s3://missing/a", ("AWS_REGION", "us-east-1\n"), "the bucket does not exist"),
    ] {
        let bucket = open(url, change);
        for request in each_request() {
            assert_refused(ask(&bucket, request), reason);
        }
    }
}

#[test]
fn a_missing_folder_is_not_taken_for_an_empty_one() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("mount/backup");
    let bucket = folder(&path);
    for request in each_request() {
        assert_refused(ask(&bucket, request), "mount does not exist");
    }
    fs::create_dir(dir.path().join("mount")).unwrap();
    assert_eq!(ask(&bucket, create("probe", "x")), Reply::Done);
    assert_refused(ask(&folder(&path.join("probe")), get("probe", None)), "not a folder");
    fs::remove_dir_all(&path).unwrap();
    for request in each_request() {
        assert_unavailable(ask(&bucket, request), "disappeared");
    }
}

#[test]
fn invalid_urls_and_settings_are_explained_without_secrets() {
    let (listener, _) = server();
    let assert_invalid = |url, changes: &[_], part| {
        let error =
            open_with(url, env_with(listener.local_addr().unwrap(), changes)).unwrap_err().to_string();
        assert!(error.contains(part) && !error.contains("hidden"), "{url}: {error}");
    };
    for (url, part) in [
        ("", "s3://BUCKET/PREFIX"),
        ("/backup", "file:///PATH"),
        ("file:backup", "file:///PATH"),
        ("s4://test/a", "s3://BUCKET/PREFIX"),
        ("file://backup/a", "absolute path"),
        ("file://", "absolute path"),
        ("s3:///a", "bucket's name"),
        ("s3://test/a//b", "empty part"),
        ("s3://key:hidden@test/a", "environment variables"),
        ("s3://test/a?key=hidden", "environment variables"),
        ("s3://test:9000/a", "AWS_ENDPOINT_URL"),
    ] {
        assert_invalid(url, &[], part);
    }
    let address = listener.local_addr().unwrap().to_string();
    let with_key = format!("http://key:hidden@{address}");
    for change in [
        ("AWS_ENDPOINT_URL", &*address),
        ("AWS_ENDPOINT_URL", &with_key),
        ("AWS_REGION", "us east"),
        ("AWS_SESSION_TOKEN", "hidden\nhidden"),
        ("AWS_CA_BUNDLE", "missing.pem"),
    ] {
        assert_invalid("s3://test/a", &[change], change.0);
    }
}

#[test]
fn an_error_is_reported_after_one_attempt_without_the_rest_of_its_body() {
    let (listener, bucket) = server();
    let answered = |request, status, code| {
        let reply = begin(&bucket, request);
        respond(
            accept(&listener),
            status,
            &format!("<Error><Code>{code}</Code><Token>hidden</Token></Error>"),
        );
        let reply = reply.recv().unwrap();
        assert!(!format!("{reply:?}").contains("hidden"));
        reply
    };
    for (status, code) in [(503, "SlowDown"), (409, "ConditionalRequestConflict"), (400, "RequestTimeout")] {
        assert_unavailable(answered(create("probe", ""), status, code), code);
    }
    assert_refused(answered(create("probe", ""), 501, "NotImplemented"), "conditional writes");
    assert_refused(answered(get("probe", None), 301, "PermanentRedirect"), "AWS_REGION");
    assert_refused(answered(get("probe", None), 404, "a web server's page"), "404 Not Found");

    let reply = begin(&bucket, get("probe", None));
    accept(&listener).write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 999999999999999\r\n\r\nshort").unwrap();
    assert_unavailable(reply.recv().unwrap(), "the connection to 127.0.0.1");
}

#[test]
fn a_silent_server_times_out_and_then_gets_more_time() {
    let (listener, bucket) = server();
    assert_unavailable(ask(&bucket, create("probe", [0; 200])), "did not answer for 3 s");
    accept(&listener);
    let reply = begin(&bucket, create("probe", ""));
    let stream = accept(&listener);
    thread::sleep(Duration::from_millis(3300));
    respond(stream, 200, "");
    assert_eq!(reply.recv().unwrap(), Reply::Done);
}

#[test]
fn a_large_object_gets_more_time_than_an_entry() {
    let (listener, bucket) = server();
    let reply = begin(&bucket, create("data/1", vec![0; 1 << 20]));
    let stream = accept(&listener);
    for _ in 0..16 {
        io::copy(&mut (&stream).take(64 << 10), &mut io::sink()).unwrap();
        thread::sleep(Duration::from_millis(220));
    }
    respond(stream, 200, "");
    assert_eq!(reply.recv().unwrap(), Reply::Done);
}

#[test]
#[allow(deprecated, reason = "any algorithms will do")]
fn https_checks_the_certificate_and_uses_a_proxy() {
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let bundle = tempfile::NamedTempFile::new().unwrap();
    fs::write(&bundle, identity.cert.pem()).unwrap();
    let key = PrivateKeyDer::Pkcs8(identity.signing_key.serialize_der().into());
    let config = ServerConfig::builder()
        .with_no_client_auth()
        .with_single_cert(vec![identity.cert.der().clone()], key);
    let config = Arc::new(config.unwrap());
    let (listener, _) = server();
    let address = listener.local_addr().unwrap();
    let (endpoint, proxy) = (format!("https://{address}"), format!("http://{address}"));
    let settings = [
        ("AWS_ENDPOINT_URL", &*endpoint),
        ("AWS_CA_BUNDLE", bundle.path().to_str().unwrap()),
        ("HTTPS_PROXY", &proxy),
    ];
    let fetch = |settings: &[_]| {
        let reply =
            begin(&open_with("s3://test/a", env_with(address, settings)).unwrap(), get("probe", None));
        let mut stream = listener.accept().unwrap().0;
        if settings.iter().any(|(name, _)| *name == "HTTPS_PROXY") {
            assert!(read_head(&stream).starts_with("CONNECT"));
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
        }
        let mut stream = StreamOwned::new(ServerConnection::new(Arc::clone(&config)).unwrap(), stream);
        if read_head(&mut stream).starts_with("GET /test/a/probe ") {
            respond(&mut stream, 200, "x");
        }
        reply.recv().unwrap()
    };
    assert_unavailable(fetch(&settings[..1]), "certificate");
    assert_eq!(fetch(&settings[..2]), Reply::Bytes("x".into()));
    assert_eq!(fetch(&settings), Reply::Bytes("x".into()));
}

#[test]
fn a_bucket_that_a_task_drops_still_answers() {
    let task = async || {
        let (listener, bucket) = server();
        (listener, begin(&bucket, create("probe", "")))
    };
    for (listener, reply) in
        [tokio::runtime::Runtime::new().unwrap().block_on(task()), smol::block_on(task())]
    {
        respond(accept(&listener), 200, "");
        assert_eq!(reply.recv().unwrap(), Reply::Done);
    }
}
