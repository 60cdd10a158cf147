//! The files of the node's web page. They hold no data of the node, and so need no token.

use hyper::StatusCode;

use crate::response::{Response, typed};

/// The file at `path`.
pub(crate) fn get(path: &str) -> Option<Response> {
    (path == "/").then(|| typed(StatusCode::OK, "text/html; charset=utf-8", ""))
}
