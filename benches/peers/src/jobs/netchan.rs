//! netchan: a node with the channel, and one that works, connected over TCP. Each job is durable before it is handed out, and each
//! answer before it counts; or, in memory, neither is stored.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures_util::stream::{FuturesUnordered, StreamExt};
use netchan::{Node, Sender};

use super::queue::{Queue, SIZE};

/// Calls that wait at the same time, in memory.
const AT_ONCE: usize = 1000;

pub struct Jobs {
    sender: Sender,
    other: Node,
    address: String,
    is_stored: bool,
    _node: Node,
    _dir: tempfile::TempDir,
}

impl Jobs {
    pub async fn start(is_stored: bool) -> Result<Jobs> {
        let dir = tempfile::tempdir()?;
        let node = Node::builder().data_dir(dir.path()).listen("127.0.0.1:0").start().await?;
        let address = format!("{}/jobs", node.local_addr().context("not listening")?);
        let (sender, other) = (node.sender("jobs").open().await?, Node::builder().start().await?);
        Ok(Jobs { sender, other, address, is_stored, _node: node, _dir: dir })
    }
}

impl Queue for Jobs {
    async fn work(&self, jobs: usize) -> Result<()> {
        let worker = self.other.worker(&self.address).open().await?;
        let working = tokio::spawn(async move {
            let mut acks = Vec::with_capacity(jobs);
            for _ in 0..jobs {
                acks.push(worker.next().await?.context("the channel is sealed")?.done());
            }
            for ack in acks {
                ack.await?;
            }
            anyhow::Ok(())
        });
        let job = [b'x'; SIZE];
        if self.is_stored {
            for _ in 0..jobs {
                self.sender.send(job).await?;
            }
        } else {
            let mut calls = FuturesUnordered::new();
            for _ in 0..jobs {
                if calls.len() == AT_ONCE {
                    calls.next().await.transpose()?;
                }
                calls.push(self.sender.call(job).in_memory());
            }
            while calls.next().await.transpose()?.is_some() {}
        }
        working.await?
    }

    async fn call(&self, calls: usize, times: &mut Vec<Duration>) -> Result<()> {
        let worker = self.other.worker(&self.address).open().await?;
        let working = tokio::spawn(worker.run(1, |job| async move { Ok::<_, String>(job.payload.clone()) }));
        for _ in 0..calls {
            let began = Instant::now();
            let call = self.sender.call([b'x'; SIZE]);
            (if self.is_stored { call } else { call.in_memory() }).await?;
            times.push(began.elapsed());
        }
        working.abort();
        let _ = working.await;
        Ok(())
    }
}
