//! A node's announcement of the streams and requests that it serves (spec/15-extending.md).

use nom::number::complete::le_u32;

use super::frame::FrameType;
use super::params::{ServesParams, put_serves_params, serves_params};
use super::parse::{Parsed, Put, array, bytes8};
use crate::batch::compression::Compression;
use crate::limits::MAX_MATCHES;
use crate::types::NodeId;

/// SERVES: what a node can be asked for. The default announces nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Serves {
    /// The frame types that open a stream there, requests included. Empty if they are not known.
    pub types: Vec<FrameType>,
    /// The number of watched channels that can be received on a connection besides its other streams.
    pub channels: u32,
    /// The node's id, which WELCOME omits if a token is required. The connection sets it.
    pub node: NodeId,
    /// True if publishers may send APPEND.
    pub appends: bool,
    /// The codecs with which publishers may compress their batches.
    pub codecs: Vec<Compression>,
    /// True if an APPEND may depend on its keys.
    pub key_conditions: bool,
}

impl Serves {
    /// A node of this build serves every type in the table of frames that opens a stream, except for
    /// [WATCH_ENDS](crate::conn::Connection::serving_ends).
    #[must_use]
    pub fn of_this_build() -> Serves {
        let is_served = |kind: &FrameType| kind.access().is_some() && *kind != FrameType::WATCH_ENDS;
        let types = FrameType::ALL.iter().copied().filter(is_served).collect();
        Serves { types, channels: u32::try_from(MAX_MATCHES).unwrap_or(u32::MAX), ..Serves::default() }
    }

    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Serves> {
        let (input, types) = bytes8(input)?;
        let (input, channels) = le_u32(input)?;
        let (input, node) = array(input)?;
        let (input, ServesParams { appends, codecs, key_conditions }) = serves_params(input)?;
        Ok((
            input,
            Serves {
                types: types.iter().copied().map(FrameType).collect(),
                channels,
                node: NodeId(node),
                appends,
                codecs,
                key_conditions,
            },
        ))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        let types: Vec<u8> = self.types.iter().take(u8::MAX.into()).map(|kind| kind.0).collect();
        out.bytes8(&types);
        out.u32(self.channels);
        out.all(&self.node.0);
        put_serves_params(self.appends, &self.codecs, self.key_conditions, out);
    }
}
