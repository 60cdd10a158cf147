//! The formats that the release cd9c3356 has added. Its journals of followed files are tested in `followed`.

use netchan_suite::NatsServer;

use super::{assert_prints_in_place, run, unpack};

#[test]
fn a_bucket_is_restored_from_its_checkpoint_and_its_entries() {
    let script =
        "rm -r data; netchan restore file://$PWD/bucket >/dev/null; records x; records x --cursor reader";
    assert_eq!(run(&unpack("cd9c3356/bucket"), script), "1 2 3 4 3 4");
}

#[test]
fn a_directory_knows_its_bucket_and_adds_to_it() {
    let script = "{ records x 2>&1 || true; } | grep -o file:///mnt/bucket | uniq
        netchan serve --bucket file:///mnt/bucket --bucket-mode safe 2>log &
        until grep -qs serving log; do kill -0 $!; sleep 0.02; done
        echo 5 | netchan send x; kill $!; wait $!
        rm -r data; netchan restore file:///mnt/bucket >/dev/null; records x";
    assert_prints_in_place(&unpack("cd9c3356/bucket"), script, "file:///mnt/bucket 1 2 3 4 5");
}

#[test]
fn only_the_delayed_job_that_is_due_runs() {
    let script =
        "echo new | netchan send jobs; timeout 50 netchan work jobs -- sh -c 'read job; echo $job >>done' &
        until grep -qs new done && grep -q due done; do kill -0 $!; sleep 0.02; done
        kill $!; wait $! || true; sort done";
    assert_eq!(run(&unpack("cd9c3356/delayed"), script), "due new");
}

#[test]
fn the_positions_in_the_logs_of_all_holders_continue() {
    let cluster = r#"for n in 1 2; do
            echo "{\"id\":${n}3}" | netchan send app --data-dir web$n
            netchan serve --data-dir web$n --listen 127.0.0.1:470$n --join 127.0.0.1:4701 &
        done
        all='--all --join 127.0.0.1:4701'; ids() { tr -dc '0-9\n' | sort; }
        until [ "$(records app $all | wc -l)" = 6 ]; do sleep 0.02; done"#;
    let (new, all) = ("13 23", "11 12 13 21 22 23");
    let (steps, expected): (Vec<_>, Vec<_>) = [
        ("records app $all --position stdout.at | ids", new),
        ("records app $all --cursor reader | ids", new),
        ("records app $all --position file.at --output file; ids <file", all),
        ("netchan copy app archive $all; records archive | ids", all),
        (
            "netchan load app app.db --key-field id $all 2>&1 | grep -oE '[0-9]+ (records|new)'",
            "2 records 2 new",
        ),
    ]
    .into_iter()
    .unzip();
    let script = format!("{cluster}\n{}", steps.join("\n"));
    assert_prints_in_place(&unpack("cd9c3356/holders"), &script, &expected.join(" "));
}

#[test]
fn bridges_continue_in_both_directions() {
    let Some(mut server) = NatsServer::start() else { return };
    let (dir, url) = (unpack("cd9c3356/bridges"), server.url());
    server.stop("TERM");
    run(&dir, &format!("cp -r store/. '{}'", server.store().display()));
    server.start_again();
    let cursors = "netchan cursor ls out | grep -oE 'nats-[0-9a-z]+'";
    let before = run(&dir, cursors);
    assert_eq!(before.split(' ').count(), 2);
    // Without its cursor, only the IDs in the stream tell the bridge where it stands.
    let script = format!(
        "for cursor in {before}; do netchan cursor rm out $cursor; done >/dev/null; echo 4 | netchan send out
        netchan bridge out {url}/core --no-follow
        netchan bridge out {url}/shop.a --stream SHOP --no-follow
        netchan bridge {url}/shop.a in --stream SHOP --no-follow; records in"
    );
    assert_eq!(run(&dir, &script), "1 2 3 4");
    assert_eq!(run(&dir, cursors), before, "the names of the cursors");
}
