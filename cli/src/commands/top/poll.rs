//! Requests the state of a node over the network, with a timeout.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use netchan::{Error, ErrorKind, Node, QueueInfo, unless_silent};
use netchan_proto::limits::PEER_TIMEOUT;

use super::sample::Sample;
use crate::args;
use crate::connect::existing::is_data_dir;

/// Polls a node.
pub(crate) struct Poller {
    node: Node,
    place: String,
    /// The data directory, if the node is that of this machine.
    dir: String,
    /// The node's address; empty for this machine's node.
    address: String,
    /// Only channels whose names begin with this are shown.
    prefix: String,
    began: Instant,
    /// The node is older than groups, and logs a warning each time that it is asked for them.
    is_old: AtomicBool,
}

/// A failed poll.
#[derive(Debug)]
pub(crate) struct Failed {
    pub(crate) error: anyhow::Error,
    /// A retry would fail as well.
    pub(crate) is_final: bool,
}

impl From<Error> for Failed {
    fn from(error: Error) -> Failed {
        let is_final = matches!(
            error.kind(),
            ErrorKind::Auth | ErrorKind::Denied | ErrorKind::Version | ErrorKind::Config | ErrorKind::Target
        );
        Failed { error: error.into(), is_final }
    }
}

impl Poller {
    pub(crate) async fn new(args: &args::Top) -> Result<Poller> {
        let (address, prefix) = match args.place.split_once('/') {
            Some((address, prefix)) if address.contains(':') => (address, prefix),
            None if args.place.contains(':') => (args.place.as_str(), ""),
            _ => ("", args.place.as_str()),
        };
        let (builder, place, dir) = if address.is_empty() {
            let dir = args.home.data_dir()?;
            let place = if prefix.is_empty() { dir.clone() } else { dir.join(prefix) };
            // A guest never opens the directory itself, so it does not keep a node from starting.
            let builder = args.home.here(true)?.guest(true);
            (builder, place.display().to_string(), dir.display().to_string())
        } else {
            (args.home.away()?, args.place.clone(), String::new())
        };
        let (node, began) = (builder.start().await?, Instant::now());
        Ok(Poller {
            node,
            place,
            dir,
            address: address.to_owned(),
            prefix: prefix.to_owned(),
            began,
            is_old: false.into(),
        })
    }

    /// The node and prefix, for display.
    pub(crate) fn place(&self) -> &str {
        &self.place
    }

    /// What the names of the channels begin with; empty for all.
    pub(crate) fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Monotonic time since the program started.
    pub(crate) fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Gets a sample.
    pub(crate) async fn poll(&self, interval: Duration) -> Result<Sample, Failed> {
        let limit = PEER_TIMEOUT.max(interval * 2);
        let channels = if self.address.is_empty() {
            self.prefix.clone()
        } else {
            format!("{}/{}", self.address, self.prefix)
        };
        let asked = async {
            let lists = async {
                tokio::try_join!(
                    self.node.channel_entries(&channels),
                    self.node.readers(&self.address),
                    self.groups(),
                    self.node.cursors(&self.address)
                )
            };
            let (node, lists) = tokio::join!(self.node.status(&self.address), lists);
            let node = node?;
            let bucket = match node.counters.bucket_owner() {
                Some(_) => self.node.bucket_status(&self.address).await?,
                None => None,
            };
            match lists {
                // A follower has a status, but no channels.
                Err(error) if error.is_retryable() && node.counters.bucket_owner() == Some(0) => {
                    Ok((node, bucket, Default::default()))
                }
                lists => lists.map(|lists| (node, bucket, lists)),
            }
        };
        let late = || Error::new(ErrorKind::Busy, format!("{}: no answer within {limit:?}", self.place));
        let answers = unless_silent(Some(limit), asked).await.ok_or_else(late)?;
        let (node, bucket, (entries, mut readers, mut groups, mut cursors)) =
            answers.map_err(|error| self.failed(error))?;
        readers.readers.retain(|reader| reader.channel.as_str().starts_with(&self.prefix));
        groups.retain(|group| group.key.channel.as_str().starts_with(&self.prefix));
        cursors.retain(|cursor| groups.iter().all(|group| group.key != cursor.key));
        let unreadable = entries.iter().find_map(|entry| entry.as_ref().err()).cloned();
        let channels = entries.into_iter().flatten().collect();
        Ok(Sample {
            taken: self.now(),
            node,
            bucket,
            channels,
            unreadable,
            peers: readers.readers,
            groups,
            cursors,
        })
    }

    async fn groups(&self) -> Result<Vec<QueueInfo>, Error> {
        if !self.is_old.load(Ordering::Relaxed) {
            match self.node.queues(&self.address).await {
                Err(error) if error.kind() == ErrorKind::Unsupported => {
                    self.is_old.store(true, Ordering::Relaxed)
                }
                groups => return groups,
            }
        }
        Ok(Vec::new())
    }

    /// Replaces the error of a missing node on this machine by one that says how to start it.
    fn failed(&self, error: Error) -> Failed {
        // It may come back upgraded.
        self.is_old.store(false, Ordering::Relaxed);
        if !self.address.is_empty() || error.kind() != ErrorKind::Unreachable {
            return error.into();
        }
        let missing = if is_data_dir(Path::new(&self.dir)) { "" } else { ", which is no data directory yet" };
        let error = anyhow!("no node runs in {}{missing}: start one with `netchan serve`", self.dir);
        Failed { error, is_final: false }
    }
}
