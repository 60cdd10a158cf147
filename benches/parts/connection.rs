//! Two connections in memory: what the protocol costs without a socket.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use criterion::{Criterion, Throughput, criterion_group};
use netchan_proto::conn::{Connection, ConnectionConfig, Event, Side};
use netchan_proto::limits::PEER_TIMEOUT;
use netchan_proto::wire::{Open, Opened, Roles};
use netchan_proto::{ChannelName, Durability, Epoch, Instant, LogId, NodeId, Offset, Start, Timestamp};

const NOW: Instant = Instant(0);
const RANGE: usize = 64 << 10;

fn connection(side: Side) -> Connection {
    let id = if side == Side::Dialler { 1 } else { 2 };
    let config = ConnectionConfig {
        side,
        node: NodeId([id; 16]),
        roles: Roles::SENDS.and(Roles::RECEIVES),
        nonce: [id; 16],
        token: None,
        grants: Arc::default(),
        trusted: false,
        peer_timeout: PEER_TIMEOUT,
    };
    Connection::new(config, NOW)
}

/// Moves the output of one connection into the other, and calls `on_event` with what arrives.
fn transfer(from: &mut Connection, to: &mut Connection, mut on_event: impl FnMut(Event)) {
    while from.has_outbound() {
        let out = from.outbound();
        let chunk = out.chunk();
        let len = chunk.len();
        to.read_buf().put_slice(chunk);
        out.advance(len);
        to.received(len, NOW);
        while let Some(event) = to.poll_event(NOW).expect("both sides keep to the protocol") {
            on_event(event);
        }
    }
}

fn opened() -> Opened {
    Opened {
        log: LogId([9; 16]),
        epoch: Epoch(0),
        durability: Durability::Sync,
        sealed: false,
        first: Offset(0),
        next: Offset(0),
        start: Offset(0),
        clock: Timestamp(1),
        content: None,
        partitions: None,
    }
}

fn data(criterion: &mut Criterion) {
    let (mut receiver, mut sender) = (connection(Side::Dialler), connection(Side::Listener));
    while receiver.has_outbound() || sender.has_outbound() {
        transfer(&mut receiver, &mut sender, drop);
        transfer(&mut sender, &mut receiver, drop);
    }
    let name = ChannelName::new("orders").expect("the name is valid");
    let open = Open { name, start: Start::Earliest, wait: false, credit: RANGE as u64, filter: None };
    let stream = receiver.open(&open).expect("a new connection has room for a stream");
    transfer(&mut receiver, &mut sender, drop);
    sender.opened(stream, &opened());

    let range = Bytes::from(vec![b'x'; RANGE]);
    let mut received = 0;
    let mut group = criterion.benchmark_group("two connections in memory");
    group.throughput(Throughput::Bytes(RANGE as u64));
    group.bench_function("send and receive 64 KiB", |bencher| {
        bencher.iter(|| {
            sender.data(stream, range.clone());
            transfer(&mut sender, &mut receiver, |event| {
                if let Event::Data(_, range) = event {
                    received += range.len() as u64;
                }
            });
            receiver.grant(stream, received + RANGE as u64);
            transfer(&mut receiver, &mut sender, drop);
        });
        assert!(received > 0);
    });
    group.finish();
}

criterion_group!(benches, data);
