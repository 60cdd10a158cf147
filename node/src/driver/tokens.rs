//! The tokens and certificates of a node, replaced while it runs.

use std::net::SocketAddr;

use super::tls::Caller;
use super::{NodeRuntime, Runtime};
use crate::core::config::is_reachable;
use crate::core::tokens::{AcceptedTokens, Tokens};
use crate::error::{Error, ErrorKind};
use crate::wake::lock;

impl<Rt: Runtime> NodeRuntime<Rt> {
    /// Whether this node has a token for other nodes.
    pub(super) fn has_main_token(&self) -> bool {
        self.tokens.get().0.main.is_some()
    }

    /// Whether peers of other machines need a token, or a certificate from an authority.
    pub(crate) fn knows_its_peers(&self, tokens: &AcceptedTokens) -> bool {
        !tokens.is_empty() || self.tls().has_authorities()
    }

    /// A peer that has connected from this address.
    pub(super) fn caller(&self, address: Option<SocketAddr>) -> Caller {
        let needs_certificate = self.tls().has_authorities() && self.tokens.get().0.is_empty();
        Caller { address: address.map(|address| address.ip()), needs_certificate }
    }

    /// See [`Node::reload_certificates`](crate::Node::reload_certificates).
    pub(crate) fn reload_certificates(&self) -> Result<(), Error> {
        self.tls().reload()
    }

    /// See [`Node::set_tokens`](crate::Node::set_tokens).
    pub(crate) fn set_tokens(&self, tokens: Tokens) -> Result<(), Error> {
        let mut token_file = lock(&self.token_file);
        self.replace_tokens(tokens)?;
        // Its next change would bring back the grants from the start.
        *token_file = None;
        Ok(())
    }

    /// For tokens from files, where a mistake in one must not keep a revoked token valid.
    pub(crate) fn replace_or_revoke_tokens(&self, tokens: Tokens) -> Result<(), Error> {
        self.replace_tokens(tokens.clone()).inspect_err(|_| {
            let node = self.node();
            node.replace_tokens(self.tokens.get().0.still_in(&tokens, || node.unknown_token()));
        })
    }

    fn replace_tokens(&self, tokens: Tokens) -> Result<(), Error> {
        let tokens = tokens.check()?;
        if self.local_addr().is_some_and(is_reachable) {
            tokens.refuse_weak(Some(&self.tokens.get().0))?;
        }
        if tokens.main.is_none() && self.has_public_member() {
            let what = "the members of a cluster encrypt what they say with the main token: a node that other machines can \
                        reach cannot be a member without one";
            return Err(Error::new(ErrorKind::Config, what));
        }
        self.node().replace_tokens(tokens);
        Ok(())
    }
}
