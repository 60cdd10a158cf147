//! A test that lacks its tool says so in the ordinary output.

use std::process::Command;

const TEST: &str = "skips::a_missing_tool_is_reported_and_fails_where_tools_are_required";
const IS_CHILD: &str = "NETCHAN_SUITE_SKIPS";

#[test]
fn a_missing_tool_is_reported_and_fails_where_tools_are_required() {
    if std::env::var_os(IS_CHILD).is_some() {
        return assert_eq!(netchan_suite::tool("no-such-tool"), None);
    }
    let mut child = Command::new(std::env::current_exe().unwrap());
    let skipped = child.args(["--exact", TEST]).env_clear().env(IS_CHILD, "1").output().unwrap();
    assert!(skipped.status.success());
    let report = String::from_utf8(skipped.stderr).unwrap();
    assert_eq!(report, format!("SKIPPED {TEST}: it needs the program no-such-tool\n"));

    assert!(!child.env("NETCHAN_TOOLS", "required").output().unwrap().status.success());
}
