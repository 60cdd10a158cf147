//! The processes that the benchmark starts and kills. They also build with a release.

use std::io::Write;
use std::time::{Duration, Instant};

#[cfg(not(released))]
use netchan_tokio as netchan;
#[cfg(released)]
use released as netchan;

use netchan::{Node, Start};

use crate::{AT_A_TIME, Outcome, RECORD};

/// Runs a node. It prints its address, and answers each command on stdin with a number.
pub(crate) async fn node(dir: &str, listen: &str) -> Outcome<()> {
    let node = Node::builder().data_dir(dir).listen(listen).start().await?;
    let address = node.local_addr().ok_or("not listening")?;
    println!("{address}");
    for line in std::io::stdin().lines() {
        let line = line?;
        let (command, count) = line.split_once(' ').ok_or("no count")?;
        let (count, began) = (count.parse()?, Instant::now());
        let time = match command {
            "create" => each(&node, count, send).await.map(|()| began.elapsed())?,
            "list" if node.channels("").await?.len() == count => began.elapsed(),
            "one" => one_record(&node, &address.to_string(), count).await?,
            #[cfg(not(released))]
            "expire" => expire(&node, count).await?,
            _ => return Err(format!("{line} has failed").into()),
        };
        println!("{}", time.as_secs_f64());
    }
    Ok(())
}

async fn send(node: Node, number: usize) -> Outcome<()> {
    node.sender(format!("chat/{number}")).open().await?.send(RECORD).await?.durable().await?;
    Ok(())
}

async fn each<F>(
    node: &Node,
    count: usize,
    work: impl Fn(Node, usize) -> F + Copy + Send + 'static,
) -> Outcome<()>
where
    F: Future<Output = Outcome<()>> + Send,
{
    let mut tasks = tokio::task::JoinSet::new();
    for first in 0..AT_A_TIME {
        let node = node.clone();
        tasks.spawn(async move {
            for number in (first..count).step_by(AT_A_TIME) {
                work(node.clone(), number).await?;
            }
            Ok(())
        });
    }
    tasks.join_all().await.into_iter().collect()
}

/// The median time from a send into an idle channel until a projection has committed it.
async fn one_record(node: &Node, address: &str, count: usize) -> Outcome<Duration> {
    let mut all = Node::builder()
        .start()
        .await?
        .receiver_of(format!("{address}/chat/*"))
        .from(Start::Latest)
        .cursor("first")
        .open()
        .await?;
    let mut times = Vec::new();
    for number in (0..count).step_by(count.div_ceil(1000)) {
        let began = Instant::now();
        send(node.clone(), number).await?;
        let received = all.recv().await?.ok_or("the pattern has ended")?;
        assert_eq!((received.channel.to_string(), received.record.offset.0), (format!("chat/{number}"), 1));
        all.commit_received().await?;
        times.push(began.elapsed());
    }
    times.sort();
    Ok(times[times.len() / 2])
}

/// Gives all channels the same date, and returns the time from then until the last is gone.
#[cfg(not(released))]
async fn expire(node: &Node, count: usize) -> Outcome<Duration> {
    let date = std::time::SystemTime::now() + Duration::from_millis(2000 + count as u64);
    each(node, count, move |node, number| async move {
        node.change(format!("chat/{number}"), netchan::Settings::default().expire_at(Some(date.into())))
            .await?;
        Ok(())
    })
    .await?;
    while node.own_status().await?.counters.channels() != Some(0) {
        std::thread::sleep(Duration::from_micros(10 * count as u64));
    }
    Ok(date.elapsed()?)
}

/// Appends the channel of each record to a file, and commits after each batch.
pub(crate) async fn projection(address: &str, cursor: &str, file: &str) -> Outcome<()> {
    let mut file = std::fs::File::options().append(true).create(true).open(file)?;
    let all = Node::builder().start().await?.receiver_of(format!("{address}/chat/*"));
    let mut all = all.from(Start::Earliest).cursor(cursor).follow(false).open().await?;
    while let batch @ [_, ..] = &all.recv_batch(1000).await?[..] {
        // Lines of 16 bytes never span two pages, between which a kill could cut a write.
        file.write_all(
            batch.iter().map(|it| format!("{:15}\n", it.channel.as_str())).collect::<String>().as_bytes(),
        )?;
        all.commit_received().await?;
    }
    Ok(())
}
