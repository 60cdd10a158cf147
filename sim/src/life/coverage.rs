//! Notes what the seeds have tried, so that a test can name what they leave out.

use std::collections::BTreeSet;

use crate::runtime::random;

/// The things that have met in one or more runs.
#[derive(Debug, Default)]
pub struct Coverage {
    /// The methods that were called, each after the path of its builder's type.
    pub options: BTreeSet<(&'static str, &'static str)>,
    /// The names of settings, each with a role that has used a channel with records in which it was set.
    pub settings: BTreeSet<(&'static str, String)>,
    /// The causes of removals, each with a role that reads a channel from which it has removed records.
    pub removals: BTreeSet<(String, String)>,
}

impl Coverage {
    /// Adds the coverage of another run.
    pub fn add(&mut self, other: Coverage) {
        self.options.extend(other.options);
        self.settings.extend(other.settings);
        self.removals.extend(other.removals);
    }
}

/// Calls those methods of a builder whose conditions hold, and notes them in the life's [`Coverage`].
/// After `=>` comes one method that returns another type of builder.
macro_rules! options {
    ($life:expr, $builder:expr; => $method:ident($($argument:expr),*)) => {{
        let builder = $builder;
        let option = (std::any::type_name_of_val(&builder), stringify!($method));
        $crate::runtime::lock(&$life.coverage).options.insert(option);
        builder.$method($($argument),*)
    }};
    ($life:expr, $builder:expr; $($method:ident($($argument:expr),*) $(if $condition:expr)?;)*) => {{
        let mut builder = $builder;
        $(if [$($condition)?].iter().all(|holds: &bool| *holds) {
            let option = (std::any::type_name_of_val(&builder), stringify!($method));
            $crate::runtime::lock(&$life.coverage).options.insert(option);
            builder = builder.$method($($argument),*);
        })*
        builder
    }};
}
pub(super) use options;

/// Returns true with this probability in percent.
pub(super) fn chance(percent: u64) -> bool {
    random(|rng| rng.percent(percent))
}
