//! All appends with their answers, and what the logs must therefore hold.

use std::collections::BTreeMap;

use netchan_proto::{ChannelName, Offset};
use netchan_store::Log;

use crate::audit::read_from;
use crate::oracle::{Checked, violated};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Channel {
    Input,
    Output,
}

impl Channel {
    pub(super) const ALL: [Channel; 2] = [Channel::Input, Channel::Output];

    pub(super) fn name(self) -> ChannelName {
        ChannelName::new(["in", "out"][self as usize]).expect("a valid name")
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Answer {
    Stored { first: Option<Offset> },
    Conflict { next: Offset },
}

/// One call of `append`.
#[derive(Debug)]
pub(super) struct Attempt {
    pub(super) channel: Channel,
    pub(super) count: usize,
    /// The bytes of each record after its numbers.
    pub(super) padding: usize,
    pub(super) if_next: Option<Offset>,
    /// The offsets of the inputs, if the records are outputs of the stage.
    pub(super) inputs: Vec<Offset>,
    pub(super) answer: Option<Answer>,
}

impl Attempt {
    /// A record names its attempt, so the stage never gives an input the same output twice.
    fn payload(&self, number: usize, index: usize) -> Vec<u8> {
        [&number.to_le_bytes()[..], &index.to_le_bytes(), &vec![number as u8; self.padding]].concat()
    }
}

#[derive(Default)]
pub(super) struct Ledger {
    attempts: Vec<Attempt>,
    /// The numbers of inputs and of their outputs at the last audit.
    inputs: u64,
    outputs: u64,
}

impl Ledger {
    /// Adds an attempt, and returns its number and its payloads.
    pub(super) fn add(&mut self, attempt: Attempt) -> (usize, Vec<Vec<u8>>) {
        let number = self.attempts.len();
        let payloads = (0..attempt.count).map(|index| attempt.payload(number, index)).collect();
        self.attempts.push(attempt);
        (number, payloads)
    }

    pub(super) fn answer(&mut self, number: usize, answer: Answer) {
        self.attempts[number].answer = Some(answer);
    }

    /// The number of a record's attempt, and its index there.
    fn identify(&self, payload: &[u8]) -> Option<(usize, usize)> {
        let (number, rest) = payload.split_first_chunk()?;
        let (number, index) = (usize::from_le_bytes(*number), usize::from_le_bytes(*rest.first_chunk()?));
        (self.attempts.get(number)?.payload(number, index) == payload).then_some((number, index))
    }

    /// Checks that the log consists of whole appends, agrees with all answers, and has outputs in the order of the inputs.
    pub(super) fn audit(&mut self, channel: Channel, log: &Log) -> Checked {
        let records = read_from(log, Offset::ZERO, |record| self.identify(&record.payload))?;
        let (mut stored, mut outputs) = (BTreeMap::new(), 0);
        for run in records.chunk_by(|(_, (one, _)), (_, (other, index))| one == other && *index > 0) {
            let (first, (number, _)) = run[0];
            let attempt = &self.attempts[number];
            if !run.iter().map(|(_, (_, index))| *index).eq(0..attempt.count) {
                violated!(
                    "append {number} is partly stored at {first}: {} of {} records",
                    run.len(),
                    attempt.count
                );
            }
            if stored.insert(number, Offset(first)).is_some()
                || attempt.if_next.is_some_and(|next| next.0 != first)
            {
                violated!(
                    "append {number} is stored at {first}, twice or against its condition: {attempt:?}"
                );
            }
            for input in &attempt.inputs {
                if input.0 != outputs {
                    violated!("the output of input {input} is where that of input {outputs} belongs");
                }
                outputs += 1;
            }
        }
        for (number, attempt) in
            self.attempts.iter().enumerate().filter(|(_, attempt)| attempt.channel == channel)
        {
            let found = stored.get(&number).copied();
            let agrees = match attempt.answer {
                None => true,
                Some(Answer::Stored { first }) => {
                    attempt.count == 0 || found.is_some() && first.or(found) == found
                }
                Some(Answer::Conflict { next }) => {
                    found.is_none()
                        && next <= log.visible()
                        && attempt.if_next.is_some_and(|wanted| wanted != next)
                }
            };
            if !agrees {
                violated!(
                    "append {number} is at {found:?} of {} records, against its answer: {attempt:?}",
                    records.len()
                );
            }
        }
        match channel {
            Channel::Input => self.inputs = log.visible().0,
            Channel::Output => self.outputs = outputs,
        }
        Ok(())
    }

    pub(super) fn check_complete(&self) -> Checked {
        if self.inputs != self.outputs {
            violated!("{} inputs have {} outputs", self.inputs, self.outputs);
        }
        Ok(())
    }

    pub(super) fn counts(&self) -> BTreeMap<&'static str, u64> {
        let mut counts = BTreeMap::from([("inputs", self.inputs), ("outputs", self.outputs)]);
        for attempt in &self.attempts {
            let what = match attempt.answer {
                None => "appends without an answer",
                Some(Answer::Conflict { .. }) => "conflicts",
                Some(_) if attempt.count == 0 => "notes without records",
                Some(_) => "appends",
            };
            *counts.entry(what).or_default() += 1;
        }
        counts
    }
}
