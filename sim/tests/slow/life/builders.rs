//! Reads the builders' sources, so that a new option cannot stay out of the simulation unnoticed.

#![allow(clippy::unwrap_used, reason = "a panic here is a failed test")]

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::{CAMPAIGN, cluster, keys};

/// The options that no seed draws: a builder, its methods, and the reason.
const EXEMPT: &[(&str, &[&str], &str)] = &[
    (
        "NodeBuilder",
        &["bucket"],
        "this runtime has no buckets, and so no `restore --at`; `--bucket` simulates them",
    ),
    (
        "NodeBuilder",
        &["require_tls", "tls_certificate", "tls_authorities", "known_nodes"],
        "this runtime has no TLS",
    ),
    ("NodeBuilder", &["lan", "find_through_lan"], "this runtime has no multicast DNS"),
    ("NodeBuilder", &["advertise"], "this runtime resolves no names, and maps no ports"),
    (
        "NodeBuilder",
        &["grant", "grant_on", "tokens"],
        "rights only refuse requests, and the oracle expects each role to get through",
    ),
    ("NodeBuilder", &["max_window"], "these sockets hold less than the smallest window, so none grows"),
    ("NodeBuilder", &["listen_on"], "it takes a socket of the operating system, and this runtime has none"),
    ("NodeBuilder", &["in_memory"], "such a node has no peers and no disk, so no fault can reach it"),
    ("NodeBuilder", &["listen_if_free"], "it only keeps a program from the port, as a running server does"),
    (
        "NodeBuilder",
        &["only_reads"],
        "it only leaves the owner's file of a shared folder alone, and these disks are not shared",
    ),
    ("SenderBuilder", &["partitions", "partitioned"], NO_PARTITIONS),
    ("ReceiverBuilder", &["over", "accept_on"], NO_STREAMS),
    ("PatternBuilder", &["partitions"], NO_PARTITIONS),
    ("PatternBuilder", &["over", "accept_on"], NO_STREAMS),
    ("WorkerBuilder", &["over"], NO_STREAMS),
    (
        "TypedBuilder",
        &["transform", "encrypt", "origin", "trust", "wait_for_upgrade"],
        "they concern the encoding of payloads, and not which records are kept",
    ),
    ("TypedBuilder", &["partitions", "partitioned"], NO_PARTITIONS),
];
const NO_PARTITIONS: &str =
    "partitions cannot expire, and the simulation of one node sends, reads and deletes them";
const NO_STREAMS: &str = "they only choose who makes a connection, and `connect_with` is drawn";

/// Adds the public methods of builders that return a builder, from all files below `folder`.
fn add_options(folder: &Path, options: &mut BTreeSet<(String, String)>) {
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            add_options(&path, options);
            continue;
        }
        for block in fs::read_to_string(&path).unwrap().split("\nimpl").skip(1) {
            let block = block.split("\n}").next().unwrap();
            let mut words = block.split('{').next().unwrap().split(|it: char| !it.is_alphanumeric());
            let Some(builder) = words.find(|word| word.ends_with("Builder")) else { continue };
            for method in block.split("\n    pub fn ").skip(1) {
                let signature = method.split('{').next().unwrap();
                let returned = signature.rsplit("->").next().unwrap();
                if signature.contains("self")
                    && (signature.contains("Builder") || returned.trim().starts_with("Self"))
                {
                    options
                        .insert((builder.to_owned(), signature.split(['(', '<']).next().unwrap().to_owned()));
                }
            }
        }
    }
}

#[test]
fn each_option_of_a_builder_is_drawn_or_exempt() {
    let mut options = BTreeSet::new();
    add_options(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../node/src/api"), &mut options);
    let name_of = |path: &str| path.split('<').next().unwrap().rsplit("::").next().unwrap().to_owned();
    let campaigns = [&CAMPAIGN, &cluster::CAMPAIGN, &keys::CAMPAIGN];
    let drawn: BTreeSet<_> = campaigns.iter().flat_map(|it| &it.coverage.options).collect();
    let drawn = drawn.into_iter().map(|(builder, method)| (name_of(builder), method.to_string()));
    let exempt = EXEMPT
        .iter()
        .flat_map(|(builder, methods, _)| methods.iter().map(|it| (builder.to_string(), it.to_string())));
    // An option that is not found would also mean that the sources are misread.
    for option in drawn.chain(exempt) {
        assert!(options.remove(&option), "{option:?} is no option, or is both drawn and exempt");
    }
    assert!(
        options.is_empty(),
        "draw these in sim/src/life/roles, or exempt them with a reason: {options:?}"
    );
}
