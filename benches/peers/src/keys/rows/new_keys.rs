//! The cost of the index for a sender that writes only new keys.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use netchan::Keys;

use crate::keys::data::{Entry, Key, check};
use crate::keys::measure::{Done, Plan};
use crate::keys::report::Line;
use crate::keys::systems::netchan::Embedded;
use crate::keys::systems::{Get, Put};

const KEYS: u32 = 1_000_000;

pub async fn measure(plan: Plan) -> Result<Line> {
    let rates = plan
        .in_turns(async |time| rate(Keys::Indexed, time).await, async |time| rate(Keys::None, time).await);
    Ok(Line::ratio("a million new keys, pipelined; records/s".into(), "no index", rates.await?, 0.5))
}

/// Fills new channels until that has taken the time.
async fn rate(keys: Keys, duration: Duration) -> Result<f64> {
    let mut done = Done::default();
    while done.time < duration {
        let mut own = Embedded::start(keys).await?;
        let began = Instant::now();
        own.client.put((0..KEYS).map(Entry::first)).await?;
        if keys == Keys::Indexed {
            // The index follows the log, so the clock runs until it has caught up.
            for number in [KEYS - 1, 0] {
                check(number, 1, own.client.get(Key::of(number)).await?.as_deref())?;
            }
        }
        done.add(Done { count: KEYS.into(), time: began.elapsed() });
        let stored = own.client.sender.info().await?.records();
        ensure!(stored == u64::from(KEYS), "the channel has {stored} of {KEYS} records");
        own.stop().await?;
    }
    Ok(done.rate())
}
