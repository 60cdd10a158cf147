//! The modes of `send`.

use super::{Use, of};
use crate::model::Record;
use crate::world::{End, Outcome, World, print_json, print_lines, records_in};

pub(super) const USES: &[Use] = &[
    of(&["send"], "send", lines),
    of(&["send"], "send to an address", remote),
    of(&["send"], "send a line without a key", without_key),
    of(&["send"], "send a line that is no JSON", not_json),
    of(&["send"], "send a key of 1,025 bytes", long_key),
    of(&["send"], "send a key to another partition", foreign_key),
    of(&["send"], "send --delay", delayed),
    of(&["send"], "send --queue", |world| protected(world, "--queue", ".retention.queue")),
    of(&["send"], "send --keys indexed", |world| protected(world, "--keys indexed", r#".keys != "none""#)),
    of(&["send"], "send --resume", resumed),
    of(&["send"], "send --follow", followed),
    of(&["send"], "send --delete-key", deletion),
    of(&["send"], "send --if-keys-unchanged", conditional),
    of(&["send"], "send --seal", sealing),
];

fn lines(world: &mut World) -> Outcome {
    let records = [world.draft("ann"), world.draft("eve")];
    world.store(&records, &format!("{} | netchan send x $SPLIT -K ' '", print_lines(&records)))
}

fn remote(world: &mut World) -> Outcome {
    let records = [world.draft("ann"), world.draft("eve")];
    world.store(&records, &format!("up; {} | netchan send $AT/x $SPLIT --json", print_json(&records)))
}

/// A record that the channel cannot take ends the command, and those before it are stored.
fn without_key(world: &mut World) -> Outcome {
    if world.model.has_partitions {
        return Err(End::Senseless("records without a key have no order among the partitions"));
    }
    let before = world.draft("ann");
    let keyless = Record { key: String::new(), ..world.draft("none") };
    let input = format!("{} '{}'", print_lines(std::slice::from_ref(&before)), keyless.payload());
    let sent = world.run(&format!("{input} >lines; netchan send x -K ' ' <lines"));
    if !world.model.is_sealed {
        world.model.records.push(before);
    }
    sent.map(|_| world.model.records.push(keyless))
}

/// Sends a record that breaks a rule of the channel.
fn refused(world: &mut World, target: &str, record: Record) -> Outcome {
    world.run(&format!("up; {} | netchan send $AT/{target} -K ' '", print_lines(&[record])))?;
    world.wrong("the channel has taken the record")
}

fn not_json(world: &mut World) -> Outcome {
    if !world.model.is_json {
        return Err(End::Senseless("only a channel of JSON looks at its payloads"));
    }
    refused(world, "x $SPLIT", Record { key: "ann".to_owned(), value: Some("dark".to_owned()) })
}

fn long_key(world: &mut World) -> Outcome {
    if !world.model.has_index {
        return Err(End::Senseless("only an index limits keys to that"));
    }
    let record = Record { key: "k".repeat(1025), ..world.draft("long") };
    refused(world, "x $SPLIT", record)
}

fn foreign_key(world: &mut World) -> Outcome {
    if !world.model.has_partitions {
        return Err(End::Senseless("only a partition has keys of its own"));
    }
    let other = 1 - netchan::Partitions::new(2).unwrap().of_key(b"ann");
    let record = world.draft("ann");
    refused(world, &format!("x@{other}"), record)
}

fn delayed(world: &mut World) -> Outcome {
    let records = [world.draft("eve")];
    world.store(&records, &format!("{} | netchan send x $SPLIT -K ' ' --delay 1ms", print_lines(&records)))
}

/// The records are stored only in a channel that has the protection of `option`, as the filter `has` tells.
fn protected(world: &mut World, option: &str, has: &str) -> Outcome {
    let records = [world.draft("eve")];
    world.store(&records, &format!("{} | netchan send x $SPLIT -K ' ' {option}", print_lines(&records)))?;
    world.must(&format!("is x '.each[0] // . | {has}'")).map(drop)
}

fn resumed(world: &mut World) -> Outcome {
    let file = world.fresh("input");
    for _ in 0..2 {
        let records = [world.draft("eve")];
        world.store(
            &records,
            &format!("{} >>{file}; netchan send x {file} -K ' ' --resume", print_lines(&records)),
        )?;
        world.meanwhile()?;
    }
    Ok(())
}

fn followed(world: &mut World) -> Outcome {
    let (file, records) = (world.fresh("input"), [world.draft("eve"), world.draft("ann")]);
    world.must(&format!(
        "up; {} >{file}; : >acks; command netchan send x {file} -K ' ' --follow --acks >acks 2>said & sender=$!",
        print_lines(&records[..1])
    ))?;
    world.must("has_begun() { [ -s acks ] || ! kill -0 $sender; }; soon has_begun")?;
    world.store(&records[..1], "[ -s acks ] || { wait $sender; code=$?; cat said >&2; (exit $code); }")?;
    world.store(&records[1..], &format!("{} >>{file}; soon grep -qx 2 acks", print_lines(&records[1..])))?;
    world.must("kill $sender; wait $sender; [ $? = 143 ]").map(drop)
}

fn deletion(world: &mut World) -> Outcome {
    world.store(&[Record::deletion("bob")], "netchan send x $SPLIT --delete-key bob")
}

fn conditional(world: &mut World) -> Outcome {
    let said = world.shell.run("netchan get x ann --json");
    // A key without a value has a position too.
    let printed = if said.code == 6 { said.stdout } else { world.accept(said)? };
    let position =
        serde_json::from_str::<serde_json::Value>(&printed).unwrap_or_default()["position"].to_string();
    let send = |record: &[Record]| {
        format!("{} | netchan send x $SPLIT -K ' ' --if-keys-unchanged {position}", print_lines(record))
    };
    let (first, second) = ([world.draft("ann")], [world.draft("ann")]);
    world.store(&first, &send(&first))?;
    let code = world.shell.run(&send(&second)).code;
    world.expect("the exit code with an outdated position", code, 7)
}

fn sealing(world: &mut World) -> Outcome {
    let records = [world.draft("eve")];
    world.store(&records, &format!("{} | netchan send x $SPLIT -K ' ' --seal", print_lines(&records)))?;
    world.model.is_sealed = true;
    let seen = records_in(&world.must("netchan recv x --from earliest --json")?);
    world.expect_all("a receiver that ends at the seal", &seen)
}
