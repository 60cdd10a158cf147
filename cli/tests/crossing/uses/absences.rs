//! Uses that cover the channel while it cannot be read. One that succeeds has delivered every record, and one that fails names the cause.

use super::reading::pattern_of;
use super::{Use, of};
use crate::world::{Outcome, World, records_in};

pub(super) const USES: &[Use] = &[
    of(&["ls", "recv", "copy"], "cover a channel that cannot be opened", unreadable),
    of(&["ls", "recv", "copy", "call"], "cover a host that is down", absent),
];

/// Runs a line that covers the channel, after which `print` prints what it has delivered. If it fails, it must say one of `causes`.
fn is_whole_or_named(world: &mut World, line: &str, print: &str, causes: &[&str]) -> Outcome {
    let said = world.shell.run(line);
    let reports_truncation = world.model.is_truncated && said.stderr.contains("are gone");
    match said.code {
        1 | 3 if causes.iter().any(|cause| said.stderr.contains(cause)) => Ok(()),
        code if code == 0 || (code == 3 && reports_truncation) => {
            let seen = records_in(&(said.stdout + &world.must(print)?));
            world.expect_all(line, &seen)
        }
        code => world.wrong(format_args!("{line}: exit code {code}: {}", said.stderr)),
    }
}

fn unreadable(world: &mut World) -> Outcome {
    world.must(
        r#"up; log=$(netchan info x --json | jq -r '(.each[0] // .).id'); down; chmod 0 data/channels/$log/*.log
           UNDER='setpriv --bounding-set -dac_override,-dac_read_search' up"#,
    )?;
    let outcome = cover_unreadable(world);
    world.must("down KILL; chmod 600 data/channels/$log/*.log; up")?;
    outcome
}

fn cover_unreadable(world: &mut World) -> Outcome {
    let (pattern, dir) = (pattern_of(world), world.fresh("copy"));
    let causes = ["Permission denied"];
    let listed = world.shell.run("netchan ls");
    let has_it = |text: &str| text.split([' ', '@', ':', '\n']).any(|word| word == "x");
    world.expect(
        "ls names it",
        has_it(&listed.stdout) || (listed.code != 0 && has_it(&listed.stderr)),
        true,
    )?;
    is_whole_or_named(world, &format!("all $AT/{pattern} --wait 1s"), ":", &causes)?;
    is_whole_or_named(world, "all x --all --join $AT --wait 1s", ":", &causes)?;
    let push = format!("netchan copy $AT/{pattern} hub/ --append --wait 1s --data-dir {dir}");
    is_whole_or_named(world, &push, &format!("all 'hub/**' --data-dir {dir}"), &causes)
}

/// The other member starts again while this one is down, so it only remembers it.
fn absent(world: &mut World) -> Outcome {
    let dir = world.fresh("member");
    world.must(&format!(
        r#"down; up --name home; FAR=$HOST:14750
           far_up() {{ : >far.log; command netchan serve --data-dir {dir} --listen $FAR --join $AT 2>far.log & far=$!; soon grep -q serving far.log; }}
           knows() {{ netchan members --join $FAR | grep -q home; }}
           far_up; soon knows; kill $far; wait $far; down; far_up"#
    ))?;
    let outcome = cover_absent(world, &dir);
    // The node forgets the cluster, in which the other member would be down for all later uses.
    world.must("kill -KILL $far; wait $far; rm -f data/members; up")?;
    outcome
}

fn cover_absent(world: &mut World, member: &str) -> Outcome {
    let causes = ["home"];
    let dir = world.fresh("collector");
    let options = format!("--all --join $FAR --data-dir {dir}");
    is_whole_or_named(world, &format!("all x {options}"), ":", &causes)?;
    let collect = format!("netchan copy x y {options} --wait 1s");
    is_whole_or_named(world, &collect, &format!("all y --data-dir {dir}"), &causes)?;
    for line in
        [format!("netchan ls {options}"), format!("netchan call x job --timeout 1s --data-dir {member}")]
    {
        let code = world.shell.run(&line).code;
        world.expect(&format!("{line} succeeds"), code == 0, false)?;
    }
    let created = world.shell.run("netchan info $FAR/x").code == 0;
    world.expect("a second channel was created", created, false)
}
