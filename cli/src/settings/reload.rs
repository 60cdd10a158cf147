//! Gives a running node its tokens and certificates again, from the grants and the files as they are now.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use netchan::Node;

use super::{Settled, settle, tokens};
use crate::args::{Command, Grant, Home};
use crate::terminal::status::Status;

/// How often a sender looks whether the files have changed.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The grants of this command now, and its configuration file.
fn grants() -> Result<(Vec<Grant>, Option<PathBuf>)> {
    let words: Vec<_> = std::env::args_os().collect();
    let Settled { cli, config, trouble, .. } = settle(&words, |name| std::env::var_os(name))?;
    trouble.map_or(Ok(()), Err)?;
    let grants = match cli.command {
        Command::Serve(serve) => serve.listen.grant,
        Command::Send(send) => send.listen.grant,
        _ => Vec::new(),
    };
    Ok((grants, config.path))
}

/// Reads the grants and all files with tokens again.
///
/// # Errors
/// One is invalid. The tokens from before remain then.
pub(crate) fn reload(node: &Node, home: &Home, warn: impl Fn(String)) -> Result<()> {
    let grants = tokens::without_ended(home, grants()?.0, warn);
    Ok(node.set_tokens(tokens::accepted(home, &grants)?)?)
}

fn certificate_files(home: &Home) -> impl Iterator<Item = &PathBuf> {
    [&home.tls.tls_cert, &home.tls.tls_key, &home.tls.tls_ca].into_iter().flatten()
}

/// Reads the certificates again, and warns if those from before remain. Returns whether there are any, and they were replaced.
pub(crate) fn reload_certificates(node: &Node, home: &Home, status: Status) -> bool {
    if certificate_files(home).next().is_none() || certificate_files(home).any(|file| is_pipe(file)) {
        return false;
    }
    let warn = |error| status.warn(format_args!("the certificates from before remain in use: {error}"));
    node.reload_certificates().map_err(warn).is_ok()
}

/// A pipe can be read only once.
fn is_pipe(file: &Path) -> bool {
    file.exists() && !file.is_file()
}

/// Reloads whenever one of the files changes. Nobody sends SIGHUP to a sender, which is the node while `serve` is down.
pub(crate) async fn keep_current(node: Node, home: Home, status: Status) {
    // A short command does not get here.
    tokio::time::sleep(CHECK_INTERVAL).await;
    let mut files = Vec::new();
    loop {
        // While the configuration file is invalid, the same files are watched.
        if let Ok((grants, config)) = grants() {
            files = grants
                .into_iter()
                .map(|grant| grant.file)
                .chain(home.token_file.clone())
                .chain(config)
                .chain(certificate_files(&home).filter(|file| !is_pipe(file)).cloned())
                .collect();
        }
        if files.is_empty() || files.iter().any(|file| is_pipe(file)) {
            return;
        }
        let read = || files.iter().map(|file| tokens::contents(file).ok()).collect::<Vec<_>>();
        let before = read();
        // A sender warns of ended grants at its start, and `serve` whenever it is asked to reload.
        if let Err(error) = reload(&node, &home, |_| {}) {
            status.warn(format_args!("the tokens from before remain valid: {error:#}"));
        }
        reload_certificates(&node, &home, status);
        while read() == before {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}
