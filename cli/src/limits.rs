//! Limits that the system sets to this process: the number of its open files, and their size.

use std::sync::OnceLock;

use rustix::process::{Resource, Signal, getrlimit, setrlimit};
use tokio::signal::unix::{SignalKind, signal};

/// Some versions of macOS refuse a higher limit, although their hard limit is infinite.
const OPEN_MAX: u64 = 10_240;

/// The limit of open files with which the program was started, if it was raised since.
static DESCRIPTORS: OnceLock<u64> = OnceLock::new();

/// Raises the limit of open files to the hard limit. Each connection needs a descriptor, and so does each channel in use.
pub(crate) fn raise_descriptors() {
    let mut limit = getrlimit(Resource::Nofile);
    if let Some(own) = limit.current.filter(|_| limit.current != limit.maximum) {
        DESCRIPTORS.get_or_init(|| own);
    }
    limit.current = limit.maximum;
    // If this fails, the node works with fewer: the store closes files of idle logs.
    if setrlimit(Resource::Nofile, limit).is_err() && DESCRIPTORS.get().is_some_and(|own| *own < OPEN_MAX) {
        limit.current = Some(OPEN_MAX);
        let _ = setrlimit(Resource::Nofile, limit);
    }
}

/// `command` for a shell, with the limit of open files with which this program was started: some programs close or watch as many files
/// as they may open.
pub(crate) fn with_own_descriptors(command: &str) -> String {
    match DESCRIPTORS.get() {
        Some(limit) => format!("ulimit -S -n {limit}; {command}"),
        None => command.to_owned(),
    }
}

/// Makes a write beyond the largest possible file fail, where it would end the process. Programs that this one starts are not affected.
/// Needs a runtime.
pub(crate) fn survive_large_files() {
    if let Err(error) = signal(SignalKind::from_raw(Signal::XFSZ.as_raw())) {
        tracing::debug!(%error, "a file that becomes too large will end the program");
    }
}
