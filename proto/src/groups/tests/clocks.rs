//! Delays and leases over a restart, with a clock that is set meanwhile.

use super::*;

const DAY: i64 = 86_400;

/// The moment at which the clock shows `wall` and the steady clock of this boot `steady`, in seconds.
fn moment(wall: i64, boot: u64, steady: u64) -> Moment {
    let wall = Timestamp((20_000 * DAY + wall) * 1_000_000_000);
    Moment { wall, steady: Some(Steady { boot, time: Duration::from_secs(steady) }) }
}

fn restored(group: &Group, saved: Moment, Moment { wall, steady }: Moment, uptime: u64) -> Group {
    let at = RestoredAt { wall, steady, uptime: Duration::from_secs(uptime), ..RestoredAt::default() };
    Group::restore(group.assign(), group.position(), &group.save(NOW, saved), at).unwrap()
}

fn by_key() -> (Group, WorkerId) {
    let mut group = Group::new(Assign::ByKey, Offset(0));
    let worker = group.join(options("a", 1));
    group.add([(Offset(0), Some(7))], Offset(1));
    assert_eq!(take(&mut group, worker, 1), [(0, 1)]);
    (group, worker)
}

#[track_caller]
fn comes_again_at(mut group: Group, second: u64) {
    let other = group.join(options("b", 1));
    group.add([(Offset(0), Some(7))], Offset(1));
    assert_eq!(take_at(&mut group, other, 1, Instant(after(second).0 - 1)), []);
    assert_eq!(take_at(&mut group, other, 1, after(second)), [(0, 2)]);
}

// NC-WRK-131
#[test]
fn a_retry_waits_for_the_time_that_has_passed() {
    let (mut group, worker) = by_key();
    assert!(group.answer(worker, 0, 1, Answer::Later(Duration::from_secs(100)), NOW));
    let restored = |now, uptime| restored(&group, moment(0, 1, 500), now, uptime);
    for wall in [-DAY, 0, 30, DAY] {
        comes_again_at(restored(moment(wall, 1, 530), 10), 70);
    }
    comes_again_at(restored(moment(-5, 1, 495), 10), 105);
    // After a reboot the clock is believed, but the time that the node has run has passed in any case.
    for (wall, left) in [(30, 70), (-DAY, 90), (400 * DAY, 90)] {
        comes_again_at(restored(moment(wall, 2, 530), 10), left);
    }
}

// NC-WRK-130
#[test]
fn a_job_that_is_kept_waits_after_each_loss_of_its_worker() {
    let kept = || {
        let (mut group, worker) = by_key();
        group.set_keep(worker, Duration::from_secs(30));
        (group, worker)
    };
    let saved = moment(0, 1, 500);
    comes_again_at(restored(&kept().0, saved, moment(DAY, 2, 9), 2), 29);
    let once = restored(&kept().0, saved, saved, 0);
    comes_again_at(restored(&once, saved, moment(DAY, 1, 510), 0), 21);

    let (mut group, worker) = kept();
    group.leave(worker, true, NOW);
    comes_again_at(restored(&group, saved, saved, 0), 31);
    comes_again_at(group, 31);

    let (mut group, worker) = kept();
    group.handle_timeout(worker, after(10));
    comes_again_at(restored(&group, saved, saved, 0), 41);
    comes_again_at(group, 41);
}

// NC-WRK-130
#[test]
fn a_job_that_is_kept_holds_up_no_retry_when_its_group_is_opened_again() {
    let keys = [(Offset(0), Some(7)), (Offset(1), Some(8))];
    let mut group = Group::new(Assign::ByKey, Offset(0));
    let worker = group.join(options("a", 2));
    group.add(keys, Offset(2));
    assert_eq!(take(&mut group, worker, 2), [(0, 1), (1, 1)]);
    assert!(group.answer(worker, 1, 1, Answer::Later(Duration::from_secs(1)), NOW));
    group.set_keep(worker, Duration::from_secs(3600));
    let before_loss = group.save(NOW, moment(0, 1, 0));
    group.leave(worker, true, NOW);
    for saved in [before_loss, group.save(NOW, moment(0, 1, 0))] {
        let Moment { wall, steady } = moment(60, 1, 60);
        let at = RestoredAt {
            now: after(60),
            wall,
            steady,
            uptime: Duration::MAX,
            lost: group.lost_at(NOW),
            kept_until: group.kept_until(),
            is_listed: false,
        };
        let mut group = Group::restore(Assign::ByKey, Offset(0), &saved, at).unwrap();
        let other = group.join(options("b", 2));
        group.add(keys, Offset(2));
        assert_eq!(take_at(&mut group, other, 2, after(60)), [(1, 2)]);
        assert_eq!(take_at(&mut group, other, 2, after(3600)), []);
        assert_eq!(take_at(&mut group, other, 2, after(3601)), [(0, 2)]);
    }
}
