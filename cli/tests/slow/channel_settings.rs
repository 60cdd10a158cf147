//! `netchan create`, `set` and `truncate`, and the settings that `info` shows, on this machine and on another node.

use crate::program::{Process, TestDir, wait_until};
use serde_json::{Value, json};

fn channel_app(flags: &str) -> TestDir {
    let dir = TestDir::new();
    let lines: String = (0..1000).map(|number| format!("line {number}\n")).collect();
    dir.run_with_stdin(&format!("send app --listen none {flags}"), lines.as_bytes()).success();
    dir
}

fn info(dir: &TestDir) -> Value {
    info_of(dir, "app")
}

fn info_of(dir: &TestDir, target: &str) -> Value {
    serde_json::from_str(&dir.run(&format!("info {target} --json")).success().lines()[0]).unwrap()
}

fn end(node: Process) {
    node.signal("TERM");
    node.wait().success();
}

#[test]
fn info_shows_the_settings_of_partitions_and_of_channels_on_another_node() {
    let dir = channel_app("--keep-age 7d --ceiling 60M --when-full block");
    dir.run("create shops --partitions 3 --keep-age 7d --ceiling 60M --when-full block").success();
    let (_node, address) = dir.serve("");
    let limits = "about 7 days, never more than 60.0 MiB, senders wait when it is full";
    for channel in ["app", "shops"] {
        let here = dir.run(&format!("info {channel}")).success().lines();
        assert!(here.iter().any(|line| line.contains(limits)), "{here:?}");
        assert_eq!(dir.run(&format!("info {address}/{channel}")).success().lines(), here);
        assert_eq!(info_of(&dir, &format!("{address}/{channel}")), info_of(&dir, channel));
    }
    let each = info_of(&dir, "shops")["each"].clone();
    assert_eq!(each[2]["retention"], info(&dir)["retention"]);
    dir.run("set shops@1 --keep-age 1d").success();
    let lines = dir.run("info shops").success().lines();
    assert!(lines.iter().any(|line| line.contains("shops@1 keeps about 1 day")), "{lines:?}");
}

#[test]
fn retention_is_set_by_the_first_send_and_changed_only_by_set() {
    let dir = channel_app("--keep-age 7d --least-records 10 --when-full block --unsealable");
    let shown = info(&dir);
    let kept = json!({
        "max_age_ns": 604_800_000_000_000_u64, "max_bytes": null, "max_records": null, "min_free": null,
        "least_bytes": null, "least_records": 10, "ceiling": null, "hold_cursors": null, "queue": false, "when_full": "block",
    });
    assert_eq!((&shown["retention"], &shown["unsealable"]), (&kept, &true.into()));
    let line = "set app --keep-age none --keep-size 1G --keep-free 1K --ceiling 2G --hold-cursors 3G \
                --when-full trim-oldest";
    let output = dir.run(&format!("-v {line}")).success();
    assert!(output.stderr.contains("app keeps about 1.00 GiB"), "{}", output.stderr);
    let changed = json!({
        "max_age_ns": null, "max_bytes": 1 << 30, "max_records": null, "min_free": 1024,
        "least_bytes": null, "least_records": 10, "ceiling": 2_u64 << 30, "hold_cursors": 3_u64 << 30, "queue": false,
        "when_full": "trim-oldest",
    });
    assert_eq!(info(&dir)["retention"], changed);
    // Flags of a later send do not change them.
    dir.run_with_stdin("send app --listen none", b"one more\n").success();
    assert_eq!(info(&dir)["retention"], changed);
    let text = dir.run("info app").success().lines().join("\n");
    assert!(text.contains("at least 10 records") && text.contains("it can never be sealed"), "{text}");
    let sealed = dir.run("seal app").code(1);
    assert!(sealed.stderr.contains("never be sealed"), "{}", sealed.stderr);
}

#[test]
fn truncated_records_are_deleted_and_receivers_get_a_gap() {
    let dir = channel_app("");
    let refused = dir.run("truncate app --before 400").code(1);
    assert!(refused.stderr.contains("--yes") && refused.stderr.contains("400 records"), "{}", refused.stderr);
    let output = dir.run("-v truncate app --before 400 --yes").success();
    assert!(output.stderr.contains("app starts at offset 400: 400 records deleted"), "{}", output.stderr);
    assert_eq!((&info(&dir)["first"], &info(&dir)["next"]), (&400.into(), &1000.into()));
    let gap = dir.run("recv app --from 0 --no-follow --count 1").code(3);
    assert_eq!(gap.lines(), ["line 400"]);
    let beyond = dir.run("truncate app --before 1001 --yes").code(1);
    assert!(beyond.stderr.contains("beyond the end"), "{}", beyond.stderr);
    dir.run("truncate app --before now --yes").success();
    assert_eq!((&info(&dir)["first"], &info(&dir)["next"]), (&1000.into(), &1000.into()));
    dir.run("verify").success();
    dir.run_with_stdin("send app --listen none", b"goes on\n").success();
    assert_eq!(dir.run("recv app --from earliest --no-follow").success().lines(), ["goes on"]);
}

/// Through this machine's node, and over the network.
#[test]
fn settings_can_be_changed_locally_and_from_another_machine() {
    let (dir, elsewhere) = (channel_app(""), TestDir::new());
    let (node, address) = dir.serve("");
    let away = format!("{address}/app");
    for (by, target, count) in [(&dir, "app", 900), (&elsewhere, &*away, 800)] {
        let output = by.run(&format!("-v set {target} --keep-records {count} --hold-cursors 1G")).success();
        assert!(
            output.stderr.contains(&format!("{target} keeps about {count} records, holds")),
            "{}",
            output.stderr
        );
        let shown = info_of(by, target);
        assert_eq!(shown, info(&dir));
        let retention = &shown["retention"];
        assert_eq!(
            (&retention["max_records"], &retention["hold_cursors"]),
            (&count.into(), &(1 << 30).into())
        );
        let text = by.run(&format!("info {target}")).success().lines().join("\n");
        assert!(text.contains(&format!("about {count} records, holds up to 1.00 GiB for cursors")), "{text}");
        by.run(&format!("set {target} --hold-cursors none")).success();
        assert_eq!(self::info_of(by, target)["retention"]["hold_cursors"], Value::Null);
    }
    for (by, target, first) in [(&dir, "app", 100), (&elsewhere, &*away, 200)] {
        let line = format!("truncate {target} --before {first}");
        let refused = by.run(&line).code(1);
        assert!(
            refused.stderr.contains("--yes") && refused.stderr.contains("100 records"),
            "{}",
            refused.stderr
        );
        let output = by.run(&format!("-v {line} --yes")).success();
        let words = format!("{target} starts at offset {first}: 100 records deleted");
        assert!(output.stderr.contains(&words), "{}", output.stderr);
        assert_eq!(info(&dir)["first"], first);
        let beyond = by.run(&format!("truncate {target} --before 1001 --yes")).code(1);
        assert!(beyond.stderr.contains("beyond the end"), "{}", beyond.stderr);
    }
    let refused = elsewhere.run(&format!("truncate {away} --before now")).code(1);
    assert!(
        refused.stderr.contains("from before 20") && refused.stderr.contains("--yes"),
        "{}",
        refused.stderr
    );
    elsewhere.run(&format!("truncate {away} --before now --yes")).success();
    assert_eq!(info(&dir)["first"], 1000);
    for line in ["set --keep-age 1d", "truncate --before 1 --yes", "info"] {
        let (command, rest) = line.split_once(' ').unwrap_or((line, ""));
        for target in ["nobody", &*format!("{address}/nobody")] {
            let unknown = dir.run(&format!("{command} {target} {rest}")).code(1);
            assert!(unknown.stderr.contains("netchan ls"), "{}", unknown.stderr);
        }
    }
    end(node);
}

#[test]
fn create_succeeds_again_only_with_the_same_settings() {
    let (dir, elsewhere) = (TestDir::new(), TestDir::new());
    let (node, address) = dir.serve("");
    for (by, at) in [(&dir, String::new()), (&elsewhere, format!("{address}/"))] {
        let name = if at.is_empty() { "here" } else { "there" };
        let line = format!("create {at}{name} --durability os --keep-age 7d --hold-cursors 1G --unsealable");
        let output = by.run(&format!("-v {line}")).success();
        assert!(
            output.stderr.contains("about 7 days, holds up to 1.00 GiB for cursors"),
            "{}",
            output.stderr
        );
        let info = info_of(&dir, name);
        assert_eq!(
            (&info["durability"], &info["unsealable"], &info["next"]),
            (&"os".into(), &true.into(), &0.into())
        );
        assert_eq!(info["retention"]["hold_cursors"], 1 << 30);
        by.run(&line).success();
        let refused = by.run(&format!("create {at}{name}")).code(1);
        assert!(refused.stderr.contains("exists with other settings"), "{}", refused.stderr);
        assert_eq!(info_of(&dir, name), info);
        // With partitions, the command applies to each of them.
        by.run(&format!("create {at}{name}-parts --partitions 3 --keep-records 9")).success();
        for number in 0..3 {
            assert_eq!(info_of(&dir, &format!("{name}-parts@{number}"))["retention"]["max_records"], 9);
        }
        for (command, rest) in [("set", "--keep-records 5"), ("truncate", "--before 0 --yes")] {
            let none = by.run(&format!("{command} {at}{name}-parts@3 {rest}")).code(1);
            assert!(none.stderr.contains("3 partitions"), "{}", none.stderr);
        }
        by.run(&format!("create {at}{name}-parts --partitions 3 --keep-records 9")).success();
        for other in ["--partitions 4 --keep-records 9", "--partitions 3", ""] {
            by.run(&format!("create {at}{name}-parts {other}")).code(1);
        }
        by.run(&format!("create {at}{name}-parts@1 --partitions 3")).code(1);
        by.run(&format!("set {at}{name}-parts --keep-records 5")).success();
        for number in 0..3 {
            assert_eq!(info_of(&dir, &format!("{name}-parts@{number}"))["retention"]["max_records"], 5);
        }
        let refused = by.run(&format!("truncate {at}{name}-parts --before 0 --yes")).code(1);
        assert!(refused.stderr.contains(&format!("{name}-parts@0")), "{}", refused.stderr);
        by.run(&format!("truncate {at}{name}-parts --before now --yes")).success();
    }
    end(node);
}

#[test]
fn a_token_allows_its_rights_and_an_error_names_the_missing_one() {
    let (dir, elsewhere) = (channel_app(""), TestDir::new());
    for (file, token) in [("owner", "the owner's\n"), ("reader", "a reader's"), ("clerk", "a clerk's\n")] {
        std::fs::write(dir.path(file), token).unwrap();
        std::fs::write(elsewhere.path(file), token).unwrap();
    }
    let (node, address) =
        dir.serve("--token-file owner --grant read,status=reader --grant publish,change=clerk");
    let target = format!("{address}/app");
    let by = |file: &str, line: &str| elsewhere.run(&format!("{line} --token-file {file}"));
    by("reader", &format!("info {target}")).success();
    assert_eq!(by("reader", &format!("recv {target} --from 0 --count 1")).success().lines(), ["line 0"]);
    by("clerk", &format!("set {target} --keep-records 5000")).success();
    by("owner", &format!("set {target} --keep-records 5000 --hold-cursors 1G")).success();
    for (file, line, lacks) in [
        ("reader", format!("set {target} --keep-records 1"), "change"),
        ("reader", format!("truncate {target} --before 1 --yes"), "truncate"),
        ("reader", format!("create {address}/new"), "create"),
        ("reader", format!("rm {target} --yes"), "delete"),
        ("reader", format!("seal {target}"), "seal"),
        ("reader", format!("cursor set {target} c --from 0"), "cursors"),
        ("clerk", format!("recv {target} --from 0 --count 1"), "read"),
        ("clerk", format!("create {address}/new"), "create"),
    ] {
        let refused = by(file, &line).code(1);
        assert!(
            refused.stderr.contains(&format!("the token lacks the right `{lacks}`")),
            "{line}: {}",
            refused.stderr
        );
    }
    let refused = elsewhere.run_with_stdin(&format!("send {target} --token-file reader"), b"x\n").code(1);
    assert!(refused.stderr.contains("the token lacks the right `publish`"), "{}", refused.stderr);
    elsewhere.run_with_stdin(&format!("send {target} --token-file clerk"), b"x\n").success();
    // On the node's own machine no token is needed.
    assert_eq!((&info(&dir)["next"], &info(&dir)["retention"]["max_records"]), (&1001.into(), &5000.into()));
    end(node);
}

#[test]
fn grants_can_be_set_in_the_configuration_file_and_by_a_variable() {
    let dir = channel_app("");
    std::fs::write(dir.path("reader"), "a reader's").unwrap();
    std::fs::write(dir.path("clerk"), "a clerk's").unwrap();
    let file = "[defaults]\ngrant = ['read=reader', 'change=clerk']\n";
    std::fs::write(dir.path("config.toml"), file).unwrap();
    for by_variable in [false, true] {
        let mut command = dir.netchan("serve --listen 127.0.0.1:0");
        if by_variable {
            let files =
                format!("read={};change={}", dir.path("reader").display(), dir.path("clerk").display());
            command.env("NETCHAN_GRANT", files);
        } else {
            command.args(["--config", "config.toml"]);
        }
        let mut node = dir.spawn_command(command);
        let address = node.wait_until_serving();
        let away = TestDir::new();
        std::fs::write(away.path("reader"), "a reader's").unwrap();
        away.run(&format!("info {address}/app --token-file reader")).success();
        let refused = away.run(&format!("seal {address}/app --token-file reader")).code(1);
        assert!(refused.stderr.contains("right `seal`"), "{}", refused.stderr);
        away.run(&format!("info {address}/app")).code(1);
        end(node);
    }
    for (flags, words, code) in [
        ("--grant reader", "RIGHTS=FILE", 2),
        ("--grant write=reader", "unknown permission \"write\"", 2),
        ("--grant read=nowhere", "cannot read the file of --grant read=FILE", 1),
        ("--token-file reader --grant seal=reader", "the same", 1),
        ("--stdio --grant read=reader", "cannot be used with", 2),
    ] {
        let refused = dir.run(
            &format!("serve --listen 127.0.0.1:0 {flags}").replace("--listen 127.0.0.1:0 --stdio", "--stdio"),
        );
        let refused = refused.code(code);
        assert!(refused.stderr.contains(words), "{flags}: {}", refused.stderr);
    }
}

#[test]
fn settings_that_an_existing_channel_does_not_have_are_named() {
    let dir = channel_app("--keep-age 7d");
    let (_node, address) = dir.serve("");
    for target in ["app", &format!("{address}/app")] {
        let same = dir.run_with_stdin(&format!("send {target} --keep-age 7d"), b"x\n").success().stderr;
        assert!(!same.contains("settings"), "{same}");
        let line = format!("send {target} --keep-age 1d --keep-size 1G --durability os");
        let sent = dir.run_with_stdin(&line, b"x\n").success().stderr;
        for word in ["--keep-age, --keep-size", "netchan set", "--durability, which can only"] {
            assert!(sent.contains(word), "{sent}");
        }
        let refused = dir.run(&format!("create {target} --keep-records 5")).code(1).stderr;
        assert!(refused.contains("--keep-age, --keep-records"), "{refused}");
    }
    // Defaults are for new channels.
    let mut command = dir.netchan("send app");
    command.env("NETCHAN_KEEP_AGE", "3d").env("NETCHAN_DURABILITY", "os");
    let sent = dir.spawn_command(command).wait().success().stderr;
    assert!(!sent.contains("settings"), "{sent}");
    assert_eq!(info(&dir)["retention"]["max_age_ns"], 604_800_000_000_000_u64);
}

#[test]
fn a_channel_that_is_created_on_another_node_gets_its_settings() {
    let dir = TestDir::new();
    let (_node, address) = dir.serve("");
    dir.run_with_stdin(&format!("send {address}/new --keep-age 7d"), b"x\n").success();
    assert_eq!(info_of(&dir, "new")["retention"]["max_age_ns"], 604_800_000_000_000_u64);
}

#[test]
fn a_sender_that_starts_before_its_node_creates_the_channel_with_its_settings() {
    let (dir, elsewhere) = (TestDir::new(), TestDir::new());
    std::fs::write(elsewhere.path("lines"), "x\n").unwrap();
    let address = netchan_suite::free_address().to_string();
    let settings = "--keep-age 7d --when-full trim-oldest --unsealable";
    let once = elsewhere.spawn(&format!("send {address}/once lines {settings}"));
    let parts = elsewhere.spawn(&format!("send {address}/parts lines --partitions 2 {settings}"));
    let mut follow = elsewhere.spawn(&format!("-v send {address}/follow --follow lines {settings}"));
    for sender in [&once, &parts] {
        wait_until("the sender to miss its node", || sender.stderr().contains(&address).then_some(()));
    }
    follow.wait_for_line(&address);
    let _node = dir.spawn(&format!("serve --listen {address}"));
    for sender in [once, parts] {
        let said = sender.wait().success().stderr;
        assert!(!said.contains("settings"), "{said}");
    }
    dir.run("recv follow --from earliest --count 1").success();
    for name in ["once", "parts@0", "parts@1", "follow"] {
        let info = info_of(&dir, name);
        let kept = (&info["retention"]["max_age_ns"], &info["retention"]["when_full"], &info["unsealable"]);
        assert_eq!(kept, (&604_800_000_000_000_u64.into(), &"trim-oldest".into(), &true.into()), "{name}");
    }
    assert!(!follow.stderr().contains("settings"), "{}", follow.stderr());
}

#[test]
fn a_sender_that_follows_a_file_names_settings_that_an_existing_channel_does_not_have() {
    let (dir, elsewhere) = (channel_app(""), TestDir::new());
    std::fs::write(elsewhere.path("lines"), "x\n").unwrap();
    let address = netchan_suite::free_address().to_string();
    let mut follow = elsewhere.spawn(&format!("-v send {address}/app --follow lines --keep-age 7d"));
    follow.wait_for_line(&address);
    let _node = dir.spawn(&format!("serve --listen {address}"));
    follow.wait_for_line("exists with other settings; not applied: --keep-age");
}

#[test]
fn a_node_chooses_the_settings_of_new_channels_that_others_leave_open() {
    let (dir, elsewhere) = (TestDir::new(), TestDir::new());
    std::fs::write(dir.path("config.toml"), "[defaults]\nkeep_size = '2M'\nwhen_full = 'trim-oldest'\n")
        .unwrap();
    let (_node, address) = dir.serve("--config config.toml --ceiling 9M --keep-records 100");
    let send = |line: &str| elsewhere.run_with_stdin(line, b"x\n").success();
    send(&format!("send {address}/sent"));
    send(&format!("send {address}/chosen --keep-size none --keep-records 5"));
    send("send source --listen none");
    elsewhere.run(&format!("copy source {address}/copied")).success();
    for _ in 0..2 {
        elsewhere.run(&format!("create {address}/created")).success();
    }
    for (name, size, records) in [
        ("sent", Some(2 << 20), 100),
        ("copied", Some(2 << 20), 100),
        ("created", Some(2 << 20), 100),
        ("chosen", None, 5),
    ] {
        let kept = &info_of(&dir, name)["retention"];
        assert_eq!((&kept["max_bytes"], &kept["max_records"]), (&json!(size), &json!(records)), "{name}");
        assert_eq!(
            (&kept["ceiling"], &kept["when_full"]),
            (&json!(9 << 20), &json!("trim-oldest")),
            "{name}"
        );
    }
    let refused = elsewhere.run(&format!("create {address}/chosen")).code(1).stderr;
    assert!(refused.contains("not applied: --keep-size, --keep-records. It keeps"), "{refused}");
}

#[test]
fn a_copy_gets_the_settings_of_the_command_and_an_existing_channel_keeps_its_own() {
    let dir = channel_app("");
    dir.run("copy app aged --keep-age 7d --unsealable").success();
    let mut command = dir.netchan("copy app sized");
    command.env("NETCHAN_KEEP_SIZE", "1G");
    dir.spawn_command(command).wait().success();
    dir.run_with_stdin("send parts --partitions 2 --listen none", b"x\n").success();
    dir.run("copy parts parts-copy --keep-records 500").success();
    assert_eq!(info_of(&dir, "aged")["retention"]["max_age_ns"], 604_800_000_000_000_u64);
    assert_eq!(info_of(&dir, "aged")["unsealable"], true);
    assert_eq!(info_of(&dir, "sized")["retention"]["max_bytes"], 1 << 30);
    assert_eq!(info_of(&dir, "parts-copy@1")["retention"]["max_records"], 500);
    for copy in ["app sized", "parts parts-copy"] {
        let said = dir.run(&format!("copy {copy} --keep-age 1d")).success().stderr;
        assert_eq!(said.matches("not applied: --keep-age. It keeps").count(), 1, "{said}");
    }
    assert_eq!(info_of(&dir, "sized")["retention"]["max_age_ns"], Value::Null);
}

#[test]
fn each_kind_of_sender_is_refused_by_a_channel_that_protects_less() {
    let dir = channel_app("");
    std::fs::write(dir.path("lines"), "x\n").unwrap();
    for channel in ["jobs", "hub/app", "parts --partitions 2"] {
        dir.run(&format!("create {channel} --durability os")).success();
    }
    dir.run_with_stdin("send source --partitions 2 --listen none", b"x\n").success();
    let (_node, address) = dir.serve("");
    for (line, text) in [
        ("send jobs lines --queue".to_owned(), "`netchan set jobs --queue`".to_owned()),
        (format!("send {address}/jobs lines --keys indexed"), format!("set {address}/jobs --keys indexed")),
        ("send jobs --follow lines --hold-cursors 1G".into(), "set jobs --hold-cursors SIZE".into()),
        ("send jobs --delete-key k --least-records 5".into(), "set jobs --least-records RECORDS".into()),
        ("send parts lines --partitions 2 --queue".into(), "set parts --queue".into()),
        ("send jobs lines --durability sync".into(), "only a new channel".into()),
        ("copy app jobs --queue".into(), "set jobs --queue".into()),
        ("copy source parts --queue".into(), "set parts --queue".into()),
        ("copy app --all jobs --queue".into(), "set jobs --queue".into()),
        ("copy app hub/ --queue".into(), "set hub/app --queue".into()),
    ] {
        let said = dir.run(&line).code(1).stderr;
        assert!(said.contains(&text) && !said.contains("not applied"), "{line}: {said}");
    }
    for channel in ["jobs", "hub/app", "parts@0", "parts@1"] {
        assert_eq!(info_of(&dir, channel)["next"], 0, "{channel}");
    }
    // A default is only meant for new channels.
    for line in ["send jobs lines", "copy app hub/"] {
        let mut command = dir.netchan(line);
        command.env("NETCHAN_HOLD_CURSORS", "1G").env("NETCHAN_DURABILITY", "sync");
        dir.spawn_command(command).wait().success();
    }
}

#[test]
fn a_token_without_the_right_to_create_sends_without_a_warning_unless_settings_differ() {
    let (dir, elsewhere) = (channel_app("--keep-age 7d"), TestDir::new());
    std::fs::write(dir.path("owner"), "the owner's").unwrap();
    for at in [&dir, &elsewhere] {
        std::fs::write(at.path("clerk"), "a clerk's").unwrap();
    }
    let (_node, address) = dir.serve("--token-file owner --grant publish,read=clerk");
    let send = |options: &str| {
        let line = format!("send {address}/app --token-file clerk {options}");
        elsewhere.run_with_stdin(&line, b"x\n").success().stderr
    };
    for options in ["", "--key k", "--keep-age 7d"] {
        let said = send(options);
        assert!(!said.contains("settings"), "{options}: {said}");
    }
    let said = send("--keep-age 1d");
    assert!(said.contains("exists with other settings; not applied: --keep-age"), "{said}");
}

#[test]
fn defaults_of_new_channels_do_not_change_a_channel_with_set() {
    let dir = channel_app("");
    for (line, code) in [("set app", 1), ("set app --keep-age 7d", 0)] {
        let mut command = dir.netchan(line);
        command.env("NETCHAN_KEEP_SIZE", "1G");
        dir.spawn_command(command).wait().code(code);
    }
    let kept = &info(&dir)["retention"];
    assert_eq!((&kept["max_age_ns"], &kept["max_bytes"]), (&604_800_000_000_000_u64.into(), &Value::Null));
}

#[test]
fn set_without_options_says_what_to_give() {
    let refused = channel_app("").run("set app").code(1).stderr;
    assert!(refused.contains("--keep-age"), "{refused}");
}

#[test]
fn limits_that_would_fill_a_channel_for_good_are_refused_with_those_that_work() {
    let dir = TestDir::new();
    let advice = "use --keep-size 7M or less, or --ceiling 14M or more";
    let done = dir.run("create app --keep-size 10M --ceiling 10M").code(1);
    assert!(done.stderr.contains(advice), "{}", done.stderr);
    dir.run("create app --keep-size 7M --ceiling 10M").success();
    for line in ["set app --keep-size 10M", "set app --ceiling 7M", "set app --least-size 9M"] {
        let done = dir.run(line).code(1);
        assert!(
            done.stderr.contains("a full channel could never remove a record"),
            "{line}: {}",
            done.stderr
        );
    }
    dir.run("set app --keep-size 10M --ceiling 14M").success();
    dir.run("set app --keep-size 14M --when-full trim-oldest").success();

    let (_node, address) = dir.serve("");
    for target in ["new".to_owned(), format!("{address}/new")] {
        let done =
            dir.run_with_stdin(&format!("send {target} --keep-size 10M --ceiling 10M"), b"1\n").code(1);
        assert!(done.stderr.contains(advice), "{}", done.stderr);
        dir.run("info new").code(1);
    }
}

#[test]
fn a_sender_that_waits_for_room_says_which_channel_is_full_and_what_to_do() {
    let dir = TestDir::new();
    std::fs::write(dir.path("app.log"), format!("{}\n", "x".repeat(99)).repeat(30_000)).unwrap();
    std::fs::copy(dir.path("app.log"), dir.path("other.log")).unwrap();
    dir.run("create app --ceiling 1M --when-full block").success();
    let says = "app is full: it has reached its --ceiling of 1.00 MiB";
    // The sender has the data directory, in two ways; then another program has it.
    for (serve, send) in [
        (false, "send app app.log --listen none"),
        (false, "send app --follow app.log --listen none"),
        (true, "send app other.log"),
    ] {
        let mut server = serve.then(|| dir.spawn("serve --listen none"));
        if let Some(server) = &mut server {
            server.wait_for_line("serving");
        }
        let mut sender = dir.spawn(send);
        let line = sender.wait_for_line(says);
        assert!(line.contains("`netchan set app --ceiling SIZE`"), "{line}");
        std::thread::sleep(std::time::Duration::from_secs(2));
        assert_eq!(sender.kill().stderr.matches("is full").count(), 1, "once");
    }
}

#[test]
fn the_error_for_a_wrong_age_suggests_only_durations() {
    let dir = TestDir::new();
    for age in ["1M", "yesterday"] {
        let said = dir.run(&format!("set app --keep-age {age}")).code(2).stderr;
        assert!(said.contains("such as 30s, 10m, 12h or 7d") && !said.contains("a date"), "{said}");
    }
}

// NC-DSK-141
#[test]
fn serve_deletes_old_records_of_a_channel_that_nobody_opens_and_recv_does_not() {
    let (served, visited) = (channel_app("--keep-age 15s"), channel_app("--keep-age 10s"));
    let first = |dir: &TestDir| {
        serde_json::from_slice::<Value>(&dir.run("ls --json").success().stdout).unwrap()["first"]
            .as_u64()
            .unwrap()
    };
    let mut programs = [served.spawn("serve --listen none"), visited.spawn("recv other")];
    programs[0].wait_for_line("serving");
    wait_until("the records to be deleted", || {
        std::thread::sleep(std::time::Duration::from_secs(1));
        (first(&served) == 1000).then_some(())
    });
    assert_eq!(first(&visited), 0);
}

#[test]
fn an_expiry_is_shown_and_the_next_node_applies_it() {
    let dir = channel_app("");
    dir.run("create brief --expire-idle 3s").success();
    dir.run("set app --expire-idle 1h --expire-at 2099-01-01T00:00:00Z").success();
    assert_eq!(info(&dir)["expire_idle_ns"], json!(3_600_000_000_000_u64));
    dir.run("set app --expire-idle none").success();
    let lines = dir.run("info app").success().lines();
    assert!(
        lines.iter().any(|line| line.starts_with("expires") && line.contains("  at 2099-01-01")),
        "{lines:?}"
    );
    let (node, _) = dir.serve("");
    wait_until("the channel has expired", || {
        (dir.run("ls --json").success().lines().len() == 1).then_some(())
    });
    end(node);
}

/// The idle time of a channel in days, and the number of records that it keeps.
fn idle_days_and_records(dir: &TestDir, channel: &str) -> (Option<u64>, Option<u64>) {
    let info = info_of(dir, channel);
    (
        info["expire_idle_ns"].as_u64().map(|ns| ns / 86_400_000_000_000),
        info["retention"]["max_records"].as_u64(),
    )
}

#[test]
fn send_and_copy_give_a_new_channel_an_idle_time_beside_its_retention() {
    let dir = channel_app("--expire-idle 3d --keep-records 5000");
    let (_node, address) = dir.serve("--keep-records 7000");
    dir.run_with_stdin(&format!("send {address}/sent --expire-idle 3d"), b"x\n").success();
    dir.run(&format!("copy app {address}/copied --expire-idle 3d")).success();
    dir.run(&format!("copy app* {address}/pushed/ --expire-idle 3d --keep-records 5000")).success();
    for (channel, records) in [("app", 5000), ("sent", 7000), ("copied", 7000), ("pushed/app", 5000)] {
        assert_eq!(idle_days_and_records(&dir, channel), (Some(3), Some(records)), "{channel}");
    }

    let send = |flags: &str| dir.run_with_stdin(&format!("send app {flags}"), b"x\n").success().stderr;
    assert!(send("--expire-idle 4d").contains("not applied: --expire-idle"));
    for flags in ["--expire-idle 3d", "--keep-records 5000"] {
        assert!(!send(flags).contains("not applied"), "{flags}");
    }
    assert_eq!(idle_days_and_records(&dir, "app").0, Some(3));
}

#[test]
fn the_configuration_file_has_defaults_for_patterns() {
    let dir = TestDir::new();
    let file = "[defaults]\nkeep_records = 1\n[defaults.'hosts/*']\nkeep_records = 2\nexpire_idle = '2d'\n\
                [defaults.'*/late']\nexpire_idle = '3d'";
    std::fs::write(dir.path("file"), file).unwrap();
    for args in ["other", "hosts/sent", "hosts/own --keep-records 9 --expire-idle none"] {
        dir.run_with_stdin(&format!("send --config file {args}"), b"x\n").success();
    }
    let (_node, address) = dir.serve("--config file");
    dir.run_with_stdin(&format!("send {address}/hosts/late"), b"x\n").success();
    for (channel, expected) in [
        ("other", (None, Some(1))),
        ("hosts/sent", (Some(2), Some(2))),
        ("hosts/own", (None, Some(9))),
        ("hosts/late", (Some(3), Some(2))),
    ] {
        assert_eq!(idle_days_and_records(&dir, channel), expected, "{channel}");
    }
    let shown = dir.run("config --config file").success().lines();
    assert_eq!(shown.last().unwrap(), "*/late          expire_idle = 3d");
}

// NC-ADM-060
#[test]
fn the_defaults_of_serve_hold_while_it_is_down_and_after_a_restore_until_they_are_reset() {
    let dir = TestDir::new();
    let bucket = format!("file://{}", dir.path("bucket").display());
    std::fs::create_dir(dir.path("bucket")).unwrap();
    let records = |name: &str| {
        dir.run_with_stdin(&format!("send {name} --listen none"), b"x\n").success();
        info_of(&dir, name)["retention"]["max_records"].as_u64()
    };
    let stop = |node: Process| {
        node.signal("TERM");
        node.wait().success().stderr
    };
    stop(dir.serve(&format!("--keep-records 7 --bucket {bucket}")).0);
    assert_eq!(records("meanwhile"), Some(7));

    std::fs::remove_dir_all(dir.path("data")).unwrap();
    dir.run(&format!("restore {bucket}")).success();
    assert_eq!(records("restored"), Some(7));
    let said = stop(dir.serve("--keep-age 7d").0);
    assert!(said.contains("--reset-defaults"), "{said}");
    assert_eq!(records("restarted"), Some(7));

    let said = stop(dir.serve("--reset-defaults --keep-age 7d").0);
    assert!(!said.contains("--reset-defaults"), "{said}");
    assert_eq!(records("reset"), None);
}

// NC-ADM-061
#[test]
fn a_general_default_of_the_sender_leaves_the_default_of_a_pattern_alone() {
    let (dir, elsewhere) = (TestDir::new(), TestDir::new());
    let general = "[defaults]\nhold_cursors = '1G'\n";
    std::fs::write(elsewhere.path("file"), general).unwrap();
    std::fs::write(dir.path("file"), format!("{general}[defaults.'jobs/**']\nqueue = true")).unwrap();
    dir.run_with_stdin("send plain/a --listen none", b"x\n").success();
    dir.run("copy plain/* jobs/ --config file").success();
    dir.run("copy plain/* other/ --config file").success();
    let (_node, address) = dir.serve("--config file");
    elsewhere.run_with_stdin(&format!("send {address}/jobs/sent --config file"), b"x\n").success();
    elsewhere.run(&format!("create {address}/jobs/created --config file")).success();
    elsewhere.run_with_stdin("send own --listen none", b"x\n").success();
    elsewhere.run(&format!("copy o* {address}/jobs/ --config file")).success();
    for name in ["jobs/plain/a", "jobs/sent", "jobs/created", "jobs/own"] {
        assert_eq!(info_of(&dir, name)["retention"]["queue"], true, "{name}");
    }
    assert_eq!(info_of(&dir, "other/plain/a")["retention"]["hold_cursors"], 1 << 30);
}
