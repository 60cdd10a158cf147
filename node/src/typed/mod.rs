//! Values instead of bytes. A [`Codec`] encodes each value, then [`Transform`]s change the bytes; the receiver undoes them
//! in reverse order. `spec/16-values.md` has the formats.

mod binding;
mod codecs;
#[cfg(feature = "encryption")]
mod encryption;
#[cfg(feature = "serde")]
mod results;
mod shapes;
mod shorter;
#[cfg(any(feature = "postcard", feature = "json"))]
mod survey;

use std::cell::Cell;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use netchan_proto::limits::MAX_PAYLOAD;
use netchan_proto::types::InvalidContent;
use netchan_proto::{AsRecord, ChannelName, Content, NewRecord, Pattern, Record, RecordRef};

use self::binding::Binding;
#[cfg(feature = "cbor")]
pub use self::codecs::Cbor;
#[cfg(feature = "json")]
pub use self::codecs::Json;
#[cfg(feature = "messagepack")]
pub use self::codecs::MessagePack;
#[cfg(feature = "postcard")]
pub use self::codecs::Postcard;
pub use self::codecs::Raw;
#[cfg(feature = "encryption")]
pub use self::encryption::{Encryption, EncryptionKey};
#[doc(hidden)]
pub use self::shapes::Shape;
pub use self::shorter::Lz4;
#[cfg(feature = "zstd")]
pub use self::shorter::Zstd;
use crate::error::{Error, ErrorKind};

/// The name of the transform that encrypts.
const ENCRYPTION: &str = "xchacha20poly1305";

/// Encodes values as bytes, and decodes them.
///
/// ```
/// use netchan_node::typed::{Codec, CodecError};
///
/// /// Temperatures, in tenths of a degree.
/// struct Tenths;
///
/// impl Codec<f32> for Tenths {
///     fn name(&self) -> &str {
///         "tenths"
///     }
///
///     fn encode(&self, value: &f32, into: &mut Vec<u8>) -> Result<(), CodecError> {
///         into.extend_from_slice(&((value * 10.0) as i16).to_le_bytes());
///         Ok(())
///     }
///
///     fn decode(&self, bytes: &bytes::Bytes) -> Result<f32, CodecError> {
///         let bytes = <[u8; 2]>::try_from(&bytes[..]).map_err(CodecError::new)?;
///         Ok(f32::from(i16::from_le_bytes(bytes)) / 10.0)
///     }
/// }
/// ```
pub trait Codec<T>: Send + Sync + 'static {
    /// The codec's name, the same on both sides; part of [`Content`]. A codec whose format changes needs a
    /// new name: otherwise receivers get an error for each record.
    fn name(&self) -> &str;

    /// Appends the value's bytes to `into`.
    ///
    /// # Errors
    /// Why the value cannot be encoded.
    fn encode(&self, value: &T, into: &mut Vec<u8>) -> Result<(), CodecError>;

    /// Decodes a value, which must take up all of `bytes`. Any sender may have written them, so this must not
    /// panic.
    ///
    /// # Errors
    /// Why the bytes are not a value.
    fn decode(&self, bytes: &Bytes) -> Result<T, CodecError>;

    /// The value's shape, if its bytes would also decode as another type.
    #[doc(hidden)]
    fn shape(&self, _value: &T) -> Result<Option<Shape>, CodecError> {
        Ok(None)
    }
}

/// Changes the bytes of each value before they are sent, and changes them back after they are received.
///
/// ```
/// use netchan_node::typed::{Beside, CodecError, Transform};
///
/// /// Hides a text from a quick look.
/// struct Rot13;
///
/// impl Rot13 {
///     fn turn(&self, bytes: &mut [u8]) {
///         for byte in bytes.iter_mut().filter(|byte| byte.is_ascii_alphabetic()) {
///             let a = if byte.is_ascii_lowercase() { b'a' } else { b'A' };
///             *byte = (*byte - a + 13) % 26 + a;
///         }
///     }
/// }
///
/// impl Transform for Rot13 {
///     fn name(&self) -> &str {
///         "rot13"
///     }
///
///     fn apply(&self, _: &Beside<'_>, bytes: &mut Vec<u8>) -> Result<(), CodecError> {
///         Ok(self.turn(bytes))
///     }
///
///     fn undo(&self, _: &Beside<'_>, bytes: &mut Vec<u8>) -> Result<(), CodecError> {
///         Ok(self.turn(bytes))
///     }
/// }
/// ```
pub trait Transform: Send + Sync + 'static {
    /// The transform's name, the same on both sides; part of [`Content`].
    fn name(&self) -> &str;

    /// Changes or replaces the bytes.
    ///
    /// # Errors
    /// Why it failed; nothing is sent.
    fn apply(&self, beside: &Beside<'_>, bytes: &mut Vec<u8>) -> Result<(), CodecError>;

    /// Changes the bytes back. Any sender may have written them, so this must not panic, and must not produce
    /// more than [`MAX_PAYLOAD`] bytes.
    ///
    /// Calls, results, dead jobs and copies have another channel or more headers than `apply` saw. If this fails for
    /// such a record, it is called again with what the record had before.
    ///
    /// # Errors
    /// Why it failed; the value is not delivered.
    fn undo(&self, beside: &Beside<'_>, bytes: &mut Vec<u8>) -> Result<(), CodecError>;
}

/// What a record has beside the value, unencrypted.
#[derive(Clone, Copy, derive_more::Debug)]
#[non_exhaustive]
pub struct Beside<'a> {
    /// The channel it is sent into.
    pub channel: &'a ChannelName,
    /// The record's key.
    #[debug("{:?} bytes", key.map(<[u8]>::len))]
    pub key: Option<&'a [u8]>,
    /// The record's headers, as they are encoded.
    #[debug("{} bytes", headers.len())]
    pub headers: &'a [u8],
    /// True if the value is bound as the result of a job. Channel and key are then those of the job.
    pub is_result: bool,
}

impl<'a> Beside<'a> {
    /// What `record` has beside its payload.
    #[must_use]
    pub fn of(channel: &'a ChannelName, record: RecordRef<'a>) -> Beside<'a> {
        Beside { channel, key: record.key, headers: record.headers, is_result: false }
    }
}

/// Why a codec or a transform failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CodecError(String);

impl CodecError {
    /// An error with this text.
    pub fn new(why: impl fmt::Display) -> CodecError {
        CodecError(why.to_string())
    }
}

impl fmt::Display for CodecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for CodecError {}

/// A received value. Its `Debug` output leaves the value out, as that of a [`Record`] leaves out the payload: print
/// `value` to see it.
#[derive(Clone, derive_more::Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Value<T> {
    /// What was sent.
    #[debug(skip)]
    pub value: T,
    /// The record it came in: its offset and time, its key and headers, and the payload as it stands in the channel.
    pub record: Record,
}

/// A received value and its channel. Its `Debug` output leaves the value out, like that of [`Value`].
#[derive(Clone, derive_more::Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReceivedValue<T> {
    /// The channel.
    pub channel: ChannelName,
    /// What was sent.
    #[debug(skip)]
    pub value: T,
    /// The record it came in, as in [`Value`].
    pub record: Record,
}

/// An encoded value, with the key and headers of its record.
pub(crate) struct Coded {
    parts: Parts,
    /// It has the key.
    with: Option<NewRecord>,
}

/// The parts of a record that depend on its value.
#[derive(Default)]
struct Parts {
    payload: Vec<u8>,
    headers: Vec<u8>,
}

impl Parts {
    fn with_key<'a>(&'a self, key: Option<&'a [u8]>) -> RecordRef<'a> {
        RecordRef { payload: &self.payload, key, headers: &self.headers }
    }
}

impl AsRecord for Coded {
    fn as_record(&self) -> RecordRef<'_> {
        self.parts.with_key(beside(self.with.as_ref()).key)
    }
}

fn beside(with: Option<&NewRecord>) -> RecordRef<'_> {
    with.map(AsRecord::as_record).unwrap_or_default()
}

thread_local! {
    /// Reused for encoding: allocating memory for each value would cost as much as encoding it.
    static SCRATCH: Cell<Parts> = const { Cell::new(Parts { payload: Vec::new(), headers: Vec::new() }) };
}

/// Larger buffers are not kept for the next value.
const MAX_SCRATCH: usize = 64 << 10;

/// Encodes and decodes the values of a channel. Cheap to clone.
pub(crate) struct Form<T>(Arc<Steps<T>>);

struct Steps<T> {
    codec: Box<dyn Codec<T>>,
    transforms: Arc<[Box<dyn Transform>]>,
    /// The other channels whose values the reader accepts.
    origins: Vec<Pattern>,
    /// One of the transforms encrypts.
    encrypts: bool,
}

/// The name of the codec or transform that failed, and its error.
type Failure<'a> = (&'a str, CodecError);

impl<T> Clone for Form<T> {
    fn clone(&self) -> Form<T> {
        Form(Arc::clone(&self.0))
    }
}

impl<T: 'static> fmt::Debug for Form<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Form({})", self.names())
    }
}

impl<T: 'static> Form<T> {
    pub(crate) fn new(
        codec: Box<dyn Codec<T>>,
        transforms: Vec<Box<dyn Transform>>,
        origins: Vec<Pattern>,
    ) -> Form<T> {
        let encrypts = transforms.iter().any(|transform| transform.name() == ENCRYPTION);
        Form(Arc::new(Steps { codec, transforms: transforms.into(), origins, encrypts }))
    }

    /// The same codec and transforms, for values of another type.
    #[cfg(feature = "serde")]
    pub(crate) fn of_other<U>(&self) -> Result<Form<U>, Error>
    where
        U: serde::Serialize + serde::de::DeserializeOwned + 'static,
    {
        let name = self.0.codec.name();
        let codec = codecs::by_name::<U>(name).ok_or_else(|| {
            let text = format!("the codec {name} is the program's own: encode and decode results yourself");
            Error::new(ErrorKind::Encode, text)
        })?;
        let transforms = Arc::clone(&self.0.transforms);
        Ok(Form(Arc::new(Steps { codec, transforms, origins: Vec::new(), encrypts: self.0.encrypts })))
    }

    /// The names of the codec and the transforms, as the channel stores them.
    pub(crate) fn content(&self) -> Result<Content, Error> {
        let invalid = |error: InvalidContent| {
            Error::new(
                ErrorKind::Config,
                format!("invalid codec or transform name in {:?}: {error}", self.names()),
            )
        };
        Content::new(&self.names()).map_err(invalid)
    }

    pub(crate) fn encrypts(&self) -> bool {
        self.0.encrypts
    }

    /// Returns true if the form encrypts, and cannot decrypt this record.
    pub(crate) fn lacks_key(&self, record: &Record, channel: &ChannelName) -> bool {
        self.encrypts() && self.restore(record, channel).is_err()
    }

    /// The text of a record's decoding error that may be stored. That of a codec can quote the decrypted value.
    pub(crate) fn public_reason(&self, error: &Error, record: &Record, channel: &ChannelName) -> String {
        if self.encrypts() && self.restore(record, channel).is_ok() {
            let error = CodecError::new("the decrypted value is not of the expected type");
            return decode_error(record, channel, (self.0.codec.name(), error)).to_string();
        }
        error.to_string()
    }

    fn names(&self) -> String {
        let transforms = self.0.transforms.iter().map(|transform| transform.name());
        let names: Vec<&str> = [self.0.codec.name()].into_iter().chain(transforms).collect();
        names.join("+")
    }

    /// Gives `send` a value as a record, with the key and the headers of `with`.
    pub(crate) fn encoded<R>(
        &self,
        value: &T,
        with: Option<&NewRecord>,
        channel: &ChannelName,
        send: impl FnOnce(RecordRef<'_>) -> Result<R, Error>,
    ) -> Result<R, Error> {
        let mut parts = SCRATCH.take();
        parts.payload.clear();
        parts.headers.clear();
        let encoded = self.encode_into(value, beside(with), channel, &mut parts);
        let sent = encoded.and_then(|()| send(parts.with_key(beside(with).key)));
        if parts.payload.capacity() <= MAX_SCRATCH {
            SCRATCH.set(parts);
        }
        sent
    }

    /// As [`encoded`](Self::encoded), to be kept.
    pub(crate) fn encode(
        &self,
        value: &T,
        with: Option<NewRecord>,
        channel: &ChannelName,
    ) -> Result<Coded, Error> {
        let mut parts = Parts::default();
        self.encode_into(value, beside(with.as_ref()), channel, &mut parts)?;
        Ok(Coded { parts, with })
    }

    fn encode_into(
        &self,
        value: &T,
        beside: RecordRef<'_>,
        channel: &ChannelName,
        parts: &mut Parts,
    ) -> Result<(), Error> {
        if !beside.payload.is_empty() {
            let error = CodecError::new("the record for send_with must not have a payload");
            return Err(encode_error(channel, ("the channel", error)));
        }
        self.apply(value, &Beside::of(channel, beside), parts)
    }

    #[inline]
    fn apply(
        &self,
        value: &T,
        beside: &Beside<'_>,
        Parts { payload, headers }: &mut Parts,
    ) -> Result<(), Error> {
        let codec = &self.0.codec;
        let failed = |failure| encode_error(beside.channel, failure);
        codec.encode(value, payload).map_err(|error| failed((codec.name(), error)))?;
        self.put_headers(value, beside.headers, headers).map_err(failed)?;
        self.transform(&Beside { headers, ..*beside }, payload).map_err(failed)
    }

    #[inline]
    fn transform(&self, beside: &Beside<'_>, bytes: &mut Vec<u8>) -> Result<(), Failure<'_>> {
        for transform in self.0.transforms.iter() {
            transform.apply(beside, bytes).map_err(|error| (transform.name(), error))?;
        }
        Ok(())
    }

    /// The value that a record holds.
    #[inline]
    pub(crate) fn decode(&self, record: &Record, channel: &ChannelName) -> Result<T, Error> {
        let Steps { codec, transforms, .. } = &*self.0;
        // Some codecs would make a value of its empty payload.
        if record.is_deletion() {
            return Err(deletion_error(record, channel));
        }
        let decoded = match transforms.is_empty() {
            true => codec.decode(&record.payload),
            false => codec.decode(&self.restore(record, channel)?),
        };
        let headers = record.as_ref().headers;
        if let Ok(value) = &decoded
            && !headers.is_empty()
        {
            self.check_shape(value, headers).map_err(|failure| decode_error(record, channel, failure))?;
        }
        decoded.map_err(|error| decode_error(record, channel, (codec.name(), error)))
    }

    /// Undoes the transforms with the first binding that fits.
    fn restore(&self, record: &Record, channel: &ChannelName) -> Result<Bytes, Error> {
        let (name, mut error) = match self.undo(&record.payload, &Beside::of(channel, record.as_ref())) {
            Ok(bytes) => return Ok(bytes),
            Err(failure) => failure,
        };
        for binding in binding::trace(channel, record.as_ref(), &self.0.origins).iter().skip(1) {
            let Binding { ref channel, key, headers, is_result } = *binding;
            if let Ok(bytes) = self.undo(&record.payload, &Beside { channel, key, headers, is_result }) {
                return Ok(bytes);
            }
        }
        if name == ENCRYPTION && self.0.origins.is_empty() {
            error.0.push_str("; if it comes from another channel, name that with origin()");
        }
        Err(decode_error(record, channel, (name, error)))
    }

    fn undo(&self, payload: &Bytes, beside: &Beside<'_>) -> Result<Bytes, Failure<'_>> {
        if self.0.transforms.is_empty() {
            return Ok(payload.clone());
        }
        let mut bytes = payload.to_vec();
        for transform in self.0.transforms.iter().rev() {
            transform.undo(beside, &mut bytes).map_err(|error| (transform.name(), error))?;
            if bytes.len() > MAX_PAYLOAD {
                let text = format!("{} bytes; at most {MAX_PAYLOAD} are allowed", bytes.len());
                return Err((transform.name(), CodecError(text)));
            }
        }
        Ok(bytes.into())
    }
}

/// The error for bytes that were given to a handle that encrypts.
#[cold]
pub(crate) fn not_encrypted(channel: &ChannelName) -> Error {
    let text = "this method would store bytes without encrypting them, so nothing was sent; use a method that takes a value";
    Error::new(ErrorKind::Content, text).of(channel)
}

fn encode_error(channel: &ChannelName, (name, error): Failure<'_>) -> Error {
    Error::new(ErrorKind::Encode, format!("the value was not sent: {name}: {error}")).of(channel)
}

#[cold]
fn deletion_error(record: &Record, channel: &ChannelName) -> Error {
    let offset = record.offset;
    let text = format!("the record at offset {offset} deletes its key, and has no value");
    Error::new(ErrorKind::Decode { offset }, text).of(channel).with_deleted_key(record.key().cloned())
}

fn decode_error(record: &Record, channel: &ChannelName, (name, error): Failure<'_>) -> Error {
    let offset = record.offset;
    let text = format!("cannot decode the record at offset {offset}: {name}: {error}");
    Error::new(ErrorKind::Decode { offset }, text).of(channel)
}
