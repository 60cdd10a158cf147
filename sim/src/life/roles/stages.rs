//! The roles that pass records on: the stage and the push.

use netchan_node::{Error, ErrorKind, Sender};
use netchan_proto::wire::Note;
use netchan_proto::{Position, ProducerId};

use super::{GIVE_UP, Outcome};
use crate::life::SECOND;
use crate::life::coverage::{chance, options};
use crate::life::families::Family;
use crate::life::ledger::Witness;
use crate::life::plan::{Flow, HUB};
use crate::life::program::Run;
use crate::runtime::{now, timeout};

impl Run {
    pub(super) async fn stage(&self) -> Outcome {
        let output = options! { self.life, self.sender("derived"); producer(ProducerId([7; 16])); };
        let output = output.open().await?;
        self.new_sender(output.name(), now());
        let mut stored = String::from_utf8_lossy(output.producer().await?.note.bytes()).parse().ok();
        if stored.is_none() {
            self.life.ledger().starts_anew(Flow::Stage);
        }
        loop {
            match self.pass_on(&output, stored.take()).await? {
                Some(error) if error.kind() == ErrorKind::OtherLog => {
                    self.life.ledger().told(Flow::Stage, error)?;
                    self.life.ledger().starts_anew(Flow::Stage);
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
        let since = now();
        let mut input = input.open().await?;
        let mut has_ended = false;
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
                let asked = now();
                output.append(outputs).note(note).await?;
                self.hear(asked);
                stored = Some(position);
                self.life.ledger().committed(Flow::Stage);
                if reading.has_cursor {
                    input.commit_received().await?;
                }
            }
        }
        if reading.follows {
            self.life.ledger().ended(Flow::Stage, since, input.position());
        }
        Ok(None)
    }

    pub(super) async fn push(&self) -> Outcome {
        let since = now();
        let run = self.clone();
        let plan = &self.life.plan;
        let reading = plan.readings[&Flow::Push];
        let listener = move |error| {
            let mut ledger = run.life.ledger();
            if let Err(error) = ledger.told(Flow::Push, error) {
                // A push reports an error when it meets it.
                ledger.failed(&Witness { heard: now(), ..run.witness(since) }, &error);
            }
        };
        let push = options! { self.life, self.node.push(Family::Logs.pattern(), format!("{}/hosts/device/", HUB.address()));
            follow(reading.follows);
            append(true) if chance(50);
            cursor(Flow::Push.cursor()) if reading.has_cursor;
            settings(plan.of_senders(Family::Copies));
            give_up_after(GIVE_UP) if chance(15);
            on_error(listener);
        };
        self.life.ledger().opened(Flow::Push, since);
        match push.run().await {
            Ok(_) if reading.follows => Err(Error::new(ErrorKind::Sealed, "a push that follows has ended")),
            Ok(_) => Ok(()),
            Err(error) => self.life.ledger().told(Flow::Push, error),
        }
    }
}
