//! Each use on a fresh channel of each kind.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Instant;

use serde_json::Value;

use crate::kinds::Kind;
use crate::program::{TestDir, is_missing};
use crate::settings;
use crate::uses::{self, Use};
use crate::world::{End, World};

const TABLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/crossing/table.txt");
const NAME_WIDTH: usize = 38;
const LEGEND: &str = "\
ok       it agrees with the model
refused  it is refused by name, and leaves the channel as it was
-        it makes no sense, for the reason that the use gives
";

/// Returns true if the test must be skipped.
pub(crate) fn lacks_tools() -> bool {
    let can_mount = TestDir::new().shell("unshare --map-root-user --mount true").status().unwrap().success();
    if !can_mount {
        assert!(std::env::var_os("NETCHAN_TOOLS").is_none(), "mounts are not allowed");
        netchan_suite::skip("user namespaces that can mount");
    }
    !can_mount || ["curl", "jq", "python3", "sqlite3", "nats-server"].into_iter().any(is_missing)
}

/// The mark that `table.txt` has in a cell.
pub(crate) fn stored_mark(name: &str, kind: Kind) -> Option<&'static str> {
    let column = Kind::ALL.iter().position(|it| *it == kind).unwrap();
    let start = format!("{name:NAME_WIDTH$}");
    let cells = include_str!("table.txt").lines().find_map(|line| line.strip_prefix(&start))?;
    cells.split_whitespace().nth(column)
}

/// An operation of the OpenAPI description.
pub(crate) struct Operation {
    pub(crate) id: String,
    pub(crate) method: String,
    pub(crate) path: String,
}

pub(crate) fn operations() -> Vec<Operation> {
    let description: Value =
        serde_json::from_str(include_str!("../../../connectors/http/src/openapi.json")).unwrap();
    let mut operations = Vec::new();
    for (path, methods) in description["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let Some(id) = operation["operationId"].as_str() else { continue };
            operations.push(Operation {
                id: id.to_owned(),
                method: method.to_uppercase(),
                path: path.clone(),
            });
        }
    }
    operations
}

#[test]
fn every_command_and_route_has_a_use_or_a_reason() {
    let dir = TestDir::new();
    dir.run("man pages").success();
    let pages = std::fs::read_dir(dir.path("pages")).unwrap().map(|page| page.unwrap().file_name());
    let commands = pages
        .filter_map(|page| Some(page.to_str()?.strip_prefix("netchan-")?.strip_suffix(".1")?.to_owned()));
    let all: BTreeSet<String> =
        commands.chain(operations().iter().map(|it| format!("http:{}", it.id))).collect();
    let excused = uses::WITHOUT_CHANNELS.iter().flat_map(|(names, _)| *names);
    let crossed = uses::all().into_iter().flat_map(|it| it.of).chain(excused).map(|name| (*name).to_owned());
    assert_eq!(all, crossed.collect());
}

#[test]
fn every_setting_of_a_channel_is_tried() {
    let dir = TestDir::new();
    let options = |command: &str| -> BTreeSet<String> {
        let help = dir.run(&format!("{command} -h")).success().lines();
        help.iter()
            .filter_map(|line| Some(line.strip_prefix("      --")?.split(' ').next()?.to_owned()))
            .collect()
    };
    // Those that `seal` has too are about the connection.
    let own = &(&options("create") | &options("set")) - &options("seal");
    let own = &own - &BTreeSet::from(["json".to_owned()]);
    assert_eq!(own, settings::ALL.iter().map(|setting| setting.option.to_owned()).collect());
}

/// The mark of each cell of a kind, and the reports of those that are wrong.
fn column(kind: Kind, uses: &[Use]) -> (Vec<&'static str>, Vec<String>) {
    let mut world = World::new(kind, kind.source());
    let saved = world.save();
    let (mut marks, mut failures) = (Vec::new(), Vec::new());
    for Use { name, run, .. } in uses {
        let began = Instant::now();
        world.go_back(&saved);
        let outcome = world.judge(*run);
        let said = outcome.as_ref().map_or_else(End::to_string, |()| "ok".to_owned());
        println!(
            "{:5.1} s  {name}, {kind:?}: {:.400}",
            began.elapsed().as_secs_f64(),
            said.replace('\n', " ")
        );
        marks.push(match outcome {
            Err(End::Wrong(what)) => {
                failures.push(format!("## {name}, {kind:?}: {what}\n{}\n", world.script()));
                "WRONG"
            }
            Ok(()) => "ok",
            Err(End::Refused(_)) => "refused",
            Err(End::Senseless(_)) => "-",
        });
    }
    (marks, failures)
}

/// Maps the items in so many threads. Most of the time goes to processes and their syncs.
pub(crate) fn in_threads<T: Sync, U: Send>(
    threads: usize,
    items: &[T],
    work: impl Fn(&T) -> U + Sync,
) -> Vec<U> {
    let (waiting, results) = (Mutex::new(items.iter().enumerate()), Mutex::new(Vec::new()));
    let next = || waiting.lock().unwrap().next();
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while let Some((index, item)) = next() {
                    let result = work(item);
                    results.lock().unwrap().push((index, result));
                }
            });
        }
    });
    let mut results = results.into_inner().unwrap();
    results.sort_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

#[test]
fn each_cell_agrees_with_the_model_or_is_refused_by_name() {
    if lacks_tools() {
        return;
    }
    let wanted = |variable| std::env::var(variable).unwrap_or_default();
    let (use_text, kind_text) = (wanted("NETCHAN_USE"), wanted("NETCHAN_KIND"));
    let uses: Vec<_> = uses::all().into_iter().filter(|it| it.name.contains(&use_text)).collect();
    let kinds: Vec<_> =
        Kind::ALL.into_iter().filter(|kind| format!("{kind:?}").contains(&kind_text)).collect();
    assert!(!uses.is_empty() && !kinds.is_empty(), "no cell is selected; table.txt has the names");
    let (marks, failures): (Vec<_>, Vec<_>) =
        in_threads(kinds.len(), &kinds, |kind| column(*kind, &uses)).into_iter().unzip();

    let line = |name: &str, cells: Vec<String>| {
        let cells: String = cells.iter().map(|cell| format!("{cell:12}")).collect();
        format!("{name:NAME_WIDTH$}{}\n", cells.trim_end())
    };
    let mut table = format!("{LEGEND}\n") + &line("", kinds.iter().map(|kind| format!("{kind:?}")).collect());
    for (index, it) in uses.iter().enumerate() {
        table += &line(it.name, marks.iter().map(|column| column[index].to_owned()).collect());
    }
    assert!(failures.concat().is_empty(), "{}\n{table}", failures.concat().join("\n"));
    if !use_text.is_empty() || !kind_text.is_empty() {
        for (kind, marks) in kinds.iter().zip(marks) {
            for (Use { name, .. }, mark) in uses.iter().zip(marks) {
                let stored = stored_mark(name, *kind).unwrap_or(mark);
                assert_eq!(mark, stored, "{name}, {kind:?}; only a run of all cells writes table.txt");
            }
        }
        return;
    }
    if std::env::var_os("UPDATE_TABLE").is_some() {
        std::fs::write(TABLE, &table).unwrap();
    }
    // A use that has worked must not turn into a refusal unnoticed.
    let stored = std::fs::read_to_string(TABLE).unwrap();
    let changed: Vec<_> = table.lines().filter(|line| !stored.lines().any(|known| known == *line)).collect();
    assert!(
        table == stored,
        "these lines differ from table.txt, which UPDATE_TABLE=1 writes:\n{}",
        changed.join("\n")
    );
}
