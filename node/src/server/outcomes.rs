//! The channels `NAME.results` and `NAME.dead`, with what has become of the jobs of the channel NAME.

use netchan_proto::filter::is_json;
use netchan_proto::wire::ErrorFrame;
use netchan_proto::{AsRecord, ChannelName, ErrorCode, NewRecord, Offset, Record, RecordRef, Settings};
use netchan_store::{AppendError, Log, LogOptions, Retention};

use super::error_frame::error_frame;
use crate::core::channels::settings;
use crate::core::groups::JobGroup;
use crate::core::job_records::JOB;
use crate::core::node::NodeCore;
use crate::core::options::merge;
use crate::error::Error;

/// The results, but for those that callers got.
pub(super) const RESULTS: &str = "results";
/// The jobs that have failed too often.
pub(super) const DEAD: &str = "dead";

/// The header with the job's partition, if the channel has partitions.
const PARTITION: &str = "partition";
/// The header with the group, unless that is the usual one.
const GROUP: &str = "group";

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

/// `record` with these headers before its own, which are left out if there is no room for both.
pub(super) fn with_labels(record: &Record, labels: &[(&str, String)]) -> NewRecord {
    let about = NewRecord::new(record.payload.clone());
    let about = labels.iter().fold(about, |about, (name, value)| about.header(name, value));
    let about = match record.key() {
        Some(key) => about.key(key.clone()),
        None => about,
    };
    let whole = record.headers().fold(about.clone(), |whole, (name, value)| whole.header(name, value));
    if whole.as_record().check().is_ok() { whole } else { about }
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
    let open = || -> Result<Log, Error> {
        let options = settings(log)?.options;
        let name = name_beside(log, kind)?;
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
    open().map_err(error_frame)
}

/// Appends a record, once the log's queue has room for it.
pub(super) fn append(log: &Log, record: &RecordRef<'_>) -> Result<(), ErrorFrame> {
    loop {
        // A result or a dead job has no sender that could correct it, and its refusal would stop the whole group.
        match log.append_copy(record) {
            Ok(_) => return Ok(()),
            Err(AppendError::Full) => {
                // A channel that blocks its senders may stay full for good. The worker waits for that, and not this thread.
                if let Some(why) = log.shortage() {
                    return Err(ErrorFrame::new(ErrorCode::DISK_FULL, format!("{}: {why}", log.name())));
                }
                log.sync().map_err(error_frame)?;
            }
            Err(error @ AppendError::Rule(_)) => return Err(error_frame(Error::from(error).of(log.name()))),
            Err(error) => return Err(error_frame(error)),
        }
    }
}
