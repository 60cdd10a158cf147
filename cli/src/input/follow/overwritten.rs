//! Sends the [`versions`](super::versions) of an export that were overwritten while the channel was out of reach.

use std::sync::atomic::Ordering;

use anyhow::Result;

use super::backup::is_start_of;
use super::current::{Current, End};
use super::versions::{ends_at, has};
use super::{Out, Tail, rotation, rows};
use crate::input::{Origin, Step};
use crate::terminal::units::counted;

impl Tail {
    /// Ends the copying, and hands over the rows of the copies that no file has any more. To be called before the log is read.
    pub(super) fn read_versions(&mut self, out: Out<'_>) -> Result<()> {
        let Some((mut rest, reached)) = self.versions.take() else {
            return Ok(());
        };
        let is_replaced = self.first_file.as_ref().is_some_and(|first| self.history.has_other_than(first.id));
        if rest.is_empty() && !is_replaced
            || self.is_left.load(Ordering::Relaxed)
            || !rows::is_export(&self.path, &self.options)
            || !rotation::rotated(&self.path, &self.options.files)?.is_empty()
        {
            return Ok(());
        }
        let (log, first) = (self.open_log()?.map(|(content, _)| content), self.first_file.take());
        let is_gone = log.is_none() && is_replaced;
        let log = match first {
            // The file that is still open is the oldest version then, not the newest.
            Some(first) if is_gone => {
                let own = rest.iter().take_while(|copy| is_start_of(copy, &first)).count();
                rest.splice(..own, [first]);
                None
            }
            first => log.or(first),
        };
        // An export may be caught while it is written, or come again with more rows.
        let mut all = Vec::new();
        while let Some(copy) = rest.pop() {
            let is_sent = reached.iter().any(|place| ends_at(&copy, place));
            match is_sent || log.iter().chain(&all).any(|later| is_start_of(&copy, later)) {
                true => self.history.pass(&copy),
                false => all.insert(0, copy),
            }
        }
        // A file that was removed is still open.
        self.first_file = log.filter(|log| !all.iter().any(|copy| is_start_of(log, copy)));
        let (path, count) = (self.path.display(), counted(all.len() as u64, "earlier version"));
        match (all.is_empty(), &self.current) {
            (true, _) => {}
            (false, Some(_)) => {
                return out(Step::Lost(format!(
                    "{path} has the sent rows again: the channel lacks {count} from while it was out of reach"
                )));
            }
            (false, None) => self.options.status.tell(format_args!(
                "{path}: sending {count} from while the channel was out of reach, each whole"
            )),
        }
        let mut name = self.path.clone();
        name.as_mut_os_string().push(" (earlier version)");
        for copy in all {
            self.history.pass(&copy);
            let start = reached
                .iter()
                .filter(|place| has(&copy, place))
                .map(|place| (place.offset, place.line))
                .max();
            let (offset, line) = start.unwrap_or_default();
            Current { origin: Origin::Replacement, ..Current::new(copy, name.clone(), offset, line)? }.read(
                &self.options,
                End::Last,
                out,
            )?;
        }
        match is_gone {
            true => self.report_deleted(self.history.take_unread(), out),
            false => Ok(()),
        }
    }
}
