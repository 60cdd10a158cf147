//! Finds all functions of the handles that return a future in their source code, so that none is forgotten.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

/// The source files, relative to the root of the repository, without those of blocking handles.
const SOURCES: &[&str] = &[
    "node/src/api",
    "node/src/driver",
    "node/src/client/publisher",
    "node/src/event.rs",
    "node/src/reply.rs",
    "adapter-tokio/src",
    "adapter-smol/src",
    "adapter-std/src",
];

/// Only the fuzz targets call the functions of this file, which has no handle.
const FOR_FUZZING: &str = "node/src/driver/fuzzing.rs";

/// This folder has no handle either, and is no public API. The schedule for `PushBuilder::run` drops a lane as a whole.
const FOR_COPIES: &str = "node/src/api/lane";

/// A public function that returns a future.
#[derive(Debug)]
pub(crate) struct Listed {
    /// In the form `Type::function`.
    pub(crate) name: String,
    /// Whether its documentation, or that of the named future, describes what happens when it is dropped.
    pub(crate) says: bool,
    /// Whether it only sends a request, as others do that the schedules drop.
    is_request: bool,
}

/// All such functions.
pub(crate) fn listed() -> Vec<Listed> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let mut texts = Vec::new();
    SOURCES.iter().for_each(|room| read(&root.join(room), &mut texts));
    // Named futures, with `<` if they are generic.
    let futures: Vec<String> = texts
        .iter()
        .flat_map(|text| text.lines())
        .filter_map(|line| line.strip_prefix("impl")?.split_once("Future for ").map(|(_, to)| to))
        .map(|of| of[..=of.find(['<', ' ']).unwrap()].trim_end().to_owned())
        .collect();
    // Methods that set something on a future that was returned before.
    let sets = |name: &str| futures.iter().any(|future| name.split("::").next() == future.strip_suffix('<'));
    let documented: Vec<&String> = futures.iter().filter(|future| says_of_type(&texts, future)).collect();
    let gives = |signature: &str| {
        signature.contains("async fn ")
            || signature.split_once("->").is_some_and(|(_, given)| {
                given.contains("Rt::Output<")
                    || given.contains("impl Future<")
                    || given.contains("BoxFuture<")
                    || futures.iter().any(|future| names(given, future))
            })
    };
    let functions = texts.iter().flat_map(|text| functions(text));
    functions
        // It is no public API, and has no effect of its own: dropping it drops the work that it was given.
        .filter(|function| function.name != "unless_silent")
        .filter(|function| gives(&function.signature) && !sets(&function.name))
        .map(|Function { name, signature, docs, body }| {
            let given = signature.split_once("->").map_or("", |(_, given)| given);
            let says =
                docs.contains("# Cancel safety") || documented.iter().any(|future| names(given, future));
            let is_request = body.contains("self.request(") || body.contains("self.request_pages(");
            Listed { name, says, is_request }
        })
        .collect()
}

/// Whether the documentation of a named future describes what happens when it is dropped.
fn says_of_type(texts: &[String], future: &str) -> bool {
    let of_type = |text: &String| {
        let (before, _) = text.split_once(&format!("\npub struct {future}"))?;
        let docs = before.lines().rev().take_while(|line| line.starts_with("///") || line.starts_with("#["));
        Some(docs.into_iter().any(|line| line == "/// # Cancel safety"))
    };
    texts.iter().filter_map(of_type).any(|says| says)
}

fn read(path: &Path, into: &mut Vec<String>) {
    if path.is_dir() && !path.ends_with(FOR_COPIES) {
        let mut entries: Vec<_> = fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()).collect();
        entries.sort();
        entries.iter().for_each(|entry| read(entry, into));
    } else if path.extension().is_some_and(|extension| extension == "rs") && !path.ends_with(FOR_FUZZING) {
        into.push(fs::read_to_string(path).unwrap());
    }
}

/// Whether `given` contains `future` as a whole word, including `<` if it is generic.
fn names(given: &str, future: &str) -> bool {
    let is_word = |letter: char| letter.is_alphanumeric() || letter == '_';
    given.match_indices(future).any(|(at, _)| {
        let (before, after) = (&given[..at], &given[at + future.len()..]);
        !before.ends_with(is_word)
            && (future.ends_with('<') || !after.starts_with(|next| is_word(next) || next == '<'))
    })
}

/// A public function.
struct Function {
    name: String,
    signature: String,
    docs: String,
    body: String,
}

/// The public functions of a file.
fn functions(text: &str) -> Vec<Function> {
    let (mut of, mut docs, mut found) = (String::new(), String::new(), Vec::new());
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if line.starts_with("impl") {
            let header = line.split(" for ").last().unwrap();
            let header = if header.starts_with("impl") { after_generics(header) } else { header };
            of = header
                .trim()
                .chars()
                .take_while(|letter| letter.is_alphanumeric() || *letter == '_')
                .collect();
        }
        if line == "}" {
            of.clear();
        }
        let line = line.trim_start();
        if line.starts_with("///") {
            docs.push_str(line);
            docs.push('\n');
        } else if line.starts_with("pub ") && line.contains("fn ") {
            let mut signature = line.to_owned();
            while !signature.contains(['{', ';']) {
                signature.push_str(lines.next().unwrap());
            }
            let name = signature.split_once("fn ").unwrap().1;
            let name = name.split(['(', '<']).next().unwrap();
            let name = if of.is_empty() { name.to_owned() } else { format!("{of}::{name}") };
            let end = if of.is_empty() { "}" } else { "    }" };
            let has_body = signature.contains('{') && !signature.ends_with('}');
            let body = if has_body {
                lines.by_ref().take_while(|line| *line != end).collect()
            } else {
                String::new()
            };
            found.push(Function { name, signature, docs: std::mem::take(&mut docs), body });
        } else if !line.starts_with("#[") {
            docs.clear();
        }
    }
    found
}

/// The type of an `impl`.
fn after_generics(header: &str) -> &str {
    let rest = &header["impl".len()..];
    let mut depth = 0;
    for (at, letter) in rest.char_indices() {
        match letter {
            '<' => depth += 1,
            '>' => depth -= 1,
            ' ' if depth == 0 => return &rest[at..],
            _ => {}
        }
    }
    rest
}

/// The functions whose futures the schedules drop: those that this folder gives to `DropCounts::cut`.
pub(crate) fn dropped() -> Vec<String> {
    let mut texts = Vec::new();
    read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/slow/cancel_safety"), &mut texts);
    let names = texts.iter().flat_map(|text| text.split(".cut(").skip(1));
    let names = names.filter_map(|call| call.trim_start().strip_prefix('"')?.split_once('"'));
    let names =
        names.map(|(name, _)| name).filter(|name| !name.contains(|letter: char| letter.is_whitespace()));
    names.map(str::to_owned).collect::<BTreeSet<_>>().into_iter().collect()
}

/// Fails for each function that no schedule drops, that does not document what happens when it is dropped, or
/// that no longer exists.
pub(crate) fn hold_to(dropped: &[String]) {
    let mut wrong = BTreeMap::new();
    let listed = listed();
    for Listed { name, says, is_request } in &listed {
        if !says {
            wrong.insert(name.clone(), "its documentation has no section `# Cancel safety`");
        }
        if !dropped.contains(name) && !is_request {
            wrong.insert(
                name.clone(),
                "no schedule drops its future: add a call to suite/tests/slow/cancel_safety",
            );
        }
    }
    for name in dropped {
        if !listed.iter().any(|listed| listed.name == *name) {
            wrong.insert(name.clone(), "a schedule drops its future, but it is not there");
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
