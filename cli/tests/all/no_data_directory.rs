//! Commands where this machine has no data directory yet: those that look at channels create none, and say that it is missing.

use crate::program::TestDir;

#[test]
fn a_command_that_only_looks_creates_no_data_directory() {
    let dir = TestDir::new();
    let missing = format!("there is no data directory {}", dir.path("data").display());
    for words in ["ls", "ls --json", "ls logs/*", "cursor ls", "cursor ls x*"] {
        let done = dir.run(words).success();
        assert!(done.stderr.is_empty(), "{words}: {}", done.stderr);
    }
    assert!(dir.run("ls -v").success().stderr.contains(&missing));
    for words in [
        "info x",
        "info x*",
        "get x k",
        "send x --delete-key k",
        "recv x --no-follow --from earliest",
        "recv x* --no-follow --from earliest",
        "recv x --no-follow --from earliest --partition 1",
        "copy x y",
        "verify",
        "cursor ls x",
        "cursor show x c",
        "cursor set x c --from earliest",
        "cursor rm x c",
        "rm x --yes",
        "rm x* --yes",
        "seal x",
        "set x --keep-age 1d",
        "truncate x --before now --yes",
    ] {
        let done = dir.run(words).code(1);
        assert!(done.stderr.contains(&missing), "{words}: {}", done.stderr);
    }
    for (words, said) in [
        ("ls x", "there is no channel x"),
        ("find x", "has joined no cluster"),
        ("members", "has joined no cluster"),
        ("info localhost/x", "localhost:4747/x"),
    ] {
        let done = dir.run(words).code(1);
        assert!(done.stderr.contains(said), "{words}: {}", done.stderr);
    }
    assert!(!dir.path("data").exists());
    dir.run_with_stdin("send x", b"1\n").success();
    assert!(dir.path("data").exists());
}
