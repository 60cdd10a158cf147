//! A writer for each system. Each has a connection of its own, but native senders and pipelined writers share theirs.

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use async_nats::jetstream::{self, stream};
use bytes::Bytes;
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt};
use netchan::{Node, Sender, TlsMode};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{mpsc, oneshot};

use super::load::{Case, Load, Writer};
use crate::lines::Lines;

const SIZE: usize = 100;
pub const RECORD: &[u8] = &[b'x'; SIZE];
const OPENING_AT_ONCE: usize = 32;

#[derive(Clone)]
pub struct Native {
    pub senders: Arc<[Sender]>,
    _node: Node,
}

impl Native {
    /// `place` comes before the name of each channel.
    pub async fn open(node: &Node, place: &str, channels: Range<usize>) -> Result<Native> {
        let opening = channels.map(|channel| node.sender(format!("{place}c{channel}")).open());
        let senders: Vec<_> =
            futures_util::stream::iter(opening).buffered(OPENING_AT_ONCE).try_collect().await?;
        Ok(Native { senders: senders.into(), _node: node.clone() })
    }

    pub async fn load(self, case: Case) -> Result<Load> {
        Load::new(vec![self; case.writers], case).await
    }

    /// Senders of a new node, which shares its connections with no other.
    pub async fn remote(address: SocketAddr, channels: Range<usize>) -> Result<Native> {
        let node = Node::builder().tls(TlsMode::Never).start().await?;
        Native::open(&node, &format!("{address}/"), channels).await
    }
}

impl Writer for Native {
    async fn write(&mut self, channel: usize) -> Result<()> {
        self.senders[channel].send(RECORD).await?.durable().await?;
        Ok(())
    }
}

async fn connect<W: Writer>(address: SocketAddr, case: Case, writer: impl FnMut(Lines) -> W) -> Result<Load> {
    let connections = try_join_all((0..case.writers).map(|_| Lines::connect(address))).await?;
    Load::new(connections.into_iter().map(writer).collect(), case).await
}

#[derive(Clone, Copy)]
struct Post<'a> {
    channel: usize,
    /// Further lines of the head.
    headers: &'a str,
    status: &'a str,
}

pub struct Http(pub Lines);

impl Http {
    pub async fn load(address: SocketAddr, case: Case) -> Result<Load> {
        connect(address, case, Http).await
    }

    async fn post(&mut self, Post { channel, headers, status }: Post<'_>) -> Result<()> {
        let head = format!(
            "POST /v1/stream/c{channel} HTTP/1.1\r\nHost: localhost\r\n{headers}\
             Content-Type: application/octet-stream\r\nContent-Length: {SIZE}\r\n\r\n"
        );
        self.0.write(&[head.as_bytes(), RECORD].concat()).await?;
        let line = self.0.line().await?;
        ensure!(line.starts_with(status), "the node answered {line}");
        while !self.0.line().await?.is_empty() {}
        Ok(())
    }
}

impl Writer for Http {
    async fn write(&mut self, channel: usize) -> Result<()> {
        self.post(Post { channel, headers: "", status: "HTTP/1.1 204" }).await
    }
}

/// POSTs that can be retried safely. A channel has one producer, as a device's has, unless there are fewer channels than writers.
pub struct Producer {
    http: Http,
    /// It is new in each measurement, since the channels remember their producers.
    epoch: u64,
    index: usize,
    case: Case,
    /// The next sequence in each channel.
    sequences: Vec<u64>,
}

impl Producer {
    pub async fn load(address: SocketAddr, case: Case) -> Result<Load> {
        let epoch = u64::try_from(std::time::UNIX_EPOCH.elapsed()?.as_millis())?;
        let mut count = 0;
        connect(address, case, |lines| {
            count += 1;
            Producer { http: Http(lines), epoch, index: count - 1, case, sequences: vec![0; case.channels] }
        })
        .await
    }

    /// The channel of this writer that is near the drawn one.
    fn own_channel(&self, drawn: usize) -> usize {
        let near = drawn - drawn % self.case.writers + self.index;
        if near < self.case.channels { near } else { self.index % self.case.channels }
    }
}

impl Writer for Producer {
    async fn write(&mut self, channel: usize) -> Result<()> {
        let channel = self.own_channel(channel);
        let Producer { index, epoch, .. } = self;
        let sequence = self.sequences[channel];
        self.sequences[channel] += 1;
        let headers =
            &format!("Producer-Id: w{index}\r\nProducer-Epoch: {epoch}\r\nProducer-Seq: {sequence}\r\n");
        self.http.post(Post { channel, headers, status: "HTTP/1.1 200" }).await
    }
}

/// A stream for each channel.
pub struct Redis(Lines);

impl Redis {
    pub async fn load(address: SocketAddr, case: Case) -> Result<Load> {
        connect(address, case, Redis).await
    }

    /// Has the server begin to rewrite its file. Returns false if it is still busy with the last time.
    pub async fn rewrite(address: SocketAddr) -> Result<bool> {
        let mut lines = Lines::connect(address).await?;
        lines.write(b"BGREWRITEAOF\r\n").await?;
        let reply = lines.line().await?;
        ensure!(reply.starts_with('+') || reply.contains("in progress"), "Redis answered {reply}");
        Ok(reply.starts_with('+'))
    }
}

fn xadd(channel: usize) -> Vec<u8> {
    let head = format!("*5\r\n$4\r\nXADD\r\n$8\r\nc{channel:07}\r\n$1\r\n*\r\n$1\r\nv\r\n${SIZE}\r\n");
    [head.as_bytes(), RECORD, b"\r\n"].concat()
}

impl Writer for Redis {
    async fn write(&mut self, channel: usize) -> Result<()> {
        self.0.write(&xadd(channel)).await?;
        let reply = self.0.line().await?;
        ensure!(reply.starts_with('$'), "Redis answered {reply}");
        self.0.line().await.map(drop)
    }
}

type Done = oneshot::Sender<()>;

/// The same over one connection for all writers.
#[derive(Clone)]
pub struct Pipelined(mpsc::UnboundedSender<(usize, Done)>);

impl Pipelined {
    pub async fn load(address: SocketAddr, case: Case) -> Result<Load> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        let (input, output) = socket.into_split();
        let (commands, queued) = mpsc::unbounded_channel();
        let (sent, unanswered) = mpsc::unbounded_channel();
        // If one of them fails, the writers get no answer.
        tokio::spawn(Pipelined::send(output, queued, sent));
        tokio::spawn(Pipelined::receive(input, unanswered));
        Load::new(vec![Pipelined(commands); case.writers], case).await
    }

    async fn send(
        mut output: OwnedWriteHalf,
        mut queued: mpsc::UnboundedReceiver<(usize, Done)>,
        sent: mpsc::UnboundedSender<Done>,
    ) -> Result<()> {
        let mut commands = Vec::new();
        while queued.recv_many(&mut commands, usize::MAX).await > 0 {
            let mut bytes = Vec::new();
            for (channel, done) in commands.drain(..) {
                bytes.extend(xadd(channel));
                sent.send(done)?;
            }
            output.write_all(&bytes).await?;
        }
        Ok(())
    }

    async fn receive(input: OwnedReadHalf, mut unanswered: mpsc::UnboundedReceiver<Done>) -> Result<()> {
        let mut lines = BufReader::new(input).lines();
        while let Some(done) = unanswered.recv().await {
            ensure!(lines.next_line().await?.is_some_and(|reply| reply.starts_with('$')));
            lines.next_line().await?;
            let _ = done.send(());
        }
        Ok(())
    }
}

impl Writer for Pipelined {
    async fn write(&mut self, channel: usize) -> Result<()> {
        let (done, answered) = oneshot::channel();
        self.0.send((channel, done))?;
        answered.await.context("Redis has refused a record, or closed the connection")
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
