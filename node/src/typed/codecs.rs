//! Codecs for types that implement [serde](https://serde.rs)'s traits, and one for bytes.
//!
//! A payload with bytes after the value is an error. JSON, MessagePack and CBOR limit the depth of recursive types to
//! [`MAX_NESTING`](netchan_proto::limits::MAX_NESTING), which protects from malicious senders; postcard does not.

use bytes::Bytes;

#[cfg(any(feature = "messagepack", feature = "cbor"))]
use netchan_proto::limits::MAX_NESTING;

#[cfg(any(feature = "postcard", feature = "json"))]
use super::survey::Survey;
use super::{Codec, CodecError};

/// Payloads as they are, for channels that only have transforms, or that should accept only senders and
/// receivers of bytes. Its name is `raw`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Raw;

impl Codec<Bytes> for Raw {
    fn name(&self) -> &str {
        "raw"
    }

    fn encode(&self, value: &Bytes, into: &mut Vec<u8>) -> Result<(), CodecError> {
        into.extend_from_slice(value);
        Ok(())
    }

    fn decode(&self, bytes: &Bytes) -> Result<Bytes, CodecError> {
        Ok(bytes.clone())
    }
}

impl Codec<Vec<u8>> for Raw {
    fn name(&self) -> &str {
        "raw"
    }

    fn encode(&self, value: &Vec<u8>, into: &mut Vec<u8>) -> Result<(), CodecError> {
        into.extend_from_slice(value);
        Ok(())
    }

    fn decode(&self, bytes: &Bytes) -> Result<Vec<u8>, CodecError> {
        Ok(bytes.to_vec())
    }
}

#[cfg(any(feature = "postcard", feature = "messagepack", feature = "cbor"))]
fn left_over(left: usize) -> CodecError {
    CodecError::new(format_args!("{left} bytes after the end of the value"))
}

#[cfg(any(feature = "postcard", feature = "json", feature = "messagepack", feature = "cbor"))]
macro_rules! serde_codec {
    ($(#[$doc:meta])* $codec:ident = $name:literal, $encode:expr, $decode:expr $(, $more:item)?) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default)]
        pub struct $codec;

        impl<T: serde::Serialize + serde::de::DeserializeOwned> Codec<T> for $codec {
            fn name(&self) -> &str {
                $name
            }

            #[inline]
            fn encode(&self, value: &T, into: &mut Vec<u8>) -> Result<(), CodecError> {
                let encode: fn(&T, &mut Vec<u8>) -> Result<(), CodecError> = $encode;
                encode(value, into)
            }

            #[inline]
            fn decode(&self, bytes: &Bytes) -> Result<T, CodecError> {
                let decode: fn(&[u8]) -> Result<T, CodecError> = $decode;
                decode(bytes)
            }

            $($more)?
        }
    };
}

#[cfg(feature = "postcard")]
serde_codec! {
    /// [postcard](https://postcard.jamesmunns.com/wire-format): compact and fast. Its name is `postcard`.
    ///
    /// Field names are not sent, so both sides need the same type. A record gets a short header with a hash of them, and a reader with other
    /// fields refuses it. The depth of recursive types is not limited: do not use it for them if senders are not trusted.
    Postcard = "postcard",
    |value, into| postcard::serialize_with_flavor(value, into).map_err(|error| not_encoded(&error)),
    |bytes| {
        let mut deserializer = postcard::Deserializer::from_bytes(bytes);
        // Moving the value before returning it would take a third of the whole time.
        let value = T::deserialize(&mut deserializer);
        let left = deserializer.finalize().map_or(usize::MAX, <[u8]>::len);
        match value {
            Ok(value) if left == 0 => Ok(value),
            Ok(_) => Err(left_over(left)),
            Err(error) => Err(not_decoded(&error)),
        }
    },
    #[inline]
    fn shape(&self, value: &T) -> Result<Option<super::Shape>, CodecError> {
        let Survey { shape: hash, has_parts, .. } = Survey::of(value, false)?;
        Ok(Some(super::Shape { hash, has_parts }))
    }
}

/// Explains an error of postcard, which shows only its name.
#[cfg(feature = "postcard")]
fn not_encoded<P, F>(error: &postcard::SerializerError<P, F>) -> CodecError {
    CodecError::new(match error {
        postcard::SerializerError::SeqLengthUnknown => NEEDS_DESCRIPTION,
        _ => "the value refuses to be serialized",
    })
}

/// Explains an error of postcard, which shows only its name, such as `Pop`.
#[cfg(feature = "postcard")]
fn not_decoded<P, F>(error: &postcard::DeserializerError<P, F>) -> CodecError {
    use postcard::{DecodeError, DeserializerError as Error};
    CodecError::new(match error {
        Error::Decode(DecodeError::Pop(_)) => "the bytes end before the value does",
        Error::Decode(DecodeError::BadVarint) => "a number is too large for its type",
        Error::Decode(DecodeError::BadBool) => "a bool is neither 0 nor 1",
        Error::Decode(DecodeError::BadOption) => "an Option begins with neither 0 nor 1",
        Error::Decode(DecodeError::BadUtf8 | DecodeError::BadChar) => "a string or char is not valid UTF-8",
        Error::UnsupportedDeserAny | Error::UnsupportedDeserIdent | Error::UnsupportedDeserIgnoredAny => {
            NEEDS_DESCRIPTION
        }
        _ => "the bytes are no value of this type",
    })
}

#[cfg(feature = "postcard")]
const NEEDS_DESCRIPTION: &str = "this type needs a codec that describes its values, such as JSON";

#[cfg(feature = "json")]
serde_codec! {
    /// [JSON](https://www.rfc-editor.org/rfc/rfc8259): readable, and known to all languages. Its name is `json`.
    ///
    /// JSON has no NaN and no infinite numbers, so a value with one is refused.
    Json = "json",
    |value, into| {
        let mut has_null = false;
        let mut serializer = serde_json::Serializer::with_formatter(into, NotingNull(&mut has_null));
        value.serialize(&mut serializer).map_err(CodecError::new)?;
        if has_null && Survey::of(value, true)?.has_non_finite {
            return Err(CodecError::new("JSON has no NaN and no infinite numbers; use an Option for them"));
        }
        Ok(())
    },
    |bytes| serde_json::from_slice(bytes).map_err(CodecError::new)
}

/// serde_json writes `null` for NaN, so only a value with that has to be searched for one.
#[cfg(feature = "json")]
struct NotingNull<'a>(&'a mut bool);

#[cfg(feature = "json")]
impl serde_json::ser::Formatter for NotingNull<'_> {
    fn write_null<W: std::io::Write + ?Sized>(&mut self, writer: &mut W) -> std::io::Result<()> {
        *self.0 = true;
        writer.write_all(b"null")
    }
}

#[cfg(feature = "messagepack")]
serde_codec! {
    /// [MessagePack](https://msgpack.org), with field names. Its name is `messagepack`.
    MessagePack = "messagepack",
    |value, into| rmp_serde::encode::write_named(into, value).map_err(CodecError::new),
    |bytes| {
        let mut rest = bytes;
        let mut deserializer = rmp_serde::Deserializer::new(&mut rest);
        deserializer.set_max_depth(MAX_NESTING);
        let value = T::deserialize(&mut deserializer).map_err(CodecError::new)?;
        if rest.is_empty() { Ok(value) } else { Err(left_over(rest.len())) }
    }
}

#[cfg(feature = "cbor")]
serde_codec! {
    /// [CBOR](https://www.rfc-editor.org/rfc/rfc8949), with field names. Its name is `cbor`.
    Cbor = "cbor",
    |value, into| ciborium::into_writer(value, into).map_err(CodecError::new),
    |bytes| {
        let mut rest = bytes;
        let value = ciborium::de::from_reader_with_recursion_limit(&mut rest, MAX_NESTING).map_err(CodecError::new)?;
        if rest.is_empty() { Ok(value) } else { Err(left_over(rest.len())) }
    }
}

/// The codec with this name, if it is one of this crate for any type.
#[cfg(feature = "serde")]
pub(super) fn by_name<T>(name: &str) -> Option<Box<dyn Codec<T>>>
where
    T: serde::Serialize + serde::de::DeserializeOwned + 'static,
{
    match name {
        #[cfg(feature = "postcard")]
        "postcard" => Some(Box::new(Postcard)),
        #[cfg(feature = "json")]
        "json" => Some(Box::new(Json)),
        #[cfg(feature = "messagepack")]
        "messagepack" => Some(Box::new(MessagePack)),
        #[cfg(feature = "cbor")]
        "cbor" => Some(Box::new(Cbor)),
        _ => None,
    }
}
