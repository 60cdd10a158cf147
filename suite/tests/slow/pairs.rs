//! Every option of a channel with every use of it, from one table.

use std::time::Duration;

use netchan_node::api::prelude::{
    Compression, EncryptionKey, Error, Json, Lz4, NewRecord, Settings, Start, Typed, TypedBuilder,
};
use netchan_pipeline::Selection;
use netchan_pipeline::copy::{Collector, Copier, Options};
use netchan_tokio::{Node, SenderBuilder, Worker};

use self::Choice::{ByName, Codec, Compressed, Encrypted, Partitions, Pattern};
use self::Use::{Call, CallInMemory, CopyAll, CopyOne, DeadJobs, Receive, Results, Work, WorkOnDead};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Choice {
    /// JSON instead of postcard.
    Codec,
    /// Both batches and values.
    Compressed,
    Encrypted,
    Partitions,
    /// Receivers, workers and copies select the channel by a pattern.
    Pattern,
    /// The channel is found in the cluster, without an address.
    ByName,
}

#[derive(Clone, Copy, Debug)]
enum Use {
    Receive,
    Work,
    Call,
    CallInMemory,
    Results,
    DeadJobs,
    WorkOnDead,
    CopyOne,
    CopyAll,
}

/// A pair works, or is refused with an error that has this text.
type Expected = Result<(), &'static str>;
const OK: Expected = Ok(());
const NO_PATTERN: Expected = Err("a channel name cannot contain '*'");

const USES: [Use; 9] = [Receive, Work, Call, CallInMemory, Results, DeadJobs, WorkOnDead, CopyOne, CopyAll];
/// Encryption depends on names and headers, so it is also combined with each other option.
const TABLE: [(&[Choice], [Expected; 9]); 11] = [
    (&[Codec], [OK; 9]),
    (&[Compressed], [OK; 9]),
    (&[Encrypted], [OK; 9]),
    (&[Partitions], [OK; 9]),
    (&[Pattern], [OK, OK, OK, OK, OK, OK, OK, NO_PATTERN, OK]),
    (&[ByName], [OK; 9]),
    (&[Encrypted, Codec], [OK; 9]),
    (&[Encrypted, Compressed], [OK; 9]),
    (&[Encrypted, Partitions], [OK; 9]),
    (&[Encrypted, Pattern], [OK, OK, OK, OK, OK, OK, OK, NO_PATTERN, OK]),
    (&[Encrypted, ByName], [OK; 9]),
];

const PATIENCE: Duration = Duration::from_secs(120);
const JOBS: &str = "q/jobs";

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// NC-VAL-018, NC-VAL-019, NC-VAL-020, NC-VAL-021, NC-VAL-024
#[tokio::test]
async fn every_option_works_with_every_use() {
    let mut failures = Vec::new();
    for (choices, row) in TABLE {
        let cells = USES.map(|used| {
            let cell = async move { Cell::new(choices).await?.run(used).await };
            tokio::spawn(async { tokio::time::timeout(PATIENCE, cell).await? })
        });
        for ((cell, used), expected) in cells.into_iter().zip(USES).zip(row) {
            let found: Outcome = cell.await.unwrap_or_else(|panic| Err(panic.into()));
            match (found.map_err(|error| error.to_string()), expected) {
                (Ok(()), Ok(())) => {}
                (Err(error), Err(text)) if error.contains(text) => {}
                (found, _) => failures.push(format!("{choices:?} with {used:?}: {found:?}")),
            }
        }
    }
    assert!(failures.is_empty(), "{} pairs fail:\n{}", failures.len(), failures.join("\n"));
}

/// Gives a builder the codec and the transforms of the cell.
macro_rules! typed {
    ($cell:expr, $builder:expr) => {
        $cell.transformed(if $cell.has(Codec) { $builder.typed_as(Json) } else { $builder.typed() })
    };
}

/// Sorted, and long enough to be compressed.
fn jobs() -> [String; 4] {
    ["a", "b", "c", "d"].map(|letter| letter.repeat(300))
}

fn results() -> [String; 4] {
    jobs().map(|job| job.to_uppercase())
}

/// Two members of a cluster: one has the channel, the other one uses it.
struct Cell {
    choices: &'static [Choice],
    holder: Node,
    user: Node,
    _dir: tempfile::TempDir,
}

impl Cell {
    async fn new(choices: &'static [Choice]) -> Outcome<Cell> {
        let dir = tempfile::tempdir()?;
        let member = |name: &str, seed: Option<String>| {
            let builder = Node::builder().data_dir(dir.path().join(name)).listen("127.0.0.1:0");
            builder.token(dir.path().display().to_string()).join(seed).start()
        };
        let holder = member("holder", None).await?;
        let user = member("user", Some(holder.local_addr().unwrap().to_string())).await?;
        while user.members()?.list().iter().all(|member| member.node != holder.id()) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        if choices.contains(&ByName) {
            holder.create(JOBS, Settings::default()).await?;
        }
        Ok(Cell { choices, holder, user, _dir: dir })
    }

    async fn run(self, used: Use) -> Outcome {
        if !matches!(used, Call | CallInMemory) {
            self.send().await?;
        }
        match used {
            Receive => assert_eq!(self.receive(&self.all_logs(&self.source("")), None).await?, jobs()),
            Work => assert_eq!(answer(&self.worker("").await?).await?, jobs()),
            Call | CallInMemory => {
                let worker = self.worker("").await?;
                let (answers, _) = tokio::try_join!(self.call(used), answer(&worker))?;
                assert_eq!(answers, results());
            }
            Results => {
                answer(&self.worker("").await?).await?;
                assert_eq!(self.receive(&self.source(".results"), None).await?, results());
            }
            DeadJobs => {
                fail(&self.worker("").await?).await?;
                assert_eq!(self.receive(&self.source(".dead"), None).await?, jobs());
            }
            WorkOnDead => {
                fail(&self.worker("").await?).await?;
                assert_eq!(answer(&self.worker(".dead").await?).await?, jobs());
                assert_eq!(self.receive(&self.source(".dead.results"), None).await?, results());
            }
            CopyOne => {
                self.copy().await?;
                assert_eq!(self.receive(&self.all_logs("copy"), Some(JOBS)).await?, jobs());
            }
            CopyAll => {
                let mut from = Selection::new(self.all_logs(&self.source("")));
                from.follows = false;
                let (node, to) = (&self.user, "copy".parse()?);
                Collector::open(node, &from, node, to, Settings::default()).await?.run().await?;
                assert_eq!(self.receive("copy", Some(self.selected())).await?, jobs());
            }
        }
        Ok(())
    }

    fn has(&self, choice: Choice) -> bool {
        self.choices.contains(&choice)
    }

    fn transformed<B>(&self, builder: TypedBuilder<B, String>) -> TypedBuilder<B, String> {
        let builder = if self.has(Compressed) { builder.transform(Lz4) } else { builder };
        if self.has(Encrypted) { builder.encrypt(&EncryptionKey::new([7; 32])) } else { builder }
    }

    fn target(&self, name: &str) -> String {
        if self.has(ByName) { name.into() } else { format!("{}/{name}", self.holder.local_addr().unwrap()) }
    }

    fn selected(&self) -> &'static str {
        if self.has(Pattern) { "q/*" } else { JOBS }
    }

    fn source(&self, ending: &str) -> String {
        self.target(self.selected()) + ending
    }

    fn all_logs(&self, target: &str) -> String {
        if self.has(Partitions) { format!("{target}@*") } else { target.into() }
    }

    fn sender(&self) -> TypedBuilder<SenderBuilder, String> {
        let builder = self.user.sender(self.target(JOBS));
        let builder = if self.has(ByName) { builder.in_cluster().create(false) } else { builder };
        let builder = if self.has(Compressed) { builder.compression(Compression::Lz4) } else { builder };
        typed!(self, builder)
    }

    async fn send(&self) -> Result<(), Error> {
        let bare = NewRecord::default;
        // A sender's headers may have the names of labels.
        let labels = bare().key("k").header("job", "1").header("group", "g").delay(Duration::ZERO);
        let records =
            jobs().into_iter().zip([bare(), bare().header("deadline", "May"), bare().key(""), labels]);
        if self.has(Partitions) {
            let sender = self.sender().partitions(2).open().await?;
            for (job, with) in records {
                sender.send_with(&job, with).await?;
            }
            return sender.flush().await;
        }
        let sender = self.sender().open().await?;
        for (job, with) in records {
            sender.send_with(&job, with).await?;
        }
        sender.flush().await
    }

    async fn call(&self, used: Use) -> Result<Vec<String>, Error> {
        if self.has(Pattern) {
            // Only the workers can have a pattern: a job goes into one channel.
            let error = self.user.sender(self.source("")).open().await.unwrap_err();
            assert!(error.to_string().contains("cannot contain '*'"), "{error}");
        }
        let (partitioned, single);
        let calls = if self.has(Partitions) {
            partitioned = self.sender().partitions(2).open().await?;
            jobs().map(|job| partitioned.call::<String>(&job))
        } else {
            single = self.sender().open().await?;
            jobs().map(|job| single.call::<String>(&job))
        };
        let mut answers = Vec::new();
        for (call, has_timeout) in calls.into_iter().zip([false, false, true, true]) {
            let call = if matches!(used, CallInMemory) { call.in_memory() } else { call };
            answers.push(if has_timeout { call.timeout(PATIENCE) } else { call }.await?);
        }
        Ok(answers)
    }

    async fn worker(&self, ending: &str) -> Result<Typed<Worker, String>, Error> {
        typed!(self, self.user.worker(self.source(ending)).attempts(1).lease(PATIENCE)).open().await
    }

    async fn copy(&self) -> Outcome {
        let mut endings = vec![""];
        if self.has(Partitions) {
            self.user.sender("copy").partitions(2).open().await?;
            endings = vec!["@0", "@1"];
        }
        for ending in endings {
            let options = Options::new(self.source(ending).parse()?, format!("copy{ending}").parse()?);
            Copier::open(&self.user, &self.user, options, drop).await?.run().await?;
        }
        Ok(())
    }

    /// Returns as many values as there are jobs, sorted.
    async fn receive(&self, target: &str, origin: Option<&str>) -> Result<Vec<String>, Error> {
        let (mut values, origin) = (Vec::new(), origin.filter(|_| self.has(Encrypted)).into_iter());
        if target.contains('*') {
            let builder = typed!(self, self.user.receiver_of(target)).from(Start::Earliest);
            let mut receiver = origin.fold(builder, TypedBuilder::origin).open().await?;
            for _ in jobs() {
                values.push(receiver.recv().await?.unwrap().value);
            }
        } else {
            let builder = typed!(self, self.user.receiver(target)).from(Start::Earliest);
            let mut receiver = origin.fold(builder, TypedBuilder::origin).open().await?;
            for _ in jobs() {
                values.push(receiver.recv().await?.unwrap().value);
            }
        }
        values.sort();
        Ok(values)
    }
}

/// Gives each job its result, and returns the jobs, sorted.
async fn answer(worker: &Typed<Worker, String>) -> Result<Vec<String>, Error> {
    let mut values = Vec::new();
    for _ in jobs() {
        let job = worker.next().await?.unwrap();
        let result = job.value.to_uppercase();
        values.push(job.value.clone());
        job.done_with(&result).await?;
    }
    values.sort();
    Ok(values)
}

async fn fail(worker: &Typed<Worker, String>) -> Result<(), Error> {
    for _ in jobs() {
        worker.next().await?.unwrap().failed("it is broken").await?;
    }
    Ok(())
}

#[test]
fn a_call_goes_to_the_partition_of_its_key() {
    let dir = tempfile::tempdir().unwrap();
    let node = netchan_std::Node::builder().data_dir(dir.path()).start().unwrap();
    let jobs = node.sender("jobs").partitions(4).open().unwrap();
    let (worker, keys) = (node.worker("jobs").open().unwrap(), ["a", "a", "b", "c"]);
    let worker = std::thread::spawn(move || {
        for _ in keys {
            let job = worker.next().unwrap().unwrap();
            let channel = job.channel().to_string();
            job.done_with(channel).unwrap();
        }
    });
    for key in keys {
        let answer = jobs.call(NewRecord::new("").key(key)).timeout(PATIENCE).wait().unwrap();
        assert_eq!(answer.payload, format!("jobs@{}", jobs.count().of_key(key.as_bytes())));
    }
    worker.join().unwrap();
}
