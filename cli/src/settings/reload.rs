//! Gives a running node its tokens and certificates again, from the grants and the files as they are now.

use std::future::pending;
use std::path::PathBuf;

use anyhow::Result;
use netchan::Node;
use netchan::files::FileWatch;
use tokio::time::{Interval, MissedTickBehavior, interval, sleep};

use super::pipes::is_pipe;
use super::tokens::LastRead;
use super::{Settled, settle};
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

/// The files with tokens, grants or certificates: notices their changes, and reads them again.
pub(crate) struct WatchedFiles {
    /// The files that the configuration file cannot change.
    fixed: Vec<PathBuf>,
    config: Option<PathBuf>,
    /// Those of the last valid configuration.
    grants: Vec<Grant>,
    /// Why the configuration is invalid now.
    trouble: Option<anyhow::Error>,
    last_read: LastRead,
    watch: FileWatch,
    looks: Interval,
}

impl WatchedFiles {
    /// Watches the files of `home`, of the grants, and `others`.
    pub(crate) fn new(home: &Home, others: impl IntoIterator<Item = PathBuf>) -> WatchedFiles {
        let fixed = certificate_files(home).chain(&home.token_file).cloned().chain(others).collect();
        let mut looks = interval(FileWatch::INTERVAL);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut files = WatchedFiles {
            fixed,
            config: None,
            grants: Vec::new(),
            trouble: None,
            last_read: LastRead::default(),
            watch: FileWatch::new(Vec::new()),
            looks,
        };
        files.start_over();
        files.last_read = LastRead::of(files.grants.iter().map(|grant| &grant.file).chain(&home.token_file));
        files
    }

    /// Takes the files as they are now for known. Call it before reading them, so that no later change is missed.
    pub(crate) fn start_over(&mut self) {
        self.trouble = None;
        match grants() {
            Ok((grants, config)) => {
                self.grants = grants;
                self.config = config;
            }
            Err(error) => self.trouble = Some(error),
        }
        let granted = self.grants.iter().map(|grant| &grant.file);
        let files = self.fixed.iter().chain(granted).chain(&self.config);
        self.watch = FileWatch::new(files.filter(|file| !is_pipe(file)).cloned().collect());
    }

    /// Gives the node the tokens that the files have now.
    ///
    /// # Errors
    /// The node refuses them. It then accepts no new token, but those that are gone from the files are revoked.
    pub(crate) fn reload(&mut self, node: &Node, home: &Home, warn: impl Fn(String)) -> Result<()> {
        if let Some(error) = &self.trouble {
            warn(format!("the grants from before remain valid: {error:#}"));
        }
        Ok(node.set_tokens_or_revoke(self.last_read.reload(home, &self.grants, warn)?)?)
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
    let mut files = WatchedFiles::new(&home, []);
    // The first reload only closes the gap since the start, whose warnings it would repeat.
    let mut is_first = true;
    while !files.watch.is_empty() {
        let warn = |warning| {
            if !is_first {
                status.warn(warning);
            }
        };
        if let Err(error) = files.reload(&node, &home, warn) {
            status.warn(format_args!("no new token is accepted: {error:#}"));
        }
        reload_certificates(&node, &home, status);
        files.wait().await;
        is_first = false;
    }
}
