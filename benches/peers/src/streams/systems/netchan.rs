//! netchan on tokio, with one `send` and one `recv` for each record.

use anyhow::{Context, Result};
use futures_util::{StreamExt, TryStreamExt, stream};
use netchan::{Durability, Node, Receiver, RecordRef, Start};
use tokio::task::JoinSet;

use super::{About, Program, Setup, Sink, Source, System, Tally, Work};
use crate::streams::case::WANTED_KEY;

/// Channels that are created at the same time.
const MAX_OPENING: usize = 32;
/// A pattern that matches more channels than it has slots rotates them on a timer, which is far slower.
const CHANNELS_PER_PATTERN: usize = 125;

pub enum Netchan {
    /// The sender's process is the node, with the default durability.
    Sync,
    /// The durability that is closest to the defaults of the other systems.
    Os,
    /// The sender publishes to a `netchan serve`, as it does to the servers of the other systems.
    Remote,
}

impl System for Netchan {
    fn about(&self) -> About {
        let (id, name, durability) = match self {
            Netchan::Sync => ("netchan", "netchan", "fdatasync"),
            Netchan::Os => ("netchan-os", "netchan Os", "page cache"),
            Netchan::Remote => ("netchan-remote", "netchan, remote publisher", "fdatasync"),
        };
        About { id, name, durability, server: matches!(self, Netchan::Remote).then_some(Program::Netchan) }
    }

    fn lacks(&self, work: Work) -> Option<&'static str> {
        match self {
            Netchan::Sync => None,
            Netchan::Remote if work == Work::Channels => {
                Some("each remote sender has a connection of its own")
            }
            Netchan::Os | Netchan::Remote => super::differs_in_writes(work),
        }
    }

    #[tokio::main(worker_threads = 1)]
    async fn send(&self, setup: &Setup, source: &mut Source) -> Result<()> {
        let (node, prefix) = match self {
            Netchan::Remote => (Node::builder(), format!("{}/", setup.address)),
            _ => (Node::builder().data_dir(&setup.dir).listen(setup.address.to_string()), String::new()),
        };
        let node = node.start().await?;
        let durability = match self {
            Netchan::Sync | Netchan::Remote => Durability::Sync,
            Netchan::Os => Durability::Os,
        };
        let opening = (0..setup.channels()).map(async |channel| {
            let name = format!("{prefix}bench/{}/{channel}", channel / CHANNELS_PER_PATTERN);
            let sender = node.sender(name).durability(durability).open().await?;
            if setup.work == Work::Channels {
                // Once this has arrived, the channel's files exist and the pattern has subscribed to it.
                sender.send("first").await?;
                sender.flush().await?;
            }
            anyhow::Ok(sender)
        });
        let senders: Vec<_> = stream::iter(opening).buffered(MAX_OPENING).try_collect().await?;
        let keys: Vec<_> = (0..setup.keys()).map(|key| key.to_string()).collect();
        let mut last = Vec::new();
        source.ready()?;
        while let Some(record) = source.next() {
            let (sender, key) = match setup.work {
                Work::Filter => (&senders[0], Some(keys[record.topic].as_bytes())),
                _ => (&senders[record.topic], None),
            };
            let sent =
                sender.send(RecordRef { payload: record.payload, key, ..RecordRef::default() }).await?;
            if record.is_last() {
                last.push(sent);
            }
        }
        for sent in last {
            match self {
                Netchan::Sync | Netchan::Remote => sent.durable().await?,
                Netchan::Os => sent.written().await?,
            };
        }
        source.finish()
    }

    #[tokio::main(flavor = "current_thread")]
    async fn receive(&self, setup: &Setup, sink: &Sink) -> Result<Vec<Tally>> {
        let node = Node::builder().start().await?;
        if setup.work == Work::Channels {
            return receive_patterns(&node, setup, sink).await;
        }
        let mut tasks = JoinSet::new();
        for _ in 0..setup.receivers() {
            let mut builder = node.receiver(format!("{}/bench/0/0", setup.address)).from(Start::Earliest);
            if setup.work == Work::Filter {
                builder = builder.filter(format!("key == '{WANTED_KEY}'"));
            }
            tasks.spawn(receive_channel(builder.open().await?, sink.tally(1)));
        }
        sink.ready()?;
        tasks.join_all().await.into_iter().collect()
    }
}

async fn receive_channel(mut receiver: Receiver, mut tally: Tally) -> Result<Tally> {
    while tally.expects_more() {
        tally.add(&receiver.recv().await?.context("the channel is sealed")?.payload);
    }
    Ok(tally)
}

async fn receive_patterns(node: &Node, setup: &Setup, sink: &Sink<'_>) -> Result<Vec<Tally>> {
    let mut tasks = JoinSet::new();
    for group in 0..setup.channels() / CHANNELS_PER_PATTERN {
        let pattern = format!("{}/bench/{group}/*", setup.address);
        let mut receiver = node.receiver_of(pattern).from(Start::Last(1)).open().await?;
        for _ in 0..CHANNELS_PER_PATTERN {
            receiver.recv().await?.context("a first record is missing")?;
        }
        let mut tally = sink.tally(CHANNELS_PER_PATTERN);
        tasks.spawn(async move {
            while tally.expects_more() {
                tally.add(&receiver.recv().await?.context("the receiver has ended")?.record.payload);
            }
            Ok(tally)
        });
    }
    sink.ready()?;
    tasks.join_all().await.into_iter().collect()
}
