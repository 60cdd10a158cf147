//! Many channels share one sync, and their node is killed under load.
//!
//! By default it is killed 4 times. NETCHAN_KILLS=200 makes a long run. NETCHAN_C293AB1 is the absolute path of that release's program.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use netchan::{Node, Sender};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

use crate::disks::{shell, with_mounts};
use crate::program::{Random, TestDir, has_line_with, is_missing, wait_until};

const CHANNELS: usize = 40;

/// A sender for each channel. It sends the numbers from 0 on, and waits for each.
struct Load {
    runtime: Runtime,
    _node: Node,
    senders: Vec<JoinHandle<u64>>,
    acknowledged: Arc<[AtomicU64; CHANNELS]>,
    is_over: Arc<AtomicBool>,
}

impl Load {
    fn start(address: &str) -> Load {
        let runtime = Runtime::new().unwrap();
        let node = runtime.block_on(Node::builder().start()).unwrap();
        let (acknowledged, is_over) =
            (Arc::new([const { AtomicU64::new(0) }; CHANNELS]), Arc::<AtomicBool>::default());
        let send = |channel: usize| {
            let (acknowledged, is_over) = (Arc::clone(&acknowledged), Arc::clone(&is_over));
            let sender: Sender =
                runtime.block_on(node.sender(format!("{address}/c/{channel}")).open()).unwrap();
            runtime.spawn(async move {
                while !is_over.load(Relaxed) {
                    sender
                        .send(acknowledged[channel].load(Relaxed).to_string())
                        .await
                        .unwrap()
                        .durable()
                        .await
                        .unwrap();
                    acknowledged[channel].fetch_add(1, Relaxed);
                }
                acknowledged[channel].load(Relaxed)
            })
        };
        Load { senders: (0..CHANNELS).map(send).collect(), runtime, _node: node, acknowledged, is_over }
    }

    /// Waits until each channel has got further, and the journal is in use.
    fn wait_for_rounds(&self, dir: &TestDir) {
        let counts = || self.acknowledged.iter().map(|count| count.load(Relaxed));
        let before: Vec<_> = counts().collect();
        wait_until("rounds", || {
            let has_rounds =
                std::fs::metadata(dir.path("data/journal.0")).is_ok_and(|file| file.len() > 8192);
            (has_rounds && counts().zip(&before).all(|(now, before)| now > before + 1)).then_some(())
        });
    }

    fn stop(self) -> Vec<u64> {
        self.is_over.store(true, Relaxed);
        self.senders.into_iter().map(|sender| self.runtime.block_on(sender).unwrap()).collect()
    }
}

/// The number of records of each channel in the output of `recv`, which must be the numbers from 0 on.
fn counts(lines: &[String]) -> Vec<u64> {
    let mut counts = vec![0; CHANNELS];
    for line in lines {
        let (channel, number) = line.strip_prefix("c/").unwrap().split_once(':').unwrap();
        let count = &mut counts[channel.parse::<usize>().unwrap()];
        assert_eq!(number, count.to_string(), "in c/{channel}");
        *count += 1;
    }
    counts
}

const RECEIVE: &str = "recv c/* --from earliest --no-follow --format %c:%s";

// NC-JRN-001
#[test]
fn no_acknowledged_record_is_lost_or_doubled_by_kills() {
    let kills: u32 = std::env::var("NETCHAN_KILLS").map_or(4, |kills| kills.parse().unwrap());
    let (dir, mut random) = (TestDir::new(), Random(1));
    let (mut node, address) = dir.serve("");
    let load = Load::start(&address);
    for kill in 0..kills {
        load.wait_for_rounds(&dir);
        random.pause(Duration::from_millis(30));
        node.kill();
        if kill % 10 == 0 {
            dir.run("verify").success();
        }
        if random.below(3) == 0 {
            // Perhaps in the checkpoint that follows a start.
            let starting = dir.spawn("serve --listen none");
            random.pause(Duration::from_millis(60));
            starting.kill();
        }
        node = dir.serve(&format!("--listen {address}")).0;
    }
    let acknowledged = load.stop();
    assert_eq!(counts(&dir.run(RECEIVE).success().lines()), acknowledged);
    println!("{kills} kills, {} records", acknowledged.iter().sum::<u64>());
}

/// The directory of a node that was killed under load, and the number of records in each channel.
fn killed_under_load() -> (TestDir, Vec<u64>) {
    let dir = TestDir::new();
    let (node, address) = dir.serve("");
    let load = Load::start(&address);
    load.wait_for_rounds(&dir);
    let acknowledged = load.stop();
    node.kill();
    (dir, acknowledged)
}

// NC-JRN-020
#[test]
fn every_command_that_opens_the_directory_leaves_no_journal_also_if_it_fails() {
    if is_missing("strace") {
        return;
    }
    let (dir, _) = killed_under_load();
    let commands = [
        "ls",
        "ls missing",
        "info c/1",
        "info missing",
        "cursor ls",
        "seal c/1",
        "create new",
        "get c/1 key",
    ];
    for command in commands {
        // The checkpoint of the start takes longer than the command.
        let slowly = "strace -f -qq -o calls -e trace=fdatasync -e inject=fdatasync:delay_exit=100000";
        let script =
            format!("rm -rf copy; cp -a data copy; {slowly} $NC {command} --data-dir copy >said; ls copy");
        let files = shell(&dir, &script).lines();
        assert!(files.contains(&"node".to_owned()) && !files.contains(&"journal.0".to_owned()), "{command}");
    }
}

// NC-JRN-022
#[test]
fn every_command_names_a_journal_of_another_time_and_the_way_out() {
    let (dir, _) = killed_under_load();
    shell(&dir, "cp -a data stopped; $NC ls --data-dir stopped; cp stopped/node data").success();
    for command in ["ls", "serve", "verify", "repair", "repair --dry-run", "doctor"] {
        let refused = dir.run(command).code(1);
        let said = refused.lines().join(" ") + &refused.stderr;
        assert!(
            said.contains("into an empty directory") && !said.contains("netchan repair"),
            "{command}: {said}"
        );
    }
}

// NC-DSK-164
#[test]
fn commands_of_root_leave_all_files_to_the_owner_of_the_directory() {
    if !rustix::process::geteuid().is_root() {
        return netchan_suite::skip("root");
    }
    let (dir, _) = killed_under_load();
    let script = "set -e; rm data/LOCK; chown -R 65534:65534 data
        $NC ls >listed; echo one | $NC send new --listen 127.0.0.1:0 --keys indexed --key k; $NC set c/1 --keep-age 1d >said
        $NC recv new --from earliest --no-follow --cursor reader; $NC repair >said; $NC send file listed --resume
        find data ! -user 65534 -o ! -group 65534";
    assert_eq!(shell(&dir, script).success().lines(), ["one"]);
}

// NC-JRN-014
#[test]
fn a_pattern_ends_with_an_error_if_a_full_disk_keeps_channels_from_opening() {
    let (dir, _) = killed_under_load();
    // Only the journal has the newest records, as after a power cut.
    let script = "mkdir small && mount -t tmpfs -o size=32m tmpfs small || exit 77
        echo readable | $NC send c/whole --data-dir whole; truncate -s 4096 data/channels/*/*.log
        cp -a data small; cp -a whole/channels small/data; cat /dev/zero >small/other
        exec $NC recv 'c/*' --from earliest --no-follow --format %s --data-dir small/data";
    let Some(output) = with_mounts(&dir, script) else { return };
    let output = output.code(1);
    assert!(has_line_with(&output.stderr, &["c/*", "cannot be read", "No space left"]), "{}", output.stderr);
    assert!(output.lines().contains(&"readable".to_owned()));
}

// NC-JRN-020
#[test]
fn serve_fails_if_a_full_disk_keeps_it_from_emptying_the_journal() {
    let (dir, _) = killed_under_load();
    let script = "mkdir small && mount -t tmpfs -o size=32m tmpfs small || exit 77
        truncate -s 4096 data/channels/*/*.log; cp -a data small; cat /dev/zero >small/other
        stop() {
            rm -f log; mkfifo log; $NC serve --listen 127.0.0.1:0 --data-dir small/data 2>log &
            { grep -qm1 serving; kill $!; cat >&2; } <log
            wait $!; echo $? $(ls small/data | grep -c journal.0)
        }
        stop; rm small/other; stop";
    let Some(output) = with_mounts(&dir, script) else { return };
    assert_eq!(output.lines(), ["1 1", "0 0"], "{}", output.stderr);
    assert!(has_line_with(&output.stderr, &["commit journal", "could not be emptied"]), "{}", output.stderr);
}

// NC-JRN-002, NC-JRN-020
#[test]
fn c293ab1_refuses_a_directory_with_a_journal_and_reads_it_after_a_clean_stop() {
    let Ok(program) = std::env::var("NETCHAN_C293AB1") else {
        return netchan_suite::skip("the program of the release c293ab1 in NETCHAN_C293AB1");
    };
    let (dir, acknowledged) = killed_under_load();
    let old = |words: &str| dir.spawn_command(dir.shell(&format!("set -f; '{program}' {words}"))).wait();
    for words in [RECEIVE, "verify", "repair"] {
        let refused = old(words);
        assert!(
            !refused.status.success() && refused.stderr.contains("NCNODE02"),
            "{words}: {}",
            refused.stderr
        );
    }
    dir.run("ls").success();
    assert_eq!(counts(&old(RECEIVE).success().lines()), acknowledged);
}
