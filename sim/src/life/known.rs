//! Findings that are not mended yet. A run ends at one, and counts it under its name. A test checks that each seed still shows its finding.

/// A finding that is not mended yet.
#[derive(Debug)]
#[non_exhaustive]
pub struct Known {
    /// The fault, in a few words.
    pub name: &'static str,
    /// A seed that shows it.
    pub seed: u64,
    /// The parts of the violation's text by which it is recognised.
    words: &'static [&'static str],
}

/// The findings that are not mended yet.
pub const KNOWN: &[Known] = &[];

impl Known {
    pub(super) fn matches(&self, violation: &str) -> bool {
        self.words.iter().all(|words| violation.contains(words))
    }
}
