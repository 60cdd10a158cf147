//! TLS with OpenSSL as the other side, and what users see of it.

mod renewal;

use std::process::{Child, Command, Stdio};

use crate::program::{Output, TestDir, is_missing, wait_until};

fn openssl(dir: &TestDir, args: &str) -> Command {
    let mut command = Command::new("openssl");
    command.args(args.split_whitespace()).current_dir(dir.path("")).stdin(Stdio::null());
    command
}

/// NC-TLS-001, NC-TLS-002
#[test]
fn openssl_connects_to_a_node_by_tls_1_3_only() {
    if is_missing("openssl") {
        return;
    }
    let dir = TestDir::new();
    dir.run_with_stdin("send lines", b"one\ntwo\n").success();
    let (_node, address) = dir.serve("");
    // It carries the protocol, which netchan speaks through its pipes.
    let mut received = dir.netchan("recv lines --from earliest --no-follow --via");
    received.arg(format!("openssl s_client -quiet -alpn netchan/1 -connect {address}"));
    let received = dir.spawn_command(received).wait().success();
    assert_eq!(received.lines(), ["one", "two"]);

    let shown = openssl(&dir, &format!("s_client -brief -connect {address}")).output().unwrap();
    let shown = String::from_utf8_lossy(&shown.stderr).into_owned();
    assert!(shown.contains("TLSv1.3"), "{shown}");
    let refused = openssl(&dir, &format!("s_client -brief -tls1_2 -connect {address}")).output().unwrap();
    let text = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(!refused.status.success() && text.contains("protocol version"), "{text}");
}

/// Ends with the test.
struct Killed(Child);

impl Drop for Killed {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A node behind `openssl s_server`, which speaks this version of TLS.
fn serve_behind_openssl(dir: &TestDir, version: &str) -> (String, [Killed; 2]) {
    let port = netchan_suite::free_address();
    let mut node = dir.netchan("serve --stdio");
    let mut node = Killed(node.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
    let (input, output) = (node.0.stdin.take().unwrap(), node.0.stdout.take().unwrap());
    let mut server =
        openssl(dir, &format!("s_server -quiet {version} -accept {port} -cert cert.pem -key key.pem"));
    (port.to_string(), [node, Killed(server.stdin(output).stdout(input).spawn().unwrap())])
}

/// NC-TLS-002
#[test]
fn a_receiver_connects_to_openssl_by_tls_1_3_only() {
    if is_missing("openssl") {
        return;
    }
    let dir = TestDir::new();
    dir.run_with_stdin("send lines", b"one\ntwo\n").success();
    let key =
        openssl(&dir, "req -x509 -newkey rsa:2048 -nodes -subj /CN=other -keyout key.pem -out cert.pem");
    assert!({ key }.output().unwrap().status.success());
    let (address, _server) = serve_behind_openssl(&dir, "-tls1_3");
    let received = dir
        .run(&format!("recv {address}/lines --from earliest --no-follow --tls always --wait 10s"))
        .success();
    assert_eq!(received.lines(), ["one", "two"]);
    let (address, _server) = serve_behind_openssl(&dir, "-tls1_2");
    let error = wait_until("openssl to listen", || {
        let error = dir.run(&format!("ls {address} --tls always")).code(1).stderr;
        (!error.contains("refused")).then_some(error)
    });
    assert!(error.contains("TLS"), "{error}");
}

/// Two network namespaces with a cable between them, which pass for two machines. Nodes run on this one, at 10.9.0.1, and `far`
/// begins commands on the other one. All that goes over the cable is in the file `capture`.
const TWO_MACHINES: &str = r#"
set -e
ip link set lo up
unshare --net sleep 100 & other=$!
trap 'kill $other $nodes $dump || true' EXIT
wait_for() { until grep -q "$1" "$2"; do kill -0 $!; sleep 0.01; done; }
until [ "$(readlink /proc/$other/ns/net)" != "$(readlink /proc/self/ns/net)" ]; do :; done
far() { nsenter --net=/proc/$other/ns/net "$@"; }
ip link add near type veth peer name far netns $other
ip address add 10.9.0.1/24 dev near
far ip address add 10.9.0.2/24 dev far
ip link set near up
far ip link set far up
tcpdump -i near -U --immediate-mode -w capture 2>tcpdump.log & dump=$!
wait_for listening tcpdump.log
serve() {
    $NC serve --token-file token --data-dir "$1" --listen "$2" $3 2>"$1.log" & nodes="$nodes $!"
    wait_for serving "$1.log"
}
"#;

/// Runs a script that begins with [`TWO_MACHINES`]. `None` if the system does not allow that.
fn on_two_machines(dir: &TestDir, script: &str) -> Option<Output> {
    // As another user than root, whose capabilities tcpdump would give up.
    let unshare = ["--map-user=1", "--keep-caps", "--net"];
    let allowed = Command::new("unshare").args(unshare).args(["ip", "link", "set", "lo", "up"]).output();
    if !allowed.is_ok_and(|done| done.status.success()) {
        netchan_suite::skip("network namespaces and the program ip");
        return None;
    }
    let (netchan, mut command) = (dir.netchan(""), Command::new("unshare"));
    for (name, value) in netchan.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    command.env("NC", netchan.get_program()).current_dir(dir.path("."));
    command.args(unshare).args(["sh", "-c", &format!("{TWO_MACHINES}{script}")]);
    Some(dir.spawn_command(command).wait())
}

/// NC-TLS-005, NC-TLS-007: with nothing set up but the token.
#[test]
fn traffic_between_machines_is_encrypted_unless_a_peer_turns_tls_off() {
    if is_missing("tcpdump") {
        return;
    }
    let dir = TestDir::new();
    std::fs::write(dir.path("token"), "secret-token").unwrap();
    let script = r#"
        serve open 0.0.0.0:4747
        serve strict 0.0.0.0:4748 --require-tls
        for port in 4747 4748; do
            echo hidden-payload | far $NC send -q --token-file token 10.9.0.1:$port/hidden-name
            far $NC recv --token-file token --from earliest --no-follow 10.9.0.1:$port/hidden-name
        done
        echo shown-payload | far $NC send -q --token-file token --tls never 10.9.0.1:4747/shown-name
        far $NC ls --token-file token --tls never 10.9.0.1:4748 || echo refused: $?
        kill -INT $dump
        wait $dump
    "#;
    let Some(done) = on_two_machines(&dir, script) else { return };
    let done = done.success();
    assert_eq!(done.lines(), ["hidden-payload", "hidden-payload", "refused: 1"], "{}", done.stderr);
    assert!(done.stderr.contains("this node requires TLS"), "{}", done.stderr);
    let captured = std::fs::read(dir.path("capture")).unwrap();
    let shows = |text: &str| captured.windows(text.len()).any(|bytes| bytes == text.as_bytes());
    assert!(shows("shown-payload") && shows("shown-name"), "the capture is complete");
    assert!(!shows("hidden-payload") && !shows("hidden-name") && !shows("secret-token"));
    let log = std::fs::read_to_string(dir.path("open.log")).unwrap();
    assert_eq!(log.matches("without encryption").count(), 1, "{log}");
}

/// Answers each connection with the file `answer`, and prints its first byte.
const WITHOUT_TLS: &str = "
import socket
listener = socket.create_server(('10.9.0.1', 4747))
print('listening', flush=True)
peers = []
while True:
    peers.append(listener.accept()[0])
    print(hex(peers[-1].recv(4096)[0]), flush=True)
    peers[-1].sendall(open('answer', 'rb').read())
";

/// NC-TLS-005, NC-TLS-008
#[test]
fn a_command_does_not_give_up_tls_for_a_node_without_it_and_names_the_remedy() {
    if is_missing("tcpdump") || is_missing("python3") {
        return;
    }
    let dir = TestDir::new();
    std::fs::write(dir.path("node.py"), WITHOUT_TLS).unwrap();
    // On its standard input, a node does not look for TLS.
    let script = r"
        printf '\026\003\001' | $NC serve --stdio >answer || true
        python3 node.py >first_bytes & nodes=$!
        wait_for listening first_bytes
        far $NC ls 10.9.0.1:4747 2>ls.log || echo $?
        echo secret | far $NC send 10.9.0.1:4747/x --wait 0s 2>send.log || echo $?
        nsenter --net=/proc/$other/ns/net $NC recv 10.9.0.1:4747/x 2>recv.log &
        wait_for retrying recv.log
        kill $!
        sort -u first_bytes
    ";
    let Some(done) = on_two_machines(&dir, script) else { return };
    assert_eq!(done.success().lines(), ["1", "1", "0x16", "listening"]);
    for log in ["ls.log", "send.log", "recv.log"] {
        let text = std::fs::read_to_string(dir.path(log)).unwrap();
        assert!(text.contains("does not speak TLS") && text.contains("--tls never"), "{log}: {text}");
    }
}

#[test]
fn a_machine_that_vanishes_is_noticed_at_both_ends_within_the_peer_timeout() {
    if is_missing("tcpdump") {
        return;
    }
    let dir = TestDir::new();
    std::fs::write(dir.path("token"), "secret-token").unwrap();
    // Without its address, the other machine drops all packets in silence. The default timeout would be too late for `timeout`.
    let script = r"
        serve node 10.9.0.1:4747 '--peer-timeout 6s'
        echo first | $NC send x --data-dir node
        mkfifo lines
        far $NC send 10.9.0.1:4747/y --token-file token --peer-timeout 6s --wait 0s --acks <lines >acks 2>send.log &
        export sender=$!
        exec 3>lines
        echo first >&3
        wait_for 1 acks
        far $NC recv 10.9.0.1:4747/x --from earliest --token-file token --peer-timeout 6s --wait 0s >out 2>recv.log &
        wait_for first out
        $NC top --once --json --interval 200ms --data-dir node | grep 10.9.0.2
        far ip address flush dev far
        export receiver=$!
        echo second >&3
        timeout 25 sh -c 'while kill -0 $receiver || kill -0 $sender || $NC top --once --json --interval 200ms --data-dir node | grep -q 10.9.0.2; do sleep 0.5; done'
        cat recv.log
    ";
    let Some(output) = on_two_machines(&dir, script) else { return };
    let said = output.success().lines().concat();
    assert!(said.contains("10.9.0.1:4747"), "{said}");
}
