//! Workers, and the callers that wait for their results.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netchan_node::api::Job;
use netchan_node::{Error, ErrorKind};
use netchan_proto::NewRecord;
use netchan_proto::batch::known_headers::CALL;

use super::senders::Wait;
use super::{GIVE_UP, Outcome, hub};
use crate::life::coverage::{chance, options};
use crate::life::ledger::{Ack, Cause, Witness};
use crate::life::plan::{Flow, Role, Sharing};
use crate::life::program::Run;
use crate::life::{Phase, SECOND, pause};
use crate::runtime::{Sim, note, now, random, timeout};

/// The longer delays outlast restarts and other faults.
pub(super) fn any_delay() -> Duration {
    random(|rng| rng.pick(&[2 * SECOND, 15 * SECOND, 60 * SECOND]))
}

impl Run {
    pub(super) async fn work(&self) -> Outcome {
        let plan = &self.life.plan;
        let builder = options! { self.life, self.node.worker(self.target("jobs"));
            group(Flow::Jobs.cursor());
            attempts(0);
            follow(plan.readings[&Flow::Jobs].follows);
            by_key() if plan.sharing == Sharing::ByKey;
            in_turn() if plan.sharing == Sharing::InTurn;
            name(format!("worker-{}", now().0)) if chance(30);
            lease(60 * SECOND) if chance(30);
            retry_delay(SECOND / 10, 5 * SECOND) if chance(30);
            wait(false) if chance(10);
            give_up_after(GIVE_UP) if chance(15);
            connect_with(hub) if self.dials_itself();
        };
        let since = now();
        let run = self.clone();
        let worker = builder.open().await?;
        note(&format!("a worker of {:?} is opened", self.program));
        let outcome = worker.run(3, move |job| run.clone().handle(job)).await;
        note(&format!("a worker of {:?} has ended", self.program));
        match outcome {
            Err(error) => {
                let mut ledger = self.life.ledger();
                // A worker that fails may have answers on their way.
                ledger
                    .told(Flow::Jobs, error)
                    .inspect_err(|_| ledger.add_span(Cause::JobsLeft(self.program), Duration::ZERO))
            }
            Ok(()) => {
                if plan.readings[&Flow::Jobs].follows && !self.life.ledger().is_stopping(self.program) {
                    self.life.ledger().ended(Flow::Jobs, since, None);
                }
                Ok(())
            }
        }
    }

    /// The result of a call is its own payload.
    async fn handle(self, job: Arc<Job<Sim>>) -> Result<Option<Bytes>, Error> {
        let since = now();
        self.hear(since);
        self.life.ledger().begin_job(self.program, &job, job.attempt());
        if chance(3) {
            self.life.ledger().end_job(&job, job.attempt(), false);
            return Err(Error::new(ErrorKind::Busy, "the database is away"));
        }
        if self.life.phase() == Phase::Faults && chance(3) {
            self.put_off(&job).await;
            return Ok(None);
        }
        pause(SECOND).await;
        let outcome = if chance(10) { self.send_event().await } else { Ok(()) };
        self.life.ledger().end_job(&job, job.attempt(), outcome.is_ok());
        // Other jobs have had contact meanwhile, but this one has its own sender.
        let who = Witness { heard: since, ..self.witness(since) };
        outcome.inspect_err(|error| self.life.ledger().failed(&who, error))?;
        Ok(job.headers().get(CALL).map(|_| job.payload.clone()))
    }

    async fn put_off(&self, job: &Job<Sim>) {
        self.life.ledger().end_job(job, job.attempt(), false);
        // By key these delays add up, and a busy key would never catch up.
        let delay = if self.life.plan.sharing == Sharing::ByKey { 2 * SECOND } else { any_delay() };
        let due = now().plus(delay);
        // The answer may be lost until the node has confirmed it. A longer wait would hold up a shutdown.
        if let Some(Ok(())) = timeout(SECOND, job.later(delay)).await {
            self.life.ledger().put_off(job, job.attempt(), due);
        }
    }

    async fn send_event(&self) -> Outcome {
        self.send(&self.outlet("events", false).await?, Wait::Flush, false).await
    }

    pub(super) async fn keep_calling(&self) -> Outcome {
        let sender = self.sender("jobs").open().await?;
        loop {
            pause(8 * SECOND).await;
            self.life.wait_for_input().await;
            let since = now();
            // Calls have no order, so the ledger takes each for another sender.
            let number = self.new_sender(sender.name(), since);
            let (id, payload) = self.life.ledger().new_record(sender.name(), number, None);
            let mut call = sender
                .call(NewRecord::new(payload.clone()).key((id % 5).to_string()))
                .group(Flow::Jobs.cursor());
            let has_limit = chance(20);
            if has_limit {
                call = call.timeout(SECOND);
            }
            let outcome = call.await;
            // A shutdown does not count calls.
            self.life.ledger().told_sender(number);
            match outcome {
                Ok(result) if result.payload == payload => {
                    self.hear(since);
                    let mut ledger = self.life.ledger();
                    ledger.acknowledge(id, Ack::Written);
                    ledger.report.count("answered calls");
                    ledger.progressed(Role::Caller);
                }
                Ok(_) => self.life.ledger().violate(format!("the call #{id} gets the result of another job")),
                Err(error) if error.kind() == ErrorKind::TimedOut && has_limit => {}
                Err(error) => return Err(error),
            }
        }
    }
}
