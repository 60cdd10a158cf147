//! The keys of loaded rows, which the release 48b19221 has added, and its channels and buckets.

use super::{assert_prints_in_place, run, unpack};

/// Prints a part of each channel that `in_bucket` has made, and runs the job that is open. A restored cursor is rolled back.
const CONTENTS: &str =
    "records plain --cursor reader || [ $? = 4 ]; records sealed; netchan get accounts ann --history
    records jobs.dead; netchan work jobs --no-follow -- sh -c 'cat >>done'; cat done; echo";

#[test]
fn a_deletion_removes_the_row_that_the_release_has_loaded_from_its_key() {
    let dir = unpack("48b19221/row_keys");
    let database = rusqlite::Connection::open(dir.path("shop.db")).unwrap();
    // A load from the start would bring it back, and note the keys again.
    database.execute_batch("DELETE FROM orders WHERE id = '3'").unwrap();
    run(
        &dir,
        r#"netchan send orders --delete-key ann; echo '{"id":4,"item":"milk"}' | netchan send orders --key joe"#,
    );
    run(&dir, "netchan load orders shop.db --key-field id");
    let query = "SELECT group_concat(body ->> 'item' ORDER BY id) FROM orders";
    let items: String = database.query_row(query, [], |row| row.get(0)).unwrap();
    assert_eq!(items, "rice,milk");
}

#[test]
fn records_that_the_release_has_not_checked_stay_and_their_channels_go_on() {
    let dir = unpack("48b19221/unchecked");
    run(&dir, "netchan verify");
    run(&dir, "echo 5 | netchan send prices --key tea; echo 2 | netchan send events");
    run(&dir, "echo new | netchan send shops --partitions 2 --key ann");
    assert_eq!(run(&dir, "records 'shops@*' --format %s | sort"), "in-0 in-1 new");
    assert_eq!(run(&dir, "records prices --format %s"), "long 4 5");
    assert_eq!(run(&dir, "records events --format %s"), "1 no JSON 2");
    run(&dir, "netchan verify");
}

#[test]
fn a_bucket_of_either_mode_is_restored_whole() {
    for mode in ["safe", "backup"] {
        let dir = unpack(&format!("48b19221/{mode}"));
        run(&dir, "rm -r data; netchan restore file://$PWD/bucket; netchan verify");
        assert_eq!(run(&dir, CONTENTS), "3 1 2 3 1 3 2 3", "{mode}");
    }
}

#[test]
fn a_directory_goes_on_with_its_bucket_and_the_options_that_it_had() {
    for mode in ["safe", "backup"] {
        let script = format!(
            "netchan serve --bucket file:///mnt/bucket --bucket-mode {mode} --keep-age 36500d 2>log &
            until grep -qs serving log; do kill -0 $!; sleep 0.02; done
            {CONTENTS}
            echo 4 | netchan send plain; kill $!; wait $!
            rm -r data; netchan restore file:///mnt/bucket >/dev/null; records plain --cursor reader || [ $? = 4 ]"
        );
        assert_prints_in_place(&unpack(&format!("48b19221/{mode}")), &script, "3 1 2 3 1 3 2 3 4");
    }
}

#[test]
fn the_list_of_nodes_with_tls_is_no_fault_of_a_directory_or_its_copy() {
    let dir = unpack("48b19221/backup");
    assert_eq!(run(&dir, "cat data/tls-nodes"), "127.0.0.1:4747");
    run(&dir, "cp -a data copy");
    for command in ["verify", "repair --dry-run", "ls", "verify --data-dir copy"] {
        let said = run(&dir, &format!("netchan {command} 2>&1"));
        assert!(!said.contains("tls-nodes"), "{command}: {said}");
    }
}
