//! Gives a running node its tokens and certificates again, from the grants and the files as they are now.

use std::future::pending;
use std::path::{Path, PathBuf};

use anyhow::Result;
use netchan::Node;
use netchan::files::FileWatch;
use tokio::time::{Interval, MissedTickBehavior, interval, sleep};

use super::{Settled, settle, tokens};
use crate::args::{Command, Grant, Home};
use crate::terminal::status::Status;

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
    Ok(node.set_tokens(tokens::current(home, grants()?.0, warn)?)?)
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

/// Notices that the files with tokens, grants or certificates have changed.
pub(crate) struct Changes {
    /// The files that the configuration file cannot change.
    fixed: Vec<PathBuf>,
    /// The configuration file, and the files of the grants.
    configured: Vec<PathBuf>,
    watch: FileWatch,
    looks: Interval,
}

impl Changes {
    /// Watches the files of `home`, of the grants, and `others`.
    pub(crate) fn new(home: &Home, others: impl IntoIterator<Item = PathBuf>) -> Changes {
        let certificates = certificate_files(home).filter(|file| !is_pipe(file));
        let fixed = certificates.chain(&home.token_file).cloned().chain(others).collect();
        let mut looks = interval(FileWatch::INTERVAL);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut changes = Changes { fixed, configured: Vec::new(), watch: FileWatch::new(Vec::new()), looks };
        changes.start_over();
        changes
    }

    /// Takes the files as they are now for known. Call it before reading them, so that no later change is missed.
    pub(crate) fn start_over(&mut self) {
        // While the configuration file is invalid, the same files are watched.
        if let Ok((grants, config)) = grants() {
            self.configured = grants.into_iter().map(|grant| grant.file).chain(config).collect();
        }
        let mut files = [&self.fixed[..], &self.configured].concat();
        // A reload would wait for the pipe.
        if files.iter().any(|file| is_pipe(file)) {
            files.clear();
        }
        self.watch = FileWatch::new(files);
    }

    /// Waits for a change. Cancel safe.
    pub(crate) async fn wait(&mut self) {
        while !self.watch.is_empty() {
            self.looks.tick().await;
            if self.watch.has_changed() {
                return self.start_over();
            }
        }
        pending().await
    }
}

/// Reloads whenever one of the files changes, for a sender, which is the node while `serve` is down.
pub(crate) async fn keep_current(node: Node, home: Home, status: Status) {
    // A short command does not get here.
    sleep(FileWatch::INTERVAL).await;
    let mut changes = Changes::new(&home, []);
    while !changes.watch.is_empty() {
        // A sender warns of ended grants at its start, and `serve` at each reload.
        if let Err(error) = reload(&node, &home, |_| {}) {
            status.warn(format_args!("the tokens from before remain valid: {error:#}"));
        }
        reload_certificates(&node, &home, status);
        changes.wait().await;
    }
}
