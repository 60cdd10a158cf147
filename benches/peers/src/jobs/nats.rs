//! NATS: JetStream with a work queue, stored in files, its default; and core NATS, which stores nothing.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use async_nats::jetstream::{self, consumer::pull, stream};
use futures_util::StreamExt;

use super::queue::{Queue, SIZE};

/// Messages that wait for their acknowledgement at the same time.
const AT_ONCE: usize = 1000;

pub struct JetStream {
    context: jetstream::Context,
    client: async_nats::Client,
}

impl JetStream {
    pub async fn connect(address: SocketAddr) -> Result<JetStream> {
        let client = async_nats::connect(address.to_string()).await?;
        let context = jetstream::new(client.clone());
        let _ = context.delete_stream("jobs").await;
        let retention = stream::RetentionPolicy::WorkQueue;
        let config = stream::Config { name: "jobs".into(), retention, ..stream::Config::default() };
        context.create_stream(config).await?;
        Ok(JetStream { context, client })
    }
}

impl Queue for JetStream {
    async fn work(&self, jobs: usize) -> Result<()> {
        let stream = self.context.get_stream("jobs").await?;
        let config = pull::Config { durable_name: Some("workers".into()), ..pull::Config::default() };
        let consumer = stream.create_consumer(config).await?;
        let working = tokio::spawn(async move {
            let mut messages = consumer.messages().await?;
            for left in (0..jobs).rev() {
                let message = messages.next().await.context("the consumer has ended")??;
                // The server handles answers in order, so it has all when it confirms the last.
                let answered = if left == 0 { message.double_ack().await } else { message.ack().await };
                answered.map_err(anyhow::Error::from_boxed)?;
            }
            anyhow::Ok(())
        });
        let mut acks = std::collections::VecDeque::new();
        for _ in 0..jobs {
            if acks.len() == AT_ONCE
                && let Some(ack) = acks.pop_front()
            {
                let ack: jetstream::context::PublishAckFuture = ack;
                ack.await?;
            }
            acks.push_back(self.context.publish("jobs", vec![b'x'; SIZE].into()).await?);
        }
        for ack in acks {
            ack.await?;
        }
        working.await?
    }

    /// A stored job, and an answer by core NATS.
    async fn call(&self, calls: usize, times: &mut Vec<Duration>) -> Result<()> {
        let consumer: jetstream::consumer::PullConsumer =
            self.context.get_consumer_from_stream("workers", "jobs").await?;
        let (answering, mut answers) = (self.client.clone(), self.client.subscribe("answers").await?);
        let working = tokio::spawn(async move {
            let mut messages = consumer.messages().await?;
            while let Some(message) = messages.next().await {
                let message = message?;
                answering.publish("answers", message.payload.clone()).await?;
                message.ack().await.map_err(anyhow::Error::from_boxed)?;
            }
            anyhow::Ok(())
        });
        for _ in 0..calls {
            let began = Instant::now();
            self.context.publish("jobs", vec![b'x'; SIZE].into()).await?.await?;
            answers.next().await.context("no answer")?;
            times.push(began.elapsed());
        }
        working.abort();
        let _ = working.await;
        Ok(())
    }
}

pub struct Core {
    caller: async_nats::Client,
    worker: async_nats::Client,
}

impl Core {
    pub async fn connect(address: SocketAddr) -> Result<Core> {
        Ok(Core {
            caller: async_nats::connect(address.to_string()).await?,
            worker: async_nats::connect(address.to_string()).await?,
        })
    }

    /// Answers requests until the task is aborted. The subject is new each time: the server learns late that a worker
    /// has ended, and what it sends there until then is lost.
    async fn answer(&self) -> Result<(async_nats::Subject, tokio::task::JoinHandle<()>)> {
        let subject = async_nats::Subject::from(self.worker.new_inbox());
        let mut requests = self.worker.queue_subscribe(subject.clone(), "workers".into()).await?;
        let worker = self.worker.clone();
        let working = tokio::spawn(async move {
            while let Some(request) = requests.next().await {
                if let Some(reply) = request.reply {
                    let _ = worker.publish(reply, request.payload).await;
                }
            }
        });
        // Unlike a flush, an answer shows that the server has the subscription.
        self.worker.request(subject.clone(), "".into()).await?;
        Ok((subject, working))
    }
}

impl Queue for Core {
    async fn work(&self, jobs: usize) -> Result<()> {
        let (subject, working) = self.answer().await?;
        let mut calls = futures_util::stream::FuturesUnordered::new();
        for _ in 0..jobs {
            if calls.len() == AT_ONCE {
                calls.next().await.transpose()?;
            }
            calls.push(self.caller.request(subject.clone(), vec![b'x'; SIZE].into()));
        }
        while calls.next().await.transpose()?.is_some() {}
        working.abort();
        let _ = working.await;
        Ok(())
    }

    async fn call(&self, calls: usize, times: &mut Vec<Duration>) -> Result<()> {
        let (subject, working) = self.answer().await?;
        for _ in 0..calls {
            let began = Instant::now();
            self.caller.request(subject.clone(), vec![b'x'; SIZE].into()).await?;
            times.push(began.elapsed());
        }
        working.abort();
        let _ = working.await;
        Ok(())
    }
}
