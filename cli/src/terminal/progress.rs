//! A progress bar on the terminal, below all other lines.
//!
//! There is at most one. It appears after half a second, so that short work shows none.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

/// How long work takes before its bar appears.
const DELAY: Duration = Duration::from_millis(500);

/// The bar that is on the terminal.
static VISIBLE: Mutex<Option<ProgressBar>> = Mutex::new(None);

/// What a bar counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    Bytes,
    Records,
}

/// The progress of some work. Its bar disappears when this is dropped.
#[derive(Debug)]
pub(crate) struct Progress {
    bar: Option<ProgressBar>,
    /// When the bar appears.
    visible_at: Instant,
    is_visible: bool,
}

impl Progress {
    /// Shows no bar.
    pub(crate) fn none() -> Progress {
        Progress { bar: None, visible_at: Instant::now(), is_visible: false }
    }

    /// Shows a bar that ends at `total`, or only a count if that is not known.
    pub(crate) fn new(total: Option<u64>, unit: Unit) -> Progress {
        let bar = ProgressBar::with_draw_target(total, ProgressDrawTarget::hidden());
        if let Ok(style) = ProgressStyle::with_template(template(total.is_some(), unit)) {
            bar.set_style(style);
        }
        Progress { bar: Some(bar), visible_at: Instant::now() + DELAY, is_visible: false }
    }

    /// The work has turned out to have `total` units.
    pub(crate) fn set_total(&self, total: u64) {
        self.bar.iter().for_each(|bar| bar.set_length(total));
    }

    /// `done` units are done in all.
    pub(crate) fn set(&mut self, done: u64) {
        let Some(bar) = &self.bar else { return };
        bar.set_position(done);
        if !self.is_visible && Instant::now() >= self.visible_at {
            self.is_visible = true;
            bar.set_draw_target(ProgressDrawTarget::stderr_with_hz(10));
            *visible() = Some(bar.clone());
        }
    }

    /// `more` units are done since the last call.
    pub(crate) fn add(&mut self, more: u64) {
        if let Some(bar) = &self.bar {
            self.set(bar.position() + more);
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let (Some(bar), true) = (&self.bar, self.is_visible) {
            *visible() = None;
            bar.finish_and_clear();
        }
    }
}

fn template(has_end: bool, unit: Unit) -> &'static str {
    match (has_end, unit) {
        (true, Unit::Bytes) => "{bar:30} {bytes}/{total_bytes}, {binary_bytes_per_sec}, {eta} left",
        (false, Unit::Bytes) => "{bytes}, {binary_bytes_per_sec}",
        (true, Unit::Records) => "{bar:30} {human_pos}/{human_len} records, {per_sec}, {eta} left",
        (false, Unit::Records) => "{human_pos} records, {per_sec}",
    }
}

fn visible() -> std::sync::MutexGuard<'static, Option<ProgressBar>> {
    VISIBLE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs `write`, which writes to the terminal, while the bar is hidden.
pub(crate) fn suspend(write: impl FnOnce()) {
    let bar = visible().clone();
    match bar {
        Some(bar) => bar.suspend(write),
        None => write(),
    }
}
