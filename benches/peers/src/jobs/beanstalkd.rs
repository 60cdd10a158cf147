//! beanstalkd, by its default: jobs are kept in memory. Many commands are sent before their replies are read.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};

use super::queue::{Queue, SIZE};
use crate::lines::Lines;

/// Commands that are sent at once.
const AT_ONCE: usize = 1000;

pub struct Tube(pub SocketAddr);

fn put() -> Vec<u8> {
    let mut command = format!("put 0 0 60 {SIZE}\r\n").into_bytes();
    command.extend([b'x'; SIZE]);
    command.extend(b"\r\n");
    command
}

/// Reads the reply to `reserve`: the job's number.
async fn reserved(lines: &mut Lines) -> Result<u64> {
    let reply = lines.line().await?;
    let mut words = reply.split(' ');
    if words.next() != Some("RESERVED") {
        bail!("reserve: {reply}");
    }
    let number = words.next().context("no number")?.parse()?;
    let len = words.next().context("no length")?.parse()?;
    lines.payload(len).await?;
    Ok(number)
}

impl Queue for Tube {
    async fn work(&self, jobs: usize) -> Result<()> {
        let (mut sender, mut worker) = (Lines::connect(self.0).await?, Lines::connect(self.0).await?);
        let working = tokio::spawn(async move {
            let mut left = jobs;
            while left > 0 {
                let count = left.min(AT_ONCE);
                worker.write("reserve\r\n".repeat(count).as_bytes()).await?;
                let mut deletes = String::new();
                for _ in 0..count {
                    deletes.push_str(&format!("delete {}\r\n", reserved(&mut worker).await?));
                }
                worker.write(deletes.as_bytes()).await?;
                for _ in 0..count {
                    worker.line().await?;
                }
                left -= count;
            }
            anyhow::Ok(())
        });
        let mut left = jobs;
        while left > 0 {
            let count = left.min(AT_ONCE);
            sender.write(&put().repeat(count)).await?;
            for _ in 0..count {
                sender.line().await?;
            }
            left -= count;
        }
        working.await?
    }

    /// The answer is a job in another tube.
    async fn call(&self, calls: usize, times: &mut Vec<Duration>) -> Result<()> {
        let (mut caller, mut worker) = (Lines::connect(self.0).await?, Lines::connect(self.0).await?);
        for (lines, use_, watch) in [(&mut caller, "calls", "answers"), (&mut worker, "answers", "calls")] {
            lines.write(format!("use {use_}\r\nwatch {watch}\r\nignore default\r\n").as_bytes()).await?;
            for _ in 0..3 {
                lines.line().await?;
            }
        }
        let working = tokio::spawn(async move {
            loop {
                worker.write(b"reserve\r\n").await?;
                let number = reserved(&mut worker).await?;
                worker.write(&[put(), format!("delete {number}\r\n").into_bytes()].concat()).await?;
                worker.line().await?;
                if worker.line().await? != "DELETED" {
                    return Result::<()>::Err(anyhow!("not deleted"));
                }
            }
        });
        for _ in 0..calls {
            let began = Instant::now();
            caller.write(&[&put()[..], b"reserve\r\n"].concat()).await?;
            caller.line().await?;
            let number = reserved(&mut caller).await?;
            times.push(began.elapsed());
            caller.write(format!("delete {number}\r\n").as_bytes()).await?;
            caller.line().await?;
        }
        working.abort();
        let _ = working.await;
        Ok(())
    }
}
