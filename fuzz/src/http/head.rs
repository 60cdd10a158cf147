//! Queries, headers and notes are parsed without a node, which is much faster than a whole request.

use netchan::{Note, Start};
use netchan_http::fuzzing;

use super::reads;
use super::request::{self, parameter};
use crate::Operations;

/// A request as text, whose body is a note.
pub fn http_head(data: &[u8]) {
    let Some(request) = request::parse(&mut Operations::new(data), &"1f".repeat(16)) else { return };
    let (head, body) = request.clone().into_parts();
    fuzzing::write(&head);
    if let Ok(note) = Note::new(body.to_vec()) {
        fuzzing::note(&note);
    }
    let Some((start, filter)) = fuzzing::read(&head) else { return };
    assert_eq!(filter, parameter(&request, "filter").filter(|filter| !filter.is_empty()));
    let first = match start {
        Start::Earliest => 0,
        Start::Latest => usize::MAX,
        Start::Last(count) => usize::MAX - count as usize,
        Start::Resume(position) => position.offset.0 as usize,
        _ => return assert!(parameter(&request, "since").is_some()),
    };
    assert!(reads::start(&request, usize::MAX).is_none_or(|expected| expected == first));
}
