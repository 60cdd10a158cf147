//! A node without a token serves only its own user and root, until its owner shares it.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use crate::program::{Output, Process, TestDir, is_missing};

const OWNER: u32 = 4001;
const STRANGER: u32 = 4002;
const ROOT: u32 = 0;

/// A directory in which several users can run the program.
struct Machine(TestDir);

impl Machine {
    /// The owner has a channel with a secret.
    fn new() -> Option<Machine> {
        if is_missing("setpriv") || is_missing("curl") {
            return None;
        }
        let dir = TestDir::new();
        if !dir.shell(&format!("setpriv --reuid {OWNER} true")).status().unwrap().success() {
            netchan_suite::skip("root");
            return None;
        }
        fs::set_permissions(dir.path("."), fs::Permissions::from_mode(0o777)).unwrap();
        let machine = Machine(dir);
        machine.run(OWNER, "netchan send private <<<secret").success();
        Some(machine)
    }

    /// Other users may not enter the build directory, so they get the program as an open file.
    fn spawn(&self, user: u32, line: &str) -> Process {
        let line =
            line.replacen("netchan", "/proc/self/fd/9", 1).replacen("curl", "curl -s --noproxy '*'", 1);
        let program = env!("CARGO_BIN_EXE_netchan");
        let become_user = format!("setpriv --reuid {user} --regid {user} --clear-groups");
        let script = format!("NETCHAN_DATA_DIR=data{user} exec {become_user} {line} 9<{program}");
        self.0.spawn_command(self.0.shell(&script))
    }

    fn run(&self, user: u32, line: &str) -> Output {
        self.spawn(user, line).wait()
    }

    /// Returns the node, and the commands that show its secret or its name at each of its three ports.
    fn serve(&self, options: &str) -> (Process, [String; 3]) {
        let ports = "--listen 127.0.0.1:0 --http 127.0.0.1:0 --metrics 127.0.0.1:0";
        let mut node = self.spawn(OWNER, &format!("netchan serve {ports} {options}"));
        let metrics = node.wait_for_line("metrics are at");
        let reads = [
            format!("netchan recv {}/private --from earliest --no-follow", node.wait_until_serving()),
            format!("curl --fail-with-body {}/v1/stream/private", node.wait_for_url()),
            format!("curl --fail-with-body {}", metrics.rsplit(' ').next().unwrap()),
        ];
        (node, reads)
    }

    fn assert_reads(&self, user: u32, line: &str) {
        let text = self.run(user, line).success().text();
        assert!(text.contains("secret") || text.contains(r#"channel="private""#), "{line}: {text}");
    }

    fn assert_refused(&self, user: u32, line: &str) {
        let done = self.run(user, line);
        let said = done.text() + &done.stderr;
        assert!(!done.status.success() && !said.contains("secret"), "{line}: {said}");
        assert!(said.contains("token") && said.contains("insecure"), "{line}: {said}");
    }
}

/// NC-ADM-070
#[test]
fn a_node_without_a_token_serves_its_user_and_root_at_each_port() {
    let Some(machine) = Machine::new() else { return };
    let (_node, reads) = machine.serve("");
    for read in &reads {
        machine.assert_refused(STRANGER, read);
        machine.assert_reads(OWNER, read);
        machine.assert_reads(ROOT, read);
    }
    machine.assert_refused(STRANGER, &format!("{} --tls always", reads[0]));
    machine.run(STRANGER, &reads[2].replace("/metrics", "/healthz")).success();
}

/// The system lists a closed socket as root's.
#[test]
fn another_user_gains_nothing_by_closing_the_socket_before_it_is_accepted() {
    let Some(machine) = Machine::new() else { return };
    let (mut node, reads) = machine.serve("");
    let port = node.wait_for_url().rsplit(':').next().unwrap().to_owned();
    node.signal("STOP");
    let request = r"DELETE /v1/stream/private HTTP/1.1\r\nHost: localhost\r\n\r\n";
    machine.run(STRANGER, &format!(r#"bash -c 'printf "{request}" >/dev/tcp/127.0.0.1/{port}'"#)).success();
    node.signal("CONT");
    machine.assert_reads(OWNER, &reads[1]);
    node.signal("TERM");
    node.wait().success();
    machine.assert_reads(OWNER, "netchan recv private --from earliest --no-follow");
}

#[test]
fn a_token_or_insecure_shares_the_node() {
    let Some(machine) = Machine::new() else { return };
    let (node, reads) = machine.serve("--insecure");
    reads.iter().for_each(|read| machine.assert_reads(STRANGER, read));
    node.kill();

    let (_node, [wire, http, metrics]) = machine.serve("--token shared");
    machine.assert_refused(STRANGER, &metrics);
    machine.assert_reads(STRANGER, &format!("{wire} --token shared"));
    for read in [http, metrics] {
        machine.assert_reads(STRANGER, &format!("{read} --oauth2-bearer shared"));
    }
}

#[test]
fn the_port_of_a_sender_is_private_too_also_if_it_only_passes_connections_on() {
    let Some(machine) = Machine::new() else { return };
    fs::write(machine.0.path("app.log"), "line\n").unwrap();
    let mut senders = Vec::new();
    // The first one holds the data directory.
    for name in ["first", "second"] {
        let address = netchan_suite::free_address();
        let sender = machine
            .spawn(OWNER, &format!("netchan send {name} --follow app.log --acks --serve --listen {address}"));
        sender.wait_for_stdout(1);
        let read = format!("netchan recv {address}/private --from earliest --no-follow");
        machine.assert_reads(OWNER, &read);
        machine.assert_refused(STRANGER, &read);
        senders.push(sender);
    }
}

/// NC-ADM-070
#[test]
fn another_user_cannot_join_a_cluster_without_a_token() {
    let Some(machine) = Machine::new() else { return };
    let mut node = machine.spawn(OWNER, "netchan -vv serve --listen 127.0.0.1:0");
    let address = node.wait_until_serving();
    let join = format!("netchan serve --listen 127.0.0.1:0 --join {address} --insecure --name stranger");
    let _stranger = machine.spawn(STRANGER, &join);
    node.wait_for_line_with(&["dropped a datagram", "another user"]);
    let members = machine.run(OWNER, &format!("netchan members --join {address} --json")).success();
    assert_eq!(members.lines().len(), 1, "{}", members.text());
}
