//! Gives advice before, beside and after a run: it has [`looks`] find the facts, and shows what [`advice`] makes of them.

use std::time::Duration;

use anyhow::Result;
use netchan::{Node, Pattern, Record, Target, Timestamp};
use netchan_formats::time;
use netchan_pipeline::export::Exporter;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::last::Bound;
use super::looks::{self, ANSWER_TIME};
use super::receiving::Outcome;
use super::{event_time, source};
use crate::advice::latest::{Fields, Judge};
use crate::advice::start::RunStart;
use crate::advice::{self, channels, event_times, exec, filters};
use crate::args;
use crate::connect::members;
use crate::exit::Exit;
use crate::terminal::status::Status;

/// Between looks at a channel without records.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(30);

/// Says what the command line alone shows.
pub(super) fn check_arguments(args: &args::Recv, status: Status) {
    status.show(advice::start::output_for_start(args));
    status.show(filters::value(args));
    if args.filter.is_some() {
        status.show(filters::ages(&Vec::from_iter(std::env::args_os())));
    }
    status.show(exec::read_without_newline(args));
    if let Some(program) = exec::needed_program(args) {
        status.show(looks::why_missing(program).map(|why| exec::missing_program(program, &why)));
    }
    status.show(filters::fixed_times(args, time::now()));
}

/// The advice of one run.
pub(super) struct Adviser<'a> {
    node: &'a Node,
    args: &'a args::Recv,
    status: Status,
    start: RunStart<'a>,
    /// A channel has no current value, and it is the only one, or a filter is to check the values.
    lacks_value: bool,
    /// A search by event time lacks records that were sent since its start. It reads from the oldest record, and so meets no gap.
    lacks_events: bool,
    has_pointed_to_event_times: bool,
    /// The looks at the latest records, and at the other nodes of the cluster.
    records: Option<Beside<Fields>>,
    cluster: Option<Beside<()>>,
}

impl<'a> Adviser<'a> {
    /// Says where the run begins, and which records it will not find.
    pub(super) async fn begin(
        node: &'a Node,
        args: &'a args::Recv,
        exporter: &Exporter,
        begins_at_end: bool,
        status: Status,
    ) -> Adviser<'a> {
        let mut start = RunStart::new(args, begins_at_end, status.is_verbose());
        if start.depends_on_saved() {
            start.set_saved(exporter.saved_positions().is_some(), cursor_created(node, args).await);
        }
        status.show(start.overridden());
        if exporter.has_passed_with_other_filter() {
            status.show(advice::start::other_filter(args));
        }
        let mut adviser = Adviser {
            node,
            args,
            status,
            start,
            lacks_value: false,
            lacks_events: false,
            has_pointed_to_event_times: false,
            records: None,
            cluster: None,
        };
        if !adviser.start.continues() {
            adviser.check_channels().await;
        }
        adviser
    }

    async fn check_channels(&mut self) {
        let Adviser { node, args, status, .. } = *self;
        if args.current {
            let found = looks::channels(node, args).await;
            let warnings: Vec<_> = found.iter().filter_map(channels::without_value).collect();
            self.lacks_value =
                !warnings.is_empty() && (args.filter.is_some() || !Pattern::is_meant(&args.target));
            status.show(warnings);
        } else if let Some(since) = args.wanted_from {
            let is_by_event_time = args.without_event_time.is_some();
            if status.is_quiet() && !is_by_event_time {
                return;
            }
            let found = looks::channels(node, args).await;
            let deleted = channels::deleted_records(&found, since);
            let later = event_times::stored_later(&found, args, time::now()).filter(|_| deleted.is_none());
            self.has_pointed_to_event_times = later.is_some();
            let has_time = since > Timestamp::MIN && args.start.from == Some(args::From::Earliest);
            if deleted.is_some() && is_by_event_time && has_time {
                let asked = timeout(ANSWER_TIME, event_time::has_gap_since(node, args, since)).await;
                self.lacks_events = !matches!(asked, Ok(Ok(false)));
            }
            if self.lacks_events {
                status.warn(format_args!("{}: records that were sent after --since are gone", args.target));
            }
            // A receiver that begins at a time is told its gap.
            if args.start.since.is_none() {
                status.show(deleted);
            }
            status.show(later);
        }
    }

    /// Starts the looks that go on beside receiving. The search for `bound` may have found the current values already.
    pub(super) fn watch(&mut self, bound: Option<&Bound>) {
        let Adviser { node, args, status, .. } = *self;
        let looked_for = args::Recv { current: args.current && !self.start.continues(), ..args.clone() };
        let values = bound.map(Bound::values).unwrap_or_default();
        self.records = Some(Beside::start(|end| judge_latest(node.clone(), looked_for, values, end, status)));
        if args.is_named_alone().unwrap_or(false) {
            self.cluster =
                Some(Beside::start(|end| mention_other_nodes(node.clone(), args.clone(), end, status)));
        }
    }

    /// Explains the `outcome` of a run that has ended without an error. Returns the lowest exit code that the command may have.
    pub(super) async fn conclude(&mut self, outcome: Option<Outcome>) -> Exit {
        let Adviser { args, status, .. } = *self;
        let Some(records) = self.records.take() else { return Exit::Done };
        let Some(outcome) = outcome else {
            records.abort().await;
            return Exit::Done;
        };
        let fields = records.finish().await.unwrap_or_default();
        if outcome.has_matched_nothing {
            status.show(filters::no_match(args, fields != Fields::Unknown));
        }
        if !self.has_pointed_to_event_times && !args.keeps_place() && args.can_ask() && !status.is_quiet() {
            self.check_event_times(outcome.is_empty).await;
        }
        if outcome.is_empty {
            status.show(self.start.nothing_received(outcome.is_after_last_record, time::now()));
        }
        // A check is not to pass over a sensor that has never sent, nor over all for a typo.
        let lacks_value = self.lacks_value || args.current && outcome.is_empty && fields == Fields::Unfit;
        if (lacks_value && args.no_follow) || self.lacks_events { Exit::Gap } else { Exit::Done }
    }

    /// Says so if event times are missing, or may have been meant and would select other records.
    async fn check_event_times(&self, is_empty: bool) {
        let Adviser { node, args, status, .. } = *self;
        // If the latest record has none, that was said.
        if let Ok(Some(first)) = timeout(ANSWER_TIME, event_time::first_without(node, args)).await
            && looks::ends_with_event_time(node, &args.target, first.channel.as_str()).await
        {
            status.show([event_times::missing(&first)]);
        }
        if let Ok(Some(first)) = timeout(ANSWER_TIME, event_time::first_inherited(node, args)).await {
            status.show([event_times::inherited(&first)]);
        }
        if !event_times::may_be_meant(args, is_empty) {
            return;
        }
        let latest = looks::latest(node, args, None).await;
        let has_times = latest.iter().any(|(_, record)| record.event_time().is_some());
        if args.start.since.is_none() {
            status.show(has_times.then(event_times::for_filter));
        } else if has_times || is_empty {
            // Earlier records may have event times. In a long channel the search may not end in time.
            let found = timeout(ANSWER_TIME, event_time::selects_others(node, args)).await;
            let differs = found.ok().flatten().unwrap_or(has_times && args.until.is_some());
            status.show(differs.then(|| event_times::for_since(is_empty)));
        }
    }

    /// Ends the look at the cluster. Its advice is dropped if the command `searches_cluster` by itself next.
    pub(super) async fn close(self, searches_cluster: bool) -> Result<()> {
        match self.cluster {
            Some(cluster) if searches_cluster => cluster.abort().await,
            Some(cluster) => cluster.finish().await?,
            None => {}
        }
        Ok(())
    }
}

/// A task that runs beside receiving, and is told of its end.
struct Beside<T> {
    task: JoinHandle<T>,
    is_receiving: oneshot::Sender<()>,
}

impl<T: Send + 'static> Beside<T> {
    fn start<F: Future<Output = T> + Send + 'static>(
        task: impl FnOnce(oneshot::Receiver<()>) -> F,
    ) -> Beside<T> {
        let (is_receiving, end) = oneshot::channel();
        Beside { task: tokio::spawn(task(end)), is_receiving }
    }

    async fn finish(self) -> Result<T> {
        drop(self.is_receiving);
        Ok(self.task.await?)
    }

    async fn abort(self) {
        self.task.abort();
        // Its handles have to be gone before the node is shut down.
        let _ = self.task.await;
    }
}

/// When an earlier run, or a command, has made the cursor.
async fn cursor_created(node: &Node, args: &args::Recv) -> Option<Timestamp> {
    let name = args.cursor.as_ref()?;
    match args.can_ask() {
        true => source::cursor_created(node, &args.target, name.as_str()).await,
        false => Some(Timestamp::MIN),
    }
}

/// Says what the command line expects and the `latest` records lack. Unless these are given, it gets them, and waits for a first one until the `end`.
async fn judge_latest(
    node: Node,
    args: args::Recv,
    mut latest: Vec<(String, Record)>,
    mut end: oneshot::Receiver<()>,
    status: Status,
) -> Fields {
    let Some(judge) = Judge::new(&args, status.is_quiet()).filter(|_| args.can_ask()) else {
        return Fields::Unknown;
    };
    if !judge.needs_records() {
        if timeout(FIRST_PAUSE, end).await.is_err() {
            mention_missing(&node, &args, status).await;
        }
        return Fields::Unknown;
    }
    let mut pause = FIRST_PAUSE;
    while latest.is_empty() {
        latest = looks::latest(&node, &args, judge.names.has_json().then_some(&judge.names)).await;
        if !latest.is_empty() {
            break;
        }
        if timeout(pause, &mut end).await.is_ok() {
            return Fields::Unknown;
        }
        if pause == FIRST_PAUSE {
            mention_missing(&node, &args, status).await;
        }
        pause = MAX_PAUSE.min(pause * 2);
    }
    // A deletion has no value, and so shows nothing about the fields of the others.
    latest.retain(|(_, record)| !(args.each_key && record.is_deletion()));
    if latest.is_empty() {
        return Fields::Unknown;
    }
    let mut earlier = Vec::new();
    if args.current && !args.each_key {
        earlier =
            timeout(ANSWER_TIME, looks::earlier(&node, &args.target, &latest)).await.unwrap_or_default();
    }
    status.show(judge.notices(&latest, &earlier, time::now()));
    judge.fields(&latest)
}

/// Names the channel that may be meant, if the command waits for one that does not exist.
async fn mention_missing(node: &Node, args: &args::Recv, status: Status) {
    let target = &args.target;
    if !args.no_follow
        && !Pattern::is_meant(target)
        && looks::is_missing(node, target).await
        && let Some(advice) = looks::channels_meant(node, target).await
    {
        status.warn(format_args!("{target} does not exist yet: {advice}"));
    }
}

/// Says which channels of the cluster a name or pattern without an address leaves out: when members had time to answer, or at the `end`.
async fn mention_other_nodes(node: Node, args: args::Recv, end: oneshot::Receiver<()>, status: Status) {
    let _ = timeout(members::ANSWER_TIME, end).await;
    if !Pattern::is_meant(&args.target) {
        let Ok(Target { name, .. }) = args.target.parse() else { return };
        // The receiver finds the channel by itself: only the warning is wanted.
        let _ = timeout(members::ANSWER_TIME, members::locate(&node, &name, None, status)).await;
    } else if (status.is_verbose() || args.cluster.is_given()) && !args.target.ends_with("@*") {
        // The message that no channel matches has the advice already.
        if args.cluster.is_given()
            && matches!(timeout(members::ANSWER_TIME, node.channels(&args.target)).await, Ok(Ok(found)) if found.is_empty())
        {
            return;
        }
        let missing = timeout(members::ANSWER_TIME, members::explain_missing(&node, &args.cluster)).await;
        if let Some(advice) = channels::of_other_nodes(&args, missing.unwrap_or_default()) {
            status.tell(advice);
        }
    }
}
