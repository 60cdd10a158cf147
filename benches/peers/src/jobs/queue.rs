//! What each system does in the comparison of jobs.

use std::future::Future;
use std::time::Duration;

use anyhow::Result;

/// Bytes of a job.
pub const SIZE: usize = 100;

/// A connection to a system, through which jobs are sent, and one through which they are answered.
pub trait Queue: Sized {
    /// Sends all jobs, and has one worker answer each. Returns when the last answer has been acknowledged.
    fn work(&self, jobs: usize) -> impl Future<Output = Result<()>>;

    /// Prepares a worker that returns each call's payload, and calls it: as often as `times` has room.
    fn call(&self, calls: usize, times: &mut Vec<Duration>) -> impl Future<Output = Result<()>>;
}
