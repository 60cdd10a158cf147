//! Read buffers that the clients of a node pass to each other.
//!
//! A client that waits needs no buffer. Many receivers then share a few, which stay in the processor's cache.

use bytes::BytesMut;
use netchan_proto::conn::Connection;
use netchan_proto::limits::MAX_IDLE_SPARE;

use crate::sync::Mutex;
use crate::wake::lock;

/// The buffers that no client uses, the latest last.
#[derive(Debug, Default)]
pub(super) struct SpareBuffers(Mutex<Vec<BytesMut>>);

impl SpareBuffers {
    /// Lends one to a connection that is about to read.
    pub(super) fn lend(&self, connection: &mut Connection) {
        connection.use_spare_buffer(|| lock(&self.0).pop());
    }

    /// Takes that of a connection that has to wait.
    pub(super) fn collect(&self, connection: &mut Connection) {
        if let Some(buffer) = connection.take_spare_buffer() {
            self.keep(buffer);
        }
    }

    fn keep(&self, buffer: BytesMut) {
        let mut buffers = lock(&self.0);
        if buffers.iter().chain([&buffer]).map(BytesMut::capacity).sum::<usize>() <= MAX_IDLE_SPARE {
            buffers.push(buffer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// NC-LIM-015
    #[test]
    fn buffers_beyond_the_limit_are_freed() {
        let spare = SpareBuffers::default();
        (0..10).for_each(|_| spare.keep(BytesMut::with_capacity(MAX_IDLE_SPARE / 4)));
        assert_eq!(lock(&spare.0).len(), 4);
    }
}
