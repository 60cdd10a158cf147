//! Limits repeated lines: ten of one kind a minute are printed, and then the number of those that were not.
//!
//! The caller passes the time and prints the lines.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Lines of one kind that are printed in a [`WINDOW`]. The others are counted.
pub(crate) const MAX_LINES: u32 = 10;
/// How long lines are counted before their number is printed.
pub(crate) const WINDOW: Duration = Duration::from_secs(60);
/// Characters of the last line that are printed with the number.
const MAX_LAST: usize = 500;

/// What to do with a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Print,
    /// Do not print it: it is counted.
    Suppress {
        /// When to call [`RateLimit::due`]. Only the first suppressed line of a window has it.
        due: Option<Instant>,
    },
}

/// Lines of one kind that were not printed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Suppressed {
    pub(crate) count: u64,
    /// The beginning of the last one.
    pub(crate) last: String,
}

#[derive(Debug)]
struct Kind {
    since: Instant,
    printed: u32,
    suppressed: u64,
    last: String,
}

/// The lines of the last minute, by kind. Each kind is a line of the source code, which limits their number.
#[derive(Debug)]
pub(crate) struct RateLimit {
    kinds: BTreeMap<&'static str, Kind>,
}

impl RateLimit {
    pub(crate) const fn new() -> RateLimit {
        RateLimit { kinds: BTreeMap::new() }
    }

    /// Whether to print a line of this kind. Call [`due`](Self::due) before, so that older lines are reported first.
    pub(crate) fn check(&mut self, kind: &'static str, line: &str, now: Instant) -> Action {
        let fresh = || Kind { since: now, printed: 0, suppressed: 0, last: String::new() };
        let kind = self.kinds.entry(kind).or_insert_with(fresh);
        if now.saturating_duration_since(kind.since) >= WINDOW && kind.suppressed == 0 {
            *kind = fresh();
        }
        if kind.printed < MAX_LINES {
            kind.printed += 1;
            return Action::Print;
        }
        kind.suppressed += 1;
        kind.last.clear();
        kind.last.extend(line.chars().take(MAX_LAST));
        kind.last.extend((kind.last.len() < line.len()).then_some("..."));
        Action::Suppress { due: (kind.suppressed == 1).then(|| kind.since + WINDOW) }
    }

    /// Takes the suppressed lines of windows that are over.
    pub(crate) fn due(&mut self, now: Instant) -> Vec<Suppressed> {
        self.take(|kind| now.saturating_duration_since(kind.since) >= WINDOW)
    }

    /// Takes all suppressed lines, at the end of the program.
    pub(crate) fn all(&mut self) -> Vec<Suppressed> {
        self.take(|_| true)
    }

    fn take(&mut self, is_due: impl Fn(&Kind) -> bool) -> Vec<Suppressed> {
        let mut suppressed = Vec::new();
        // A kind whose window is over is removed: its next line starts another window.
        self.kinds.retain(|_, kind| {
            let is_due = is_due(kind);
            if is_due && kind.suppressed > 0 {
                suppressed.push(Suppressed { count: kind.suppressed, last: std::mem::take(&mut kind.last) });
            }
            !is_due
        });
        suppressed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prints(limit: &mut RateLimit, kind: &'static str, now: Instant) -> bool {
        limit.check(kind, "the line", now) == Action::Print
    }

    #[test]
    fn ten_lines_of_a_kind_are_printed_in_a_minute_and_the_others_counted() {
        let (mut limit, now) = (RateLimit::new(), Instant::now());
        let printed = (0..1244).filter(|_| prints(&mut limit, "flood", now)).count();
        assert_eq!(printed, 10);
        assert!(prints(&mut limit, "other", now), "another kind has a limit of its own");
        assert!(limit.due(now + Duration::from_secs(59)).is_empty());
        let suppressed = limit.due(now + WINDOW);
        assert_eq!(suppressed, [Suppressed { count: 1234, last: "the line".into() }]);
        assert!(limit.due(now + WINDOW).is_empty(), "a count is reported once");
        assert!(prints(&mut limit, "flood", now + WINDOW), "the next minute has ten again");
    }

    #[test]
    fn an_endless_flood_prints_ten_lines_and_a_count_each_minute() {
        let (mut limit, begin) = (RateLimit::new(), Instant::now());
        let (mut printed, mut counts) = (0, Vec::new());
        for tenth in 0..6000 {
            let now = begin + Duration::from_millis(tenth * 100);
            counts.extend(limit.due(now).into_iter().map(|suppressed| suppressed.count));
            printed += u64::from(prints(&mut limit, "flood", now));
        }
        counts.extend(limit.all().into_iter().map(|suppressed| suppressed.count));
        assert_eq!((printed, &counts[..]), (100, &[590; 10][..]));
    }

    #[test]
    fn rare_lines_are_all_printed() {
        let (mut limit, begin) = (RateLimit::new(), Instant::now());
        for minute in 0..100 {
            assert!(prints(&mut limit, "rare", begin + WINDOW * minute));
        }
        assert!(limit.all().is_empty());
    }

    #[test]
    fn the_first_suppressed_line_has_the_time_when_the_count_is_due() {
        let (mut limit, now) = (RateLimit::new(), Instant::now());
        let dues: Vec<_> = (0..13)
            .filter_map(|_| match limit.check("flood", "x", now) {
                Action::Suppress { due } => Some(due),
                Action::Print => None,
            })
            .collect();
        assert_eq!(dues, [Some(now + WINDOW), None, None]);
    }

    #[test]
    fn a_long_suppressed_line_is_cut() {
        let (mut limit, now) = (RateLimit::new(), Instant::now());
        for _ in 0..11 {
            limit.check("long", &"ü".repeat(1_000_000), now);
        }
        assert_eq!(limit.all()[0].last.chars().count(), MAX_LAST + "...".len());
    }
}
