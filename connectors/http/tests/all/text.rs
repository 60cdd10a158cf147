//! Text and JSON lines, wherever requests split them.

use http_body_util::Full;

use crate::fixture::{Reply, Site, TEXT, request};

const LINES: &str = "content-type: application/x-ndjson";

/// The text of the events up to this offset.
async fn text_until(events: &mut Reply, end: &str) -> String {
    let mut text = String::new();
    loop {
        match events.event().await.unwrap() {
            event if event.kind == "data" => text += &event.data,
            event if event.id == end => return text,
            _ => {}
        }
    }
}

/// NC-HTP-009
#[tokio::test]
async fn events_have_whole_characters_wherever_requests_split_and_readers_resume() {
    let (site, sent) = (Site::in_memory().await, "thé 🍵🍵\r\n\n 茶茶\r\n\r\n.");
    for size in 1..=7 {
        let mut offset = site.call(&format!("PUT {size}"), &[TEXT], "").await.offset();
        let listen = async |offset: &str| site.get(&format!("{size}?live=sse&offset={offset}")).await;
        let (mut events, mut steady, mut resumed) = (listen("-1").await, String::new(), String::new());
        for piece in sent.as_bytes().chunks(size) {
            let post = request(&format!("POST {size}"), &[TEXT], "").map(|_| Full::from(piece.to_vec()));
            let end = site.answer(post).await.offset();
            steady += &text_until(&mut events, &end).await;
            resumed += &text_until(&mut listen(&offset).await, &end).await;
            offset = end;
        }
        assert_eq!([&steady, &resumed], [&sent.replace('\r', ""); 2], "pieces of {size}");
        assert_eq!(site.read(&size.to_string()).await, sent);
    }
}

/// NC-HTP-002
#[tokio::test]
async fn a_json_channel_stores_all_lines_of_an_upload_or_none() {
    let site = Site::in_memory().await;
    site.call("PUT a", &[], "").await.is(201);
    site.call("POST a", &[LINES], "\u{feff}{\"n\":1}\r\n\r\n[2]\n{\"n\":3}").await.is(204);
    let error = site.call("POST a", &[LINES], "4\n\n{\"n\"\n").await.is(400).text().await;
    assert!(error.contains("line 3"), "{error}");
    site.call("POST a", &[LINES], "\n").await.is(400);
    site.call("POST a", &[LINES], &"0\n".repeat(65_537)).await.is(413);
    assert_eq!(site.read("a").await, r#"[{"n":1},[2],{"n":3}]"#);
    assert_eq!(site.read("a?filter=json.n==3").await, r#"[{"n":3}]"#);
}

#[tokio::test]
async fn a_filter_refuses_a_record_that_it_would_misjudge() {
    let (one, two) = ("{\"n\":1}\n", "{\"n\":0}\n{\"n\":1}\n");
    for (kind, body) in [
        (LINES, two),
        (LINES, "{\"n\":"),
        (TEXT, two),
        (TEXT, "{}\nplain\n{\"n\":1}"),
        (TEXT, "plain\n{\"n\":1}\n"),
        (TEXT, "plain\r\n{\"n\":1}\r\nplain\r\n"),
        (TEXT, "plain\n{\"n\":0}\nplain\n{\"n\":1}"),
        (TEXT, "\u{feff}{\"n\":0}\n{\"n\":1}\n"),
    ] {
        let site = Site::in_memory().await;
        let offset = site.call("PUT a", &[kind], one).await.offset();
        assert_eq!(site.read("a?filter=json.n==1").await, one);
        site.call("POST a", &[kind], body).await.is(204);
        for filter in ["json.n==0", "json.n==1"] {
            site.get(&format!("a?offset={offset}&filter={filter}"))
                .await
                .is(422)
                .error("invalid_record")
                .await;
        }
        site.get("a?filter=json.n==1").await.body().await.unwrap_err();
        assert_eq!(site.read("a?offset=-1").await, [one, body].concat());
    }
}

#[tokio::test]
async fn a_filter_takes_indented_json_and_a_message_of_several_lines_for_one_record_each() {
    let (site, indented) = (Site::in_memory().await, "{\"n\": 1, \"list\": [\n{},\n{}\n]}\n");
    site.call("PUT a", &[TEXT], indented).await.is(201);
    site.send("a", &["request:\n{\"n\":1}", "failed:\n{\"n\":1}\n  at main", "plain\nplain\n"]).await;
    assert_eq!(site.read("a?filter=json.n==1").await, indented);
}
