//! `netchan demo`, with its output in a pipe.

use crate::program::TestDir;

#[test]
fn the_demo_loses_no_line_while_it_kills_processes() {
    let dir = TestDir::new();
    let mut demo = dir.netchan("demo --keep");
    demo.env("TMPDIR", dir.path(""));
    let done = dir.spawn_command(demo).wait().success();
    let text = String::from_utf8(done.stdout).unwrap();
    assert!(!text.contains('\x1b'), "no colours in a pipe");
    assert!(text.contains("No line was lost, repeated or out of order."), "{text}");
    assert_eq!(text.matches("(SIGKILL)").count(), 10, "{text}");
    assert!(done.stderr.is_empty(), "{}", done.stderr);
    let kept = text.split_whitespace().last().unwrap();
    assert!(std::path::Path::new(kept).is_dir(), "{text}");
}
