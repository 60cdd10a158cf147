//! Channels with an index of their keys, and the scene that their tests share.

mod conditions;
mod files;
mod filters;
mod lookups;
mod rules;
mod settings;

use bytes::Bytes;
use netchan_proto::batch::{BatchBuilder, Stamp};
use netchan_proto::conn::Event;
use netchan_proto::wire::{
    Before, Description, Lookup, LookupReply, Reply, Request, Select, SettingsChange, StreamId, Truncate,
};
use netchan_proto::{AsRecord, Epoch, ErrorCode, Keys, NewRecord, Offset, Position, Settings, Timestamp};
use netchan_store::Log;

use crate::test_node::{Link, TestNode, append, name};

/// A node, and a peer that asks it.
struct Scene {
    link: Link,
    node: TestNode,
}

fn with(keys: Keys) -> Settings {
    Settings::default().keys(keys)
}

fn record(key: &str, payload: impl Into<Bytes>) -> NewRecord {
    NewRecord::new(payload).key(key.to_owned())
}

fn newest(channel: &str, key: &str) -> Lookup {
    Lookup::new(name(channel), Select::Newest(key.to_owned().into()))
}

fn history(channel: &str, key: &str) -> Lookup {
    Lookup::new(name(channel), Select::History(key.to_owned().into()))
}

fn each_key(channel: &str) -> Lookup {
    Lookup::new(name(channel), Select::EachKey)
}

fn offsets(page: &LookupReply) -> Vec<u64> {
    page.records.iter().map(|found| found.record.offset.0).collect()
}

/// A batch of the producer 1.
fn published(sequence: u64, records: &[NewRecord]) -> Bytes {
    let mut builder = BatchBuilder::new(Offset(sequence), None);
    for (time, record) in (0..).zip(records) {
        builder.push(Timestamp(time), &record.as_record());
    }
    builder.finish(Stamp { seed: &[1; 16], epoch: Epoch(0), durable_offset: Offset(0), previous_crc: 0 }).1
}

impl Scene {
    fn on(node: TestNode) -> Scene {
        Scene { link: Link::new(&node), node }
    }

    /// The node has an empty channel `a`.
    fn with(keys: Keys) -> Scene {
        let mut scene = Scene::on(TestNode::new());
        scene.create("a", with(keys)).unwrap();
        scene
    }

    fn log(&self, channel: &str) -> Log {
        self.node.core.existing_log(&name(channel)).unwrap()
    }

    /// Appends and commits records.
    fn put(&self, channel: &str, records: impl IntoIterator<Item = NewRecord>) {
        let log = self.log(channel);
        for record in records {
            append(&log, record);
        }
        self.node.commit();
    }

    /// Runs until all is quiet, and returns the error that has ended the stream.
    fn error(&mut self, id: StreamId) -> Option<ErrorCode> {
        self.link.pump();
        assert_eq!(self.link.error, None);
        self.link.stream_error(id).map(|error| error.code)
    }

    fn ask(&mut self, request: Request) -> Result<Reply, ErrorCode> {
        let id = self.link.peer.request(request).unwrap();
        self.error(id).map_or(Ok(()), Err)?;
        let reply = self.link.events.iter().rev().find_map(|event| match event {
            Event::Reply(stream, reply) if *stream == id => Some(reply.clone()),
            _ => None,
        });
        Ok(reply.unwrap())
    }

    fn described(&mut self, request: Request) -> Result<Description, ErrorCode> {
        let Reply::Description(description) = self.ask(request)? else { panic!("no description") };
        Ok(description)
    }

    fn create(&mut self, channel: &str, settings: Settings) -> Result<Description, ErrorCode> {
        self.described(Request::Create(SettingsChange { name: name(channel), settings }))
    }

    fn change(&mut self, channel: &str, settings: Settings) -> Result<Description, ErrorCode> {
        self.described(Request::Change(SettingsChange { name: name(channel), settings }))
    }

    fn truncate(&mut self, before: u64) -> Result<Description, ErrorCode> {
        self.described(Request::Truncate(Truncate {
            name: name("a"),
            before: Before::Offset(Offset(before)),
        }))
    }

    fn lookup(&mut self, asked: Lookup) -> Result<LookupReply, ErrorCode> {
        let Reply::Lookup(page) = self.ask(Request::Lookup(asked))? else { panic!("no page") };
        Ok(page)
    }

    fn found(&mut self, asked: Lookup) -> Result<Vec<u64>, ErrorCode> {
        self.lookup(asked).map(|page| offsets(&page))
    }

    /// The position that a lookup in `a` returns now.
    fn position(&mut self) -> Position {
        self.lookup(newest("a", "")).unwrap().position
    }
}
