//! `load` of channels whose keys are deleted.

use netchan::Keys;

use super::{create_small, json, put};
use crate::program::{TestDir, wait_until};

fn ids(dir: &TestDir) -> String {
    let database = rusqlite::Connection::open(dir.path("shop.db")).unwrap();
    let query = "SELECT coalesce(group_concat(id, ' '), '') FROM (SELECT id FROM t ORDER BY id)";
    database.query_row(query, [], |row| row.get(0)).unwrap()
}

/// Loads, and returns what the command says.
#[track_caller]
fn load(dir: &TestDir, words: &str) -> String {
    dir.run(&format!("load {words} shop.db --table t --key-field id")).success().stderr
}

/// Replaces the key `busy` until the cleaning has removed all present records.
fn have_it_cleaned(dir: &TestDir) {
    let end = json(dir, "info users")["next"].as_u64();
    wait_until("the cleaning", || {
        put(dir, "users", &format!("busy={{\"id\":\"busy\"}}{:20000}\n", "").repeat(4));
        (json(dir, "info users")["first"].as_u64() >= end).then_some(())
    });
}

#[test]
fn a_deletion_removes_the_row_of_its_key_whatever_its_id_and_the_filter_are() {
    let dir = TestDir::new();
    put(&dir, "users", "ann={\"id\":1}\nbob={\"id\":2}\n1={\"id\":3}\n");
    let words = "users --filter json.id>0";
    load(&dir, words);
    dir.run("send users --delete-key 1 --delete-key bob --delete-key nobody").success();
    assert!(load(&dir, words).contains("2 deleted"));
    assert_eq!(ids(&dir), "1");
    put(&dir, "users", "bob={\"id\":2}\n");
    load(&dir, words);
    assert_eq!(ids(&dir), "1 2");
}

#[test]
fn a_deletion_that_a_trigger_refuses_stops_no_load_also_after_a_cleaning() {
    for effect in ["ABORT", "ROLLBACK"] {
        let dir = TestDir::new();
        create_small(&dir, &[("users", Keys::Latest)]);
        put(&dir, "users", "1={\"id\":1}\n");
        load(&dir, "users");
        let trigger =
            format!("CREATE TRIGGER kept BEFORE DELETE ON t BEGIN SELECT raise({effect}, 'rows stay'); END");
        rusqlite::Connection::open(dir.path("shop.db")).unwrap().execute_batch(&trigger).unwrap();
        dir.run("send users --delete-key 1").success();
        put(&dir, "users", "2={\"id\":2}\n");
        assert!(load(&dir, "users").contains("rows stay"));
        assert_eq!(ids(&dir), "1 2");
        have_it_cleaned(&dir);
        assert!(load(&dir, "users").contains("refuses to delete"));
        assert_eq!(ids(&dir), "1 2 busy");
    }
}

#[test]
fn with_a_filter_of_values_a_cleaning_is_a_loss_and_removes_no_row() {
    let dir = TestDir::new();
    create_small(&dir, &[("users", Keys::Latest)]);
    put(&dir, "users", "1={\"id\":1,\"new\":1}\n");
    load(&dir, "users --filter json.new==1");
    put(&dir, "users", "1={\"id\":1,\"new\":0}\n");
    have_it_cleaned(&dir);
    dir.run("load users --filter json.new==1 shop.db --table t --key-field id").code(3);
    assert_eq!(ids(&dir), "1");
}

#[test]
fn a_cleaning_takes_no_deletion_from_the_table_and_undoes_no_correction() {
    let dir = TestDir::new();
    create_small(&dir, &[("users", Keys::Latest)]);
    put(&dir, "users", "ann={\"id\":\"ann\",\"age\":1}\nbob={\"id\":\"bob\"}\ncid={\"id\":\"cid\"}\n");
    have_it_cleaned(&dir);
    load(&dir, "users");
    put(&dir, "fixes", "ann={\"id\":\"ann\",\"age\":2}\ndan={\"id\":\"dan\"}\n");
    load(&dir, "fixes");
    dir.run("send users --delete-key bob").success();
    have_it_cleaned(&dir);
    let said = load(&dir, "users");
    assert!(said.contains("1 deleted") && !said.contains("changed"), "{said}");
    assert_eq!(ids(&dir), "ann busy cid dan");
}
