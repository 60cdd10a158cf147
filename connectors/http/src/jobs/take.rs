//! Hands jobs to a client.

use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use netchan::workers::Job;
use netchan::{Epoch, LogId, Position};
use netchan_formats::{Encoder, Escape, Style};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::Call;
use super::held::Held;
use super::queues::refusal;
use super::request::Take;
use super::worker::{self, FRESH_TIME, Gone, SharedWorker, Stock};
use crate::limits::JOB_PAGE;
use crate::response::{JSON, Refusal, Response, typed};

/// A shorter wait could end before the node has stored that it hands a job out. A client that never waits would then never get one.
const MIN_WAIT: Duration = Duration::from_secs(1);

pub(super) async fn run(call: &Call<'_>, take: &Take) -> Result<Response, Refusal> {
    let Call { queues, streams, client, name } = call;
    let (began, longest) = (Instant::now(), queues.long_poll.min(client.time_left()));
    let is_stopping = || queues.stopping.initialized() || queues.node.is_shutting_down();
    // A worker may have ended before this request, in a channel that was replaced since. So only the end of a second one counts.
    let mut is_second = false;
    // The time from which the node has been able to answer.
    let mut since = began;
    // The last time that the node was on its way through delayed jobs.
    let mut passing = None;
    while !is_stopping() {
        queues.table().room().ok_or_else(full)?;
        // A takeover may have ended the first worker.
        if is_second {
            streams.check_in_service()?;
        }
        let worker = queues.worker(name, &take.settings).await?;
        since = since.max(worker.ready_at);
        let wanted = take.wait.map_or(longest, |wait| wait.min(longest));
        let until = (began + wanted).max(passing.unwrap_or(since).max(since) + MIN_WAIT).min(began + longest);
        let gather = worker.gather_in_turn(take.max, since + FRESH_TIME, until);
        let gathered = tokio::select! {
            biased;
            _ = queues.stopping.wait() => break,
            gathered = gather => gathered,
        };
        worker.learn_type(&queues.node).await;
        call.permit()?;
        let Some((goes_on, _turn)) = gathered else { return Ok(response(Vec::new(), &[], false)) };
        let mut stock = worker.stock();
        // One result that cannot be stored would end the worker, and take the jobs of all clients.
        if let Some(results) = worker.sealed_results.as_ref().filter(|_| stock.has_jobs()) {
            drop(stock);
            queues.forget(&worker);
            return Err(Refusal::conflict(format!("{results} is sealed: delete it to do the jobs again")));
        }
        let is_empty = matches!(goes_on, Ok(true)) && !stock.has_jobs() && stock.gone.is_empty();
        if is_empty
            && until < began + longest
            && worker.is_passing_delayed(&queues.node, name, &take.settings.group)
        {
            // The node forgets its way when the worker leaves, so a client that seldom asks would never get beyond them.
            passing = Some(Instant::now());
            continue;
        }
        if matches!(goes_on, Ok(true)) || !stock.gone.is_empty() {
            let jobs = hand_out(call, take, &worker, &mut stock, since.elapsed() < FRESH_TIME)?;
            if jobs.is_empty() && passing.is_some() {
                stock.stay_longer();
            }
            return Ok(response(jobs, &std::mem::take(&mut stock.gone), false));
        }
        drop(stock);
        queues.forget(&worker);
        if std::mem::replace(&mut is_second, true) && !is_stopping() {
            return goes_on.map(|_| response(Vec::new(), &[], true)).map_err(refusal);
        }
    }
    Err(Refusal::unavailable("the node is stopping, and hands out no more jobs"))
}

fn full() -> Refusal {
    Refusal::busy("clients have too many jobs that are not answered; try again")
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
    let (count, bytes) = table.room().ok_or_else(full)?;
    let jobs = stock.take(take, count, bytes.min(JOB_PAGE), is_fresh);
    let is_alone = jobs.len() == 1;
    let insert = |job: Job| {
        let (record, channel, attempt, len) =
            ((*job).clone(), job.channel().clone(), job.attempt(), worker::len(&job));
        let held = Held { job, worker: Arc::clone(worker), is_last_attempt: take.is_last(attempt), is_alone };
        (table.insert(&call.name, held, len, take.lease), channel, attempt, record)
    };
    let handed: Vec<_> = jobs.into_iter().map(insert).collect();
    // Encoding large jobs takes too long for a lock that all clients need.
    drop(table);
    let mut encoder = Encoder::new(Style::Json, Vec::new(), Escape::Off).with_fields(true, false);
    let mut out = Vec::new();
    for (receipt, channel, attempt, record) in handed {
        let unused = || Position { log: LogId::NONE, epoch: Epoch(0), offset: record.offset };
        encoder.push(&mut out, &channel, unused, &record);
        out.truncate(out.len() - "}\n".len());
        let _ = write!(out, r#","attempt":{attempt},"receipt":"{receipt}"}},"#); // writing to a Vec cannot fail
    }
    out.pop();
    Ok(out)
}

fn response(jobs: Vec<u8>, gone: &[Gone], is_finished: bool) -> Response {
    let gone = gone.iter().map(|gone| json!({"from": gone.from.0, "to": gone.to.0, "message": gone.message}));
    let rest = format!("],\"gone\":{},\"finished\":{is_finished}}}\n", gone.collect::<Value>());
    typed(StatusCode::OK, JSON, [br#"{"jobs":["#, &*jobs, rest.as_bytes()].concat())
}
