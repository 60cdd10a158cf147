//! Passes a client's answers on, and says what each has come to.

use std::sync::{Arc, Weak};

use futures_util::future::BoxFuture;
use hyper::StatusCode;
use netchan::{ChannelName, Error};
use serde::Serialize;
use tokio::time::timeout;

use super::held::Held;
use super::queues::Queues;
use super::request::{Action, Answer};
use super::table::{Id, Stale, Table};
use crate::limits::TIMEOUT;
use crate::response::{JSON, Refusal, Response, typed};
use crate::stream::Payload;

type Settling = (Id, BoxFuture<'static, Result<(), Error>>);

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

fn describe(stale: Stale) -> (&'static str, Option<String>) {
    let (status, message) = match stale {
        Stale::Repeated => ("repeated", "this receipt has settled its job before"),
        Stale::Pending => ("pending", "an earlier answer with this receipt is not stored yet; ask again"),
        Stale::Lost => ("lost", "the lease was over, or the node has taken the job back"),
        Stale::Unknown => ("unknown", "the receipt is of another channel, or from before a restart"),
    };
    (status, Some(message.to_owned()))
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
        let (status, message) = match settling {
            Ok(Some((id, settled))) => {
                let settled = settled.await;
                if let Some(queues) = queues.upgrade() {
                    if settled.is_ok() {
                        queues.table().remove(id)
                    } else {
                        queues.table().lose(id)
                    };
                }
                settled.map_or_else(|error| ("lost", Some(error.to_string())), |()| ("ok", None))
            }
            Ok(None) => ("ok", None),
            Err(stale) => describe(stale),
        };
        answers.push(match fault {
            Some(fault) => Status { receipt, status: "invalid", message: Some(fault.message().to_owned()) },
            None => Status { receipt, status, message },
        });
    }
    Reply { answers }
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
        table.lose(id).into_iter().for_each(Held::expire);
        return Err(Stale::Lost);
    }
    Ok(match action {
        Action::Renew(lease) => {
            table.renew(id, lease);
            None
        }
        Action::Settle(outcome) => table.begin_answer(id).map(|held| (id, held.settle(outcome))),
    })
}
