//! Core NATS through `async-nats`. A channel is a subject.

use anyhow::{Context, Result};
use async_nats::{Client, ConnectOptions, Subject};
use bytes::Bytes;
use futures_util::StreamExt;
use tokio::task::JoinSet;

use super::{About, Case, Program, Setup, Sink, Source, System, Tally, without_storage};

pub const ALL_SUBJECTS: &str = "b.*";
/// The client drops messages when a subscription has this many unread ones.
const SUBSCRIPTION_CAPACITY: usize = 1 << 26;

pub struct Nats;

impl System for Nats {
    fn about(&self) -> About {
        About { id: "nats", name: "core NATS", durability: "not stored", server: Some(Program::Nats) }
    }

    fn lacks(&self, case: &Case) -> Option<&'static str> {
        without_storage(case.work)
    }

    #[tokio::main(flavor = "current_thread")]
    async fn send(&self, setup: &Setup, source: &mut Source) -> Result<()> {
        let client = connect(setup).await?;
        let subjects: Vec<_> = (0..setup.topics()).map(subject).collect();
        source.ready()?;
        while let Some(record) = source.next() {
            client.publish(subjects[record.topic].clone(), Bytes::copy_from_slice(record.payload)).await?;
            if setup.is_paced() {
                client.flush().await?;
            }
        }
        round_trip(&client).await?;
        source.finish()
    }

    fn receive(&self, setup: &Setup, sink: &Sink) -> Result<Vec<Tally>> {
        sink.on_tokio(async {
            let mut tasks = JoinSet::new();
            for _ in 0..setup.receivers() {
                let client = connect(setup).await?;
                let mut messages = client.subscribe(ALL_SUBJECTS).await?;
                round_trip(&client).await?;
                let mut tally = sink.tally(setup.channels());
                tasks.spawn(async move {
                    while tally.expects_more() {
                        tally.add(&messages.next().await.context("the subscription has ended")?.payload);
                    }
                    Ok(tally)
                });
            }
            sink.ready()?;
            tasks.join_all().await.into_iter().collect()
        })
    }
}

pub fn subject(topic: usize) -> Subject {
    format!("b.{topic}").into()
}

pub async fn connect(setup: &Setup) -> Result<Client> {
    let options = ConnectOptions::new().subscription_capacity(SUBSCRIPTION_CAPACITY);
    Ok(options.connect(setup.address.to_string()).await?)
}

/// Waits until the server has handled all earlier commands. `flush` only writes them to the socket.
async fn round_trip(client: &Client) -> Result<()> {
    let inbox = client.new_inbox();
    let mut echo = client.subscribe(inbox.clone()).await?;
    client.publish(inbox, Bytes::new()).await?;
    echo.next().await.context("the connection has ended")?;
    Ok(())
}
