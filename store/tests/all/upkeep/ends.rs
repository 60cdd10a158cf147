//! A watcher of ends visits only the channels that have changed.

use std::task::Waker;

use netchan_store::EndWatcher;

use super::*;

fn changed(scene: &Scene, watcher: &mut EndWatcher) -> Vec<String> {
    let ends = watcher.poll(|name| name.as_str() != "other", Waker::noop()).unwrap().channels.into_iter();
    let ends = ends.map(|end| if end.next.is_some() { end } else { scene.store.end(end.name) });
    ends.map(|end| format!("{} {:?} {}", end.name, end.next.map(|next| next.0), end.sealed)).collect()
}

// NC-PAT-037
#[test]
fn each_watcher_learns_of_each_kind_of_change_also_in_closed_logs() {
    let scene = Scene::new();
    drop(["a", "b", "other"].map(|channel| scene.send(channel, "x")));
    scene.pass(60);
    let scene = scene.killed();
    let mut watchers = [scene.store.watch_ends(), scene.store.watch_ends()];
    let mut expect =
        |ends: &[&str]| watchers.iter_mut().for_each(|watcher| assert_eq!(changed(&scene, watcher), ends));
    expect(&["a Some(1) false", "b Some(1) false"]);
    assert!(!scene.is_open("a"));
    expect(&[]);
    drop(["a", "other", "a", "c"].map(|channel| scene.send(channel, "x")));
    expect(&["a Some(3) false", "c Some(1) false"]);
    scene.store.get_open(&name("c")).unwrap().seal().unwrap();
    scene.store.delete(&name("b")).unwrap();
    expect(&["c Some(1) true", "b None false"]);
    scene.pass(60);
    expect(&[]);
    scene.send("a", "x");
    scene.pass(60);
    expect(&["a Some(4) false"]);
}

// NC-PAT-038
#[test]
fn a_watcher_that_falls_too_far_behind_is_told() {
    netchan_store::shrink_tables(true);
    let scene = Scene::new();
    let [mut slow, mut quick] = [scene.store.watch_ends(), scene.store.watch_ends()];
    assert!(changed(&scene, &mut slow).is_empty() && changed(&scene, &mut quick).is_empty());
    for number in 0..320 {
        scene.send(&format!("c{number}"), "x");
        assert_eq!(changed(&scene, &mut quick), [format!("c{number} Some(1) false")]);
    }
    netchan_store::shrink_tables(false);
    assert_eq!(slow.poll(|_| true, Waker::noop()), None);
}
