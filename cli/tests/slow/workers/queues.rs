//! Retention of jobs, retries, and jobs that wait for their time or their key.

use std::time::{Duration, Instant};

use super::{exists, header, info, payloads, records, work};
use crate::program::{TestDir, wait_until};

/// NC-WRK-087, NC-WRK-088
#[test]
fn jobs_that_are_deleted_before_the_first_worker_are_reported_and_dead_ones_are_kept() {
    let dir = TestDir::new();
    dir.send_lines("jobs --keep-records 2", &["job"; 20]);
    let worked = dir.run("work jobs --no-follow --retries 0 -- false").code(3);
    assert!(worked.stderr.contains("offsets 0-"), "{}", worked.stderr);
    assert!(info(&dir, "jobs.dead")["retention"]["max_records"].is_null());
    dir.run("work jobs --no-follow -- true").success();
}

/// NC-DSK-123
#[test]
fn a_queue_deletes_jobs_only_when_all_groups_have_finished_them() {
    for limits in ["--keep-records 2", "--ceiling 8M"] {
        let (dir, job) = (TestDir::new(), "x".repeat(200_000));
        let _node = dir.serve("");
        dir.send(&format!("jobs --queue {limits}"), "");
        dir.run("work jobs --group audit --no-follow -- true").success();
        dir.send_lines("jobs", &[job.as_str(); 20]);
        dir.run("work jobs --no-follow -- echo done").success();
        let [jobs, results] = ["jobs", "jobs.results"].map(|channel| info(&dir, channel));
        assert!(jobs["first"] == 0 && jobs["retention"]["queue"] == true, "{jobs}");
        assert!(
            results["retention"]["queue"] == false && results["retention"]["ceiling"].is_null(),
            "{results}"
        );
        dir.run("work jobs --group audit --no-follow -- true").success();
        wait_until("finished jobs to be deleted", || (info(&dir, "jobs")["first"] != 0).then_some(()));
    }
}

/// NC-DSK-123
#[test]
fn a_full_queue_without_a_group_refuses_jobs_until_workers_make_room() {
    for limits in ["--keep-records 2", "--when-full trim-oldest"] {
        let (dir, job) = (TestDir::new(), "x".repeat(200_000) + "\n");
        let _node = dir.serve("");
        dir.run(&format!("create jobs --queue --ceiling 4M {limits}")).success();
        std::fs::write(dir.path("many"), job.repeat(40)).unwrap();
        dir.run("send jobs many --wait 0s").code(1);
        assert_eq!(info(&dir, "jobs")["first"], 0);
        dir.run("work jobs --no-follow -- true").success();
        wait_until("room", || (info(&dir, "jobs")["first"].as_u64() > Some(10)).then_some(()));
        dir.send_lines("jobs", &[&job]);
        assert!(dir.run("set jobs --hold-cursors 1G").success().stderr.contains("no queue any more"));
    }
}

/// NC-WRK-085
#[test]
fn retries_wait_and_an_exit_code_ends_them() {
    let dir = TestDir::new();
    dir.send_lines("jobs --seal", &["exit 65", "exit 1"]);
    let began = Instant::now();
    dir.run("work jobs --retries 2 --retry-delay 1s --no-retry-exit 2,65 -- sh").success();
    assert!(began.elapsed() >= Duration::from_secs(3));
    let dead = records(&dir, "jobs.dead");
    assert_eq!(dead.iter().map(|job| header(job, "attempts")).collect::<Vec<_>>(), ["1", "3"]);
}

/// NC-WRK-086
#[test]
fn delayed_jobs_run_at_their_time_also_after_a_restart() {
    let (dir, script) = (TestDir::new(), "touch $(cat).$NETCHAN_ATTEMPT");
    let began = Instant::now();
    for (job, delay) in [("tomorrow", "1d"), ("soon", "4s"), ("now", "0s")] {
        dir.send_lines(&format!("jobs --delay {delay}"), &[job]);
    }
    for file in ["now.1", "soon.1"] {
        // The worker is the node too.
        let worker = work(&dir, "jobs", script);
        wait_until(file, || exists(&dir, file));
        worker.signal("TERM");
        worker.wait().success();
    }
    assert!(began.elapsed() >= Duration::from_secs(4) && exists(&dir, "tomorrow.1").is_none());
}

/// NC-WRK-086
#[test]
fn a_dead_job_that_is_put_back_obeys_its_new_delay_and_not_its_old_one() {
    let dir = TestDir::new();
    let _node = dir.serve("");
    let delayed = |channel| info(&dir, channel)["groups"][0]["delayed"].as_u64().unwrap();
    let labels = r#""job":"0","attempts":"1","reason":"none""#;
    let never_delayed = format!(r#"{{"payload":"a","headers":{{{labels}}}}}"#);
    let once_delayed = format!(r#"{{"payload":"b","headers":{{{labels},"job-delay":"86400000"}}}}"#);
    dir.send_lines("jobs.dead --json", &[&never_delayed, &once_delayed]);
    dir.run("work jobs.dead --no-follow -- cat").success();
    assert_eq!(payloads(&dir, "jobs.dead.results").len(), 2);

    dir.run("create copied --queue").success();
    dir.run("copy jobs.dead copied --append").success();
    assert_eq!(delayed("copied"), 0);

    dir.send_lines("piped --queue --json", &[&never_delayed, &once_delayed]);
    assert_eq!(delayed("piped"), 0);
    dir.send_lines("piped --json --delay 1h", &[&never_delayed, &once_delayed]);
    assert_eq!(delayed("piped"), 2);
    dir.send_lines("piped --json", &[&once_delayed.replacen('{', r#"{"delay":3600,"#, 1)]);
    assert_eq!(delayed("piped"), 3);

    dir.send_lines("soon --json --delay 1ms", &[&once_delayed]);
    dir.run("work soon --no-follow --retries 0 -- false").success();
    assert_eq!(header(&records(&dir, "soon.dead")[0], "job-delay"), "1");
}

/// NC-WRK-013
#[test]
fn delayed_jobs_and_the_backlog_of_a_key_do_not_hold_up_another_key() {
    let dir = TestDir::new();
    dir.send_lines("jobs --delay 1d", &vec!["later"; 70_000]);
    dir.send_lines("jobs --key big", &vec!["slow"; 20_000]);
    dir.send_lines("jobs --key small", &["quick"]);
    let _worker = work(&dir, "jobs --by-key -j 2", "touch $(cat); sleep 600");
    wait_until("the job of the other key", || exists(&dir, "quick"));
    assert!(exists(&dir, "later").is_none());
}

/// NC-WRK-133, NC-WRK-134
#[test]
fn a_worker_info_and_doctor_name_the_channel_that_takes_no_more_and_their_remedy_works() {
    let large_result = "head -c 100000 /dev/zero";
    let raise = "set jobs.results --ceiling SIZE";
    for (settings, script, remedy) in [
        ("jobs.results --ceiling 1M", large_result, raise),
        ("jobs.results --ceiling 1M --when-full block", large_result, raise),
        ("jobs.dead --partitions 2", "false", "rm jobs.dead"),
        ("jobs.dead --keys latest", "false", "rm jobs.dead"),
    ] {
        let dir = TestDir::new();
        let _node = dir.serve("");
        dir.run(&format!("create {settings}")).success();
        dir.send_lines("jobs --queue", &["job"; 20]);
        let advice = format!("`netchan {remedy}`");
        let mut worker = work(&dir, "jobs --no-follow --retries 0", script);
        worker.wait_for_line(&advice);
        for output in [dir.run("info jobs").success(), dir.run("doctor").code(1)] {
            assert!(
                output.lines().iter().any(|line| line.contains(&advice)),
                "{settings}: {:?}",
                output.lines()
            );
        }
        dir.run(&remedy.replace("SIZE", "1G").replace("rm", "rm --yes")).success();
        worker.wait().success();
        assert_eq!(info(&dir, "jobs")["blocked"], serde_json::json!([]));
    }
}
