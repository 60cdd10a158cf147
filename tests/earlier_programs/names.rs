//! The public names of version 0.1.0: types, and the methods of those that programs hold. Only compiled.

#![allow(unused_imports)]
use std::io;
use std::net::TcpStream;
use std::time::Duration;

use netchan::{
    AsRecord, Before, Beside, ByteStream, ChannelName, ChannelPositions, Codec, CodecError, Compression,
    Content, Counter, CounterKind, CounterUnit, Counters, CursorInfo, CursorKey, CursorName, Description,
    Durability, Encryption, EncryptionKey, Epoch, Error, ErrorKind, Event, Filter, FilterError, GapReason,
    Left, LogId, LogInfo, LogOptions, Lz4, MERGE_WINDOW, NewRecord, Node, NodeBuilder, NodeId, NodeStatus,
    Note, Offset, PartitionedBuilder, PartitionedSender, Partitions, Pattern, PatternBuilder,
    PatternReceiver, Permissions, Position, Positions, Postcard, Producer, ProducerId, Raw, ReaderInfo,
    ReaderKind, ReadersReply, Received, ReceivedValue, Receiver, ReceiverBuilder, Record, RecordRef,
    Retention, Sender, SenderBuilder, Sent, Settings, Side, Start, StoreOptions, Target, Timestamp, Tokio,
    Transform, Typed, TypedBuilder, TypedPatternReceiver, Value, WhenFull, parse_pattern,
};

mod on_smol {
    use netchan_smol::{
        ByteStream, Error, ErrorKind, Event, Left, Node, NodeBuilder, PatternReceiver, Receiver,
        ReceiverBuilder, Sender, SenderBuilder, Sent, Smol, Start,
    };
}

mod on_threads {
    use netchan_std::{
        Error, ErrorKind, Event, Left, Node, NodeBuilder, PatternReceiver, Receiver, ReceiverBuilder, Sender,
        SenderBuilder, Sent, Start, Std,
    };
}

fn node_builder(builder: NodeBuilder) -> NodeBuilder {
    builder
        .data_dir("data")
        .shared(true)
        .guest(false)
        .listen("127.0.0.1:0")
        .listen_if_free("127.0.0.1:0")
        .token("secret")
        .grant("other", Permissions::READ.and(Permissions::CURSORS))
        .insecure(false)
        .store(StoreOptions::default())
        .created(LogOptions::default())
}

async fn node(node: Node, stream: tokio::io::DuplexStream) -> Result<(), Error> {
    let _: (NodeId, Option<std::net::SocketAddr>, bool) = (node.id(), node.local_addr(), node.is_holder());
    let _: Vec<LogInfo> = node.channels("").await?;
    let _: LogInfo = node.info("a").await?;
    let _: NodeStatus = node.status("").await?;
    let _: NodeStatus = node.own_status().await?;
    let _: ReadersReply = node.readers("").await?;
    let _: Description = node.settings("a").await?;
    let _: Description = node.create("a", Settings::default()).await?;
    let _: Description = node.change("a", Settings::default()).await?;
    let _: Description = node.truncate("a", Before::Offset(Offset(1))).await?;
    let _: Offset = node.seal("a").await?;
    node.delete("a").await?;
    let _: Vec<CursorInfo> = node.cursors("a").await?;
    let _: CursorInfo = node.set_cursor("a", "c", Start::Earliest, true).await?;
    node.delete_cursor("a", "c").await?;
    node.serve_stream(stream, Side::Listener).await?;
    node.dial("localhost:1").await?;
    let left: Left = node.shutdown(Duration::ZERO).await?;
    let _: (usize, u64) = (left.connections, left.records);
    Ok(())
}

async fn sender(builder: SenderBuilder) -> Result<(), Error> {
    let builder = builder
        .durability(Durability::Sync)
        .interval(Duration::from_millis(1))
        .retention(Retention::default())
        .unsealable(false)
        .compression(Compression::Lz4)
        .segment_bytes(1 << 20)
        .producer(ProducerId([1; 16]))
        .create(true)
        .connect_with(|| async { io::Result::Ok(tokio::io::duplex(1).0) });
    let sender: Sender = builder.open().await?;
    let _: &ChannelName = sender.name();
    let sent: Sent = sender.send("a").await?;
    sent.written().await?;
    sent.durable().await?;
    let _: Option<Offset> = sent.offset();
    let _: Sent = sender.try_send("a")?;
    let _: Option<Sent> = sender.send_batch(["a"]).await?;
    let _: Sent = sender.send_to(1, "a").await?;
    let _: (usize, bool) = (sender.receivers()?, sender.ready()?);
    sender.wait_until_ready(1).await?;
    let _: usize = sender.done().await?;
    sender.flush().await?;
    let _ = (sender.shortage(), sender.next_event().await);
    let _: LogInfo = sender.info().await?;
    let _: Producer = sender.producer().await?;
    sender.note(1, Note::new("note").map_err(|_| Error::new(ErrorKind::TooLarge, "note"))?).await?;
    let _: Offset = sender.seal().await?;
    sender.close().await
}

async fn partitioned_sender(node: Node) -> Result<(), Error> {
    let _: PartitionedBuilder<Tokio> = node.sender("a").partitioned();
    let sender: PartitionedSender<Tokio> = node.sender("a").partitions(2).open().await?;
    let _: (&ChannelName, Partitions, Sender) = (sender.name(), sender.count(), sender.partition(0)?);
    sender.send("a").await?;
    sender.try_send("a")?;
    sender.send_to_partition(1, "a").await?;
    sender.flush().await?;
    let _: Vec<Offset> = sender.seal().await?;
    sender.close().await
}

async fn receiver(builder: ReceiverBuilder, listener: tokio::net::TcpListener) -> Result<(), Error> {
    let builder = builder
        .from(Start::Earliest)
        .window(1 << 20)
        .follow(true)
        .wait(true)
        .until(Timestamp(0))
        .filter("key = 'a'")
        .cursor("c")
        .over(tokio::io::duplex(1).0, Side::Dialler)
        .connect_with(|| async { io::Result::Ok(tokio::io::duplex(1).0) })
        .accept_on(listener);
    let mut receiver: Receiver = builder.open().await?;
    let _: Option<Record> = receiver.recv().await?;
    let _: Vec<Record> = receiver.recv_batch(10).await?;
    if let Some(position) = receiver.position() {
        receiver.commit(position).await?;
    }
    receiver.seek(Start::Latest);
    let _: Option<Event> = receiver.next_event().await;
    Ok(())
}

async fn pattern_receiver(builder: PatternBuilder<Tokio>) -> Result<(), Error> {
    let builder = builder
        .from(Start::Earliest)
        .resume(ChannelPositions::default())
        .window(1 << 20)
        .follow(true)
        .until(Timestamp(0))
        .partitions([0])
        .filter("key = 'a'")
        .merge_by_time(MERGE_WINDOW);
    let mut receiver: PatternReceiver<Tokio> = builder.open().await?;
    let received: Option<Received> = receiver.recv().await?;
    let _: ChannelPositions = receiver.positions();
    let _: Option<Position> = received.and_then(|received| receiver.position(&received.channel));
    let _: Option<Event> = receiver.next_event().await;
    Ok(())
}

async fn values(node: Node, key: &EncryptionKey) -> Result<(), Error> {
    let sender = node.sender("a").typed::<u8>().encrypt(key).trust(true).open().await?;
    sender.send(&1).await?;
    sender.send_with(&1, NewRecord::new("").key("k").header("h", "v")).await?;
    sender.send_to(1, &1).await?;
    sender.send_batch(&[1, 2]).await?;
    sender.try_send(&1)?;
    let _: Sender = sender.into_inner();
    let builder = node.receiver("a").typed_as::<u8>(Postcard).transform(Lz4);
    let mut receiver: Typed<Receiver, u8> = builder.open().await?;
    let _: Option<Value<u8>> = receiver.recv().await?;
    let _: Vec<Result<Value<u8>, Error>> = receiver.recv_batch(10).await?;
    let mut receiver: TypedPatternReceiver<Tokio, u8> = node.receiver_of("*").typed::<u8>().open().await?;
    let _: Option<ReceivedValue<u8>> = receiver.recv().await?;
    Ok(())
}

fn threads(node: netchan_std::Node, stream: TcpStream) -> Result<(), Error> {
    let time = Duration::from_secs(1);
    let sender: netchan_std::Sender = node.sender("a").open()?;
    sender.wait_until_ready_timeout(1, time)?;
    sender.done_timeout(time)?;
    sender.send("a")?.durable()?;
    let mut receiver: netchan_std::Receiver = node.receiver("a").over(stream, Side::Dialler).open()?;
    let _: Option<Record> = receiver.recv_timeout(time)?;
    let _: Option<Record> = receiver.try_recv()?;
    let _: Option<Result<Record, Error>> = receiver.next();
    let mut values = node.receiver("a").typed::<u8>().open()?;
    let _: Option<Value<u8>> = values.recv_timeout(time)?;
    let _: Option<Value<u8>> = values.try_recv()?;
    Ok(())
}

/// These can be used in `catch_unwind`.
fn unwind_safe() {
    fn check<T: std::panic::UnwindSafe + std::panic::RefUnwindSafe>() {}
    check::<(Error, Event, Receiver, PatternReceiver, netchan_std::Receiver)>();
}

/// Code for all runtimes uses `netchan_node`.
mod for_all_runtimes {
    use netchan_node::handles::{self, blocking};
    use netchan_node::{Adapter, ErrorKind, Handle, Sender, Sent, words};

    fn own_id<A: Adapter>(node: &Handle<A>) -> words::NodeId {
        node.id()
    }
}

/// The last parameter of these types has a default, but may be given.
fn all_type_parameters(
    _: PartitionedSender<Tokio, Sender>,
    values: TypedPatternReceiver<Tokio, u8, Receiver>,
) -> PatternReceiver<Tokio, Receiver> {
    values.into_inner()
}

/// The documentation no longer shows these.
fn hidden_methods(code: netchan_proto::ErrorCode) {
    let _ = (Sender::local, Sender::remote, Sender::publisher, Sender::served_by, Sender::running_jobs_on);
    let _: Error = Error::of_code(code, None, "text", "a");
}
