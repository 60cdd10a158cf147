//! A network of its own for a test that listens beyond loopback, so that no other machine can reach it.

use std::process::Command;

const IS_INSIDE: &str = "NETCHAN_SUITE_OWN_NETWORK";

/// Returns true within a network namespace that has only loopback. Elsewhere it runs the calling test again in one, and returns false.
///
/// # Panics
/// Panics if the test fails there. It is not run where the system allows no namespace.
#[must_use]
pub fn is_in_own_network() -> bool {
    if std::env::var_os(IS_INSIDE).is_some() {
        return true;
    }
    let inside = || {
        let mut unshare = Command::new("unshare");
        unshare
            .args(["--map-root-user", "--net", "sh", "-c", r#"ip link set lo up && exec "$@""#, "sh"])
            .env(IS_INSIDE, "1");
        unshare
    };
    if !inside().arg("true").output().is_ok_and(|done| done.status.success()) {
        crate::skip("network namespaces and the program ip");
        return false;
    }
    let test = std::thread::current();
    let done = inside()
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", test.name().unwrap()])
        .output()
        .unwrap();
    let report = String::from_utf8_lossy(&done.stdout);
    assert!(done.status.success() && report.contains(" 1 passed"), "{report}");
    false
}
