//! Gives a node the tokens of a file, and again whenever that changes.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::task::Poll;

use netchan_proto::{Permissions, token_file};
use netchan_store::files::{FileWatch, read_settings};

use super::node_runtime::repeat;
use super::{NodeRuntime, Runtime};
use crate::core::tokens::Tokens;
use crate::error::{Error, ErrorKind};
use crate::wake::lock;

/// See [`NodeBuilder::token_file`](crate::NodeBuilder::token_file).
#[derive(Debug)]
pub(crate) struct TokenFile {
    path: PathBuf,
    watch: FileWatch,
    /// The grants that do not come from the file.
    others: Tokens,
}

impl TokenFile {
    /// Reads the file, and returns its tokens together with `others`. Blocks.
    pub(crate) fn open(path: PathBuf, others: Tokens) -> Result<(TokenFile, Tokens), Error> {
        let watch = FileWatch::new(vec![path.clone()]);
        let tokens = read(&path)?;
        if tokens.is_empty() {
            return Err(unusable(&path, "it is missing, or has no token"));
        }
        let file = TokenFile { path, watch, others };
        let tokens = file.with_others(&tokens);
        Ok((file, tokens))
    }

    fn with_others(&self, tokens: &[Vec<u8>]) -> Tokens {
        let path = self.path.clone();
        let mut all = self.others.clone().renew_with(move || read(&path).unwrap_or_default());
        for (index, token) in tokens.iter().enumerate() {
            all = if index == 0 { all.main(token) } else { all.grant(token, Permissions::ALL) };
        }
        all
    }
}

/// The tokens of a file. One that is missing has none.
fn read(path: &Path) -> Result<Vec<Vec<u8>>, Error> {
    match read_settings(path) {
        Ok(contents) => token_file::parse(&contents).map_err(|why| unusable(path, why)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(unusable(path, error)),
    }
}

fn unusable(path: &Path, why: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Config, format!("cannot use the token file {}: {why}", path.display()))
}

impl<Rt: Runtime> NodeRuntime<Rt> {
    /// Follows the file until the node stops, or the program sets other tokens.
    pub(crate) fn follow_token_file(self: &Arc<Self>, file: TokenFile) {
        *lock(&self.token_file) = Some(file);
        let looks = repeat(Arc::downgrade(self), FileWatch::INTERVAL, FileWatch::INTERVAL, |runtime| {
            // The lock is kept, so that tokens which the program sets meanwhile are not replaced.
            let mut followed = lock(&runtime.token_file);
            let Some(file) = followed.as_mut() else { return Poll::Ready(()) };
            if file.watch.has_changed()
                && let Err(error) = runtime.reload_tokens(file)
            {
                tracing::warn!(%error, "no new token is accepted");
            }
            Poll::Pending
        });
        self.spawn_until_shutdown(async move { drop(looks.await) });
    }

    fn reload_tokens(&self, file: &TokenFile) -> Result<(), Error> {
        let mut tokens = read(&file.path)?;
        if tokens.is_empty() {
            tracing::warn!(file = %file.path.display(), "the token file is missing or empty; its tokens are revoked");
            // A member of a cluster cannot do without a main token.
            tokens.push(self.node().unknown_token());
        }
        self.replace_or_revoke_tokens(file.with_others(&tokens))
    }
}
