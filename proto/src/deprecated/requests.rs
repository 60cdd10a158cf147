//! The method and the variants that each request and reply had. A function builds the value of a former variant, but is no pattern.
#![allow(non_snake_case, non_upper_case_globals)]

use crate::conn::{Connection, Event, Full};
use crate::types::ChannelName;
use crate::wire::{
    CursorCommit, CursorInfo, CursorKey, CursorSet, CursorTake, Cursors, CursorsReply, Description, Done,
    List, ListReply, LogInfo, Message, NodeStatus, Readers, ReadersReply, Reply, Request, SettingsChange,
    StreamId, Truncate,
};

macro_rules! requests {
    ($($method:ident, $event:ident => $request:ident($payload:ty);)*) => {
        impl Connection {$(
            #[doc(hidden)]
            #[deprecated(note = "use `request`")]
            pub fn $method(&mut self, payload: &$payload) -> Result<StreamId, Full> {
                self.request(Request::$request(payload.clone()))
            }
        )*}

        impl Message {$(
            #[doc(hidden)]
            #[deprecated(note = "use `Message::Request`")]
            pub fn $request(payload: $payload) -> Message {
                Message::Request(Request::$request(payload))
            }
        )*}

        impl Event {$(
            #[doc(hidden)]
            #[deprecated(note = "use `Event::Request`")]
            pub fn $event(id: StreamId, payload: $payload) -> Event {
                Event::Request(id, Request::$request(payload))
            }
        )*}
    };
}

macro_rules! replies {
    ($($method:ident, $variant:ident => $reply:ident($payload:ty);)*) => {
        impl Connection {$(
            #[doc(hidden)]
            #[deprecated(note = "use `reply`")]
            pub fn $method(&mut self, id: StreamId, payload: &$payload) {
                self.reply(id, Reply::$reply(payload.clone()));
            }
        )*}

        impl Message {$(
            #[doc(hidden)]
            #[deprecated(note = "use `Message::Reply`")]
            pub fn $variant(payload: $payload) -> Message {
                Message::Reply(Reply::$reply(payload))
            }
        )*}

        impl Event {$(
            #[doc(hidden)]
            #[deprecated(note = "use `Event::Reply`")]
            pub fn $variant(id: StreamId, payload: $payload) -> Event {
                Event::Reply(id, Reply::$reply(payload))
            }
        )*}
    };
}

requests! {
    stat, StatRequest => Stat(ChannelName);
    list, ListRequest => List(List);
    seal, SealRequest => Seal(ChannelName);
    delete, DeleteRequest => Delete(ChannelName);
    create, CreateRequest => Create(SettingsChange);
    change, ChangeRequest => Change(SettingsChange);
    truncate, TruncateRequest => Truncate(Truncate);
    describe, DescribeRequest => Describe(ChannelName);
    readers, ReadersRequest => Readers(Readers);
    cursors, CursorsRequest => Cursors(Cursors);
    cursor_take, CursorTakeRequest => CursorTake(CursorTake);
    cursor_commit, CursorCommitRequest => CursorCommit(CursorCommit);
    cursor_set, CursorSetRequest => CursorSet(CursorSet);
    cursor_delete, CursorDeleteRequest => CursorDelete(CursorKey);
}

replies! {
    stat_reply, StatReply => Stat(LogInfo);
    list_reply, ListReply => List(ListReply);
    status_reply, StatusReply => Status(NodeStatus);
    readers_reply, ReadersReply => Readers(ReadersReply);
    cursor_reply, CursorReply => Cursor(CursorInfo);
    cursors_reply, CursorsReply => Cursors(CursorsReply);
    done, Done => Done(Done);
    description, Description => Description(Description);
}

impl Connection {
    #[doc(hidden)]
    #[deprecated(note = "use `request`")]
    pub fn status(&mut self) -> Result<StreamId, Full> {
        self.request(Request::Status)
    }
}

impl Message {
    #[doc(hidden)]
    #[deprecated(note = "use `Message::Request`")]
    pub const Status: Message = Message::Request(Request::Status);
}

impl Event {
    #[doc(hidden)]
    #[deprecated(note = "use `Event::Request`")]
    pub fn StatusRequest(id: StreamId) -> Event {
        Event::Request(id, Request::Status)
    }
}
