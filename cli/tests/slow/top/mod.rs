//! `netchan top` in a real terminal: its screens, and that it restores the terminal.

mod tmux;

use std::time::Duration;

use self::tmux::Terminal;
use crate::program::{TestDir, is_missing};
use serde_json::Value;
use unicode_width::UnicodeWidthStr;

const SMALL: (usize, usize) = (80, 24);
const LARGE: (usize, usize) = (200, 60);

/// Creates channels; each has as many records as its index in the list.
fn make(dir: &TestDir, names: &[String]) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let node = netchan::Node::builder().data_dir(dir.path("data")).start().await.unwrap();
        for (records, name) in names.iter().enumerate() {
            let log = node.sender(name).durability(netchan::Durability::Os).open().await.unwrap();
            for record in 0..records {
                log.send(format!("record {record}")).await.unwrap();
            }
        }
        node.shutdown(Duration::from_secs(1)).await.unwrap();
    });
}

fn numbered(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("log-{number:03}")).collect()
}

/// Runs `netchan top` with these arguments in a terminal.
fn top(dir: &TestDir, size: (usize, usize), words: &str) -> Terminal {
    top_with(dir, size, words, &[])
}

fn top_with(dir: &TestDir, size: (usize, usize), words: &str, variables: &[(&str, &str)]) -> Terminal {
    let command = format!("{} top --interval 200ms {words}", env!("CARGO_BIN_EXE_netchan"));
    run(dir, size, &command, variables)
}

fn run(dir: &TestDir, size: (usize, usize), command: &str, variables: &[(&str, &str)]) -> Terminal {
    let data = dir.path("data");
    let variables = [&[("NETCHAN_DATA_DIR", data.to_str().unwrap())], variables].concat();
    Terminal::run(&dir.path(""), size, &variables, command)
}

/// The head and the rows of the table of channels.
fn table(screen: &[String]) -> (Vec<&str>, Vec<Vec<&str>>) {
    let head = screen.iter().position(|line| line.starts_with("CHANNEL")).unwrap();
    let rows = screen[head + 1..].iter().take_while(|line| line.starts_with(|c: char| c != ' ' && c != '─'));
    (screen[head].split_whitespace().collect(), rows.map(|line| line.split_whitespace().collect()).collect())
}

/// Whether all channels on the screen have rates.
fn have_rates(screen: &[String]) -> bool {
    screen.iter().any(|line| line.starts_with("CHANNEL")) && table(screen).1.iter().all(|row| row[1] != "-")
}

fn names(screen: &[String]) -> Vec<&str> {
    table(screen).1.iter().map(|row| row[0]).collect()
}

#[test]
fn any_number_of_channels_fits_a_small_and_a_large_screen() {
    if is_missing("tmux") {
        return;
    }
    for count in [0, 1, 200] {
        let dir = TestDir::new();
        make(&dir, &numbered(count));
        let (_node, address) = dir.serve("");
        for (columns, lines) in [SMALL, LARGE] {
            let terminal = top(&dir, (columns, lines), &address);
            let texts = ["up ", &format!("1 Channels {count} "), "every 0.2 s", "? help", "0 B/s"];
            let screen = terminal.until("rates of all channels", |screen| {
                let shows = texts.iter().all(|text| screen.iter().any(|line| line.contains(text)));
                (shows && (count == 0 || have_rates(screen))).then(|| screen.to_vec())
            });
            terminal.fits(&screen);
            assert_eq!(screen.len(), lines, "from the first line to the last");
            assert!(screen[0].starts_with(&format!(" netchan top  {address}  ")), "{}", screen[0]);
            assert!(
                screen[1].starts_with(" in ") && screen[1].contains("rec/s") && screen[1].contains("syncs")
            );
            assert!(screen[2].starts_with(" out ") && screen[2].contains(" free"), "{}", screen[2]);
            assert!(screen[3].contains("connections") || screen[3].contains("1 connection"), "{}", screen[3]);
            assert!(screen[lines - 1].starts_with(" q quit"), "{}", screen[lines - 1]);
            if count == 0 {
                terminal.shows(&["no channels yet", "create one with netchan send NAME"]);
                continue;
            }
            // All rates are 0, so the channels are sorted by name.
            let all = numbered(count);
            let (head, rows) = table(&screen);
            let room = if columns == 80 { lines - 7 } else { 32 };
            assert_eq!(rows.len(), count.min(room), "{screen:#?}");
            assert_eq!(names(&screen), all[..rows.len()]);
            let at = |name: &str| head.iter().position(|head| head.starts_with(name)).unwrap();
            for (records, row) in rows.iter().enumerate() {
                assert_eq!(
                    (row[at("REC/S")], row[at("NEXT") + 1]),
                    ("0", records.to_string().as_str()),
                    "{row:?}"
                );
            }
            assert_eq!(head.contains(&"UNSYNCED"), columns == 200);
            let below = screen.iter().any(|line| line.starts_with("── log-000 ──"));
            assert_eq!(below, columns == 200, "a large screen shows the selected channel");
            if count == 200 {
                let range = format!("1-{room} of 200");
                assert!(screen[lines - 1].ends_with(&range), "{}", screen[lines - 1]);
                terminal.press(&["End"]);
                let screen = terminal.shows(&["log-199", "-200 of 200"]);
                terminal.fits(&screen);
                assert_eq!(names(&screen), all[200 - room..]);
            }
        }
    }
}

#[test]
fn the_busiest_channel_and_the_slowest_reader_come_first() {
    if is_missing("tmux") {
        return;
    }
    let dir = TestDir::new();
    make(&dir, &numbered(3));
    let (_node, address) = dir.serve("");
    let stopped = dir.spawn(&format!("recv {address}/log-001 --from earliest"));
    stopped.wait_for_stdout(1);
    stopped.signal("STOP");
    let other = dir.spawn(&format!("recv {address}/log-001 --from earliest"));
    // After a few seconds this is more than the stopped reader's credit. It is enough for a minute.
    std::fs::write(dir.path("lines"), format!("{}\n", "x".repeat(999)).repeat(120_000)).unwrap();
    let _sender = dir.spawn(&format!("send {address}/log-001 lines --rate 2000"));
    other.wait_for_stdout(100_000);
    let terminal = top(&dir, LARGE, &address);
    let rate = |row: &[&str]| row[1].trim_end_matches(['k', 'M']).parse::<f64>().unwrap();
    let screen = terminal.until("a reader that falls behind", |screen| {
        let (_, rows) = screen.iter().any(|line| line.starts_with("CHANNEL")).then(|| table(screen))?;
        let first = rows.first().filter(|row| row[0] == "log-001" && row[1] != "-" && rate(row) > 0.0)?;
        // The lag in records is followed by the lag in seconds.
        let at = first.iter().position(|cell| *cell == "s" || *cell == "ms")?;
        (first[at - 1] != "0" && first[at - 2] != "0").then(|| screen.to_vec())
    });
    terminal.fits(&screen);
    assert_eq!(names(&screen)[1..], ["log-000", "log-002"], "then the names");
    let (_, rows) = table(&screen);
    assert!(rows[0].iter().any(|cell| cell.ends_with("iB")), "bytes have units: {:?}", rows[0]);
    assert!(rows[0].last().unwrap().contains(['▇', '█']), "a chart: {:?}", rows[0]);
    let text = screen.join("\n");
    assert!(text.contains("── log-001 ──") && text.contains("2 readers, 1 publisher"), "{text}");
    assert!(text.contains("records/s, top "), "{text}");

    terminal.press(&["2"]);
    let screen = terminal.until("peers, the slowest first", |screen| {
        let (head, rows) = screen.iter().any(|line| line.contains(" FROM ")).then(|| table(screen))?;
        let lag = head.iter().position(|cell| cell.starts_with("LAG"))?;
        (rows.len() == 3 && rows[0][1] == "reader" && rows[0][lag] != "0").then(|| screen.to_vec())
    });
    terminal.fits(&screen);
    let (_, rows) = table(&screen);
    assert!(rows.iter().all(|row| row[0] == "log-001" && row[2].starts_with("127.0.0.1:")), "{rows:?}");
    assert_eq!(rows.iter().filter(|row| row[1] == "publisher").count(), 1);
    terminal.press(&["3"]);
    let screen = terminal.shows(&["connections open", "records appended", "bytes out"]);
    terminal.fits(&screen);
}

#[test]
fn keys_sort_filter_open_and_help() {
    if is_missing("tmux") {
        return;
    }
    let dir = TestDir::new();
    make(&dir, &numbered(200));
    let (_node, address) = dir.serve("");
    let terminal = top(&dir, SMALL, &address);
    terminal.shows(&["REC/S▾", "log-000"]);
    terminal.press(&["s", "s"]);
    let screen = terminal.shows(&["NEXT▾", "log-199"]);
    assert_eq!(names(&screen)[..3], ["log-199", "log-198", "log-197"], "the longest first");
    terminal.press(&["r"]);
    let screen = terminal.shows(&["NEXT▴", "log-000"]);
    assert_eq!(names(&screen)[..3], ["log-000", "log-001", "log-002"]);
    terminal.press(&["/"]);
    terminal.write("G-19");
    let screen = terminal.shows(&["/G-19_", "log-199"]);
    assert_eq!(names(&screen), numbered(200)[190..], "only names that contain the text");
    terminal.press(&["Enter"]);
    terminal.shows(&["/G-19  (Esc clears)"]);
    terminal.press(&["Down", "Down", "Enter"]);
    let screen = terminal.shows(&["── log-192 ──", "0-191", "no readers or publishers"]);
    terminal.fits(&screen);
    terminal.press(&["Escape"]);
    terminal.shows(&["log-199", "/G-19"]);
    terminal.press(&["Escape"]);
    terminal.shows(&["log-189", " of 200"]);
    terminal.press(&["Home"]);
    terminal.press(&["?"]);
    let screen = terminal.shows(&["┌ keys ", "open a channel", "└──"]);
    terminal.fits(&screen);
    terminal.press(&["?", "p"]);
    terminal.shows(&["PAUSED", "log-000"]);
}

#[test]
fn top_reconnects_to_a_node_that_was_restarted() {
    if is_missing("tmux") {
        return;
    }
    let dir = TestDir::new();
    make(&dir, &numbered(3));
    let (node, address) = dir.serve("");
    let terminal = top(&dir, SMALL, &address);
    terminal.shows(&["1 Channels 3", "log-002"]);
    node.kill();
    let screen = terminal.shows(&["retrying for", "log-002"]);
    terminal.fits(&screen);
    assert!(screen[3].contains(&address), "the address of the node: {}", screen[3]);
    let (_node, _) = dir.serve(&format!("--listen {address}"));
    let screen = terminal.shows(&["the node was restarted, ", "log-002"]);
    assert!(!screen.join("\n").contains("retrying"));
    // New records are shown again.
    let (_sender, mut stdin) = dir.spawn_piped(&format!("send {address}/new"));
    std::io::Write::write_all(&mut stdin, b"one\ntwo\n").unwrap();
    let screen = terminal.until("the new channel", |screen| {
        let (_, rows) = screen.iter().any(|line| line.starts_with("CHANNEL")).then(|| table(screen))?;
        rows.iter().any(|row| row[0] == "new" && row.contains(&"2")).then(|| screen.to_vec())
    });
    terminal.fits(&screen);
}

#[test]
fn top_waits_for_this_machines_node_and_does_not_block_it() {
    if is_missing("tmux") {
        return;
    }
    let dir = TestDir::new();
    let terminal = top(&dir, SMALL, "");
    terminal.shows(&["no node runs in", "retrying"]);
    assert!(!dir.path("data").exists());
    for round in 1..=2 {
        // The node could not start if `top` used the directory.
        let (node, _) = dir.serve("");
        dir.run_with_stdin(&format!("send log-{round}"), b"one\n").success();
        terminal.shows(&[&format!("1 Channels {round}"), &format!("log-{round}")]);
        node.signal("TERM");
        node.wait().success();
        terminal.shows(&["no node runs in"]);
    }
}

#[test]
fn wide_and_hostile_names_keep_the_columns_aligned() {
    if is_missing("tmux") {
        return;
    }
    let dir = TestDir::new();
    let long = "長".repeat(80);
    let names =
        ["注文/東京", "a\u{202e}b", "e\u{301}e\u{301}", "👩\u{200d}🚀", "🇩🇪", "x", &long].map(str::to_owned);
    make(&dir, &names);
    let (_node, address) = dir.serve("");
    for size in [SMALL, LARGE] {
        let terminal = top(&dir, size, &address);
        let screen = terminal.until("seven channels with their rates", |screen| {
            let all = screen.iter().any(|line| line.contains("1 Channels 7"));
            (all && have_rates(screen)).then(|| screen.to_vec())
        });
        for text in ["注文/東京", "a\\u{202e}b"] {
            assert!(screen.iter().any(|line| line.contains(text)), "{text}: {screen:#?}");
        }
        terminal.fits(&screen);
        let head = screen.iter().position(|line| line.starts_with("CHANNEL")).unwrap();
        let end = screen[head].split("REC/S▾").next().unwrap().width() + "REC/S▾".width();
        for line in &screen[head + 1..head + 8] {
            let mut taken = 0;
            let upto: String = line
                .chars()
                .take_while(|c| {
                    taken += c.to_string().width();
                    taken <= end
                })
                .collect();
            assert!(upto.width() == end && upto.ends_with(" 0"), "not under its head: {line}");
        }
    }
}

#[test]
fn the_screen_adapts_to_a_new_size() {
    if is_missing("tmux") {
        return;
    }
    let dir = TestDir::new();
    make(&dir, &numbered(40));
    let (_node, address) = dir.serve("");
    let mut terminal = top(&dir, SMALL, &address);
    terminal.shows(&["log-000", "1-17 of 40"]);
    for (size, texts) in [
        (LARGE, ["UNSYNCED", "── log-000 ──"]),
        ((45, 10), ["CHANNEL", "log-000"]),
        ((20, 5), ["too small (40x8)", ""]),
        ((300, 12), ["PUBS", "1-8 of 40"]),
        (SMALL, ["BEHIND", "1-17 of 40"]),
    ] {
        terminal.resize(size.0, size.1);
        let screen = terminal.shows(&texts);
        terminal.fits(&screen);
    }
}

#[test]
fn the_terminal_is_restored_after_a_key_and_after_signals() {
    if is_missing("tmux") {
        return;
    }
    let dir = TestDir::new();
    let (_node, address) = dir.serve("");
    let program = env!("CARGO_BIN_EXE_netchan");
    for (way, code) in [("key", 0), ("ctrl-c", 130), ("TERM", 143), ("HUP", 143)] {
        let inner = format!("echo $$ > pid; exec {program} top {address}");
        let command = format!("echo as it was; sh -c '{inner}'; echo \"code $?\"; stty; echo asked; cat");
        let terminal = run(&dir, SMALL, &command, &[]);
        terminal.shows(&["netchan top", "no channels yet"]);
        assert_eq!((terminal.fact("alternate_on"), terminal.fact("cursor_flag")), ("1".into(), "0".into()));
        match way {
            "key" => terminal.press(&["q"]),
            "ctrl-c" => terminal.press(&["C-c"]),
            signal => {
                let pid = std::fs::read_to_string(dir.path("pid")).unwrap();
                let kill = std::process::Command::new("kill").args(["-s", signal, pid.trim()]).status();
                assert!(kill.unwrap().success());
            }
        }
        let screen = terminal.shows(&["as it was", &format!("code {code}"), "asked"]);
        let text = screen.join("\n");
        assert!(
            !text.contains("-icanon") && !text.contains("-echo ") && !text.contains("netchan top"),
            "{way}: {text}"
        );
        assert_eq!(
            (terminal.fact("alternate_on"), terminal.fact("cursor_flag")),
            ("0".into(), "1".into()),
            "{way}"
        );
    }
}

#[test]
fn ctrl_z_suspends_and_fg_continues() {
    if is_missing("tmux") {
        return;
    }
    let dir = TestDir::new();
    let (_node, address) = dir.serve("");
    let terminal = run(&dir, SMALL, "PS1='ready> ' bash --norc --noprofile -i", &[]);
    terminal.shows(&["ready>"]);
    terminal.write(&format!("{} top {address}", env!("CARGO_BIN_EXE_netchan")));
    terminal.press(&["Enter"]);
    terminal.shows(&["no channels yet"]);
    terminal.press(&["C-z"]);
    terminal.shows(&["Stopped", "ready>"]);
    assert_eq!(terminal.fact("alternate_on"), "0");
    terminal.write("fg");
    terminal.press(&["Enter"]);
    terminal.shows(&["no channels yet", "? help"]);
    assert_eq!(terminal.fact("alternate_on"), "1");
    terminal.press(&["q"]);
    terminal.shows(&["Stopped", "ready>"]);
}

#[test]
fn no_color_and_the_option_switch_colours_off() {
    if is_missing("tmux") {
        return;
    }
    let dir = TestDir::new();
    make(&dir, &numbered(2));
    let (_node, address) = dir.serve("");
    // Escape codes of colours are 30 to 38 and 90 to 97.
    let has_colours = |terminal: &Terminal| {
        terminal.shows(&["log-001", "? help"]);
        let screen = terminal.coloured_screen();
        let mut codes = screen
            .split("\x1b[")
            .skip(1)
            .filter_map(|rest| rest.split_once('m'))
            .flat_map(|(codes, _)| codes.split(';'));
        codes.any(|code| {
            code.parse::<u32>().is_ok_and(|code| (30..39).contains(&code) || (90..98).contains(&code))
        })
    };
    assert!(has_colours(&top(&dir, SMALL, &address)));
    assert!(!has_colours(&top_with(&dir, SMALL, &address, &[("NO_COLOR", "1")])));
    assert!(!has_colours(&top(&dir, SMALL, &format!("{address} --color never"))));
}

#[test]
fn without_a_terminal_the_error_suggests_once() {
    let dir = TestDir::new();
    let (_node, address) = dir.serve("");
    let done = dir.run(&format!("top {address}")).code(1);
    assert!(done.stderr.contains("not a terminal") && done.stderr.contains("--once"), "{}", done.stderr);
    assert!(done.stdout.is_empty());
    if is_missing("tmux") {
        return;
    }
    let command = format!("env TERM=dumb {} top {address}; cat", env!("CARGO_BIN_EXE_netchan"));
    let terminal = run(&dir, SMALL, &command, &[]);
    terminal.shows(&["--once"]);
    drop(terminal);
    dir.run("top --json").code(2);
}

#[test]
fn once_prints_a_sample_as_text_or_json() {
    let dir = TestDir::new();
    make(&dir, &numbered(3));
    let done = dir.run("top --once --interval 100ms").code(1);
    assert!(
        done.stderr.contains("no node runs in") && done.stderr.contains("netchan serve"),
        "{}",
        done.stderr
    );
    let (_node, address) = dir.serve("");
    let reader = dir.spawn(&format!("recv {address}/log-002 --from earliest"));
    reader.wait_for_stdout(10);
    let lines = dir.run(&format!("top {address} --once --interval 100ms")).success().lines();
    assert!(lines[0].starts_with(&format!("{address}  node ")), "{}", lines[0]);
    let channels = lines.iter().position(|line| line.starts_with("CHANNEL")).unwrap();
    let row: Vec<_> = lines[channels + 3].split_whitespace().collect();
    assert_eq!((row[0], row[4], row.last().copied()), ("log-002", "2", Some("open")), "{lines:#?}");
    assert!(lines.iter().any(|line| line.starts_with("log-002  reader  127.0.0.1:")), "{lines:#?}");

    let out = dir.run("top log-002 --once --json --interval 100ms").success().stdout;
    let seen: Value = serde_json::from_slice(&out).unwrap();
    let channels = seen["channels"].as_array().unwrap();
    assert_eq!(channels.len(), 1, "only names with this prefix");
    assert_eq!((channels[0]["name"].as_str(), channels[0]["next"].as_u64()), (Some("log-002"), Some(2)));
    assert_eq!((channels[0]["readers"].as_u64(), channels[0]["lag"].as_u64()), (Some(1), Some(0)));
    assert_eq!(seen["peers"][0]["does"], "reads");
    assert!(seen["counters"]["connections_open"].as_u64().unwrap() >= 1);
    let wrong = dir.run("top 127.0.0.1:1 --once").code(1);
    assert!(wrong.stderr.contains("127.0.0.1:1"), "{}", wrong.stderr);
}

#[test]
fn once_says_why_there_are_no_channels() {
    let dir = TestDir::new();
    let missing = dir.run("top --once").code(1);
    assert!(missing.stderr.starts_with("netchan: no node runs in "), "{}", missing.stderr);
    assert!(missing.stderr.contains("which is no data directory yet"), "{}", missing.stderr);
    assert!(!dir.path("data").exists());
    let (_node, address) = dir.serve("");
    let last_line = |words: &str| dir.run(words).success().lines().pop();
    let none = last_line(&format!("top {address} --once --interval 100ms"));
    assert_eq!(none.as_deref(), Some("the node has no channels yet"));
    let other = last_line("top orders --once --interval 100ms");
    assert_eq!(other.as_deref(), Some("no channel has a name that begins with orders"));
}

#[test]
fn a_wrong_token_ends_top_at_once() {
    let dir = TestDir::new();
    std::fs::write(dir.path("token"), "secret\n").unwrap();
    let (_node, address) = dir.serve("--token-file token");
    let done = dir.run(&format!("top {address} --once --token wrong")).code(1);
    assert!(done.stderr.contains("token"), "{}", done.stderr);
    let terminal = run(&dir, SMALL, &format!("{} top {address}; cat", env!("CARGO_BIN_EXE_netchan")), &[]);
    let screen = terminal.shows(&["token"]);
    assert_eq!(terminal.fact("alternate_on"), "0", "{screen:#?}");
}
