//! Stores arbitrary notes for the service to find, and judges them by NC-HTP-011.

use netchan::{Note, ProducerId};

use super::request::Request;
use super::site::Site;
use crate::Operations;

/// Stores the body in the channel `a`, for the producer that the path names. Returns true if the note has an unknown form.
pub(super) async fn store(site: &Site, request: &Request) -> bool {
    let (id, largest_first_number) = match request.uri().path() {
        "/config" => (0xff6e6f6465ffa5bd1609ed40b622142f_u128, 2),
        "/sequence" => (0xff6e6f6465ff7d6de100ce851b48273f, u64::MAX),
        "/producer/p" => (0xff6e6f6465ff72fae034163ef7fff3be, u64::MAX),
        _ => return false,
    };
    let Ok(note) = Note::new(request.body().to_vec()) else { return false };
    let sender = site.node.sender("a").producer(ProducerId(id.to_be_bytes())).open().await.expect("a sender");
    sender.append(["0"]).note(note).await.expect("an append");
    match &request.body()[..] {
        [] => false,
        [1, 0 | 1, rest @ ..] if rest.len() >= 16 => {
            Operations::new(rest).long() > largest_first_number || str::from_utf8(&rest[16..]).is_err()
        }
        _ => true,
    }
}
