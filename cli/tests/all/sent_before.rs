//! Files that are new to the channel by their paths, though this machine has sent some of their lines.

use crate::cursors::serve;
use crate::disks::shell;
use crate::program::{Process, TestDir};

fn run(dir: &TestDir, script: &str) -> String {
    shell(dir, &format!("set -e; {script}")).success().stderr
}

fn received(dir: &TestDir) -> String {
    dir.run("recv x --from earliest --no-follow").success().lines().join(" ")
}

/// Follows `what` until the channel has as many lines as are expected, and kills the command.
#[track_caller]
fn follow_until(dir: &TestDir, what: &str, expected: &str) -> String {
    let sender = follow(dir, what);
    wait_for(dir, expected);
    sender.kill().stderr
}

fn follow(dir: &TestDir, what: &str) -> Process {
    dir.spawn(&format!("send x --follow {what} --listen none"))
}

#[track_caller]
fn wait_for(dir: &TestDir, expected: &str) {
    let count = expected.split(' ').count();
    assert_eq!(
        dir.run(&format!("recv x --from earliest --count {count}")).success().lines().join(" "),
        expected
    );
}

fn with_node() -> (TestDir, Process, String) {
    let dir = TestDir::new();
    let (node, address) = serve(&dir, "127.0.0.1:0");
    (dir, node, address)
}

#[test]
fn resume_and_follow_go_on_after_a_plain_send() {
    let (dir, _node, address) = with_node();
    let said = run(
        &dir,
        &format!(
            "seq 2 >a.log; $NC send {address}/x a.log; echo 3 >>a.log; $NC send {address}/x a.log --resume"
        ),
    );
    assert!(said.contains("before, without --follow or --resume: sending only what follows"), "{said}");
    assert_eq!(run(&dir, &format!("$NC send {address}/x a.log --resume")), "");
    run(&dir, "seq 4 5 >b.log; $NC send x b.log; echo 6 >>b.log; mv b.log b.log.1; echo 7 >b.log");
    follow_until(&dir, "b.log", "1 2 3 4 5 6 7");
    run(&dir, "$NC send x b.log* --resume; $NC send x b.log --resume --from-start");
    assert_eq!(received(&dir), "1 2 3 4 5 6 7 7");
}

#[test]
fn what_a_plain_send_has_not_put_into_this_channel_is_sent() {
    for (first, expected) in [
        ("$NC send x a; $NC rm x --yes", "1 2"),
        ("$NC send y a", "1 2"),
        ("$NC send x a --key-field k --skip-invalid || true", "1 2"),
        ("$NC send x a --whole", "1 2  1 2"),
        ("cp -p a b; $NC send x b", "1 2 1 2"),
        ("echo 0 >a; $NC send x a; seq 2 >a", "0 1 2"),
    ] {
        let dir = TestDir::new();
        run(&dir, &format!("seq 2 >a; {first}; $NC send x a --resume"));
        assert_eq!(received(&dir), expected, "{first}");
    }
}

#[test]
fn a_log_goes_on_after_its_directory_was_moved() {
    let rotate = "echo 4 >>d/a.log; mv d/a.log d/a.log.1; echo 5 >d/a.log";
    for (moving, given) in [
        ("mv d e", "e/a.log"),
        ("mv d e; ln -s e d", "d/a.log"),
        ("cp -a d e; rm -r d; ln -s e d", "d/a.log"),
        ("cp -r d e; rm -r d; ln -s e d", "d"),
    ] {
        let (dir, _node, _) = with_node();
        run(&dir, "mkdir d; seq 2 >d/a.log");
        let sender = follow(&dir, &given.replace("e/", "d/"));
        wait_for(&dir, "1 2");
        run(&dir, "echo 3 >>d/a.log");
        wait_for(&dir, "1 2 3");
        sender.kill();
        run(&dir, &format!("{rotate}; {moving}"));
        follow_until(&dir, given, "1 2 3 4 5");
        run(&dir, "echo 6 >>e/a.log; $NC send x e/a.log* --resume");
        assert_eq!(received(&dir), "1 2 3 4 5 6", "{moving}");
    }
}

#[test]
fn a_channel_may_be_given_with_another_address() {
    let (dir, _node, address) = with_node();
    run(&dir, &format!("seq 2 >a; $NC send x a --resume; echo 3 >>a; $NC send {address}/x a --resume"));
    assert_eq!(received(&dir), "1 2 3");
}

#[test]
fn rotated_files_that_were_reported_as_lost_can_be_added_without_a_repeat() {
    let (dir, _node, _) = with_node();
    run(&dir, "seq 2 >a.log; touch -d @1000 a.log");
    follow_until(&dir, "a.log", "1 2");
    run(
        &dir,
        "mkdir old; echo 3 >>a.log; gzip <a.log >old/a.log.2.gz; echo 4 >old/a.log.1; rm a.log; echo 5 >a.log",
    );
    run(&dir, "touch -d @2000 old/a.log.2.gz; touch -d @3000 old/a.log.1");
    let said = {
        let sender = follow(&dir, "a.log");
        wait_for(&dir, "1 2 5");
        sender.signal("TERM");
        sender.wait().stderr
    };
    assert!(said.contains("put them back"), "{said}");
    run(
        &dir,
        "mv old/* .; $NC send x a.log* --resume; mv a.log.2.gz a.log.3.gz; mv a.log.1 a.log.2; $NC send x a.log* --resume",
    );
    assert_eq!(received(&dir), "1 2 5 3 4");
}

#[test]
fn a_new_export_of_the_same_name_is_sent_and_an_edited_one_holds_up_no_other() {
    let dir = TestDir::new();
    let send = "$NC send x d --resume";
    run(&dir, &format!("mkdir d; printf 'id\\n1\\n2\\n' >d/a.csv; {send}"));
    let said = run(&dir, &format!("printf 'id\\n3\\n4\\n' >d/a.csv; {send}"));
    assert!(said.contains("was replaced"), "{said}");
    let said =
        shell(&dir, &format!("printf 'id\\nthree\\n4\\n' >d/a.csv; echo 5 >d/b.csv; {send}")).code(1).stderr;
    assert!(said.contains("a.csv has changed") && said.contains("Sent by this run: 1 line"), "{said}");
    assert_eq!(received(&dir), "id 1 2 id 3 4 5");
}

#[test]
fn dated_exports_are_sent_though_the_file_of_their_name_is_archived_to_such_names() {
    let (dir, _node, _) = with_node();
    run(&dir, "mkdir d; printf 'id\\n1\\n' >d/o.csv");
    let sender = follow(&dir, "d");
    wait_for(&dir, "id 1");
    run(&dir, "mv d/o.csv d/o-20260107.csv; printf 'id\\n2\\n' >d/o.csv");
    wait_for(&dir, "id 1 id 2");
    run(&dir, "printf 'id\\n3\\n' >d/o-20260108.csv");
    wait_for(&dir, "id 1 id 2 id 3");
    sender.signal("TERM");
    sender.wait();
    run(
        &dir,
        "gzip d/o-20260107.csv; printf 'id\\n4\\n' | gzip >d/o-20251229.csv.gz; touch -d @1000 d/o-20251229.csv.gz",
    );
    follow_until(&dir, "d", "id 1 id 2 id 3 id 4");
    run(&dir, "$NC send x d --resume; gunzip d/*.gz; $NC send x d --resume");
    assert_eq!(received(&dir), "id 1 id 2 id 3 id 4");
}
