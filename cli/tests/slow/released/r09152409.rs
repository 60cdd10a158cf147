//! The formats that the release 09152409 has added.

use super::{assert_prints_in_place, unpack};
use crate::program::is_missing;

#[test]
fn a_stream_keeps_its_settings_and_the_pending_note_of_its_last_append() {
    if is_missing("curl") {
        return;
    }
    let script = r#"netchan serve --http 127.0.0.1:4437 2>log &
        until grep -qs 'page is at' log; do kill -0 $!; sleep 0.02; done
        x() { curl -qs --noproxy '*' -H content-type:application/json 127.0.0.1:4437/v1/stream/x "$@"; }
        post() { x -o /dev/null -w '%{http_code}\n' -H producer-id:p -H producer-epoch:$1 -H producer-seq:$2 -H stream-seq:$3 -d 3; }
        post 3 1 s1; post 2 0 s2; post 3 2 s1; post 3 2 s2; x -I | grep -o 2200-01-01; x"#;
    assert_prints_in_place(&unpack("09152409/streams"), script, "204 403 409 200 2200-01-01 [10,20,11,21,3]");
}

#[test]
fn a_push_continues() {
    let script = "echo 4 | netchan send logs/a; netchan serve --data-dir hub --listen 127.0.0.1:4747 &
        netchan copy 'logs/*' 127.0.0.1:4747/web1/ --wait 2m; records 127.0.0.1:4747/web1/logs/a";
    assert_prints_in_place(&unpack("09152409/pushes"), script, "1 2 3 4");
}

#[test]
fn a_collector_forgets_the_host_of_a_notice() {
    let script = "echo 3 | netchan send app --data-dir web1; grep -c web2 at
        netchan serve --data-dir web1 --listen 127.0.0.1:4701 --join 127.0.0.1:4701 2>log &
        until grep -qs serving log; do kill -0 $!; sleep 0.02; done
        records app --all --join 127.0.0.1:4701 --position at --cursor archive; grep -c web2 at || true";
    assert_prints_in_place(&unpack("09152409/retired"), script, "1 3 0");
}

#[test]
fn the_history_of_a_bucket_outlasts_its_next_owner() {
    let script = "netchan serve --bucket file:///mnt/bucket 2>log &
        until grep -qs serving log; do kill -0 $!; sleep 0.02; done
        echo new | netchan send x; kill $!; wait $!
        for day in 1 2; do
            netchan restore file:///mnt/bucket --at 2025-01-0${day}T18:00:00Z --data-dir $day; records x --data-dir $day
        done";
    assert_prints_in_place(&unpack("09152409/history"), script, "1 2 3 1 2 3 4");
}
