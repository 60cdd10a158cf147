//! Settings of senders and receivers of values.

use std::fmt;

use netchan_proto::Pattern;

use super::Typed;
use crate::api::handles::Handles;
use crate::api::time_limit::RunInTime;
use crate::api::{PartitionedBuilder, PartitionedSender, ReceiverBuilder, SenderBuilder};
use crate::client::receiver::Wanted;
use crate::driver::Runtime;
use crate::error::{Error, ErrorKind};
use crate::typed::{Codec, Form, Transform};
#[cfg(feature = "encryption")]
use crate::typed::{Encryption, EncryptionKey, Lz4};

/// Settings of a sender or receiver of values. Made by the methods `json`, `typed` and
/// [`typed_as`](SenderBuilder::typed_as) of each builder.
///
/// The channel stores the names of its codec and [transforms](Self::transform). The first sender of values
/// sets them, while the channel is empty. Opening it later with others fails with
/// [`ErrorKind::Content`](crate::ErrorKind::Content).
///
/// It has the settings of the builder that it was made from, so those can be made before or after `typed`.
///
/// # Examples
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::Node::builder().in_memory().start().await?;
/// use netchan::{EncryptionKey, ErrorKind};
///
/// let key = EncryptionKey::random()?; // Keep it: the values cannot be read without it.
/// let sender = node.sender("pins").typed::<u16>().encrypt(&key).open().await?;
/// let mut receiver = node.receiver("pins").typed::<u16>().encrypt(&key).open().await?;
/// sender.send(&1234).await?;
/// assert_eq!(receiver.recv().await?.ok_or("sealed")?.value, 1234);
///
/// let unencrypted = node.sender("pins").typed::<u16>().open().await;
/// assert_eq!(unencrypted.unwrap_err().kind(), ErrorKind::Content);
/// # Ok(()) }
/// ```
#[must_use = "nothing happens before open()"]
pub struct TypedBuilder<B, T> {
    builder: B,
    codec: Box<dyn Codec<T>>,
    transforms: Vec<Box<dyn Transform>>,
    origins: Vec<String>,
    trust: bool,
}

impl<B, T: 'static> TypedBuilder<B, T> {
    pub(crate) fn new(builder: B, codec: impl Codec<T>) -> TypedBuilder<B, T> {
        TypedBuilder {
            builder,
            codec: Box::new(codec),
            transforms: Vec::new(),
            origins: Vec::new(),
            trust: false,
        }
    }

    /// Adds a step that changes the bytes of each value before they are sent, for instance compression.
    /// Receivers need the same steps in the same order, and undo them in reverse.
    pub fn transform(mut self, transform: impl Transform) -> TypedBuilder<B, T> {
        self.transforms.push(Box::new(transform));
        self
    }

    /// Encrypts each value with this key, after compressing it: [`Lz4`](crate::typed::Lz4), then
    /// [`Encryption`](crate::typed::Encryption). With another key, a receiver gets only errors.
    #[cfg(feature = "encryption")]
    pub fn encrypt(self, key: &EncryptionKey) -> TypedBuilder<B, T> {
        self.transform(Lz4).transform(Encryption::new(key))
    }

    /// Also accepts values that were encrypted for the channel `name`, and copied from there. Without it, a receiver or
    /// worker of a copy with another name gets only errors. Can be repeated; has no effect on a sender.
    ///
    /// `name` has no address. For a copy of all nodes it can be a pattern. If it is invalid, `open` fails with
    /// [`ErrorKind::Config`].
    pub fn origin(mut self, name: impl AsRef<str>) -> TypedBuilder<B, T> {
        self.origins.push(name.as_ref().to_owned());
        self
    }

    /// Whether to accept a channel that has records but no stored codec. Default: no. A sender to another
    /// node then checks nothing.
    pub fn trust(self, trust: bool) -> TypedBuilder<B, T> {
        TypedBuilder { trust, ..self }
    }

    /// Changes the builder of the sender or receiver of bytes.
    pub(crate) fn map<C>(self, change: impl FnOnce(B) -> C) -> TypedBuilder<C, T> {
        let TypedBuilder { builder, codec, transforms, origins, trust } = self;
        TypedBuilder { builder: change(builder), codec, transforms, origins, trust }
    }

    pub(crate) fn formed(self) -> Result<(B, Form<T>, Wanted), Error> {
        let origins = self.origins.iter().map(|name| {
            Pattern::new(name)
                .map_err(|error| Error::new(ErrorKind::Config, format!("invalid origin {name:?}: {error}")))
        });
        let form = Form::new(self.codec, self.transforms, origins.collect::<Result<_, _>>()?);
        let wanted = Wanted { content: form.content()?, trust: self.trust };
        Ok((self.builder, form, wanted))
    }
}

impl<Rt: Handles, T: 'static> TypedBuilder<SenderBuilder<Rt>, T> {
    /// Opens the channel. See [`SenderBuilder::open`].
    ///
    /// # Errors
    /// Like [`SenderBuilder::open`], and [`ErrorKind::Content`](crate::ErrorKind::Content) if the channel has
    /// another codec, or records but no stored codec. `send` returns errors of another node.
    ///
    /// # Cancel safety
    /// Cancel safe, except that the channel may have been created.
    pub fn open(self) -> Rt::Output<Result<Typed<Rt::Sender, T>, Error>> {
        Rt::try_run(async move {
            let (builder, form, wanted) = self.formed()?;
            let sender = builder.sending(wanted).opened().await?;
            Ok(Typed::of_sender(&sender, form))
        })
    }
}

impl<Rt: Runtime, T: 'static> TypedBuilder<SenderBuilder<Rt>, T> {
    /// Like [`SenderBuilder::partitions`].
    pub fn partitions(self, count: u16) -> TypedBuilder<PartitionedBuilder<Rt>, T> {
        self.map(|builder| builder.partitions(count))
    }

    /// Like [`SenderBuilder::partitioned`].
    pub fn partitioned(self) -> TypedBuilder<PartitionedBuilder<Rt>, T> {
        self.map(SenderBuilder::partitioned)
    }
}

impl<Rt: Handles, T: 'static> TypedBuilder<PartitionedBuilder<Rt>, T> {
    /// Opens the channel. See [`PartitionedBuilder::open`].
    ///
    /// # Errors
    /// Like [`PartitionedBuilder::open`], and [`ErrorKind::Content`](crate::ErrorKind::Content) if the
    /// channel has another codec, or records but no stored codec. `send` returns errors of another node.
    ///
    /// # Cancel safety
    /// Cancel safe, except that the channel may have been created.
    pub fn open(self) -> Rt::Output<Result<Typed<PartitionedSender<Rt>, T>, Error>> {
        Rt::try_run(async move {
            let (builder, form, wanted) = self.formed()?;
            Ok(Typed::guarded(
                builder.sending(wanted).opened().await?,
                form,
                PartitionedSender::refusing_bytes,
            ))
        })
    }
}

impl<Rt: Handles, T: 'static> TypedBuilder<ReceiverBuilder<Rt>, T> {
    /// Opens the receiver. See [`ReceiverBuilder::open`].
    ///
    /// # Errors
    /// Like [`ReceiverBuilder::open`], and [`ErrorKind::Content`](crate::ErrorKind::Content) if the channel
    /// has another codec, or records but no stored codec. If the channel does not exist yet or cannot be
    /// reached, `recv` returns that error.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn open(self) -> Rt::Output<Result<Typed<Rt::Receiver, T>, Error>> {
        Rt::try_run(async move {
            let (builder, form, wanted) = self.formed()?;
            let receiver = builder.wanting(wanted).opened().await?;
            Ok(Typed::new(receiver.into(), form))
        })
    }
}

impl<B: fmt::Debug, T> fmt::Debug for TypedBuilder<B, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TypedBuilder").field("builder", &self.builder).finish_non_exhaustive()
    }
}
