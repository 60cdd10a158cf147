//! The calls of a builder add to each other.

use std::time::Duration;

use netchan_tokio::{Error, Keys, Node, Permissions, Retention, Settings, Tokens};

const DAY: Duration = Duration::from_secs(86_400);

#[tokio::test]
async fn the_settings_of_a_sender_add_up_in_any_order() -> Result<(), Error> {
    let node = Node::builder().in_memory().start().await?;
    let day = Retention { max_age: Some(DAY), ..Retention::default() };
    let keys = || Settings::default().keys(Keys::Indexed);
    let queue = || Settings::default().hold_cursors(Retention::QUEUE);
    node.sender("a").retention(Retention::queue()).retention(day).settings(keys()).open().await?;
    node.sender("b").settings(keys()).settings(queue()).retention(day).open().await?;
    node.sender("c").retention(day).settings(queue()).settings(keys()).open().await?;
    for name in ["a", "b", "c"] {
        let has = node.settings(name).await?.settings;
        assert_eq!(has.clone().and(queue()).and(keys()).max_age(Some(DAY)), has, "{name}");
    }
    Ok(())
}

#[tokio::test]
async fn the_tokens_of_a_node_add_up() -> Result<(), Error> {
    let dir = tempfile::tempdir().unwrap();
    let builder = Node::builder()
        .data_dir(dir.path())
        .listen("127.0.0.1:0")
        .token("owner")
        .grant("one", Permissions::READ);
    let node = builder.tokens(Tokens::new().grant("other", Permissions::READ)).start().await?;
    node.sender("a").open().await?;
    for token in ["owner", "one", "other"] {
        let client = Node::builder().token(token).start().await?;
        client.info(format!("{}/a", node.local_addr().unwrap())).await?;
    }
    Ok(())
}
