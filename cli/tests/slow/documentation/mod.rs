//! The examples of README and of the pages under `docs/`: the console blocks of a page run one after the other in one shell,
//! and each command prints what the page shows.

mod links;
mod recipes;
mod services;

use std::collections::HashMap;
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use netchan_suite::free_port;

use crate::bridge::{EXAMPLE_URL, Shop};
use crate::program::{TestDir, needs_missing_tool, wait_until};

/// Stands before the output of each step.
const MARK: &str = "@@ step";
/// Addresses in the examples. Each is replaced by a free one.
const ADDRESSES: [&str; 2] = ["127.0.0.1:4747", "127.0.0.1:9747"];

pub(crate) fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn read_page(page: &str) -> String {
    fs::read_to_string(repository().join(page)).unwrap()
}

/// A command and its output.
#[derive(Debug)]
struct Step {
    command: String,
    output: Vec<String>,
}

/// The steps in the console blocks of a page.
fn steps(page: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    let mut is_inside = false;
    for line in page.lines() {
        match line {
            "```console" => is_inside = true,
            "```" => is_inside = false,
            _ if !is_inside => {}
            _ => match (line.strip_prefix("$ "), steps.last_mut()) {
                (Some(command), _) => steps.push(Step { command: command.to_owned(), output: Vec::new() }),
                (None, Some(step)) => step.output.push(line.to_owned()),
                (None, None) => panic!("{line:?} stands before any command"),
            },
        }
    }
    steps
}

#[test]
fn the_examples_of_the_readme_print_what_it_shows() {
    run_examples("README.md", 4);
}

#[test]
fn the_examples_of_the_tutorial_print_what_it_shows() {
    run_examples("docs/tutorial.md", 40);
}

#[test]
fn the_backup_of_the_page_on_buckets_is_restored() {
    run_examples("docs/bucket.md", 7);
}

#[test]
fn the_examples_of_the_command_reference_print_what_it_shows() {
    run_examples("docs/commands.md", 10);
    run_examples("docs/sending.md", 10);
    run_examples("docs/receiving.md", 10);
    run_examples("docs/load.md", 2);
    run_examples("docs/keys.md", 6);
    run_examples("docs/many-channels.md", 4);
}

#[test]
fn the_examples_of_the_filter_page_print_what_it_shows() {
    run_examples("docs/filters.md", 4);
}

#[test]
fn the_examples_of_the_pages_for_operators_print_what_they_show() {
    run_examples("docs/operating.md", 5);
    run_examples("docs/storage.md", 3);
    run_examples("docs/backup.md", 20);
    run_examples("docs/monitoring.md", 3);
}

#[test]
fn the_examples_of_the_page_about_workers_print_what_it_shows() {
    run_examples("docs/workers.md", 12);
}

#[test]
fn the_examples_of_the_page_about_nats_print_what_it_shows() {
    let Some(shop) = Shop::open() else { return };
    run_text("docs/nats.md", &read_page("docs/nats.md").replace(EXAMPLE_URL, &shop.server.url()), 4);
}

/// systemd stops a service with SIGTERM, and takes only 0 and `SuccessExitStatus` for a success.
#[test]
fn the_commands_of_the_systemd_units_stop_with_success() {
    let page = read_page("docs/services.md") + &read_page("docs/exporting.md");
    let dir = TestDir::new();
    dir.run("token --file token").success();
    dir.run_with_stdin("send orders", b"a\n").success();
    let address = format!("127.0.0.1:{}", free_port());
    let start = |unit: &str| {
        let setting = |name: &str| unit.lines().find_map(|line| line.strip_prefix(name));
        let mut words = setting("ExecStart=/usr/local/bin/netchan ").unwrap().to_owned();
        for (there, here) in [
            ("/var/lib/netchan", "data"),
            ("/etc/netchan/", ""),
            ("0.0.0.0:4747", &address),
            ("build7:4747", &address),
        ] {
            words = words.replace(there, here);
        }
        (dir.spawn(&words), setting("SuccessExitStatus=").map_or(0, |code| code.parse().unwrap()))
    };
    let services: Vec<_> = page.split("[Service]").skip(1).take(2).map(start).collect();
    wait_until("the record", || fs::read(dir.path("orders.log")).ok().filter(|text| text == b"a\n"));
    for (service, success) in services.into_iter().rev() {
        service.signal("TERM");
        service.wait().code(success);
    }
    assert!(dir.run("help recv").success().lines().iter().any(|line| line.contains("SuccessExitStatus=143")));
}

/// Runs the examples of a page, which has at least `least`, in an empty directory.
fn run_examples(page: &str, least: usize) {
    run_text(page, &read_page(page), least);
}

fn run_text(page: &str, text: &str, least: usize) {
    let steps = steps(text);
    assert!(steps.len() >= least, "{page} has only {} examples", steps.len());
    if steps.iter().any(|step| needs_missing_tool(&step.command)) {
        return;
    }

    let dir = TestDir::new();
    let listeners = ADDRESSES.map(|address| (address, TcpListener::bind("127.0.0.1:0").unwrap()));
    let free: HashMap<&str, String> = listeners
        .iter()
        .map(|(address, listener)| (*address, listener.local_addr().unwrap().to_string()))
        .collect();
    drop(listeners);
    let mut script = String::from("trap 'kill $(jobs -p) 2>/dev/null' EXIT\n");
    for step in &steps {
        let command =
            free.iter().fold(step.command.clone(), |command, (address, free)| command.replace(address, free));
        script += &format!("echo '{MARK}'\n{command}\ncode=$?; [ $code = 0 ] || echo \"ended with $code\"\n");
    }
    let done = dir.spawn_command(dir.shell(&script)).wait().success();

    let out = String::from_utf8(done.stdout.clone()).unwrap();
    let outputs: Vec<Vec<&str>> =
        out.split(&format!("{MARK}\n")).skip(1).map(|output| output.lines().collect()).collect();
    assert_eq!(outputs.len(), steps.len(), "{out}");
    for (step, output) in steps.iter().zip(outputs) {
        assert_eq!(output, step.output, "{page}: $ {}\nstderr: {}", step.command, done.stderr);
    }
}

/// The matches of `pattern` in a file, between a heading and the next `end`.
fn names_in(file: &str, (heading, end): (&str, &str), pattern: &str) -> std::collections::BTreeSet<String> {
    let (text, pattern) = (read_page(file), regex::Regex::new(pattern).unwrap());
    let part = text.split_once(heading).unwrap().1.split_once(end).unwrap().0;
    pattern.captures_iter(part).map(|found| found[1].to_owned()).collect()
}

#[test]
fn the_manual_lists_exactly_the_kinds_of_errors_and_the_exit_codes() {
    let kinds = names_in("node/src/error.rs", ("pub enum ErrorKind", "\n}"), r"\n    ([A-Z]\w+)");
    assert_eq!(names_in("docs/library.md", ("| kind | cause |", "\n\n"), r"`(\w+)`"), kinds);
    let codes = names_in("cli/src/exit.rs", ("enum Exit", "\n}"), r" = (\d+),");
    assert_eq!(names_in("docs/commands.md", ("| code |", "\n\n"), r"\n\| (\d+) "), codes);
    assert!(kinds.contains("Gap") && codes.contains("143"));
}
