//! The kinds of senders, behind one type.

use std::ops::Range;

use netchan_tokio::{EncryptionKey, Error, ErrorKind, PartitionedSender, Sender, SenderBuilder, Typed};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Kind {
    pub(crate) has_partitions: bool,
    /// Its values are encrypted.
    pub(crate) is_typed: bool,
}

pub(crate) const KINDS: [Kind; 4] = [
    Kind { has_partitions: false, is_typed: false },
    Kind { has_partitions: true, is_typed: false },
    Kind { has_partitions: false, is_typed: true },
    Kind { has_partitions: true, is_typed: true },
];

pub(crate) enum Handle {
    Plain(Sender),
    Partitioned(PartitionedSender),
    Typed(Typed<Sender, String>),
    TypedPartitioned(Typed<PartitionedSender, String>),
}

/// Evaluates the same expression for each kind.
macro_rules! with {
    ($handle:expr, |$it:ident| $body:expr) => {
        match &$handle {
            Handle::Plain($it) => $body,
            Handle::Partitioned($it) => $body,
            Handle::Typed($it) => $body,
            Handle::TypedPartitioned($it) => $body,
        }
    };
}
pub(crate) use with;

impl Handle {
    pub(crate) async fn open(builder: SenderBuilder, kind: Kind) -> Result<Handle, Error> {
        Ok(match (kind.has_partitions, kind.is_typed) {
            (false, false) => Handle::Plain(builder.open().await?),
            (true, false) => Handle::Partitioned(builder.partitions(2).open().await?),
            (false, true) => Handle::Typed(builder.typed().encrypt(&key()).open().await?),
            (true, true) => {
                Handle::TypedPartitioned(builder.partitions(2).typed().encrypt(&key()).open().await?)
            }
        })
    }

    pub(crate) async fn send(&self, numbers: Range<u64>) -> Result<(), Error> {
        for text in &texts(numbers) {
            with!(self, |it| it.send(text).await?);
        }
        Ok(())
    }

    pub(crate) async fn flush(&self) -> Result<(), Error> {
        with!(self, |it| it.flush().await)
    }

    /// The sender of bytes into the first log.
    pub(crate) fn first(&self) -> Sender {
        match self {
            Handle::Plain(it) => it.clone(),
            Handle::Typed(it) => Sender::clone(it),
            Handle::Partitioned(it) => it.partition(0).unwrap(),
            Handle::TypedPartitioned(it) => it.partition(0).unwrap(),
        }
    }
}

pub(crate) fn key() -> EncryptionKey {
    EncryptionKey::new([7; 32])
}

pub(crate) fn texts(numbers: Range<u64>) -> Vec<String> {
    numbers.map(|number| number.to_string()).collect()
}

#[track_caller]
pub(crate) fn refusal<T>(result: Result<T, Error>) -> ErrorKind {
    result.map(drop).expect_err("it was not refused").kind()
}
