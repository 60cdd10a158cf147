//! The first program of the page.

use std::error::Error;
use std::time::Duration;

use netchan::Node;
use tokio::signal::unix::{SignalKind, signal};

async fn send_mail(text: Vec<u8>) -> Result<Vec<u8>, String> {
    Ok(text) // your work; the result goes to `mails.results`
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let node = Node::builder().data_dir("data").shared(true).start().await?;
    let worker = node.worker("mails").open().await?;
    // As a task, it finishes its jobs during the shutdown.
    let running = tokio::spawn(worker.run(4, |job| send_mail(job.payload.to_vec())));
    eprintln!("ready");
    let ended = tokio::select! {
        ended = running => ended?,
        _ = terminate.recv() => Ok(()),
    };
    node.shutdown(Duration::from_secs(25)).await?.into_result()?;
    Ok(ended?)
}

pub(super) fn run() -> Result<(), Box<dyn Error>> {
    main()
}
