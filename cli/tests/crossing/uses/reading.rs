//! The modes of `recv` and `get`.

use super::{Use, of};
use crate::model::{KEYS_OF_ALL_PARTITIONS, Record, map_of};
use crate::world::{End, Outcome, World, records_in, sorted};

pub(super) const USES: &[Use] = &[
    of(&["recv"], "recv a pattern at an address", pattern),
    of(&["recv"], "recv --all", all_nodes),
    of(&["recv"], "recv, live", live),
    of(&["recv"], "recv --since", since),
    of(&["recv", "truncate"], "recv --since, after a truncation", since_truncated),
    of(&["recv"], "recv --last", last),
    of(&["recv"], "recv --filter", filtered),
    of(&["recv"], "recv --cursor", with_cursor),
    of(&["recv"], "recv --position --exec", with_command),
    of(&["recv"], "recv --position --output", into_file),
    of(&["recv"], "recv --each-key", each_key),
    of(&["recv"], "recv --each-key, slowly", each_key_slowly),
    of(&["recv"], "recv --each-key by age", each_key_by_age),
    of(&["get"], "get", newest),
    of(&["get"], "get --history", history),
];

/// A pattern that matches the channel or its partitions, and not its results.
pub(super) fn pattern_of(world: &World) -> &'static str {
    if world.model.has_partitions { "'x@*'" } else { "'*x'" }
}

fn pattern(world: &mut World) -> Outcome {
    let seen = world.records(&format!("up; all $AT/{}", pattern_of(world)))?;
    world.expect_all("the pattern", &seen)
}

fn all_nodes(world: &mut World) -> Outcome {
    let seen = world.records("up; all x --all --join $AT")?;
    world.expect_all("the collector", &seen)
}

fn live(world: &mut World) -> Outcome {
    if world.model.is_sealed {
        return Err(End::Senseless("a sealed channel gets no more records"));
    }
    world.must("up; command netchan recv x --from earliest --json >seen 2>said & reader=$!")?;
    // While no node runs, a new reader is refused a directory that needs its bucket.
    await_marker(world, "ann")?;
    world.meanwhile()?;
    // Each partition gets a last record, so that the reader is known to have all.
    for key in KEYS_OF_ALL_PARTITIONS {
        await_marker(world, key)?;
    }
    world.must("kill $reader; wait $reader; true")?;
    if world.model.is_map && !world.shell.read("said").is_empty() {
        return Ok(()); // it has fallen behind the cleaning, and has said so
    }
    world.expect_all("the receiver", &records_in(&world.shell.read("seen")))
}

/// Sends a record, and waits until the file `seen` has it.
fn await_marker(world: &mut World, key: &str) -> Outcome {
    let marker = world.draft(key);
    world.send(std::slice::from_ref(&marker))?;
    let text = serde_json::json!(marker.payload());
    world.must(&format!("soon grep -qF '{text}' seen")).map(drop)
}

/// Returns the number of records so far, and sets `$time` to a moment after them.
fn mark_time(world: &mut World) -> Outcome<usize> {
    world.must("time=$(date +%FT%T.%NZ)")?;
    Ok(world.model.records.len())
}

fn since(world: &mut World) -> Outcome {
    let count = mark_time(world)?;
    let later = [world.draft("ann"), world.draft("eve")];
    if !world.model.is_sealed {
        world.send(&later)?;
    }
    let seen = world.records("netchan recv x --since $time --no-follow --json")?;
    if world.model.is_map {
        // The cleaning may have moved older records meanwhile.
        return world.expect(
            "the later records",
            later.iter().all(|it| seen.contains(it)),
            !world.model.is_sealed,
        );
    }
    world.expect("the later records", sorted(seen), sorted(world.model.records[count..].to_vec()))
}

/// A time is a gap exactly if records after it were deleted.
fn since_truncated(world: &mut World) -> Outcome {
    mark_time(world)?;
    let later = [world.draft("ann")];
    world.send(&later)?;
    world.run("netchan truncate x --before now --yes")?;
    world.model.truncate();
    world.operate()?;
    let said = world.shell.run("netchan recv x --since $time --no-follow");
    world.expect(&format!("the exit code after {:?}", said.stderr), said.code, 3)?;
    mark_time(world)?;
    world.must("netchan recv x --since $time --no-follow").map(drop)
}

fn last(world: &mut World) -> Outcome {
    if world.model.is_map || world.model.has_partitions {
        return Err(End::Senseless(
            "the model does not know which records of a map or a partition are the last",
        ));
    }
    let seen = world.records("netchan recv x --last 2 --no-follow --json")?;
    let records = &world.model.records;
    world.expect("the last records", &seen[..], &records[records.len().saturating_sub(2)..])
}

fn filtered(world: &mut World) -> Outcome {
    let seen = world.records(r#"all x --filter "key == 'ann'""#)?;
    let expected: Vec<_> = world.model.records.iter().filter(|record| record.key == "ann").cloned().collect();
    world.expect("the records of a key", world.model.view(&seen), world.model.view(&expected))
}

fn with_cursor(world: &mut World) -> Outcome {
    let cursor = world.fresh("reader");
    world.read_in_two_runs(&format!("all x --cursor {cursor}"))
}

fn with_command(world: &mut World) -> Outcome {
    let file = world.fresh("position");
    world.read_in_two_runs(&format!("all x --position {file} --batch 100 --exec cat"))
}

fn into_file(world: &mut World) -> Outcome {
    let file = world.fresh("output");
    world.copy_in_two_runs(&format!("all x --position {file}.at --output {file}"), |world| {
        world.expect_all("the file", &records_in(&world.shell.read(&file)))
    })
}

const EACH_KEY: &str = "recv x --current --each-key --no-follow --json";

/// The map of the model, without the records that have no key.
fn current(records: &[Record]) -> Vec<Record> {
    with_keys(map_of(records))
}

fn with_keys(mut records: Vec<Record>) -> Vec<Record> {
    records.retain(|record| !record.key.is_empty());
    sorted(records)
}

fn each_key(world: &mut World) -> Outcome {
    let seen = records_in(&world.run_after_truncation(&format!("netchan {EACH_KEY}"))?);
    world.expect("the values", with_keys(seen), current(&world.model.records))
}

/// A reader that stops after its first record still gets each key that does not change meanwhile.
fn each_key_slowly(world: &mut World) -> Outcome {
    if world.model.is_sealed {
        return Err(End::Senseless("nothing happens to a sealed channel while its reader waits"));
    }
    // They are more than the window and the pipe can hold.
    world.send_large(&["big1", "big2", "big3", "big4", "big5", "big6", "big7", "big8"], 400_000)?;
    let before = current(&world.model.records);
    world.must(&format!(
        "up; rm -f begun go; netchan {EACH_KEY} --max-window 1M 2>said |
           {{ read -r line; echo \"$line\"; touch begun; soon [ -e go ]; cat; }} >seen & reader=$!
         soon [ -e begun ]"
    ))?;
    world.meanwhile()?;
    world.must("touch go; wait $reader || { cat said >&2; false; }")?;
    let (seen, after) = (records_in(&world.shell.read("seen")), current(&world.model.records));
    let missed: Vec<_> =
        before.iter().filter(|record| after.contains(record) && !seen.contains(record)).collect();
    world.expect("the unchanged values that it has missed", missed, Vec::new())
}

fn each_key_by_age(world: &mut World) -> Outcome {
    let count = mark_time(world)?;
    world.meanwhile()?;
    if world.model.records.is_empty() {
        return Err(End::Senseless("an empty channel has no value whose age could be checked"));
    }
    let seen =
        records_in(&world.run_after_truncation(&format!(r#"netchan {EACH_KEY} --filter "time < $time""#))?);
    let mut silent = current(&world.model.records);
    silent.retain(|record| world.model.records[..count].contains(record));
    world.expect("the keys that are silent", with_keys(seen), silent)
}

/// Runs `get`, for which the exit code 6 means no record.
fn get(world: &mut World, words: &str) -> Outcome<Vec<Record>> {
    match world.shell.run(&format!("netchan get x {words} --json")) {
        said if said.code == 6 => Ok(Vec::new()),
        said => world.accept(said).map(|printed| records_in(&printed)),
    }
}

fn newest(world: &mut World) -> Outcome {
    for key in ["ann", "dan", "nobody"] {
        let found = get(world, key)?;
        world.expect(key, found, map_of(&world.model.history(key)))?;
    }
    Ok(())
}

fn history(world: &mut World) -> Outcome {
    let found = get(world, "ann --history")?;
    world.expect("the history", world.model.view(&found), world.model.view(&world.model.history("ann")))
}
