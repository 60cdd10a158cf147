//! The channels that a command applies to: one, or all that match a pattern.

use std::fmt::Display;

use anyhow::{Result, bail};
use netchan::{ChannelName, Error, LogInfo, Names, Node, Target, parse_names};

use super::existing;
use crate::args::Home;
use crate::exit::Exit;
use crate::open_nodes;
use crate::terminal::events::reason;
use crate::terminal::status::Status;

/// One channel, which may not exist, or those that match a pattern.
pub(crate) enum Selection {
    One(Target),
    Matching { pattern: String, channels: Vec<(Target, LogInfo)>, unreadable: Vec<(Target, Error)> },
}

/// Finds the channels that `text` names, and a node that can reach them.
///
/// # Errors
/// No channel matches a pattern, or the node cannot be asked.
pub(crate) async fn select(home: &Home, text: &str) -> Result<(Node, Selection)> {
    existing::require(home, text)?;
    let (remote, Names::Pattern(_)) = parse_names(text)? else {
        let target: Target = text.parse()?;
        return Ok((home.reach(&target).await?, Selection::One(target)));
    };
    let builder = if remote.is_some() { home.away()? } else { home.here(true)? };
    let node = open_nodes::start(builder).await?;
    let found = node.channel_entries(text).await?;
    if found.is_empty() {
        bail!("no channel matches {text}");
    }
    let target = |name: &ChannelName| Target { remote: remote.clone(), name: name.clone() };
    let (mut channels, mut unreadable) = (Vec::new(), Vec::new());
    for entry in found {
        match entry {
            Ok(info) => channels.push((target(&info.name), info)),
            Err(error) => unreadable.push((error.channel().map(target).ok_or_else(|| error.clone())?, error)),
        }
    }
    Ok((node, Selection::Matching { pattern: text.to_owned(), channels, unreadable }))
}

impl Selection {
    /// Prints what was done to a channel. Of several, a script is told too.
    pub(crate) fn say(&self, status: Status, text: impl Display) {
        match self {
            Selection::One(_) => status.say(text),
            Selection::Matching { .. } => status.tell(text),
        }
    }

    /// Applies `act` to each channel.
    ///
    /// # Errors
    /// It failed for one, or one cannot be opened. The others that match a pattern are done all the same, and each error is printed.
    pub(crate) async fn for_each(
        &self,
        status: Status,
        act: impl AsyncFn(&Target) -> Result<()>,
    ) -> Result<Exit> {
        self.apply(status, act, false).await
    }

    /// As [`for_each`](Self::for_each), for an action that need not open the channel.
    pub(crate) async fn for_each_even_unreadable(
        &self,
        status: Status,
        act: impl AsyncFn(&Target) -> Result<()>,
    ) -> Result<Exit> {
        self.apply(status, act, true).await
    }

    async fn apply(
        &self,
        status: Status,
        act: impl AsyncFn(&Target) -> Result<()>,
        takes_unreadable: bool,
    ) -> Result<Exit> {
        let (pattern, channels, unreadable) = match self {
            Selection::One(target) => {
                act(target).await?;
                return Ok(Exit::Done);
            }
            Selection::Matching { pattern, channels, unreadable } => (pattern, channels, unreadable),
        };
        let mut targets: Vec<_> = channels.iter().map(|(target, _)| target).collect();
        let mut failed = 0;
        for (target, error) in unreadable {
            if takes_unreadable {
                targets.push(target);
            } else {
                failed += 1;
                status.warn(error);
            }
        }
        for target in targets {
            if let Err(error) = act(target).await {
                failed += 1;
                let target = target.to_string();
                let why =
                    error.downcast_ref().map_or_else(|| format!("{error:#}"), |error| reason(error, &target));
                status.warn(format_args!("{target}: {why}"));
            }
        }
        if failed > 0 {
            bail!(
                "{failed} of the {} channels that match {pattern} failed",
                channels.len() + unreadable.len()
            );
        }
        Ok(Exit::Done)
    }
}
