//! The header by which a reader notices that a value was sent as another type, if its codec stores no names (NC-VAL-030).
//!
//! The shape is that of the value and not of its type, so an enum can gain variants while its earlier values stay readable.

use bytes::Bytes;
use netchan_proto::ChannelName;
use netchan_proto::batch::known_headers::SHAPE;
use netchan_proto::batch::record::Headers;

use super::{Beside, CodecError, Failure, Form};

const HEX: &[u8; 16] = b"0123456789abcdef";

/// The names and types of a value's parts, as a hash.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    pub(super) hash: u64,
    /// A plain number, text or list has no field that could change, and does without the header.
    pub(super) has_parts: bool,
}

impl Shape {
    fn bytes(self) -> [u8; 4] {
        let [bytes @ .., _, _, _, _] = self.hash.to_be_bytes();
        bytes
    }
}

/// No record has this binding, so an encrypted shape cannot pass for a value.
fn concealed(channel: &ChannelName) -> Beside<'_> {
    Beside { channel, key: None, headers: SHAPE.as_bytes(), is_result: false }
}

fn binding_channel() -> Result<ChannelName, Failure<'static>> {
    ChannelName::new(SHAPE).map_err(|error| (SHAPE, CodecError::new(error)))
}

fn put_header(headers: &mut Vec<u8>, name: &str, value_len: usize) {
    headers.extend_from_slice(&u16::try_from(name.len()).unwrap_or(u16::MAX).to_le_bytes());
    headers.extend_from_slice(&u32::try_from(value_len).unwrap_or(u32::MAX).to_le_bytes());
    headers.extend_from_slice(name.as_bytes());
}

fn put_shape(headers: &mut Vec<u8>, shape: &[u8]) {
    put_header(headers, SHAPE, 2 * shape.len());
    headers.extend(shape.iter().flat_map(|byte| [HEX[usize::from(byte >> 4)], HEX[usize::from(byte & 15)]]));
}

fn from_hex(text: &[u8]) -> impl Iterator<Item = u8> {
    let digit = |digit: u8| (digit & 15) + 9 * (digit >> 6);
    text.as_chunks().0.iter().map(move |&[high, low]| digit(high) << 4 | digit(low))
}

impl<T: 'static> Form<T> {
    /// Appends the `own` headers of a value's record to `headers`, and then its shape.
    #[inline]
    pub(super) fn put_headers(
        &self,
        value: &T,
        own: &[u8],
        headers: &mut Vec<u8>,
    ) -> Result<(), Failure<'_>> {
        let codec = &self.0.codec;
        let Some(shape) = codec.shape(value).map_err(|error| (codec.name(), error))? else {
            headers.extend_from_slice(own);
            return Ok(());
        };
        if Headers::decode(own).get(SHAPE).is_none() {
            headers.extend_from_slice(own);
        } else {
            // A stage passes on the headers of its input, which has another shape.
            for (name, value) in Headers::decode(own).filter(|(name, _)| *name != SHAPE) {
                put_header(headers, name, value.len());
                headers.extend_from_slice(value);
            }
        }
        match shape.has_parts {
            // In the clear, a shape would give the variant away.
            true if self.0.encrypts => put_shape(headers, &self.conceal(shape)?),
            true => put_shape(headers, &shape.bytes()),
            false => {}
        }
        Ok(())
    }

    /// Compares a decoded value with the shape in the `headers` of its record, if they have one.
    pub(super) fn check_shape(&self, value: &T, headers: &[u8]) -> Result<(), Failure<'_>> {
        let codec = &self.0.codec;
        let Some(sent) = Headers::decode(headers).get(SHAPE) else { return Ok(()) };
        let Some(shape) = codec.shape(value).map_err(|error| (codec.name(), error))? else { return Ok(()) };
        let is_same = match self.0.encrypts {
            true => {
                self.undo(&Bytes::from_iter(from_hex(sent)), &concealed(&binding_channel()?))?
                    == shape.bytes()[..]
            }
            false => from_hex(sent).eq(shape.bytes()),
        };
        if !is_same {
            let why =
                "the value was sent with other fields or variants; read it as the type that it was sent as";
            return Err((codec.name(), CodecError::new(why)));
        }
        Ok(())
    }

    fn conceal(&self, shape: Shape) -> Result<Vec<u8>, Failure<'_>> {
        let mut bytes = shape.bytes().to_vec();
        self.transform(&concealed(&binding_channel()?), &mut bytes)?;
        Ok(bytes)
    }
}
