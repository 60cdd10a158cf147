//! The part of a bucket that a restore brings back.

use std::collections::{BTreeMap, BTreeSet};

use netchan_proto::bucket::{BucketError, FileKind, Manifest, Wanted};
use netchan_proto::{ChannelName, LogId, Pattern};

use crate::meta::Meta;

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

/// The meta files of the channels.
fn channels(manifest: &Manifest) -> BTreeMap<LogId, Meta> {
    let metas =
        manifest.small.iter().filter(|(file, _)| file.kind == FileKind::Meta && file.log != LogId::NONE);
    metas.filter_map(|(file, bytes)| Some((file.log, Meta::decode(bytes)?))).collect()
}
