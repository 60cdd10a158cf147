//! Errors that end a sender or a receiver.

use std::error::Error as _;
use std::net::{SocketAddr, TcpListener};
use std::pin::pin;
use std::thread;
use std::time::Duration;

use futures_core::Stream;
use netchan::{Error, ErrorKind, MERGE_WINDOW, Node, blocking};

/// How often each call is repeated.
const REPEATED: usize = 3;

/// A node with a token, and its address.
async fn guarded(dir: &std::path::Path) -> (Node, SocketAddr) {
    let node = Node::builder().data_dir(dir).listen("127.0.0.1:0").token("right").start().await.unwrap();
    node.sender("a").open().await.unwrap().send("x").await.unwrap();
    let address = node.local_addr().unwrap();
    (node, address)
}

async fn next<T>(stream: &mut (impl Stream<Item = Result<T, Error>> + Unpin)) -> Option<Result<T, Error>> {
    let mut stream = pin!(stream);
    std::future::poll_fn(|cx| stream.as_mut().poll_next(cx)).await
}

macro_rules! fails {
    ($kind:expr, $call:expr) => {
        for _ in 0..REPEATED {
            let error = $call.map(|_| ()).unwrap_err();
            assert_eq!((error.kind(), error.is_retryable()), ($kind, false), "{error}");
        }
    };
}

#[tokio::test]
async fn a_receiver_returns_the_error_that_ended_it_at_every_call() {
    let dir = tempfile::tempdir().unwrap();
    let (_node, address) = guarded(dir.path()).await;
    let stranger = Node::builder().token("wrong").start().await.unwrap();
    let (one, all) = (format!("{address}/a"), format!("{address}/**"));

    let mut plain = stranger.receiver(&one).open().await.unwrap();
    fails!(ErrorKind::Auth, plain.recv().await);
    fails!(ErrorKind::Auth, plain.recv_batch(9).await);
    fails!(ErrorKind::Auth, plain.try_recv());
    assert!(plain.is_closed());
    let mut typed = stranger.receiver(&one).typed::<u8>().open().await.unwrap();
    fails!(ErrorKind::Auth, typed.recv().await);
    let mut pattern = stranger.receiver_of(&all).open().await.unwrap();
    fails!(ErrorKind::Auth, pattern.recv().await);
    fails!(ErrorKind::Auth, pattern.recv_batch(9).await);
    let mut merged = stranger.receiver_of(&all).merge_by_time(MERGE_WINDOW).open().await.unwrap();
    fails!(ErrorKind::Auth, merged.recv().await);
    let mut values = stranger.receiver_of(&all).typed::<u8>().open().await.unwrap();
    fails!(ErrorKind::Auth, values.recv().await);

    let none = format!("{address}/none/*");
    let friend = Node::builder().token("right").start().await.unwrap();
    let mut empty = friend.receiver_of(none).follow(false).open().await.unwrap();
    fails!(ErrorKind::NoChannel, empty.recv().await);
}

#[tokio::test]
async fn a_stream_ends_after_the_error_that_ended_it_and_the_next_loop_gets_the_error_again() {
    let dir = tempfile::tempdir().unwrap();
    let (_node, address) = guarded(dir.path()).await;
    let stranger = Node::builder().token("wrong").start().await.unwrap();
    let mut plain = stranger.receiver(format!("{address}/a")).open().await.unwrap();
    let mut typed = stranger.receiver(format!("{address}/a")).typed::<u8>().open().await.unwrap();
    let mut pattern = stranger.receiver_of(format!("{address}/**")).open().await.unwrap();
    for _ in 0..REPEATED {
        assert_eq!(next(&mut plain).await.unwrap().unwrap_err().kind(), ErrorKind::Auth);
        assert!(next(&mut plain).await.is_none());
        assert_eq!(next(&mut typed).await.unwrap().unwrap_err().kind(), ErrorKind::Auth);
        assert!(next(&mut typed).await.is_none());
        assert_eq!(next(&mut pattern).await.unwrap().unwrap_err().kind(), ErrorKind::Auth);
        assert!(next(&mut pattern).await.is_none());
    }
    let on_threads = thread::spawn(move || {
        let stranger = blocking::Node::builder().token("wrong").start().unwrap();
        let mut plain = stranger.receiver(format!("{address}/a")).open().unwrap();
        for _ in 0..REPEATED {
            let errors: Vec<ErrorKind> = plain.by_ref().map(|next| next.unwrap_err().kind()).collect();
            assert_eq!(errors, [ErrorKind::Auth]);
        }
        fails!(ErrorKind::Auth, plain.recv());
    });
    tokio::task::spawn_blocking(|| on_threads.join()).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_sender_returns_the_error_that_ended_it_at_every_call() {
    let dir = tempfile::tempdir().unwrap();
    let (_node, address) = guarded(dir.path()).await;
    let stranger = Node::builder().token("wrong").start().await.unwrap();
    let sender = stranger.sender(format!("{address}/a")).open().await.unwrap();
    if let Ok(sent) = sender.send("too early to know").await {
        fails!(ErrorKind::Auth, sent.durable().await);
        fails!(ErrorKind::Auth, sender.flush().await);
    }
    assert!(sender.is_closed());
    fails!(ErrorKind::Auth, sender.send("x").await);
    fails!(ErrorKind::Auth, sender.try_send("x"));
    fails!(ErrorKind::Auth, sender.info().await);
    fails!(ErrorKind::Auth, sender.seal().await);
    fails!(ErrorKind::Auth, sender.close().await);
}

/// Without `give_up_after`, each of these calls would wait forever.
#[tokio::test]
async fn a_node_that_does_not_answer_is_given_up() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let target = format!("{}/a", silent.local_addr().unwrap());
    let node = Node::builder().start().await.unwrap();
    let limit = Duration::from_millis(100);

    let mut receiver = node.receiver(&target).give_up_after(limit).open().await.unwrap();
    fails!(ErrorKind::Unreachable, receiver.recv().await);
    let mut impatient = node.receiver(&target).wait(false).give_up_after(limit).open().await.unwrap();
    assert_eq!(impatient.recv().await.unwrap_err().kind(), ErrorKind::Unreachable);
    let mut pattern = node.receiver_of(&target).give_up_after(limit).open().await.unwrap();
    fails!(ErrorKind::Unreachable, pattern.recv().await);
    let sender = node.sender(&target).give_up_after(limit).open().await.unwrap();
    let sent = sender.send("x").await.unwrap();
    fails!(ErrorKind::Unreachable, sent.durable().await);
    fails!(ErrorKind::Unreachable, sender.send("x").await);
    // Also while it waits for space in the queue.
    let sender = node.sender(&target).give_up_after(limit).open().await.unwrap();
    let large = vec![0; 5 << 20];
    sender.send(&large).await.unwrap();
    fails!(ErrorKind::Unreachable, sender.send(&large).await);
    // A receiver can try again.
    receiver.seek(netchan::Start::Latest);
    assert!(!receiver.is_closed());
}

#[tokio::test]
async fn the_error_after_giving_up_names_the_cause() {
    let closing = TcpListener::bind("127.0.0.1:0").unwrap();
    let target = format!("{}/a", closing.local_addr().unwrap());
    thread::spawn(move || closing.incoming().for_each(drop));
    let node = Node::builder().start().await.unwrap();
    let receiver = node.receiver(target).give_up_after(Duration::from_millis(300));
    let error = receiver.open().await.unwrap().recv().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unreachable);
    let cause = error.source().expect("a cause").to_string();
    let text = error.to_string();
    assert!(text.starts_with(&cause) && text.ends_with("gave up after 300ms without a connection"), "{text}");
}

#[test]
fn a_node_that_does_not_answer_is_given_up_with_smol_and_threads_too() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (target, limit) = (format!("{}/a", silent.local_addr().unwrap()), Duration::from_millis(100));
    let node = netchan::blocking::Node::builder().start().unwrap();
    let error = node.receiver(&target).give_up_after(limit).open().unwrap().recv().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unreachable);
    smol::block_on(async {
        let node = netchan::smol::Node::builder().start().await.unwrap();
        let sender = node.sender(&target).give_up_after(limit).open().await.unwrap();
        let error = sender.send("x").await.unwrap().durable().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unreachable);
    });
}
