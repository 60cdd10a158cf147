//! Both sides tell TLS from a plain connection by the peer's first bytes, however these arrive.

use std::pin::pin;
use std::sync::LazyLock;
use std::task::{Context, Poll, Waker};

use bytes::{Bytes, BytesMut};
use futures_util::future::join;
use netchan_node::driver::fuzzing::Endpoint;
use netchan_proto::ErrorCode;
use netchan_proto::limits::MAX_HANDSHAKE_FRAME;
use netchan_proto::wire::{FrameHeader, FrameType, Message, PREFACE, StreamId};

use crate::Operations;
use crate::pipes::{Pipe, Pipes};

static NODE: LazyLock<Endpoint> = LazyLock::new(|| Endpoint::new().expect("the default settings"));

/// The size of reads, the choice of a case, and the peer's bytes.
pub fn tls_detection(data: &[u8]) {
    let mut input = Operations::new(data);
    let step = input.step();
    let cases = [first_bytes, any_answer, plain_answer, within_tls];
    cases[usize::from(input.byte()) % cases.len()](input.rest(), step);
}

/// NC-TLS-001: a listener gets plain bytes unchanged, and nothing of a TLS handshake that is not completed.
fn first_bytes(bytes: &[u8], step: usize) {
    let mut received = BytesMut::new();
    let is_plain = finish(NODE.listen::<Pipes>(Pipe::holding(bytes, step), &mut received)).unwrap_or(false);
    assert_eq!(is_plain, bytes.first().is_some_and(|first| *first != 0x16));
    assert_eq!(received, if is_plain { bytes } else { &[] });
}

fn any_answer(answer: &[u8], step: usize) {
    assert!(!lacks_tls(answer, step) || answer.starts_with(&PREFACE));
}

/// Only ERROR(PREFACE) is reported as a node without TLS.
fn plain_answer(frame: &[u8], step: usize) {
    let mut input = Operations::new(frame);
    let (kind, payload) = (FrameType(input.byte()), input.bytes(MAX_HANDSHAKE_FRAME));
    let header = FrameHeader { len: payload.len() as u32, kind, stream: StreamId::CONNECTION };
    let message = Message::decode(&header, Bytes::copy_from_slice(payload));
    assert_eq!(
        lacks_tls(&[&PREFACE[..], &header.encode(), payload].concat(), step),
        matches!(message, Ok(Message::Error(error)) if error.code == ErrorCode::PREFACE)
    );
}

fn lacks_tls(answer: &[u8], step: usize) -> bool {
    let dial = |step| finish(NODE.dial::<Pipes>(Pipe::holding(answer, step), Bytes::new())).ok();
    let uses_tls = dial(step);
    assert_eq!(uses_tls, dial(usize::MAX));
    assert_ne!(uses_tls, Some(true), "a recorded answer has completed a handshake");
    uses_tls.is_some()
}

fn within_tls(bytes: &[u8], step: usize) {
    let ((near, far), mut received) = (Pipe::pair(step), BytesMut::new());
    let dial = NODE.dial::<Pipes>(near, Bytes::copy_from_slice(bytes));
    let (uses_tls, is_plain) = finish(join(dial, NODE.listen::<Pipes>(far, &mut received)));
    assert_eq!((uses_tls, is_plain.ok(), &received[..]), (Ok(true), Some(false), bytes));
}

/// Each poll completes a round trip, and a handshake has at most three.
fn finish<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    for _ in 0..4 {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return output;
        }
    }
    panic!("both sides wait");
}
