//! `netchan serve --http`, with curl. The tests of `netchan-http` cover the routes.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use crate::documentation::repository;
use crate::program::{Process, TIMEOUT, TestDir, is_missing, wait_until};

const SERVE: &str = "netchan serve --listen none --http 127.0.0.1:0";
const TLS: &str = "--http-cert node.pem --http-key node.key";
const CURL: &str = "curl --disable --silent --noproxy '*'";
const STATUS: &str = "-o /dev/null -w '%{http_code}'";

/// Starts a node, and returns the URL of its channel `a`.
fn start(dir: &TestDir, command: &str) -> (Process, String) {
    let mut node = dir.spawn_command(dir.shell(&format!("exec {command}")));
    let url = node.wait_for_url().replace("0.0.0.0", "127.0.0.1");
    (node, url + "/v1/stream/a")
}

fn stdout(dir: &TestDir, script: &str) -> String {
    String::from_utf8(dir.spawn_command(dir.shell(script)).wait().stdout).unwrap()
}

fn status(dir: &TestDir, args: &str) -> String {
    stdout(dir, &format!("{CURL} {STATUS} {args}"))
}

fn new_certificate(dir: &TestDir) {
    let new = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    fs::write(dir.path("node.pem"), new.cert.pem()).unwrap();
    fs::write(dir.path("node.key"), new.signing_key.serialize_pem()).unwrap();
}

#[test]
fn the_first_example_of_the_manual_works() {
    if is_missing("curl") {
        return;
    }
    let (dir, page) = (TestDir::new(), fs::read_to_string(repository().join("docs/http.md")).unwrap());
    let example = page.split("```").nth(1).unwrap().strip_prefix("sh\n").unwrap();
    let (serve, rest) = example.split_once(" &\n").unwrap();
    let (node, url) = start(&dir, &(serve.replace(":4437", ":0") + " --listen none"));
    let script = rest.replace("127.0.0.1:4437", url.split('/').nth(2).unwrap()).replace("curl", CURL);
    let (coffee, tea) = (r#"{"item":"coffee"}"#, r#"{"item":"tea"}"#);
    assert_eq!(stdout(&dir, &script), format!("[{coffee},{tea}]{tea}\n{coffee}\n{tea}\n"));
    node.signal("TERM");
    node.wait().success();
}

#[test]
fn the_transfer_of_the_manual_is_made_once_although_its_response_is_lost() {
    if is_missing("curl") {
        return;
    }
    let (dir, page) = (TestDir::new(), fs::read_to_string(repository().join("docs/http.md")).unwrap());
    let example =
        page.split("```sh\n").find(|it| it.contains("transfer()")).unwrap().split("```").next().unwrap();
    let (_node, url) = start(&dir, "netchan serve --http 127.0.0.1:0 --listen none");
    // Each POST is stored, and yet fails with curl's code for an empty reply.
    let lossy = format!(r#"curl() {{ command {CURL} "$@" && case "$*" in *--json*) return 52;; esac; }}"#);
    let script = example.replace("127.0.0.1:4437", url.split('/').nth(2).unwrap());
    fs::write(dir.path("transfer.sh"), format!("{lossy}\n{script}")).unwrap();
    assert_eq!(stdout(&dir, "bash transfer.sh"), "7");
}

#[test]
fn wrong_options_are_explained() {
    let (dir, used) = (TestDir::new(), TcpListener::bind("127.0.0.1:0").unwrap());
    for (options, code, text) in [
        ("4437", 2, "--http"),
        ("127.0.0.1:0 --stdio", 2, "--stdio"),
        (&used.local_addr().unwrap().to_string(), 1, "cannot serve HTTP on"),
        ("127.0.0.1:0 --http-cert node.pem", 1, "--http-key"),
        (&format!("127.0.0.1:0 {TLS}"), 1, "cannot use node.pem"),
        ("127.0.0.1:0 --listen none --http-origin app.example.com", 1, "not an origin"),
        ("127.0.0.1:0 --listen none --http-public a@0", 1, "cannot be public"),
        ("127.0.0.1:0 --listen none --http-long-poll 2h", 1, "an hour"),
        ("127.0.0.1:0 --listen none --http-jwt-file missing", 1, "--http-jwt-file"),
        ("127.0.0.1:0 --listen none --http-jwt-file /dev/null", 1, "1 to 16 keys"),
        ("127.0.0.1:0 --http-connections 7", 2, "--http-connections"),
        ("127.0.0.1:0 --http-connections 4000000000", 1, "open files"),
    ] {
        let said = dir.run(&format!("serve --http {options}")).code(code).stderr;
        assert!(said.contains(text), "{options}: {said}");
    }
    dir.spawn("serve --listen none --http-origin *").wait_for_line("no effect without --http");
}

#[test]
fn the_configuration_file_opens_the_port_and_metrics_serve_no_records() {
    if is_missing("curl") {
        return;
    }
    let dir = TestDir::new();
    let config = "[defaults]\nhttp = '127.0.0.1:0'\nhttp_origin = ['https://a.example', 'https://b.example']\nhttp_long_poll = '100ms'";
    fs::write(dir.path("config.toml"), config).unwrap();
    dir.run_with_stdin("send a --listen none --config config.toml", b"x\n").success();
    let (mut node, url) =
        start(&dir, "netchan serve --listen none --config config.toml --metrics 127.0.0.1:0");
    assert_eq!(
        status(&dir, &format!("-H 'Origin: https://b.example' '{url}?live=long-poll&offset=now'")),
        "204"
    );
    assert_eq!(status(&dir, &format!("-H 'Origin: https://c.example' {url}")), "403");
    let line = node.wait_for_line("metrics are at");
    let metrics = stdout(&dir, &format!("{CURL} {}", line.rsplit(' ').next().unwrap()));
    assert!(metrics.contains("netchan_http_requests_total{"), "{metrics}");
    for (path, code) in [("metrics", "200"), ("v1/stream/a", "404"), ("v1/node", "404")] {
        assert_eq!(status(&dir, &line.rsplit(' ').next().unwrap().replace("metrics", path)), code);
    }
}

#[test]
fn sighup_reads_the_token_and_the_certificate_again() {
    if is_missing("curl") {
        return;
    }
    let dir = TestDir::new();
    new_certificate(&dir);
    fs::write(dir.path("token"), "old").unwrap();
    let (mut node, url) = start(&dir, &format!("{SERVE} {TLS} --token-file token"));
    let put = |token| status(&dir, &format!("--cacert node.pem -X PUT --oauth2-bearer {token} {url}"));
    assert_eq!(["old", "new"].map(put), ["201", "401"]);
    new_certificate(&dir);
    fs::write(dir.path("token"), "new").unwrap();
    node.signal("HUP");
    node.wait_for_line("the tokens were read again");
    assert_eq!(["old", "new"].map(put), ["401", "200"]);
    fs::write(dir.path("node.key"), "").unwrap();
    node.signal("HUP");
    node.wait_for_line("remains as before");
    assert_eq!(put("new"), "200");
}

#[test]
fn an_address_beyond_loopback_needs_a_strong_token_and_tls_or_insecure() {
    let dir = TestDir::new();
    let isolated =
        |command: &str| format!("unshare --map-root-user --net sh -c 'ip link set lo up && exec {command}'");
    if is_missing("curl") || stdout(&dir, &isolated("nsenter --version")).is_empty() {
        return netchan_suite::skip("network namespaces, and the programs curl, ip and nsenter");
    }
    new_certificate(&dir);
    dir.run("token --file token").success();
    fs::write(dir.path("weak"), "weak").unwrap();
    let serve = |options: &str| isolated(&format!("netchan serve --listen none --http 0.0.0.0:0 {options}"));
    for (options, advice) in [("--token-file token", "--http-cert"), (TLS, "--token-file")] {
        let said = dir.spawn_command(dir.shell(&format!("exec {}", serve(options)))).wait().code(1).stderr;
        assert!(said.contains(advice) && said.contains("--insecure"), "{said}");
    }
    // A client that is let in learns that the channel does not exist.
    for (options, codes) in [
        (&*format!("{TLS} --token-file token --grant read=weak"), ["404", "401"]),
        ("--insecure --token-file weak", ["401", "404"]),
        ("--insecure", ["404", "404"]),
    ] {
        let (node, url) = start(&dir, &serve(options));
        let curl = format!("nsenter --target {} --user --net --preserve-credentials {CURL}", node.child.id());
        let get = |file| {
            stdout(&dir, &format!("{curl} {STATUS} --cacert node.pem --oauth2-bearer $(cat {file}) {url}"))
        };
        assert_eq!(["token", "weak"].map(get), codes, "{options}");
    }
}

#[test]
fn connections_get_a_sixth_of_the_open_files() {
    let dir = TestDir::new();
    let (mut node, url) = start(&dir, &format!("sh -c 'ulimit -n 240; exec {SERVE}'"));
    let connect = || TcpStream::connect(url.split('/').nth(2).unwrap()).unwrap();
    // A connection without a request would make room for the next one.
    let _used = [(); 40].map(|()| {
        let mut socket = connect();
        socket.write_all(b"GET /healthz HTTP/1.1\r\n\r\n").unwrap();
        socket.read_exact(&mut [0]).map(|()| socket).unwrap()
    });
    let mut last = connect();
    last.set_read_timeout(Some(TIMEOUT)).unwrap();
    assert_eq!(last.read(&mut [0]).unwrap(), 0);
    node.wait_for_line("40 HTTP connections are open");
}

#[test]
fn requests_work_while_a_sender_holds_the_directory_and_afterwards() {
    if is_missing("curl") {
        return;
    }
    let dir = TestDir::new();
    let (sender, mut input) = dir.spawn_piped("send a --listen none");
    input.write_all(b"native\n").unwrap();
    wait_until("the sender's socket", || dir.path("data/socket").exists().then_some(()));
    let (_node, url) = start(&dir, SERVE);
    let read = || stdout(&dir, &format!("{CURL} {url}?format=lines"));
    wait_until("the record", || (read() == "native\n").then_some(()));
    let post = |args| status(&dir, &format!("-H Content-Type:application/octet-stream {args} {url}"));
    let once = "-H Producer-Id:p -H Producer-Epoch:0 -H Producer-Seq:0 -d once";
    assert_eq!(["-d plain", once].map(post), ["204", "200"]);
    drop(input);
    sender.wait().success();
    wait_until("the takeover", || (post(once) == "204").then_some(()));
    assert_eq!(read(), "native\nplain\nonce\n");
}

#[test]
fn a_bucket_keeps_the_type_expiry_and_producers_and_a_copy_does_not() {
    if is_missing("curl") {
        return;
    }
    let dir = TestDir::new();
    let once = "-H Content-Type:text/csv -H Producer-Id:p -H Producer-Epoch:0 -H Producer-Seq:0 -d x";
    let (mut node, url) = start(&dir, &format!("{SERVE} --data-dir first --bucket file://$PWD/backup"));
    node.wait_for_line("serving");
    assert_eq!(status(&dir, &format!("-X PUT -H Content-Type:text/csv -H Stream-TTL:9999 {url}")), "201");
    assert_eq!(status(&dir, &format!("{once} {url}")), "200");
    node.signal("TERM");
    node.wait().success();
    dir.run(&format!("restore file://{}", dir.path("backup").display())).success();
    dir.run("copy a a2").success();
    let (_node, url) = start(&dir, SERVE);
    assert_eq!(status(&dir, &format!("{once} {url}")), "204");
    let [restored, copy] = ["", "2"].map(|end| stdout(&dir, &format!("{CURL} --head {url}{end}")));
    assert!(restored.contains("text/csv") && restored.contains("stream-ttl: 9999"), "{restored}");
    assert!(copy.contains("octet-stream") && !copy.contains("stream-ttl"), "{copy}");
}

/// A socket filter drops all packets for the reader, as if its phone had left the network.
#[cfg(target_os = "linux")]
#[test]
fn the_event_stream_of_a_vanished_client_ends() {
    if is_missing("curl") || is_missing("python3") {
        return;
    }
    let dir = TestDir::new();
    let (_node, url) = start(&dir, SERVE);
    assert_eq!(status(&dir, &format!("-X PUT --json 1 {url}")), "201");
    let client = r#"
import ctypes, socket, struct, sys, time
reader = socket.create_connection(sys.argv[1].split(":"))
reader.sendall(b"GET /v1/stream/a?live=sse&offset=now HTTP/1.1\r\nHost: localhost\r\n\r\n")
reader.recv(9999)
drop_all = ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0))
reader.setsockopt(socket.SOL_SOCKET, 26, struct.pack("HP", 1, ctypes.addressof(drop_all)))
print("vanished", file=sys.stderr, flush=True)
time.sleep(3600)"#;
    fs::write(dir.path("client.py"), client).unwrap();
    let address = url.split('/').nth(2).unwrap();
    let mut client = dir.spawn_command(dir.shell(&format!("exec python3 client.py {address}")));
    client.wait_for_line("vanished");
    for count in [1, 0] {
        wait_until("the count of live reads", || {
            std::thread::sleep(std::time::Duration::from_secs(1));
            let metrics = stdout(&dir, &format!("{CURL} {address}/metrics"));
            metrics.contains(&format!("http_live_reads {count}\n")).then_some(())
        });
    }
}

#[test]
fn a_filter_of_recv_finds_each_of_the_json_lines_in_an_upload() {
    if is_missing("curl") {
        return;
    }
    let dir = TestDir::new();
    let (_node, url) = start(&dir, SERVE);
    let upload = format!("-X PUT -H 'Content-Type: application/x-ndjson' --data-binary @lines {url}");
    fs::write(dir.path("lines"), "{\"level\":\"info\"}\n{\"level\":\"error\"}\n").unwrap();
    assert_eq!(status(&dir, &upload), "201");
    for (level, is_found) in [("info", true), ("error", true), ("debug", false)] {
        let found = dir.run(&format!("recv a --from earliest --no-follow --filter json.level=='{level}'"));
        assert_eq!(!found.success().stdout.is_empty(), is_found, "{level}");
    }
}

#[test]
fn an_endless_file_is_refused_as_configuration_key_or_certificate() {
    let dir = TestDir::new();
    new_certificate(&dir);
    for options in [
        "--config /dev/zero",
        "--tls-ca /dev/zero",
        "--tls-cert node.pem --tls-key /dev/zero",
        "--http 127.0.0.1:0 --http-cert /dev/zero --http-key node.key",
        "--http 127.0.0.1:0 --http-cert node.pem --http-key /dev/zero",
    ] {
        let output = dir.run(&format!("serve --listen 127.0.0.1:0 {options}"));
        assert!(
            !output.status.success() && output.stderr.contains("larger than 1 MiB"),
            "{options}: {}",
            output.stderr
        );
    }
}

#[test]
fn deleting_the_file_of_keys_revokes_signed_tokens_and_opens_nothing() {
    if is_missing("curl") || is_missing("openssl") {
        return;
    }
    let dir = TestDir::new();
    dir.send("a", "x\n");
    let sign = r#"netchan token --file jwt.key -q; encode() { openssl base64 -A | tr +/ -_ | tr -d =; }
        text=$(printf '{"alg":"HS256"}' | encode).$(printf '{"exp":9999999999,"netchan":{"read":["a"]}}' | encode)
        printf %s "$text.$(printf %s $text | openssl dgst -sha256 -hmac "$(cat jwt.key)" -binary | encode)""#;
    let token = dir.spawn_command(dir.shell(sign)).wait().success().text();
    let (mut node, url) =
        start(&dir, "netchan serve --listen none --http 127.0.0.1:0 --http-jwt-file jwt.key");
    let signed = format!("--oauth2-bearer {token} {url}");
    assert_eq!(status(&dir, &signed), "200");

    fs::remove_file(dir.path("jwt.key")).unwrap();
    node.wait_for_line("read again");
    assert_eq!([status(&dir, &signed), status(&dir, &url)], ["401"; 2]);
}
