//! netchan on tokio, with one `send` for each record.

use std::sync::{Arc, Mutex};

use anyhow::{Context, Result};
use futures_util::{StreamExt, TryStreamExt, stream};
use netchan::{Durability, Node, PatternReceiver, Receiver, RecordRef, Start, TlsMode};
use tokio::task::JoinSet;

use super::{About, Case, Program, Setup, Sink, Source, System, Tally, Variant, Work};
use crate::streams::case::{KEY, WANTED_KEY};

/// Channels that are created at the same time.
const MAX_OPENING: usize = 32;

#[derive(Clone, Copy, PartialEq)]
pub enum Netchan {
    /// The sender's process is the node, with the default durability. The receiver calls `recv` for each record.
    Sync,
    /// The receiver borrows its records, as the clients of RabbitMQ and Redis do here.
    #[cfg_attr(not(feature = "borrowed"), expect(dead_code))]
    Borrowed,
    Tls,
    #[cfg_attr(not(feature = "borrowed"), expect(dead_code))]
    BorrowedTls,
    /// The receiver is that of a pattern.
    Pattern,
    /// The receiver is a worker that does one job at a time.
    Worker,
    /// The durability that is closest to the defaults of the other systems.
    Os,
    /// The sender publishes to a `netchan serve`, as it does to the servers of the other systems.
    Remote,
}

impl System for Netchan {
    fn about(&self) -> About {
        let (id, name, durability) = match self {
            Netchan::Sync => ("netchan", "netchan", "fdatasync"),
            Netchan::Borrowed => ("netchan-borrowed", "netchan, borrowed", "fdatasync"),
            Netchan::Tls => ("netchan-tls", "netchan, TLS", "fdatasync"),
            Netchan::BorrowedTls => ("netchan-borrowed-tls", "netchan, borrowed, TLS", "fdatasync"),
            Netchan::Pattern => ("netchan-pattern", "netchan, pattern", "fdatasync"),
            Netchan::Worker => ("netchan-worker", "netchan, worker", "fdatasync"),
            Netchan::Os => ("netchan-os", "netchan Os", "page cache"),
            Netchan::Remote => ("netchan-remote", "netchan, remote publisher", "fdatasync"),
        };
        About { id, name, durability, server: matches!(self, Netchan::Remote).then_some(Program::Netchan) }
    }

    fn lacks(&self, case: &Case) -> Option<&'static str> {
        let is_distant = (case.work, case.variant) == (Work::Stream, Variant::Distant);
        match self {
            Netchan::Sync => None,
            Netchan::Borrowed => matches!(case.work, Work::Publish | Work::Delay).then_some("as with `recv`"),
            Netchan::Tls if is_distant => None,
            Netchan::Tls | Netchan::BorrowedTls => super::with_tls(case),
            Netchan::Pattern | Netchan::Worker => (!is_distant).then_some("only measured at a distance"),
            Netchan::Os | Netchan::Remote => super::differs_in_writes(case),
        }
    }

    fn has_baseline(&self) -> bool {
        *self != Netchan::Remote
    }

    #[tokio::main(worker_threads = 1)]
    async fn send(&self, setup: &Setup, source: &mut Source) -> Result<()> {
        let holder = Node::builder()
            .data_dir(&setup.dir)
            .listen(setup.behind_proxy.unwrap_or(setup.address).to_string());
        let remote = format!("{}/", setup.address);
        let (node, prefix, _holder) = match self {
            Netchan::Remote => (Node::builder(), remote, None),
            // The records travel through the proxy to a second node in this process.
            _ if setup.behind_proxy.is_some() => (Node::builder(), remote, Some(holder.start().await?)),
            _ => (holder, String::new(), None),
        };
        let node = node.start().await?;
        let durability = if *self == Netchan::Os { Durability::Os } else { Durability::Sync };
        let opening = (0..setup.channels()).map(async |channel| {
            let name = format!("{prefix}bench/{channel}");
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
                _ => (&senders[record.topic], (setup.variant == Variant::Keys).then_some(KEY)),
            };
            let sent =
                sender.send(RecordRef { payload: record.payload, key, ..RecordRef::default() }).await?;
            if record.is_last() {
                last.push(sent);
            }
        }
        for sent in last {
            match self {
                Netchan::Os => sent.written().await?,
                _ => sent.durable().await?,
            };
        }
        source.finish()
    }

    fn receive(&self, setup: &Setup, sink: &Sink) -> Result<Vec<Tally>> {
        sink.on_tokio(self.run_receivers(setup, sink))
    }
}

impl Netchan {
    async fn run_receivers(self, setup: &Setup, sink: &Sink<'_>) -> Result<Vec<Tally>> {
        let tls = if matches!(self, Netchan::Tls | Netchan::BorrowedTls) {
            TlsMode::Always
        } else {
            TlsMode::Never
        };
        let node = Node::builder().tls(tls).start().await?;
        let (mut tasks, channel) = (JoinSet::new(), format!("{}/bench/0", setup.address));
        if setup.work == Work::Channels || self == Netchan::Pattern {
            let pattern = node.receiver_of(format!("{}/bench/*", setup.address));
            let mut receiver = pattern.from(Start::Last(1)).open().await?;
            for _ in (0..setup.channels()).filter(|_| setup.work == Work::Channels) {
                receiver.recv().await?.context("a first record is missing")?;
            }
            tasks.spawn(self.receive_pattern(receiver, sink.tally(setup.channels())));
        } else if self == Netchan::Worker {
            tasks.spawn(work(node.worker(channel).open().await?, sink.tally(1)));
        } else {
            for _ in 0..setup.receivers() {
                let mut builder = node.receiver(&channel).from(Start::Earliest);
                if setup.work == Work::Filter {
                    builder = builder.filter(format!("key == '{WANTED_KEY}'"));
                }
                tasks.spawn(self.receive_channel(builder.open().await?, sink.tally(1)));
            }
        }
        sink.ready()?;
        tasks.join_all().await.into_iter().collect()
    }

    async fn receive_channel(self, mut receiver: Receiver, mut tally: Tally) -> Result<Tally> {
        #[cfg(feature = "borrowed")]
        while matches!(self, Netchan::Borrowed | Netchan::BorrowedTls) && tally.expects_more() {
            let batch = receiver.recv_borrowed(usize::MAX).await?.context("the channel is sealed")?;
            batch.iter().for_each(|record| tally.add(record.payload));
        }
        while tally.expects_more() {
            tally.add(&receiver.recv().await?.context("the channel is sealed")?.payload);
        }
        Ok(tally)
    }

    async fn receive_pattern(self, mut receiver: PatternReceiver, mut tally: Tally) -> Result<Tally> {
        #[cfg(feature = "borrowed")]
        while self == Netchan::Borrowed && tally.expects_more() {
            let batch = receiver.recv_borrowed(usize::MAX).await?.context("the receiver has ended")?;
            batch.iter().for_each(|record| tally.add(record.payload));
        }
        while tally.expects_more() {
            tally.add(&receiver.recv().await?.context("the receiver has ended")?.record.payload);
        }
        Ok(tally)
    }
}

async fn work(worker: netchan::Worker, tally: Tally) -> Result<Tally> {
    let (tally, (finish, mut finished)) =
        (Arc::new(Mutex::new(tally)), tokio::sync::mpsc::unbounded_channel());
    let working = worker.run(1, move |job| {
        let mut tally = tally.lock().expect("no job has panicked");
        tally.add(&job.payload);
        std::future::ready(if tally.expects_more() {
            Ok(())
        } else {
            finish.send(std::mem::take(&mut *tally))
        })
    });
    tokio::select! {
        Err(error) = working => Err(error.into()),
        tally = finished.recv() => tally.context("the worker has ended"),
    }
}
