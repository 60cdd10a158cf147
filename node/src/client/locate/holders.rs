//! Lists the members that have a channel. Once one is found, the others get time to answer too, so that all who ask find the same ones.
//!
//! ```text
//!   Looking --a holder--> Counting --> Pausing <--> LookingAgain
//!      |                     |                           |
//!      v                     v                           v
//!   nobody          all members have answered, or their time is over
//! ```

use std::task::{Poll, ready};
use std::time::Duration;

use netchan_proto::wire::MemberInfo;
use netchan_proto::{ChannelName, Instant};

use super::listing::List;
use super::{Listing, Step, Task};
use crate::target::Remote;

/// How long near members get to answer that they have a channel. Those that lack it say nothing. It covers one datagram that has to be
/// sent again, and each first connection by name may wait this long.
pub(crate) const ANSWER_TIME: Duration = Duration::from_millis(300);
/// The first pause between two looks at their answers. Most answers of a local network come within it.
const ANSWER_PAUSE: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(crate) struct Holders {
    remote: Option<Remote>,
    channel: ChannelName,
    /// The time of the first list. The node that gave it has asked the members by then.
    pub(super) asked_at: Option<Instant>,
    found: Vec<MemberInfo>,
    /// The number of running members.
    all: usize,
    pause: Duration,
    state: State,
}

#[derive(Debug)]
enum State {
    Looking(Listing),
    Counting(Listing),
    Pausing(Instant),
    LookingAgain(Listing),
}

impl Holders {
    /// `asked_at` is that of an earlier look of the same search.
    pub(crate) fn new(remote: Option<Remote>, channel: &ChannelName, asked_at: Option<Instant>) -> Holders {
        let (state, channel) = (State::Looking(Listing::new(remote.clone(), Some(channel))), channel.clone());
        Holders { remote, channel, asked_at, found: Vec::new(), all: usize::MAX, pause: ANSWER_PAUSE, state }
    }

    fn is_time_over(&self, cx: &Step<'_>) -> bool {
        self.asked_at.is_some_and(|at| cx.now.since(at) >= cx.silence(ANSWER_TIME))
    }

    fn pause(&mut self, cx: &Step<'_>) -> Option<State> {
        let pause = State::Pausing(cx.now.plus(self.pause));
        // The pauses grow, so that distant members do not cost hundreds of looks.
        self.pause = ANSWER_TIME.min(self.pause * 2);
        (running(&self.found) < self.all && !self.is_time_over(cx)).then_some(pause)
    }
}

impl Task for Holders {
    type Output = List;

    fn poll(&mut self, cx: &mut Step<'_>) -> Poll<List> {
        loop {
            let next = match &mut self.state {
                State::Looking(listing) => {
                    self.found = ready!(listing.poll(cx))?;
                    self.asked_at.get_or_insert(cx.now);
                    // The caller decides how long to look for a first holder. Once there is one, only the number of members can show
                    // before their time is over that none will answer any more.
                    (!self.found.is_empty() && !self.is_time_over(cx))
                        .then(|| State::Counting(Listing::new(self.remote.clone(), None)))
                }
                State::Counting(listing) => {
                    // Without a count, the time alone ends the wait.
                    self.all = ready!(listing.poll(cx)).map_or(usize::MAX, |members| running(&members));
                    // A slow count may have used up the time, and the answers that came meanwhile must not be missed.
                    (running(&self.found) < self.all)
                        .then(|| self.pause(cx).unwrap_or(State::Pausing(cx.now)))
                }
                State::Pausing(until) => {
                    ready!(cx.wait_until(*until));
                    Some(State::LookingAgain(Listing::new(self.remote.clone(), Some(&self.channel))))
                }
                State::LookingAgain(listing) => {
                    self.found = ready!(listing.poll(cx))?;
                    self.pause(cx)
                }
            };
            let Some(next) = next else { return Poll::Ready(Ok(std::mem::take(&mut self.found))) };
            self.state = next;
        }
    }
}

fn running(members: &[MemberInfo]) -> usize {
    members.iter().filter(|member| member.state.is_running()).count()
}
