//! The channels `NAME.results` and `NAME.dead`, with what has become of the jobs of the channel NAME.

use netchan_proto::batch::known_headers::CALL;
use netchan_proto::filter::is_json;
use netchan_proto::groups::Dead;
use netchan_proto::limits::MAX_HEADERS;
use netchan_proto::wire::ErrorFrame;
use netchan_proto::{AsRecord, ChannelName, ErrorCode, NewRecord, Offset, Record, RecordRef, Settings};
use netchan_store::{AppendError, Log, LogOptions, Retention};

use super::error_frame::error_frame;
use crate::core::channels::settings;
use crate::core::groups::JobGroup;
use crate::core::job_records::{ATTEMPTS, JOB, REASON};
use crate::core::node::NodeCore;
use crate::core::options::merge;
use crate::error::{Error, ErrorKind};

/// The results, but for those that callers got.
pub(super) const RESULTS: &str = "results";
/// The jobs that have failed too often.
pub(super) const DEAD: &str = "dead";

/// The header with the job's partition, if the channel has partitions.
const PARTITION: &str = "partition";
/// The header with the group, unless that is the usual one.
const GROUP: &str = "group";
/// Bytes of the two lengths before a header's name.
const HEADER_LENGTHS: usize = 6;

/// The headers that say which job a record is about.
pub(super) fn labels(group: &JobGroup, job: Offset) -> Vec<(&'static str, String)> {
    let partition = group.log().name().partition().map(|number| (PARTITION, number.to_string()));
    let name = group.name().map(|name| (GROUP, name.to_owned()));
    [(JOB, job.to_string())].into_iter().chain(partition).chain(name).collect()
}

/// The job that a record is about, if that is one of this group.
pub(super) fn job_of(group: &JobGroup, record: &Record) -> Option<Offset> {
    let text = |name| record.headers().get(name).and_then(|value| std::str::from_utf8(value).ok());
    let partition = text(PARTITION).and_then(|number| number.parse().ok());
    let is_own = partition == group.log().name().partition() && text(GROUP) == group.name();
    text(JOB)?.parse().ok().map(Offset).filter(|_| is_own)
}

/// `record` with these headers before its own. It may be too large then.
fn with_labels(record: &Record, labels: &[(&str, String)]) -> NewRecord {
    let about = NewRecord::new(record.payload.clone());
    let about = labels.iter().fold(about, |about, (name, value)| about.header(name, value));
    let about = match record.key() {
        Some(key) => about.key(key.clone()),
        None => about,
    };
    record.headers().fold(about, |whole, (name, value)| whole.header(name, value))
}

/// The record of a result. That of a call gets its header from `job`, by which a caller finds it also after the queue has removed the job.
pub(super) fn result_record(group: &JobGroup, result: &Record, job: Option<&Record>) -> NewRecord {
    let mut labels = labels(group, result.offset);
    let Some(job) = job.filter(|job| job.headers().call().is_some()) else {
        return with_labels(result, &labels);
    };
    labels.extend(job.headers().get(CALL).map(|call| (CALL, String::from_utf8_lossy(call).into_owned())));
    let record = with_labels(result, &labels);
    // The empty result that stands for Done has no key yet.
    match result.key().or(job.key()) {
        Some(key) => record.key(key.clone()),
        None => record,
    }
}

/// The record of a dead job. It has all headers of the job, which may be needed to run it again, and the labels that fit beside them.
pub(super) fn dead_record(group: &JobGroup, job: &Record, dead: &Dead) -> NewRecord {
    let of_job = labels(group, job.offset);
    let mut all = of_job.clone();
    all.push((ATTEMPTS, dead.attempts.to_string()));
    let others = with_labels(job, &all).as_record().headers.len();
    let reason = match MAX_HEADERS.checked_sub(others + HEADER_LENGTHS + REASON.len()) {
        Some(room) => &dead.reason[..dead.reason.floor_char_boundary(room)],
        None => {
            let (channel, Dead { number, attempts, reason }) = (group.log().name(), dead);
            tracing::warn!(%channel, job = number, attempts, reason, "a dead job's own headers leave no room for the node's");
            // Without its group or partition, the offset would name another job.
            let labelled = with_labels(job, &of_job);
            return if labelled.as_record().check().is_ok() { labelled } else { with_labels(job, &[]) };
        }
    };
    all.push((REASON, reason.to_owned()));
    with_labels(job, &all)
}

/// The name of the channel of this kind, for the jobs in `log`.
pub(super) fn name_beside(log: &Log, kind: &str) -> Result<ChannelName, Error> {
    let name = ChannelName::new(&format!("{}.{kind}", log.name().base()));
    name.map_err(|error| Error::from(error).of(log.name()))
}

/// The channel of this kind, created with the settings of that with the jobs if it does not exist. Dead jobs are all kept.
///
/// Of the node's defaults for its name it gets the ceiling, and results get the expiry. It gets the others only from patterns that do not
/// match the jobs too, since a limit that is meant for jobs must not delete dead ones.
///
/// It has the content of the jobs, unless that is JSON and its `first` record is not: readers of JSON would stop there.
pub(super) fn beside(
    node: &NodeCore,
    log: &Log,
    kind: &str,
    first: Option<&Record>,
) -> Result<Log, ErrorFrame> {
    let name = name_beside(log, kind)?;
    let open = || -> Result<Log, Error> {
        let options = settings(log)?.options;
        let (defaults, expiry) = node.new_settings(&name, &Settings::default());
        let ceiling = defaults.retention.ceiling;
        let retention = match options.retention {
            _ if kind == DEAD => Retention { ceiling, ..Retention::default() },
            // The ceiling of a queue limits its backlog. Results would fill it for good, so they have one only if the node sets one.
            jobs if jobs.is_queue() => Retention {
                hold_cursors: None,
                ceiling: ceiling.zip(jobs.ceiling).map(|(node, own)| node.max(own)),
                ..jobs
            },
            jobs => jobs,
        };
        let options = LogOptions { partitions: None, retention, ..options };
        let own = node.defaults().only_for(&name, &log.name().base());
        let expiry =
            if kind == DEAD && expiry.expires() { expiry.expire_idle(own.expires_idle()) } else { expiry };
        let beside = node.open_expiring(&name, &merge(&own, &options), &expiry)?;
        let is_text = first.is_some_and(|first| !first.payload.is_empty() && !is_json(&first.payload));
        if let Some(content) = log.content().filter(|content| !(is_text && content.as_str() == "json")) {
            beside.set_content(content)?;
        }
        Ok(beside)
    };
    open().map_err(|error| refusal(&name, error))
}

/// The answer of a channel that takes records.
#[must_use]
pub(super) enum Appended {
    Queued,
    /// It will never take this one, for this reason.
    Refused(String),
}

/// Appends a record, once the log's queue has room for it.
pub(super) fn append(log: &Log, record: &RecordRef<'_>) -> Result<Appended, ErrorFrame> {
    let name = log.name();
    loop {
        // A result or a dead job has no sender that could correct it, so only the rules for copies hold.
        match log.append_copy(record) {
            Ok(_) => return Ok(Appended::Queued),
            Err(error @ (AppendError::Rule(_) | AppendError::RecordTooLarge(_))) => {
                return Ok(Appended::Refused(error.to_string()));
            }
            Err(AppendError::AtCeiling { .. }) => return Err(at_ceiling(name)),
            // A channel that blocks its senders may stay full for good. The worker waits for that, and not this thread.
            Err(AppendError::Full) => match log.shortage() {
                Some(_) if log.is_at_ceiling() => return Err(at_ceiling(name)),
                Some(why) => return Err(ErrorFrame::new(ErrorCode::DISK_FULL, format!("{name}: {why}"))),
                None => sync(log)?,
            },
            Err(error) => return Err(refusal(name, error)),
        }
    }
}

pub(super) fn sync(log: &Log) -> Result<(), ErrorFrame> {
    log.sync().map(drop).map_err(|error| refusal(log.name(), error))
}

/// The error for a dead job that its channel will never take.
pub(super) fn refused_dead(log: &Log, why: &str) -> ErrorFrame {
    let name = log.name();
    ErrorFrame::new(ErrorCode::DENIED, format!("{name} refuses it ({why}): {}", replacing(name)))
}

fn at_ceiling(name: &ChannelName) -> ErrorFrame {
    let text = format!("{name} has reached its ceiling: raise it with `netchan set {name} --ceiling SIZE`");
    ErrorFrame::new(ErrorCode::DISK_FULL, text)
}

/// Names the channel in an error. A worker would otherwise take it for one of the channel with the jobs.
pub(super) fn refusal(name: &ChannelName, error: impl Into<Error>) -> ErrorFrame {
    let error = error.into();
    match error.kind() {
        ErrorKind::Sealed => {
            ErrorFrame::new(ErrorCode::SEALED, format!("{name} is sealed: {}", replacing(name)))
        }
        // With PARTITIONED, a worker would look for the partitions of its own channel.
        ErrorKind::Partitioned { .. } => {
            let text =
                format!("{name} has partitions, which the node does not write to: {}", replacing(name));
            ErrorFrame::new(ErrorCode::DENIED, text)
        }
        _ => error_frame(error.without(name).of(name)),
    }
}

/// The remedy for a channel that will never do. The node creates a fitting one in its place.
fn replacing(name: &ChannelName) -> String {
    format!("keep its records with `netchan copy {name} NEW`, and delete it with `netchan rm {name}`")
}
