//! The part of a bucket that a restore brings back.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netchan_proto::bucket::{BucketError, FileKind, Manifest, Wanted};
use netchan_proto::{ChannelName, LogId, Pattern};

use crate::disk::Disk;
use crate::meta::{self, Meta};
use crate::store::directory;
use crate::{Retention, StoreError};

const CENTURY: Duration = Duration::from_secs(36_500 * 86_400);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Selection {
    pub(super) wanted: Wanted,
    /// Empty for all channels.
    pub(super) patterns: Vec<Pattern>,
}

impl Selection {
    /// The state log and the matching channels, each with all its partitions.
    pub(super) fn files_of(&self, manifest: &Manifest) -> Result<Manifest, BucketError> {
        let (mut files, channels) = (manifest.clone(), channels(manifest));
        let mut wholes = BTreeSet::new();
        for pattern in &self.patterns {
            let matcher = pattern.matcher();
            let names = channels.values().map(|meta| &meta.name);
            let matching = names.filter(|name| matcher.matches(name) || matcher.matches(&name.base()));
            let matching: Vec<_> = matching.map(ChannelName::base).collect();
            if matching.is_empty() {
                return Err(BucketError::NoMatch(pattern.to_string()));
            }
            wholes.extend(matching);
        }
        let stays = |log: LogId| {
            wholes.is_empty()
                || log == LogId::NONE
                || channels.get(&log).is_some_and(|meta| wholes.contains(&meta.name.base()))
        };
        files.small.retain(|file, _| stays(file.log));
        files.segments.retain(|file, _| stays(file.log));
        Ok(files)
    }
}

/// Removes the limits by which the restored `files` would lose records as soon as they are opened, since they depend on today's date or on
/// the volume. Returns the channels that had one, with their former retention.
pub(super) fn lift_limits(
    disk: &dyn Disk,
    files: &Manifest,
) -> Result<Vec<(ChannelName, Retention)>, StoreError> {
    let mut lifted = BTreeMap::new();
    for mut meta in channels(files).into_values() {
        let before = meta.options.retention;
        // A queue without any other limit deletes its finished jobs at once, so it gets one that is never reached.
        let is_queue = before.is_queue();
        let max_age =
            (is_queue && (before.max_age.is_some() || before.min_free.is_some())).then_some(CENTURY);
        meta.options.retention = Retention { max_age, min_free: None, ..before };
        if meta.options.retention != before {
            meta::replace(disk, &directory::path(meta.id), "meta", &meta.encode())?;
            lifted.insert(meta.name.base(), before);
        }
    }
    Ok(lifted.into_iter().collect())
}

/// The meta files of the channels.
fn channels(manifest: &Manifest) -> BTreeMap<LogId, Meta> {
    let metas =
        manifest.small.iter().filter(|(file, _)| file.kind == FileKind::Meta && file.log != LogId::NONE);
    metas.filter_map(|(file, bytes)| Some((file.log, Meta::decode(bytes)?))).collect()
}
