//! Errors tell code their channel, log, peer and cause.

use netchan::{Before, ChannelName, ErrorCause, ErrorKind, Node, Offset, Start, Target, parse_pattern};

/// A node with a token whose channels `logs/a` and `logs/b` have three records each.
async fn server(dir: &std::path::Path) -> Node {
    let node = Node::builder().data_dir(dir).listen("127.0.0.1:0").token("right").start().await.unwrap();
    for name in ["logs/a", "logs/b"] {
        let sender = node.sender(name).open().await.unwrap();
        for payload in ["1", "2", "3"] {
            sender.send(payload).await.unwrap().durable().await.unwrap();
        }
    }
    node
}

#[tokio::test]
async fn a_receiver_by_pattern_learns_which_channel_has_a_gap() {
    let dir = tempfile::tempdir().unwrap();
    let server = server(dir.path()).await;
    server.truncate("logs/b", Before::Offset(Offset(2))).await.unwrap();
    let client = Node::builder().token("right").start().await.unwrap();
    let target = format!("{}/logs/*", server.local_addr().unwrap());
    let mut receiver = client.receiver_of(target).from(Start::ZERO).follow(false).open().await.unwrap();
    let gap = loop {
        match receiver.recv().await {
            Ok(received) => assert!(received.is_some()),
            Err(error) => break error,
        }
    };
    let info = server.info("logs/b").await.unwrap();
    assert!(gap.kind().is_loss(), "{gap}");
    assert_eq!((gap.channel(), gap.log(), gap.peer()), (Some(&info.name), Some(info.id), Some(server.id())));
}

#[tokio::test]
async fn senders_and_requests_name_their_channel_and_peer() {
    let dir = tempfile::tempdir().unwrap();
    let server = server(dir.path()).await;
    let client = Node::builder().token("right").start().await.unwrap();
    let (name, target) = (ChannelName::new("c").unwrap(), format!("{}/c", server.local_addr().unwrap()));
    let sending =
        async { client.sender(&target).create(false).open().await?.send("x").await?.durable().await };
    for error in [sending.await.unwrap_err(), client.info(&target).await.unwrap_err()] {
        assert_eq!(
            (error.kind(), error.channel(), error.peer()),
            (ErrorKind::NoChannel, Some(&name), Some(server.id()))
        );
        assert!(!error.kind().is_loss());
    }
    assert_eq!(server.info("c").await.unwrap_err().channel(), Some(&name));
}

#[tokio::test]
async fn a_wrong_token_is_told_from_a_missing_one() {
    let dir = tempfile::tempdir().unwrap();
    let server = server(dir.path()).await;
    let target = format!("{}/logs/a", server.local_addr().unwrap());
    for (builder, cause) in
        [(Node::builder().token("wrong"), Some(ErrorCause::WrongToken)), (Node::builder(), None)]
    {
        let error = builder.start().await.unwrap().info(&target).await.unwrap_err();
        assert_eq!((error.kind(), error.why()), (ErrorKind::Auth, cause));
    }
}

#[test]
fn an_invalid_name_has_its_cause() {
    for (text, cause) in
        [("/var/a", Some(ErrorCause::AbsolutePath)), ("a/", Some(ErrorCause::InvalidSegment)), ("a b", None)]
    {
        assert_eq!(Target::parse(text).unwrap_err().why(), cause, "{text}");
        assert_eq!(parse_pattern(text).unwrap_err().why(), cause, "{text}");
    }
}
