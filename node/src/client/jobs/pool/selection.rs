//! The channels whose jobs a worker takes.

use std::fmt;

use netchan_proto::{ChannelName, Pattern, retirement};

use crate::error::{Error, Subject};

/// The endings of the channels that workers write to.
const OUTPUTS: [&str; 2] = [".results", ".dead"];

/// A channel with its partitions, or the channels that match a pattern.
#[derive(Clone, Debug)]
pub(crate) enum Selection {
    Name(ChannelName),
    Pattern(Pattern),
}

impl Selection {
    /// The patterns to watch.
    pub(super) fn patterns(&self) -> Vec<Pattern> {
        match self {
            Selection::Name(name) => {
                ["", "@*"].iter().flat_map(|end| Pattern::new(&format!("{name}{end}"))).collect()
            }
            Selection::Pattern(pattern) => vec![pattern.clone()],
        }
    }

    /// Whether a channel that matches has jobs. A worker that took its own results for jobs would never end.
    pub(crate) fn has_jobs(&self, name: &ChannelName) -> bool {
        let Selection::Pattern(pattern) = self else { return true };
        if name.as_str() == retirement::CHANNEL {
            return false;
        }
        OUTPUTS.iter().all(|ending| match name.as_str().strip_suffix(ending) {
            Some(jobs) => {
                pattern.as_str().ends_with(ending)
                    && !ChannelName::new(jobs).is_ok_and(|jobs| pattern.matches(&jobs))
            }
            None => true,
        })
    }
}

/// The channel whose results or dead jobs this one has, if it has such a name.
pub(crate) fn jobs_of(output: &ChannelName) -> Option<ChannelName> {
    ChannelName::new(OUTPUTS.iter().find_map(|ending| output.as_str().strip_suffix(ending))?).ok()
}

impl fmt::Display for Selection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Selection::Name(name) => name.fmt(f),
            Selection::Pattern(pattern) => pattern.fmt(f),
        }
    }
}

impl Subject for Selection {
    fn add_to(&self, error: Error) -> Error {
        match self {
            Selection::Name(name) => name.add_to(error),
            Selection::Pattern(pattern) => pattern.add_to(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // NC-WRK-071
    #[test]
    fn results_and_dead_jobs_are_taken_only_by_a_pattern_that_names_them() {
        let names = ["a", "a.results", "a.dead", "a.dead.dead"].map(|name| ChannelName::new(name).unwrap());
        for (pattern, expected) in [("*", "a"), ("*.dead", "a.dead"), ("*.results", "a.results")] {
            let pattern = Pattern::new(pattern).unwrap();
            let selection = Selection::Pattern(pattern.clone());
            let taken = names.iter().filter(|name| pattern.matches(name) && selection.has_jobs(name));
            assert_eq!(taken.map(ChannelName::as_str).collect::<Vec<_>>(), [expected]);
        }
    }
}
