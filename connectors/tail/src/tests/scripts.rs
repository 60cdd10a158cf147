//! Chosen histories, each written as a script.

use netchan_formats::Split;
use sha2::{Digest, Sha256};

use super::disk::{Change, gzip, path};
use super::world::World;
use crate::disk::SECOND;
use crate::ledger::Position;
use crate::ledger::note::Note;
use crate::mark::hash_of_split;
use crate::{EventKind, Identity, Reason};

impl World {
    /// Runs commands that are separated by `;`. A comma in a text stands for a newline, and `L` for `app.log`.
    ///
    /// `rotate` and `truncate` are logrotate's two ways, `send` lets a follower catch up, and `forget` kills it and deletes its ledgers.
    pub(super) fn play(&mut self, script: &str) {
        for command in script.replace('L', "app.log").replace(',', "\n").split(';') {
            let get = |name: &str| self.disk.files().get(name).unwrap();
            match command.split(' ').filter(|word| !word.is_empty()).collect::<Vec<_>>()[..] {
                [] => {}
                [name, "+", text] => self.append(name, text),
                [name, "=", ref text @ ..] => {
                    self.change(Change::Truncate(name.into()));
                    self.append(name, text.concat());
                }
                ["mv", from, to] => self.change(Change::Rename(from.into(), to.into())),
                ["cp", from, to] => self.append(to, get(from).0),
                ["rm", name] => self.change(Change::Remove(name.into())),
                ["touch", name] => self.change(Change::Touch(name.into(), None)),
                ["gzip", name] => {
                    self.append(&format!("{name}.gz"), gzip(&get(name).0));
                    self.change(Change::Touch(format!("{name}.gz"), Some(get(name).1)));
                    self.change(Change::Remove(name.into()));
                }
                [way @ ("rotate" | "truncate")] => {
                    for (number, ending) in (1..9).rev().flat_map(|number| [(number, ""), (number, ".gz")]) {
                        self.change(Change::Rename(
                            format!("app.log.{number}{ending}"),
                            format!("app.log.{}{ending}", number + 1),
                        ));
                    }
                    self.play(if way == "rotate" { "mv L L.1" } else { "cp L L.1; L =" });
                }
                ["send"] => self.send(),
                ["scan"] => self.work(SECOND),
                ["kill"] => self.kill(),
                ["forget"] => {
                    self.kill();
                    self.disk.files().state.clear();
                }
                [state @ ("up" | "down")] => self.is_reachable = state == "up",
                _ => panic!("{command}"),
            }
        }
    }

    pub(super) fn text(&self) -> String {
        self.channel.records.join(" ").replace('\n', ",")
    }

    pub(super) fn has_loss(&self) -> bool {
        self.has_event(|it| matches!(it, EventKind::Lost { .. } | EventKind::Gone(_)))
    }
}

/// Asserts that a follower of `input` sends the expected records and reports no loss, and that the next one adds none.
#[track_caller]
fn assert_sends(input: &str, rows: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) {
    let mut wrong = Vec::new();
    for (script, expected) in rows {
        let (mut world, script) = (World::new(0, input), script.as_ref());
        world.play(&format!("{script}; send; kill; send"));
        if world.text() != expected.as_ref() || world.has_loss() {
            wrong.push(format!("{script}: {} (loss: {})", world.text(), world.has_loss()));
        }
    }
    assert!(wrong.is_empty(), "{} scripts:\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn a_first_run_begins_with_the_log_as_it_was_at_the_start() {
    assert_sends(
        "app.log",
        [
            (
                "L.1 + old,; L + 1,; down; send; L + 2,; rotate; L + 3,; rotate; gzip L.2; L + 4,; up",
                "1 2 3 4",
            ),
            ("L.1 + old,; down; send; kill; L + 1,; rotate; L + 2,; up", "1 2"),
            ("L.1 + old,; L =; send; L.1 + late,; send; L + 1,", "late 1"),
        ],
    );
}

/// NC-FIL-005
#[test]
fn a_follower_without_its_ledger_goes_on_from_the_note() {
    assert_sends(
        "app.log",
        [
            (
                "L + h,1,; send; rotate; L + h,; send; forget; gzip L.1; touch L.1.gz; L + 2,; rotate; L + h,3,",
                "h 1 h 2 h 3",
            ),
            (
                "L + 1,; send; rotate; L + 2,; send; L.1 + late,; send; forget; L.1 + later,; L + 3,",
                "1 2 late 3 later",
            ),
            ("L.1 + old,; L =; send; forget; L + 1,; truncate; L + 2,", "1 2"),
            (
                "L.2 + a,; L.1 + b,; L + 1,; send; forget; L + 2,; rotate; L + 3,; rotate; touch L.4; touch L.3; L + 4,",
                "1 2 3 4",
            ),
        ],
    );
}

#[test]
fn late_lines_of_a_rotated_file_are_sent() {
    assert_sends(
        "app.log",
        [
            ("L + 1,; send; kill; cp L new; mv new L; send; rotate; L + 2,; send; L.1 + late,", "1 2 late"),
            (
                "L + h,; send; rotate; L + h,1,; send; kill; L.1 + late,; L + 2,; mv L moved; L + h,3,",
                "h h 1 2 late h 3",
            ),
            (
                "L + 1,; send; rotate; L + 2,; send; rotate; L + 3,; send; kill; L.2 + late,; gzip L.2",
                "1 2 3 late",
            ),
        ],
    );
}

#[test]
fn an_empty_rotation_that_got_late_lines_and_was_compressed_is_named_once() {
    for follows in [true, false] {
        let mut world = World::new(0, "app.log");
        world.options.follows = follows;
        world.play("L + 1,; send; kill; rotate; L =; rotate; L + 2,; send; kill");
        world.play("L.1 + late,; gzip L.1; send; kill; send");
        let strays = world.events.iter().filter(|it| matches!(it.kind, EventKind::LeftOut(Reason::Stray(_))));
        assert_eq!(strays.map(|it| &it.path).collect::<Vec<_>>(), [&path("app.log.1.gz")], "{follows}");
    }
}

#[test]
fn a_log_that_an_editor_or_gzip_has_put_aside_is_continued() {
    let scripts = [
        "mv L L~; THEN; cp L~ L; L + 3,; THEN; rm L~",
        "mv L L~; L =; THEN; cp L~ L; L + 3,",
        "mv L L~; cp L~ L; THEN; L + 3,",
        "gzip L; THEN; L + 1,2,; rm L.gz; THEN; L + 3,",
    ];
    for (input, then) in
        ["app.log", ""].iter().flat_map(|input| ["send", "send; kill"].map(|then| (input, then)))
    {
        assert_sends(
            input,
            scripts.map(|script| (format!("L + 1,2,; THEN; {script}").replace("THEN", then), "1 2 3")),
        );
    }
}

#[test]
fn the_copy_of_a_log_is_found_against_the_order_of_earlier_names() {
    let start = "L + 1,; send; rotate; L + 2,; send; rotate; L + 3,4,; send; kill";
    assert_sends("app.log", [(format!("{start}; L + 5,; cp L L.3; L = 6,"), "1 2 3 4 5 6")]);
}

#[test]
fn the_same_lines_are_sent_after_each_rotation() {
    let mut rows = Vec::new();
    for rotation in
        ["rotate", "rotate; gzip L.1", "rotate; gzip L.1; touch L.1.gz", "truncate", "truncate; gzip L.1"]
    {
        for (each_night, sometimes) in [("send", ""), ("scan", "up; send; down"), ("", "send; kill")] {
            for (period, oldest) in [(1, 2), (1, 9), (2, 5), (3, 5), (3, 9)] {
                let night = |number: usize| {
                    let sometimes = if number.is_multiple_of(period) { sometimes } else { "" };
                    format!(
                        "L + a,b,; {each_night}; {sometimes}; {rotation}; rm L.{oldest}; rm L.{oldest}.gz"
                    )
                };
                rows.push((
                    format!("{}; up", (0..7).map(night).collect::<Vec<_>>().join(";")),
                    ["a b"; 7].join(" "),
                ));
            }
        }
    }
    assert_sends("app.log", rows);
}

#[test]
fn a_log_that_is_longer_than_its_copy_and_begins_with_it_is_sent_whole_with_a_warning() {
    let mut world = World::new(0, "app.log");
    world.play("L + a,; send; kill; truncate; L + a,a,; send");
    assert_eq!(world.text(), "a a a");
    assert!(world.has_event(|it| matches!(it, EventKind::MayRepeat(_))));
}

#[test]
#[ignore = "slow"]
fn the_lines_of_a_backup_are_not_sent_again() {
    let mut rows = Vec::new();
    for endings in [
        [".old", ".2026-12-25"],
        [".2026-12-24", ".2026-12-25"],
        ["-20261224.bak", "-20261225.bak"],
        [".20261224", "_old"],
    ] {
        for before in ["ws", "wsk", "wsrwsk", "wskrw"] {
            for backups in ["b", "wb", "bw", "wbw", "wbwbw", "wbwb", "wbwskwbw"] {
                for rotation in ["", "rw", "tw", "rgw", "rwrw"] {
                    let (mut lines, mut endings) = (Vec::new(), endings.iter());
                    let command = |letter| match letter {
                        'w' => {
                            lines.push(lines.len().to_string());
                            format!("L + {},", lines.len() - 1)
                        }
                        'b' => format!("cp L L{}", endings.next().unwrap()),
                        _ => ["rotate", "truncate", "gzip L.1", "send", "kill"]
                            .iter()
                            .find(|it| it.starts_with(letter))
                            .unwrap()
                            .to_string(),
                    };
                    let script: Vec<_> =
                        format!("{before}{backups}{rotation}skwskrw").chars().map(command).collect();
                    rows.push((script.join("; "), lines.join(" ")));
                }
            }
        }
    }
    assert_sends("app.log", rows);
}

#[test]
fn a_record_that_a_rotation_has_split_is_one_record_whenever_the_follower_is_killed() {
    let multiline = Split::Before(regex::bytes::Regex::new("^[0-9]").unwrap().into());
    for (split, script, expected) in [
        (Split::At(b"\n".into()), "L + 1,hal; send; truncate; send; L + f; send; L + way,2,", "1 halfway 2"),
        (multiline, "L + 1,; send; L + 2,a,; rotate; L + b,c,3,d,", "1 2,a,b,c 3,d"),
    ] {
        for (life, end) in (0..30).flat_map(|life| [(life, "kill"), (life, "forget")]) {
            let mut world = World::new(life, "app.log");
            world.options.split = split.clone();
            world.play(script);
            world.pass(2 * SECOND);
            (0..life).all(|_| world.step());
            world.play(&format!("{end}; send"));
            assert_eq!(world.text(), expected, "{end} after {life} steps");
        }
    }
}

#[test]
fn the_hole_that_a_writer_leaves_in_a_truncated_log_is_passed() {
    assert_sends("app.log", [(format!("L + 1,2,; send; truncate; L + {}3,", "\0".repeat(100_000)), "1 2 3")]);
}

#[test]
fn a_power_failure_leaves_the_log_with_all_that_was_sent() {
    for life in 0..20 {
        let mut world = World::new(life, "app.log");
        world.play("L + 1,; send; L + 2,");
        world.disk.files().queued.push_back(Change::Append("app.log".into(), b"3\n".into()));
        world.pass(SECOND);
        (0..life).all(|_| world.step());
        world.kill();
        world.disk.files().drain();
        world.disk.files().cut_logs();
        world.disk.files().cut_ledgers();
        world.play("L + 4,5,; send");
        let (log, _) = world.disk.files().get("app.log").unwrap();
        assert_eq!(world.lines(), String::from_utf8(log).unwrap().lines().collect::<Vec<_>>());
    }
}

#[test]
fn a_gzip_file_of_two_members_has_the_length_of_both() {
    for end in ["kill", "forget"] {
        let mut world = World::new(0, "app.log");
        world.append("app.log.1.gz", [gzip(b"old\nolder\n"), gzip(b"x\n")].concat());
        world.play(&format!("L + 1,; send; {end}; rotate; rm L.1"));
        world.append("app.log.1.gz", [gzip(b"1\n2\n3\n"), gzip(b"4\n")].concat());
        world.play("L + 5,; send");
        assert_eq!(world.text(), "1 2 3 4 5");
    }
}

#[test]
fn the_rotations_in_a_directory_are_no_logs_whatever_their_names() {
    for (first, second) in
        [("a.1.log", "a.2.log"), ("a-1.log", "a-2.log"), ("a-20261225.log", "a-20261224.log")]
    {
        let start = format!("a.log + 1,; send; mv a.log {first}; a.log + 2,; send; mv {first} {second}");
        assert_sends(
            "*.log",
            ["send", "kill"].map(|then| {
                (format!("{start}; {then}; a.log + 3,; cp a.log {first}; a.log = 4,"), "1 2 3 4")
            }),
        );
    }
}

#[test]
fn a_file_that_gets_another_name_in_a_directory_is_not_sent_again() {
    let rows = [
        (
            "a + 1,; b.part + no,; .hidden + no,; ~$b.xlsx + no,; send; THEN; mv a b; b + 2,; send; a + 3,",
            "1 2 3",
        ),
        ("a + 1,; send; THEN; cp a new; gzip new; mv new.gz a.gz; send; a + 2,", "1 2"),
        ("a.log + 1,; send; THEN; a.log + 2,; gzip a.log; a.log + 3,", "1 2 3"),
        ("w-1.log + 1,; w.log + 2,; send; THEN; w.log + 3,; mv w.log w-1.log; send; w.log + 4,", "1 2 3 4"),
        (
            "a.log.1 + old,; a.log + 1,; send; THEN; mv a.log crash.log; crash.log + 2,; send; a.log + 3,",
            "1 2 3",
        ),
        ("a + 1,; send; THEN; mv a b; b + 2,; send; THEN; mv b a; a + 3,; send; mv a b; b + 4,", "1 2 3 4"),
        ("send; THEN; b.log.2 + 1,; b.log.1 + 2,; send; b.log + 3,", "1 2 3"),
    ];
    assert_sends(
        "",
        rows.into_iter()
            .flat_map(|(script, expected)| ["", "kill"].map(|then| (script.replace("THEN", then), expected))),
    );
}

#[test]
fn a_restored_channel_gets_the_lines_of_a_file_that_was_renamed_since() {
    let mut world = World::new(0, "");
    world.play("a + 1,; send");
    let backup = world.channel.clone();
    world.play("a + 2,; send; mv a b; send; b + 3,; send; kill");
    world.channel = backup;
    world.play("send; kill; send");
    assert_eq!(world.text(), "1 2 3");
}

#[test]
fn a_note_of_the_first_release_is_continued() {
    let digest: String = Sha256::digest("one\ntwo\nthr").iter().map(|byte| format!("{byte:02x}")).collect();
    for (count, log, expected) in [
        (3, "one,two,three,four,", "ee four new"),
        (3, "one,two,thr,four,", "four new"),
        (1, "one,two,three,", "two three new"),
    ] {
        let mut world = World::new(0, "app.log");
        let note = format!("file1 3 11 {digest} open {:016x}", hash_of_split(&world.options.split));
        world
            .channel
            .producers
            .insert(Identity::Local.producer(&world.options.channel, &path("app.log"), 0), (count, note));
        world.play(&format!("L + {log}; rotate; L + new,; send; kill; send"));
        assert_eq!(world.text(), expected);
    }
}

#[test]
fn a_whole_file_that_an_earlier_release_has_sent_empty_is_sent_when_it_has_content() {
    let mut world = World::new(0, "done");
    (world.options.split, world.options.follows) = (Split::Whole, false);
    world.play("done =; send; forget");
    for (_, note) in world.channel.producers.values_mut() {
        // That release has stored only the note before the record, without its length.
        let own = Note::parse(note).unwrap();
        *note = Note { sequence: 0, position: Position { line: 0, ..own.position }, record_len: None, ..own }
            .to_string();
    }
    world.play("done + text; send; kill; send");
    assert_eq!(world.channel.records, ["", "text"]);
}

#[test]
fn machines_without_an_id_keep_apart_and_go_on_where_the_shared_producer_was() {
    let mut machines = [1, 2].map(|seed| World::new(seed, "app.log"));
    // An earlier release has derived the producer of such a machine as that of a local sender.
    machines[0].play("L + h,a1,; send; forget");
    machines.iter_mut().for_each(|machine| machine.options.identity = Identity::Machine(String::new()));
    let mut channel = machines[0].channel.clone();
    for (machine, text) in [(1, "h,b1,"), (0, "a2,"), (1, "b2,"), (0, "a3,")] {
        machines[machine].channel = channel;
        machines[machine].play(&format!("L + {text}; send; forget"));
        channel = machines[machine].channel.clone();
    }
    assert_eq!(machines[0].text(), "h a1 h b1 a2 b2 a3");
    assert!(!machines.iter().any(World::has_loss));
}
