//! JSON Web Tokens. `web/tokens.test.mjs` tries those of other libraries on every route.

use jsonwebtoken::{Algorithm, EncodingKey, Header, get_current_timestamp};
use netchan::{ErrorKind, Tokens};
use serde_json::{Value, json};

use crate::fixture::Site;

const OLD: [u8; 32] = [1; 32];
const NEW: [u8; 32] = [2; 32];

/// `changes` replaces claims of a token that may read `a` for an hour.
pub(crate) fn sign(key: &[u8], changes: Value) -> String {
    let mut claims = json!({"exp": get_current_timestamp() + 3600, "netchan": {"read": ["a"]}});
    claims.as_object_mut().unwrap().extend(serde_json::from_value::<serde_json::Map<_, _>>(changes).unwrap());
    jsonwebtoken::encode(&Header::default(), &claims, &EncodingKey::from_secret(key).unwrap()).unwrap()
}

async fn site() -> Site {
    let site = Site::in_memory().await;
    site.call("PUT a", &[], "1").await.is(201);
    site.service.set_jwt_keys([OLD]).unwrap();
    site
}

async fn status(site: &Site, line: &str, token: &str) -> u16 {
    site.call(line, &[&format!("authorization: Bearer {token}")], "").await.status()
}

/// NC-HTP-007
#[tokio::test]
async fn claims_are_checked() {
    let (site, now) = (site().await, get_current_timestamp());
    for (changes, expected) in [
        (json!({"sub": "ann", "aud": ["app", "netchan"], "nbf": now + 30, "exp": now as f64 + 999.5}), 200),
        (json!({"netchan": {"read": vec!["a"; 64]}}), 200),
        (json!({"netchan": {"read": vec!["a"; 65]}}), 401),
        (json!({"netchan": {"read": ["b"], "publish": ["a"]}}), 403),
        (json!({"netchan": {"write": ["a"]}}), 401),
        (json!({"netchan": {"read": [""]}}), 401),
        (json!({"netchan": null}), 401),
        (json!({"exp": null}), 401),
        (json!({"exp": now}), 401),
        (json!({"exp": -1}), 401),
        (json!({"exp": 1e300}), 401),
        (json!({"exp": now * 1000}), 401),
        (json!({"nbf": null, "sub": {"id": 7}}), 200),
        (json!({"nbf": now + 999}), 401),
        (json!({"aud": "app"}), 401),
    ] {
        assert_eq!(status(&site, "GET a", &sign(&OLD, changes.clone())).await, expected, "{changes}");
    }
}

/// NC-HTP-007
#[tokio::test]
async fn each_length_of_the_hash_is_accepted_and_another_algorithm_is_named() {
    let site = site().await;
    let claims = json!({"exp": get_current_timestamp() + 3600, "netchan": {"read": ["a"]}});
    for algorithm in [Algorithm::HS384, Algorithm::HS512] {
        for (key, expected) in [(OLD, 200), (NEW, 401)] {
            let token = jsonwebtoken::encode(
                &Header::new(algorithm),
                &claims,
                &EncodingKey::from_secret(&key).unwrap(),
            );
            assert_eq!(status(&site, "GET a", &token.unwrap()).await, expected);
        }
    }
    // The header is {"alg":"none"}.
    let unsigned = format!("eyJhbGciOiJub25lIn0.{}.", sign(&OLD, json!({})).split('.').nth(1).unwrap());
    let refusal = site.call("GET a", &[&format!("authorization: Bearer {unsigned}")], "").await.is(401);
    assert!(refusal.text().await.contains("algorithm is none"));
}

/// NC-HTP-008
#[tokio::test]
async fn only_a_signed_token_that_only_reads_may_stand_in_the_url() {
    let site = site().await;
    site.node.set_tokens(Tokens::new().main("main")).unwrap();
    assert_eq!(site.read(&format!("a?token={}", sign(&OLD, json!({})))).await, "[1]");
    for token in ["main", &sign(&OLD, json!({"netchan": {"read": ["a"], "publish": ["b"]}}))] {
        site.get(&format!("a?token={token}")).await.is(401);
        assert_eq!(status(&site, "GET a", token).await, 200);
    }
}

#[tokio::test]
async fn keys_close_a_node_without_tokens_and_cannot_all_be_removed() {
    let site = site().await;
    for keys in [vec![], vec![&NEW[1..]], vec![&NEW[..]; 17]] {
        assert_eq!(site.service.set_jwt_keys(keys).unwrap_err().kind(), ErrorKind::Config);
    }
    site.get("a").await.is(401);
    for (token, expected) in [("any", 401), ("a.b.c", 401), (&sign(&OLD, json!({})), 200)] {
        assert_eq!(status(&site, "GET a", token).await, expected);
    }
    site.node.set_tokens(Tokens::new().main("a.b.c")).unwrap();
    assert_eq!(status(&site, "GET a", "a.b.c").await, 200);
}

/// NC-HTP-007
#[tokio::test]
async fn a_live_read_ends_with_its_key_or_its_expiry() {
    let site = site().await;
    let listen =
        async |token: String| site.get(&format!("a?live=sse&offset=now&token={token}")).await.is(200);
    let mut old = listen(sign(&OLD, json!({}))).await;
    site.service.set_jwt_keys([OLD, NEW]).unwrap();
    site.send("a", &["2"]).await;
    assert_eq!(old.next_is("data").await.data, "[2]");
    site.service.set_jwt_keys([NEW]).unwrap();
    site.send("a", &["3"]).await;
    let expiry = get_current_timestamp() + 4;
    for mut events in [old, listen(sign(&NEW, json!({"exp": expiry}))).await] {
        assert_eq!(events.next_is("error").await.json()["error"], "token");
        events.next_is("").await;
    }
    assert!(get_current_timestamp() >= expiry);
}

/// NC-HTP-043
#[tokio::test(start_paused = true)]
async fn a_take_whose_token_ends_while_it_waits_gets_no_job() {
    let site = site().await;
    let token = |key: &[u8]| sign(key, json!({"netchan": {"read,cursors": ["b"]}}));
    site.send("b", &[]).await;
    assert_eq!(status(&site, "POST /v1/jobs/a", &token(&OLD)).await, 403);
    assert_eq!(site.call(&format!("POST /v1/jobs/b?token={}", token(&OLD)), &[], "").await.status(), 401);
    let old = token(&OLD);
    let (refused, ()) = tokio::join!(status(&site, "POST /v1/jobs/b", &old), async {
        tokio::time::sleep(crate::fixture::SECOND).await;
        site.service.set_jwt_keys([NEW]).unwrap();
        site.send("b", &["x"]).await;
    });
    let bearer = format!("authorization: Bearer {}", token(&NEW));
    let taken = site.call("POST /v1/jobs/b", &[&bearer], "").await.is(200).json().await;
    assert_eq!((refused, &taken["jobs"][0]["attempt"]), (401, &json!(1)));
}

/// NC-HTP-007
#[tokio::test]
async fn a_token_with_a_critical_extension_is_refused() {
    let site = site().await;
    let claims = json!({"exp": get_current_timestamp() + 3600, "netchan": {"read": ["a"]}});
    for (crit, expected) in [(None, 200), (Some(vec!["only-from".to_owned()]), 401), (Some(Vec::new()), 401)]
    {
        let header = Header { crit, ..Header::default() };
        let token = jsonwebtoken::encode(&header, &claims, &EncodingKey::from_secret(&OLD).unwrap());
        assert_eq!(status(&site, "GET a", &token.unwrap()).await, expected);
    }
}
