//! Nodes with a bucket in a folder, on each runtime: backup and restore, followers, and an owner that loses its bucket.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use netchan_node::api::prelude::{
    BucketMode, BucketOptions, BucketRole, Error, ErrorKind, NewRecord, Permissions, ProducerId, Settings,
    Start,
};
use netchan_node::{Node, NodeBuilder};
use netchan_store::bucket::{Bucket, Reply, Request, restore};
use netchan_store::disk::RealDisk;
use netchan_store_bucket::ObjectBucket;
use netchan_suite::{TestRuntime, wait_until};
use tempfile::{TempDir, tempdir};

/// One node's way to the bucket, which a test can cut.
#[derive(Clone, Debug)]
struct Way(Arc<(ObjectBucket, AtomicBool)>);

impl Way {
    fn to(root: &TempDir) -> Way {
        let bucket = netchan_store_bucket::open(&format!("file://{}/bucket", root.path().display())).unwrap();
        Way(Arc::new((bucket, false.into())))
    }

    fn set_cut(&self, is_cut: bool) {
        self.0.1.store(is_cut, Ordering::SeqCst);
    }

    fn safe(&self, takeover: u64) -> BucketOptions {
        BucketOptions::new(self.clone()).mode(BucketMode::Safe).takeover(Duration::from_secs(takeover))
    }
}

impl Bucket for Way {
    fn url(&self) -> &str {
        self.0.0.url()
    }

    fn send(&self, request: Request, done: Box<dyn FnOnce(Reply) + Send>) {
        match self.0.1.load(Ordering::SeqCst) {
            true => done(Reply::Unavailable("the way is cut".into())),
            false => self.0.0.send(request, done),
        }
    }
}

/// A takeover time that no test reaches, in seconds.
const NEVER: u64 = 600;

fn at<Rt: TestRuntime>(root: &TempDir, dir: &str) -> NodeBuilder<Rt> {
    NodeBuilder::default().data_dir(root.path().join(dir)).listen("127.0.0.1:0")
}

fn start<Rt: TestRuntime>(builder: NodeBuilder<Rt>) -> Node<Rt> {
    Rt::wait(|| builder.start()).unwrap()
}

fn stop<Rt: TestRuntime>(node: &Node<Rt>) -> Result<(), Error> {
    Rt::wait(|| node.shutdown(Duration::from_millis(100))).map(drop)
}

fn address<Rt: TestRuntime>(node: &Node<Rt>) -> String {
    node.local_addr().unwrap().to_string()
}

fn app<Rt: TestRuntime>(node: &Node<Rt>) -> String {
    format!("{}/app", address(node))
}

fn role<Rt: TestRuntime>(node: &Node<Rt>) -> BucketRole {
    node.own_bucket_status().unwrap().role
}

fn send<Rt: TestRuntime>(sender: &Rt::Sender, payload: &'static str) {
    Rt::durable(&Rt::send(sender, NewRecord::new(payload)).unwrap()).unwrap();
}

fn next<Rt: TestRuntime>(receiver: &mut Rt::Receiver) -> Option<String> {
    Rt::recv(receiver).unwrap().map(|record| String::from_utf8_lossy(&record.payload).into_owned())
}

fn records<Rt: TestRuntime>(node: &Node<Rt>) -> Vec<String> {
    let mut receiver = Rt::wait(|| node.receiver("app").from(Start::Earliest).follow(false).open()).unwrap();
    std::iter::from_fn(|| next::<Rt>(&mut receiver)).collect()
}

fn restore_into(root: &TempDir, dir: &str) {
    restore(Arc::new(RealDisk::new(root.path().join(dir)).unwrap()), Arc::new(Way::to(root)), &mut |_| {})
        .unwrap();
}

fn channels_cursors_groups_and_producers_come_back<Rt: TestRuntime>() {
    let root = tempdir().unwrap();
    let open = |node: &Node<Rt>| {
        let sender = Rt::wait(|| node.sender("app").producer(ProducerId([7; 16])).open()).unwrap();
        let receiver = Rt::wait(|| node.receiver("app").cursor("c").from(Start::Earliest).open()).unwrap();
        (sender, receiver, Rt::wait(|| node.worker("app").open()).unwrap())
    };
    let node = start(at(&root, "a").bucket(Way::to(&root)));
    let (sender, mut receiver, worker) = open(&node);
    send::<Rt>(&sender, "1");
    send::<Rt>(&sender, "2");
    next::<Rt>(&mut receiver);
    let position = Rt::position(&receiver).unwrap();
    Rt::commit(&mut receiver, position).unwrap();
    let job = Rt::wait(|| worker.next()).unwrap().unwrap();
    Rt::wait(|| job.done()).unwrap();
    stop(&node).unwrap();

    restore_into(&root, "b");
    let node = start(at(&root, "b"));
    assert_eq!(records(&node), ["1", "2"]);
    let (sender, mut receiver, worker) = open(&node);
    assert_eq!(Rt::producer(&sender).unwrap().next_sequence, 2);
    let told = Rt::recv(&mut receiver).unwrap_err();
    assert!(matches!(told.kind(), ErrorKind::Truncated { end, .. } if end.0 == 1), "{told}");
    assert_eq!(next::<Rt>(&mut receiver).unwrap(), "2");
    assert_eq!(Rt::wait(|| worker.next()).unwrap().unwrap().payload, "2");
    assert_eq!(Rt::wait(|| node.bucket_status("")).unwrap(), None);
}

fn a_shared_node_without_handles_takes_over_to_listen_or_to_upload<Rt: TestRuntime>() {
    let root = tempdir().unwrap();
    let client = start(Node::<Rt>::builder());
    for has_bucket in [false, true] {
        let shared = || {
            let builder = at::<Rt>(&root, "a").shared(true);
            start(if has_bucket { builder.bucket(Way::to(&root)) } else { builder })
        };
        let old = shared();
        send::<Rt>(&Rt::wait(|| old.sender("app").open()).unwrap(), "1");
        let new = shared();
        assert_eq!(new.local_addr(), None);
        Rt::wait(|| old.shutdown(Duration::from_secs(60))).unwrap();
        if has_bucket {
            Rt::wait(|| new.wait_until_owner()).unwrap();
        }
        wait_until(|| new.local_addr().is_some() && Rt::wait(|| client.info(app(&new))).is_ok());
        Rt::wait(|| new.shutdown(Duration::from_secs(60))).unwrap();
    }
}

/// NC-STA-013
fn a_follower_refuses_clients_until_it_takes_over<Rt: TestRuntime>() {
    let root = tempdir().unwrap();
    let member = |dir| at::<Rt>(&root, dir).bucket(Way::to(&root).safe(NEVER));
    let a = start(member("a").join([""; 0]));
    send::<Rt>(&Rt::wait(|| a.sender("app").open()).unwrap(), "1");
    let (b, client) = (start(member("b").join([address(&a)])), start(Node::<Rt>::builder()));
    assert_eq!((role(&a), role(&b)), (BucketRole::Owner, BucketRole::Follower));
    let status = Rt::wait(|| client.bucket_status(address(&b))).unwrap().unwrap();
    assert_eq!((status.role, status.mode), (BucketRole::Follower, BucketMode::Safe));
    let error = Rt::wait(|| client.create(app(&b) + "2", Settings::default())).unwrap_err();
    assert!(error.is_retryable() && error.to_string().contains("follower"), "{error}");
    let holders = || Rt::wait(|| client.list_members(app(&b))).unwrap();
    wait_until(|| !holders().is_empty());
    assert!(holders().iter().all(|holder| holder.node == a.id()));

    let sender = Rt::wait(|| b.sender("app").open()).unwrap();
    let sent = Rt::send(&sender, NewRecord::new("2")).unwrap();
    stop(&a).unwrap();
    Rt::wait(|| b.wait_until_owner()).unwrap();
    Rt::durable(&sent).unwrap();
    assert_eq!(records(&b), ["1", "2"]);
    assert_eq!(Rt::wait(|| b.channels("")).unwrap().len(), 1);
    assert_eq!(Rt::wait(|| a.wait_until_owner()).unwrap_err().kind(), ErrorKind::Closed);
    assert_eq!(Rt::wait(|| at::<Rt>(&root, "a").start()).unwrap_err().kind(), ErrorKind::NeedsBucket);
}

/// NC-STA-014
fn clients_outlast_an_owner_that_is_cut_off_and_replaced<Rt: TestRuntime>() {
    let root = tempdir().unwrap();
    let way = Way::to(&root);
    let (a, client) =
        (start(at::<Rt>(&root, "a").bucket(way.safe(2)).join([""; 0])), start(Node::<Rt>::builder()));
    let sender = Rt::wait(|| client.sender(app(&a)).open()).unwrap();
    let mut receiver = Rt::wait(|| client.receiver(app(&a)).from(Start::Earliest).open()).unwrap();
    send::<Rt>(&sender, "0");
    assert_eq!(next::<Rt>(&mut receiver).unwrap(), "0");
    assert_eq!(Rt::wait(|| client.list_members(app(&a))).unwrap().len(), 1);
    for (payload, is_replaced) in [("1", false), ("2", true)] {
        way.set_cut(true);
        let sent = Rt::send(&sender, NewRecord::new(payload)).unwrap();
        let counters = || Rt::wait(|| client.status(address(&a))).unwrap().counters;
        wait_until(|| role(&a) == BucketRole::CutOff && counters().publishers() == Some(0));
        let error = Rt::wait(|| client.info(app(&a))).unwrap_err();
        assert!(error.is_retryable() && error.to_string().contains("cut off"), "{error}");
        assert!(Rt::wait(|| client.list_members(app(&a))).unwrap().is_empty());
        if is_replaced {
            let b = start(at::<Rt>(&root, "b").bucket(Way::to(&root).safe(2)));
            Rt::wait(|| b.wait_until_owner()).unwrap();
            way.set_cut(false);
            wait_until(|| role(&a) == BucketRole::Follower);
            stop(&b).unwrap();
        }
        way.set_cut(false);
        Rt::durable(&sent).unwrap();
        assert_eq!(next::<Rt>(&mut receiver).unwrap(), payload);
    }
    assert_eq!(records(&a), ["0", "1", "2"]);
}

fn a_dropped_node_frees_its_directory<Rt: TestRuntime>() {
    let root = tempdir().unwrap();
    let node = start(at::<Rt>(&root, "a").bucket(Way::to(&root).safe(NEVER)));
    send::<Rt>(&Rt::wait(|| node.sender("app").open()).unwrap(), "1");
    drop(node);
    assert_eq!(records(&start(at::<Rt>(&root, "a").bucket(Way::to(&root).safe(NEVER)))), ["1"]);
}

macro_rules! on_each_runtime {
    ($($name:ident),*) => {
        mod on_tokio { $(#[test] fn $name() { netchan_suite::with_time_limit(super::$name::<netchan_tokio::Tokio>); })* }
        mod on_smol { $(#[test] fn $name() { netchan_suite::with_time_limit(super::$name::<netchan_smol::Smol>); })* }
        mod on_threads { $(#[test] fn $name() { netchan_suite::with_time_limit(super::$name::<netchan_std::Std>); })* }
    };
}

on_each_runtime!(
    channels_cursors_groups_and_producers_come_back,
    a_shared_node_without_handles_takes_over_to_listen_or_to_upload,
    a_follower_refuses_clients_until_it_takes_over,
    clients_outlast_an_owner_that_is_cut_off_and_replaced,
    a_dropped_node_frees_its_directory
);

/// For what does not depend on the runtime.
type Any = netchan_std::Std;

#[test]
fn a_start_that_fails_says_why_and_frees_the_directory() {
    let root = tempdir().unwrap();
    assert_eq!(Node::<Any>::builder().bucket(Way::to(&root)).start().unwrap_err().kind(), ErrorKind::Config);
    let node = start(at::<Any>(&root, "a").bucket(Way::to(&root)));
    send::<Any>(&node.sender("app").open().unwrap(), "1");
    stop(&node).unwrap();
    let error = at::<Any>(&root, "b").bucket(Way::to(&root)).start().unwrap_err();
    assert!(error.kind() == ErrorKind::Bucket && !error.is_retryable(), "{error:?}");
    restore_into(&root, "b");
}

#[test]
fn a_backup_that_is_replaced_goes_on_serving() {
    let root = tempdir().unwrap();
    let a = start(at::<Any>(&root, "a").bucket(Way::to(&root)));
    send::<Any>(&a.sender("app").open().unwrap(), "1");
    stop(&a).unwrap();
    let way = Way::to(&root);
    let a = start(at::<Any>(&root, "a").bucket(way.clone()));
    way.set_cut(true);
    restore_into(&root, "b");
    let refused = at::<Any>(&root, "b").bucket(Way::to(&root)).start().unwrap_err();
    assert!(refused.kind() == ErrorKind::Bucket && !refused.is_retryable(), "{refused:?}");
    netchan_store::bucket::Restore::new(Way::to(&root)).take_over().into_dir(root.path().join("b")).unwrap();
    stop(&start(at::<Any>(&root, "b").bucket(Way::to(&root)))).unwrap();
    way.set_cut(false);
    let sender = a.sender(app(&a)).open().unwrap();
    send::<Any>(&sender, "2");
    wait_until(|| a.wait_until_owner().is_err());
    assert!(a.own_bucket_status().unwrap().error.is_some());
    send::<Any>(&sender, "3");
    assert_eq!(records(&a), ["1", "2", "3"]);
    assert_eq!(stop(&a).unwrap_err().kind(), ErrorKind::Bucket);
}

#[test]
fn a_shutdown_without_the_bucket_ends_with_an_error() {
    let root = tempdir().unwrap();
    let way = Way::to(&root);
    let node = start(at::<Any>(&root, "a").bucket(way.safe(NEVER)));
    let sender = node.sender("app").open().unwrap();
    way.set_cut(true);
    let sent = sender.send("1").unwrap();
    assert_eq!(stop(&node).unwrap_err().kind(), ErrorKind::Bucket);
    assert!(sent.durable().is_err());
    assert_eq!(stop(&node).unwrap_err().kind(), ErrorKind::Bucket);
}

#[test]
fn a_receiver_of_evicted_records_waits_for_the_bucket() {
    let root = tempdir().unwrap();
    let way = Way::to(&root);
    let builder = || at::<Any>(&root, "a").bucket(BucketOptions::new(way.clone()).local_size(1 << 20));
    let node = start(builder());
    let sender = node.sender("app").segment_bytes(256 << 10).open().unwrap();
    let sent: Vec<String> = (0..4000).map(|number| format!("{number:1000}")).collect();
    sent.iter().for_each(|payload| drop(sender.send(NewRecord::new(payload.clone())).unwrap()));
    sender.flush().unwrap();
    wait_until(|| node.own_bucket_status().unwrap().evicted_bytes > 2 << 20);
    stop(&node).unwrap();

    let node = start(builder());
    way.set_cut(true);
    std::thread::scope(|scope| {
        let received = scope.spawn(|| records(&node));
        wait_until(|| received.is_finished() || node.own_status().unwrap().counters.refusals() > Some(0));
        assert!(!received.is_finished());
        way.set_cut(false);
        assert!(received.join().unwrap() == sent);
    });
}

/// NC-TKO-009
#[test]
fn a_commit_outlasts_an_owner_that_cannot_know_for_a_moment_that_it_still_is_one() {
    /// The clock of the owner's lease. While it is set, that is over.
    struct Jump(AtomicBool);
    impl netchan_store::Clock for Jump {
        fn now(&self) -> netchan_proto::Timestamp {
            netchan_proto::Timestamp(if self.0.load(Ordering::SeqCst) { i64::MAX / 2 } else { 0 })
        }
    }
    let (root, jump) = (tempdir().unwrap(), Arc::new(Jump(false.into())));
    let owner = start(at::<Any>(&root, "a").bucket(Way::to(&root).safe(100 * NEVER).clock(jump.clone())));
    send::<Any>(&owner.sender("app").open().unwrap(), "1");
    let client = start(Node::<Any>::builder());
    let mut receiver = client.receiver(app(&owner)).cursor("c").from(Start::Earliest).open().unwrap();
    next::<Any>(&mut receiver);
    jump.0.store(true, Ordering::SeqCst);
    std::thread::scope(|scope| {
        let commit = scope.spawn(|| receiver.commit_received());
        // A late entry of the start may renew the lease, and let the commit pass at once.
        wait_until(|| {
            commit.is_finished() || client.status(address(&owner)).unwrap().counters.readers() == Some(0)
        });
        jump.0.store(false, Ordering::SeqCst);
        commit.join().unwrap().unwrap();
    });
}

/// NC-STA-012
#[test]
fn a_token_for_some_channels_does_not_see_the_bucket() {
    let root = tempdir().unwrap();
    let builder = at::<Any>(&root, "a").token("all").grant_on("some", Permissions::STATUS, "logs/*");
    let node = start(builder.bucket(Way::to(&root)));
    let sees =
        |token| start(Node::<Any>::builder().token(token)).bucket_status(address(&node)).unwrap().is_some();
    assert!(sees("all") && !sees("some"));
}
