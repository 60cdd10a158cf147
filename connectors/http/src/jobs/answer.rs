//! Passes a client's answers on, and says what each has come to.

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

type Settling = (Id, BoxFuture<'static, Result<(), Error>>);

#[derive(Serialize)]
struct Reply {
    answers: Vec<Status>,
}

#[derive(Serialize)]
struct Status {
    receipt: String,
    status: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<&'static str>,
}

impl Status {
    fn new(receipt: String, outcome: Result<(), Stale>) -> Status {
        let (status, message) = match outcome {
            Ok(()) => return Status { receipt, status: "ok", message: None },
            Err(Stale::Repeated) => ("repeated", "this receipt has settled its job before"),
            Err(Stale::Lost) => ("lost", "the lease was over, or the node has taken the job back"),
            Err(Stale::Unknown) => ("unknown", "the receipt is of another channel, or from before a restart"),
        };
        Status { receipt, status, message: Some(message) }
    }
}

pub(super) async fn run(
    queues: &Queues,
    name: &ChannelName,
    answers: Vec<Answer>,
) -> Result<Response, Refusal> {
    // All answers are on their way before the first is awaited, so that they share a sync.
    let begun: Vec<_> = {
        let mut table = queues.table();
        let begin = |Answer { receipt, action }| (begin(&mut table, name, &receipt, action), receipt);
        answers.into_iter().map(begin).collect()
    };
    let settle = async {
        let mut answers = Vec::with_capacity(begun.len());
        for (begun, receipt) in begun {
            let outcome = match begun {
                Ok(Some((id, settled))) => settled.await.map_err(|_| {
                    queues.table().lose(id);
                    Stale::Lost
                }),
                other => other.map(drop),
            };
            answers.push(Status::new(receipt, outcome));
        }
        Reply { answers }
    };
    let late = |_| Refusal::unavailable("the answers are not stored yet, and may or may not take effect");
    let reply = timeout(TIMEOUT, settle).await.map_err(late)?;
    Ok(typed(StatusCode::OK, JSON, serde_json::to_string(&reply).map_err(Refusal::unavailable)? + "\n"))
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
        Action::Settle(outcome) => table.remove(id).map(|held| (id, held.settle(outcome))),
    })
}
