//! netchan over HTTP: workers that take 100 jobs with one request, and answer them with the next. Jobs and answers are durable.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use netchan::{Node, Sender};
use netchan_http::{Server, Service};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use super::queue::{Queue, SIZE};

/// Each waits for its answers before it takes more. JetStream's one consumer does not wait, and has 200 jobs on their way.
const WORKERS: usize = 2;

pub struct Jobs {
    sender: Sender,
    server: Server,
    _node: Node,
    _dir: tempfile::TempDir,
}

impl Jobs {
    pub async fn start() -> Result<Jobs> {
        let dir = tempfile::tempdir()?;
        let node = Node::builder().data_dir(dir.path()).start().await?;
        let server = Server::builder("127.0.0.1:0").bind().await?;
        server.serve(Service::builder(&node).open()?)?;
        Ok(Jobs { sender: node.sender("jobs").open().await?, server, _node: node, _dir: dir })
    }
}

#[derive(Deserialize)]
struct Taken {
    jobs: Vec<Job>,
}

#[derive(Deserialize)]
struct Job {
    receipt: String,
    payload: String,
}

#[derive(Deserialize)]
struct Answered {
    answers: Vec<Status>,
}

#[derive(Deserialize)]
struct Status {
    status: String,
}

struct Worker(BufReader<TcpStream>);

impl Worker {
    async fn connect(address: SocketAddr) -> Result<Worker> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        Ok(Worker(BufReader::new(socket)))
    }

    async fn post<T: DeserializeOwned>(&mut self, path: &str, body: &str) -> Result<T> {
        let head = format!("POST /v1/{path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}", body.len());
        self.0.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await?;
        let mut head = String::new();
        while self.0.read_line(&mut head).await? > "\r\n".len() {}
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.context("a response without a length")?.parse()?];
        self.0.read_exact(&mut body).await?;
        ensure!(head.starts_with("HTTP/1.1 200"), "{}", String::from_utf8_lossy(&body));
        Ok(serde_json::from_slice(&body)?)
    }

    /// Takes jobs and answers them, and returns their number.
    async fn work(&mut self, most: usize, answer: fn(&Job) -> Value) -> Result<usize> {
        let Taken { jobs } = self.post(&format!("jobs/jobs?max={most}"), "").await?;
        ensure!(jobs.iter().all(|job| job.payload.len() == SIZE), "a job has another payload");
        let body = json!({"answers": jobs.iter().map(answer).collect::<Value>()}).to_string();
        let Answered { answers } = self.post("answers/jobs", &body).await?;
        ensure!(answers.iter().all(|answer| answer.status == "ok"), "an answer had no effect");
        Ok(answers.len())
    }
}

impl Queue for Jobs {
    async fn work(&self, jobs: usize) -> Result<()> {
        let address = self.server.local_addr();
        let working = tokio::spawn(async move {
            let (done, all_done) = (AtomicUsize::new(0), tokio::sync::Notify::new());
            let work = async |_| -> Result<()> {
                let mut worker = Worker::connect(address).await?;
                loop {
                    let count =
                        worker.work(100, |job| json!({"receipt": job.receipt, "action": "done"})).await?;
                    if done.fetch_add(count, Ordering::Relaxed) + count == jobs {
                        all_done.notify_one();
                        return Ok(());
                    }
                }
            };
            // The other workers wait in a long poll then.
            tokio::select! {
                ended = try_join_all((0..WORKERS).map(work)) => ended.map(drop),
                () = all_done.notified() => Ok(()),
            }
        });
        for _ in 0..jobs {
            self.sender.send([b'x'; SIZE]).await?;
        }
        working.await?
    }

    async fn call(&self, calls: usize, times: &mut Vec<Duration>) -> Result<()> {
        let mut worker = Worker::connect(self.server.local_addr()).await?;
        let echo =
            |job: &Job| json!({"receipt": job.receipt, "action": "done", "result": {"payload": job.payload}});
        let working = tokio::spawn(async move { while worker.work(1, echo).await.is_ok() {} });
        for _ in 0..calls {
            let began = Instant::now();
            self.sender.call([b'x'; SIZE]).await?;
            times.push(began.elapsed());
        }
        working.abort();
        let _ = working.await;
        Ok(())
    }
}
