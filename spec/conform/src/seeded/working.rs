//! The server for `work` and `serve`. The answers have to agree with the jobs that the driver has begun.

use std::time::{Duration, Instant};

use super::crossing::Fault;
use super::model::{CHANNEL, Model, World, number, shown, text, unexpected};
use super::network::StreamId;
use super::tags::Tags;
use crate::value::Item;

#[derive(Default)]
pub(super) struct Working {
    /// The driver returns results, and stops at the end of its input.
    serves: bool,
    is_strict: bool,
    /// The number of jobs that the worker gets beyond its room (NC-WRK-029).
    ahead: usize,
    jobs: Vec<Job>,
    /// The jobs of the channel before it was created again.
    former_jobs: Option<Vec<Job>>,
    /// The finished jobs that a power failure would bring back, after the numbers of their answers.
    unsettled: Vec<(u64, usize, Hold)>,
    has_ended_input: bool,
    lease: Duration,
    stream: Option<StreamId>,
    room: usize,
    is_draining: bool,
    answers: u64,
    settled: u64,
}

#[derive(Default)]
struct Job {
    payload: String,
    /// This rises also after Returned, so that it identifies one Job message.
    attempt: u64,
    hold: Option<Hold>,
    is_finished: bool,
    /// A busy machine may have made the worker give the job up (NC-WRK-081).
    may_repeat: bool,
    begun: Vec<u64>,
    returned: Vec<u64>,
}

struct Hold {
    stream: StreamId,
    since: Instant,
    renewed: Instant,
}

impl Job {
    fn is_held_by(&self, id: StreamId) -> bool {
        self.hold.as_ref().is_some_and(|hold| hold.stream == id)
    }
}

impl Working {
    pub(super) fn boxed(verb: &'static str, world: &mut World<'_>) -> Box<dyn Model> {
        let (serves, is_strict, ahead) = (verb == "serve", world.options.strict, world.random.usize(..6));
        Box::new(Working { serves, is_strict, ahead, ..Working::default() })
    }

    /// Returns false if the message is late.
    fn on_message(&mut self, id: StreamId, message: &Item) -> Result<bool, String> {
        let (name, number) = (message.name, message.number("number")?);
        let is_former = |jobs: &Vec<Job>| number < jobs.len() as u64;
        let Some(job) = self.jobs.get_mut(number as usize).filter(|job| job.attempt > 0) else {
            let is_former = self.former_jobs.as_ref().is_some_and(is_former);
            ensure!(
                !is_former,
                "wrong: {name} for job {number} of a deleted log went to the new one (NC-WRK-039)"
            );
            return Ok(false);
        };
        let attempt = match name {
            "Done" | "Result" => 0,
            "Later" => message.number("time")?,
            _ => message.number("detail")?,
        };
        let Some(hold) = job.hold.as_mut().filter(|_| attempt == 0 || attempt == job.attempt) else {
            return Ok(false);
        };
        if name == "Working" && (attempt != 0 || hold.stream == id) {
            (hold.stream, hold.renewed) = (id, Instant::now());
            return Ok(true);
        }
        let Some(hold) = job.hold.take_if(|hold| hold.stream == id) else { return Ok(false) };
        let (fails, payload) = (job.payload == "fail", shown(&job.payload));
        match name {
            "Returned" => {
                job.returned.push(job.attempt);
                // A worker cannot tell whether its stop has made the job fail (NC-WRK-092).
                job.may_repeat |= fails && self.serves && self.has_ended_input;
            }
            "Failed" | "Later" => {
                ensure!(fails, "doubled: job {number}, {payload}, was answered with {name}")
            }
            _ => {
                ensure!(!fails, "lost: job {number} has failed, but was answered with {name}");
                let is_right = !self.serves || name == "Result" && text(message, "payload")? == job.payload;
                ensure!(is_right, "lost: the answer to job {number} lacks its result {payload}");
            }
        }
        // Another worker takes over the jobs that have failed.
        job.is_finished = name != "Returned";
        self.unsettled.extend(job.is_finished.then_some((self.answers, number as usize, hold)));
        Ok(true)
    }

    fn hand_out(&mut self, id: StreamId, world: &mut World<'_>) -> Result<(), String> {
        let held = self.jobs.iter().filter(|job| job.is_held_by(id)).count();
        // A worker with room has named all jobs that it keeps from lost streams (NC-WRK-063).
        let free = (0u64..).zip(&mut self.jobs).filter(|(_, job)| !job.is_finished && !job.is_held_by(id));
        for (number, job) in free.take(self.room.saturating_add(self.ahead).saturating_sub(held)) {
            job.attempt += 1;
            job.hold = Some(Hold { stream: id, since: Instant::now(), renewed: Instant::now() });
            let message = Tags::item("Job", &job.payload).with("number", number).with("detail", job.attempt);
            world.network.send_message(id, message)?;
        }
        Ok(())
    }

    fn expire_leases(&mut self) {
        for job in &mut self.jobs {
            job.may_repeat |= job.hold.as_ref().is_some_and(|hold| hold.since.elapsed() > self.lease / 2);
            job.hold.take_if(|hold| hold.renewed.elapsed() > self.lease);
        }
    }
}

impl Model for Working {
    fn arguments(&self) -> Vec<&'static str> {
        vec![CHANNEL, "painters"]
    }

    fn feed(&mut self, world: &mut World<'_>) {
        for payload in world.payloads(2) {
            // The payloads tell the jobs of two logs apart.
            let former = self.former_jobs.as_ref().and_then(|jobs| jobs.get(self.jobs.len()));
            let mut draws =
                |special: &str| world.one_in(6) && former.is_none_or(|job| job.payload != special);
            let payload = if draws("fail") {
                "fail".into()
            } else if self.serves && draws("") {
                String::new()
            } else {
                payload
            };
            self.jobs.push(Job { payload, ..Job::default() });
        }
    }

    fn prepare(&mut self, frame: &str, _: &mut World<'_>) {
        if frame == "Failed" {
            self.jobs.push(Job { payload: "fail".into(), ..Job::default() });
        }
    }

    fn suffer(&mut self, fault: Fault, world: &mut World<'_>) {
        let unsettled = std::mem::take(&mut self.unsettled);
        match fault {
            Fault::Rollback => {
                world.network.note(format!("the server loses {} answers", unsettled.len()));
                for (_, index, hold) in unsettled {
                    (self.jobs[index].is_finished, self.jobs[index].hold) = (false, Some(hold));
                }
            }
            Fault::NewLog => {
                world.network.context.scope.set("log", &world.random.u128(1..).to_le_bytes()[..]);
                let count = self.former_jobs.insert(std::mem::take(&mut self.jobs)).len();
                while self.jobs.len() < count {
                    self.feed(world);
                }
            }
            _ => {}
        }
    }

    fn finish(&mut self, world: &mut World<'_>) {
        self.feed(world);
        self.has_ended_input = true;
    }

    fn on_item(&mut self, id: StreamId, item: &Item, world: &mut World<'_>) -> Result<bool, String> {
        match item.name {
            "WORK" if Some(id) > self.stream => {
                (self.stream, self.room) = (Some(id), item.number("room")? as usize);
                (self.is_draining, self.answers, self.settled) = (false, 0, 0);
                self.unsettled.clear();
                self.lease = Duration::from_millis(item.number("lease")?);
                let end = self.jobs.len() as u64;
                world
                    .network
                    .send(id, Item::new("OPENED").with("epoch", 1).with("next", end).with("start", end));
                world.grant(id);
            }
            _ if Some(id) != self.stream => return Ok(false),
            "Room" => self.room = item.number("number")? as usize,
            "Drain" => self.is_draining = true,
            "Working" | "Done" | "Result" | "Failed" | "Later" | "Returned" => {
                let is_answer = item.name != "Working";
                self.answers += u64::from(is_answer);
                if !self.on_message(id, item)? {
                    let late = Item::new("Late").with("number", item.number("number")?);
                    world
                        .network
                        .send_message(id, late.with("time", if is_answer { self.answers } else { 0 }))?;
                }
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn advance(&mut self, world: &mut World<'_>) -> Result<(), String> {
        self.expire_leases();
        let Some(id) = self.stream.filter(|id| world.network.stream(*id).is_some()) else { return Ok(()) };
        world.grant(id);
        if self.room > 0 && !self.is_draining {
            self.hand_out(id, world)?;
        }
        if self.settled < self.answers {
            self.settled = if world.is_slow { self.settled + 1 } else { self.answers };
            self.unsettled.retain(|(answer, ..)| *answer > self.settled);
            world.network.send_message(id, Item::new("Settled").with("number", self.settled))?;
        }
        if self.settled == self.answers && world.network.is_flushed(id) {
            if self.is_draining && !self.jobs.iter().any(|job| job.is_held_by(id)) {
                world.network.send(id, Item::new("END").with("why", 2));
            } else if self.has_ended_input && !self.serves && self.missing().is_none() {
                world.network.send(id, Item::new("END").with("why", 1).with("final", self.jobs.len() as u64));
            }
        }
        Ok(())
    }

    fn on_line(&mut self, words: &[&str]) -> Result<(), String> {
        let (index, attempt, payload) = match *words {
            ["job", index, attempt, payload] => (index, attempt, payload),
            ["job", index, attempt] => (index, attempt, ""),
            _ => return Err(unexpected(words)),
        };
        let (at, attempt) = (number(index)? as usize, number(attempt)?);
        let mut jobs =
            self.former_jobs.iter_mut().chain([&mut self.jobs]).filter_map(|jobs| jobs.get_mut(at));
        let job = jobs.find(|job| job.payload == payload && (1..=job.attempt).contains(&attempt));
        let job = job.ok_or_else(|| unexpected(words))?;
        ensure!(!job.begun.contains(&attempt), "doubled: attempt {attempt} of job {index} was begun twice");
        let may_begin = job.begun.is_empty() || job.may_repeat || !self.is_strict;
        ensure!(may_begin, "doubled: job {index} ran again, though its lease had not ended (NC-MIN-007)");
        job.begun.push(attempt);
        Ok(())
    }

    fn missing(&self) -> Option<String> {
        let is_stopping = self.serves && self.has_ended_input;
        let is_due = |job: &Job| !is_stopping || (self.is_strict && !job.begun.is_empty() && !job.may_repeat);
        let mut open = self.jobs.iter().enumerate().filter(|(_, job)| !job.is_finished && is_due(job));
        let (first, _) = open.next()?;
        Some(format!("the answers to job {first} and {} others", open.count()))
    }

    /// A worker may end at a new log. One that stops may give up on a server that is away, if it says so (NC-WRK-076).
    fn may_fail(&self) -> bool {
        self.former_jobs.is_some() || (self.serves && self.has_ended_input)
    }

    fn on_exit(&mut self) -> Result<(), String> {
        for (number, job) in self.jobs.iter().enumerate() {
            ensure!(
                !job.is_finished || !job.begun.is_empty(),
                "lost: job {number} was settled, but never begun"
            );
            let was_returned = job.begun.iter().any(|attempt| job.returned.contains(attempt));
            ensure!(!was_returned || job.may_repeat, "doubled: job {number} was both begun and returned");
        }
        Ok(())
    }
}
