//! The crate `netchan-store-bucket` with mocks of S3 and of its sources of credentials.

use std::io::Write;
use std::net::{SocketAddr, TcpListener};
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Barrier, Mutex, mpsc};
use std::thread;

use netchan_store::bucket::Reply;
use netchan_store_bucket::{ObjectBucket, OpenError, open_with};
use netchan_suite::is_in_own_network;

use crate::object_bucket::{ask, assert_refused, begin, create, env_with, get, list_between, read_head};

const TOKEN: &str = "hidden0123456789/hidden0123456789";

/// A server for requests without a body.
struct Mock {
    address: SocketAddr,
    connections: AtomicUsize,
    requests: AtomicUsize,
}

impl Mock {
    fn start(answer: impl Fn(&str) -> String + Send + Sync + 'static) -> Arc<Mock> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mock = Arc::new(Mock {
            address: listener.local_addr().unwrap(),
            connections: 0.into(),
            requests: 0.into(),
        });
        let shared = (Arc::clone(&mock), Arc::new(answer));
        thread::spawn(move || {
            for mut stream in listener.incoming().map_while(Result::ok) {
                let (mock, answer) = shared.clone();
                mock.connections.fetch_add(1, SeqCst);
                thread::spawn(move || {
                    while let Some(head) = Some(read_head(&stream)).filter(|head| head.contains("HTTP/1.1")) {
                        mock.requests.fetch_add(1, SeqCst);
                        let _ = stream.write_all(answer(&head).as_bytes());
                    }
                });
            }
        });
        mock
    }

    fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    fn open(&self, url: &str) -> ObjectBucket {
        open_with(url, env_with(self.address, &[("AWS_SESSION_TOKEN", TOKEN)])).unwrap()
    }

    /// Only for a test in its own network.
    fn open_without_keys(&self, more: &[(&str, &str)]) -> Result<ObjectBucket, OpenError> {
        let url = self.url();
        let addresses =
            ["AWS_ENDPOINT_URL", "AWS_METADATA_ENDPOINT", "AWS_ENDPOINT_URL_STS"].map(|name| (name, &*url));
        open_with("s3://test", addresses.iter().chain(more).copied())
    }
}

fn response(status: u16, body: &str) -> String {
    let headers = "ETag: \"1\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT";
    format!("HTTP/1.1 {status} X\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

fn error(status: u16, code: &str, message: &str) -> String {
    response(status, &format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>"))
}

/// Returns credentials whose renewal is due at once.
fn credentials(token: &str) -> String {
    let rest = r#""AccessKeyId":"a","SecretAccessKey":"b","Expiration":"2020-01-01T00:00:00Z""#;
    response(200, &format!(r#"{{"Token":"{token}",{rest}}}"#))
}

fn value_after<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    head.split_once(name)?.1.split(['&', ' ', '\n']).next()
}

#[test]
fn an_error_quotes_the_server_in_one_line_without_secrets() {
    let mock = Mock::start(|head| {
        let (signature, token) = (value_after(head, "Signature=").unwrap(), TOKEN.replace('/', "%2F"));
        let message = format!("&quot;no&quot;\n\x1b[2J\u{202e} '{token}' {signature} {}", "x".repeat(9000));
        error(400, "InvalidRequest", &message)
    });
    let reply = ask(&mock.open("s3://test"), get("probe", None));
    assert!(format!("{reply:?}").len() < 600);
    assert_refused(reply, "400 InvalidRequest: \"no\" ?[2J? *** *** xxx");
}

#[test]
fn a_redirect_is_refused_with_its_target() {
    for status in [301, 302, 307, 308] {
        let target = Mock::start(|_| response(200, ""));
        let headers = format!("Location: {}/?hidden\r\nx-amz-bucket-region: eu-west-1\r\nETag", target.url());
        let mock = Mock::start(move |_| response(status, "").replace("ETag", &headers));
        for part in ["a redirect to 127.0.0.1 is not followed", "eu-west-1"] {
            assert_refused(ask(&mock.open("s3://test"), create("probe", "")), part);
        }
    }
}

#[test]
fn an_endpoint_that_ends_in_the_name_of_the_bucket_is_refused() {
    let mock = Mock::start(|_| error(404, "NoSuchKey", "There is no such key."));
    let endpoint = format!("{}/test", mock.url());
    let bucket =
        open_with("s3://test/a", env_with(mock.address, &[("AWS_ENDPOINT_URL", &endpoint)])).unwrap();
    assert_refused(ask(&bucket, netchan_store::bucket::Request::List { folder: "data" }), "AWS_ENDPOINT_URL");
}

#[test]
fn without_certificate_authorities_only_https_is_refused() {
    let mock = Mock::start(|_| response(200, ""));
    let empty = tempfile::NamedTempFile::new().unwrap();
    let create_over = |scheme: &str| {
        let endpoint = format!("{scheme}://{}", mock.address);
        let settings = [("AWS_ENDPOINT_URL", &*endpoint), ("AWS_CA_BUNDLE", empty.path().to_str().unwrap())];
        ask(&open_with("s3://test/a", env_with(mock.address, &settings)).unwrap(), create("probe", ""))
    };
    assert_refused(create_over("https"), "no certificate authority");
    assert_eq!(create_over("http"), Reply::Done);
}

#[test]
fn an_entry_that_is_sent_again_gets_a_new_connection() {
    let mock = Mock::start(|_| response(200, ""));
    let bucket = mock.open("s3://test");
    for attempts in 1..=3 {
        assert_eq!(ask(&bucket, create("journal/1", "")), Reply::Done);
        assert_eq!(mock.connections.load(SeqCst), attempts);
    }
}

#[test]
fn uploads_have_checksums_once_object_lock_asks_for_them() {
    let mock = Mock::start(|head| match head.contains("x-amz-checksum-sha256: ") {
        true => response(if head.contains("if-none-match: *") { 200 } else { 400 }, ""),
        false => error(400, "InvalidRequest", "Content-MD5 OR x-amz-checksum- HTTP header is required"),
    });
    let bucket = mock.open("s3://test");
    for requests in [2, 3] {
        assert_eq!(ask(&bucket, create("probe", "")), Reply::Done);
        assert_eq!(mock.requests.load(SeqCst), requests);
    }
}

#[test]
fn a_listing_ends_early_only_if_it_is_sorted() {
    let name = |number: usize| format!("journal/{number:04}");
    for (url, order, pages) in [
        ("s3://test", (0..1000).collect::<Vec<_>>(), 1),
        ("s3://test", (0..1000).rev().collect(), 3),
        ("s3://test--use1-az4--x-s3", (500..1000).chain(0..500).collect(), 5),
    ] {
        let mock = Mock::start(move |head| {
            let number = |name| value_after(head, name).map(|text| text.parse::<usize>().unwrap());
            let (after, skip) =
                (number("start-after=journal%2F"), number("continuation-token=").unwrap_or(0));
            let mut rest = order.iter().filter(|number| Some(**number) > after).skip(skip);
            let details = "<Size>1</Size><LastModified>2025-01-01T00:00:00Z</LastModified>";
            let mut page = String::new();
            for number in rest.by_ref().take(200) {
                page += &format!("<Contents><Key>{}</Key>{details}</Contents>", name(*number));
            }
            if rest.next().is_some() {
                page += &format!("<NextContinuationToken>{}</NextContinuationToken>", skip + 200);
            }
            response(200, &format!("<ListBucketResult>{page}</ListBucketResult>"))
        });
        let reply = list_between(&mock.open(url), &name(400), &name(410));
        assert_eq!(reply, Reply::Names((401..410).map(name).collect()));
        assert_eq!(mock.requests.load(SeqCst), pages);
    }
}

#[test]
fn many_requests_at_once_reuse_their_connections() {
    let all_have_arrived = Barrier::new(64);
    let mock = Mock::start(move |head| {
        all_have_arrived.wait();
        if head.contains("/absent") { error(404, "NoSuchKey", "") } else { response(200, "x") }
    });
    let bucket = mock.open("s3://test");
    for name in ["present", "absent"].repeat(3) {
        for reply in [name; 64].map(|name| begin(&bucket, get(name, None))) {
            let reply = reply.recv().unwrap();
            assert!(matches!(reply, Reply::Bytes(_) | Reply::Absent), "{reply:?}");
        }
    }
    // A connection may return to the pool just after its reply.
    assert!(mock.connections.load(SeqCst) <= 128);
}

#[test]
fn a_source_that_cannot_be_used_does_not_become_the_machines_role() {
    if !is_in_own_network() {
        return;
    }
    let mock = Mock::start(|_| response(200, ""));
    let url = mock.url();
    let container = ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*url);
    for settings in [
        &[("AWS_PROFILE", "hidden")][..],
        &[("AWS_ROLE_ARN", "hidden")],
        &[("AWS_CONTAINER_AUTHORIZATION_TOKEN", "hidden"), container],
        &[container],
    ] {
        let error = mock.open_without_keys(settings).unwrap_err().to_string();
        assert!(error.contains(&format!("{} is set", settings[0].0)) && !error.contains("hidden"), "{error}");
        open_with("s3://test", env_with(mock.address, settings)).unwrap();
    }
}

#[test]
fn sts_needs_https_beyond_loopback_and_its_denial_is_quoted() {
    if !is_in_own_network() {
        return;
    }
    let mock = Mock::start(|_| error(403, "AccessDenied", &format!("{TOKEN} is not trusted")));
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, TOKEN).unwrap();
    // This is the mock too, by an address that does not count as loopback.
    let plain = format!("http://0.0.0.0:{}", mock.address.port());
    let settings = [
        ("AWS_ROLE_ARN", "role"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", file.path().to_str().unwrap()),
        ("AWS_ENDPOINT_URL_STS", &plain),
    ];
    assert!(mock.open_without_keys(&settings).unwrap_err().to_string().contains("STS must be https://"));
    let bucket = mock.open_without_keys(&settings[..2]).unwrap();
    assert_refused(ask(&bucket, get("probe", None)), "403 AccessDenied: *** is not trusted");
}

#[test]
fn a_metadata_service_without_tokens_is_used_only_if_allowed() {
    if !is_in_own_network() {
        return;
    }
    let mock = Mock::start(|head| match head {
        _ if head.contains("/api/token ") => response(403, ""),
        _ if head.contains("/security-credentials/x ") => credentials("first"),
        _ => response(200, "x"),
    });
    let fetch =
        |value| ask(&mock.open_without_keys(&[("AWS_IMDSV1_FALLBACK", value)]).unwrap(), get("probe", None));
    assert_refused(fetch("false"), "403");
    assert_eq!(fetch("true"), Reply::Bytes("x".into()));
}

#[test]
fn credentials_stay_in_use_while_their_renewal_hangs_or_fails() {
    if !is_in_own_network() {
        return;
    }
    let (answer, answers) = mpsc::channel();
    let answers = Mutex::new(answers);
    let source =
        Mock::start(move |_| answers.lock().unwrap().recv().unwrap_or_else(|_| credentials("second")));
    let s3 = Mock::start(|head| response(200, value_after(head, "x-amz-security-token: ").unwrap()));
    let file = tempfile::NamedTempFile::new().unwrap();
    let url = source.url();
    let settings = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*url),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", file.path().to_str().unwrap()),
    ];
    let bucket = s3.open_without_keys(&settings).unwrap();
    let token = || ask(&bucket, get("probe", None));
    let first = Reply::Bytes("first".into());
    answer.send(credentials("first")).unwrap();
    let began = std::time::Instant::now();
    let has_time = || began.elapsed().as_secs() < 120;
    while source.requests.load(SeqCst) < 2 && has_time() {
        assert_eq!(token(), first);
    }
    answer.send(response(500, "")).unwrap();
    drop(answer);
    let next = std::iter::repeat_with(token).take_while(|_| has_time()).find(|token| *token != first);
    assert_eq!(next, Some(Reply::Bytes("second".into())));
}
