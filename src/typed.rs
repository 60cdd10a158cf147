//! Sending and receiving values instead of bytes, with codecs, compression and encryption.
//!
//! `.typed::<T>()` turns a builder into a [`TypedBuilder`]. That opens a [`Typed`] handle, which wraps the handle for bytes.
//!
//! | handle | gives for bytes | gives for values |
//! |---|---|---|
//! | a receiver | [`Record`](crate::Record) | [`Value`] |
//! | a receiver by pattern | [`Received`](crate::patterns::Received) | [`ReceivedValue`], with the channel |
//! | a worker | [`Job`](crate::generic::Job) | [`TypedJob`] |
//!
//! | name | works on | examples |
//! |---|---|---|
//! | [`Codec`] | a value, which it turns into bytes | [`Raw`]; with their features `Postcard`, `Json`, `MessagePack` and `Cbor` |
//! | [`Transform`] | the bytes of one value, after the codec | [`Lz4`]; with their features `Zstd` and `Encryption` |
//! | [`Compression`](crate::channels::Compression) | whole batches, of any channel | |

#[cfg(feature = "cbor")]
#[doc(inline)]
pub use netchan_node::api::prelude::Cbor;
#[cfg(feature = "json")]
#[doc(inline)]
pub use netchan_node::api::prelude::Json;
#[cfg(feature = "messagepack")]
#[doc(inline)]
pub use netchan_node::api::prelude::MessagePack;
#[cfg(feature = "postcard")]
#[doc(inline)]
pub use netchan_node::api::prelude::Postcard;
#[cfg(all(feature = "sink", any(feature = "tokio", feature = "smol")))]
#[doc(inline)]
pub use netchan_node::api::prelude::ValueSink;
#[cfg(feature = "zstd")]
#[doc(inline)]
pub use netchan_node::api::prelude::Zstd;
#[doc(inline)]
pub use netchan_node::api::prelude::{
    Beside, Codec, CodecError, Lz4, Raw, ReceivedValue, Transform, Typed, TypedBuilder, TypedJob,
    TypedPatternReceiver, Value,
};
#[cfg(feature = "encryption")]
#[doc(inline)]
pub use netchan_node::api::prelude::{Encryption, EncryptionKey};
