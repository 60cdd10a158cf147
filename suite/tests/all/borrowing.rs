//! A program that only borrows the data directory returns it to a standby, and goes on.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread::{self, sleep};
use std::time::Duration;

use netchan_node::api::prelude::{NewRecord, Start};
use netchan_node::{ErrorKind, Node, NodeBuilder};
use netchan_smol::Smol;
use netchan_std::Std;
use netchan_suite::{TestRuntime, free_address, wait_until};
use netchan_tokio::Tokio;

const DEADLINE: Duration = Duration::from_secs(120);

fn shared<Rt: TestRuntime>(dir: &Path) -> NodeBuilder<Rt> {
    Node::builder().data_dir(dir).shared(true)
}

fn take_over(builder: NodeBuilder<Std>) -> Node<Std> {
    let standby = builder.standby(true).start().unwrap();
    wait_until(|| standby.hold().unwrap());
    standby
}

fn return_under_load<Rt: TestRuntime>() {
    let dir = tempfile::tempdir().unwrap();
    let node = Rt::wait(|| shared::<Rt>(dir.path()).listen("127.0.0.1:0").start()).unwrap();
    for round in 0..3 {
        wait_until(|| Rt::wait(|| node.hold()).unwrap());
        let name = format!("round{round}");
        let targets = [name.clone(), format!("{}/{name}", node.local_addr().unwrap())];
        let sender = Rt::wait(|| node.sender(&name).open()).unwrap();
        let receivers =
            targets.map(|target| Rt::wait(|| node.receiver(target).from(Start::ZERO).open()).unwrap());
        let is_over = &AtomicBool::new(false);
        thread::scope(|scope| {
            let counts = receivers.map(|mut receiver| {
                scope.spawn(move || {
                    let records = std::iter::from_fn(|| Rt::recv(&mut receiver).unwrap());
                    records
                        .zip(0..)
                        .inspect(|(record, number)| assert_eq!(record.payload, format!("{number}")))
                        .count()
                })
            });
            let sending = scope.spawn(move || {
                let mut count = 0;
                while !is_over.load(Ordering::Relaxed) {
                    let sent = Rt::send(&sender, NewRecord::new(format!("{count}"))).unwrap();
                    count += 1;
                    match count % 20 {
                        0 => Rt::flush(&sender).unwrap(),
                        10 => Rt::durable(&sent).unwrap(),
                        _ => {}
                    }
                }
                Rt::send(&sender, NewRecord::new(format!("{count}"))).unwrap();
                Rt::seal(&sender).unwrap();
                count + 1
            });
            let standby = take_over(shared(dir.path()));
            is_over.store(true, Ordering::Relaxed);
            assert_eq!(counts.map(|count| count.join().unwrap()), [sending.join().unwrap(); 2]);
            assert!(!node.is_holder());
            standby.shutdown(DEADLINE).unwrap();
        });
    }
    Rt::wait(|| node.shutdown(DEADLINE)).unwrap().into_result().unwrap();
}

/// NC-DSK-139
#[test]
fn handles_and_the_port_go_on_under_load_on_each_runtime() {
    return_under_load::<Tokio>();
    return_under_load::<Smol>();
    return_under_load::<Std>();
}

#[test]
fn a_sender_that_asks_about_its_receivers_keeps_the_directory_while_it_lives() {
    let dir = tempfile::tempdir().unwrap();
    let node = shared::<Std>(dir.path()).start().unwrap();
    let [asking, other, sealed] = ["a", "b", "c"].map(|name| node.sender(name).open().unwrap());
    sealed.seal().unwrap();
    assert_eq!(asking.receivers().unwrap(), 0);
    let standby = shared::<Std>(dir.path()).standby(true).start().unwrap();
    for _ in 0..20 {
        assert!(!standby.hold().unwrap());
        sleep(Duration::from_millis(50));
    }
    drop(asking);
    wait_until(|| standby.hold().unwrap());
    assert_eq!(other.receivers().unwrap_err().kind(), ErrorKind::Config);
    assert_eq!(sealed.send("x").unwrap_err().kind(), ErrorKind::Sealed);
}

#[test]
fn a_standby_that_does_not_take_the_directory_leaves_it_to_the_borrower() {
    let dir = tempfile::tempdir().unwrap();
    let node = shared::<Std>(dir.path()).start().unwrap();
    let sender = node.sender("a").open().unwrap();
    let standby = shared::<Std>(dir.path()).standby(true).start().unwrap();
    assert!(!standby.hold().unwrap());
    wait_until(|| !node.is_holder());
    sender.send("x").unwrap().durable().unwrap();
    assert!(node.is_holder());
}

#[test]
fn a_port_that_was_only_free_goes_to_the_standby_if_that_wants_it() {
    for is_wanted in [false, true] {
        let (dir, address) = (tempfile::tempdir().unwrap(), free_address().to_string());
        let listening = || shared::<Std>(dir.path()).listen_if_free(&address);
        let node = listening().start().unwrap();
        let standby = take_over(if is_wanted { listening() } else { shared(dir.path()) });
        assert_eq!(standby.local_addr().is_some(), is_wanted);
        wait_until(|| node.status(&address).is_ok());
        standby.shutdown(DEADLINE).unwrap();
        let _next = take_over(shared(dir.path()).token("a token that is long enough"));
        wait_until(|| std::net::TcpStream::connect(&address).is_err());
    }
}

#[test]
fn a_standby_gets_the_port_that_a_borrower_was_given_once_that_ends() {
    let (dir, address) = (tempfile::tempdir().unwrap(), free_address().to_string());
    let listening = || shared::<Std>(dir.path()).listen(&address).join(Vec::<String>::new());
    let node = listening().start().unwrap();
    let standby = take_over(listening());
    assert_ne!(node.id(), standby.id());
    assert_eq!(standby.status(&address).unwrap().node, standby.id());
    node.shutdown(DEADLINE).unwrap();
    wait_until(|| standby.local_addr().is_some());
    standby.status(&address).unwrap();
}

/// NC-WRK-091, NC-HSK-036
#[test]
fn a_node_closes_its_port_only_after_the_jobs_of_remote_workers() {
    for passes_on in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let holder = passes_on.then(|| shared::<Std>(dir.path()).start().unwrap());
        let node = shared::<Std>(dir.path()).listen("127.0.0.1:0").start().unwrap();
        node.hold().unwrap();
        let (far, target) =
            (Node::<Std>::builder().start().unwrap(), format!("{}/jobs", node.local_addr().unwrap()));
        let sender = far.sender(&target).open().unwrap();
        sender.send("job").unwrap().durable().unwrap();
        let worker = far.worker(&target).open().unwrap();
        let job = worker.next().unwrap().unwrap();
        let (stopped, report) = mpsc::channel();
        thread::spawn(move || stopped.send(node.shutdown(DEADLINE)));
        assert!(report.recv_timeout(Duration::from_millis(300)).is_err());
        far.info(&target).unwrap();
        job.done().unwrap();
        assert_eq!(report.recv().unwrap().unwrap().connections, 0);
        let holder = holder.unwrap_or_else(|| shared::<Std>(dir.path()).start().unwrap());
        assert_eq!(holder.groups("jobs").unwrap()[0].done, 1);
    }
}

#[test]
fn a_new_version_gets_the_port_of_the_old_one_beside_a_standby() {
    let dir = tempfile::tempdir().unwrap();
    let address = free_address().to_string();
    let _standby = take_over(shared::<Std>(dir.path()));
    let [old, new] = [(); 2].map(|()| {
        let node = shared::<Std>(dir.path()).listen(&address).start().unwrap();
        assert!(!node.hold().unwrap());
        node
    });
    old.sender("app").open().unwrap().send("one").unwrap().durable().unwrap();
    assert_eq!(new.local_addr(), None);
    old.shutdown(DEADLINE).unwrap();
    wait_until(|| new.local_addr().is_some());
    let far = Node::<Std>::builder().start().unwrap();
    assert_eq!(far.info(format!("{address}/app")).unwrap().next.0, 1);
}
