//! A node in memory on each runtime. The tests with paused time are those of the adapter for tokio.

use std::time::Duration;

use netchan_node::Node;
use netchan_node::api::prelude::{ErrorKind, NewRecord, ProducerId, ShutdownReport, Start};
use netchan_smol::Smol;
use netchan_std::Std;
use netchan_suite::{TestRuntime, with_time_limit};
use netchan_tokio::Tokio;

fn sends_receives_and_works<Rt: TestRuntime>() {
    let node = Rt::wait(|| Node::<Rt>::builder().in_memory().start()).unwrap();
    let sender = Rt::wait(|| node.sender("a").open()).unwrap();
    let mut receiver = Rt::wait(|| node.receiver("a").from(Start::Earliest).open()).unwrap();
    let worker = Rt::wait(|| node.worker("a").open()).unwrap();
    for payload in (0..20).map(|number| number.to_string()) {
        let record = NewRecord::new(payload.clone()).delay(Duration::from_millis(2));
        Rt::durable(&Rt::send(&sender, record).unwrap()).unwrap();
        assert_eq!(Rt::recv(&mut receiver).unwrap().unwrap().payload, payload);
        let job = Rt::wait(|| worker.next()).unwrap().unwrap();
        assert_eq!(job.payload, payload);
        Rt::wait(|| job.done()).unwrap();
    }
    drop((receiver, worker));
    let producer = Rt::wait(|| node.sender("b").producer(ProducerId([7; 16])).open()).unwrap();
    let sent = Rt::send(&producer, NewRecord::new("last")).unwrap();
    assert_eq!(Rt::wait(|| node.shutdown(Duration::from_secs(60))).unwrap(), ShutdownReport::default());
    Rt::durable(&sent).unwrap();
}

#[test]
fn a_node_in_memory_works_on_each_runtime() {
    with_time_limit(sends_receives_and_works::<Tokio>);
    with_time_limit(sends_receives_and_works::<Smol>);
    with_time_limit(sends_receives_and_works::<Std>);
}

#[test]
fn contradicting_settings_are_refused_by_name() {
    let (dir, builder) = (tempfile::tempdir().unwrap(), Node::<Std>::builder);
    let bucket = netchan_store_bucket::open(&format!("file://{}", dir.path().display())).unwrap();
    let seed = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    for (name, builder) in [
        ("data_dir()", builder().data_dir(dir.path().join("data"))),
        ("shared()", builder().shared(true)),
        ("guest()", builder().guest(true)),
        ("standby()", builder().standby(true)),
        ("bucket()", builder().bucket(bucket)),
        ("listen()", builder().listen("127.0.0.1:0")),
        ("listen_if_free()", builder().listen_if_free("127.0.0.1:0")),
        ("join()", builder().join([""; 0])),
        ("find_through()", builder().find_through([seed.local_addr().unwrap().to_string()])),
    ] {
        let error = builder.in_memory().start().unwrap_err();
        assert!(error.kind() == ErrorKind::Config && error.to_string().contains(name), "{error}");
    }
    assert!(!dir.path().join("data").exists());
}
