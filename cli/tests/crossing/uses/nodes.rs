//! The commands that are about a whole node, which must keep each kind of channel as it is.

use serde_json::Value;

use super::{Use, of};
use crate::settings::{self, Setting, Source};
use crate::table::{Operation, operations};
use crate::world::{Outcome, World, values_in};

pub(super) const USES: &[Use] = &[
    of(&["serve"], "serve after a stop", |world| restart(world, "TERM")),
    of(&["serve"], "serve after a kill", |world| restart(world, "KILL")),
    of(&["serve"], "serve without the earlier options", restart_without_options),
    of(&["serve"], "serve as a follower", follow),
    of(&["serve"], "serve after a takeover", take_over),
    of(&["find", "http:findChannel"], "find", find),
    of(&["doctor"], "doctor", doctor),
    of(&["verify"], "verify", verify),
    of(&["repair"], "repair", repair),
];

fn restart(world: &mut World, signal: &str) -> Outcome {
    world.must("up")?;
    world.meanwhile()?;
    world.must(&format!("down {signal} && up"))?;
    world.meanwhile()
}

/// New channels get the defaults of an earlier run, whichever program creates them.
fn restart_without_options(world: &mut World) -> Outcome {
    let stem = world.fresh("kept") + "-";
    let mut expected: Vec<Setting> = world.kind.settings().to_vec();
    expected.retain(|setting| setting.comes_from(Source::Pattern));
    world.must(&settings::pattern_table(&stem, &expected))?;
    expected.push(settings::BLOCK);
    world.must(&format!("down; up {}; down", settings::BLOCK.as_option()))?;

    // A directory that needs its bucket opens only for serve.
    let before = ["[ -z \"$OPTIONS\" ] || NETCHAN_CONFIG=none up", "down; NETCHAN_CONFIG=none up"];
    for (number, before) in before.into_iter().enumerate() {
        world.must(&format!("{before}; echo 1 | NETCHAN_CONFIG=none netchan send {stem}{number}"))?;
        let info = world.json(&format!("netchan info {stem}{number} --json"))?;
        let missing: Vec<_> = expected.iter().filter(|setting| !setting.is_in(&info)).collect();
        world.expect("the defaults that are missing", missing, Vec::new())?;
    }
    world.must("down; up --reset-defaults").map(drop)
}

/// Makes the node the owner of its bucket in safe mode, and starts a follower, whose HTTP port is `$OTHER`.
fn start_follower(world: &mut World) -> Outcome<String> {
    let dir = world.fresh("follower");
    world.must(r#"down; [[ $OPTIONS = *safe* ]] || OPTIONS="${OPTIONS:---bucket file://$PWD/bucket} --bucket-mode safe"; up"#)?;
    world.must(&format!(
        "OTHER=$HOST:14438; command netchan serve --data-dir {dir} --http $OTHER $OPTIONS 2>{dir}.log & follower=$!
         soon grep -q 'follower of' {dir}.log"
    ))?;
    Ok(dir)
}

/// The path and curl's option for the body of a request for the channel `x`, which nothing in its form makes the node refuse.
pub(super) fn valid_request(operation: &Operation) -> (String, String) {
    let (query, body) = match operation.path.split('/').nth(2).unwrap_or_default() {
        "key" => ("?key=ann", "1"),
        "cursor" => ("?name=reader", r#"{"offset":"-1"}"#),
        "records" => ("", r#"{"payload":"1"}"#),
        "answers" => ("", r#"{"answers":[{"receipt":"1-0123456789abcdef","action":"done"}]}"#),
        "jobs" => ("", ""),
        _ => ("", "1"),
    };
    let has_body = ["PUT", "POST"].contains(&&*operation.method) && !body.is_empty();
    let body = if has_body { format!("--json '{body}'") } else { String::new() };
    (operation.path.replace("{channel}", "x") + query, body)
}

/// A follower refuses on each route of a channel, so that a proxy tries the owner.
fn follow(world: &mut World) -> Outcome {
    start_follower(world)?;
    let mut served = Vec::new();
    for operation in
        operations().iter().filter(|it| it.path.starts_with("/v1/") && it.path.ends_with("{channel}"))
    {
        let (path, body) = valid_request(operation);
        let said = world.shell.run(&format!("WEB=$OTHER http {} '{path}' {body}", operation.method));
        if !said.stderr.starts_with("503") {
            served.push(format!("{}: {}{}", operation.id, said.stdout, said.stderr));
        }
    }
    world.must("kill -KILL $follower; wait $follower; true")?;
    world.expect("the routes that have not answered 503", served, Vec::new())
}

fn take_over(world: &mut World) -> Outcome {
    let dir = start_follower(world)?;
    world.change()?;
    world.must(&format!("down KILL; soon grep -q serving {dir}.log"))?;
    world.check_channel(&format!("x --data-dir {dir}"))?;
    // The first node follows, and takes over again.
    world.must("kill $follower; wait $follower; up").map(drop)
}

fn find(world: &mut World) -> Outcome {
    let nodes = values_in(&world.run("up; netchan find x --json")?).len();
    let over_http = world.json("http GET /channels/x")?.as_array().map_or(0, Vec::len);
    world.expect("the nodes that have it", [nodes, over_http], [1, 1])
}

fn doctor(world: &mut World) -> Outcome {
    let findings = values_in(&world.shell.run("netchan doctor --json").stdout);
    // The other checks are about the machine.
    let is_of_node = |it: &&Value| {
        ["data", "node", "bucket", "cursors", "groups"].iter().any(|check| it["check"] == *check)
    };
    let problems: Vec<_> =
        findings.iter().filter(is_of_node).filter(|it| it["verdict"] == "problem").collect();
    world.expect("there are findings", findings.is_empty(), false)?;
    world.expect("the problems", problems, Vec::new())
}

fn verify(world: &mut World) -> Outcome {
    world.must("netchan verify && netchan verify x").map(drop)
}

fn repair(world: &mut World) -> Outcome {
    let reports = values_in(
        &world.must("down; netchan repair x --json && netchan repair --json; code=$?; up; (exit $code)")?,
    );
    let steps: Vec<_> = reports.iter().flat_map(|report| report["steps"].as_array()).flatten().collect();
    world.expect("the steps of a repair without damage", steps, Vec::new())
}
