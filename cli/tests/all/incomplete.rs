//! A channel that cannot be opened, or a member that is down, does not count as absent.

use std::fs;

use crate::damage::segment;
use crate::program::{Output, Process, TestDir, has_line_with, is_missing, wait_until};

#[track_caller]
fn assert_fails(output: Output, words: &str) -> Output {
    let output = output.code(1);
    assert!(output.stderr.contains(words), "{}", output.stderr);
    output
}

// NC-STR-060, NC-HST-022
#[test]
fn commands_name_a_channel_that_cannot_be_opened_and_fail() {
    let dir = TestDir::new();
    for name in ["logs/a", "logs/b", "logs/c", "logs/d"] {
        dir.send(name, "{\"id\":1}\n");
    }
    for name in ["logs/a", "logs/c"] {
        fs::copy(segment(&dir, "logs/b"), segment(&dir, name)).unwrap();
    }
    let (_hub, hub) = dir.serve("--data-dir hub");
    let check = |prefix: &str| {
        let listed = assert_fails(dir.run("ls --json"), "logs/a cannot be opened");
        assert!(listed.stderr.contains("logs/c cannot be opened") && listed.lines().len() == 2);
        assert_eq!(dir.run("ls logs/*b --json").success().lines().len(), 1);
        assert_fails(dir.run(&format!("copy logs/* {hub}/{prefix}/")), "logs/a cannot be opened");
        assert_eq!(dir.run(&format!("ls {hub}/{prefix}/ --json")).success().lines().len(), 2);
        for command in [
            "recv logs/* --from earliest --no-follow --cursor archive",
            "retire logs/* --cursor archive --wait 0s",
            "work logs/* --no-follow -- true",
            "load logs/* db --table rows --key-field id",
            "set logs/* --keep-age 1d",
        ] {
            let said = dir.run(command).code(1).stderr;
            assert!(said.contains("logs/a") || said.contains("logs/c"), "{command}: {said}");
        }
    };
    check("direct");
    let mut node = dir.spawn("serve --listen 127.0.0.1:0 --http 127.0.0.1:0");
    let url = node.wait_for_url();
    check("served");
    assert_fails(dir.run("top --once --interval 100ms"), "logs/a cannot be opened");
    if !is_missing("curl") {
        let page =
            dir.spawn_command(dir.shell(&format!("curl -qsf --noproxy '*' {url}/v1/node"))).wait().success();
        let page: serde_json::Value = serde_json::from_slice(&page.stdout).unwrap();
        assert_eq!(page["unreadable"][1]["name"], "logs/c");
        assert_eq!(page["totals"]["channels"], 2);
    }

    let mut push = dir.spawn(&format!("copy logs/* {hub}/following/ --follow"));
    push.wait_for_line("logs/c cannot be opened");
    dir.run(&format!("recv {hub}/following/logs/d --from earliest --count 1")).success();
}

#[test]
fn a_channel_that_cannot_be_opened_holds_up_no_command_on_others() {
    let dir = TestDir::new();
    for name in ["app", "app2", "app3"] {
        dir.send(name, "record\n");
    }
    dir.run("cursor set app* reader --from earliest").success();
    fs::copy(segment(&dir, "app"), segment(&dir, "app2")).unwrap();
    assert_eq!(dir.run("cursor ls app --json").success().lines().len(), 1);
    for command in [
        "cursor ls --json",
        "cursor ls app* --json",
        "cursor show app* reader --json",
        "cursor reset app* reader --from latest --json",
        "cursor set app* other --from latest --json",
        "info app* --json",
    ] {
        assert_eq!(assert_fails(dir.run(command), "app2 cannot be opened").lines().len(), 2, "{command}");
    }
    assert_fails(dir.run("set app* --keep-records 4242"), "app2 cannot be opened");
    assert_fails(dir.run("truncate app* --before now --yes"), "app2 cannot be opened");
    let info = dir.run("info app3 --json").success().text();
    assert!(info.contains("4242") && info.contains(r#""first":1"#), "{info}");
    dir.run("cursor rm app* reader").success();
    assert_fails(dir.run("rm app*"), "deletes 3 channels");
    dir.run("rm app* --yes").success();
    assert!(dir.run("ls --json").success().stdout.is_empty());
}

/// Nodes whose data directories have their names. The token keeps out the nodes of other tests.
struct Cluster {
    dir: TestDir,
    token: String,
}

impl Cluster {
    fn new() -> Cluster {
        let dir = TestDir::new();
        Cluster { token: format!("--token {}", dir.path("token").display()), dir }
    }

    fn serve(&self, name: &str, more: &str) -> (Process, String) {
        self.dir.serve(&format!("--data-dir {name} --name {name} {} {more}", self.token))
    }

    fn run(&self, command: &str) -> Output {
        self.run_on("hub", command)
    }

    fn run_on(&self, name: &str, command: &str) -> Output {
        self.dir.run_with_stdin(&format!("{command} --data-dir {name} {}", self.token), b"job\n")
    }

    /// Waits until the hub has saved that it knows the node, and lists it in this state.
    fn wait_for(&self, name: &str, state: &str) {
        wait_until(&format!("{name} to be listed as {state}"), || {
            let saved = fs::read_to_string(self.dir.path("hub/members")).unwrap_or_default();
            let listed = self.run("members").lines().join("\n");
            (has_line_with(&saved, &["known", name]) && has_line_with(&listed, &[name, state])).then_some(())
        });
    }
}

// NC-MEM-038, NC-ALL-008
#[test]
fn a_member_is_down_until_it_retires_also_after_a_restart() {
    let cluster = Cluster::new();
    cluster.dir.send("app --data-dir hub", "hub\n");
    let (hub, seed) = cluster.serve("hub", "");
    let (web1, _) = cluster.serve("web1", &format!("--join {seed}"));
    cluster.wait_for("web1", "member");
    drop((hub, web1));

    let _hub = cluster.serve("hub", "");
    let commands = ["recv app --all --from earliest --no-follow", "ls --all", "find a*"];
    for command in commands {
        assert!(!assert_fails(cluster.run(command), "web1").stdout.is_empty(), "{command}");
    }
    assert_fails(cluster.run("send new --in-cluster"), "may be on web1");

    cluster.run("retire --gone web1").success();
    for command in commands {
        cluster.run(command).success();
    }
    assert_fails(cluster.run("send new --in-cluster"), "there is no channel new");
    wait_until("the hub to forget the node", || {
        let saved = fs::read_to_string(cluster.dir.path("hub/members")).unwrap_or_default();
        (!saved.contains("web1")).then_some(())
    });
}

/// Lets `web1` join with the channel `jobs`, and leave again.
fn stop_the_member_with_jobs(cluster: &Cluster, join: &str) {
    cluster.dir.run("create jobs --data-dir web1").success();
    let (web1, _) = cluster.serve("web1", join);
    cluster.wait_for("web1", "member");
    web1.signal("TERM");
    web1.wait().success();
    cluster.wait_for("web1", "left");
}

// NC-MEM-077
#[test]
fn a_call_waits_for_the_member_that_may_have_its_channel() {
    let cluster = Cluster::new();
    let (hub, seed) = cluster.serve("hub", "");
    let join = format!("--join {seed}");
    stop_the_member_with_jobs(&cluster, &join);
    assert_fails(cluster.run("call jobs --timeout 1s"), "may be on web1");

    let (_web1, address) = cluster.serve("web1", &join);
    let _worker = cluster.dir.spawn("work jobs --data-dir web1 -- cat");
    assert_eq!(cluster.run("call jobs --timeout 3m").success().lines(), ["job"]);
    cluster.wait_for("web1", "member");
    wait_until("the hub to save the new address", || {
        let saved = fs::read_to_string(cluster.dir.path("hub/members")).unwrap_or_default();
        has_line_with(&saved, &["known", &address]).then_some(())
    });
    drop(hub);
    assert_eq!(cluster.run("call jobs --timeout 3m").success().lines(), ["job"]);
    assert!(cluster.run("ls --json").success().stdout.is_empty());
}

// NC-MEM-078
#[test]
fn a_new_member_misses_a_node_that_was_down_before_and_that_node_lists_its_own_channels() {
    let cluster = Cluster::new();
    let (_hub, seed) = cluster.serve("hub", "");
    let join = format!("--join {seed}");
    stop_the_member_with_jobs(&cluster, &join);
    assert_eq!(cluster.run_on("web1", &format!("find j* {join}")).success().lines(), ["jobs"]);
    assert!(cluster.run_on("web1", &format!("ls --all {join}")).success().text().contains("jobs"));

    let _web2 = cluster.serve("web2", &join);
    cluster.wait_for("web2", "member");
    assert_fails(cluster.run_on("web2", "call jobs --timeout 1s"), "may be on web1");
    assert_fails(cluster.run_on("web2", "ls --all"), "web1");
    assert!(cluster.run_on("web2", "ls --json").success().stdout.is_empty());
}

// NC-MEM-079
#[test]
fn a_member_that_has_never_reached_its_seeds_is_not_the_whole_cluster() {
    let cluster = Cluster::new();
    let seed = netchan_suite::free_address();
    let _web1 = cluster.serve("web1", &format!("--join {seed}"));
    for command in ["call jobs --timeout 1s", "ls --all"] {
        assert_fails(cluster.run_on("web1", command), "has not reached its cluster");
    }
    assert!(cluster.run_on("web1", "ls --json").success().stdout.is_empty());

    let own = netchan_suite::free_address().to_string();
    let _hub =
        cluster.serve("hub", &format!("--listen {own} --join {}", own.replace("127.0.0.1", "localhost")));
    cluster.run("ls --all").success();
    let _caller = cluster.dir.spawn_piped(&format!("call jobs --data-dir hub {}", cluster.token));
    wait_until("the call to create its channel", || cluster.run("info jobs").status.success().then_some(()));
}

// NC-HST-022, NC-REM-021
#[test]
fn retire_waits_for_a_collector_whose_pattern_matches_a_new_channel() {
    let dir = TestDir::new();
    let collect = |cursor: &str| dir.run(&format!("recv logs/** --no-follow --cursor {cursor}")).success();
    let retire = || dir.run("retire logs/** --cursor archive --wait 0s");
    dir.send("logs/old", "record\n");
    for cursor in ["archive", "audit", "unused"] {
        collect(cursor);
    }
    dir.send("logs/new", "record\n");
    collect("archive");
    assert_fails(retire(), "with the cursor audit");
    let _node = dir.serve("");
    assert_fails(retire(), "with the cursor audit");
    collect("audit");
    assert_fails(retire(), "with the cursor unused");
    dir.run("cursor rm logs/new unused").success();
    retire().success();
}

// NC-HST-022
#[test]
fn retire_waits_for_every_cursor_and_for_results_and_dead_jobs() {
    let dir = TestDir::new();
    dir.send("jobs", "good\nbad\n");
    dir.run("cursor set jobs audit --from earliest").success();
    dir.run("work jobs --no-follow --retries 0 -- grep good");
    let retire = |pattern: &str| dir.run(&format!("retire {pattern} --cursor workers --wait 0s"));
    for (unread, words) in
        [("jobs", "the cursor audit"), ("jobs.dead", "jobs.dead"), ("jobs.results", "jobs.results")]
    {
        assert_fails(retire("**"), words);
        assert_fails(retire("jobs"), words);
        dir.run(&format!("recv {unread} --from earliest --no-follow --cursor audit")).success();
    }
    retire("**").success();
}

// NC-MEM-039, NC-ALL-013
#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_a_member_has_only_relayed_to_is_down_without_that_member() {
    let cluster = Cluster::new();
    cluster.dir.send("app --data-dir hub", "hub\n");
    cluster.dir.send("app --data-dir web1", "web1\n");
    let _holder = netchan::Node::builder().data_dir(cluster.dir.path("web1")).start().await.unwrap();
    let (_hub, seed) = cluster.serve("hub", "");
    let start = || {
        let (relay, _) = cluster.serve("web1", &format!("--join {seed}"));
        cluster.wait_for("web1", "member");
        relay
    };
    let collect = "recv app --all --from earliest --no-follow";
    let assert_whole = || {
        wait_until("a run without a missing node", || cluster.run("ls --all").status.success().then_some(()));
        assert_eq!(cluster.run(collect).success().lines().len(), 2);
    };
    let assert_missing = || {
        assert_fails(cluster.run("ls --all"), "the list is incomplete");
        assert_fails(cluster.run("send new --in-cluster"), "may be on web1");
        assert_eq!(assert_fails(cluster.run(collect), "web1").lines(), ["hub"]);
    };

    let relay = start();
    assert_whole();
    relay.signal("TERM");
    relay.wait().success();
    cluster.wait_for("web1", "failed");
    assert_missing();

    let relay = start();
    assert_whole();
    // The cluster takes some seconds to notice.
    drop(relay);
    assert_missing();
    wait_until("the node to be declared gone", || {
        cluster.run("retire --gone web1").status.success().then_some(())
    });
    cluster.run(collect).success();
}

/// Runs a host whose channel `app` has one record, which the cursor `archive` reads, and retires it.
fn run_and_retire(cluster: &Cluster, name: &str, join: &str) {
    cluster.dir.send(&format!("app --data-dir {name}"), "record\n");
    let (host, _) = cluster.serve(name, join);
    cluster.wait_for(name, "member");
    cluster.run_on(name, "recv app --no-follow --cursor archive").success();
    cluster.run_on(name, "retire app --cursor archive --wait 3m").success();
    host.signal("TERM");
    host.wait().success();
    wait_until("the host to stop", || {
        (!has_line_with(&cluster.run("members").text(), &[name, "member"])).then_some(())
    });
}

// NC-HST-028
#[test]
fn a_collector_says_once_that_a_host_has_come_and_ended_between_its_runs() {
    let cluster = Cluster::new();
    cluster.dir.send("app --data-dir hub", "{\"id\":1}\n");
    cluster.dir.send("other --data-dir hub", "record\n");
    let (_hub, seed) = cluster.serve("hub", "");
    let join = format!("--join {seed}");
    let recv = "recv app --all --no-follow --position at";
    let collectors = [recv, "load app db --key-field id --all"];
    let of_other_channel = "recv other --all --no-follow --position other";
    for command in [collectors[0], collectors[1], of_other_channel] {
        cluster.run(command).success();
    }
    for name in ["web1", "web2"] {
        run_and_retire(&cluster, name, &join);
    }
    for command in collectors {
        let said = cluster.run(command).code(3).stderr;
        assert!(said.contains("these are lost: the offsets 0 to 0 of app"), "{said}");
        cluster.run(command).success();
    }
    cluster.run(of_other_channel).success();
    for _ in 0..2 {
        cluster.run("recv app --all --no-follow --position later").success();
    }

    cluster.run(&format!("retire --gone {}", "ab".repeat(16))).success();
    assert!(cluster.run(recv).code(3).stderr.contains("node abababab has ended for good"));
    cluster.run(recv).success();
}

#[test]
fn a_wait_for_a_channel_of_the_cluster_names_the_member_that_is_down() {
    let cluster = Cluster::new();
    let (_hub, seed) = cluster.serve("hub", "");
    stop_the_member_with_jobs(&cluster, &format!("--join {seed}"));
    for words in ["jobs --no-follow", "j* --no-follow", "jobs"] {
        let said = cluster.run(&format!("recv {words} --all --from earliest --wait 1s")).code(1).stderr;
        let last = said.lines().last().unwrap_or_default();
        assert!(last.contains("web1") && !said.contains("no such channel"), "{words}: {said}");
    }
}
