//! Clusters as they are run: restarts, cloned machines, port mappings, and networks without IPv4.

use std::fs;

use crate::program::{Process, TestDir, has_line_with, wait_until};

/// A node with this data directory, and its address. Its token keeps the nodes of other tests out.
fn serve(dir: &TestDir, data: &str, more: &str) -> (Process, String) {
    dir.serve(&format!("--data-dir {data} {} {more}", token(dir)))
}

fn token(dir: &TestDir) -> String {
    format!("--token {}", dir.path("").display())
}

fn shell(dir: &TestDir, script: &str) -> Vec<String> {
    dir.spawn_command(dir.shell(&format!("set -e; export NETCHAN_LISTEN=none; {script}")))
        .wait()
        .success()
        .lines()
}

fn wait_for_member(dir: &TestDir, data: &str, address: &str) {
    wait_until(&format!("{data} to know and remember {address}"), || {
        let listed = dir.run(&format!("members --json --data-dir {data}")).lines().join("\n");
        let file = fs::read_to_string(dir.path(data).join("members")).unwrap_or_default();
        (has_line_with(&listed, &[address, r#""member""#]) && file.contains(address)).then_some(())
    });
}

// NC-MEM-035, NC-MEM-037
#[test]
fn a_node_finds_its_cluster_again_without_a_seed_unless_it_is_moved_to_another() {
    let dir = TestDir::new();
    let (first, seed) = serve(&dir, "first", "");
    let join = format!("--join {seed}");
    let (second, _) = serve(&dir, "second", &join);
    let (_third, third) = serve(&dir, "third", &join);
    wait_for_member(&dir, "first", &third);
    wait_for_member(&dir, "second", &third);
    drop((first, second));
    shell(&dir, r"printf 'rubbish \xff\n' >> second/members");
    for (data, more) in [("second", &*join), ("first", "")] {
        let _again = serve(&dir, data, more);
        wait_for_member(&dir, data, &third);
    }

    let (_other, other) = serve(&dir, "other", "");
    let _moved = serve(&dir, "second", &format!("--join {other}"));
    wait_for_member(&dir, "second", &other);
    assert!(!fs::read_to_string(dir.path("second/members")).unwrap().contains(&third));
}

// NC-MEM-092, NC-DSK-122
#[test]
fn a_cloned_data_directory_is_named_until_it_has_a_new_id() {
    let dir = TestDir::new();
    drop(serve(&dir, "one", ""));
    shell(&dir, "cp -a one two; for m in one two; do echo $m | netchan send $m/app --data-dir $m; done");
    let (_seed, seed) = serve(&dir, "seed", "");
    let join = format!("--join {seed}");
    let [(mut one, at_one), (mut two, at_two)] = ["one", "two"].map(|data| serve(&dir, data, &join));
    let host = &shell(&dir, "uname -n")[0];
    for (node, data, other) in [(&mut one, "one", &at_two), (&mut two, "two", &at_one)] {
        let named = [&*format!("{host} at {other}"), "same id", "repair --new-id"];
        node.wait_for_line_with(&named);
        wait_until("the list of clones", || dir.path(data).join("clones").exists().then_some(()));
        let found = dir.run(&format!("doctor --data-dir {data}")).code(1).lines().join("\n");
        assert!(has_line_with(&found, &named), "{found}");
    }
    assert!(dir.run("repair --new-id ./two").code(1).stderr.contains("stop it first"));
    drop((one, two));
    dir.run("repair --new-id ./two").success();
    let _nodes = ["one", "two"].map(|data| serve(&dir, data, &join));
    for data in ["one", "two"] {
        let recv = format!("recv {data}/app {join} --from earliest -n 1 {}", token(&dir));
        assert_eq!(dir.run(&recv).success().lines(), [data]);
        wait_until("the list to go", || (!dir.path(data).join("clones").exists()).then_some(()));
    }
    assert_ne!(fs::read(dir.path("one/tls.pem")).unwrap(), fs::read(dir.path("two/tls.pem")).unwrap());
}

#[test]
fn cursors_groups_and_sent_files_go_on_under_a_new_id() {
    let dir = TestDir::new();
    let consume = "netchan recv app --cursor c --from earliest --no-follow
        netchan recv 'a*' --cursor p --from earliest --no-follow
        netchan work app --no-follow -- sh -c 'cat >> done'";
    shell(
        &dir,
        &format!(
            "seq 3 > log; netchan send app --resume log; seq 7 8 > once; netchan send other once; {consume}"
        ),
    );
    shell(
        &dir,
        "seq 300000 | netchan send parts --partitions 2; netchan recv app --from earliest --no-follow --position at",
    );
    dir.run("repair --new-id app").code(1);
    dir.run("repair --new-id").success();
    dir.run("verify").success();
    assert_eq!(
        shell(&dir, &format!("rm done; echo 4 >> log; netchan send app --resume log; {consume}; cat done")),
        ["4"; 3]
    );
    let again =
        "echo 9 >> once; netchan send other --resume once; netchan recv other --from earliest --no-follow";
    assert_eq!(shell(&dir, again), ["7", "8", "9"]);
    assert_eq!(shell(&dir, "netchan recv parts --from earliest --no-follow | wc -l"), ["300000"]);
    assert!(!dir.run("recv app --no-follow --position at").status.success(), "it is another log");
}

// NC-MEM-029
#[test]
fn a_channel_is_found_at_the_address_that_its_node_advertises() {
    if !netchan_suite::is_in_own_network() {
        return;
    }
    let dir = TestDir::listening();
    let (_seed, seed) = serve(&dir, "seed", "");
    let join = format!("--join {seed} {}", token(&dir));
    shell(&dir, "echo hello | netchan send app --data-dir inside; ip addr add 10.0.0.9/32 dev lo");
    assert!(dir.run(&format!("serve {join} --advertise 0.0.0.0:1")).code(1).stderr.contains("0.0.0.0:1"));
    // Its datagrams come from 127.0.0.1.
    let mut command = dir.netchan(&format!("serve --data-dir inside {join}"));
    command.env("NETCHAN_ADVERTISE", "10.0.0.9:4747");
    let _inside = dir.spawn_command(command);
    assert_eq!(dir.run(&format!("recv app --from earliest -n 1 {join}")).success().lines(), ["hello"]);
    assert_eq!(dir.run(&format!("find app {join}")).success().lines(), ["10.0.0.9:4747/app"]);
}

/// Two machines with these addresses on their link, and no others, find each other.
fn find_each_other([near, far]: [&str; 2]) {
    if !netchan_suite::is_in_own_network() {
        return;
    }
    let dir = TestDir::listening();
    let token = token(&dir);
    let up = |link, address| {
        format!(
            "ip link set {link} addrgenmode none; ip addr add {address} dev {link} nodad; ip link set {link} up"
        )
    };
    shell(&dir, "echo hello | netchan send app --data-dir far; ip link add near type veth peer name far");
    let mut other = dir.spawn_command(dir.shell(&format!(
        "exec unshare --net sh -ec 'echo apart >&2; until [ -e linked ]; do sleep 0.02; done; ip link set lo up; {}
        exec netchan serve --lan --data-dir far {token}'",
        up("far", far)
    )));
    other.wait_for_line("apart");
    shell(&dir, &format!("ip link set far netns {}; {}; touch linked", other.child.id(), up("near", near)));
    other.wait_for_line("serving");
    let mut node = dir.spawn(&format!("serve --lan {token}"));
    node.wait_for_line("serving");
    for more in ["", "--lan --data-dir guest"] {
        assert_eq!(
            dir.run(&format!("recv app --from earliest -n 1 {token} {more}")).success().lines(),
            ["hello"]
        );
    }
}

// NC-MEM-100
#[test]
fn nodes_of_a_local_network_find_each_other_with_ipv4_alone() {
    find_each_other(["10.0.0.1/24", "10.0.0.2/24"]);
}

// NC-MEM-100
#[test]
fn nodes_of_a_local_network_find_each_other_with_ipv6_alone() {
    find_each_other(["fd00::1/64", "fd00::2/64"]);
}

// NC-MEM-101
#[test]
fn nodes_of_a_local_network_find_each_other_with_link_local_addresses_alone() {
    find_each_other(["fe80::1/64", "fe80::2/64"]);
}

#[test]
fn a_long_host_name_is_not_cut() {
    let (dir, name) = (TestDir::new(), "checkout-service-7d4b9c8f6d-x2x9k");
    let named = |command: &str| {
        let script = format!("exec unshare -ru sh -c 'hostname {name} && exec {command}'");
        dir.spawn_command(dir.shell(&script))
    };
    if !named("true").wait().status.success() {
        return netchan_suite::skip("namespaces for host names");
    }
    shell(&dir, "echo a | netchan send app");
    let mut node = named("netchan serve --listen 127.0.0.1:0");
    node.wait_for_line("serving");
    assert_eq!(dir.run("recv app --all --from earliest --no-follow --format %n").success().lines(), [name]);
}
