//! The channels that are in use, and the task that forgets them afterwards.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use netchan::{ChannelName, Error, Node, Note};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::channel::Channel;
use super::disk::Disk;
use super::notes::{self, Config};
use super::writer::MAX_KEPT;
use crate::lock::lock;
use crate::response::Refusal;

const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Registry {
    node: Node,
    channels: Mutex<HashMap<ChannelName, Arc<Channel>>>,
    kept_writers: Arc<Semaphore>,
    disk: Arc<Disk>,
}

impl Registry {
    pub(super) fn start(node: &Node) -> Arc<Registry> {
        let kept_writers = Arc::new(Semaphore::new(MAX_KEPT));
        let registry = Arc::new(Registry {
            node: node.clone(),
            channels: Mutex::default(),
            kept_writers,
            disk: Arc::new(Disk::start()),
        });
        tokio::spawn(sweep_while_used(Arc::downgrade(&registry)));
        registry
    }

    pub(super) fn check_in_service(&self) -> Result<(), Refusal> {
        if self.is_out_of_service() || self.node.may_be_replaced() {
            return Err(Refusal::unavailable(
                "this node is not the owner of its bucket now, and serves no channels",
            ));
        }
        Ok(())
    }

    pub(super) fn get(&self, name: &ChannelName) -> Result<Arc<Channel>, Refusal> {
        self.check_in_service()?;
        let new = || {
            Arc::new(Channel::new(
                self.node.clone(),
                name.clone(),
                Arc::clone(&self.kept_writers),
                Arc::clone(&self.disk),
            ))
        };
        Ok(Arc::clone(lock(&self.channels).entry(name.clone()).or_insert_with(new)))
    }

    fn is_out_of_service(&self) -> bool {
        !self.node.is_holder() && self.node.own_bucket_status().is_some()
    }

    /// Hands the node each expiry that only a note has, after an earlier release or a crash.
    async fn import_expiry(&self) -> Result<(), Error> {
        let expiry = |note: &Note| Config::decode(note).ok()??.expiry.settings();
        self.node.import_expiry(notes::creator(), expiry).await?;
        // A note stays empty if a crash came right after its append. Loading the channel settles that.
        for (name, note) in self.node.own_notes(notes::creator()).await? {
            if note.bytes().is_empty()
                && let Ok(channel) = self.get(&name)
                && let Err(error) = channel.find().await
            {
                tracing::debug!(channel = %name, %error, "cannot load a channel for its expiry");
            }
        }
        Ok(())
    }

    fn sweep(&self) {
        // Another owner may get the requests meanwhile.
        let serves = !self.is_out_of_service();
        lock(&self.channels).retain(|_, channel| {
            let is_in_use = Arc::strong_count(channel) > 1;
            (serves && channel.tidy()) || is_in_use
        });
    }
}

async fn sweep_while_used(registry: Weak<Registry>) {
    let mut is_imported = false;
    while let Some(registry) = registry.upgrade() {
        is_imported = registry.node.is_holder() && (is_imported || registry.import_expiry().await.is_ok());
        registry.sweep();
        drop(registry);
        sleep(SWEEP_INTERVAL).await;
    }
}
