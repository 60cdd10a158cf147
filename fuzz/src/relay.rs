//! The relay takes its own frames out of a stream and passes on all other bytes, however they arrive.

use netchan_node::driver::fuzzing;
use netchan_proto::wire::{FRAME_HEADER_LEN, FrameHeader, FrameType, StreamId};

use crate::Operations;

/// The size of reads, a number of frames, their types, lengths and payloads, and any bytes after them.
pub fn relay(data: &[u8]) {
    let mut input = Operations::new(data);
    let (step, mut stream) = (input.step(), Vec::new());
    for _ in 0..input.byte() % 16 {
        let (kind, len) = (FrameType(input.byte()), input.byte());
        stream.extend(FrameHeader { len: len.into(), kind, stream: StreamId(1) }.encode());
        stream.extend(input.bytes(len.into()));
    }
    stream.extend(input.rest());
    for step in [step, usize::MAX] {
        let mut found = Sorted::default();
        for (is_own, bytes) in fuzzing::relay(stream.chunks(step), is_own) {
            found.push(is_own, &bytes);
        }
        assert_eq!(found, expected(&stream));
    }
}

fn is_own(header: &FrameHeader) -> bool {
    header.kind.0.is_multiple_of(2)
}

#[derive(Debug, Default, PartialEq)]
struct Sorted {
    passed: Vec<u8>,
    /// Frames of the relay, each with the number of bytes that were passed on before it.
    own: Vec<(usize, Vec<u8>)>,
}

impl Sorted {
    fn push(&mut self, is_own: bool, bytes: &[u8]) {
        if is_own { self.own.push((self.passed.len(), bytes.to_vec())) } else { self.passed.extend(bytes) }
    }
}

/// Only a partial header and a partial frame of the relay are held back. From a damaged header on, all is passed.
fn expected(mut stream: &[u8]) -> Sorted {
    let mut sorted = Sorted::default();
    while let Some(header) = stream.first_chunk() {
        let (is_own, len) = match FrameHeader::decode(header) {
            Ok(header) => (is_own(&header), FRAME_HEADER_LEN + header.len as usize),
            Err(_) => (false, stream.len()),
        };
        if is_own && len > stream.len() {
            break;
        }
        let (frame, rest) = stream.split_at(len.min(stream.len()));
        sorted.push(is_own, frame);
        stream = rest;
    }
    sorted
}
