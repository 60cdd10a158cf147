//! `--metrics`: the page of a real node, parsed strictly, and its limits for misbehaving clients.

mod openmetrics;

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};

use self::openmetrics::{Metrics, answer, ask, call, scrape};
use crate::program::{Process, TestDir, wait_until};
use netchan_proto::wire::{Counter, CounterKind, CounterUnit};

const GET: &[u8] = b"GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n";

/// Starts a node, and returns the address of its metrics.
fn node(dir: &TestDir, words: &str) -> (Process, String) {
    let mut node = dir.spawn(&format!("{words} --listen none --metrics 127.0.0.1:0"));
    let address = metrics_address(&mut node);
    node.wait_for_line("serving");
    (node, address)
}

/// Scrapes until the metrics show `what`: the page is cached for a second.
fn scrape_until(address: &str, what: &str, shown: impl Fn(&Metrics) -> bool) -> Metrics {
    wait_until(what, || Some(scrape(address)).filter(&shown))
}

fn memory(node: &Process) -> u64 {
    node.memory_kib("VmRSS").unwrap() << 10
}

#[test]
fn a_client_that_does_not_ask_for_openmetrics_gets_the_older_format() {
    let dir = TestDir::new();
    let (_node, address) = node(&dir, "serve");
    let page = ask(&address, GET);
    assert_eq!(page.headers["content-type"], "text/plain; version=0.0.4; charset=utf-8");
    assert!(page.body.contains("# TYPE netchan_syncs_total counter\n"), "{}", page.body);
    assert!(!page.body.contains("# EOF") && !page.body.contains(" info\n"), "{}", page.body);
}

#[test]
fn each_channel_has_its_metrics() {
    let dir = TestDir::new();
    let odd = r#"o"d\d/é"#;
    let lines = |count: usize| "a line of text\n".repeat(count);
    dir.run_with_stdin("send orders", lines(1000).as_bytes()).success();
    dir.run_with_stdin(&format!("send {odd} --seal"), lines(7).as_bytes()).success();
    let (_node, address) = node(&dir, "serve");
    let metrics = scrape(&address);
    let of = |name: &str, channel: &str| {
        metrics.of(&format!("netchan_channel_{name}"), ("channel", channel)).unwrap()
    };
    for (name, first, second) in [
        ("first_offset", 0.0, 0.0),
        ("next_offset", 1000.0, 7.0),
        ("durable_offset", 1000.0, 7.0),
        ("segments", 1.0, 1.0),
        ("sealed", 0.0, 1.0),
    ] {
        assert_eq!((of(name, "orders"), of(name, odd)), (first, second), "{name}");
    }
    assert!(of("size_bytes", "orders") > 15_000.0);
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs_f64();
    let last = of("last_record_timestamp_seconds", "orders");
    assert!(last > now - 600.0 && last <= now, "{last} {now}");
    assert_eq!(metrics.get("netchan_channels_omitted"), Some(0.0));
}

#[test]
fn metrics_follow_sent_records_and_counters_never_decrease() {
    let dir = TestDir::new();
    dir.run_with_stdin("send orders", b"one\n").success();
    let (_node, address) = node(&dir, "serve");
    let next = |metrics: &Metrics| metrics.of("netchan_channel_next_offset", ("channel", "orders"));
    let before = scrape(&address);
    assert_eq!(next(&before), Some(1.0));
    let later = scrape_until(&address, "another page", |metrics| {
        metrics.get("process_cpu_seconds_total") > before.get("process_cpu_seconds_total")
    });
    assert_eq!(later.get("netchan_connections_accepted_total"), Some(0.0), "scrapes are not counted");
    dir.run_with_stdin("send orders", b"two\nthree\n").success();
    dir.run_with_stdin("send others", b"one\n").success();
    let after = scrape_until(&address, "three records and a second channel", |metrics| {
        let other = metrics.of("netchan_channel_next_offset", ("channel", "others"));
        next(metrics) == Some(3.0) && other == Some(1.0)
    });
    let after: std::collections::BTreeMap<_, _> = after.growing().collect();
    for (key, value) in before.growing() {
        assert!(after.get(key).is_some_and(|later| *later >= value), "{key:?} went back from {value}");
    }
}

#[test]
fn each_channel_has_its_number_of_readers_and_their_lag() {
    let dir = TestDir::new();
    dir.run_with_stdin("send orders", "a line of text, and more of it\n".repeat(300_000).as_bytes())
        .success();
    dir.run_with_stdin("send others", b"one\n").success();
    let (_node, address) = node(&dir, "serve");
    let follower = dir.spawn("recv orders --from earliest");
    // Nobody reads its output, so that it blocks once the pipe is full.
    let mut command = dir.netchan("recv orders --from earliest");
    command.stdout(std::process::Stdio::piped());
    let mut stuck = command.spawn().unwrap();
    wait_until("the follower to have all", || (follower.stdout().len() == 31 * 300_000).then_some(()));
    let of = |metrics: &Metrics, name: &str| {
        metrics.of(&format!("netchan_channel_{name}"), ("channel", "orders")).unwrap_or(0.0)
    };
    let metrics = scrape_until(&address, "two readers, one of them behind", |metrics| {
        of(metrics, "readers") == 2.0 && of(metrics, "lag_records") > 0.0
    });
    assert!(of(&metrics, "lag_records") < 300_000.0);
    assert_eq!(of(&metrics, "publishers"), 0.0);
    assert_eq!(metrics.get("netchan_readers"), Some(2.0));
    let other = |name: &str| metrics.of(&format!("netchan_channel_{name}"), ("channel", "others"));
    assert_eq!(
        (other("readers"), other("lag_records")),
        (Some(0.0), None),
        "without readers there is no lag"
    );
    stuck.kill().unwrap();
    stuck.wait().unwrap();
    scrape_until(&address, "the stuck reader to be gone", |metrics| {
        of(metrics, "readers") == 1.0 && of(metrics, "lag_records") == 0.0
    });
}

#[test]
fn counters_have_their_names_from_the_registry() {
    let dir = TestDir::new();
    let (node, address) = node(&dir, "serve");
    dir.run_with_stdin("send orders", b"one\ntwo\nthree\n").success();
    dir.run("recv orders --from earliest --no-follow").success();
    let metrics = scrape_until(&address, "two callers", |metrics| {
        metrics.get("netchan_handshakes_done_total").is_some_and(|done| done >= 2.0)
            && metrics.get("netchan_connections_open") == Some(0.0)
    });
    for counter in Counter::ALL {
        let is_step = Counter::sync_steps().any(|(step, _)| step == *counter);
        let total = if counter.kind() == CounterKind::Counter { "_total" } else { "" };
        let unit = match counter.unit() {
            CounterUnit::Bytes if !counter.name().contains("bytes") => "_bytes",
            CounterUnit::Nanos => "_seconds",
            _ => "",
        };
        let value = metrics.get(&format!("netchan_{}{unit}{total}", counter.name()));
        assert!(!is_step || value.is_none(), "{counter} is in the histogram");
        let family = metrics.families.get(&format!("netchan_{}{unit}", counter.name()));
        assert_eq!(family.is_some(), value.is_some(), "{counter}");
        if let Some(family) = family {
            assert_eq!(family.help.as_deref(), Some(counter.meaning()));
        }
    }
    let labels = metrics.labels("netchan_node_info").unwrap();
    assert!(
        labels["version"].contains(env!("CARGO_PKG_VERSION")) && labels["node"].len() == 32,
        "{labels:?}"
    );
    let of = |name: &str| metrics.get(name).unwrap_or_else(|| panic!("no {name}"));
    assert!(of("netchan_bytes_in_total") > 100.0 && of("netchan_frames_out_total") > 4.0);
    assert_eq!(of("netchan_records_delivered_total"), 3.0);
    assert_eq!(of("netchan_records_appended_total"), 3.0);
    assert!(of("netchan_syncs_total") >= 1.0);
    assert_eq!(metrics.families["netchan_sync_duration_seconds"].kind.as_deref(), Some("histogram"));
    assert!(
        of("netchan_sync_duration_seconds_count") >= 1.0 && of("netchan_sync_duration_seconds_sum") > 0.0
    );
    assert_eq!(of("netchan_channels"), 1.0);
    assert!(of("process_resident_memory_bytes") <= memory(&node) as f64 * 1.5);
    assert!(of("process_open_fds") > 3.0 && of("process_open_fds") < of("process_max_fds"));
    assert!(of("process_cpu_seconds_total") > 0.0 && of("process_threads") >= 2.0);
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs_f64();
    assert!((now - 600.0..=now).contains(&of("process_start_time_seconds")));
}

#[test]
fn a_sender_serves_metrics_too() {
    let dir = TestDir::new();
    let mut command = dir.netchan("send orders --serve --metrics 127.0.0.1:0 --listen none -v");
    std::fs::write(dir.path("input"), "one\ntwo\n").unwrap();
    command.stdin(std::fs::File::open(dir.path("input")).unwrap());
    let mut sender = dir.spawn_command(command);
    let line = sender.wait_for_line("metrics are at http://");
    let address = line.split_once("http://").unwrap().1.strip_suffix("/metrics").unwrap().to_owned();
    sender.wait_for_line("all records are sent");
    scrape_until(&address, "two records", |metrics| {
        metrics.of("netchan_channel_next_offset", ("channel", "orders")) == Some(2.0)
    });
}

#[test]
fn invalid_requests_get_the_right_status_code() {
    let dir = TestDir::new();
    let (_node, address) = node(&dir, "serve");
    let codes = [
        ("GET / HTTP/1.1\r\nHost: x\r\n\r\n", 200),
        ("GET /metrics HTTP/1.0\r\n\r\n", 200),
        ("GET /metrics?x=y HTTP/1.1\r\nHost: x\r\n\r\n", 200),
        ("GET /metrics/x HTTP/1.1\r\nHost: x\r\n\r\n", 404),
        ("GET /../../etc/passwd HTTP/1.1\r\nHost: x\r\n\r\n", 404),
        ("POST /metrics HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\n\r\nabc", 405),
        ("DELETE / HTTP/1.1\r\nHost: x\r\n\r\n", 405),
        ("GET /metrics HTTP/1.1\r\nHost x\r\n\r\n", 400),
        ("\0\0\0\0\r\n\r\n", 400),
    ];
    for (request, code) in codes {
        assert_eq!(ask(&address, request.as_bytes()).code, code, "{request:?}");
    }
    let mut stream = call(&address);
    stream.write_all(b"HEAD /metrics HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
    let mut head = String::new();
    stream.read_to_string(&mut head).unwrap();
    assert!(head.starts_with("HTTP/1.1 200 ") && head.ends_with("\r\n\r\n"), "{head:?}");
}

#[test]
fn a_large_request_is_refused_and_not_buffered() {
    let dir = TestDir::new();
    let (node, address) = node(&dir, "serve");
    scrape(&address);
    let before = memory(&node);
    let lines = "X-Filler: 0123456789\r\n".repeat(65);
    assert_eq!(ask(&address, format!("GET /metrics HTTP/1.1\r\n{lines}\r\n").as_bytes()).code, 431);
    // An endless header, path or body: the connection is closed.
    for begin in
        ["GET /metrics HTTP/1.1\r\nX: ", "GET /", "POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n"]
    {
        let mut stream = call(&address);
        stream.write_all(begin.as_bytes()).unwrap();
        let written = (0..10_000).take_while(|_| stream.write_all(&[b'a'; 4096]).is_ok()).count();
        assert!(written < 10_000, "{begin:?}: 40 MB were taken");
    }
    let grown = memory(&node).saturating_sub(before);
    assert!(grown < 4 << 20, "{grown} bytes more");
    scrape(&address);
}

#[test]
fn slow_clients_are_disconnected() {
    let dir = TestDir::new();
    let (_node, address) = node(&dir, "serve");
    let ends = |mut stream: TcpStream| {
        let mut rest = Vec::new();
        match stream.read_to_end(&mut rest) {
            Ok(_) => true,
            Err(error) => error.kind() == ErrorKind::ConnectionReset,
        }
    };
    let silent = call(&address);
    let mut half = call(&address);
    half.write_all(b"GET /metrics HTTP/1.1\r\nHost: ").unwrap();
    // A byte now and then does not extend the time limit.
    let dripping = call(&address);
    let drips = dripping.try_clone().unwrap();
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut drips = drips;
            while !stop.load(Ordering::Relaxed) && drips.write_all(b"a").is_ok() {
                std::thread::sleep(std::time::Duration::from_millis(100));
            }
        });
        assert!(ends(silent) && ends(half) && ends(dripping));
        stop.store(true, Ordering::Relaxed);
    });
    scrape(&address);
}

#[test]
fn the_scraper_is_served_despite_many_connections_and_the_log_stays_short() {
    let dir = TestDir::new();
    dir.run_with_stdin("send orders", b"one\n").success();
    let (node, address) = node(&dir, "serve");
    let mut idle = Vec::new();
    for number in 0..500 {
        let mut stream = call(&address);
        // Nothing, half a request, TLS, noise, and clients that do not read the response.
        let begin: &[u8] = match number % 5 {
            0 => b"",
            1 => b"GET /metrics HTT",
            2 => b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
            3 => b"\xff\x00\x13\x37 rubbish\n\n\n\r\n",
            _ => GET,
        };
        let _ = stream.write_all(begin);
        idle.push(stream);
        if number % 50 == 49 {
            assert_eq!(scrape(&address).of("netchan_channel_next_offset", ("channel", "orders")), Some(1.0));
        }
    }
    assert!(memory(&node) < 64 << 20, "{} bytes", memory(&node));
    // A half-closed connection gets a response or is closed, but does not hang.
    let mut stream = call(&address);
    stream.write_all(b"GET /me").unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    let mut rest = Vec::new();
    let _ = stream.read_to_end(&mut rest);
    // Several requests on a connection get one response.
    let mut stream = call(&address);
    stream.write_all(&[GET, GET, GET].concat()).unwrap();
    assert_eq!(answer(stream).code, 200);
    assert_eq!(dir.run("recv orders --from earliest --no-follow").success().stdout, b"one\n");
    node.signal("INT");
    let err = node.wait().code(0).stderr;
    let lines =
        err.lines().filter(|line| line.contains("connections for metrics are open: closing the oldest"));
    assert_eq!(lines.clone().filter(|line| line.contains("more like this")).count(), 1, "{err}");
    assert_eq!(lines.count(), 11, "{err}");
}

#[test]
fn an_address_that_cannot_serve_metrics_is_an_error() {
    let dir = TestDir::new();
    let err = dir.run("serve --metrics 0.0.0.0:0").code(1).stderr;
    assert!(err.contains("--insecure") && err.contains("0.0.0.0:0"), "{err}");
    let (_node, address) = node(&dir, "serve");
    let other = TestDir::new();
    let err = other.run(&format!("serve --listen none --metrics {address}")).code(1).stderr;
    assert!(err.contains(&format!("cannot serve metrics on {address}: ")), "{err}");
    let err = other.run("serve --metrics nowhere").code(2).stderr;
    assert!(err.contains("'nowhere' for '--metrics"), "{err}");
    assert!(!other.path("data").exists(), "nothing was created");
}

#[test]
fn with_insecure_metrics_are_served_beyond_loopback() {
    if !netchan_suite::is_in_own_network() {
        return;
    }
    let dir = TestDir::new();
    let _node = dir.spawn("serve --metrics 0.0.0.0:9100 --insecure");
    wait_until("the port of the metrics", || std::net::TcpStream::connect("127.0.0.2:9100").ok());
}

fn get(address: &str, path: &str) -> (u16, String) {
    let response = ask(address, format!("GET {path} HTTP/1.1\r\nHost: x\r\n\r\n").as_bytes());
    (response.code, response.body)
}

fn metrics_address(node: &mut Process) -> String {
    let line = node.wait_for_line("metrics are at http://");
    line.split_once("http://").unwrap().1.strip_suffix("/metrics").unwrap().to_owned()
}

#[test]
fn a_follower_is_healthy_and_ready_only_once_it_has_taken_over() {
    let dir = TestDir::new();
    let serve = format!(
        "serve --bucket file://{} --bucket-mode safe --takeover-after 1h",
        dir.path("bucket").display()
    );
    let (owner, at_owner) = node(&dir, &serve);
    let mut follower =
        dir.spawn(&format!("{serve} --data-dir second --listen 127.0.0.1:0 --metrics 127.0.0.1:0"));
    let at_follower = metrics_address(&mut follower);
    follower.wait_for_line("follower of");
    let probes = |address: &str| ["/healthz", "/ready"].map(|path| get(address, path).0);
    assert_eq!((probes(&at_owner), probes(&at_follower)), ([200, 200], [200, 503]));
    assert!(get(&at_follower, "/ready").1.contains("follower"));
    owner.signal("TERM");
    wait_until("the takeover", || (probes(&at_follower) == [200, 200]).then_some(()));
}

#[test]
fn members_are_counted_and_their_channels_are_found_by_encoded_names() {
    let dir = TestDir::new();
    dir.run_with_stdin("send logs/é --listen none", b"a\n").success();
    let serve = format!("serve --listen 127.0.0.1:0 --token {}", dir.path("").display());
    let name = "n".repeat(64);
    dir.run(&format!("{serve} --name {name}n")).code(2);
    let mut first = dir.spawn(&format!("{serve} --name {name} --metrics 127.0.0.1:0"));
    let address = metrics_address(&mut first);
    let seed = first.wait_until_serving();
    let (code, found) = get(&address, "/channels/logs%2F%C3%A9");
    assert!(code == 200 && found.contains(&name), "{found}");
    assert_eq!(get(&address, "/channels/a%0Ab").0, 400);

    let second = dir.spawn(&format!("{serve} --data-dir second --join {seed}"));
    let count = |metrics: &Metrics, state| metrics.of("netchan_members", ("state", state)).unwrap();
    scrape_until(&address, "two members", |metrics| count(metrics, "member") == 2.0);
    drop(second);
    scrape_until(&address, "a failure", |metrics| {
        (count(metrics, "member"), count(metrics, "failed")) == (1.0, 1.0)
    });
}
