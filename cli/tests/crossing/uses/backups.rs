//! Readers that keep their position while the node goes back to a backup.

use super::reading::pattern_of;
use super::{Use, of};
use crate::model::{KEYS_OF_ALL_PARTITIONS, Record};
use crate::world::{End, Outcome, World, records_in, sorted};

pub(super) const USES: &[Use] = &[
    of(&["recv"], "recv --output across a roll-back", into_file),
    of(&["recv"], "recv --files across a roll-back", into_files),
    of(&["recv"], "recv --all across a roll-back", collect),
    of(&["copy"], "copy across a roll-back", copy),
    of(&["copy"], "copy a pattern across a roll-back", push),
    of(&["recv", "restore"], "recv --cursor across a restore", with_cursor),
];

fn into_file(world: &mut World) -> Outcome {
    let file = world.fresh("output");
    across_roll_back(world, &format!("all x --position {file}.at --output {file}"), &format!("cat {file}"))
}

fn into_files(world: &mut World) -> Outcome {
    let dir = world.fresh("files");
    let line = format!("all x --position {dir}.at --output {dir}/ --files");
    let print = format!("find {dir} -name '.*' -prune -o -type f -exec jq -c . {{}} +");
    across_roll_back(world, &line, &print)
}

fn collect(world: &mut World) -> Outcome {
    let file = world.fresh("output");
    let line = format!("up; all x --all --join $AT --position {file}.at --output {file}");
    across_roll_back(world, &line, &format!("cat {file}"))
}

fn copy(world: &mut World) -> Outcome {
    let dir = world.fresh("copy");
    // A copy that is a map would stop at the roll-back.
    let line = format!("netchan copy x y --to-data-dir {dir} --keys indexed");
    across_roll_back(world, &line, &format!("all y --data-dir {dir}"))
}

fn push(world: &mut World) -> Outcome {
    let dir = world.fresh("hub");
    let line = format!("up; netchan copy $AT/{} hub/ --append --data-dir {dir}", pattern_of(world));
    across_roll_back(world, &line, &format!("all 'hub/**' --data-dir {dir}"))
}

/// The cursor goes back with the channel, so only the restore can tell its reader.
fn with_cursor(world: &mut World) -> Outcome {
    if world.model.is_sealed {
        return Err(End::Senseless("a sealed channel is the same as its backup"));
    }
    let (cursor, backup) = (world.fresh("reader"), world.fresh("backup"));
    let reader = format!("all x --cursor {cursor}");
    world.must(r#"down && OPTIONS=${OPTIONS:---bucket file://$PWD/bucket} && up"#)?;
    world.run_after_truncation(&reader)?;
    let is_safe = world.shell.run("[[ $OPTIONS = *safe* ]]").code == 0;
    let model = world.model.clone();
    world.must(&format!("down && cp -a bucket {backup} && up"))?;
    send_to_each_partition(world)?;
    world.must(&reader)?;
    world.must(&format!("down && rm -r data bucket && mv {backup} bucket"))?;
    world.model = model;
    world.must("netchan restore file://$PWD/bucket --take-over && up")?;

    let replacements = send_to_each_partition(world)?;
    world.operate()?;
    let said = world.shell.run(&reader);
    // A bucket in safe mode counts as complete. Only this test has put an older one in its place.
    world.expect(
        &format!("the exit code after {:?}", said.stderr),
        said.code,
        if is_safe { 0 } else { 4 },
    )?;
    let mut seen = records_in(&said.stdout);
    seen.extend(records_in(&world.must(&reader)?));
    // The cleaning of a map may have moved others.
    seen.retain(|record| !world.model.is_map || replacements.contains(record));
    world.expect("the records after the roll-back", sorted(seen), replacements)
}

/// Runs a reader before and after the node loses records that it has read. `print` prints the records that the reader has.
///
/// The reader must report the roll-back once, by the exit code 4, and have each record that replaces the lost ones once.
fn across_roll_back(world: &mut World, reader: &str, print: &str) -> Outcome {
    if world.model.is_sealed {
        return Err(End::Senseless("a sealed channel is the same as its backup"));
    }
    let backup = world.fresh("backup");
    let model = world.model.clone();
    world.must(&format!("down && mkdir -p bucket {backup} && cp -a data bucket {backup} && up"))?;
    send_to_each_partition(world)?;
    let first_run = world.run_after_truncation(reader);
    world.must(&format!("down && rm -r data bucket && mv {backup}/* . && up"))?;
    world.model = model;
    first_run?;

    let replacements = send_to_each_partition(world)?;
    world.operate()?;
    let said = world.shell.run(reader);
    world.expect(&format!("the exit code after {:?}", said.stderr), said.code, 4)?;
    world.must(reader)?;
    let mut kept = records_in(&world.must(print)?);
    kept.retain(|record| replacements.contains(record));
    world.expect("the records after the roll-back", sorted(kept), replacements)
}

fn send_to_each_partition(world: &mut World) -> Outcome<Vec<Record>> {
    let records = KEYS_OF_ALL_PARTITIONS.map(|key| world.draft(key));
    world.send(&records)?;
    Ok(records.into())
}
