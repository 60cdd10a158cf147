//! Places of files, and the side files and journals in `followed/`. The files have new inodes, as after a restored backup.

use super::{assert_prints_in_place, run, unpack};

/// `follow COUNT ARGUMENT...` follows files until `COUNT` records are durable.
const FOLLOW: &str = r#"follow() {
    timeout 50 netchan send --follow --acks "${@:2}" >acks &
    until [ -s acks ] && [ "$(tail -1 acks)" -ge "$1" ]; do kill -0 $!; sleep 0.02; done
    kill $!; wait $! || true; rm acks
}"#;

/// The first has saved side files, the second journals.
const RELEASES: [&str; 2] = ["790cca54", "cd9c3356"];

#[track_caller]
fn assert_prints(script: &str, expected: &str) {
    for release in RELEASES {
        assert_prints_in_place(
            &unpack(&format!("{release}/followed")),
            &[FOLLOW, script].join("\n"),
            expected,
        );
    }
}

#[test]
fn a_file_with_a_source_continues_under_any_path() {
    let script = "echo 4 >>source.log; netchan send source source.log --resume --source web1; records source";
    for release in RELEASES {
        assert_eq!(run(&unpack(&format!("{release}/followed")), script), "1 2 3 4", "{release}");
    }
}

#[test]
fn a_file_of_a_plain_send_continues() {
    assert_prints("echo 4 >>once.log; netchan send once once.log --resume; records once", "1 2 3 4");
}

#[test]
fn a_killed_follower_continues() {
    assert_prints("echo 4 >>killed.log; follow 1 killed killed.log; records killed", "1 2 3 4");
}

#[test]
fn a_log_continues_over_a_rotation_and_its_backlog_is_added_once() {
    let script = "echo 4 >>rotated.log; mv rotated.log.{1,2}; mv rotated.log{,.1}; echo 5 >rotated.log
        follow 2 rotated rotated.log; netchan send rotated rotated.log* --resume; records rotated";
    assert_prints(script, "1 2 3 4 5 0");
}

#[test]
fn a_renamed_file_continues() {
    assert_prints(
        "echo 4 >>renamed.log; netchan send renamed renamed.log --resume; records renamed",
        "1 2 3 4",
    );
}

#[test]
fn a_directory_continues_with_its_options_and_without_the_copy_of_a_file() {
    let script = "echo 2,rice >>exports/a.csv; netchan send exports exports --resume || echo refused
        follow 1 exports exports --csv --skip-invalid=bad; records exports --format '%j{item}'";
    assert_prints(script, "refused tea rice");
}

#[test]
fn a_resumed_directory_continues() {
    let script = "echo 2,rice >>resumed/a.csv; netchan send resumed resumed --resume --csv
        records resumed --format '%j{item}'";
    assert_prints(script, "tea rice");
}

#[test]
fn the_rest_of_a_replaced_export_is_marked_as_repeated() {
    let script = "follow 1 repeated repeated.csv --csv --skip-invalid
        records repeated --filter 'header.may-repeat exists' --format '%j{item}'";
    assert_prints(script, "milk rice");
}

#[test]
fn a_rejected_file_is_sent_with_other_options() {
    assert_prints("netchan send rejected rejected.log --resume; records rejected", "1 2 3");
}

#[test]
fn a_rejected_file_is_sent_with_other_options_also_after_a_run_with_the_same() {
    let script = "netchan send rejected rejected.log --resume --json --skip-invalid || [ $? = 1 ]
        netchan send rejected rejected.log --resume; records rejected";
    assert_prints(script, "1 2 3");
}

#[test]
fn the_earlier_target_of_a_link_is_finished() {
    let script = "echo 4 >>first/app.log; mkdir second; echo 5 >second/app.log; ln -sfn second current
        follow 2 linked current/app.log; records linked | sort";
    assert_prints(script, "1 2 3 4 5");
}

#[test]
fn the_next_record_reports_a_loss() {
    let script = "echo 2 >>lost.log; netchan send lost lost.log --resume --source web1 --skip-invalid
        records lost; records lost --filter 'header.after-loss exists'";
    for release in RELEASES {
        assert_eq!(run(&unpack(&format!("{release}/loss")), script), "1 2 2", "{release}");
    }
}
