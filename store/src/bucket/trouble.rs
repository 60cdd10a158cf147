//! Sums up a bucket's failed requests for a log, in about one line a minute.

use std::time::Duration;

/// Trouble is first reported if it is seen again after this time, so a single retry is not.
const WARN_AFTER: Duration = Duration::from_secs(1);
/// The least time between two warnings, and the time without errors that ends the trouble.
const PERIOD: Duration = Duration::from_secs(60);

/// Decides when to log. Errors less than a minute apart count as one episode.
#[derive(Debug, Default)]
pub struct TroubleLog {
    episode: Option<Episode>,
    /// The count of failed requests before the episode.
    failed_before: u64,
}

#[derive(Debug)]
struct Episode {
    last_error: Duration,
    next_warning: Duration,
    is_reported: bool,
}

impl TroubleLog {
    /// Takes the current error, the count of failed requests, and the time since any fixed start. Returns the line to log, if one is due:
    /// a warning if there is an error, and otherwise the end of the trouble.
    pub fn observe(&mut self, error: Option<&str>, failed: u64, now: Duration) -> Option<String> {
        let count = failed.saturating_sub(self.failed_before);
        let Some(error) = error else {
            let ended = self.episode.take_if(|episode| now >= episode.last_error + PERIOD);
            if self.episode.is_none() {
                self.failed_before = failed;
            }
            return ended?.is_reported.then(|| format!("the bucket works again (failed requests: {count})"));
        };
        let new = Episode { last_error: now, next_warning: now + WARN_AFTER, is_reported: false };
        let episode = self.episode.get_or_insert(new);
        episode.last_error = now;
        (now >= episode.next_warning).then(|| {
            (episode.next_warning, episode.is_reported) = (now + PERIOD, true);
            format!("trouble with the bucket: {error} (failed requests so far: {count})")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(fails_at: impl Fn(u64) -> bool) -> Vec<String> {
        let (mut log, mut failed) = (TroubleLog::default(), 0);
        let observe = |second| {
            failed += u64::from(fails_at(second));
            log.observe(fails_at(second).then_some("503"), failed, Duration::from_secs(second))
        };
        (0..1000).filter_map(observe).collect()
    }

    #[test]
    fn five_minutes_of_retries_are_six_lines() {
        let lines = lines(|second| second == 0 || (300..600).contains(&second) && second % 3 == 0);
        assert_eq!(lines.len(), 6);
        assert_eq!(lines[0], "trouble with the bucket: 503 (failed requests so far: 2)");
        assert_eq!(lines[5], "the bucket works again (failed requests: 100)");
    }

    #[test]
    fn rare_retries_are_not_logged() {
        assert!(lines(|second| second % 100 == 0).is_empty());
    }
}
