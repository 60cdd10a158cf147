//! Reads the builders' sources, so that a new option cannot stay out of the simulation unnoticed.

#![allow(clippy::unwrap_used, reason = "a panic here is a failed test")]

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use netchan_sim::life::NOT_DRAWN;

use super::{CAMPAIGN, cluster, keys, takeover};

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
    let campaigns = [&CAMPAIGN, &cluster::CAMPAIGN, &keys::CAMPAIGN, &takeover::CAMPAIGN];
    let drawn: BTreeSet<_> = campaigns.iter().flat_map(|it| &it.coverage.options).collect();
    let drawn = drawn.into_iter().map(|(builder, method)| (name_of(builder), method.to_string()));
    let exempt = NOT_DRAWN
        .iter()
        .flat_map(|it| it.options)
        .flat_map(|(builder, methods)| methods.iter().map(|it| (builder.to_string(), it.to_string())));
    // An option that is not found would also mean that the sources are misread.
    for option in drawn.chain(exempt) {
        assert!(options.remove(&option), "{option:?} is no option, or is both drawn and exempt");
    }
    assert!(
        options.is_empty(),
        "draw these in sim/src/life/roles, or list them in not_drawn.rs: {options:?}"
    );
}
