//! Commands that only look at channels, or change existing ones, create no data directory: without one there are no channels.

use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use netchan::{NodeBuilder, Remote, host_without_port, missing_port, parse_names};

use crate::args::{Cluster, Home};

/// Whether this is a data directory. One that cannot be read counts: opening it says why.
pub(crate) fn is_data_dir(dir: &Path) -> bool {
    !dir.join("channels").metadata().is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

/// Where this machine's data directory would be, if there is none.
///
/// # Errors
/// Nothing says where.
pub(crate) fn missing_dir(home: &Home) -> Result<Option<PathBuf>> {
    Ok(Some(home.data_dir()?).filter(|dir| !is_data_dir(dir)))
}

/// Checks that the channel or the pattern `text` can exist.
///
/// # Errors
/// It is on this machine, which has no data directory.
pub(crate) fn require(home: &Home, text: &str) -> Result<()> {
    if parse_names(text)?.0.is_some() {
        return Ok(());
    }
    let Some(dir) = missing_dir(home)? else { return Ok(()) };
    if host_without_port(text).is_some() {
        return Err(missing_port(text).into());
    }
    let missing = if text.contains('*') { "no channel matches" } else { "there is no channel" };
    bail!(
        "{missing} {text}, since there is no data directory {}; --data-dir names another one, and on another machine it is \
         HOST:PORT/{text} or @PLACE/{text}",
        dir.display()
    );
}

/// A node that finds the channels of this machine, if it has any, and of the cluster.
///
/// # Errors
/// The token cannot be read, or nothing says where the data directory is.
pub(crate) fn finder(home: &Home, cluster: &Cluster) -> Result<NodeBuilder> {
    if missing_dir(home)?.is_none() {
        return home.here_or_in(cluster);
    }
    Ok(home.away()?.find_through(cluster.join.iter().map(Remote::to_string)).find_through_lan(cluster.lan))
}
