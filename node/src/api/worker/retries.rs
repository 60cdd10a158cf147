//! The delays between the attempts at a job.

use std::time::Duration;

/// The number of attempts, and the delays after those that fail.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Retries {
    /// 0 for no limit.
    pub(super) attempts: u32,
    pub(super) first_delay: Duration,
    pub(super) max_delay: Duration,
}

impl Retries {
    /// The delay after this attempt; `None` if it is the last one.
    pub(super) fn delay(&self, attempt: u32, random: u64) -> Option<Duration> {
        let doubled = self.first_delay.saturating_mul(1 << attempt.saturating_sub(1).min(31));
        let longest = doubled.saturating_add(doubled / 4).min(self.max_delay);
        // Jobs that have failed together are not to come back together, at the longest delay either.
        let jitter = longest / (5 * 256) * u32::from(random.to_le_bytes()[0]);
        (self.attempts == 0 || attempt < self.attempts).then(|| (longest - jitter).max(self.first_delay))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_longest_and_are_spread() {
        let seconds = Duration::from_secs;
        let retries = Retries { attempts: 6, first_delay: seconds(4), max_delay: seconds(30) };
        let delays =
            |random| (1..9).map_while(|it| Some(retries.delay(it, random)?.as_secs())).collect::<Vec<_>>();
        assert_eq!([delays(255), delays(0)], [[4, 8, 16, 24, 24], [5, 10, 20, 30, 30]]);
        let endless = Retries { attempts: 0, first_delay: Duration::MAX, max_delay: Duration::MAX };
        assert_eq!(endless.delay(u32::MAX, 7), Some(Duration::MAX));
    }
}
