//! The report of a shutdown, and the error that it stands for.

use super::{Error, ErrorKind};

/// The work that a shutdown left unfinished at its deadline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShutdownReport {
    /// Connections that were cut off, both of peers that this node served and to nodes that it published to.
    pub connections: usize,
    /// Records that are not acknowledged as durable. They may or may not be in their channels. Only those can be left that were sent
    /// to another node, through another program, or with a producer ID. With any, the shutdown fails, and [`Error::shutdown_report`] has this report.
    pub records: u64,
    /// Jobs that this node's workers had begun, and whose answers were not stored in time. They may run again.
    pub jobs: u64,
}

impl ShutdownReport {
    /// Fails if records or jobs were left. A connection that was cut off is no failure by itself.
    ///
    /// # Errors
    /// [`ErrorKind::Closed`] if [`records`](Self::records) may be lost, or else [`ErrorKind::JobLost`] if [`jobs`](Self::jobs) may run again.
    pub fn into_result(self) -> Result<(), Error> {
        let (kind, left) = match (self.records, self.jobs) {
            (0, 0) => return Ok(()),
            (0, jobs) => (ErrorKind::JobLost, format!("{jobs} unfinished jobs, which may run again")),
            (records, _) => (
                ErrorKind::Closed,
                format!(
                    "{records} records that were refused or not acknowledged; their sender's flush() returns the cause"
                ),
            ),
        };
        Err(Error::new(kind, format!("the node has shut down with {left}")).for_good().with_report(self))
    }
}
