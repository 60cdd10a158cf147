//! Appends on the condition that their keys are unchanged.

use netchan_proto::LogId;

use super::*;

fn is_conflict(outcome: Result<Offset, AppendError>) -> bool {
    matches!(outcome, Err(AppendError::Conflict { .. }))
}

/// NC-KEY-045
#[test]
fn a_record_that_is_only_queued_already_changes_its_key() {
    let scene = Scene::indexed();
    let read = scene.end();
    assert_eq!(scene.append_if(&[put("a", 1), put("b", 1)], &[read]).unwrap(), Offset(0));
    assert!(is_conflict(scene.append_if(&[put("c", 2), put("b", 2)], &[read])));
    assert_eq!(scene.append_if(&[put("c", 3)], &[read]).unwrap(), Offset(2));
}

/// NC-KEY-045
#[test]
fn the_earliest_of_several_positions_counts_however_old_it_is() {
    let scene = Scene::indexed();
    let early = scene.end();
    scene.write(&put("a", 1));
    let late = scene.end();
    scene.fill(200, 3);
    assert!(is_conflict(scene.append_if(&[put("a", 2)], &[late, early])));
    assert_eq!(scene.append_if(&[put("b", 2)], &[late, early]).unwrap(), Offset(201));
    assert_eq!(scene.append_if(&[put("a", 2)], &[late]).unwrap(), Offset(202));
}

/// NC-KEY-045
#[test]
fn a_position_that_the_log_cannot_vouch_for_is_a_conflict() {
    let scene = Scene::new(1, &small(Durability::Os));
    let start = scene.end();
    scene.fill(3, 3);
    scene.log.sync().unwrap();
    scene.log.append(&put("lost", 1).as_record()).unwrap();
    scene.store.run_commits(netchan_proto::Timestamp(0));
    let lost = scene.end();
    let scene = scene.after(1, SimDisk::lose_all);
    assert_eq!((scene.log.visible(), lost.offset), (Offset(3), Offset(4)));
    assert!(is_conflict(scene.append_if(&[put("lost", 2)], &[lost])));
    scene.fill(3, 3);
    assert!(is_conflict(scene.append_if(&[put("lost", 2)], &[lost])));
    assert!(is_conflict(
        scene.append_if(&[put("new", 1)], &[Position { log: LogId([7; 16]), ..scene.end() }])
    ));
    scene.log.truncate_before(Offset(1)).unwrap();
    assert!(is_conflict(scene.append_if(&[put("new", 1)], &[start])));
    assert!(scene.append_if(&[put("new", 1)], &[scene.end()]).is_ok());
}
