//! Runs examples in a shell, with files and channels, and with another node that is called `build7`.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;

use netchan_suite::free_port;

use crate::bridge::{EXAMPLE_URL, Shop};
use crate::program::{Output, Process, TestDir, wait_until};

/// Examples that run until they are interrupted: a text in them, and the output that shows that they work.
pub(crate) const ENDLESS: &[(&str, &str)] = &[
    ("tail -f", "sending to"),
    ("netchan copy app build7", "connected"),
    ("hosts/web1/ --follow", "connected"),
    ("--table users --follow", "receiving from"),
    ("--follow", "sending to"),
    ("netchan bridge", "bridging"),
    ("netchan top", "Channels"),
    ("--watch", "STATE"),
    ("--serve", "others can read"),
    ("netchan serve --metrics", "metrics are at http://"),
    ("netchan serve", "serving"),
];

fn endless(example: &str) -> Option<&'static (&'static str, &'static str)> {
    ENDLESS.iter().find(|(words, _)| {
        example.contains(words)
            && !["--stdio", "--once", "SHOP --no-follow"].iter().any(|ends| example.contains(ends))
    })
}

/// The token of the other node, if an example uses one.
const TOKEN: &str = "s3cret";

/// Whether the channels are sealed, so that receivers end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Channels {
    Open,
    Sealed,
}

/// The directory and the nodes for an example.
pub(crate) struct ExampleHost {
    pub(crate) dir: TestDir,
    node: Option<(Process, String)>,
    /// The node of this machine, or a worker, if an example needs one.
    own: Option<Process>,
    ports: BTreeMap<u16, u16>,
}

impl ExampleHost {
    pub(crate) fn new(channels: Channels) -> ExampleHost {
        let dir = TestDir::new();
        copy(&template(channels).path("."), &dir.path("."));
        let bin = dir.path("bin");
        fs::create_dir(&bin).unwrap();
        let ssh = format!(
            "#!/bin/sh\n# ssh HOST COMMAND: runs the command with the files of the other node\nshift\n\
             export NETCHAN_DATA_DIR={}\nunset NETCHAN_TOKEN\nexec sh -c \"$*\"\n",
            dir.path("build7").display()
        );
        fs::write(bin.join("ssh"), ssh).unwrap();
        fs::set_permissions(bin.join("ssh"), fs::Permissions::from_mode(0o755)).unwrap();
        ExampleHost { dir, node: None, own: None, ports: BTreeMap::new() }
    }

    /// The node that examples call `build7:4747`: with a token, if the example has one.
    fn node(&mut self, example: &str) -> String {
        if let Some((_, address)) = &self.node {
            return address.clone();
        }
        let mut command = self.dir.netchan("serve --listen 127.0.0.1:0");
        command.env("NETCHAN_DATA_DIR", self.dir.path("build7"));
        if example.contains(TOKEN) || example.contains("token") {
            command.args(["--token", TOKEN]);
        }
        let mut node = self.dir.spawn_command(command);
        let address = node.wait_until_serving();
        self.node = Some((node, address.clone()));
        address
    }

    /// Runs a command line to its end, or until it works, and then interrupts it.
    ///
    /// # Errors
    /// The example failed.
    pub(crate) fn run(&mut self, example: &str) -> Result<(), String> {
        let (running, _nats) = match example.contains(EXAMPLE_URL).then(Shop::open) {
            Some(Some(shop)) => (self.start(&example.replace(EXAMPLE_URL, &shop.server.url())), Some(shop)),
            Some(None) => return Ok(()),
            None => (self.start(example), None),
        };
        let endless = endless(example);
        let done = match endless {
            Some((_, says)) => interrupted(running, says)?,
            None => running.wait(),
        };
        let well = match endless {
            // 141: SIGPIPE of a program that wrote to netchan.
            Some(_) => matches!(done.status.code(), Some(0 | 130 | 141) | None),
            None => done.status.success(),
        };
        let out = String::from_utf8_lossy(&done.stdout).into_owned();
        if well { Ok(()) } else { Err(format!("{}\nstdout: {out}\nstderr: {}", done.status, done.stderr)) }
    }

    /// Starts a command line in a shell.
    pub(crate) fn start(&mut self, example: &str) -> Process {
        let mut line = self.with_free_addresses(example);
        if example.contains("netchan top") {
            let (own, _) = self.dir.serve("--listen none");
            self.own = Some(own);
            if endless(example).is_some() {
                // It needs a terminal.
                line = format!(
                    "TERM=xterm exec script -qefc 'stty cols 100 rows 30; exec {}' /dev/null",
                    line.split('#').next().unwrap_or(&line)
                );
            }
        }
        if example.contains("netchan restore file://$PWD/backup") && !self.dir.path("backup").exists() {
            let mut node = self.dir.spawn_with(
                "serve --listen none --bucket-history 1h --bucket",
                &format!("file://{}", self.dir.path("backup").display()),
            );
            node.wait_for_line("serving");
            node.signal("TERM");
            node.wait().success();
            if example.contains("--at 1s") {
                std::thread::sleep(std::time::Duration::from_secs(1));
            }
        }
        if example.contains("netchan retire --gone") {
            let join = format!("--join {}", self.node(example));
            let web1 =
                self.dir.spawn(&format!("serve --data-dir web1 --name web1 --listen 127.0.0.1:0 {join}"));
            let listed = || {
                self.dir.run(&format!("members {join}")).lines().into_iter().find(|it| it.starts_with("web1"))
            };
            wait_until("web1 to join", listed);
            web1.signal("TERM");
            wait_until("web1 to leave", || listed().filter(|line| !line.contains("member")));
        } else if example.contains("netchan retire") {
            self.dir.run("cursor set logs/web archive --from latest").success();
        }
        if example.contains("netchan call") {
            // In the directory of the node that the example names.
            let mut worker = self.dir.netchan("work sizes -- wc -c");
            if example.contains("build7:4747") {
                worker.env("NETCHAN_DATA_DIR", self.dir.path("build7"));
            }
            self.own = Some(self.dir.spawn_command(worker));
        }
        let mut command = self.dir.shell(&line);
        command.env("HOME", self.dir.path("home")).env("TMPDIR", self.dir.path("tmp"));
        // Status messages show that it works.
        if endless(example).is_some() {
            command.env("NETCHAN_VERBOSE", "1");
        }
        command.process_group(0);
        self.dir.spawn_command(command)
    }

    /// Replaces the addresses in an example by free ones on loopback.
    fn with_free_addresses(&mut self, example: &str) -> String {
        if example.contains("build7:4747") || example.contains("@prod") {
            let address = self.node(example);
            let config = self.dir.path("config/netchan");
            fs::create_dir_all(&config).unwrap();
            fs::write(config.join("config.toml"), format!("[places.prod]\naddress = \"{address}\"\n"))
                .unwrap();
        }
        let mut line = match &self.node {
            Some((_, address)) => example.replace("build7:4747", address),
            None => example.to_owned(),
        };
        let local = ["127.0.0.1:", "0.0.0.0:", "localhost:", "[::1]:", "[::]:"];
        let build7 = self.node.as_ref().map(|(_, address)| address.clone()).unwrap_or_default();
        for host in local {
            let ports: Vec<u16> = example
                .match_indices(host)
                .filter_map(|(at, _)| {
                    let digits: String =
                        example[at + host.len()..].chars().take_while(char::is_ascii_digit).collect();
                    digits.parse().ok().filter(|port| *port != 0)
                })
                .collect();
            for port in ports {
                let free = *self.ports.entry(port).or_insert_with(free_port);
                let (said, meant) = (format!("{host}{port}"), format!("127.0.0.1:{free}"));
                if said != build7 && !example.contains(&format!("nats://{said}")) {
                    line = line.replace(&said, &meant);
                }
            }
        }
        line
    }
}

/// Waits for the expected output, and then interrupts the whole pipeline, as Ctrl-C does.
fn interrupted(mut running: Process, says: &str) -> Result<Output, String> {
    let said = wait_until(&format!("an example to print {says:?}"), || {
        let heard = running.stderr() + &String::from_utf8_lossy(&running.stdout());
        (heard.contains(says) || !running.is_running()).then_some(heard)
    });
    if !said.contains(says) {
        return Err(format!("ended without printing {says:?}: {said}"));
    }
    let group = format!("-{}", running.child.id());
    Command::new("kill").args(["-INT", "--", &group]).status().unwrap();
    Ok(running.wait())
}

fn copy(from: &Path, to: &Path) {
    let done = Command::new("cp").arg("-a").arg(from.join(".")).arg(to).status().unwrap();
    assert!(done.success(), "cp {} {}", from.display(), to.display());
}

/// A directory with files and channels, which is created once and copied for each example.
fn template(channels: Channels) -> &'static TestDir {
    static OPEN: OnceLock<TestDir> = OnceLock::new();
    static SEALED: OnceLock<TestDir> = OnceLock::new();
    match channels {
        Channels::Open => OPEN.get_or_init(|| made("")),
        Channels::Sealed => SEALED.get_or_init(|| made("--seal")),
    }
}

fn made(seal: &str) -> TestDir {
    let dir = TestDir::new();
    let app: String = (1..=200).map(|line| format!("line {line} of the log\n")).collect();
    let orders: String =
        (1..=300).map(|order| format!("{order},user{},{}.50\n", order % 7, order * 3)).collect();
    fs::write(dir.path("app.log"), app).unwrap();
    fs::write(dir.path("orders.csv"), orders).unwrap();
    fs::write(dir.path("token"), format!("{TOKEN}\n")).unwrap();
    fs::write(dir.path("jwt.key"), "the key with which an application signs\n").unwrap();
    fs::write(dir.path("readers.token"), "the token of those who read\n").unwrap();
    fs::write(dir.path("senders.token"), "the token of those who send\n").unwrap();
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = rcgen::CertificateParams::default().self_signed(&key).unwrap().pem();
    for (name, text) in
        [("ca.pem", &certificate), ("build7.pem", &certificate), ("build7.key", &key.serialize_pem())]
    {
        fs::write(dir.path(name), text).unwrap();
    }
    for name in ["home", "tmp"] {
        fs::create_dir(dir.path(name)).unwrap();
    }
    for name in ["app app.log", "orders orders.csv", "files app.log", "logs/web app.log"] {
        dir.run(&format!("send {name} {seal} --listen none")).success();
    }
    // Examples start a process for each job.
    dir.run_with_stdin(&format!("send jobs {seal} --listen none"), "a job\n".repeat(12).as_bytes()).success();
    dir.run(&format!("send shops orders.csv --key-delimiter , --partitions 4 {seal} --listen none"))
        .success();
    let sale = br#"{"id":1,"user":{"id":7},"shop":"Berlin"}"#;
    dir.run_with_stdin(&format!("send sales {seal} --listen none"), sale).success();
    dir.run_with_stdin("send accounts --keys indexed --key ann --listen none", b"10\n").success();
    fs::write(dir.path("ann.json"), dir.run("get accounts ann --json").success().stdout).unwrap();
    dir.run("cursor set app worker --from 10").success();
    let json = dir.run("recv orders --from earliest --no-follow --json").success();
    fs::write(dir.path("orders.jsonl"), json.stdout).unwrap();
    copy(&dir.path("data"), &dir.path("build7"));
    dir
}
