//! NATS JetStream through `async-nats`: one stream in files, pipelined acknowledgements, and ordered push
//! consumers, which acknowledge nothing. Channels and keys are subjects of that stream.

use std::collections::VecDeque;

use anyhow::{Context, Result};
use async_nats::jetstream::{self, consumer::push::OrderedConfig, stream};
use bytes::Bytes;
use futures_util::StreamExt;
use tokio::task::JoinSet;

use super::nats::{ALL_SUBJECTS, connect, subject};
use super::{About, Case, Program, Setup, Sink, Source, System, Tally, Work};
use crate::streams::case::WANTED_KEY;

const STREAM: &str = "bench";
/// Unacknowledged records. A distant sender has twice as many, which is netchan's largest window.
const WINDOW: usize = 4096;

pub enum JetStream {
    Default,
    /// With `sync_interval: always`.
    Syncing,
}

impl System for JetStream {
    fn about(&self) -> About {
        let (id, name, durability, server) = match self {
            JetStream::Default => ("jetstream", "JetStream", "page cache, sync every 2 min", Program::Nats),
            JetStream::Syncing => ("jetstream-sync", "JetStream, always", "fsync", Program::NatsSyncing),
        };
        About { id, name, durability, server: Some(server) }
    }

    fn lacks(&self, case: &Case) -> Option<&'static str> {
        super::differs_in_writes(case).filter(|_| matches!(self, JetStream::Syncing))
    }

    #[tokio::main(flavor = "current_thread")]
    async fn send(&self, setup: &Setup, source: &mut Source) -> Result<()> {
        let client = connect(setup).await?;
        let window = if setup.behind_proxy.is_some() { 2 * WINDOW } else { WINDOW };
        let context = jetstream::ContextBuilder::new().max_ack_inflight(2 * window).build(client.clone());
        let subjects = vec![ALL_SUBJECTS.into()];
        context.create_stream(stream::Config { name: STREAM.into(), subjects, ..Default::default() }).await?;
        let subjects: Vec<_> = (0..setup.topics()).map(subject).collect();
        let mut acks = VecDeque::new();
        source.ready()?;
        while let Some(record) = source.next() {
            let payload = Bytes::copy_from_slice(record.payload);
            acks.push_back(context.publish(subjects[record.topic].clone(), payload).await?);
            if setup.is_paced() {
                client.flush().await?;
            }
            if acks.len() > setup.window(window)
                && let Some(ack) = acks.pop_front()
            {
                ack.await?;
            }
        }
        for ack in acks {
            ack.await?;
        }
        source.finish()
    }

    fn receive(&self, setup: &Setup, sink: &Sink) -> Result<Vec<Tally>> {
        sink.on_tokio(async {
            let mut tasks = JoinSet::new();
            for _ in 0..setup.receivers() {
                let client = connect(setup).await?;
                let mut config = OrderedConfig { deliver_subject: client.new_inbox(), ..Default::default() };
                if setup.work == Work::Filter {
                    config.filter_subject = subject(WANTED_KEY).to_string();
                }
                let consumer =
                    jetstream::new(client.clone()).create_consumer_on_stream(config, STREAM).await?;
                let mut messages = consumer.messages().await?;
                client.flush().await?;
                let mut tally = sink.tally(setup.channels());
                tasks.spawn(async move {
                    while tally.expects_more() {
                        tally.add(&messages.next().await.context("the consumer has ended")??.payload);
                    }
                    Ok(tally)
                });
            }
            sink.ready()?;
            tasks.join_all().await.into_iter().collect()
        })
    }
}
