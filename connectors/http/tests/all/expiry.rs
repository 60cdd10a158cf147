//! `Stream-TTL` and `Stream-Expires-At`.

use netchan::{Node, Settings};
use tempfile::TempDir;
use tokio::time::sleep;

use crate::fixture::{SECOND, Site, wait_until};
use crate::notes::{CONFIG, after_crash, store};

const TTL: &str = "stream-ttl: 100";
/// The note of a channel that expired in 1970.
const EXPIRED: &[u8] = b"\x01\0\x02\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0text/plain";

async fn expiring() -> Site {
    let site = Site::in_memory().await;
    site.call("PUT a", &[TTL], "").await.is(201);
    site
}

async fn exists_after(site: &Site, seconds: u32) -> bool {
    sleep(seconds * SECOND).await;
    site.has("a").await
}

#[tokio::test(start_paused = true)]
async fn reads_and_writes_renew_the_idle_time_but_starts_do_not() {
    let mut site = expiring().await;
    assert!(exists_after(&site, 90).await);
    site.read("a").await;
    assert!(exists_after(&site, 90).await);
    site.call("POST a", &[], "1").await.is(204);
    assert!(exists_after(&site, 90).await);
    site.send("a", &["2"]).await;
    assert!(exists_after(&site, 90).await);
    site.replace_service();
    site.call("HEAD a", &[], "").await.is(200);
    assert!(!exists_after(&site, 15).await);
}

#[tokio::test(start_paused = true)]
async fn connected_receivers_and_workers_keep_only_their_channel() {
    let site = expiring().await;
    site.send("a/b", &["x"]).await;
    let _other = site.node.receiver("a/b").open().await.unwrap();
    let receiver = site.node.receiver("a").open().await.unwrap();
    assert!(exists_after(&site, 150).await);
    drop(receiver);
    let worker = site.node.worker("a").open().await.unwrap();
    assert!(exists_after(&site, 150).await);
    drop(worker);
    assert!(!exists_after(&site, 150).await);
    assert!(site.has("a/b").await);
}

#[tokio::test(start_paused = true)]
async fn a_new_channel_of_the_same_name_does_not_expire() {
    let site = expiring().await;
    site.node.delete("a").await.unwrap();
    site.send("a", &["x"]).await;
    assert!(exists_after(&site, 300).await);
}

#[tokio::test(start_paused = true)]
async fn a_channel_expires_without_a_service() {
    let Site { node, service, .. } = expiring().await;
    drop(service);
    sleep(300 * SECOND).await;
    assert_eq!(node.channels("").await.unwrap(), []);
}

#[tokio::test]
async fn a_channel_expires_after_a_restart_without_any_request() {
    let site = after_crash(CONFIG, EXPIRED).await;
    wait_until(async || !site.has("a").await).await;
}

#[tokio::test]
async fn a_request_expires_a_channel_that_another_program_holds() {
    let dir = TempDir::new().unwrap();
    let holder = Node::builder().data_dir(dir.path()).shared(true).start().await.unwrap();
    store(&holder, CONFIG, EXPIRED).await;
    let site = Site::start(Node::builder().shared(true), dir).await;
    assert!(!site.node.is_holder());
    site.get("a").await.is(404);
    assert!(!site.has("a").await);
}

#[tokio::test(start_paused = true)]
async fn an_expiry_that_was_removed_natively_stays_removed() {
    let mut site = expiring().await;
    site.node.change("a", Settings::default().expire_idle(None)).await.unwrap();
    site.replace_service();
    site.read("a").await;
    assert!(exists_after(&site, 300).await);
}

// NC-HTP-024
#[tokio::test]
async fn the_expiry_of_a_put_overrides_the_default_of_the_node() {
    let hour = Some(3600 * SECOND);
    let node = Node::builder().defaults("*", Settings::default().expire_idle(hour));
    let site = Site::start(node, TempDir::new().unwrap()).await;
    for (name, headers, idle) in [
        ("plain", &[][..], hour),
        ("own", &[TTL], Some(100 * SECOND)),
        ("dated", &["stream-expires-at: 2200-01-01T00:00:00Z"], None),
    ] {
        for status in [201, 200] {
            site.call(&format!("PUT {name}"), headers, "").await.is(status);
        }
        let settings = site.node.settings(name).await.unwrap().settings;
        assert_eq!((settings.expires_idle(), settings.expires()), (idle, true), "{name}");
    }
    site.send("native", &["x"]).await;
    site.call("PUT native", &["content-type: application/octet-stream"], "")
        .await
        .is(200)
        .has("stream-ttl", "3600");
}

// NC-HTP-023
#[tokio::test(start_paused = true)]
async fn a_repeated_put_may_have_the_original_or_the_present_expiry() {
    let mut site = expiring().await;
    site.call("PUT plain", &[], "").await.is(201);
    for (name, original) in [("a", &[TTL][..]), ("plain", &[])] {
        site.node.change(name, Settings::default().expire_idle(Some(500 * SECOND))).await.unwrap();
        // First the service has the channel in its memory, and then it has not.
        for _ in 0..2 {
            let put = format!("PUT {name}");
            site.call(&put, original, "").await.is(200).has("stream-ttl", "500");
            site.call(&put, &["stream-ttl: 500"], "").await.is(200);
            site.call(&put, &["stream-ttl: 7"], "").await.is(409);
            site.call(&format!("HEAD {name}"), &[], "").await.has("stream-ttl", "500");
            site.replace_service();
        }
    }
    site.call("PUT a", &[], "").await.is(409);
}

#[tokio::test]
async fn a_partition_cannot_expire() {
    let site = Site::in_memory().await;
    site.node.sender("a").partitions(2).open().await.unwrap();
    site.call("PUT a@0", &[TTL], "").await.is(400);
}
