//! Whole nodes on slow, broken and metered links, in virtual time.

#![allow(clippy::unwrap_used, reason = "a panic here is a failed test")]

mod all_far_members;
mod far_members;
mod fleet;
mod patterns;
mod pushes;
mod senders;

use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use netchan_node::driver::TlsMode;
use netchan_node::{Error, ErrorKind, Node, NodeBuilder, Sender};
use netchan_proto::Start;
use netchan_sim::runtime::{
    DATA_DIR, Machine, Process, Sim, block_on, lock, now, sleep, terminated, timeout,
};
use netchan_store::disk::SimDisk;

const SECOND: Duration = Duration::from_secs(1);
const HUB: Machine = Machine(1);
const DEVICE: Machine = Machine(2);
/// Looks at the hub over a line of its own.
const OFFICE: Machine = Machine(100);

fn builder() -> NodeBuilder<Sim> {
    Node::builder().tls(TlsMode::Never).insecure(true)
}

fn start_hub() -> Process {
    HUB.start(async {
        let node = builder().data_dir(DATA_DIR).listen(HUB.address().to_string()).start().await.unwrap();
        terminated().await;
        node.shutdown(10 * SECOND).await.unwrap();
    })
}

fn restore_hub(disk: SimDisk) -> Process {
    HUB.reboot_with(disk);
    start_hub()
}

fn at_hub(name: &str) -> String {
    format!("{}/{name}", HUB.address())
}

/// Runs a program to its end.
async fn on<T: Send + 'static>(machine: Machine, program: impl Future<Output = T> + Send + 'static) -> T {
    let result = Arc::new(Mutex::new(None));
    let slot = Arc::clone(&result);
    let process = machine.start(async move {
        let outcome = program.await;
        *lock(&slot) = Some(outcome);
    });
    timeout(7200 * SECOND, process.ended()).await;
    lock(&result).take().expect("the program ends within two hours")
}

/// Runs a program on the device beside a hub, with a few seeds.
fn on_device<F: Future<Output = ()> + Send + 'static>(program: fn(Process) -> F) {
    for seed in 0..2 {
        println!("seed {seed}");
        block_on(seed, false, async move {
            let hub = start_hub();
            sleep(SECOND).await;
            on(DEVICE, program(hub)).await;
        });
    }
}

/// Sends records of 100 bytes, and waits until they are durable.
async fn send(sender: &Sender, numbers: Range<u64>) {
    for number in numbers {
        sender.send(format!("{number:0100}")).await.unwrap();
    }
    sender.flush().await.unwrap();
}

async fn fill(node: &Node<Sim>, name: &str, numbers: Range<u64>) -> Sender {
    let sender = node.sender(name).open().await.unwrap();
    send(&sender, numbers).await;
    sender
}

/// The records in all channels of the hub.
async fn stored() -> u64 {
    let list = async { builder().start().await?.channels(at_hub("")).await };
    on(OFFICE, list).await.unwrap_or_default().iter().map(|log| log.records()).sum()
}

async fn wait_for_stored(records: u64, most: Duration) {
    let since = now();
    while stored().await != records {
        assert!(now().since(since) < most, "the hub has {} of {records} records", stored().await);
        sleep(2 * SECOND).await;
    }
}

/// The numbers in a channel of the hub.
async fn numbers(name: &str) -> Vec<u64> {
    let target = at_hub(name);
    on(OFFICE, async move {
        let node = builder().start().await.unwrap();
        let mut receiver = node.receiver(target).from(Start::ZERO).follow(false).open().await.unwrap();
        let mut numbers = Vec::new();
        while let Some(record) = receiver.recv().await.unwrap() {
            numbers.push(str::from_utf8(&record.payload).unwrap().parse().unwrap());
        }
        numbers
    })
    .await
}

async fn uploaded_in(time: Duration) -> u64 {
    let before = DEVICE.uploaded();
    sleep(time).await;
    DEVICE.uploaded() - before
}

/// The errors after which a push has gone on.
#[derive(Clone, Default)]
struct Reports(Arc<Mutex<Vec<Error>>>);

impl Reports {
    fn listener(&self) -> impl FnMut(Error) + Send + use<> {
        let reports = Arc::clone(&self.0);
        move |error| lock(&reports).push(error)
    }

    /// Takes all, and returns those that are about more than an outage.
    fn take(&self) -> Vec<Error> {
        lock(&self.0).drain(..).filter(|error| error.kind() != ErrorKind::Unreachable).collect()
    }
}
