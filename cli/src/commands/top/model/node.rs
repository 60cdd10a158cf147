//! The node, with rates from two samples.

use std::time::Duration;

use netchan::{BucketStatus, Counter, CounterKind, Counters, NodeStatus};

use super::history::{History, rate};
use crate::commands::top::sample::Sample;

#[derive(Clone, Debug)]
pub(crate) struct NodeRow {
    pub(crate) status: NodeStatus,
    pub(crate) bucket: Option<BucketStatus>,
    /// Growth of the counters since the previous sample, and the time between the two.
    recent: Option<(Counters, Duration)>,
    pub(crate) records_in: History,
    pub(crate) records_out: History,
}

impl NodeRow {
    /// `before` is the previous state and the time since then, unless the node was restarted.
    pub(crate) fn new(sample: &Sample, before: Option<(NodeRow, Duration)>) -> NodeRow {
        let (status, bucket) = (sample.node.clone(), sample.bucket.clone());
        let mut row = match before {
            None => NodeRow {
                status,
                bucket,
                recent: None,
                records_in: History::default(),
                records_out: History::default(),
            },
            Some((before, took)) => {
                let recent = Some((status.counters.since(&before.status.counters), took));
                NodeRow { status, bucket, recent, ..before }
            }
        };
        row.records_in.push(row.rate(Counter::RECORDS_APPENDED));
        row.records_out.push(row.rate(Counter::RECORDS_DELIVERED));
        row
    }

    /// Growth of a counter in a second; `None` for values that also go down.
    pub(crate) fn rate(&self, counter: Counter) -> Option<f64> {
        let (recent, took) = self.recent.as_ref().filter(|_| counter.kind() == CounterKind::Counter)?;
        rate(0, recent.get(counter)?, *took)
    }

    pub(crate) fn count(&self, counter: Counter) -> Option<u64> {
        self.status.counters.get(counter)
    }

    /// The counters of syncs since the previous sample and `true`, or, if there were none, since the node started.
    pub(crate) fn syncs(&self) -> (&Counters, bool) {
        match &self.recent {
            Some((recent, _)) if recent.get(Counter::SYNCS).is_some_and(|syncs| syncs > 0) => (recent, true),
            _ => (&self.status.counters, false),
        }
    }

    /// The histogram of sync times: an upper bound in nanoseconds, and the number of syncs up to it. Empty steps at both ends are left out.
    pub(crate) fn sync_steps(&self) -> Vec<(u64, u64)> {
        let (syncs, _) = self.syncs();
        let mut below = 0;
        let step = |(counter, nanos)| {
            let up_to: u64 = syncs.get(counter).unwrap_or(0);
            (nanos, up_to.saturating_sub(std::mem::replace(&mut below, up_to)))
        };
        let mut steps: Vec<(u64, u64)> = Counter::sync_steps().map(step).collect();
        let is_there = |&(_, count): &(u64, u64)| count > 0;
        steps.truncate(steps.iter().rposition(is_there).map_or(0, |last| last + 1));
        steps.drain(..steps.iter().position(is_there).unwrap_or(0));
        steps
    }
}
