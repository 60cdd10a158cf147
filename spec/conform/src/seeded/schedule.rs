//! The order of input, faults and kills for one seed: some short runs with one fault each, and a long one with many.

use fastrand::Rng;

use super::Verb;
use super::crossing::{Fault, IDLE, Pair, Phase};
use super::model::{Model, World};
use super::run::{POLL, Run};
use crate::{Feature, Options, Stop};

const CUTS_DURING_INPUT: usize = 10;
const CUTS_AFTER_INPUT: usize = 2;

/// Returns the reason for a failure, and the last events.
pub(super) fn run(
    verb: Verb,
    seed: u64,
    command: &[String],
    offered: &[String],
    options: &Options,
) -> Result<(), (String, String)> {
    let offers = |word| offered.iter().any(|other| other == word);
    let mut plans = Rng::with_seed(seed);
    for pair in verb.crossing.pairs_of(seed).into_iter().map(Some).chain([None]) {
        let mut plan = plans.fork();
        let mut world = World::new(options, plan.fork());
        let has_token = plan.bool() || pair.is_some_and(|pair| pair.frame == "AUTH");
        if has_token && !options.without.contains(&Feature::Tokens) {
            world.network.token = format!("{:032x}", plan.u128(..));
            world.asks_for_tls = plan.u8(..3) > 0;
        }
        world.flushes_durably = offers("durable");
        world.shows_tags = offers("tags") && matches!(verb.name, "receive" | "publish" | "work");
        let mut model = (verb.model)(verb.name, &mut world);
        if let Some(Pair { phase: Phase::First, frame, .. }) = pair {
            model.prepare(frame, &mut world);
        }
        let mut run = Run::start(verb.name, command, plan, model, world)
            .map_err(|stop| (stop.to_string(), String::new()))?;
        let result = match pair {
            Some(pair) => {
                one_fault(&mut run, pair, verb.crossing.later).map_err(|stop| format!("{stop}; with {pair}"))
            }
            None => many_faults(&mut run, seed % 4 == 3).map_err(|stop| stop.to_string()),
        };
        result.map_err(|reason| (reason, run.last_events()))?;
    }
    Ok(())
}

fn one_fault(run: &mut Run<'_>, pair: Pair, later_frames: &[&'static str]) -> Result<(), Stop> {
    match pair.phase {
        Phase::First => run.act(Model::feed),
        Phase::Later => {
            gather_history(run)?;
            run.act(|model, world| model.prepare(pair.frame, world));
        }
        Phase::Closing => {
            gather_history(run)?;
            run.end_input();
        }
    }
    run.cut_after(pair.frame)?;
    run.world.network.note(format!("the fault is {pair}"));
    run.suffer(pair.fault);

    // The client may also be interrupted while it deals with the fault.
    let frame = later_frames[run.plan.usize(..later_frames.len())];
    if run.plan.bool() {
        run.cut_after(frame)?;
    }
    if pair.phase != Phase::Closing {
        run.serve_until(IDLE)?;
        catch_up(run)?;
        run.end_input();
    }
    finish(run)
}

/// Gives the client something to lose, and leaves it without a connection.
fn gather_history(run: &mut Run<'_>) -> Result<(), Stop> {
    run.wait_until_ready()?;
    if run.plan.u8(..3) == 0 {
        run.connection()?;
        run.cut()?;
        run.suffer(Fault::Rollback);
    }
    catch_up(run)?;
    run.serve_until(IDLE)?;
    if run.plan.bool() {
        run.act(Model::feed);
        run.exchange([1.0, 1.0])?;
        run.linger(POLL * 10, |_| Ok(false))?;
    }
    run.cut()
}

fn many_faults(run: &mut Run<'_>, floods: bool) -> Result<(), Stop> {
    run.wait_until_ready()?;
    for _ in 0..CUTS_DURING_INPUT {
        run.connection()?;
        run.cut()?;
        if run.plan.bool() {
            run.suffer(Fault::Rollback);
        }
        if run.plan.u8(..5) == 0 && run.model.survives_kills() {
            run.restart()?;
        }
    }
    catch_up(run)?;
    if floods {
        run.congest()?;
    }
    run.connection()?;
    if run.plan.u8(..3) > 0 {
        run.cut()?;
    }
    run.end_input();
    for _ in 0..CUTS_AFTER_INPUT {
        run.connection()?;
        run.cut()?;
    }
    finish(run)
}

/// A publisher may drop written records when its input ends, so it has to replace the lost ones before that.
fn catch_up(run: &mut Run<'_>) -> Result<(), Stop> {
    run.act(Model::feed);
    run.wait("catch up", |run| Ok(run.model.missing().is_none() || run.model.may_fail()))
}

fn finish(run: &mut Run<'_>) -> Result<(), Stop> {
    run.wait("finish", |run| Ok(!run.model.exits() && run.model.missing().is_none()))?;
    run.kill()
}
