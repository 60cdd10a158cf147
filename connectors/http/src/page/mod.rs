//! The files of the node's web page. They hold no data of the node, and so need no token.
//!
//! Browsers run them as they are, beginning with `main.js`. The package in `web/` lints, type-checks and tests them.

use std::sync::LazyLock;

use base64::prelude::{BASE64_STANDARD, Engine};
use hyper::StatusCode;
use hyper::header::{CONTENT_SECURITY_POLICY, REFERRER_POLICY};
use sha2::{Digest, Sha256};

use crate::response::{Response, WithHeaders, typed};

const INDEX: &str = include_str!("index.html");

/// Pairs each file's name with its content.
macro_rules! embed {
    ($($name:literal),* $(,)?) => { &[$(($name, include_str!($name))),*] };
}

const SCRIPTS: &[(&str, &str)] = embed![
    "api.js",
    "channel.js",
    "channels.js",
    "consumers.js",
    "dom.js",
    "feed.js",
    "format.js",
    "login.js",
    "main.js",
    "node.js",
    "plot.js",
    "rates.js",
    "records.js",
    "route.js",
    "rows.js",
    "table.js",
    "widgets.js",
];

/// The page uses only its own files and its own node. It cannot be framed, and cannot turn text into markup.
static POLICY: LazyLock<String> = LazyLock::new(|| {
    let inline = INDEX.split_once("<script>").and_then(|(_, rest)| rest.split_once("</script>"));
    // Browsers normalize line ends before they hash a script.
    let inline = inline.unwrap_or_default().0.replace("\r\n", "\n");
    let hash = BASE64_STANDARD.encode(Sha256::digest(inline));
    format!(
        "default-src 'none'; script-src 'self' 'sha256-{hash}'; style-src 'self'; img-src 'self'; \
         connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
         require-trusted-types-for 'script'; trusted-types 'none'"
    )
});

/// The file at `path`.
pub(crate) fn get(path: &str) -> Option<Response> {
    let (media_type, content) = match path {
        "/" => ("text/html; charset=utf-8", INDEX),
        "/page/icon.svg" => ("image/svg+xml", include_str!("icon.svg")),
        "/page/style.css" => ("text/css; charset=utf-8", include_str!("style.css")),
        _ => {
            let wanted = path.strip_prefix("/page/")?;
            ("text/javascript; charset=utf-8", SCRIPTS.iter().find(|(name, _)| *name == wanted)?.1)
        }
    };
    let response = typed(StatusCode::OK, media_type, content);
    Some(response.with(CONTENT_SECURITY_POLICY, &*POLICY).with(REFERRER_POLICY, "no-referrer"))
}
