//! The commands of the recipes, each in its turn as its page has it, with all machines on loopback.

use std::collections::VecDeque;
use std::fs;
use std::os::unix::fs::PermissionsExt;

use jiff::{Timestamp, ZonedDateTime};
use netchan_suite::free_port;

use super::read_page;
use crate::program::{Process, TestDir, is_missing, wait_until};

struct Recipe {
    services: Vec<Process>,
    dir: TestDir,
    /// The commands that have not run yet, each with the `export` lines above it.
    commands: VecDeque<(String, String)>,
}

impl Recipe {
    fn new(page: &str) -> Recipe {
        let address = format!("127.0.0.1:{}", free_port());
        let mut text = read_page(page).replace("\\\n", "").replace("/var/log/", "log/");
        text = text.replace("serve --join", "serve --listen 0.0.0.0:4747 --join");
        for host in ["0.0.0.0:4747", "build7:4747", "pi4:4747", "hub:4747"] {
            text = text.replace(host, &address);
        }
        let blocks = text.split("```sh\n").skip(1);
        let mut exports = String::from("export NETCHAN_LISTEN=none\n");
        let mut commands = VecDeque::new();
        for line in blocks.flat_map(|block| block.lines().take_while(|line| *line != "```")) {
            if line.starts_with("export ") {
                exports += &format!("{line}\n");
            } else if !line.is_empty() && !line.starts_with("cargo ") {
                commands.push_back((exports.clone(), line.to_owned()));
            }
        }
        Recipe { services: Vec::new(), dir: TestDir::new(), commands }
    }

    /// Writes a file, which may be a script.
    fn write(&self, name: &str, text: &str) {
        let path = self.dir.path(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    }

    /// The script of the next command, which must contain `words`.
    fn script(&mut self, words: &str) -> String {
        let (exports, command) = self.commands.pop_front().unwrap();
        assert!(command.contains(words), "expected {words:?} in: {command}");
        // With `exec`, killing the process leaves no child behind.
        format!("{exports}exec {command}")
    }

    fn spawn(&self, script: &str) -> Process {
        self.dir.spawn_command(self.dir.shell(script))
    }

    /// Runs the next command to its end, and returns its lines.
    fn run(&mut self, words: &str) -> Vec<String> {
        let script = self.script(words);
        self.spawn(&script).wait().success().lines()
    }

    /// Starts the next command, which runs until the end of the test.
    fn start(&mut self, words: &str) -> &mut Process {
        let script = self.script(words);
        self.services.push(self.spawn(&script));
        self.services.last_mut().unwrap()
    }

    /// Repeats the next command until it prints `count` lines, and returns them.
    fn poll(&mut self, words: &str, count: usize) -> Vec<String> {
        let script = self.script(words);
        wait_until(&script, || Some(self.spawn(&script).wait().lines()).filter(|lines| lines.len() >= count))
    }

    /// Waits until a file has whole lines, and returns them.
    fn wait_for_file(&self, name: &str) -> Vec<String> {
        let read = || fs::read_to_string(self.dir.path(name)).ok().filter(|text| text.ends_with('\n'));
        wait_until(name, read).lines().map(str::to_owned).collect()
    }

    fn finish(mut self) {
        assert!(self.commands.is_empty(), "not run: {:?}", self.commands);
        for service in &mut self.services {
            assert!(service.is_running(), "{}", service.stderr());
        }
    }
}

#[track_caller]
fn assert_endings(lines: &[String], endings: &[&str]) {
    let is_match = lines.iter().zip(endings).all(|(line, ending)| line.ends_with(ending));
    assert!(is_match && lines.len() == endings.len(), "{lines:?} should end in {endings:?}");
}

#[test]
fn shipped_logs_are_searched_by_time_and_text() {
    let mut recipe = Recipe::new("docs/logs.md");
    let now = ZonedDateTime::now().strftime("%Y-%m-%d %H:%M:%S %z").to_string();
    let request = |status| format!("::1 - - [05/Jan/2026:10:00:00 +0000] \"GET / HTTP/1.1\" {status} 7\n");
    let (rotated, current) = (format!("{now} error one\n"), format!("{now} ERROR two\n  at line 7\n"));
    recipe.write("log/web/access.log", &(request(200) + &request(503)));
    recipe.write("log/app.log.1", &format!("2020-01-01 00:00:00 old error\n{now} fine\n{rotated}"));
    recipe.write("log/app.log", &current);

    recipe.run("token");
    recipe.start("serve").wait_for_line("serving");
    recipe.start("access");
    recipe.run("--resume");
    recipe.start("--follow");
    let errors = rotated + &current;
    assert_eq!(recipe.start("'error'").wait_for_stdout(errors.len()), errors.as_bytes());
    assert_endings(&recipe.poll("HTTP", 1), &["503 7"]);
    recipe.run("send try");
    assert_endings(&recipe.run("recv try"), &["ERROR two", "at line 7]"]);
    recipe.run("rm try");
    recipe.finish();
}

#[test]
fn exports_and_json_lines_become_rows_or_rejects() {
    if is_missing("sqlite3") {
        return;
    }
    let mut recipe = Recipe::new("docs/sqlite.md");
    recipe.write("exports/monday.csv", "id,item\r\n1,tea\r\n2,too,many\r\n");
    recipe.write("orders.jsonl", "{\"id\":3,\"item\":\"milk\"}\n");

    recipe.start("exports/");
    recipe.start("orders.jsonl");
    recipe.start("load");
    assert_eq!(recipe.poll("FROM orders ", 2), ["1|tea", "3|milk"]);
    assert_endings(&recipe.poll("FROM orders_rejects", 1), &["monday.csv|2,too,many"]);
    recipe.finish();
}

#[test]
fn sensors_have_a_current_value_a_history_and_alerts() {
    let mut recipe = Recipe::new("docs/sensors.md");
    recipe.write("bin/read-sensor", "#!/bin/sh\ncat reading\n");
    recipe.write("alert", "#!/bin/sh\necho \"$NETCHAN_CHANNEL: $(cat)\" >> alerts\n");
    recipe.write("reading", "{\"celsius\":21.5}\n");

    recipe.run("token");
    recipe.start("serve").wait_for_line("serving");
    recipe.run("read-sensor");
    assert_endings(&recipe.run("--current"), &["{\"celsius\":21.5}"]);
    assert_endings(&recipe.run("--since 1d"), &[",21.5"]);
    recipe.start("all.csv");
    assert_endings(&recipe.wait_for_file("all.csv"), &[",21.5"]);
    recipe.start("./alert");
    recipe.wait_for_file("alerts.at");
    assert_endings(&recipe.run("10m ago"), &[]);

    let hot = format!("{{\"celsius\":35,\"ts\":\"{}\"}}", Timestamp::now());
    recipe.write("reading", &format!("{hot}\n"));
    recipe.run("--event-time ts");
    assert_endings(&recipe.run("--until now"), &[",21.5", ",35"]);
    assert_endings(&recipe.run("--current --by event-time"), &[&hot]);
    assert_eq!(recipe.wait_for_file("alerts"), [format!("temp/attic: {hot}")]);
    recipe.finish();
}

/// A host of the fleet on this page, which has sent one line.
fn fleet(page: &str) -> Recipe {
    let mut recipe = Recipe::new(page);
    recipe.write("log/app.log", "{\"id\":1}\n");
    recipe.start("serve").wait_for_line("serving");
    recipe.start("send");
    recipe.dir.run("recv logs/app --from earliest -n 1").success();
    recipe
}

#[test]
fn a_fleet_is_collected_as_the_readme_and_its_page_say() {
    let mut readme = fleet("README.md");
    readme.start("recv");
    wait_until("the line", || fs::read(readme.dir.path("all.log")).ok().filter(|all| all == b"{\"id\":1}\n"));

    let mut page = fleet("docs/collecting.md");
    assert!(page.run("find")[0].ends_with("/logs/app"));
    assert!(page.run("recv")[0].ends_with(" {\"id\":1}"));
    page.run("copy");
    assert_eq!(page.dir.run("recv archive --from earliest --no-follow").lines(), ["{\"id\":1}"]);
    page.run("load");
}

#[test]
fn a_device_pushes_and_a_pod_retires_as_the_page_on_fleets_says() {
    let mut page = Recipe::new("docs/fleets.md");
    page.write("token", "main");
    page.write("web1.token", "device");
    page.write("log/app.log", "first\n");
    page.start("serve").wait_for_line("serving");
    page.start("send");
    page.start("copy");
    page.dir.run("recv hosts/web1/logs/app --data-dir hub --from earliest -n 1").success();
    page.services.truncate(2);
    page.run("set");
    page.start("copy");
    page.services.remove(1);
    page.dir.run("retire logs/** --cursor hub --wait 3m").success();
    page.services.truncate(1);
    fs::remove_dir_all(page.dir.path("data")).unwrap();

    let collector = page.script("recv");
    page.services.push(page.spawn(&format!("export NETCHAN_DATA_DIR=collector\n{collector}")));
    let serve = page.script("serve").replace("0.0.0.0:9747", "127.0.0.1:0 --listen 127.0.0.1:0");
    let mut node = page.spawn(&serve);
    node.wait_for_line("serving");
    let send = page.script("send");
    let sender = page.spawn(&send);
    page.dir.run("recv logs/app --from earliest -n 1").success();
    let mut log = fs::File::options().append(true).open(page.dir.path("log/app.log")).unwrap();
    std::io::Write::write_all(&mut log, b"last\n").unwrap();
    sender.signal("TERM");
    page.run("retire");
    assert_eq!(page.wait_for_file("all.log"), ["first", "last"]);
    page.finish();
}
