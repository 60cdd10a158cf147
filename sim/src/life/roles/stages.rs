//! The roles that pass records on: the stage, workers and the push.

use std::sync::Arc;

use netchan_node::api::Job;
use netchan_node::{Error, ErrorKind, Sender};
use netchan_proto::wire::Note;
use netchan_proto::{Position, ProducerId};

use super::senders::Wait;
use super::{GIVE_UP, Outcome, hub};
use crate::life::coverage::{chance, options};
use crate::life::families::{Family, Giver};
use crate::life::plan::{Flow, HUB, Program, Role, Sharing};
use crate::life::program::Run;
use crate::life::{SECOND, pause};
use crate::runtime::{Sim, now, timeout};

impl Run {
    pub(super) async fn stage(&self) -> Outcome {
        let output = options! { self.life, self.sender("derived"); producer(ProducerId([7; 16])); };
        let output = output.open().await?;
        let mut stored = String::from_utf8_lossy(output.producer().await?.note.bytes()).parse().ok();
        if stored.is_none() {
            self.life.ledger().starts_anew(Flow::Stage);
        }
        loop {
            match self.pass_on(&output, stored.take()).await? {
                Some(error) if error.kind() == ErrorKind::OtherLog => {
                    self.life.ledger().told(Flow::Stage, error)?
                }
                Some(error) => return self.life.ledger().told(Flow::Stage, error),
                None => return Ok(()),
            }
        }
    }

    /// Returns the error that has ended the input, if any.
    async fn pass_on(&self, output: &Sender, mut stored: Option<Position>) -> Result<Option<Error>, Error> {
        let reading = self.life.plan.readings[&Flow::Stage];
        let input = options! { self.life, self.receiver(Flow::Stage, stored);
            filter("key == 'staged'");
            trailing_cursor(Flow::Stage.cursor()) if reading.has_cursor;
        };
        let (mut input, mut has_ended) = (input.open().await?, false);
        while !has_ended {
            let records = match timeout(5 * SECOND, input.recv_batch(10)).await {
                Some(Ok(records)) => {
                    has_ended = records.is_empty();
                    records
                }
                Some(Err(error)) if !error.kind().is_loss() => return Ok(Some(error)),
                Some(Err(error)) => self.life.ledger().told(Flow::Stage, error).map(|()| Vec::new())?,
                None => Vec::new(),
            };
            if let Some(position) = input.position().filter(|position| Some(*position) != stored) {
                let note = Note::new(position.to_string()).expect("a position fits in a note");
                let outputs: Vec<_> = records.into_iter().map(|record| record.payload).collect();
                output.append(outputs).note(note).await?;
                stored = Some(position);
                self.life.ledger().committed(Flow::Stage);
                if reading.has_cursor {
                    input.commit_received().await?;
                }
            }
        }
        Ok(None)
    }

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
        let run = self.clone();
        let outcome = builder.open().await?.run(3, move |job| run.clone().handle(job)).await;
        outcome.or_else(|error| self.life.ledger().told(Flow::Jobs, error))
    }

    async fn handle(self, job: Arc<Job<Sim>>) -> Outcome {
        if chance(3) {
            return Err(Error::new(ErrorKind::Busy, "the database is away"));
        }
        let since = now();
        self.life.ledger().begin_job(self.program, &job);
        pause(SECOND).await;
        let mut outcome = Ok(());
        if chance(10) {
            outcome =
                async { self.send(&self.outlet("events", false).await?, Wait::Flush, false).await }.await;
        }
        let mut ledger = self.life.ledger();
        ledger.end_job(&job, outcome.is_ok());
        outcome.inspect_err(|error| ledger.failed(self.program, Some(Role::Worker), since, error))
    }

    pub(super) async fn push(&self) -> Outcome {
        let (life, since, plan) = (Arc::clone(&self.life), now(), &self.life.plan);
        let reading = plan.readings[&Flow::Push];
        let listener = move |error| {
            let mut ledger = life.ledger();
            if let Err(error) = ledger.told(Flow::Push, error) {
                ledger.failed(Program::Device, Some(Role::Push), since, &error);
            }
        };
        let push = options! { self.life, self.node.push(Family::Logs.pattern(), format!("{}/hosts/device/", HUB.address()));
            follow(reading.follows);
            append(true) if chance(50);
            cursor(Flow::Push.cursor()) if reading.has_cursor;
            settings(plan.families[&Family::Copies].given_by(Giver::Creator));
            give_up_after(GIVE_UP) if chance(15);
            on_error(listener);
        };
        self.life.ledger().opened(Flow::Push);
        match push.run().await {
            Ok(_) if reading.follows => Err(Error::new(ErrorKind::Sealed, "a push that follows has ended")),
            Ok(_) => Ok(()),
            Err(error) => self.life.ledger().told(Flow::Push, error),
        }
    }
}
