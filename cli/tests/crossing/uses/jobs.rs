//! Workers and callers, native and over HTTP, and an operator beside them.

use serde_json::{Value, json};

use super::administration::expect_removed;
use super::{Use, of};
use crate::model::{BAD, Record};
use crate::world::{End, Outcome, World, print_lines, sorted, values_in};

pub(super) const USES: &[Use] = &[
    of(&["work"], "work", |world| work(world, "-j 4")),
    of(&["work"], "work --by-key", |world| work(world, "--by-key")),
    of(&["recv", "work"], "work after readers with its name", after_readers),
    of(&["send", "work"], "work before a job is due", before_due),
    of(&["call", "work"], "call", call),
    of(&["http:take", "http:answer"], "take and answer", |world| over_http(world, &Answers::default())),
    of(&["http:answer"], "answer with a text", |world| {
        over_http(world, &Answers { result: Some("a text"), ..Answers::default() })
    }),
    of(&["http:answer"], "answer with a broken reason", |world| {
        over_http(world, &Answers { reason: r"half of \ud83d", ..Answers::default() })
    }),
    of(&["http:take", "work"], "work beside a vanished client", beside_vanished_client),
    of(&["truncate", "work"], "truncate beside a worker", truncate_beside_worker),
    of(&["rm", "work"], "rm beside a worker", remove_beside_worker),
    of(&["rm", "http:answer"], "rm the results beside a worker", remove_results_beside_worker),
];

/// It returns the job's value, and fails if that is empty or its key is [`BAD`].
pub(super) const HANDLER: &str = r#"sh -c 'test "$NETCHAN_KEY" != bad && tr -d " " | grep .'"#;

/// The records that a group has put into the channel of results or dead jobs.
pub(super) fn left_by(world: &mut World, group: &str, ending: &str) -> Outcome<Vec<Record>> {
    let printed = world.must(&format!("all 'x*.{ending}' || [ -z \"$(netchan ls 'x*.{ending}')\" ]"))?;
    let mut records = values_in(&printed);
    let header = json!({"name": "group", "value": group});
    records.retain(|record| record["headers"].as_array().is_some_and(|headers| headers.contains(&header)));
    Ok(sorted(records.iter().map(Record::parse).collect()))
}

/// Checks the fate of each job after a group has finished, and that the channels which tell of it are of use.
fn check_fates(world: &mut World, group: &str, result: Option<&str>) -> Outcome {
    let (mut done, dead) = world.model.fates();
    for job in &mut done {
        // Among values of JSON, a text is a string.
        let as_stored =
            |text| if world.model.is_json { json!(text).to_string() } else { str::to_owned(text) };
        job.value = result.map(as_stored).or(job.value.take());
    }
    let found = left_by(world, group, "dead")?;
    world.expect("the dead jobs", found, sorted(dead))?;
    let found = left_by(world, group, "results")?;
    world.expect("the results", found, sorted(done))?;
    for info in values_in(&world.must("up; netchan ls 'x*.*' --json")?) {
        let name = info["name"].as_str().unwrap_or_default();
        world.must(&format!("http GET /v1/stream/{name} >/dev/null"))?;
        if name.ends_with(".dead") {
            let keeps_all =
                ".expire_idle_ns == null and .retention.max_age_ns == null and .retention.max_bytes == null";
            world.must(&format!(
                "is {name} '{keeps_all}' || {{ echo it does not keep everything >&2; false; }}"
            ))?;
        }
    }
    Ok(())
}

/// So many jobs of different keys that each worker gets some.
pub(super) fn new_jobs(world: &mut World) -> Vec<Record> {
    (0..30).map(|number| world.draft(&format!("job{number}"))).collect()
}

/// Runs a worker until its group has finished.
pub(super) fn finish_jobs(world: &mut World, words: &str) -> Outcome {
    world.run_after_truncation(&format!("netchan work {words} --no-follow -- {HANDLER}")).map(drop)
}

fn work(world: &mut World, options: &str) -> Outcome {
    let group = world.fresh("group");
    finish_jobs(world, &format!("x --group {group} {options} --retries 0"))?;
    check_fates(world, &group, None)
}

/// No kind of reader finishes the jobs of a group, although that has no worker, and the node was started again.
fn after_readers(world: &mut World) -> Outcome {
    let group = world.fresh("group");
    let worker = format!("x --group {group} --retries 0");
    finish_jobs(world, &worker)?;
    let waiting = [world.draft("ann"), world.draft("eve")];
    world.send(&waiting)?;
    world.must("down; up")?;
    let pattern = super::reading::pattern_of(world);
    for reader in [
        format!("netchan recv {pattern} --no-follow"),
        format!("netchan recv {pattern} --no-follow --from earliest --position {group}.position"),
        format!("netchan copy {pattern} {group}/"),
    ] {
        let said = world.shell.run(&format!("{reader} --cursor {group}"));
        let is_refused = said.code != 0 && said.stderr.contains("belongs to a group of workers");
        world.expect(&format!("{reader} is refused: {}", said.stderr), is_refused, true)?;
    }
    finish_jobs(world, &worker)?;
    check_fates(world, &group, None)
}

/// A delayed job waits, and holds up no later one.
fn before_due(world: &mut World) -> Outcome {
    let group = world.fresh("group");
    take(world, &format!("group={group}-probe"), 1)?;
    let (delayed, later) = ([world.draft("eve")], [world.draft("eve")]);
    world.store(&delayed, &format!("{} | netchan send x $SPLIT -K ' ' --delay 1h", print_lines(&delayed)))?;
    world.send(&later)?;
    world.must(&format!(
        r#": >runs; command netchan work x --group {group} -- sh -c 'tr -d " " >>runs' 2>said & worker=$!
           soon grep -qF '{}' runs && {{ kill $worker; wait $worker; true; }}"#,
        later[0].payload()
    ))?;
    world.expect(
        "the delayed job has run",
        world.shell.read("runs").contains(delayed[0].payload()),
        false,
    )?;
    // The workers of later uses would wait for it.
    world.must("netchan rm x --yes")?;
    expect_removed(world)
}

fn call(world: &mut World) -> Outcome {
    let (group, job) = (world.fresh("group"), Record { key: String::new(), ..world.draft("none") });
    world
        .must(&format!("up; command netchan work x --group {group} -j 4 -- tr -d ' ' 2>said & worker=$!"))?;
    // The exit code 5 means that the job has no result, and the message says why.
    let call = format!("netchan call x --group {group} --timeout 30s");
    let result = world.run(&format!("echo '{}' | {call} || (exit $(($? == 5 ? 1 : $?)))", job.payload()));
    world.must("kill $worker; wait $worker; true")?;
    world.expect("the result", result?.trim_end(), job.payload())?;
    world.model.records.push(job);
    Ok(())
}

/// The answers of a client that does the same as [`HANDLER`].
#[derive(Default)]
struct Answers {
    /// Takes the place of the job's value.
    result: Option<&'static str>,
    /// It stands in a JSON string as it is.
    reason: &'static str,
}

impl Answers {
    fn to(&self, job: &Value) -> String {
        let (record, receipt) = (Record::parse(job), &job["receipt"]);
        if record.value.is_none() {
            return json!({"receipt": receipt, "action": "done"}).to_string();
        }
        if record.key == BAD {
            return format!(r#"{{"receipt":{receipt},"action":"reject","reason":"{}"}}"#, self.reason);
        }
        let result = json!({"payload": self.result.unwrap_or(record.payload())});
        json!({"receipt": receipt, "action": "done", "result": result}).to_string()
    }

    /// Sends them in one request, of which each has to take effect.
    fn send(&self, world: &mut World, jobs: &[Value]) -> Outcome {
        let answers: Vec<_> = jobs.iter().map(|job| self.to(job)).collect();
        let reply = world
            .must(&format!(r#"http POST /v1/answers/x --json '{{"answers":[{}]}}'"#, answers.join(",")))?;
        let reply: Value = serde_json::from_str(&reply).unwrap_or_default();
        let statuses = reply["answers"].as_array().into_iter().flatten();
        match statuses.into_iter().find(|answer| answer["status"] != "ok") {
            Some(answer) if answer["status"] == "lost" => {
                world.wrong(format_args!("an answer was in vain: {answer}"))
            }
            Some(answer) => Err(End::Refused(answer.to_string())),
            None => Ok(()),
        }
    }
}

/// Takes jobs until it has so many. Each receipt is replaced by the shell's variable that has it, so that a script works in another run too.
fn take(world: &mut World, query: &str, count: usize) -> Outcome<Vec<Value>> {
    if world.model.records.is_empty() {
        return Err(End::Senseless("an empty channel has no jobs"));
    }
    world.must("up; receipts=()")?;
    let mut jobs: Vec<Value> = Vec::new();
    while jobs.len() < count {
        let taken =
            world.json(&format!("http POST '/v1/jobs/x?lease=600&max={}&{query}'", count - jobs.len()))?;
        world.must("receipts+=($(jq -r '.jobs[].receipt' body))")?;
        match taken["jobs"].as_array() {
            Some(more) if !more.is_empty() => jobs.extend_from_slice(more),
            _ if world.model.is_truncated && taken["gone"].get(0).is_some() => {}
            _ => return world.wrong(format_args!("only {} of {count} jobs have come", jobs.len())),
        }
    }
    for (index, job) in jobs.iter_mut().enumerate() {
        job["receipt"] = format!("'${{receipts[{index}]}}'").into();
    }
    Ok(jobs)
}

fn over_http(world: &mut World, answers: &Answers) -> Outcome {
    let group = world.fresh("group");
    let jobs = take(world, &format!("group={group}"), world.model.records.len())?;
    answers.send(world, &jobs)?;
    check_fates(world, &group, answers.result)
}

/// A client that vanishes holds up only the key of the job that it has taken.
fn beside_vanished_client(world: &mut World) -> Outcome {
    if world.model.is_sealed {
        return Err(End::Senseless("a sealed channel gets no jobs after the client has vanished"));
    }
    let group = world.fresh("group");
    let taken = Record::parse(&take(world, &format!("group={group}&assign=by_key"), 1)?[0]);
    let count_job = r#"sh -c 'test -z "$(head -c 1)" || echo >>runs'"#;
    world.must(&format!(
        ": >runs; command netchan work x --group {group} --by-key -- {count_job} 2>said & worker=$!"
    ))?;
    let later = new_jobs(world);
    world.send(&later)?;
    let others = world.model.records.iter().filter(|job| job.key != taken.key && job.value.is_some()).count();
    // A hundred jobs take long on a busy machine, so the limit is for each next one.
    let ran =
        world.must(&format!("(for n in $(seq {others}); do PATIENCE=10 soon has runs $n || exit; done)"));
    world.must("kill $worker; wait $worker; true")?;
    ran.map(drop)
}

/// Gives an order while a worker has begun its first job. Returns the number of further jobs that run.
fn runs_after(world: &mut World, order: &str) -> Outcome<usize> {
    let group = world.fresh("group");
    take(world, &format!("group={group}-probe"), 1)?;
    let wait = "sh -c 'echo >>runs; until [ -e go ]; do sleep 0.01; done'";
    world.must(&format!(
        "rm -f go; : >runs; netchan work x --group {group} --no-follow -- {wait} 2>said & worker=$!; soon has runs 1"
    ))?;
    let ordered = world.run(order);
    // A round trip lets the worker hear of it.
    world.must("netchan ls >/dev/null; touch go; wait $worker; true")?;
    ordered?;
    Ok(world.shell.read("runs").lines().count().saturating_sub(1))
}

/// Jobs that were deleted before they began do not run.
fn truncate_beside_worker(world: &mut World) -> Outcome {
    let runs = runs_after(world, "netchan truncate x --before now --yes")?;
    world.model.truncate();
    world.expect("the deleted jobs that have run", runs, 0)
}

fn remove_beside_worker(world: &mut World) -> Outcome {
    let runs = runs_after(world, "netchan rm x --yes")?;
    world.expect("the deleted jobs that have run", runs, 0)?;
    expect_removed(world)
}

/// No job is lost to its worker because nobody wants the earlier results.
fn remove_results_beside_worker(world: &mut World) -> Outcome {
    let group = world.fresh("group");
    let mut jobs = take(world, &format!("group={group}"), world.model.records.len())?;
    jobs.retain(|job| job["key"] != BAD && job["payload"] != "");
    let Some((first, others)) = jobs.split_first() else { return Err(End::Senseless("no job has a result")) };
    Answers::default().send(world, std::slice::from_ref(first))?;
    world.must("netchan rm 'x*.results' --yes")?;
    Answers::default().send(world, others)
}
