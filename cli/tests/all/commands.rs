//! Each command once, around a node that is killed. The slow tests have their options and errors.

use std::collections::BTreeSet;

use crate::program::TestDir;

/// A directory, and the commands that have run in it.
struct Tour {
    dir: TestDir,
    commands: BTreeSet<String>,
}

impl Tour {
    /// Runs a command with one record on its input. It must end with `code`, and print `text`.
    #[track_caller]
    fn run(&mut self, line: &str, code: i32, text: &str) {
        self.commands.extend(line.split(' ').next().map(str::to_owned));
        let output = self.dir.run_with_stdin(line, b"{\"id\":7}\n").code(code);
        let printed = String::from_utf8(output.stdout).unwrap() + &output.stderr;
        assert!(printed.contains(text), "{line}: {printed}");
    }
}

#[test]
fn each_command_works() {
    let mut tour = Tour { dir: TestDir::new(), commands: ["serve".into()].into() };
    let bucket = format!("file://{}", tour.dir.path("bucket").display());
    let mut node = tour
        .dir
        .spawn(&format!("serve --listen 127.0.0.1:0 --name shop --bucket {bucket} --bucket-mode safe"));
    node.wait_for_line("serving");
    let _worker = tour.dir.spawn("work jobs -- tr 7 8");
    for (line, text) in [
        ("create orders", ""),
        ("set orders --keep-records 4242 --keys indexed", ""),
        ("send orders --key-field id", ""),
        ("get orders 7", r#"{"id":7}"#),
        ("info orders --json", "4242"),
        ("recv orders --from earliest --no-follow --cursor reader", r#"{"id":7}"#),
        ("cursor ls orders", "reader"),
        ("seal orders", ""),
        ("work orders -- tr 7 9", ""),
        ("recv orders.results --from earliest --cursor reader", r#"{"id":9}"#),
        ("create jobs", ""),
        ("call jobs", r#"{"id":8}"#),
        ("load orders shop.db --key-field id", "1 new"),
        ("copy orders spare", ""),
        ("ls", "spare"),
        ("top --once", "spare"),
        ("members", "shop"),
        ("find spare", "/spare"),
        ("truncate spare --before 1 --yes", ""),
        ("info spare --json", r#""first":1"#),
        ("rm spare --yes", ""),
        ("token", "netchan_"),
        ("config", "data_dir"),
        ("examples send", "netchan send"),
        ("completions bash", "complete"),
        ("man", ".TH"),
    ] {
        tour.run(line, 0, text);
    }
    tour.run("info spare", 1, "no channel");

    node.kill();
    tour.run(&format!("restore {bucket} --data-dir new"), 0, "restored");
    tour.run("verify --data-dir new", 0, "orders");
    tour.run("repair --data-dir new", 0, "");
    tour.run("recv orders --from earliest --data-dir new", 0, r#"{"id":7}"#);
    tour.run("retire orders --cursor reader --data-dir new", 0, "");

    // These need servers or much time, or judge the machine. Here they only get as far as a mistake.
    tour.run(&format!("bridge orders nats://{}/a", netchan_suite::free_address()), 1, "cannot connect");
    tour.run("doctor --data-dir shop.db", 1, "is a file");
    tour.run("demo --help", 0, "killed");
    if cfg!(feature = "bench") {
        tour.run("bench stream --size 100 --seconds 0.05 --runs 1 --json", 0, "records_per_s");
    }

    let help = tour.dir.run("--help").success().lines();
    let listed = help.iter().take_while(|line| *line != "Options:");
    let listed =
        listed.filter_map(|line| line.strip_prefix("  ")?.split(' ').next()).filter(|name| !name.is_empty());
    assert_eq!(listed.map(str::to_owned).collect::<BTreeSet<_>>(), tour.commands);
}
