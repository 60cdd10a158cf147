//! Tokens: their rights by channel, files with several, and their replacement while a node runs.

use std::fs;
use std::io::Write;
use std::os::unix::fs::symlink;

use crate::program::{TestDir, wait_until};

/// A directory with two channels, one of them for readers.
fn with_channels() -> TestDir {
    let dir = TestDir::new();
    for name in ["logs/web", "secret/plans"] {
        dir.run_with_stdin(&format!("send {name} --listen none"), b"one\n").success();
    }
    dir
}

#[test]
fn a_token_for_some_channels_shows_no_others() {
    let dir = with_channels();
    fs::write(dir.path("owner"), "the token of the owner").unwrap();
    fs::write(dir.path("reader"), "the token of a reader").unwrap();
    let grants = "--grant read,status=logs/**=reader --grant publish,create=in/*=reader";
    let (_node, at) = dir.serve(&format!("--token-file owner {grants}"));
    let far = TestDir::new();
    let run = |command: &str| far.run(&format!("{command} --token-file {}", dir.path("reader").display()));

    assert_eq!(run(&format!("recv {at}/logs/web --from earliest --count 1")).success().lines(), ["one"]);
    assert_eq!(run(&format!("recv {at}/** --from earliest --count 1")).success().lines(), ["one"]);
    let listed = run(&format!("ls {at} --json")).success().lines();
    assert_eq!(listed.len(), 1);
    assert!(listed[0].contains("logs/web"), "{listed:?}");

    // What exists and what does not have the same answer.
    for command in ["info", "recv --no-follow", "seal", "rm --yes", "cursor ls"] {
        let refused = |name: &str| {
            let done = run(&format!("{command} {at}/{name}")).code(1);
            done.stderr.replace(name, "NAME")
        };
        let (there, nowhere) = (refused("secret/plans"), refused("secret/other"));
        assert!(there.contains("lacks the right"), "{command}: {there}");
        assert_eq!(there, nowhere, "{command}");
    }
    let send = |name: &str, input: &[u8]| {
        far.run_with_stdin(&format!("send {at}/{name} --token-file {}", dir.path("reader").display()), input)
    };
    for input in [&b"x\n"[..], b""] {
        send("in/new", input).success();
        send("logs/web", input).code(1);
        send("secret/new", input).code(1);
    }
}

/// NC-ADM-044
#[test]
fn workers_need_no_right_for_the_channels_that_the_node_writes() {
    let dir = TestDir::new();
    fs::write(dir.path("worker"), "the token of a worker").unwrap();
    dir.run_with_stdin("send jobs --seal --listen none", b"good\nbad\n").success();
    let (_node, at) = dir.serve("--token owner --grant read,cursors=jobs=worker");
    let script = "read job; [ $job = good ] && echo done";
    let work = format!("work {at}/jobs --token-file worker --retries 0 -- sh -c");
    dir.spawn_with(&work, script).wait();
    let read = |name: &str| dir.run(&format!("recv {name} --from earliest --no-follow")).success().lines();
    assert_eq!((read("jobs.results"), read("jobs.dead")), (vec!["done".to_owned()], vec!["bad".to_owned()]));
    let refused = dir.run(&format!("recv {at}/jobs.results --token-file worker --no-follow")).code(1).stderr;
    assert!(refused.contains("lacks the right `read` for this channel"), "{refused}");
}

#[test]
fn a_token_can_come_from_a_pipe() {
    let dir = with_channels();
    fs::write(dir.path("reader"), "of a reader").unwrap();
    let (mut node, mut stdin) =
        dir.spawn_piped("serve --listen 127.0.0.1:0 --token-file /dev/stdin --grant read=reader");
    stdin.write_all(b"s3cret\n").unwrap();
    drop(stdin);
    let at = node.wait_until_serving();
    let info = |token: &str| TestDir::new().run(&format!("info {at}/logs/web --token {token}"));
    info("s3cret").success();

    // The other files are watched all the same.
    fs::write(dir.path("reader"), "another").unwrap();
    node.wait_for_line("read again");
    info("another").success();
    info("s3cret").success();
}

// NC-ADM-045
#[test]
fn a_refused_new_token_holds_up_no_revocation() {
    if !netchan_suite::is_in_own_network() {
        return;
    }
    let dir = with_channels();
    let [own, reader] = ["the-token-of-the-owner", "the-token-of-a-reader"];
    fs::write(dir.path("own"), own).unwrap();
    fs::write(dir.path("reader"), reader).unwrap();
    let mut node = dir.spawn("serve --listen 0.0.0.0:4747 --token-file own --grant read=reader");
    node.wait_for_line("serving");
    let info = |token: &str| TestDir::new().run(&format!("info 127.0.0.1:4747/logs/web --token {token}"));
    info(reader).success();

    fs::write(dir.path("reader"), "weak").unwrap();
    assert!(node.wait_for_line("no new token is accepted").contains("could guess"));
    info(reader).code(1);
    info("weak").code(1);
    info(own).success();
}

#[test]
fn tokens_are_replaced_while_the_node_runs() {
    let dir = with_channels();
    fs::write(dir.path("token"), "the first token").unwrap();
    let (mut node, at) = dir.serve("--token-file token");
    let far = TestDir::new();
    let info = |token: &str| far.run(&format!("info {at}/logs/web --token {token}"));
    let made = dir.run("token").success().lines().remove(0);
    info(&made).code(1);

    // Both are valid.
    dir.run("token --file token").success();
    let lines = fs::read_to_string(dir.path("token")).unwrap();
    let (first, second) = lines.trim_end().split_once('\n').unwrap();
    assert_eq!(first, "the first token");
    node.signal("HUP");
    node.wait_for_line("read again");
    info(second).success();
    fs::write(far.path("old"), first).unwrap();
    let mut old = far.spawn(&format!("-v recv {at}/logs/web --from earliest --token-file old"));
    old.wait_for_stdout(4);

    // A file that cannot be used changes nothing.
    fs::write(dir.path("token"), format!("production\n{made}\n")).unwrap();
    node.signal("HUP");
    assert!(node.wait_for_line("remain valid").contains("line 1 is neither"));
    assert!(old.is_running());

    // The receiver with the old one is cut off, and says why.
    fs::write(dir.path("token"), format!("{second}\n")).unwrap();
    node.signal("HUP");
    let ended = old.wait().code(1);
    assert!(ended.stderr.contains("wrong token"), "{}", ended.stderr);
    info(second).success();
    let said = node.stderr();
    assert!(!said.contains(second) && !said.contains(first), "{said}");
    node.signal("TERM");
    node.wait().success();
}

#[test]
fn a_weak_token_for_some_channels_is_refused_where_others_could_guess_it() {
    if !netchan_suite::is_in_own_network() {
        return;
    }
    let dir = with_channels();
    fs::write(dir.path("weak"), "s3cret").unwrap();
    fs::write(dir.path("strong"), "a token that is long").unwrap();
    let refused =
        dir.run("serve --listen 0.0.0.0:0 --token-file strong --grant read=logs/*=weak").code(1).stderr;
    assert!(refused.contains("fewer than 16 bytes") && !refused.contains("s3cret"), "{refused}");
    // Earlier versions accept this one, and this machine's own users see a loopback address only.
    let mut node = dir.spawn("serve --listen 0.0.0.0:0 --token-file weak");
    assert!(node.wait_for_line("could guess").contains("the main token"));
    node.wait_for_line("serving");
    drop(node);
    dir.serve("--token-file strong --grant read=logs/*=weak");
}

#[test]
fn a_token_on_the_command_line_is_hidden_from_other_users() {
    let dir = TestDir::new();
    let (node, _) = dir.serve("--token s3cret-of-all");
    let line = format!("/proc/{}/cmdline", node.child.id());
    let line = wait_until("the command line", || fs::read(&line).ok());
    let line = String::from_utf8(line).unwrap();
    assert!(line.contains("--token\0*************\0") && !line.contains("s3cret"), "{line:?}");
}

/// The node that listens passes connections on to a program that holds the directory and knows none of the tokens.
#[test]
fn rights_hold_at_a_node_beside_a_sender() {
    let dir = with_channels();
    fs::write(dir.path("reader"), "the token of a reader").unwrap();
    let _holder = crate::listening::keeper(&dir, "app", b"one\n");
    let mut node = dir.spawn("serve --listen 127.0.0.1:0 --token owner --grant read=logs/*=reader");
    let line = node.wait_for_line("through it");
    let at = line.split([' ', ';']).find(|word| word.starts_with("127.0.0.1:")).unwrap();
    let far = TestDir::new();
    let run = |command: &str| far.run(&format!("{command} --token-file {}", dir.path("reader").display()));
    assert_eq!(run(&format!("recv {at}/logs/web --from earliest --count 1")).success().lines(), ["one"]);
    assert!(run(&format!("info {at}/app")).code(1).stderr.contains("lacks the right"));
    assert_eq!(run(&format!("ls {at} --json")).success().lines().len(), 1);

    fs::copy(dir.path("reader"), far.path("reader")).unwrap();
    let receiver = far.spawn(&format!("recv {at}/logs/web --from earliest --token-file reader"));
    receiver.wait_for_stdout(4);
    fs::write(dir.path("reader"), "another token of readers").unwrap();
    node.signal("HUP");
    assert!(receiver.wait().code(1).stderr.contains("wrong token"));
}

#[test]
fn copy_says_why_it_needs_the_right_to_read_its_target() {
    let dir = with_channels();
    fs::write(dir.path("writer"), "the token of a writer").unwrap();
    let (_node, at) = dir.serve("--data-dir hub --token owner --grant publish,create=rooms/*=writer");
    let copy = format!("copy logs/web {at}/rooms/shed --token-file writer");
    let said = dir.run(&copy).code(1).stderr;
    assert!(said.contains("needs read to check") && said.contains("--append"), "{said}");
    dir.run(&format!("{copy} --append")).success();
}

#[test]
fn a_missing_right_to_cursors_is_reported_once_for_a_pattern() {
    let dir = TestDir::new();
    let address = netchan_suite::free_address().to_string();
    std::fs::write(dir.path("reader"), "reader-token").unwrap();
    let (_node, _) = dir.serve(&format!("--listen {address} --token owner-token --grant read=reader"));
    dir.run_with_stdin("send x", b"1\n").success();
    let stderr =
        dir.run(&format!("recv {address}/* --token-file reader --cursor c --no-follow")).code(1).stderr;
    assert_eq!(stderr.matches("PERMISSION").count(), 1, "{stderr}");
}

#[test]
fn a_grant_ends_with_its_file_or_its_line_in_the_configuration() {
    let dir = TestDir::new();
    let write = |name: &str, text: &str| fs::write(dir.path(name), text).unwrap();
    write("a.token", "token-of-a");
    write("b.token", "token-of-b");
    write("c.toml", "[defaults]\ngrant = ['read=a.token', 'read=b.token']\n");
    let (mut node, at) = dir.serve("--config c.toml --token token-of-owner");
    let is_accepted = |token: &str| dir.run(&format!("ls {at} --token token-of-{token}")).status.success();
    assert!(is_accepted("a") && is_accepted("b"));
    fs::remove_file(dir.path("a.token")).unwrap();
    write("c.toml", "[defaults]\ngrant = 'read=a.token'\n");
    node.signal("HUP");
    node.wait_for_line("a.token is not in effect");
    node.wait_for_line("read again");
    assert!(!is_accepted("a") && !is_accepted("b") && is_accepted("owner"));
    dir.run_with_stdin("--config c.toml send x --token token-of-owner", b"1\n").success();
    assert!(dir.run("--config c.toml serve --listen none").code(1).stderr.contains("a.token"));
}

#[test]
fn a_sender_without_the_token_is_told_the_option() {
    let (dir, far) = (TestDir::new(), TestDir::new());
    fs::write(dir.path("owner"), "the token of the owner").unwrap();
    let (_node, at) = dir.serve("--token-file owner");
    let said = far.run_with_stdin(&format!("send {at}/x"), b"1\n").code(1).stderr;
    assert!(said.contains("--token-file") && !said.contains("record 0"), "{said}");
}

#[test]
fn a_comment_in_a_file_of_tokens_or_grants_is_no_token() {
    let dir = with_channels();
    for file in ["owner", "reader"] {
        fs::write(dir.path(file), format!("# {file}\n")).unwrap();
        dir.run(&format!("token --file {file}")).success();
    }
    let (mut node, at) = dir.serve("--token-file owner --grant read=reader");
    let with_text = |text: &str| dir.spawn_with(&format!("ls {at} --token"), text).wait();
    for file in ["owner", "reader"] {
        dir.run(&format!("ls {at} --token-file {file}")).success();
        with_text(&format!("# {file}")).code(1);
    }

    let reader = fs::read_to_string(dir.path("reader")).unwrap();
    fs::write(dir.path("reader"), "# reader\n").unwrap();
    node.signal("HUP");
    node.wait_for_line("read again");
    reader.lines().for_each(|line| drop(with_text(line).code(1)));

    fs::write(dir.path("labelled"), reader.replace("# reader", "production")).unwrap();
    let said = dir.run(&format!("ls {at} --token-file labelled")).code(1).stderr;
    assert!(said.contains("line 1 is neither"), "{said}");
    for option in ["--token-file labelled", "--grant all=labelled"] {
        let said = dir.run(&format!("serve --listen 127.0.0.1:0 --data-dir other {option}")).code(1).stderr;
        assert!(said.contains("line 1 is neither") && !said.contains("production"), "{said}");
    }
}

/// NC-ADM-071
#[test]
fn the_last_token_ends_with_its_file_and_the_node_stays_closed() {
    for (options, revoke) in
        [("--grant read=token", "rm token"), ("--token-file token --insecure", ": >token")]
    {
        let dir = with_channels();
        fs::write(dir.path("token"), "leaked").unwrap();
        let (mut node, at) = dir.serve(options);
        dir.run(&format!("ls {at} --token leaked")).success();
        assert!(dir.shell(revoke).status().unwrap().success());
        node.wait_for_line("read again");
        for token in ["--token leaked", ""] {
            dir.run(&format!("ls {at} {token}")).code(1);
        }
        dir.run("ls logs/web").success();
    }
}

/// NC-ADM-072
#[test]
fn a_node_and_its_receiver_follow_a_secret_that_is_swapped_without_a_signal() {
    let (dir, far) = (with_channels(), TestDir::new());
    let mount = |version: &str| {
        fs::create_dir(dir.path(version)).unwrap();
        fs::write(dir.path(version).join("token"), version).unwrap();
        symlink(version, dir.path("next")).unwrap();
        fs::rename(dir.path("next"), dir.path("current")).unwrap();
    };
    mount("first");
    symlink("current/token", dir.path("token")).unwrap();
    let (mut node, at) = dir.serve("--token-file token");
    let file = dir.path("token");
    let receiver =
        far.spawn(&format!("recv {at}/logs/web --from earliest --count 2 --token-file {}", file.display()));
    receiver.wait_for_stdout(4);

    mount("second");
    node.wait_for_line("read again");
    far.run(&format!("ls {at} --token first")).code(1);
    far.send(&format!("{at}/logs/web --token second"), "two\n");
    assert_eq!(receiver.wait().success().lines(), ["one", "two"]);
}

#[test]
fn a_mistake_in_one_file_holds_up_no_revocation_in_another() {
    let dir = with_channels();
    for file in ["spoilt", "revoked"] {
        dir.run(&format!("token --file {file}")).success();
        fs::copy(dir.path(file), dir.path(&format!("{file}.copy"))).unwrap();
    }
    fs::write(dir.path("c.toml"), "[defaults]\ngrant = ['read=spoilt', 'read=revoked']\n").unwrap();
    let (mut node, at) = dir.serve("--config c.toml");
    let mistakes = "sed -i 's/$/ alice/' spoilt; echo '[' >>c.toml; rm revoked";
    node.signal("STOP");
    assert!(dir.shell(mistakes).status().unwrap().success());
    node.signal("CONT");
    node.wait_for_line("read again");
    dir.run(&format!("ls {at} --token-file spoilt.copy")).success();
    dir.run(&format!("ls {at} --token-file revoked.copy")).code(1);
}
