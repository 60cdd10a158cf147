//! Which files of a followed directory are logs, within a run and over several.

use netchan_proto::ProducerId;

use super::*;

/// A directory `logs`, and a run that follows it.
struct Followed {
    dir: tempfile::TempDir,
    pattern: &'static str,
    is_by_name: bool,
    run: Option<Directories>,
}

impl Followed {
    fn new(pattern: &'static str) -> Followed {
        let followed = Followed { dir: tempfile::tempdir().unwrap(), pattern, is_by_name: false, run: None };
        fs::create_dir(followed.logs()).unwrap();
        followed
    }

    fn logs(&self) -> PathBuf {
        self.dir.path().canonicalize().unwrap().join("logs")
    }

    /// The changes after a shell script: `+log<rotated=known_as` and `-log`.
    fn after(&mut self, script: &str) -> String {
        let logs = self.logs();
        assert!(
            std::process::Command::new("sh")
                .args(["-ec", script])
                .current_dir(&logs)
                .status()
                .unwrap()
                .success()
        );
        let run = self.run.get_or_insert_with(|| {
            let data = self.dir.path().to_owned();
            let place_of =
                move |path: &Path| Some(SavedPlace::new(&data, &path.to_string_lossy(), ProducerId([0; 16])));
            let (named, written, place_of) = (Vec::new(), Vec::new(), Box::new(place_of));
            let rules = Rules {
                named,
                written,
                max_logs: 3,
                is_by_name: self.is_by_name,
                needs_utf8: false,
                place_of,
            };
            let all = vec![Directory { path: logs.clone(), pattern: self.pattern.into() }];
            Directories::new(all, rules, Status::new(false, true)).closing_at_once()
        });
        let name = |path: &Path| path.strip_prefix(&logs).unwrap().display().to_string();
        let mut changes = Vec::new();
        for _ in 0..3 {
            changes.extend(run.scan().unwrap().into_iter().map(|change| match change {
                Change::Unreadable(file, _) => format!("%{}", name(&file)),
                Change::Missing(missing) => format!("?{}", name(&missing.log)),
                Change::Missed(file) => format!("!{}", name(&file)),
                Change::Gone(log) | Change::Left(log) => format!("-{}", name(&log)),
                Change::New { log, known_as, .. } => {
                    let rotated: String = log.rotated.iter().map(|file| format!("<{}", name(file))).collect();
                    let known_as =
                        if known_as == log.path { String::new() } else { format!("={}", name(&known_as)) };
                    format!("+{}{rotated}{known_as}", name(&log.path))
                }
            }));
            run.save();
        }
        changes.join(" ")
    }

    /// The same for a script that runs between two runs.
    fn restarted_after(&mut self, script: &str) -> String {
        self.run = None;
        self.after(script)
    }
}

#[test]
fn logs_come_and_go_within_the_limit() {
    let mut dir = Followed::new("");
    assert_eq!(dir.after("touch a.log a.log.1 b.part .hidden '~$b.xlsx'"), "+a.log");
    assert_eq!(dir.after("mv b.part b; touch c.log c.log.1"), "+b +c.log<c.log.1");
    assert_eq!(dir.after("touch 0; mv a.log a.log.2"), "%0");
    assert_eq!(dir.restarted_after(""), "+a.log +b +c.log %0");
    assert_eq!(dir.after("rm a.log.*"), "-a.log +0");
}

#[test]
fn rotated_files_are_no_logs_whatever_the_pattern_matches() {
    for (first, second) in
        [("a.1.log", "a.2.log"), ("a-1.log", "a-2.log"), ("a-20261224.log", "a-20261225.log")]
    {
        let mut dir = Followed::new("*.log");
        assert_eq!(dir.after("touch a.log"), "+a.log");
        assert_eq!(dir.after(&format!("mv a.log {first}; touch a.log")), "");
        assert_eq!(dir.after(&format!("mv {first} {second}; cp a.log {first}")), "");
        assert_eq!(dir.restarted_after("rm a.log"), "+a.log");
    }
}

#[test]
fn numbered_rotations_without_their_log_belong_to_it() {
    let mut dir = Followed::new("");
    assert_eq!(dir.after(""), "");
    assert_eq!(dir.after("touch a.log.1 w-1.log"), "+a.log<a.log.1 +w-1.log");
    assert_eq!(dir.restarted_after("touch b.log.1 b.log.2"), "+a.log +w-1.log +b.log<b.log.1<b.log.2");
    assert_eq!(dir.after("touch a.log b.log"), "");
}

#[test]
fn a_log_that_is_moved_keeps_its_place_and_leaves_its_name_to_a_new_one() {
    let mut dir = Followed::new("*/*");
    assert_eq!(dir.after("mkdir a; touch a/x.log a/x.log.1"), "+a/x.log");
    assert_eq!(dir.after("mv a b"), "-a/x.log +b/x.log=a/x.log");
    assert_eq!(dir.restarted_after("mv b c; mv c/x.log c/x.log.2; touch c/x.log"), "+c/x.log=a/x.log");
    assert_eq!(dir.after("mkdir a; touch a/x.log"), "+a/x.log=a/x.log~");
    assert_eq!(dir.restarted_after("mv a/x.log a/y.log"), "+a/y.log=a/x.log~ +c/x.log=a/x.log");
}

#[test]
fn a_second_name_of_a_log_is_left_out_until_another_file_takes_it() {
    let mut dir = Followed::new("");
    assert_eq!(dir.after("echo a >a; ln -s a latest; gzip -k a"), "+a");
    assert_eq!(dir.after("rm a.gz; mv a a.copy; touch a"), "");
    assert_eq!(dir.restarted_after(""), "+a");
    assert_eq!(dir.after("touch .new; mv .new a.copy"), "+a.copy");
}

#[test]
fn a_file_that_cannot_be_followed_waits_in_each_run() {
    let mut dir = Followed::new("*/*");
    dir.is_by_name = true;
    assert_eq!(dir.after("mkdir a b; touch b/x"), "+b/x");
    assert_eq!(dir.after("touch a/x; seq 99 | gzip | head -c 30 >a/z.gz"), "%a/x %a/z.gz");
    assert_eq!(dir.restarted_after(""), "+b/x %a/x %a/z.gz");
    assert_eq!(dir.after("seq 99 | gzip >a/z.gz; rm b/x"), "-b/x +a/x +a/z.gz");
}

#[test]
fn numbered_logs_are_their_own_until_a_rotation_takes_such_a_name() {
    let mut dir = Followed::new("*.log");
    assert_eq!(dir.after(""), "");
    assert_eq!(dir.after("touch w.log w-1.log"), "+w-1.log +w.log");
    assert_eq!(dir.after("touch .new; mv w.log w-1.log; mv .new w.log"), "-w-1.log");
    assert_eq!(dir.restarted_after("touch w-2.log"), "+w.log");
}

#[test]
fn what_a_log_leaves_behind_is_not_sent_again() {
    let mut dir = Followed::new("");
    assert_eq!(dir.after("echo 1 | tee a.log a.log.1 >b.log"), "+a.log +b.log");
    assert_eq!(dir.after("mv a.log crash.log; gzip b.log; echo 2 >b.log"), "-a.log +crash.log=a.log");
    assert_eq!(dir.restarted_after(""), "+b.log +crash.log=a.log");
    assert_eq!(dir.after("touch a.log"), "+a.log=a.log~");
}

#[test]
fn the_logs_of_a_volume_that_is_mounted_late_are_remembered() {
    let mut dir = Followed::new("");
    assert_eq!(dir.after("touch a"), "+a");
    assert_eq!(dir.after("mv a b"), "-a +b=a");
    assert_eq!(dir.restarted_after("mv b .."), "");
    assert_eq!(dir.after("mv ../b ."), "+b=a");
}

#[test]
fn a_file_that_is_gone_at_the_second_look_is_named_unless_it_was_renamed() {
    let mut followed = Followed::new("");
    assert_eq!(followed.after("true"), "");
    for name in ["brief", "draft"] {
        fs::write(followed.logs().join(name), name).unwrap();
    }
    assert_eq!(followed.run.as_mut().unwrap().scan().unwrap(), []);
    assert_eq!(followed.after("rm brief; mv draft final"), "!brief +final");
}
