//! The programs that append. They keep nothing over a kill but their producer id.

use std::future::Future;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use netchan_node::api::sender::Append;
use netchan_node::{ErrorKind, Next, PublisherCore, PublisherOptions, ReceiverCore, ReceiverOptions, Sender};
use netchan_proto::wire::Note;
use netchan_proto::{Instant, Offset, ProducerId, Start};
use netchan_store::Log;

use super::client::Client;
use super::is_chaos;
use super::ledger::{Answer, Attempt, Channel, Ledger};
use crate::clock::ActorWaker;
use crate::env::{Actor, Endpoint, Env, Event, Party};
use crate::host::Host;
use crate::network::{Ending, Socket};
use crate::oracle::{Checked, Violation, violated};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// Appends the outputs of some inputs, with its position as the note.
    Stage,
    /// Appends if the channel ends where its last answer said.
    Conditional,
    /// Has several appends without options under way.
    Plain,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    Local,
    Remote,
}

pub(super) struct Program {
    role: Role,
    pub(super) place: Place,
    channel: Channel,
    producer: ProducerId,
    actor: Actor,
    waker: ActorWaker,
    /// It neither starts nor begins an append before this time.
    rests_until: Instant,
    life: Option<Life>,
}

/// One run of a program.
struct Life {
    sender: Sender,
    publisher: Option<Client<PublisherCore>>,
    /// The stage opens it when it has its note.
    input: Option<Client<ReceiverCore>>,
    /// The unanswered appends, with their numbers in the ledger.
    appends: Vec<(usize, Append)>,
    /// The channel's end according to the last answer.
    next: Offset,
}

impl Program {
    pub(super) fn new(
        number: usize,
        (role, place, channel): (Role, Place, Channel),
        env: &mut Env,
    ) -> Program {
        let (actor, producer) = (Actor::Remote(Party::Publisher(number)), ProducerId(env.rng.bytes16()));
        env.schedule.after(Duration::ZERO, Event::Run(actor));
        Program {
            role,
            place,
            channel,
            producer,
            actor,
            waker: env.wakes.actor_waker(actor),
            rests_until: Instant(0),
            life: None,
        }
    }

    pub(super) fn holds(&self, socket: Socket) -> bool {
        let holds = |endpoint: &Endpoint| endpoint.socket == Some(socket);
        self.life.as_ref().is_some_and(|life| {
            life.publisher.iter().any(|it| holds(&it.endpoint))
                || life.input.iter().any(|it| holds(&it.endpoint))
        })
    }

    /// Returns true if all its appends are answered. The stage must also have read so many inputs.
    pub(super) fn is_settled(&self, inputs: Offset) -> bool {
        self.life.as_ref().is_some_and(|life| {
            let position = life.input.as_ref().and_then(|input| input.machine.position());
            life.appends.is_empty()
                && (self.role != Role::Stage || position.is_some_and(|at| at.offset == inputs))
        })
    }

    pub(super) fn kill(&mut self, env: &mut Env, back: Duration) {
        if let Some(Life { publisher: Some(mut publisher), input, .. }) = self.life.take() {
            env.hang_up(&mut publisher.endpoint, Ending::Reset);
            if let Some(mut input) = input {
                env.hang_up(&mut input.endpoint, Ending::Reset);
            }
            env.counters.publisher_crashes += 1;
            env.trace.say(env.now(), || format!("{:?} is killed", self.actor));
        }
        self.rest(env, back);
    }

    fn rest(&mut self, env: &mut Env, time: Duration) {
        self.rests_until = env.now().plus(time);
        env.schedule.after(time, Event::Run(self.actor));
    }

    fn start(&self, env: &mut Env, logs: &[Log]) -> Result<Option<Life>, Violation> {
        let (sender, publisher) = match (self.place, logs.get(self.channel as usize)) {
            _ if env.now() < self.rests_until => return Ok(None),
            (Place::Local, None) => return Ok(None),
            (Place::Local, Some(log)) => (Sender::local(log.clone()), None),
            (Place::Remote, _) => {
                let options = PublisherOptions {
                    resume: true,
                    ..PublisherOptions::new(self.channel.name(), self.producer)
                };
                let (core, handle) = PublisherCore::new(&env.remote_node()?, options);
                (Sender::remote(handle), Some(Client::new(core)))
            }
        };
        Ok(Some(Life { sender, publisher, input: None, appends: Vec::new(), next: Offset::ZERO }))
    }

    pub(super) fn run(
        &mut self,
        env: &mut Env,
        host: &mut Host,
        logs: &[Log],
        ledger: &mut Ledger,
    ) -> Checked {
        self.waker.reset();
        if self.life.is_none() {
            self.life = self.start(env, logs)?;
        }
        let Some(mut life) = self.life.take() else { return Ok(()) };
        let mut moved = false;
        match &mut life.publisher {
            Some(publisher) => moved |= publisher.turn(self.actor, self.waker.waker(), env, host)?,
            None => {
                let wait = env.disk_turn();
                host.commit_soon(env, wait);
            }
        }
        self.take_answers(&mut life, env, ledger)?;
        if env.now() >= self.rests_until && life.appends.len() < if self.role == Role::Plain { 3 } else { 1 }
        {
            moved |= self.begin_append(&mut life, env, ledger)?;
        }
        if let Some(input) = &mut life.input {
            moved |= input.turn(self.actor, self.waker.waker(), env, host)?;
        }
        if moved {
            self.waker.waker().wake_by_ref();
        }
        self.life = Some(life);
        Ok(())
    }

    fn take_answers(&mut self, life: &mut Life, env: &mut Env, ledger: &mut Ledger) -> Checked {
        for (number, mut append) in std::mem::take(&mut life.appends) {
            let Poll::Ready(result) =
                Pin::new(&mut append).poll(&mut Context::from_waker(self.waker.waker()))
            else {
                life.appends.push((number, append));
                continue;
            };
            env.trace.say(env.now(), || format!("append {number}: {result:?}"));
            match result {
                Ok(appended) => {
                    ledger.answer(number, Answer::Stored { first: appended.first });
                    life.next = appended.next.unwrap_or_default();
                }
                Err(error) => {
                    let ErrorKind::Conflict { next } = error.kind() else {
                        violated!("append {number} failed: {error}")
                    };
                    ledger.answer(number, Answer::Conflict { next });
                    (life.next, self.rests_until) = (next, env.now());
                }
            }
        }
        Ok(())
    }

    /// Returns whether it has begun one.
    fn begin_append(
        &mut self,
        life: &mut Life,
        env: &mut Env,
        ledger: &mut Ledger,
    ) -> Result<bool, Violation> {
        // Some appends are larger than an ordinary batch, and than a segment.
        let is_large = self.channel == Channel::Output && env.rng.percent(12);
        let padding = env.rng.index(if is_large { 20_000 } else { 200 });
        let (mut count, mut inputs, mut note) = (1 + env.rng.index(16), Vec::new(), None);
        if self.role == Role::Stage {
            let Some(input) = life.input(env)? else { return Ok(false) };
            inputs = read(input, count, env.now())?;
            count = inputs.len();
            note = input.position().and_then(|position| Note::new(position.to_string()).ok());
            if note.is_none() || count == 0 && !(is_chaos(env) && env.rng.percent(3)) {
                return Ok(false);
            }
        } else if !is_chaos(env) {
            return Ok(false);
        }
        let if_next = (self.role == Role::Conditional).then_some(life.next);
        let (number, payloads) =
            ledger.add(Attempt { channel: self.channel, count, padding, if_next, inputs, answer: None });
        env.trace.say(env.now(), || format!("{:?} begins append {number} of {count} records", self.actor));
        let append = if_next.into_iter().fold(life.sender.append(payloads), Append::if_next);
        life.appends.push((number, note.into_iter().fold(append, Append::note)));
        let longest = env.plan.chaos / if self.role == Role::Stage { 50 } else { 5 };
        let pause = env.rng.time(longest / 200, longest);
        self.rest(env, pause);
        Ok(true)
    }
}

impl Life {
    /// The stage's receiver, which resumes at the position in the producer's note.
    fn input(&mut self, env: &mut Env) -> Result<Option<&mut ReceiverCore>, Violation> {
        if self.input.is_none()
            && let Poll::Ready(producer) =
                pin!(self.sender.producer()).poll(&mut Context::from_waker(Waker::noop()))
        {
            let start = String::from_utf8_lossy(producer?.note.bytes())
                .parse()
                .map_or(Start::Earliest, Start::Resume);
            let options = ReceiverOptions { start, ..ReceiverOptions::new(Channel::Input.name()) };
            self.input = Some(Client::new(ReceiverCore::new(&env.remote_node()?, options)));
        }
        Ok(self.input.as_mut().map(|input| &mut input.machine))
    }
}

/// The offsets of up to `most` records that have arrived.
fn read(input: &mut ReceiverCore, most: usize, now: Instant) -> Result<Vec<Offset>, Violation> {
    let mut offsets = Vec::new();
    while offsets.len() < most {
        match input.next(now) {
            Next::Record(record) => offsets.push(record.offset),
            Next::Idle => break,
            other => violated!("the stage cannot read its input: {other:?}"),
        }
    }
    Ok(offsets)
}
