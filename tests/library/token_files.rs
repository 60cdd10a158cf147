//! Nodes follow their token files, and revoking the last token opens nothing.

use std::fs;
use std::time::{Duration, Instant};

use netchan::{ErrorKind, Node, Permissions, Tokens};

const OLD: &str = "the old token of the node";
const NEW: &str = "the new token of the node";

async fn accepts(node: &Node, token: Option<&str>) -> bool {
    let client = token.into_iter().fold(Node::builder(), |builder, token| builder.token(token));
    match client.start().await.unwrap().channels(node.local_addr().unwrap().to_string()).await {
        Ok(_) => true,
        Err(error) => {
            assert_eq!(error.kind(), ErrorKind::Auth, "{error}");
            false
        }
    }
}

async fn until_revoked(node: &Node, token: &str) {
    let began = Instant::now();
    while node.rights(Some(token.as_bytes())).is_some() {
        assert!(began.elapsed() < Duration::from_secs(60), "the token is still accepted");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// NC-ADM-072
#[tokio::test]
async fn a_node_and_its_client_follow_a_token_file() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("token");
    let builder = || Node::builder().token_file(&file);
    assert_eq!(builder().start().await.unwrap_err().kind(), ErrorKind::Config);
    fs::write(&file, OLD).unwrap();
    let node = builder().data_dir(dir.path().join("data")).listen("127.0.0.1:0");
    let node = node.grant("the token of a reader", Permissions::READ).start().await.unwrap();
    let client = builder().start().await.unwrap();
    let sender = client.sender(format!("{}/a", node.local_addr().unwrap())).open().await.unwrap();
    sender.append(["before"]).await.unwrap();

    fs::write(&file, NEW).unwrap();
    until_revoked(&node, OLD).await;
    assert!(accepts(&node, Some(NEW)).await && !accepts(&node, Some(OLD)).await);
    sender.append(["after"]).await.unwrap();

    fs::remove_file(&file).unwrap();
    until_revoked(&node, NEW).await;
    assert!(accepts(&node, Some("the token of a reader")).await && !accepts(&node, None).await);
}

/// NC-ADM-071
#[tokio::test]
async fn a_node_whose_last_token_is_revoked_accepts_nobody() {
    for insecure in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let node = Node::builder().data_dir(dir.path()).listen("127.0.0.1:0").insecure(insecure);
        let node = node.grant(OLD, Permissions::READ).start().await.unwrap();
        assert!(accepts(&node, Some(OLD)).await);
        for _ in 0..2 {
            node.set_tokens(Tokens::new()).unwrap();
            assert!(!accepts(&node, Some(OLD)).await && !accepts(&node, None).await);
            assert_eq!(node.rights(None), None);
        }
        node.set_tokens(Tokens::new().main(NEW)).unwrap();
        assert!(accepts(&node, Some(NEW)).await);
    }
}
