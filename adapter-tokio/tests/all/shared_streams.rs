//! The streams of a program that does not hold its data directory.
#![allow(clippy::unwrap_used)]

use std::time::Duration;

use netchan_tokio::{Error, ErrorKind, Node, Receiver, Side, Start};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio::time::timeout;

const LONG: Duration = Duration::from_secs(30);
const TOKEN: &str = "the token of the second program";

/// The holder, whose channel `a` has a record, and a second node.
async fn nodes() -> (TempDir, Node, Node) {
    let dir = tempfile::tempdir().unwrap();
    let builder = || Node::builder().data_dir(dir.path()).shared(true);
    let (holder, second) = (builder().start().await.unwrap(), builder().token(TOKEN).start().await.unwrap());
    holder.sender("a").open().await.unwrap().send("first").await.unwrap().durable().await.unwrap();
    (dir, holder, second)
}

type Serving = JoinHandle<Result<(), Error>>;

async fn receive(node: &Node, side: Side, token: &str) -> Result<(Receiver, Serving), Error> {
    let (near, far) = tokio::io::duplex(1000);
    let serving = tokio::spawn(node.serve_stream(far, side));
    let peer = Node::builder().token(token).start().await?;
    let mut receiver = peer.receiver("a").from(Start::Earliest).over(near, side.other()).open().await?;
    assert_eq!(receiver.recv().await?.unwrap().payload, "first");
    Ok((receiver, serving))
}

#[tokio::test]
#[cfg_attr(windows, ignore = "shares a data directory")]
async fn a_stream_is_served_through_the_holder_and_after_it() {
    let (_dir, holder, second) = nodes().await;
    let (receiver, serving) = receive(&second, Side::Listener, TOKEN).await.unwrap();
    drop(receiver);
    serving.await.unwrap().unwrap();
    assert_eq!(receive(&second, Side::Listener, "wrong").await.unwrap_err().kind(), ErrorKind::Auth);
    holder.shutdown(LONG).await.unwrap();
    receive(&second, Side::Listener, TOKEN).await.unwrap();
}

#[tokio::test]
#[cfg_attr(windows, ignore = "shares a data directory")]
async fn a_stream_through_the_holder_ends_at_the_shutdown() {
    let (_dir, _holder, second) = nodes().await;
    let (_receiver, serving) = receive(&second, Side::Listener, TOKEN).await.unwrap();
    second.shutdown(LONG).await.unwrap();
    timeout(LONG, serving).await.unwrap().unwrap().unwrap_err();
}

#[tokio::test]
#[cfg_attr(windows, ignore = "shares a data directory")]
async fn only_the_holder_dials() {
    let (_dir, holder, second) = nodes().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let error = timeout(LONG, second.dial(&address)).await.unwrap().unwrap_err();
    assert!(error.kind() == ErrorKind::Locked && error.to_string().contains("dial"), "{error}");
    let error = second.serve_stream(tokio::io::duplex(1000).0, Side::Dialler).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Locked && error.to_string().contains("Side::Dialler"), "{error}");

    holder.shutdown(LONG).await.unwrap();
    tokio::spawn(second.dial(&address));
    let peer = Node::builder().token(TOKEN).start().await.unwrap();
    let mut receiver = peer.receiver("a").from(Start::Earliest).accept_on(listener).open().await.unwrap();
    assert_eq!(receiver.recv().await.unwrap().unwrap().payload, "first");
}
