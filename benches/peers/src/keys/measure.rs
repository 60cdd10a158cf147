//! Rounds, and the rate of clients that work at the same time.

use std::fs::File;
use std::time::{Duration, Instant};

use anyhow::Result;
use futures_util::TryStreamExt;
use futures_util::stream::FuturesUnordered;

/// A warm-up takes this part of a measurement's time.
const WARM_UP: u32 = 4;

#[derive(Clone, Copy)]
pub struct Plan {
    pub rounds: u32,
    pub duration: Duration,
}

impl Plan {
    /// Warms a system up. `rate` works for about the time that it is given, and returns what it has done in a second.
    async fn warm_up(self, rate: &mut impl AsyncFnMut(Duration) -> Result<f64>) -> Result<()> {
        rate(self.duration / WARM_UP).await.map(drop)
    }

    /// Measures a system once, after the writes of the one before it have reached the disk.
    async fn round(self, rate: &mut impl AsyncFnMut(Duration) -> Result<f64>) -> Result<f64> {
        rustix::fs::syncfs(File::open(std::env::temp_dir())?)?;
        rate(self.duration).await
    }

    /// Returns the rate of each round.
    pub async fn alone(self, mut rate: impl AsyncFnMut(Duration) -> Result<f64>) -> Result<Vec<f64>> {
        self.warm_up(&mut rate).await?;
        let mut rates = Vec::new();
        for _ in 0..self.rounds {
            rates.push(self.round(&mut rate).await?);
        }
        Ok(rates)
    }

    /// Measures in the order A B A B, and returns the rates of A and those of B.
    pub async fn in_turns(
        self,
        mut own: impl AsyncFnMut(Duration) -> Result<f64>,
        mut other: impl AsyncFnMut(Duration) -> Result<f64>,
    ) -> Result<(Vec<f64>, Vec<f64>)> {
        self.warm_up(&mut own).await?;
        self.warm_up(&mut other).await?;
        let mut rates = (Vec::new(), Vec::new());
        for _ in 0..self.rounds {
            rates.0.push(self.round(&mut own).await?);
            rates.1.push(self.round(&mut other).await?);
        }
        Ok(rates)
    }
}

/// A number of operations, and the time that they took.
#[derive(Clone, Copy, Default)]
pub struct Done {
    pub count: u64,
    pub time: Duration,
}

impl Done {
    pub fn add(&mut self, more: Done) {
        self.count += more.count;
        self.time += more.time;
    }

    pub fn rate(self) -> f64 {
        self.count as f64 / self.time.as_secs_f64()
    }
}

/// Has each client repeat `step` until the time is over. A step returns the number of its operations. The clock stops when all steps
/// have ended.
pub async fn repeat<C>(
    clients: &mut [C],
    duration: Duration,
    step: impl AsyncFn(&mut C) -> Result<u64>,
) -> Result<Done> {
    let began = Instant::now();
    let working = clients.iter_mut().map(async |client| {
        let mut count = step(client).await?;
        while began.elapsed() < duration {
            count += step(client).await?;
        }
        anyhow::Ok(count)
    });
    let counts: Vec<u64> = working.collect::<FuturesUnordered<_>>().try_collect().await?;
    Ok(Done { count: counts.iter().sum(), time: began.elapsed() })
}
