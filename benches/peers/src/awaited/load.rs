//! Writers that run until they are stopped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Result;
use futures_util::future::{BoxFuture, try_join_all};
use tokio::runtime::Runtime;

use super::usage::{Cost, Meter};

#[derive(Clone, Copy)]
pub struct Case {
    pub channels: usize,
    pub writers: usize,
}

pub trait Writer: Send + 'static {
    /// Writes a record to a channel, and returns when it is durable.
    fn write(&mut self, channel: usize) -> impl Future<Output = Result<()>> + Send;
}

/// Writers that have not begun yet. Each returns the number of its records.
pub struct Load {
    writers: Vec<BoxFuture<'static, Result<u64>>>,
    is_over: Arc<AtomicBool>,
}

impl Load {
    /// Warms the writers up with a record in each channel, and at least one from each of them.
    pub async fn new(mut writers: Vec<impl Writer>, Case { channels, writers: count }: Case) -> Result<Load> {
        let warming = writers.iter_mut().enumerate().map(|(first, writer)| async move {
            for channel in (first..channels.max(count)).step_by(count) {
                writer.write(channel % channels).await?;
            }
            anyhow::Ok(())
        });
        try_join_all(warming).await?;
        let is_over = Arc::new(AtomicBool::new(false));
        let writers = (0..).zip(writers).map(|(seed, mut writer)| -> BoxFuture<'static, _> {
            let (is_over, mut random, mut records) =
                (Arc::clone(&is_over), fastrand::Rng::with_seed(seed), 0);
            Box::pin(async move {
                while !is_over.load(Ordering::Relaxed) {
                    writer.write(random.usize(..channels)).await?;
                    records += 1;
                }
                Ok(records)
            })
        });
        Ok(Load { writers: writers.collect(), is_over })
    }

    /// Writes until `wait` returns. `server` is the id of the process that stores the records.
    pub fn measure(self, runtime: &Runtime, server: u32, wait: impl FnOnce() -> Result<()>) -> Result<Cost> {
        let meter = Meter::start(server)?;
        let tasks: Vec<_> = self.writers.into_iter().map(|writer| runtime.spawn(writer)).collect();
        let waited = wait();
        self.is_over.store(true, Ordering::Relaxed);
        let records = runtime.block_on(try_join_all(tasks))?.into_iter().sum::<Result<u64>>()?;
        waited?;
        meter.finish(records)
    }
}
