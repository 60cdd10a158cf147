//! The commands that describe, change and delete a channel and its cursors.

use super::{Use, of};
use crate::settings::{self, Setting, Source};
use crate::world::{End, Outcome, World, values_in};

pub(super) const USES: &[Use] = &[
    of(&["ls"], "ls", list),
    of(&["info"], "info", World::check_description),
    of(&["top"], "top --once", top),
    of(&["create"], "create with options", |world| create(world, Source::Option)),
    of(&["create"], "create with variables", |world| create(world, Source::Variable)),
    of(&["create"], "create with defaults", |world| create(world, Source::Defaults)),
    of(&["create"], "create with a pattern's defaults", |world| create(world, Source::Pattern)),
    of(&["set"], "set", set),
    of(&["seal"], "seal", seal),
    of(&["truncate"], "truncate", truncate),
    of(&["rm"], "rm", remove),
    of(&["cursor-set", "cursor-reset", "cursor-show", "cursor-ls", "cursor-rm"], "cursor", cursor),
    of(&["retire"], "retire", retire),
];

fn list(world: &mut World) -> Outcome {
    let listed = values_in(&world.run("netchan ls --json")?);
    world.expect_length("the list", &listed)
}

fn top(world: &mut World) -> Outcome {
    let shown = world.json("up; netchan top --once --json --interval 100ms")?;
    world.expect_length("the row", shown["channels"].as_array().map_or(&[], Vec::as_slice))
}

/// The settings that can be added to those of the world's kind.
fn further_settings(world: &World) -> Vec<Setting> {
    let is_free = |setting: &Setting| world.kind.settings().iter().all(|own| own.option != setting.option);
    // The help says that a hold takes the place of a queue's own.
    let is_queue = world.model.is_queue;
    settings::ALL.into_iter().filter(is_free).filter(|it| !is_queue || it.option != "hold-cursors").collect()
}

/// Runs a line that gives a channel a setting. Returns the setting unless the channel then has it beside those of its kind, or the two
/// exclude each other and a refusal or a warning says so.
fn apply(world: &mut World, name: &str, setting: Setting, line: &str) -> Outcome<Option<String>> {
    let own = world.kind.settings();
    let names = own.iter().flat_map(|own| [own.option.trim_end_matches('s'), own.value]);
    let mut words = names.chain([setting.option.trim_end_matches('s')]).filter(|word| !word.is_empty());
    let is_fixed = setting == settings::LATEST && name == "x";
    let may_be_refused = is_fixed || own.iter().any(|own| own.excludes(&setting) || setting.excludes(own));
    let is_right = match world.json(&format!("{line} >&2 && netchan info {name} --json")) {
        Ok(info) if !own.iter().all(|it| it.is_in(&info)) => false,
        Ok(info) => setting.is_in(&info) || may_be_refused && is_named_as_ignored(world, name),
        Err(End::Refused(why)) => may_be_refused && words.any(|word| why.contains(word)),
        Err(other) => return Err(other),
    };
    Ok((!is_right).then(|| setting.as_option()))
}

/// Returns true if the last command, or the node, has warned of a default that this channel has not got.
fn is_named_as_ignored(world: &World, name: &str) -> bool {
    let of_node = world.shell.read("node.log");
    world.shell.read(".stderr").contains("is ignored")
        || of_node.lines().any(|line| line.contains("are ignored") && line.contains(name))
}

/// Creates a channel of this kind with each further setting.
fn create(world: &mut World, source: Source) -> Outcome {
    if world.kind.settings().is_empty() && world.model.has_json_values {
        return Err(End::Senseless("it is created like a plain channel"));
    }
    let mut offered = further_settings(world);
    offered.retain(|setting| setting.comes_from(source));
    let named: Vec<_> = offered.into_iter().map(|setting| (world.fresh("new") + "-", setting)).collect();
    if source == Source::Pattern {
        for (name, setting) in &named {
            world.must(&settings::pattern_table(name, &[*setting]))?;
        }
        world.must("down && up")?;
    }
    let mut dropped = Vec::new();
    for (name, setting) in named {
        // The manual says that such a default does not hold there.
        if source == Source::Pattern && setting == settings::EXPIRY && world.model.has_partitions {
            continue;
        }
        let line = settings::create(&name, world.kind.settings(), &[setting], source);
        dropped.extend(apply(world, &name, setting, &line)?);
    }
    world.expect("the settings that were dropped or refused", dropped, Vec::new())
}

fn set(world: &mut World) -> Outcome {
    let help = world.must("netchan help set")?;
    let mut dropped = Vec::new();
    for setting in further_settings(world) {
        // Later uses would meet another kind of channel.
        let changes_kind = matches!(setting.option, "keys" | "queue" | "hold-cursors" | "when-full");
        if help.contains(&format!("  --{} ", setting.option)) && !(changes_kind && world.operator.is_some()) {
            dropped.extend(apply(world, "x", setting, &format!("netchan set x {}", setting.as_option()))?);
        }
    }
    world.expect("the settings that were dropped or refused", dropped, Vec::new())
}

fn seal(world: &mut World) -> Outcome {
    world.run("netchan seal x")?;
    world.model.is_sealed = true;
    let late = [world.draft("eve")];
    match world.send(&late) {
        Ok(()) => world.wrong("a sealed channel has taken a record"),
        Err(End::Refused(_)) => Ok(()),
        Err(other) => Err(other),
    }
}

fn truncate(world: &mut World) -> Outcome {
    world.run("netchan truncate x --before now --yes")?;
    world.model.truncate();
    world.meanwhile()
}

/// Checks that the channel is gone, and makes a new one of its kind, which has nothing of the old one.
pub(super) fn expect_removed(world: &mut World) -> Outcome {
    let names = values_in(&world.must("netchan ls --json")?).into_iter().map(|info| info["name"].clone());
    let left: Vec<_> =
        names.filter(|name| name == "x" || name.as_str().is_some_and(|it| it.starts_with("x@"))).collect();
    world.expect("the channels that are left", left, Vec::new())?;
    world.must("netchan rm 'x*.*' --yes; true")?;
    world.model = world.kind.model();
    world.must(&settings::create("x", world.kind.settings(), &[], Source::Option))?;
    if world.model.is_json {
        world.must("up; http PUT /v1/stream/x -H content-type:application/json")?;
    }
    world.meanwhile()
}

fn remove(world: &mut World) -> Outcome {
    world.run("netchan rm x --yes")?;
    expect_removed(world)
}

fn cursor(world: &mut World) -> Outcome {
    let name = world.fresh("cursor");
    world.run(&format!("netchan cursor set x {name} --from latest"))?;
    let shown = values_in(&world.must(&format!("netchan cursor show x {name} --json"))?);
    let behind: Option<u64> = shown.iter().map(|cursor| cursor["behind"].as_u64()).sum();
    world.expect("the cursor is shown", shown.is_empty(), false)?;
    // The cleaning may have moved a record since.
    if !world.model.is_map {
        world.expect("the records behind the cursor", behind, Some(0))?;
    }
    world.must(&format!("netchan cursor reset x {name} --from earliest"))?;
    let seen = world.records(&format!("netchan recv x --cursor {name} --no-follow --json"))?;
    world.expect_all("the receiver of the cursor", &seen)?;
    let listed = world.must(&format!("netchan cursor rm x {name} >&2 && netchan cursor ls x --json"))?;
    world.expect(
        "a deleted cursor is listed",
        values_in(&listed).iter().any(|it| it["cursor"] == *name),
        false,
    )
}

/// A node may retire once a cursor has passed all records, and not before.
fn retire(world: &mut World) -> Outcome {
    let name = world.fresh("archive");
    let retire = format!("netchan retire {} --cursor {name}", super::reading::pattern_of(world));
    // The restart makes it forget the collector of an earlier use. The only permanent node of a cluster cannot retire.
    world.must(&format!("down; up; netchan cursor set x {name} --from earliest"))?;
    // It would also wait for the cursors, results and dead jobs that earlier uses have left. The model has none of them.
    world.must(&format!(
        r#"netchan rm 'x*.*' --yes
           for listed in '' netchan.holds; do
             netchan cursor ls $listed --json | jq -r 'select(.cursor != "{name}") | .channel + " " + .cursor' |
               while read -r channel cursor; do netchan cursor rm "$channel" "$cursor" </dev/null; done
           done; true"#
    ))?;
    let early = world.shell.run(&format!("{retire} --wait 100ms")).code;
    world.expect(
        "it has retired before its records were read",
        early == 0,
        world.model.records.is_empty(),
    )?;
    world.must(&format!("all x --cursor {name} >/dev/null"))?;
    world.must(&format!("{retire} --wait 20s")).map(drop)
}
