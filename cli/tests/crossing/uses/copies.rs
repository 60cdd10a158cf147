//! Copies of a channel: in another channel, in a table, in NATS, and from a bucket.

use super::reading::pattern_of;
use super::{Use, of};
use crate::model::{Record, map_of};
use crate::settings::{self, Source};
use crate::world::{End, Outcome, World, records_in};

pub(super) const USES: &[Use] = &[
    of(&["copy"], "copy", copy),
    of(&["copy"], "copy a pattern", push),
    of(&["copy"], "copy to a node that starts later", copy_to_late_node),
    of(&["load"], "load", load),
    of(&["bridge"], "bridge out and in", bridge),
    of(&["restore"], "restore", restore),
    of(&["restore", "serve"], "restore, and serve that", serve_restored),
    of(&["restore", "serve"], "restore --take-over after a kill", take_over),
    of(&["restore", "copy"], "restore, and copy back", copy_back),
];

fn copy(world: &mut World) -> Outcome {
    let name = world.fresh("copy");
    // The copy of a map stops at a gap, and says to begin anew.
    let line = format!(
        "netchan copy x {name} 2>said; code=$?
         if grep -q 'delete it, and copy again' said; then netchan rm {name} --yes && netchan copy x {name}
         else cat said >&2; (exit $code); fi"
    );
    world.copy_in_two_runs(&line, |world| world.check_channel(&name))?;
    if world.model.has_partitions {
        let (copied, original) = (world.records(&format!("all {name}@0"))?, world.records("all x@0")?);
        world.expect("the first partition", copied, original)?;
    }
    Ok(())
}

fn push(world: &mut World) -> Outcome {
    let hub = world.fresh("hub");
    let line = format!("up; netchan copy {} $AT/{hub}/ --cursor {hub}", pattern_of(world));
    world.copy_in_two_runs(&line, |world| world.check_channel(&format!("'{hub}/**'")))
}

fn copy_to_late_node(world: &mut World) -> Outcome {
    let dir = world.fresh("late");
    world.must(&format!(
        ": >said; netchan copy x $HOST:14749/y --wait 50s 2>said & copier=$!; soon grep -q retrying said
         command netchan serve --data-dir {dir} --listen $HOST:14749 2>/dev/null & late=$!"
    ))?;
    let copied = world.run_after_truncation("wait $copier; code=$?; cat said >&2; (exit $code)");
    world.must("kill $late; wait $late")?;
    copied?;
    world.check_channel(&format!("y --data-dir {dir}"))
}

fn load(world: &mut World) -> Outcome {
    if !world.model.has_json_values {
        return Err(End::Senseless("a table is made of JSON records"));
    }
    let database = world.fresh("table") + ".db";
    let line = format!("netchan load x {database} --key-field id");
    let check = |world: &mut World| {
        let select = "SELECT json_object('key', id, 'payload', json(body) || '') FROM x ORDER BY id";
        let rows = records_in(&world.must(&format!(r#"sqlite3 {database} "{select}""#))?);
        // A record without a key has the ID `none`.
        let with_id = |record: &Record| Record {
            key: if record.key.is_empty() { "none".to_owned() } else { record.key.clone() },
            ..record.clone()
        };
        world.expect("the rows", rows, map_of(&world.model.records.iter().map(with_id).collect::<Vec<_>>()))
    };
    world.copy_in_two_runs(&line, check)?;
    // Not even a gap in a map lets the table differ.
    check(world)
}

fn bridge(world: &mut World) -> Outcome {
    let name = world.fresh("bridged");
    world.must("nats_up")?;
    let line = format!(
        "netchan bridge x $NATS --stream S --cursor {name} --no-follow && netchan bridge $NATS {name} --stream S --no-follow"
    );
    let outcome = world.copy_in_two_runs(&line, |world| world.check_channel(&name));
    world.must("kill -KILL $NATS_SERVER; wait $NATS_SERVER; true")?;
    outcome
}

/// Has the node upload all to a bucket and stop, and restores that. Returns the new data directory.
fn restored(world: &mut World) -> Outcome<String> {
    let dir = world.fresh("restored");
    world.must(r#"down && OPTIONS=${OPTIONS:---bucket file://$PWD/bucket} && up && down"#)?;
    world.run(&format!("netchan restore file://$PWD/bucket --data-dir {dir}"))?;
    Ok(dir)
}

fn restore(world: &mut World) -> Outcome {
    let dir = restored(world)?;
    world.must("up")?;
    world.check_channel(&format!("x --data-dir {dir}"))
}

fn serve_restored(world: &mut World) -> Outcome {
    let dir = restored(world)?;
    world.must(&format!("rm -r data && mv {dir} data && up"))?;
    world.meanwhile()
}

fn take_over(world: &mut World) -> Outcome {
    restored(world)?;
    world.must("up && soon is x '.bucket.lag_bytes == 0' && down KILL && rm -r data")?;
    world.run("netchan restore file://$PWD/bucket --take-over")?;
    world.must("up")?;
    world.meanwhile()
}

/// The manual's way to get a deleted channel back. No kind may be without one.
fn copy_back(world: &mut World) -> Outcome {
    let (dir, name) = (restored(world)?, world.fresh("back"));
    world.must("up")?;
    world.must(&settings::create(&name, world.kind.settings(), &[], Source::Option))?;
    let partitions: &[&str] = if world.model.has_partitions { &["@0", "@1"] } else { &[""] };
    for partition in partitions {
        world.must(&format!("netchan copy x{partition} $AT/{name}{partition} --data-dir {dir}"))?;
    }
    world.check_channel(&name)
}
