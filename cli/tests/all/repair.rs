//! `netchan repair`: damaged data is set aside and reported, and a dry run changes nothing.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::damage::{channel_dir, flip_bit, segment};
use crate::program::{Output, TestDir};
use serde_json::Value;

/// A thousand lines in `app`, in at least two batches, and ten in `other`.
fn channels() -> TestDir {
    let dir = TestDir::new();
    let lines: String = (0..1000).map(|number| format!("line {number}\n")).collect();
    let (front, back) = lines.split_at(lines.find("line 400").unwrap());
    dir.run_with_stdin("send app --listen none", front.as_bytes()).success();
    dir.run_with_stdin("send app --listen none --seal", back.as_bytes()).success();
    dir.run_with_stdin("send other --listen none", &lines.as_bytes()[..70]).success();
    dir
}

/// All files of the data directory, with their content.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        match path.is_dir() {
            true => all.extend(files(&path)),
            false => drop(all.insert(path.clone(), fs::read(&path).unwrap_or_default())),
        }
    }
    all
}

fn json(done: &Output) -> Vec<Value> {
    done.lines().iter().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn a_damaged_batch_is_set_aside_and_all_other_records_stay_valid() {
    let dir = channels();
    let path = segment(&dir, "app");
    flip_bit(&path, 4096 + 70);
    dir.run("verify").code(1);
    let before = files(&dir.path("data"));
    let would = dir.run("repair --dry-run").success();
    assert!(would.stderr.contains("nothing was changed"), "{}", would.stderr);
    assert_eq!(files(&dir.path("data")), before, "a dry run changes nothing");
    let done = dir.run("repair").success();
    assert_eq!(done.lines(), would.lines(), "the dry run prints the same");
    assert!(
        done.stderr.contains(".bad") && done.stderr.lines().count() == 1,
        "printed twice: {}",
        done.stderr
    );
    let lines = done.lines();
    assert!(lines[0].starts_with("repair  app: ") && lines[0].ends_with(" lost"), "{lines:?}");
    assert!(
        lines[1].contains(".log: set aside as channels/") && lines[1].contains(".log.bad, "),
        "{lines:?}"
    );
    // The number of records in the damaged batch varies: a batch has those that arrived together.
    let is_lost = lines[2].contains(", offsets 0-") || lines[2].contains("the record at offset 0 is lost");
    assert!(lines[2].contains("a declared loss; ") && is_lost, "{lines:?}");
    assert!(lines[3].ends_with(" records that are valid"), "{lines:?}");
    assert_eq!(lines[4..], ["ok      other: nothing to repair", "ok      (state): nothing to repair"]);
    assert_eq!(fs::read(path.with_extension("log.bad")).unwrap(), before[&path]);
    let verified = dir.run("verify app").success().lines();
    assert!(verified[0].starts_with("ok ") && verified[1].contains("declared by a repair; "), "{verified:?}");
    // A receiver gets a gap and all other records.
    let report = json(&dir.run("verify app --json").success());
    let lost = report[0]["declared"][0]["to"].as_u64().unwrap();
    assert_eq!(
        (&report[0]["declared"][0]["from"], report[0]["records"].as_u64()),
        (&0.into(), Some(1000 - lost))
    );
    let got = dir.run("recv app --from earliest --no-follow");
    assert!(got.stderr.contains("damaged"), "{}", got.stderr);
    assert_eq!(got.lines().len() as u64, 1000 - lost);
    assert_eq!(got.lines()[0], format!("line {lost}"));
    // A second repair finds nothing.
    let again = dir.run("repair").success();
    assert!(
        again.stderr.is_empty() && again.lines().iter().all(|line| line.starts_with("ok ")),
        "{:?}",
        again.lines()
    );
}

#[test]
fn lost_metadata_files_are_created_again_and_the_consequences_reported() {
    let dir = channels();
    let meta = channel_dir(&dir, "other").join("meta");
    flip_bit(&meta, 20);
    flip_bit(&dir.path("data/node"), 9);
    let refused = dir.run("send other --listen none").code(1);
    assert!(
        refused.stderr.contains("node is damaged: ")
            && refused.stderr.contains("netchan repair sets damaged files aside"),
        "{}",
        refused.stderr
    );
    let report = json(&dir.run("repair ./data --json").success());
    assert_eq!(report.len(), 4);
    assert_eq!((&report[0]["directory"], &report[0]["steps"][0]["to"]), (&"".into(), &"node.bad".into()));
    let of_other = &report[2];
    assert_eq!((&of_other["name"], &of_other["steps"][1]["did"]), (&"other".into(), &"made-meta".into()));
    dir.run("verify").success();
    assert_eq!(dir.run("recv other --from earliest --no-follow").lines().len(), 10);
    flip_bit(&meta, 20);
    let words = dir.run("repair other").success().lines();
    assert!(
        words[2].contains("created anew, with durability sync and no retention; netchan set"),
        "{words:?}"
    );
}

#[test]
fn unrepairable_damage_is_reported_with_a_hint_and_an_error_code() {
    let dir = channels();
    for path in [segment(&dir, "other"), channel_dir(&dir, "other").join("meta")] {
        flip_bit(&path, 20);
    }
    let before = files(&dir.path("data"));
    let done = dir.run("repair").code(1);
    let lines = done.lines();
    assert!(
        lines.iter().any(|line| line.starts_with("  LEFT  channels/") && line.contains("restore its meta"))
    );
    assert!(lines.iter().any(|line| line.starts_with("LEFT    (channels/")), "{lines:?}");
    assert!(done.stderr.contains("LEFT say what to do"), "{}", done.stderr);
    assert_eq!(files(&dir.path("data")), before);
    assert_eq!(
        json(&dir.run("repair --json").code(1))
            .iter()
            .filter(|log| log["left"] != Value::Array(vec![]))
            .count(),
        1
    );
}

#[test]
fn a_repair_that_cannot_start_is_an_error_with_a_hint() {
    let dir = channels();
    for (line, words) in [
        ("repair nobody", "there is no channel nobody in "),
        ("repair ./nowhere", "there is no data directory ./nowhere; --data-dir"),
        ("repair localhost:1/app", "repair it on the machine that has it"),
    ] {
        let done = dir.run(line).code(1);
        assert!(done.stderr.contains(words) && done.stdout.is_empty(), "{line}: {}", done.stderr);
    }
    let (_node, _) = dir.serve("--listen none");
    let held = dir.run("repair app --dry-run").code(1);
    assert!(held.stderr.contains("stop it first: nothing was changed"), "{}", held.stderr);
}

#[test]
fn info_shows_the_digest_of_a_sealed_channel_with_and_without_its_node() {
    let dir = channels();
    let digest = json(&dir.run("verify app --json").success())[0]["digest"].clone();
    assert!(digest.is_string());
    let look = |with: &str| {
        let report = json(&dir.run("info app --json").success());
        assert_eq!(report[0]["digest"], digest, "{with}");
        let row = format!("digest   {}", digest.as_str().unwrap());
        assert!(dir.run("info app").success().lines().contains(&row), "{with}");
        assert_eq!(
            json(&dir.run("info other --json").success())[0]["digest"],
            Value::Null,
            "{with}: not sealed"
        );
    };
    look("without");
    let (_node, _) = dir.serve("--listen none");
    look("with");
}
