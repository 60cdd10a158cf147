//! Arbitrary requests and payloads. `PROPTEST_RNG_SEED` chooses the cases.

use base64::prelude::{BASE64_STANDARD, Engine};
use netchan::NewRecord;
use proptest::collection::vec;
use proptest::prelude::*;

use crate::fixture::{BYTES, Site, TEXT};

const LINE: &str =
    "(GET|GET|GET|HEAD|PUT|PUT|POST|POST|DELETE|OPTIONS|PATCH) (a|a|a|a|a|b|/?([a.@*/]|%[0-9a-f]{2}){1,5})";
const HEADER: &str = "content-type|stream-(seq|closed|ttl|expires-at)|producer-(id|epoch|seq)|if-(none-)?match|last-event-id|origin|host|authorization";
const PARAMETER: &str = "offset|since|last|filter|live|format|cursor";
/// `LOG` stands for the id of the channel's log.
const VALUE: &str = "-?[01]|now|true|sse|long-poll|lines|records|text/plain|9007199254740991|1844674407370955161[456]|[0-9]{1,20}[smd]|\
                     [0-9]{4}-01-01T00:00:00Z|LOG_(0|1|4294967295)_(0|1|9|1844674407370955161[45])|[ -~é]{0,12}";

fn run(test: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .start_paused(true)
        .build()
        .unwrap()
        .block_on(test);
}

fn payload() -> impl Strategy<Value = Vec<u8>> {
    let fields = "(\r|\n| |:|x|event: control|data:|id: 1|retry: 1){1,12}".prop_map(String::into_bytes);
    prop_oneof![3 => fields, 1 => vec(any::<u8>(), 1..40)]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_request_makes_the_service_fail(
        requests in vec((LINE, vec((PARAMETER, VALUE), 0..3), vec((HEADER, VALUE), 0..3), r#"|1|[\[\]{}",:1 \\]{1,6}"#), 24)
    ) {
        run(async {
            let site = Site::in_memory().await;
            let offset = site.call("PUT a", &[], "[1,2]").await.offset();
            for (line, query, headers, body) in requests {
                let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(query).finish();
                let line = format!("{line}?{query}").replace("LOG", &offset[..32]);
                let header = |(name, value)| format!("{name}: {value}").replace("LOG", &offset[..32]);
                let headers: Vec<_> = headers.into_iter().map(header).collect();
                let reply = site.call(&line, &headers.iter().map(String::as_str).collect::<Vec<_>>(), &body).await;
                // A panic in a task of the service would be a 503.
                assert!(reply.status() < 500, "{line} {headers:?}: {}", reply.text().await);
            }
        });
    }

    #[test]
    fn no_record_breaks_out_of_its_event(payload in payload()) {
        run(async {
            let site = Site::in_memory().await;
            for (name, header) in [("text", TEXT), ("bytes", BYTES)] {
                site.call(&format!("PUT {name}"), &[header], "").await.is(201);
                let record = NewRecord::new(payload.clone()).key(payload.clone()).header("h", &payload);
                site.node.sender(name).open().await.unwrap().append([record]).await.unwrap();
                site.node.seal(name).await.unwrap();
            }
            let text = |end: &str| (String::from_utf8_lossy(&payload) + end).replace("\r\n", "\n").replace('\r', "\n");
            for (path, data) in [
                ("text?", text("")),
                ("bytes?", BASE64_STANDARD.encode(&payload)),
                ("bytes?format=lines", text("\n")),
                ("bytes?format=records", site.read("bytes?format=records").await),
            ] {
                let mut events = site.get(&format!("{path}&live=sse&offset=-1")).await;
                let (event, control) = (events.event().await.unwrap(), events.event().await.unwrap());
                assert_eq!((&*event.kind, event.data, event.id), ("data", data, control.id));
                assert!(events.event().await.is_none());
            }
        });
    }
}
