//! Redis Streams with a consumer group, by the default durability: in memory, with a snapshot now and then.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};

use super::queue::{Queue, SIZE};
use crate::lines::Lines;

/// Entries that are sent, read or acknowledged at once.
const AT_ONCE: usize = 1000;

pub struct Streams(pub SocketAddr);

fn command(words: &[&[u8]]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        bytes.extend(format!("${}\r\n", word.len()).into_bytes());
        bytes.extend_from_slice(word);
        bytes.extend(b"\r\n");
    }
    bytes
}

/// Reads a reply. Adds the ids of entries in it to `ids`: texts that look like `1-2`.
async fn reply(lines: &mut Lines, ids: &mut Vec<Vec<u8>>) -> Result<()> {
    let mut left = 1usize;
    while left > 0 {
        left -= 1;
        let line = lines.line().await?.to_owned();
        let (kind, rest) = line.split_at(1);
        match kind {
            "*" => left += rest.parse::<isize>()?.max(0).unsigned_abs(),
            "$" if rest == "-1" => {}
            "$" => {
                let text = lines.payload(rest.parse()?).await?;
                if text.contains(&b'-') && text.iter().all(|byte| byte.is_ascii_digit() || *byte == b'-') {
                    ids.push(text);
                }
            }
            "-" => bail!("{rest}"),
            _ => {}
        }
    }
    Ok(())
}

async fn begin(address: SocketAddr, stream: &[u8]) -> Result<()> {
    let mut lines = Lines::connect(address).await?;
    lines.write(&command(&[b"DEL", stream])).await?;
    reply(&mut lines, &mut Vec::new()).await?;
    lines.write(&command(&[b"XGROUP", b"CREATE", stream, b"workers", b"0", b"MKSTREAM"])).await?;
    reply(&mut lines, &mut Vec::new()).await
}

/// Reads up to `count` new entries of the group, and returns their ids.
async fn read(lines: &mut Lines, stream: &[u8], count: usize) -> Result<Vec<Vec<u8>>> {
    let count = count.to_string();
    let words: [&[u8]; 10] = [
        b"XREADGROUP",
        b"GROUP",
        b"workers",
        b"a",
        b"COUNT",
        count.as_bytes(),
        b"BLOCK",
        b"0",
        b"STREAMS",
        stream,
    ];
    lines.write(&command(&[&words[..], &[b">"]].concat())).await?;
    let mut ids = Vec::new();
    reply(lines, &mut ids).await?;
    Ok(ids)
}

impl Queue for Streams {
    async fn work(&self, jobs: usize) -> Result<()> {
        begin(self.0, b"jobs").await?;
        let (mut sender, mut worker) = (Lines::connect(self.0).await?, Lines::connect(self.0).await?);
        let working = tokio::spawn(async move {
            let mut left = jobs;
            while left > 0 {
                let ids = read(&mut worker, b"jobs", AT_ONCE).await?;
                let words: Vec<&[u8]> = [&b"XACK"[..], b"jobs", b"workers"]
                    .into_iter()
                    .chain(ids.iter().map(|id| &id[..]))
                    .collect();
                worker.write(&command(&words)).await?;
                reply(&mut worker, &mut Vec::new()).await?;
                left -= ids.len();
            }
            anyhow::Ok(())
        });
        let add = command(&[b"XADD", b"jobs", b"*", b"p", &[b'x'; SIZE]]);
        let mut left = jobs;
        while left > 0 {
            let count = left.min(AT_ONCE);
            sender.write(&add.repeat(count)).await?;
            for _ in 0..count {
                reply(&mut sender, &mut Vec::new()).await?;
            }
            left -= count;
        }
        working.await?
    }

    /// The answer is an entry of another stream.
    async fn call(&self, calls: usize, times: &mut Vec<Duration>) -> Result<()> {
        begin(self.0, b"calls").await?;
        begin(self.0, b"answers").await?;
        let (mut caller, mut worker) = (Lines::connect(self.0).await?, Lines::connect(self.0).await?);
        let payload = [b'x'; SIZE];
        let working = tokio::spawn(async move {
            loop {
                let ids = read(&mut worker, b"calls", 1).await?;
                let answer = command(&[b"XADD", b"answers", b"*", b"p", &payload]);
                let ack = command(&[b"XACK", b"calls", b"workers", &ids[0]]);
                worker.write(&[answer, ack].concat()).await?;
                for _ in 0..2 {
                    reply(&mut worker, &mut Vec::new()).await?;
                }
                if ids.len() != 1 {
                    return Result::<()>::Err(anyhow!("more than one call"));
                }
            }
        });
        for _ in 0..calls {
            let began = Instant::now();
            caller.write(&command(&[b"XADD", b"calls", b"*", b"p", &payload])).await?;
            reply(&mut caller, &mut Vec::new()).await?;
            read(&mut caller, b"answers", 1).await?;
            times.push(began.elapsed());
        }
        working.abort();
        let _ = working.await;
        Ok(())
    }
}
