//! The channels that a command applies to: one, or all that match a pattern.

use std::fmt::Display;

use anyhow::{Result, bail};
use netchan::{LogInfo, Names, Node, Target, parse_names};

use super::existing;
use crate::args::Home;
use crate::exit::Exit;
use crate::open_nodes;
use crate::terminal::events::reason;
use crate::terminal::status::Status;

/// One channel, which may not exist, or those that match a pattern.
pub(crate) enum Selection {
    One(Target),
    Matching { pattern: String, channels: Vec<(Target, LogInfo)> },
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
    let found = node.channels(text).await?;
    if found.is_empty() {
        bail!("no channel matches {text}");
    }
    let channels = found.into_iter().map(|info| {
        let target = Target { remote: remote.clone(), name: info.name.clone() };
        (target, info)
    });
    let channels = channels.collect();
    Ok((node, Selection::Matching { pattern: text.to_owned(), channels }))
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
    /// It failed for one. The others that match a pattern are done all the same, and each error is printed.
    pub(crate) async fn for_each(
        &self,
        status: Status,
        act: impl AsyncFn(&Target) -> Result<()>,
    ) -> Result<Exit> {
        let (pattern, channels) = match self {
            Selection::One(target) => {
                act(target).await?;
                return Ok(Exit::Done);
            }
            Selection::Matching { pattern, channels } => (pattern, channels),
        };
        let mut failed = 0;
        for (target, _) in channels {
            if let Err(error) = act(target).await {
                failed += 1;
                let target = target.to_string();
                let why =
                    error.downcast_ref().map_or_else(|| format!("{error:#}"), |error| reason(error, &target));
                status.warn(format_args!("{target}: {why}"));
            }
        }
        if failed > 0 {
            bail!("{failed} of the {} channels that match {pattern} failed", channels.len());
        }
        Ok(Exit::Done)
    }
}
