//! By key, the first worker to reach a log would get the keys of all. So it takes no jobs there until as many workers have come as
//! its other logs have.

use std::time::Duration;

use netchan_proto::Instant;
use netchan_proto::conn::{Connection, Event as Frame};
use netchan_proto::limits::{GATHER_TIME, MAX_GATHER_TIME};
use netchan_proto::wire::Work;

use super::Pool;
use crate::client::jobs::group_query::GroupQuery;
use crate::wake::lock;

/// The pause between two counts of a group's workers.
const PAUSE: Duration = Duration::from_secs(1);

/// Counts the workers of one log, for the time of one stream.
#[derive(Debug)]
pub(super) struct Gathering {
    pub(super) query: GroupQuery,
    /// Until when to wait for missing workers. `None` once the wait is over.
    until: Option<Instant>,
}

impl Gathering {
    pub(super) fn new(work: &Work, now: Instant) -> Gathering {
        let mut query = GroupQuery::new(work, PAUSE);
        query.ask_at(Some(now.plus(GATHER_TIME)));
        Gathering { query, until: Some(now.plus(MAX_GATHER_TIME)) }
    }

    /// After the wait, only the first log of each connection goes on counting.
    pub(super) fn deadline(&self, is_first: bool) -> Option<Instant> {
        self.query.deadline().filter(|_| is_first || self.until.is_some())
    }

    pub(super) fn work(&mut self, connection: &mut Connection, is_first: bool, now: Instant) {
        if self.deadline(is_first).is_some() {
            self.query.work(connection, now);
        }
    }

    /// Handles the answer to its query. Returns whether jobs may be taken.
    pub(super) fn on_frame(&mut self, frame: &Frame, pool: &Pool, now: Instant) -> bool {
        let count = self.query.on_frame(frame, now).map(|group| group.workers);
        let expected = &mut lock(&pool.state).workers;
        self.until.take_if(|until| *until <= now || count.unwrap_or(0) >= *expected);
        *expected = count.filter(|_| self.until.is_none()).unwrap_or(*expected);
        self.until.is_none()
    }
}
