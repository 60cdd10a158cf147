//! Ten devices push through all faults together. `NETCHAN_SEEDS` sets the number of runs.

use netchan_node::ErrorCause;
use netchan_proto::{LogOptions, Retention};
use netchan_sim::runtime::{random, spawn};

use super::*;

const DEVICES: Range<u8> = 2..12;
const CHANNELS: u64 = 20;
const RECORDS: u64 = 1000;
/// Longer than the hub's backup is old, and shorter than the hub is full.
const KEEP: Duration = Duration::from_secs(240);

async fn open() -> Node<Sim> {
    let retention = Retention { max_age: Some(KEEP), hold_cursors: Some(1 << 30), ..Retention::default() };
    builder()
        .data_dir(DATA_DIR)
        .created(LogOptions { retention, ..LogOptions::default() })
        .start()
        .await
        .unwrap()
}

fn start_device(number: u8, reports: &Reports) -> Process {
    let listener = reports.listener();
    Machine(number).start(async move {
        let node = open().await;
        let push = node.push("**", at_hub(&format!("d{number}/"))).cursor("hub").on_error(listener);
        let _sending = spawn(async move {
            for name in (0..RECORDS / 100 * CHANNELS).map(|turn| format!("c{}", turn % CHANNELS)) {
                let sender = node.sender(name).open().await.unwrap();
                let next = sender.info().await.unwrap().next.0;
                send(&sender, next..RECORDS.min(next + 100)).await;
                sleep(SECOND).await;
            }
        });
        panic!("a push has ended: {:?}", push.run().await);
    })
}

async fn live() {
    start_hub();
    let (reports, mut backup) = (Reports::default(), None);
    DEVICES.for_each(|number| Machine(number).set_bandwidth(Some(20_000)));
    let mut devices: Vec<_> = DEVICES.map(|number| (number, start_device(number, &reports))).collect();
    for second in (0..600).step_by(5) {
        sleep(5 * SECOND).await;
        let (number, process) = &mut devices[random(|rng| rng.index(DEVICES.len()))];
        if random(|rng| rng.percent(25)) {
            process.kill();
            *process = start_device(*number, &reports);
        } else {
            Machine(*number).cut_line();
        }
        match second {
            30 => backup = Some(HUB.disk().fork(1)),
            70 => _ = restore_hub(backup.take().unwrap()),
            // The restart frees the space that its logs have reserved, and something else takes that too.
            130 => {
                HUB.disk().set_capacity(HUB.disk().used() / 8);
                restore_hub(HUB.disk());
            }
            500 => {
                assert!(stored().await < DEVICES.len() as u64 * CHANNELS * RECORDS, "the hub was not full");
                HUB.disk().set_capacity(u64::MAX);
            }
            _ => {}
        }
    }
    wait_for_stored(DEVICES.len() as u64 * CHANNELS * RECORDS, 900 * SECOND).await;
    sleep(KEEP).await;
    for (number, process) in devices {
        for channel in 0..CHANNELS {
            assert!(numbers(&format!("d{number}/c{channel}")).await.into_iter().eq(0..RECORDS));
        }
        process.kill();
        let left = on(Machine(number), async { open().await.channels("").await.unwrap() }).await;
        assert_eq!(left.iter().map(|log| log.records()).collect::<Vec<_>>(), [0; CHANNELS as usize]);
    }
    let reports = reports.take();
    assert!(!reports.is_empty());
    assert_eq!(reports.iter().find(|error| error.why() != Some(ErrorCause::RecordsLost)), None);
}

#[test]
fn each_record_arrives_once_and_the_devices_empty() {
    for seed in 0..std::env::var("NETCHAN_SEEDS").map_or(1, |count| count.parse().unwrap()) {
        println!("seed {seed}");
        block_on(seed, false, live());
    }
}
