//! Drawn uses, one after another on the same channel, while an operator stops and kills its node.

use crate::kinds::Kind;
use crate::program::Random;
use crate::settings::Source;
use crate::table::{in_threads, lacks_tools, stored_mark};
use crate::uses;
use crate::world::{End, World};

const USES: usize = 12;

/// Returns the report of the first use that goes wrong.
fn run(seed: u64) -> Option<String> {
    let mut random = Random(seed);
    let kind = Kind::ALL[seed as usize % Kind::ALL.len()];
    let mut world = World::new(kind, Source::ALL[random.below(4) as usize]);
    world.operator = Some(Random(!seed));
    let uses = uses::all();
    for _ in 0..USES {
        let drawn = uses[random.below(uses.len() as u64) as usize];
        println!("seed {seed}, {kind:?}: {}", drawn.name);
        world.shell.lines.push(format!("# {}", drawn.name));
        let what = match world.judge(drawn.run) {
            Err(End::Wrong(what)) => what,
            Err(End::Refused(why)) if !may_refuse(drawn.name, &world, &why) => {
                format!("the table has no such refusal: {why}")
            }
            _ => continue,
        };
        return Some(format!(
            "## NETCHAN_SEED={seed}, {}, {kind:?}: {what}\n{}\n",
            drawn.name,
            world.script()
        ));
    }
    None
}

fn may_refuse(name: &str, world: &World, why: &str) -> bool {
    // The first group that finishes a sealed channel seals its results, and the table has no second one.
    let is_late_group = why.contains(".results is sealed");
    let is_refused = |kind| stored_mark(name, kind) == Some("refused");
    is_refused(world.kind) || world.model.is_sealed && (is_refused(Kind::Sealed) || is_late_group)
}

#[test]
fn drawn_uses_agree_with_the_model() {
    if lacks_tools() {
        return;
    }
    let number = |variable| std::env::var(variable).ok().map(|text| text.parse::<u64>().unwrap());
    let first = number("NETCHAN_SEED").unwrap_or(2);
    let seeds: Vec<u64> = (first..first + number("NETCHAN_SEEDS").unwrap_or(1)).collect();
    let failures: Vec<_> = in_threads(6, &seeds, |seed| run(*seed)).into_iter().flatten().collect();
    assert!(
        failures.is_empty(),
        "{} of {} seeds have failed\n{}",
        failures.len(),
        seeds.len(),
        failures.join("\n")
    );
}
