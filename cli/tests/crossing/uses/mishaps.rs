//! Uses that meet a full disk, a channel that cannot be opened, or a proxy that cuts their connections.

use super::jobs::{HANDLER, finish_jobs, left_by, new_jobs};
use super::{Use, of};
use crate::model::Record;
use crate::world::{End, Outcome, World, print_lines, sorted};

pub(super) const USES: &[Use] = &[
    of(&["send", "recv", "truncate"], "send, read and delete on a full disk", full_disk),
    of(&["send"], "send as the disk fills", sudden_shortage),
    of(&["ls", "recv", "copy", "retire"], "beside an unreadable channel", unreadable),
    of(&["send", "recv"], "send and recv over a broken link", |world| behind_proxy(world, stream)),
    of(&["work", "http:take"], "work and take over a broken link", |world| behind_proxy(world, workers)),
];

/// A full disk refuses new records and nothing else, and the channel takes them again once there is space.
fn full_disk(world: &mut World) -> Outcome {
    world.must("on_small_disk && fill && truncate --size -3M small/filler")?;
    world.operate()?;
    // The node notices the shortage when it writes the first of them.
    // The cleaning of a map frees the values that were replaced, so only new keys are sure to fill the disk again.
    let keys = match world.model.is_map {
        true => (0..30).map(|_| world.fresh("pad")).collect(),
        false => vec!["pad".to_owned(); 3],
    };
    match keys.iter().try_for_each(|key| world.send_large(&[key], 900_000)) {
        Err(End::Refused(why)) if world.model.is_sealed || why.contains("DISK_FULL") => {}
        other => return world.wrong(format_args!("a record for a full disk: {other:?}")),
    }
    let read = |world: &mut World| {
        let cursor = world.fresh("reader");
        world.check_channel(&format!("x --cursor {cursor}"))
    };
    match read(world) {
        // On a short volume the cleaning waits for no reader (docs/keys.md). One that is told of a gap reads again.
        Err(End::Wrong(why)) if world.model.is_map && why.starts_with("exit code 3") => read(world)?,
        outcome => outcome?,
    }
    let made_smaller = match world.model.is_map {
        true => world.store(&[Record::deletion("ann")], "netchan send x --delete-key ann"),
        false => world.run("netchan truncate x --before now --yes").map(|_| world.model.truncate()),
    };
    if made_smaller.is_err() && !world.model.is_sealed {
        return world.wrong(format_args!("it cannot be made smaller: {made_smaller:?}"));
    }
    world.must("rm small/filler")?;
    if !world.model.is_sealed {
        let again = [world.draft("ann")];
        let send = format!("{} | netchan send x $SPLIT -K ' '", print_lines(&again));
        world.store(&again, &format!("again() {{ {send}; }}; soon again"))?;
    }
    world.must("on_usual_disk").map(drop)
}

/// The node has not noticed yet that another program has taken all space. The sender is refused, or says that its record is queued.
fn sudden_shortage(world: &mut World) -> Outcome {
    let record = [world.draft("pad")];
    world.must(&format!(
        r"on_small_disk && fill; printf '%s%900000s\n' 'pad {}' '' >large; : >said
          netchan send x $SPLIT -K ' ' <large 2>said & sender=$!; soon [ -s said ]",
        record[0].payload()
    ))?;
    let code = world.shell.run("rm small/filler; wait $sender").code;
    match (code, world.shell.read("said")) {
        (0, said) if said.contains("there is space") => world.model.records.extend(record),
        (1, said) if said.contains("stores the records that it has queued") => {
            world.model.records.extend(record)
        }
        (1, said) if said.contains("DISK_FULL") || world.model.is_sealed => {}
        (code, said) => return world.wrong(format_args!("exit code {code}: {said}")),
    }
    world.must("on_usual_disk").map(drop)
}

/// No command that covers a channel succeeds while that cannot be opened, and `x` stays readable.
fn unreadable(world: &mut World) -> Outcome {
    // An earlier use may have given the node a bucket.
    if world.shell.run("[[ $OPTIONS = *--bucket* ]]").code == 0 {
        return Err(End::Senseless("the bucket has another copy of each segment"));
    }
    world.must(
        r#"segment() { echo data/channels/$(netchan ls $1 --json | jq -rs '.[0].log')/*.log; }
           up && netchan create unreadable && netchan create unused && broken=$(segment unreadable) && other=$(segment unused) &&
           down && cp $other $broken"#,
    )?;
    let commands = [
        "netchan ls",
        "all 'un*'",
        "netchan copy 'un*' pushed/",
        "netchan retire '**' --cursor archive --wait 0s",
    ];
    for node in ["down", "up"] {
        world.must(node)?;
        for command in commands {
            let code = world.shell.run(&format!("{command} >/dev/null 2>said")).code;
            let said = world.shell.read("said");
            if code != 1 || !said.contains("unreadable") {
                return world.wrong(format_args!("{command} ends with {code}: {said}"));
            }
        }
        world.check_channel("x")?;
    }
    world.must("netchan rm unreadable --yes && netchan rm unused --yes").map(drop)
}

fn behind_proxy(world: &mut World, run: fn(&mut World) -> Outcome) -> Outcome {
    let seed = world.operator.as_mut().map_or(0, |random| random.below(1 << 32));
    world.must(&format!("up; proxy_up {seed}"))?;
    let outcome = run(world);
    world.must("kill $PROXY; wait $PROXY; true")?;
    outcome
}

fn stream(world: &mut World) -> Outcome {
    let (records, cursor) = (new_jobs(world), world.fresh("reader"));
    if !world.model.is_sealed {
        let send = "netchan send $CUT_AT/x --wait 50s $SPLIT -K ' '";
        world.store(&records, &format!("{} | {send}", print_lines(&records)))?;
    }
    world.read_in_two_runs(&format!("all $CUT_AT/x --wait 50s --cursor {cursor}"))
}

/// Native and HTTP workers share a group. A job may be done twice, and none is left out or dies without a reason.
fn workers(world: &mut World) -> Outcome {
    let (jobs, group) = (new_jobs(world), world.fresh("group"));
    let options =
        format!("--wait 50s --group {group} -j 2 --retries 1000 --no-retry-exit 1 --retry-delay 1ms");
    world.must(&format!("rm -f stop; web_worker {group} >/dev/null 2>&1 & web=$!"))?;
    // The native worker could do all jobs alone. Neither gets any once an earlier group has sealed the results.
    if !world.model.is_map && world.model.records.iter().any(|record| record.value.is_some()) {
        world.must(&format!(
            "has_answered() {{ all 'x*.*' | grep '\"{group}\"' >/dev/null || is x.results .sealed; }}; soon has_answered"
        ))?;
    }
    world.must(&format!("command netchan work $CUT_AT/x {options} -- {HANDLER} 2>said & worker=$!"))?;
    if !world.model.is_sealed {
        world.send(&jobs)?;
    }
    world.meanwhile()?;
    let finished = finish_jobs(world, &format!("$CUT_AT/x {options}"));
    world.must("touch stop; kill -KILL $worker; wait $worker $web; true")?;
    finished?;
    let (done, dead) = world.model.fates();
    for (ending, expected) in [("dead", dead), ("results", done)] {
        let [mut found, mut expected] = [left_by(world, &group, ending)?, sorted(expected)];
        found.dedup();
        expected.dedup();
        world.expect(ending, found, expected)?;
    }
    Ok(())
}
