//! Reports tests that cannot run on this machine, which the test harness counts as passed.

use std::io::Write;
use std::path::PathBuf;

/// Prints that the calling test is skipped, and what it needs.
pub fn skip(needs: &str) {
    let line = format!("SKIPPED {}: it needs {needs}\n", std::thread::current().name().unwrap_or("a test"));
    // The harness hides what `eprintln!` prints in a test that passes.
    let _ = std::io::stderr().write_all(line.as_bytes());
}

/// Finds a program on the `PATH`. If it is missing, the calling test is reported as skipped.
///
/// # Panics
/// Panics if the program is missing and `NETCHAN_TOOLS` is set, as it is in CI.
pub fn tool(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path).map(|dir| dir.join(name)).find(|file| file.is_file());
    if found.is_none() {
        assert!(std::env::var_os("NETCHAN_TOOLS").is_none(), "{name} is not installed");
        skip(&format!("the program {name}"));
    }
    found
}
