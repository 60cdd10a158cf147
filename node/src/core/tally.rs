//! Counts things for as long as each keeps its guard.

use std::sync::Arc;

#[derive(Debug, Default)]
pub(crate) struct Tally(Arc<()>);

/// Counts in its tally until it is dropped.
#[derive(Debug)]
#[must_use = "dropped, it no longer counts"]
pub(crate) struct Counted {
    _share: Arc<()>,
}

impl Tally {
    pub(crate) fn add(&self) -> Counted {
        Counted { _share: Arc::clone(&self.0) }
    }

    pub(crate) fn is_zero(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }
}
