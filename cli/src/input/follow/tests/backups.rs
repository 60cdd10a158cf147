//! Logs of which somebody makes copies with names like those of rotations.

use super::*;

/// Returns whether each line is sent once. The steps are: write, back up, rename, copy and truncate, gzip, send, kill the sender.
fn is_exact(steps: &str, endings: [&str; 2]) -> bool {
    let (mut writer, mut channel) = (Writer::new(), Channel::default());
    let (log, mut endings, mut lines, mut run) = (writer.path(0), endings.iter(), Vec::new(), None);
    for step in steps.chars() {
        match step {
            'w' => {
                writer.append(&format!("{}\n", lines.len()));
                lines.push(lines.len().to_string());
            }
            'b' => {
                let backup = format!("{}{}", log.display(), endings.next().unwrap());
                alike::wait_for_tick();
                fs::copy(&log, &backup).unwrap();
                writer.touch(&File::open(backup).unwrap());
            }
            'r' => writer.rename(),
            'c' => {
                writer.copy();
                writer.truncate();
            }
            'g' => writer.compress(1, true),
            's' => {
                let run = run.get_or_insert_with(|| Run::start(&log, options(true), &channel).unwrap());
                run.poll(&mut channel, usize::MAX);
            }
            _ => run = None,
        }
    }
    channel.records == lines
}

#[test]
fn the_lines_of_a_backup_are_not_sent_again() {
    let mut wrong = Vec::new();
    for endings in [
        [".old", ".2026-12-25"],
        [".2026-12-24", ".2026-12-25"],
        ["-20261224.bak", "-20261225.bak"],
        [".20261224", "_old"],
    ] {
        for before in ["ws", "wsk", "wsrwsk", "wskrw"] {
            for backups in ["b", "wb", "bw", "wbw", "wbwbw", "wbwb", "wbwskwbw"] {
                for rotation in ["", "rw", "cw", "rgw", "rwrw"] {
                    let steps = format!("{before}{backups}{rotation}skwskrws");
                    if !is_exact(&steps, endings) {
                        wrong.push(format!("{before} {backups} {rotation} {}", endings[0]));
                    }
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_log_can_be_rotated_while_its_backup_is_read() {
    let (mut writer, mut channel) = (Writer::new(), Channel::default());
    let (log, backup) = (writer.path(0), writer.path(0).with_file_name("app-20261225.log"));
    writer.append("one\n");
    Run::start(&log, options(true), &channel).unwrap().poll(&mut channel, usize::MAX);
    fs::copy(&log, &backup).unwrap();
    writer.touch(&File::open(backup).unwrap());
    writer.append("two\n");
    let mut run = Run::start(&log, options(true), &channel).unwrap();
    writer.rename();
    writer.append("three\n");
    run.poll(&mut channel, usize::MAX);
    assert_eq!(channel.records, ["one", "two", "three"]);
}
