//! Names and addresses: what lacks its port or its place is refused, and no channel is made of it.

use std::fs;

use crate::program::TestDir;

fn names(dir: &TestDir) -> Vec<String> {
    dir.run("ls --json")
        .success()
        .lines()
        .iter()
        .map(|line| {
            serde_json::from_str::<serde_json::Value>(line).unwrap()["name"].as_str().unwrap().to_owned()
        })
        .collect()
}

/// A name ending in .invalid is never resolved.
#[test]
fn an_address_without_its_port_is_refused_by_every_command() {
    let dir = TestDir::new();
    for command in [
        "send build7.invalid/app --listen none",
        "recv build7.invalid/app",
        "recv build7.invalid/logs/*",
        "copy build7.invalid/app copy",
        "copy app build7.invalid/app",
        "create build7.invalid/app",
        "ls build7.invalid/",
        "ls build7.invalid/*",
        "info build7.invalid/app",
        "seal build7.invalid/app",
        "rm build7.invalid/app --yes",
        "set build7.invalid/app --keep-age 1d",
        "truncate build7.invalid/app --before 1 --yes",
    ] {
        let refused = dir.run_with_stdin(command, b"x\n").code(1);
        assert!(refused.stderr.contains("build7.invalid:4747/"), "{command}: {}", refused.stderr);
        assert!(refused.stderr.contains("./build7.invalid/"), "{command}: {}", refused.stderr);
    }
    let node = dir.run("ls build7.invalid").code(1).stderr;
    assert!(node.contains("build7.invalid:4747"), "{node}");
    assert!(names(&dir).is_empty());
}

#[test]
fn a_channel_of_this_machine_may_be_named_like_an_address() {
    let dir = TestDir::new();
    dir.run_with_stdin("send ./example.com/access --listen none", b"one\n").success();
    // There are channels below example.com/ from here on.
    dir.run_with_stdin("send example.com/access --listen none", b"two\n").success();
    dir.run_with_stdin("send example.com/errors --listen none", b"three\n").success();
    assert_eq!(names(&dir), ["example.com/access", "example.com/errors"]);
    for name in ["example.com/access", "./example.com/access"] {
        let received = dir.run(&format!("recv {name} --from earliest --no-follow")).success();
        assert_eq!(received.lines(), ["one", "two"], "{name}");
        dir.run(&format!("info {name}")).success();
    }
    assert_eq!(dir.run("recv example.com/* --from earliest --no-follow").success().lines().len(), 3);
    dir.run("rm example.com/access --yes").success();
    assert_eq!(names(&dir), ["example.com/errors"]);
}

#[test]
fn a_known_place_without_its_at_sign_is_refused() {
    let dir = TestDir::new();
    fs::write(dir.path("places.toml"), "[places.prod]\naddress = \"prod.invalid:4747\"\n").unwrap();
    let refused = dir.run("--config places.toml create prod/app").code(1).stderr;
    assert!(refused.contains("@prod/app") && refused.contains("./prod/app"), "{refused}");
    dir.run("--config places.toml create ./prod/app").success();
    dir.run("--config places.toml create prod/web").success();
    assert_eq!(names(&dir), ["prod/app", "prod/web"]);
}

#[test]
fn listing_a_missing_channel_fails_unless_it_may_match_nothing() {
    let dir = TestDir::new();
    dir.run("create logs/web").success();
    let missing = dir.run("ls app").code(1).stderr;
    assert!(missing.contains("there is no channel app"), "{missing}");
    assert!(dir.run("ls lo --json").success().lines().len() == 1);
    for empty in ["ls nothing/", "ls nothing/*"] {
        assert!(dir.run(&format!("{empty} --json")).success().stdout.is_empty());
    }
}

#[test]
fn an_address_with_a_dot_before_its_port_makes_no_local_channel() {
    let said = TestDir::new().run_with_stdin("send 127.0.0.1.21050/x", b"").code(1).stderr;
    assert!(said.contains("write 127.0.0.1:21050/x"), "{said}");
}

#[test]
fn an_address_alone_or_without_brackets_gets_advice_that_works() {
    let dir = TestDir::new();
    for (target, advice) in
        [("127.0.0.1", "127.0.0.1:4747/NAME"), ("::1/app", "[::1]:4747"), ("[::1]/app", "[::1]:4747")]
    {
        let stderr = dir.run_with_stdin(&format!("send {target} --listen none"), b"x\n").code(1).stderr;
        assert!(stderr.contains(advice), "{target}: {stderr}");
    }
    assert!(names(&dir).is_empty());
}
