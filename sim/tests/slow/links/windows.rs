//! Windows that grow with the distance.

use super::*;

const ROUND_TRIP: Duration = Duration::from_millis(400);
const MIB: u64 = 1 << 20;
const RECORD: &[u8] = &[7; 60_000];
const RECORDS: u64 = 5000;

/// The round trips that it takes to send all records, to receive them, and to receive them by a pattern.
fn round_trips(max_window: Option<u64>) -> [u64; 3] {
    let found = Arc::new(Mutex::new([0; 3]));
    let result = Arc::clone(&found);
    block_on(1, false, async move {
        let _hub = start_hub();
        sleep(SECOND).await;
        DEVICE.set_round_trip(ROUND_TRIP);
        *lock(&result) = on(DEVICE, async move {
            let node = max_window.into_iter().fold(builder(), NodeBuilder::max_window).start().await.unwrap();
            let (sender, mut times) = (node.sender(at_hub("c")).open().await.unwrap(), vec![now()]);
            for _ in 0..RECORDS {
                sender.send(RECORD).await.unwrap();
            }
            sender.flush().await.unwrap();
            times.push(now());
            let mut receiver =
                node.receiver(at_hub("c")).from(Start::Earliest).follow(false).open().await.unwrap();
            while receiver.recv().await.unwrap().is_some() {}
            times.push(now());
            let mut pattern =
                node.receiver_of(at_hub("*")).from(Start::Earliest).follow(false).open().await.unwrap();
            while pattern.recv().await.unwrap().is_some() {}
            times.push(now());
            [0, 1, 2].map(|step| times[step + 1].since(times[step]).div_duration_f64(ROUND_TRIP) as u64)
        })
        .await;
    });
    *lock(&found)
}

/// NC-FLW-015, NC-FLW-018, NC-FLW-019
#[test]
fn windows_grow_beyond_12_mib_in_both_directions_unless_a_limit_is_set() {
    let bytes = RECORDS * RECORD.len() as u64;
    let (grown, limited) = (round_trips(None), round_trips(Some(4 * MIB)));
    assert!(limited[1..].iter().all(|trips| *trips >= bytes / (4 * MIB)), "{limited:?}");
    assert!(limited[0] >= bytes / (8 * MIB), "a sender always keeps 8 MiB: {limited:?}");
    assert!(grown.iter().all(|trips| (bytes / (32 * MIB)..bytes / (12 * MIB)).contains(trips)), "{grown:?}");
}
