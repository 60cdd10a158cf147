//! Passes a client's answers on, and says what each has come to.

use std::sync::{Arc, Weak};

use futures_util::future::BoxFuture;
use hyper::StatusCode;
use netchan::{ChannelName, Error};
use serde::Serialize;
use tokio::time::timeout;

use super::held::Held;
use super::queues::Queues;
use super::request::{Action, Answer, Assign};
use super::table::{Id, Stale, Table};
use crate::limits::TIMEOUT;
use crate::response::{JSON, Refusal, Response, typed};
use crate::stream::Payload;

/// An answer that the node is storing.
struct Settling {
    /// `None` for a renewal, after which the job stays open.
    id: Option<Id>,
    stored: BoxFuture<'static, Result<(), Error>>,
}

/// An answer that is on its way, unless it had nothing to store or was stale.
struct Begun {
    receipt: String,
    settling: Result<Option<Settling>, Stale>,
    fault: Option<Refusal>,
}

#[derive(Serialize)]
struct Reply {
    answers: Vec<Status>,
}

#[derive(Serialize)]
struct Status {
    receipt: String,
    status: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
}

impl Status {
    fn ok(receipt: String) -> Status {
        Status { receipt, status: "ok", message: None }
    }

    fn failed(receipt: String, status: &'static str, message: impl Into<String>) -> Status {
        Status { receipt, status, message: Some(message.into()) }
    }

    fn stale(receipt: String, stale: Stale) -> Status {
        let (status, message) = match stale {
            Stale::Repeated => ("repeated", "this receipt has settled its job before"),
            Stale::Pending => ("pending", "an earlier answer with this receipt is not stored yet; ask again"),
            Stale::Lost => ("lost", "the lease was over, or the node has taken the job back"),
            Stale::Unknown => ("unknown", "the receipt is of another channel, or from before a restart"),
        };
        Status::failed(receipt, status, message)
    }
}

/// `body` keeps its share of the memory until the results are stored.
pub(super) async fn run(
    queues: &Arc<Queues>,
    name: &ChannelName,
    answers: Vec<Answer>,
    body: Payload,
) -> Result<Response, Refusal> {
    // All answers are on their way before the first is awaited, so that they share a sync.
    let begun: Vec<_> = {
        let mut table = queues.table();
        let begin = |Answer { receipt, action, fault }| {
            let settling = action.map_or(Ok(None), |action| begin(&mut table, name, &receipt, action));
            Begun { receipt, settling, fault }
        };
        answers.into_iter().map(begin).collect()
    };
    // The table has to learn the outcomes also if the client goes away.
    let settling = tokio::spawn(settle(Arc::downgrade(queues), begun, body));
    let late =
        |_| Refusal::unavailable("the answers are not stored yet; repeat the request to learn their status");
    let reply = timeout(TIMEOUT, settling).await.map_err(late)?.map_err(Refusal::unavailable)?;
    Ok(typed(StatusCode::OK, JSON, serde_json::to_string(&reply).map_err(Refusal::unavailable)? + "\n"))
}

async fn settle(queues: Weak<Queues>, begun: Vec<Begun>, _body: Payload) -> Reply {
    let mut answers = Vec::with_capacity(begun.len());
    for Begun { receipt, settling, fault } in begun {
        let status = match settling {
            // `ok` waits until the answer is durable. A client that has it may forget the job, which a crash must then not bring back.
            Ok(Some(settling)) => match finish(&queues, settling).await {
                Ok(()) => Status::ok(receipt),
                Err(error) => Status::failed(receipt, "lost", error.to_string()),
            },
            Ok(None) => Status::ok(receipt),
            Err(stale) => Status::stale(receipt, stale),
        };
        answers.push(match fault {
            Some(fault) => Status::failed(status.receipt, "invalid", fault.message()),
            None => status,
        });
    }
    Reply { answers }
}

/// Waits for the node, and notes the outcome for a client that repeats its answer.
async fn finish(queues: &Weak<Queues>, Settling { id, stored }: Settling) -> Result<(), Error> {
    let stored = stored.await;
    if let Some((id, queues)) = id.zip(queues.upgrade()) {
        match stored {
            Ok(()) => queues.table().remove(id),
            Err(_) => queues.table().lose(id),
        };
    }
    stored
}

fn begin(
    table: &mut Table<Held>,
    name: &ChannelName,
    receipt: &str,
    action: Action,
) -> Result<Option<Settling>, Stale> {
    let (id, held) = table.find(name, receipt)?;
    // The shared worker may have a later attempt by now, and the node would count this answer for that one (NC-WRK-064).
    if held.job.is_lost() {
        match table.take_back(id) {
            // The client works on until it has this reply, which may never reach it.
            Some((held, left))
                if matches!(action, Action::Renew(_)) && held.worker.assign == Assign::ByKey =>
            {
                held.interrupt(left);
            }
            Some((held, _)) => held.expire(),
            None => {}
        }
        return Err(Stale::Lost);
    }
    Ok(match action {
        Action::Renew(lease) => {
            let stored = table.renew(id, lease).and_then(|(held, lease)| held.worker.keep(&held.job, lease));
            stored.map(|stored| Settling { id: None, stored })
        }
        Action::Settle(outcome) => {
            table.begin_answer(id).map(|held| Settling { id: Some(id), stored: held.settle(outcome) })
        }
    })
}
