//! Reading from a cursor, and committing it.

use netchan::Start;
use serde_json::json;

use crate::fixture::{Reply, Site};

const CURSOR: &str = "/v1/cursor/a?name=billing";

async fn commit(site: &Site, offset: &str) -> Reply {
    site.call(&format!("PUT {CURSOR}"), &[], &json!({"offset": offset}).to_string()).await
}

/// NC-HTP-045, NC-HTP-046
#[tokio::test]
async fn a_read_continues_at_the_last_commit_of_any_client() {
    let site = Site::new().await;
    let after_two = site.call("PUT a", &[], "[1,2]").await.is(201).offset();
    site.get(CURSOR).await.is(404).error("no_cursor").await;
    for (query, expected) in [("", "[1,2]"), ("&last=1", "[2]"), ("&offset=now", "[]")] {
        assert_eq!(site.read(&format!("a?from_cursor=billing{query}")).await, expected);
    }
    commit(&site, &after_two).await.is(204);
    let after_three = site.call("POST a", &[], "3").await.is(204).offset();
    site.call("POST a", &[], "4").await.is(204);

    let site = site.restart().await;
    assert_eq!(site.get(CURSOR).await.is(200).json().await, json!({"offset": after_two}));
    for query in ["", "&last=1", "&offset=now", "&offset=-1", "&live=long-poll&cursor=7"] {
        assert_eq!(site.read(&format!("a?from_cursor=billing{query}")).await, "[3,4]", "{query}");
    }
    assert_eq!(site.read(&format!("a?from_cursor=billing&offset={after_three}")).await, "[4]");

    let mut native = site.node.receiver("a").cursor("billing").open().await.unwrap();
    assert_eq!(native.recv().await.unwrap().unwrap().payload, "3");
    native.commit(native.position().unwrap()).await.unwrap();
    assert_eq!(site.read("a?from_cursor=billing").await, "[4]");
    site.call(&format!("DELETE {CURSOR}"), &[], "").await.is(204);
    site.call(&format!("DELETE {CURSOR}"), &[], "").await.is(404);
}

/// NC-HTP-045, NC-HTP-046
#[tokio::test]
async fn no_cursor_skips_the_records_of_a_channel_that_was_created_again() {
    let site = Site::in_memory().await;
    let old = site.call("PUT a", &[], "[1,2]").await.is(201).offset();
    commit(&site, &old).await.is(204);
    commit(&site, &format!("{}9", &old[..63])).await.is(409).error("beyond_end").await;
    site.call("DELETE a", &[], "").await.is(204);
    commit(&site, &old).await.is(404);
    site.call("PUT a", &[], "[7,8,9]").await.is(201);
    commit(&site, &old).await.is(410).error("other_log").await;

    let next = site.get("a?from_cursor=billing").await.is(410).offset();
    assert_eq!(site.read(&format!("a?from_cursor=billing&offset={next}")).await, "[7,8,9]");
    commit(&site, &next).await.is(204);
    assert_eq!(site.read("a?from_cursor=billing").await, "[7,8,9]");
}

/// NC-HTP-042
#[tokio::test]
async fn wrong_fields_are_named_and_the_number_of_cursors_is_limited() {
    let site = Site::in_memory().await;
    let end = site.call("PUT a", &[], "").await.is(201).offset();
    for (path, body, field) in [
        ("/v1/cursor/a", "{}", "name"),
        ("/v1/cursor/a?cursor=billing", "{}", "cursor"),
        (CURSOR, r#"{"offset": 3}"#, "offset"),
        (CURSOR, r#"{"offset": "3"}"#, "offset"),
        (CURSOR, r#"{"position": "3"}"#, "position"),
    ] {
        let error = site.call(&format!("PUT {path}"), &[], body).await.is(400).error("invalid").await;
        assert_eq!(error["field"], field);
    }
    for number in 0..1024 {
        site.node.set_cursor("a", format!("c{number}"), Start::Earliest, true).await.unwrap();
    }
    commit(&site, &end).await.is(409);
}

/// NC-CUR-034, NC-CUR-035
#[tokio::test]
async fn a_commit_moves_no_group_and_keeps_groups_from_its_cursor() {
    let site = Site::new().await;
    let end = site.call("PUT a", &[], "[1,2]").await.is(201).offset();
    site.call("POST /v1/jobs/a?group=billing", &[], "").await.is(200);
    commit(&site, &end).await.is(409);
    let body = json!({"offset": end}).to_string();
    site.call("PUT /v1/cursor/a?name=audit", &[], &body).await.is(204);
    site.call("POST /v1/jobs/a?group=audit", &[], "").await.is(409);
}
