//! Settings of builders that another builder wraps, so that they can be made before or after `typed` and `partitions`.

use netchan_proto::{Compression, Durability, ProducerId, Settings, Side, Start, Timestamp};
use netchan_store::Retention;
use std::time::Duration;

use crate::api::{
    LookupBuilder, PartitionedBuilder, PatternBuilder, ReceiverBuilder, SenderBuilder, TypedBuilder,
    WorkerBuilder,
};
use crate::client::pattern::ChannelPositions;
use crate::driver::{ConnectWith, FromStream, Runtime};

/// Methods that call the method of the same name of the wrapped builder.
macro_rules! settings {
    ($inner:ident: $($name:ident $(<$from:ident: $bound:ident>)? ($($argument:ident: $type:ty),*);)*) => {$(
        #[doc = concat!("Like [`", stringify!($inner), "::", stringify!($name), "`].")]
        pub fn $name $(<$from>)? (self, $($argument: $type),*) -> Self
        $(where Rt: $bound<$from>)?
        {
            self.map(|builder| builder.$name($($argument),*))
        }
    )*};
}

macro_rules! sender_settings {
    () => {
        settings! { SenderBuilder:
            durability(durability: Durability);
            interval(interval: Duration);
            retention(retention: Retention);
            unsealable(unsealable: bool);
            compression(compression: Compression);
            segment_bytes(bytes: u64);
            settings(settings: Settings);
            producer(producer: ProducerId);
            create(create: bool);
            in_cluster();
            resend_written();
            encoded();
            give_up_after(time: Duration);
            connect_with<C: ConnectWith>(connect: impl FnMut() -> C + Send + 'static);
        }
    };
}

impl<Rt: Runtime, T: 'static> TypedBuilder<SenderBuilder<Rt>, T> {
    sender_settings!();
    // A channel with partitions cannot expire.
    settings! { SenderBuilder: expire_idle(time: Duration); }
}

impl<Rt: Runtime> PartitionedBuilder<Rt> {
    sender_settings!();
}

impl<Rt: Runtime, T: 'static> TypedBuilder<PartitionedBuilder<Rt>, T> {
    sender_settings!();
}

impl<Rt: Runtime, T: 'static> TypedBuilder<ReceiverBuilder<Rt>, T> {
    settings! { ReceiverBuilder:
        from(start: Start);
        window(bytes: u64);
        follow(follow: bool);
        wait(wait: bool);
        until(time: Timestamp);
        filter(filter: impl AsRef<str>);
        cursor(name: impl AsRef<str>);
        trailing_cursor(name: impl AsRef<str>);
        give_up_after(time: Duration);
        over<S: FromStream>(stream: S, side: Side);
        connect_with<C: ConnectWith>(connect: impl FnMut() -> C + Send + 'static);
        accept_on(listener: Rt::TcpListener);
    }
}

impl<Rt: Runtime, T: 'static> TypedBuilder<PatternBuilder<Rt>, T> {
    settings! { PatternBuilder:
        all();
        from(start: Start);
        resume(positions: ChannelPositions);
        window(bytes: u64);
        follow(follow: bool);
        until(time: Timestamp);
        partitions(numbers: impl IntoIterator<Item = u16>);
        filter(filter: impl AsRef<str>);
        cursor(name: impl AsRef<str>);
        trailing_cursor(name: impl AsRef<str>);
        report_deletions();
        merge_by_time(window: Duration);
        give_up_after(time: Duration);
        over<S: FromStream>(stream: S, side: Side);
        connect_with<C: ConnectWith>(connect: impl FnMut() -> C + Send + 'static);
        accept_on(listener: Rt::TcpListener);
    }
}

impl<Rt: Runtime, T: 'static> TypedBuilder<WorkerBuilder<Rt>, T> {
    settings! { WorkerBuilder:
        all();
        follow(follow: bool);
        group(name: impl AsRef<str>);
        name(name: impl Into<String>);
        by_key();
        in_turn();
        lease(time: Duration);
        attempts(attempts: u32);
        retry_delay(first: Duration, max: Duration);
        wait(wait: bool);
        give_up_after(time: Duration);
        over<S: FromStream>(stream: S, side: Side);
        connect_with<C: ConnectWith>(connect: impl FnMut() -> C + Send + 'static);
    }
}

impl<Rt: Runtime, T: 'static> TypedBuilder<LookupBuilder<Rt>, T> {
    settings! { LookupBuilder:
        give_up_after(time: Duration);
        connect_with<C: ConnectWith>(connect: impl FnMut() -> C + Send + 'static);
    }
}
