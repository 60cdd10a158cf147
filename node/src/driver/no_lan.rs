//! In place of `lan`, for a build without that feature: no node is ever found.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use netchan_proto::NodeId;

use crate::error::{Error, ErrorKind};

#[derive(Debug)]
pub(super) enum Lan {}

impl Lan {
    pub(super) fn start(_: NodeId, _: Option<u16>) -> Result<Lan, Error> {
        Err(Error::new(ErrorKind::Unsupported, "this program was built without the feature `lan`"))
    }

    pub(super) async fn changed(&mut self) {
        match *self {}
    }

    pub(super) fn addresses(&self, _: &BTreeSet<NodeId>) -> Vec<SocketAddr> {
        match *self {}
    }
}

pub(super) fn with_scopes(address: SocketAddr) -> Vec<SocketAddr> {
    vec![address]
}
