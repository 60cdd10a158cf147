//! The things that programs do, written as the guide shows them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use netchan_node::api::Job;
use netchan_node::{Error, ErrorKind, Sender, Sent};
use netchan_proto::wire::Note;
use netchan_proto::{NewRecord, ProducerId, Retention, Start};

use super::plan::{Flow, HUB, Program, Role};
use super::program::Run;
use super::{Life, SECOND, pause};
use crate::runtime::{Sim, lock, now, random, sleep, timeout};

/// The number of rooms that stay when others are deleted.
const ROOMS: usize = 3;

type Outcome = Result<(), Error>;

impl Run {
    /// Plays a role until it fails. Only a worker ends otherwise, at the shutdown.
    pub(super) async fn play(&self, role: Role) -> Outcome {
        match role {
            Role::Sender(channel, most) => {
                let sender = self.sender(channel).await?;
                loop {
                    self.life.wait_for_input().await;
                    self.send(&sender).await?;
                    self.life.ledger().progressed(role);
                    pause(most).await;
                }
            }
            Role::OneOffs(channel) => loop {
                self.life.wait_for_input().await;
                let program = if self.program == Program::Server { Program::Neighbour } else { self.program };
                program.machine().start(send_once(Arc::clone(&self.life), program, channel)).ended().await;
                pause(3 * SECOND).await;
            },
            Role::Rooms => loop {
                self.life.wait_for_input().await;
                self.replace_a_room().await?;
                self.life.ledger().progressed(role);
                pause(6 * SECOND).await;
            },
            Role::Stage => self.stage().await,
            Role::Receiver(channel, flow) => self.receive(channel, flow).await,
            Role::Pattern(pattern, flow) => self.receive_pattern(pattern, flow).await,
            Role::Worker => self.work().await,
            Role::Push => self.push().await,
            Role::Hold => {
                while !self.node.hold().await? {
                    sleep(SECOND / 2).await;
                }
                Ok(())
            }
        }
    }

    fn target(&self, name: &str) -> String {
        match self.program {
            Program::App(_) => format!("{}/{name}", HUB.address()),
            _ => name.to_owned(),
        }
    }

    async fn sender(&self, channel: &str) -> Result<Sender, Error> {
        let builder = self.node.sender(self.target(channel));
        if channel == "jobs" { builder.retention(Retention::queue()) } else { builder }.open().await
    }

    async fn queue(&self, sender: &Sender) -> Result<(usize, Sent), Error> {
        let (id, payload) = self.life.ledger().new_record(sender.name().as_str());
        let key = if id.is_multiple_of(self.life.plan.stage_takes) {
            "staged".to_owned()
        } else {
            (id % 5).to_string()
        };
        let sent = sender.send(NewRecord::new(payload).key(key)).await?;
        lock(&self.queued).insert(id);
        Ok((id, sent))
    }

    /// Sends a few records, and waits until they are durable.
    async fn send(&self, sender: &Sender) -> Outcome {
        let mut ids = Vec::new();
        let outcome = async {
            for _ in 0..random(|rng| rng.pick(&[1, 1, 1, 4])) {
                ids.push(self.queue(sender).await?);
            }
            sender.flush().await
        }
        .await;
        lock(&self.queued).retain(|id| ids.iter().all(|(flushed, _)| flushed != id));
        outcome.map(|()| {
            ids.into_iter().for_each(|(id, sent)| self.life.ledger().acknowledge(id, sent.offset()))
        })
    }

    async fn replace_a_room(&self) -> Outcome {
        let number =
            if self.life.plan.reuses_names { random(|rng| rng.index(2 * ROOMS)) as u64 } else { now().0 };
        self.send(&self.sender(&format!("rooms/{number}")).await?).await?;
        let mut rooms = self.node.channels(self.target("rooms/")).await?;
        while rooms.len() > ROOMS {
            let room = rooms.swap_remove(random(|rng| rng.index(rooms.len()))).name;
            // A deletion excuses the loss of its records, so it mostly waits until they have arrived.
            if self.life.ledger().has_all_of(room.as_str()) || random(|rng| rng.percent(1)) {
                let deletion = self.life.ledger().begin_deletion(room.as_str());
                self.node.delete(self.target(room.as_str())).await?;
                self.life.ledger().end_span(deletion);
            }
        }
        Ok(())
    }

    async fn stage(&self) -> Outcome {
        let output = self.node.sender(self.target("derived")).producer(ProducerId([7; 16])).open().await?;
        let mut stored = String::from_utf8_lossy(output.producer().await?.note.bytes()).parse().ok();
        let input = self.node.receiver(self.target("events")).filter("key == 'staged'");
        let mut input = input.from(stored.map_or(Start::ZERO, Start::Resume)).open().await?;
        loop {
            let records = match timeout(5 * SECOND, input.recv_batch(10)).await.transpose() {
                Ok(records) => records.unwrap_or_default(),
                Err(error) => self.life.ledger().told(Flow::Derived, error).map(|()| Vec::new())?,
            };
            if let Some(position) = input.position().filter(|position| Some(*position) != stored) {
                let note = Note::new(position.to_string()).expect("a position fits in a note");
                let outputs: Vec<_> = records.into_iter().map(|record| record.payload).collect();
                output.append(outputs).note(note).await?;
                stored = Some(position);
            }
        }
    }

    async fn receive(&self, channel: &str, flow: Flow) -> Outcome {
        let mut receiver =
            self.node.receiver(self.target(channel)).from(Start::ZERO).cursor("reader").open().await?;
        self.life.ledger().opened(flow);
        loop {
            match receiver.recv().await {
                Ok(record) => self.life.ledger().arrived(flow, &record.ok_or_else(ended)?),
                Err(error) => {
                    self.life.ledger().discard(flow, &error);
                    self.life.ledger().told(flow, error)?;
                }
            }
            if random(|rng| rng.percent(20)) {
                receiver.commit_received().await?;
                self.life.ledger().committed(flow);
            }
        }
    }

    async fn receive_pattern(&self, pattern: &str, flow: Flow) -> Outcome {
        let mut receiver =
            self.node.receiver_of(self.target(pattern)).from(Start::ZERO).cursor("reader").open().await?;
        self.life.ledger().opened(flow);
        loop {
            match receiver.recv().await {
                Ok(received) => self.life.ledger().arrived(flow, &received.ok_or_else(ended)?.record),
                Err(error) => {
                    self.life.ledger().discard(flow, &error);
                    self.life.ledger().told(flow, error)?;
                }
            }
            if random(|rng| rng.percent(20)) {
                receiver.commit_received().await?;
                self.life.ledger().committed(flow);
            }
        }
    }

    async fn work(&self) -> Outcome {
        let builder = self.node.worker(self.target("jobs")).attempts(0);
        let worker = if self.life.plan.works_by_key { builder.by_key() } else { builder }.open().await?;
        let run = self.clone();
        worker.run(3, move |job| run.clone().handle(job)).await
    }

    async fn handle(self, job: Arc<Job<Sim>>) -> Outcome {
        if random(|rng| rng.percent(3)) {
            return Err(Error::new(ErrorKind::Busy, "the database is away"));
        }
        let since = now();
        self.life.ledger().begin_job(self.program, &job);
        pause(SECOND).await;
        if random(|rng| rng.percent(10)) {
            let sent = async { self.send(&self.sender("events").await?).await }.await;
            sent.inspect_err(|error| {
                self.life.ledger().failed(self.program, Some(Role::Worker), since, error)
            })?;
        }
        self.life.ledger().end_job(&job);
        Ok(())
    }

    async fn push(&self) -> Outcome {
        let (life, since) = (Arc::clone(&self.life), now());
        let push =
            self.node.push("logs/**", format!("{}/hosts/device/", HUB.address())).cursor("hub").on_error(
                move |error| {
                    let mut ledger = life.ledger();
                    if let Err(error) = ledger.told(Flow::Hosts, error) {
                        ledger.failed(Program::Device, None, since, &error);
                    }
                },
            );
        push.run().await.and(Err(ended()))
    }
}

fn ended() -> Error {
    Error::new(ErrorKind::Sealed, "it has ended, although no channel is sealed")
}

/// Relies on the shutdown alone to deliver its record.
async fn send_once(life: Arc<Life>, program: Program, channel: &'static str) {
    let (Some(run), since) = (Run::start(&life, program).await, now()) else { return };
    let queued = async { run.queue(&run.sender(channel).await?).await }.await;
    let is_acknowledged = run.shut_down().await;
    match queued {
        Ok(_) if is_acknowledged => life.ledger().progressed(Role::OneOffs(channel)),
        Ok(_) => {}
        Err(error) => life.ledger().failed(program, Some(Role::OneOffs(channel)), since, &error),
    }
}

impl Life {
    async fn wait_for_input(&self) {
        while self.is_silent.load(Ordering::Relaxed) {
            sleep(5 * SECOND).await;
        }
    }
}
