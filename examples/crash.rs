//! A sender and a receiver in two processes. Each is killed once, and every record still arrives once and in order:
//! `cargo run -p netchan --example crash`.
//!
//! [`send`] and [`receive`] use netchan. The rest starts them as processes, kills them, and checks what they print.

use std::io::{BufRead, BufReader, Lines};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use netchan::{Node, Start};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const ORDERS: usize = 10_000;
/// The receiver fails if no order comes for this long.
const PATIENCE: Duration = Duration::from_secs(60);

/// Keeps the channel `orders` in `directory`, and serves it. Prints its address, and then how many orders are on disk.
async fn send(directory: &str, address: &str) -> Result<()> {
    let node = Node::builder().data_dir(directory).listen(address).start().await?;
    let orders = node.sender("orders").open().await?;
    println!("{}", node.local_addr().ok_or("not listening")?);

    // After a crash, the end of the channel says where to continue.
    let stored = node.info("orders").await?.next.0 as usize;
    println!("{stored}");
    for number in stored + 1..=ORDERS {
        let sent = orders.send(format!("order {number}")).await?;
        if number % 100 == 0 {
            sent.durable().await?; // this order and all before it would survive a power failure
            println!("{number}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
    std::future::pending().await // receivers can read for as long as the node runs
}

/// Prints each order with the position after it. While the sender is down, `recv` waits and reconnects.
async fn receive(address: &str, start: Start) -> Result<()> {
    let node = Node::builder().start().await?;
    let mut orders = node.receiver(format!("{address}/orders")).from(start).open().await?;
    while let Some(order) = tokio::time::timeout(PATIENCE, orders.recv()).await?? {
        // A real program saves the position in the same transaction as its work.
        let position = orders.position().ok_or("no position")?;
        println!("{position} {}", str::from_utf8(&order.payload)?);
    }
    Ok(())
}

fn kill_and_check() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let directory = directory.path().to_str().ok_or("the temporary directory's name is not UTF-8")?;
    let mut sender = Process::start(&["--send", directory, "127.0.0.1:0"])?;
    let address = sender.line()?;
    let mut receiver = Process::start(&["--receive", &address])?;
    println!("The sender on {address} sends {ORDERS} orders, and the receiver reads them.");
    let mut received = receiver.lines(ORDERS / 3)?;

    let acknowledged: usize = sender.kill()?.last().ok_or("nothing was sent")?.parse()?;
    println!("Killed the sender after {acknowledged} orders were acknowledged.");
    let mut sender = Process::start(&["--send", directory, &address])?;
    let (_address, stored): (_, usize) = (sender.line()?, sender.line()?.parse()?);
    println!("Started it again: its disk has {stored} orders.");
    assert!(stored >= acknowledged, "acknowledged orders were lost");
    received.extend(receiver.lines(ORDERS / 3)?);

    received.extend(receiver.kill()?);
    println!("Killed the receiver after {} orders.", received.len());
    let (position, _) = received.last().and_then(|line| line.split_once(' ')).ok_or("no position")?;
    let mut receiver = Process::start(&["--receive", &address, position])?;
    println!("Started it again from its last position.");
    received.extend(receiver.lines(ORDERS - received.len())?);

    for (line, number) in received.iter().zip(1..) {
        assert!(line.ends_with(&format!(" order {number}")), "expected order {number}, but got {line}");
    }
    println!("All {} orders arrived, each once and in order.", received.len());
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["--send", directory, address] => send(directory, address).await,
        ["--receive", address] => receive(address, Start::Earliest).await,
        ["--receive", address, position] => receive(address, Start::Resume(position.parse()?)).await,
        _ => kill_and_check(),
    }
}

/// Another run of this program, which ends when it is dropped.
struct Process {
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Process {
    fn start(arguments: &[&str]) -> Result<Process> {
        let mut child =
            Command::new(std::env::current_exe()?).args(arguments).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(child.stdout.take().ok_or("no output")?).lines();
        Ok(Process { child, output })
    }

    fn line(&mut self) -> Result<String> {
        Ok(self.output.next().ok_or("the process has ended")??)
    }

    fn lines(&mut self, count: usize) -> Result<Vec<String>> {
        (0..count).map(|_| self.line()).collect()
    }

    /// Sends SIGKILL, and returns the rest of what the process had printed.
    fn kill(mut self) -> Result<Vec<String>> {
        self.child.kill()?;
        self.output.by_ref().map(|line| Ok(line?)).collect()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = (self.child.kill(), self.child.wait());
    }
}
