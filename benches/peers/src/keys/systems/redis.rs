//! Redis with `SET` and `GET`. This client speaks RESP itself, and allocates nothing for a put.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;

use super::{Get, Put};
use crate::keys::data::{Entry, Key, SIZE};
use crate::lines::Lines;

pub struct Redis {
    lines: Lines,
    commands: Vec<u8>,
}

impl Redis {
    pub async fn connect(address: SocketAddr) -> Result<Redis> {
        Ok(Redis { lines: Lines::connect(address).await?, commands: Vec::new() })
    }
}

impl Put for Redis {
    async fn put(&mut self, entries: impl Iterator<Item = Entry>) -> Result<()> {
        let (length, mut count) = (format!("\r\n${SIZE}\r\n"), 0);
        self.commands.clear();
        for Entry { key, value } in entries {
            for part in [b"*3\r\n$3\r\nSET\r\n$8\r\n", key.as_bytes(), length.as_bytes(), &value, b"\r\n"] {
                self.commands.extend_from_slice(part);
            }
            count += 1;
        }
        self.lines.write(&self.commands).await?;
        for _ in 0..count {
            let reply = self.lines.line().await?;
            ensure!(reply == "+OK", "Redis answered {reply}");
        }
        Ok(())
    }
}

impl Get for Redis {
    async fn get(&mut self, key: Key) -> Result<Option<Bytes>> {
        self.lines.write(format!("*2\r\n$3\r\nGET\r\n$8\r\n{key}\r\n").as_bytes()).await?;
        let reply = self.lines.line().await?;
        if reply == "$-1" {
            return Ok(None);
        }
        let len = reply.strip_prefix('$').with_context(|| format!("Redis answered {reply}"))?.parse()?;
        Ok(Some(self.lines.payload(len).await?.into()))
    }
}
