//! The last count of `send --acks` says where a script goes on, however `send` ends.

use std::fs;
use std::ops::Range;

use crate::program::{Output, Process, TestDir};

const LINES: usize = 20_000;

/// How `send` reaches the channel.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Route {
    Local,
    BesideServe,
    Remote,
}

const ROUTES: [Route; 3] = [Route::Local, Route::BesideServe, Route::Remote];

/// The channel `x`, and a file `input` of numbered lines.
struct Scene {
    _node: Option<Process>,
    dir: TestDir,
    send: String,
}

impl Scene {
    fn new(route: Route, settings: &str) -> Scene {
        let dir = TestDir::new();
        fs::write(dir.path("input"), lines(0..LINES)).unwrap();
        dir.run(&format!("create x {settings}")).success();
        let (node, address) = (route != Route::Local).then(|| dir.serve("")).unzip();
        let send = match address.filter(|_| route == Route::Remote) {
            Some(address) => format!("send {address}/x input --acks"),
            None => "send x input --acks --listen none".to_owned(),
        };
        Scene { _node: node, dir, send }
    }

    fn send(&self, options: &str) -> Process {
        self.dir.spawn(&format!("{} {options}", self.send))
    }

    /// The numbers in the channel, sorted.
    fn stored(&self) -> Vec<usize> {
        let lines = self.dir.run("recv x --from earliest --no-follow").success().lines();
        let mut numbers: Vec<usize> = lines.iter().map(|line| line.parse().unwrap()).collect();
        numbers.sort_unstable();
        numbers
    }
}

fn lines(numbers: Range<usize>) -> String {
    numbers.map(|number| format!("{number:0200}\n")).collect()
}

fn last_count(done: &Output) -> usize {
    let counts: Vec<usize> = done.lines().iter().map(|line| line.parse().unwrap()).collect();
    assert!(counts.is_sorted_by(|a, b| a < b), "{counts:?}");
    counts.last().copied().unwrap_or(0)
}

#[test]
fn a_script_that_goes_on_after_a_full_channel_sends_each_record_once() {
    for route in ROUTES {
        for durability in ["sync", "os"] {
            let scene = Scene::new(route, &format!("--ceiling 1M --durability {durability}"));
            let count = last_count(&scene.send("").wait().code(1));
            assert_eq!(count, scene.stored().len(), "{route:?}, {durability}");
            scene.dir.run("set x --ceiling none").success();
            fs::write(scene.dir.path("input"), lines(count..count + 10)).unwrap();
            assert_eq!(last_count(&scene.send("").wait().success()), 10);
            assert!(scene.stored().into_iter().eq(0..count + 10), "{route:?}, {durability}");
        }
    }
}

#[test]
fn a_resumed_file_is_counted_up_to_the_ceiling() {
    let scene = Scene::new(Route::Local, "--ceiling 1M");
    assert_eq!(last_count(&scene.send("--resume").wait().code(1)), scene.stored().len());
}

#[test]
fn the_count_of_partitions_ends_at_the_first_missing_record() {
    for route in ROUTES {
        let scene = Scene::new(route, "--ceiling 512K --partitions 3");
        let count = last_count(&scene.send("--partitions 3").wait().code(1));
        let stored = scene.stored();
        assert_eq!(
            count,
            stored.iter().zip(0..).take_while(|(number, at)| *number == at).count(),
            "{route:?}"
        );
        assert!(route != Route::Local || count == stored.len());
    }
}

#[test]
fn the_records_before_an_invalid_line_are_counted() {
    for route in ROUTES {
        let scene = Scene::new(route, "");
        fs::write(scene.dir.path("input"), "{\"payload\":1}\n".repeat(300) + "invalid\n").unwrap();
        let count = last_count(&scene.send("--json").wait().code(1));
        assert_eq!((count, scene.stored().len()), (300, 300), "{route:?}");
    }
}

#[test]
fn the_records_before_a_stop_are_counted() {
    for route in ROUTES {
        let scene = Scene::new(route, "");
        let sender = scene.send("--rate 500");
        sender.wait_for_stdout(1);
        sender.signal("TERM");
        assert_eq!(last_count(&sender.wait()), scene.stored().len(), "{route:?}");
    }
}

#[test]
fn the_records_before_a_seal_are_counted() {
    for route in ROUTES {
        // Records are acknowledged as durable only once a second.
        let scene = Scene::new(route, "--durability os");
        let sender = scene.send("--rate 500");
        sender.wait_for_stdout(1);
        scene.dir.run("seal x").success();
        assert_eq!(last_count(&sender.wait().code(1)), scene.stored().len(), "{route:?}");
    }
}
