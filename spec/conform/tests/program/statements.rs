//! The tags of the statements agree with the pages, the cases and the tests of the Rust client.

use std::fs;
use std::path::{Path, PathBuf};

use netchan_conform::{Case, Level, Profile, Role, Statement, cases, statements};

use crate::kit;

const CLIENTS: [Role; 4] = [Role::Receiver, Role::Publisher, Role::Worker, Role::Caller];
/// The tests of the code that a Rust client consists of.
const TESTS_OF_THE_CLIENT: [&str; 4] =
    ["proto/tests", "proto/src/error_code.rs", "node/tests/all/client", "node/tests/all/compression.rs"];

fn in_repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

fn text_below(path: &Path) -> String {
    match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| text_below(&entry.unwrap().path())).collect(),
        Err(_) => fs::read_to_string(path).unwrap(),
    }
}

fn role_of(profile: Profile) -> Role {
    match profile {
        Profile::Receiver => Role::Receiver,
        Profile::Publisher => Role::Publisher,
        Profile::Worker => Role::Worker,
        _ => Role::Node,
    }
}

/// A statement without a valid tag makes `statements` panic.
#[test]
fn each_statement_of_each_page_is_embedded_with_a_tag() {
    for entry in fs::read_dir(in_repository("spec")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "md") {
            let embedded =
                statements().iter().filter(|statement| statement.page == path.file_stem().unwrap());
            assert_eq!(embedded.count(), text_below(&path).matches("**[NC-").count(), "{}", path.display());
        }
    }
}

#[test]
fn the_statement_of_each_scripted_case_binds_its_role() {
    let binds = |case: &Case| {
        let statement = statements().iter().find(|statement| statement.id == case.statement).unwrap();
        matches!(statement.level(role_of(case.profile)), Some(Level::Required | Level::Optional))
    };
    let others: Vec<_> = cases().iter().filter(|case| !binds(case)).map(ToString::to_string).collect();
    assert!(others.is_empty(), "{others:#?}");
}

/// The Rust client passes all cases for clients (`suite/tests/slow/conformance`), so these count too.
#[test]
fn the_tests_of_the_rust_client_cover_each_required_statement_of_its_roles() {
    let tests: String = TESTS_OF_THE_CLIENT.iter().map(|path| text_below(&in_repository(path))).collect();
    let is_required = |it: &&Statement| CLIENTS.iter().any(|role| it.level(*role) == Some(Level::Required));
    let has_case = |id| cases().iter().any(|case| case.statement == id && case.profile != Profile::Server);
    let required: Vec<_> = statements().iter().filter(is_required).map(|statement| statement.id).collect();
    let missing: Vec<_> = required.iter().filter(|id| !tests.contains(**id) && !has_case(**id)).collect();
    assert!(
        required.len() > 100 && missing.is_empty(),
        "of {}, these have no test: {missing:?}",
        required.len()
    );
    println!("{} required statements", required.len());
}

#[test]
fn the_program_lists_the_statements_of_a_role() {
    let lists = |arguments: &[&str], line: &str| {
        let (status, output) = kit(&[&["statements"], arguments].concat());
        assert_eq!(status, 0, "{output}");
        output.lines().any(|listed| listed.starts_with(line))
    };
    assert!(lists(&["receiver"], "NC-FRM-023\trequired\t03-frames\tPING is answered by PONG"));
    assert!(lists(&["receiver"], "NC-STR-040\toptional\t"));
    assert!(!lists(&["receiver", "--level", "required"], "NC-STR-040"));
    assert!(lists(&["publisher"], "NC-PUB-035") && !lists(&["receiver"], "NC-PUB-035"));
}
