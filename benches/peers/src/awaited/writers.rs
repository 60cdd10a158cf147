//! A writer for each system. Each has a connection of its own, but the native senders of one node share theirs.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Result, ensure};
use async_nats::jetstream::{self, stream};
use bytes::Bytes;
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt};
use netchan::{Node, Sender, TlsMode};

use super::load::{Case, Load, Writer};
use crate::lines::Lines;

const SIZE: usize = 100;
const RECORD: &[u8] = &[b'x'; SIZE];
const OPENING_AT_ONCE: usize = 32;

#[derive(Clone)]
pub struct Native {
    senders: Arc<[Sender]>,
    _node: Node,
}

impl Native {
    /// `place` comes before the name of each channel.
    pub async fn open(node: &Node, place: &str, channels: usize) -> Result<Native> {
        let opening = (0..channels).map(|channel| node.sender(format!("{place}c{channel}")).open());
        let senders: Vec<_> =
            futures_util::stream::iter(opening).buffered(OPENING_AT_ONCE).try_collect().await?;
        Ok(Native { senders: senders.into(), _node: node.clone() })
    }

    pub async fn load(self, case: Case) -> Result<Load> {
        Load::new(vec![self; case.writers], case).await
    }

    pub async fn remote(address: SocketAddr, case: Case) -> Result<Load> {
        let node = Node::builder().tls(TlsMode::Never).start().await?;
        Native::open(&node, &format!("{address}/"), case.channels).await?.load(case).await
    }
}

impl Writer for Native {
    async fn write(&mut self, channel: usize) -> Result<()> {
        self.senders[channel].send(RECORD).await?.durable().await?;
        Ok(())
    }
}

async fn connect<W: Writer>(address: SocketAddr, case: Case, writer: fn(Lines) -> W) -> Result<Load> {
    let connections = try_join_all((0..case.writers).map(|_| Lines::connect(address))).await?;
    Load::new(connections.into_iter().map(writer).collect(), case).await
}

pub struct Http(Lines);

impl Http {
    pub async fn load(address: SocketAddr, case: Case) -> Result<Load> {
        connect(address, case, Http).await
    }
}

impl Writer for Http {
    async fn write(&mut self, channel: usize) -> Result<()> {
        let head = format!(
            "POST /v1/stream/c{channel} HTTP/1.1\r\nHost: localhost\r\n\
             Content-Type: application/octet-stream\r\nContent-Length: {SIZE}\r\n\r\n"
        );
        self.0.write(&[head.as_bytes(), RECORD].concat()).await?;
        let status = self.0.line().await?;
        ensure!(status.starts_with("HTTP/1.1 204"), "the node answered {status}");
        while !self.0.line().await?.is_empty() {}
        Ok(())
    }
}

/// A stream for each channel.
pub struct Redis(Lines);

impl Redis {
    pub async fn load(address: SocketAddr, case: Case) -> Result<Load> {
        connect(address, case, Redis).await
    }
}

impl Writer for Redis {
    async fn write(&mut self, channel: usize) -> Result<()> {
        let head = format!("*5\r\n$4\r\nXADD\r\n$8\r\nc{channel:07}\r\n$1\r\n*\r\n$1\r\nv\r\n${SIZE}\r\n");
        self.0.write(&[head.as_bytes(), RECORD, b"\r\n"].concat()).await?;
        let reply = self.0.line().await?;
        ensure!(reply.starts_with('$'), "Redis answered {reply}");
        self.0.line().await.map(drop)
    }
}

/// One stream, with a subject for each channel.
pub struct JetStream(jetstream::Context);

impl JetStream {
    pub async fn load(address: SocketAddr, case: Case) -> Result<Load> {
        let clients =
            try_join_all((0..case.writers).map(|_| async_nats::connect(address.to_string()))).await?;
        let writers: Vec<_> = clients.into_iter().map(|client| JetStream(jetstream::new(client))).collect();
        let config =
            stream::Config { name: "all".into(), subjects: vec!["c.*".into()], ..Default::default() };
        writers[0].0.create_stream(config).await?;
        Load::new(writers, case).await
    }
}

impl Writer for JetStream {
    async fn write(&mut self, channel: usize) -> Result<()> {
        self.0.publish(format!("c.{channel}"), Bytes::from_static(RECORD)).await?.await?;
        Ok(())
    }
}
