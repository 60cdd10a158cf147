//! The handshake over TLS: proofs that hold for one TLS connection, and peers that were kept from TLS (spec/24-tls.md).

use netchan_proto::conn::auth::{payload_hash, proof};
use netchan_proto::conn::{Connection, ConnectionConfig, ConnectionError, Side, Transport};
use netchan_proto::wire::{Auth, FRAME_HEADER_LEN, Message, PREFACE, Relayed};
use netchan_proto::{ErrorCode, Instant, Permissions, Roles, Token};

use crate::pair::{Pair, config, drain, feed, frame};

fn code(error: &Option<ConnectionError>) -> Option<ErrorCode> {
    error.as_ref().and_then(ConnectionError::code)
}

/// NC-TLS-006, NC-TLS-009: whoever has a TLS connection to each side and passes everything on is refused by both.
#[test]
fn a_proof_cannot_be_passed_on_to_another_tls_connection() {
    let tls = |binding: Option<u8>| binding.map_or(Transport::Plain, |byte| Transport::Tls([byte; 32]));
    for (dialler, listener, fits) in
        [(Some(1), Some(1), true), (Some(1), Some(2), false), (Some(1), None, false), (None, Some(2), false)]
    {
        for is_relayed in [false, true] {
            let node = ConnectionConfig { trusted: is_relayed, ..config(Side::Listener, Some("s3cret")) };
            let mut pair = Pair::new(config(Side::Dialler, Some("s3cret")), node);
            pair.dialler.set_transport(tls(dialler));
            if is_relayed {
                let tokens = vec![Token::new("s3cret").unwrap().relayed(Permissions::ALL)];
                let binding = listener.map(|byte| [byte; 32]);
                let relayed = Message::Relayed(Relayed { tokens, binding, ..Relayed::default() });
                let before = [&PREFACE[..], &frame(0, &relayed)].concat();
                feed(&mut pair.listener, &before, Instant(0)).unwrap();
            } else {
                pair.listener.set_transport(tls(listener));
            }
            let seen = pair.run();
            let refused = [&seen.dialler_error, &seen.listener_error].map(code);
            let expected = if fits { None } else { Some(ErrorCode::AUTH_FAILED) };
            assert_eq!(refused, [expected; 2], "{dialler:?}, {listener:?}");
            assert_eq!(pair.dialler.is_ready() && pair.listener.is_ready(), fits);
        }
    }
    // The listener's proof, too: this one does not look at the dialler's.
    let mut dialler = Connection::new(config(Side::Dialler, Some("s3cret")), Instant(0));
    dialler.set_transport(Transport::Tls([1; 32]));
    let hello = drain(&mut dialler);
    let mut listener =
        Pair::new(config(Side::Dialler, Some("s3cret")), config(Side::Listener, Some("s3cret"))).listener;
    feed(&mut listener, &hello, Instant(0)).unwrap();
    let welcome = drain(&mut listener);
    feed(&mut dialler, &welcome, Instant(0)).unwrap();
    let token = Token::new("s3cret").unwrap();
    let hashes = [&hello[PREFACE.len()..], &welcome[PREFACE.len()..]]
        .map(|frame| payload_hash(&frame[FRAME_HEADER_LEN..]));
    for (binding, is_ready) in [([2; 32], false), ([1; 32], true)] {
        let proof = proof(&token, Side::Listener, &hashes[0], &hashes[1], Some(&binding));
        let auth = frame(0, &Message::Auth(Auth { side: Side::Listener, proof }));
        let mut dialler = Connection::new(config(Side::Dialler, Some("s3cret")), Instant(0));
        dialler.set_transport(Transport::Tls([1; 32]));
        feed(&mut dialler, &welcome, Instant(0)).unwrap();
        let heard = feed(&mut dialler, &auth, Instant(0));
        assert_eq!(heard.is_ok(), is_ready, "{heard:?}");
    }
}

/// The exporter's value and the listener's certificate, as far as a side's TLS library tells them.
type Known = (Option<u8>, Option<&'static str>);

fn over_tls(dialler: Known, listener: Known) -> Pair {
    let mut pair = Pair::new(config(Side::Dialler, Some("s3cret")), config(Side::Listener, Some("s3cret")));
    for (connection, (exported, certificate)) in
        [(&mut pair.dialler, dialler), (&mut pair.listener, listener)]
    {
        if let Some(certificate) = certificate {
            connection.set_listener_certificate(certificate.as_bytes());
        }
        if let Some(byte) = exported {
            connection.set_transport(Transport::Tls([byte; 32]));
        }
    }
    pair
}

/// NC-TLS-014, NC-TLS-016
#[test]
fn proofs_cover_the_certificate_only_if_a_side_has_no_exporter() {
    let (node, relay) = (Some("the node's"), Some("the relay's"));
    let (failed, unsupported) = (Some(ErrorCode::AUTH_FAILED), Some(ErrorCode::UNSUPPORTED));
    for (dialler, listener, expected) in [
        ((None, node), (Some(1), node), None),
        ((Some(1), node), (None, node), None),
        ((None, node), (None, node), None),
        ((Some(1), node), (Some(1), None), None),
        ((Some(1), None), (Some(1), node), None),
        // Somebody in the middle passes everything on; in the last row, with the node's own key.
        ((None, relay), (Some(2), node), failed),
        ((Some(1), relay), (None, node), failed),
        ((None, None), (None, node), failed),
        ((Some(1), node), (Some(2), node), failed),
        // The sides have no binding in common.
        ((None, node), (Some(1), None), unsupported),
        ((Some(1), None), (None, node), unsupported),
        ((None, relay), (None, None), unsupported),
    ] {
        let mut pair = over_tls(dialler, listener);
        let seen = pair.run();
        assert_eq!(
            [&seen.dialler_error, &seen.listener_error].map(code),
            [expected; 2],
            "{dialler:?}, {listener:?}"
        );
        assert_eq!(pair.dialler.is_ready() && pair.listener.is_ready(), expected.is_none());
        assert!(seen.dialler_error.iter().all(netchan_proto::client::parts::is_final));
    }
}

/// NC-TLS-014: not even somebody with the node's key can make both sides give up the exporter.
#[test]
fn proofs_cover_the_choice_of_the_binding() {
    const PAYLOAD: usize = PREFACE.len() + FRAME_HEADER_LEN;
    let mut pair = over_tls((Some(1), Some("the node's")), (Some(2), Some("the node's")));
    let mut hello = drain(&mut pair.dialler).to_vec();
    let sent = payload_hash(&hello[PAYLOAD..]);
    hello[PAYLOAD + 4] |= 1; // role bit 8
    feed(&mut pair.listener, &hello, Instant(0)).unwrap();
    let mut welcome = drain(&mut pair.listener).to_vec();
    assert_eq!(welcome[PAYLOAD + 3], 1, "role bit 8");
    welcome[PAYLOAD + 37..][..32].copy_from_slice(&sent);
    feed(&mut pair.dialler, &welcome, Instant(0)).unwrap();
    assert_eq!(code(&pair.run().listener_error), Some(ErrorCode::AUTH_FAILED));
}

/// NC-TLS-010
#[test]
fn a_dialler_that_was_kept_from_tls_is_refused_by_a_listener_that_speaks_it() {
    for (roles, listener, expected) in [
        (Roles::FELL_BACK, Transport::Declined, Some(ErrorCode::PREFACE)),
        (Roles::FELL_BACK, Transport::Plain, None),
        (Roles::NONE, Transport::Declined, None),
    ] {
        let mut dialler = config(Side::Dialler, Some("s3cret"));
        dialler.roles = dialler.roles.and(roles);
        let mut pair = Pair::new(dialler, config(Side::Listener, Some("s3cret")));
        pair.listener.set_transport(listener);
        let seen = pair.run();
        assert_eq!([&seen.dialler_error, &seen.listener_error].map(code), [expected; 2]);
        assert_eq!(pair.dialler.is_ready(), expected.is_none());
    }
}

/// NC-LIM-012
#[test]
fn written_bytes_that_the_transport_holds_still_count_as_unsent() {
    let mut connection = Connection::new(config(Side::Dialler, None), Instant(0));
    let len = drain(&mut connection).len();
    assert_eq!(connection.unsent(), 0);
    connection.hold_written(len);
    assert_eq!((connection.unsent(), connection.has_outbound()), (len, false));
}

/// NC-LIM-013
#[test]
fn bytes_count_as_traffic_as_they_leave_the_transport() {
    let mut connection = Connection::new(config(Side::Dialler, None), Instant(0));
    let len = drain(&mut connection).len();
    for (held, sent) in [(len + 22, 0), (len - 5, 5), (len, 5), (0, len)] {
        connection.hold_written(held);
        assert_eq!(connection.traffic().bytes_out, sent as u64);
    }
}
