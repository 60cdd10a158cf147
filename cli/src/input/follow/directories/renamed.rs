//! Makes a renamed export a log of its own once it is changed. The log that it was reads no file twice.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::{Directories, Followed, Listed, directory_of};
use crate::input::follow::recognition::State;
use crate::input::follow::registry::Entry;
use crate::input::follow::{SentLog, has_table_name, rotation};

/// The time that the former log has to send rows which were appended.
const LATE_TIME: Duration = Duration::from_secs(2);

impl Directories {
    /// Has the exports followed under their new names that are not as they were sent under their old ones.
    pub(super) fn adopt_changed(&mut self, files: &BTreeMap<PathBuf, Listed>) {
        let (mut lists, mut changed) = (BTreeMap::new(), Vec::new());
        for (path, left_out) in self.left_out.iter_mut().filter(|(path, _)| is_plain_table(path)) {
            let is_due =
                |now: &&Listed| left_out.compared != Some(now.version) && now.version.age() >= LATE_TIME;
            let Some(listed) = files.get(path).filter(is_due) else { continue };
            let Some(former) = self.logs.values().find(|log| log.entry.files.contains(&listed.file)) else {
                continue;
            };
            let known_as = &former.entry.known_as;
            let list = lists
                .entry(known_as)
                .or_insert_with(|| (self.rules.place_of)(known_as).and_then(SentLog::load));
            let later = former.entry.files.rsplit(|file| *file == listed.file).next().unwrap_or_default();
            match list.as_ref().and_then(|list| list.state_of(path, later).ok()) {
                Some(State::Different) => changed.push((path.clone(), *listed)),
                Some(State::Sent) => left_out.compared = Some(listed.version),
                Some(State::Pending) | None => {}
            }
        }
        for (path, Listed { of, file, .. }) in changed {
            self.status.warn(format_args!(
                "{} has rows that were not sent under its former name, and is followed now. If it was edited, all its rows are sent again",
                path.display()
            ));
            self.left_out.remove(&path);
            self.logs.values_mut().for_each(|log| log.entry.files.retain(|other| *other != file));
            let entry = Entry { known_as: self.known_as(&path), dir: directory_of(&path), files: vec![file] };
            self.logs.insert(path, Followed { of, entry, is_open: false, missing_since: None });
        }
    }
}

fn is_plain_table(path: &Path) -> bool {
    has_table_name(path) && rotation::unpacked(path).is_none()
}
