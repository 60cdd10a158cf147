//! The channels that anybody may read, and whose responses caches may share.

use std::sync::{PoisonError, RwLock};

use netchan::patterns::Pattern;
use netchan::{ChannelName, Error, ErrorKind, Permissions, Rights};

use crate::limits::MAX_PATTERNS;

#[derive(Debug, Default)]
pub(crate) struct Public(RwLock<Rights>);

impl Public {
    pub(crate) fn set(&self, patterns: &[impl AsRef<str>]) -> Result<(), Error> {
        let invalid = |why: String| Error::new(ErrorKind::Config, why);
        if patterns.len() > MAX_PATTERNS {
            return Err(invalid(format!("at most {MAX_PATTERNS} patterns can be public")));
        }
        let mut rights = Rights::default();
        for text in patterns.iter().map(AsRef::as_ref) {
            // Rights hold for whole channels, so the pattern of one partition would match nothing.
            let pattern: Pattern = match text.contains('@') {
                true => Err("it cannot name partitions".to_owned()),
                false => text.parse().map_err(|why| format!("{why}")),
            }
            .map_err(|why| invalid(format!("the pattern {text:?} cannot be public: {why}")))?;
            rights = rights.with(Permissions::READ, &pattern);
        }
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = rights;
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.read().unwrap_or_else(PoisonError::into_inner).by_pattern().next().is_none()
    }

    pub(crate) fn has(&self, channel: &ChannelName) -> bool {
        self.0.read().unwrap_or_else(PoisonError::into_inner).on(channel).has(Permissions::READ)
    }
}
