//! Hands jobs to a client.

use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use netchan::{ChannelName, Epoch, LogId, Position, Record};
use netchan_formats::{Encoder, Escape, Style};
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};

use super::Call;
use super::held::Held;
use super::queues::refusal;
use super::request::Take;
use super::worker::{self, FRESH_TIME, Gathered, Gone, SharedWorker, Stock};
use crate::limits::{JOB_PAGE, TIMEOUT};
use crate::response::{JSON, Refusal, Response, typed};

/// A shorter wait could end before the node has stored that it hands a job out. A client that never waits would then never get one.
const MIN_WAIT: Duration = Duration::from_secs(1);

/// The times by which a take decides how long it waits.
struct Times {
    /// The end of the wait that the client has asked for.
    wanted: Instant,
    /// The service or the client's token allows no longer wait.
    latest: Instant,
    /// The time from which the node has been able to answer.
    ready: Instant,
    /// The last time that the node was on its way through delayed jobs.
    passing: Option<Instant>,
}

impl Times {
    fn new(wait: Option<Duration>, longest: Duration) -> Times {
        let began = Instant::now();
        let wanted = began + wait.map_or(longest, |wait| wait.min(longest));
        Times { wanted, latest: began + longest, ready: began, passing: None }
    }

    /// The end of the next wait for a job.
    fn until(&self) -> Instant {
        let able = self.passing.map_or(self.ready, |passing| passing.max(self.ready));
        self.wanted.max(able + MIN_WAIT).min(self.latest)
    }
}

pub(super) async fn run(call: &Call<'_>, take: &Take) -> Result<Response, Refusal> {
    let Call { queues, streams, client, name } = call;
    let mut times = Times::new(take.wait, queues.long_poll.min(client.time_left()));
    let is_stopping = || queues.stopping.initialized() || queues.node.is_shutting_down();
    // A worker may have ended before this request, in a channel that was replaced since. So only the end of a second one counts.
    let mut is_second = false;
    while !is_stopping() {
        queues.table().room().ok_or_else(full)?;
        // A takeover may have ended the first worker.
        if is_second {
            streams.check_in_service()?;
        }
        let worker = queues.worker(name, &take.settings).await?;
        times.ready = times.ready.max(worker.ready_at);
        let until = times.until();
        let turn = tokio::select! {
            biased;
            _ = queues.stopping.wait() => break,
            turn = worker.gather_in_turn(take.max, times.ready + FRESH_TIME, until) => turn,
        };
        worker.learn_type(&queues.node).await;
        if turn.is_some() {
            let late = |_| Refusal::unavailable("the lease is not stored yet; repeat the request");
            timeout(TIMEOUT, worker.keep_stock(take.lease)).await.map_err(late)?;
        }
        // The client's token may have lost its rights during the wait.
        call.permit()?;
        let Some(turn) = turn else { return Ok(response(Vec::new(), &[], false)) };

        let mut stock = worker.stock();
        stock.return_void_jobs();
        // One result that cannot be stored would end the worker, and take the jobs of all clients.
        if let Some(results) = worker.sealed_results.as_ref().filter(|_| stock.has_jobs()) {
            drop(stock);
            queues.forget(&worker);
            return Err(Refusal::conflict(format!(
                "{results} is sealed: keep its records with `netchan copy {results} NEW`, and delete it with `netchan rm {results}`"
            )));
        }
        let is_running = matches!(turn.gathered, Gathered::Running);
        let is_empty = is_running && !stock.has_jobs() && stock.gone.is_empty();
        if is_empty
            && until < times.latest
            && worker.is_passing_delayed(&queues.node, name, &take.settings.group)
        {
            // The node forgets its way when the worker leaves, so a client that seldom asks would never get beyond them.
            times.passing = Some(Instant::now());
            continue;
        }
        // A loss is reported before the end of the worker, or no client would hear of it.
        if is_running || !stock.gone.is_empty() {
            let jobs = hand_out(call, take, &worker, &mut stock, times.ready.elapsed() < FRESH_TIME)?;
            if jobs.is_empty() && times.passing.is_some() {
                stock.stay_longer();
            }
            return Ok(response(jobs, &std::mem::take(&mut stock.gone), false));
        }
        drop(stock);

        queues.forget(&worker);
        if is_second && !is_stopping() {
            return match turn.gathered {
                Gathered::Failed(error) => Err(refusal(error)),
                Gathered::Running | Gathered::Finished => Ok(response(Vec::new(), &[], true)),
            };
        }
        is_second = true;
    }
    Err(Refusal::unavailable("the node is stopping, and hands out no more jobs"))
}

fn full() -> Refusal {
    Refusal::busy("clients have too many jobs that are not answered; try again")
}

/// All that a response says of one job.
struct Handed {
    receipt: String,
    channel: ChannelName,
    attempt: u32,
    failures: u32,
    record: Record,
}

/// Moves jobs from the stock into the table, and returns them as JSON objects with commas between them.
fn hand_out(
    call: &Call<'_>,
    take: &Take,
    worker: &Arc<SharedWorker>,
    stock: &mut Stock,
    is_fresh: bool,
) -> Result<Vec<u8>, Refusal> {
    let mut table = call.queues.table();
    let room = table.room().ok_or_else(full)?;
    let jobs = stock.take(take, room.jobs, room.bytes.min(JOB_PAGE), is_fresh);
    let is_alone = jobs.len() == 1;
    let mut handed = Vec::with_capacity(jobs.len());
    for job in jobs {
        let record = (*job).clone();
        let channel = job.channel().clone();
        let attempt = job.attempt();
        let failures = job.failures();
        let is_last_attempt = take.is_last(&job);
        let len = worker::len(&job);
        let held = Held { job, worker: Arc::clone(worker), is_last_attempt, is_alone };
        // The lease begins before the response is sent, so a job whose response is lost comes again.
        let receipt = table.insert(&call.name, held, len, take.lease);
        handed.push(Handed { receipt, channel, attempt, failures, record });
    }
    // Encoding large jobs takes too long for a lock that all clients need.
    drop(table);
    let mut encoder = Encoder::new(Style::Json, Vec::new(), Escape::Off).with_fields(true, false);
    let mut out = Vec::new();
    for Handed { receipt, channel, attempt, failures, record } in handed {
        let unused = || Position { log: LogId::NONE, epoch: Epoch(0), offset: record.offset };
        encoder.push(&mut out, &channel, unused, &record);
        // The record's object is opened again for the fields of a job.
        out.truncate(out.len() - "}\n".len());
        let _ = write!(out, r#","attempt":{attempt},"failures":{failures},"receipt":"{receipt}"}},"#); // writing to a Vec cannot fail
    }
    out.pop();
    Ok(out)
}

fn response(jobs: Vec<u8>, gone: &[Gone], is_finished: bool) -> Response {
    let gone = gone.iter().map(|gone| json!({"from": gone.from.0, "to": gone.to.0, "message": gone.message}));
    let rest = format!("],\"gone\":{},\"finished\":{is_finished}}}\n", gone.collect::<Value>());
    typed(StatusCode::OK, JSON, [br#"{"jobs":["#, &*jobs, rest.as_bytes()].concat())
}
