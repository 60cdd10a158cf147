//! The stored state as golden bytes. A native sender writes them as a node would have before a crash.

use bytes::Bytes;
use netchan::{ErrorKind, Node, Note, Permissions, ProducerId};
use tempfile::TempDir;

use crate::fixture::{BYTES, CLOSE, Site, TEXT};

pub(crate) const CONFIG: ProducerId = ProducerId(0xff6e6f6465ffa5bd1609ed40b622142f_u128.to_be_bytes());
const SEQUENCE: ProducerId = ProducerId(0xff6e6f6465ff7d6de100ce851b48273f_u128.to_be_bytes());
/// The `Producer-Id` `p`.
const PRODUCER: ProducerId = ProducerId(0xff6e6f6465ff72fae034163ef7fff3be_u128.to_be_bytes());

/// Appends the record `x` to the channel `a`, with a note.
pub(crate) async fn store(node: &Node, producer: ProducerId, note: &[u8]) {
    let sender = node.sender("a").producer(producer).open().await.unwrap();
    sender.append(["x"]).note(Note::new(note.to_vec()).unwrap()).await.unwrap();
}

async fn stored(site: &Site, producer: ProducerId) -> Bytes {
    let sender = site.node.sender("a").producer(producer).open().await.unwrap();
    sender.producer().await.unwrap().note.bytes().clone()
}

/// A service that starts on a channel with this note.
pub(crate) async fn after_crash(producer: ProducerId, note: &[u8]) -> Site {
    let dir = TempDir::new().unwrap();
    let node = Node::builder().data_dir(dir.path()).start().await.unwrap();
    store(&node, producer, note).await;
    node.shutdown(crate::fixture::TIMEOUT).await.unwrap();
    Site::start(Node::builder(), dir).await
}

/// NC-HTP-011
#[tokio::test]
async fn the_configuration_has_its_golden_bytes() {
    for (header, note) in [
        (TEXT, b"\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0text/plain"),
        ("stream-ttl: 3600", b"\x01\0\x01\0\0\0\0\0\0\0\x10\x0e\0\0\0\0\0\0text/plain"),
        (
            "stream-expires-at: 2116-02-20T23:53:38.427387904Z",
            b"\x01\0\x02\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x40text/plain",
        ),
    ] {
        let (site, (name, value)) = (after_crash(CONFIG, note).await, header.split_once(": ").unwrap());
        site.call("HEAD a", &[], "").await.is(200).has(name, value);
        site.call("DELETE a", &[], "").await.is(204);
        site.call("PUT a", &[TEXT, header], "x").await.is(201);
        assert_eq!(stored(&site, CONFIG).await, note[..]);
    }
}

/// NC-HTP-011
#[tokio::test]
async fn the_notes_of_a_post_have_their_golden_bytes() {
    let site = Site::new().await;
    site.call("PUT a", &[], "").await.is(201);
    site.call("POST a", &["stream-seq: k"], "1").await.is(204);
    site.produce((258, 0), &[], "2").await.is(200);
    site.produce((258, 1), &["stream-seq: m", CLOSE], "3").await.is(200);
    assert_eq!(stored(&site, SEQUENCE).await, b"\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0k"[..]);
    assert_eq!(stored(&site, PRODUCER).await, b"\x01\x01\x02\x01\0\0\0\0\0\0\x01\0\0\0\0\0\0\0m"[..]);
}

/// NC-HTP-012
#[tokio::test]
async fn the_next_request_completes_an_interrupted_seal() {
    for producer in [CONFIG, SEQUENCE] {
        let site = after_crash(producer, b"\x01\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0text/plain").await;
        site.call("POST a", &[TEXT], "y").await.is(409).error("closed").await;
        assert!(site.node.info("a").await.unwrap().sealed);
        assert_eq!(site.read("a").await, "x");
    }
}

/// NC-HTP-012
#[tokio::test]
async fn a_producers_retry_completes_its_seal_and_stream_seq() {
    for (header, note, code) in [
        (CLOSE, &b"\x01\x01\x02\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0"[..], "closed"),
        ("stream-seq: m", b"\x01\0\x02\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0m", "conflict"),
    ] {
        let site = after_crash(PRODUCER, note).await;
        site.produce((2, 7), &[BYTES, header], "x").await.is(204);
        site.call("POST a", &[BYTES, "stream-seq: k"], "y").await.is(409).error(code).await;
        assert_eq!(site.read("a").await, "x");
    }
}

/// NC-HTP-013
#[tokio::test(start_paused = true)]
async fn a_note_in_another_form_is_an_error_and_stays() {
    for (producer, note) in [
        (CONFIG, &b"\x02\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0text/plain"[..]),
        (CONFIG, b"\x01\0\x03\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0text/plain"),
        (SEQUENCE, b"\x01\x02\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0"),
        (PRODUCER, b"\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\xff"),
        (PRODUCER, b"\x01\0\0"),
    ] {
        let site = Site::in_memory().await;
        store(&site.node, producer, note).await;
        let error = site.produce((9, 0), &[BYTES, "stream-seq: z"], "y").await.text().await;
        assert!(error.contains("unknown format"), "{note:?}: {error}");
        assert_eq!(stored(&site, producer).await, note);
        assert_eq!(site.get("a").await.status() == 200, producer == PRODUCER);
        assert_eq!(site.node.info("a").await.unwrap().next.0, 1);
    }
}

/// NC-HTP-010
#[tokio::test]
async fn a_reserved_producer_needs_all_rights_for_the_channel() {
    let node = Node::builder().listen("127.0.0.1:0").token("main");
    let node = node.grant("some", "read,publish,create,seal,delete".parse().unwrap());
    let site = Site::start(node.grant_on("some", Permissions::ALL, "own"), TempDir::new().unwrap()).await;
    let (address, peer) =
        (site.node.local_addr().unwrap(), Node::builder().token("some").start().await.unwrap());
    let publish = async |name: &str, producer| {
        peer.sender(format!("{address}/{name}")).producer(producer).open().await?.append(["x"]).await
    };
    assert!(matches!(publish("a", CONFIG).await.unwrap_err().kind(), ErrorKind::Permission));
    assert!(!site.has("a").await);
    publish("a", ProducerId([0xff; 16])).await.unwrap();
    publish("own", CONFIG).await.unwrap();
}

#[tokio::test]
async fn own_notes_lists_the_channels_in_which_a_producer_has_one() {
    let site = Site::new().await;
    site.send("b", &["x"]).await;
    store(&site.node, PRODUCER, b"note").await;
    assert_eq!(site.node.own_notes(PRODUCER).await.unwrap().len(), 1);
    let exact = Note::new(stored(&site, PRODUCER).await).unwrap();
    assert_eq!(site.node.own_notes(PRODUCER).await.unwrap(), [("a".parse().unwrap(), exact)]);
    assert_eq!(site.node.own_notes(CONFIG).await.unwrap(), []);
    site.node.delete("a").await.unwrap();
    assert_eq!(site.node.own_notes(PRODUCER).await.unwrap(), []);
    let client = Node::builder().start().await.unwrap();
    assert_eq!(client.own_notes(PRODUCER).await.unwrap_err().kind(), ErrorKind::Config);
}
