//! The channels that are in use or will expire, and the task that deletes them when they do.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use netchan::{ChannelName, Error, ErrorKind, Node};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::channel::{Channel, lock};
use super::notes::{self, Config, Expiry};
use super::writer::MAX_KEPT;
use crate::response::Refusal;

const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Registry {
    node: Node,
    channels: Mutex<HashMap<ChannelName, Arc<Channel>>>,
    kept_writers: Arc<Semaphore>,
}

impl Registry {
    pub(super) fn start(node: &Node) -> Arc<Registry> {
        let kept_writers = Arc::new(Semaphore::new(MAX_KEPT));
        let registry = Arc::new(Registry { node: node.clone(), channels: Mutex::default(), kept_writers });
        tokio::spawn(sweep_while_used(Arc::downgrade(&registry)));
        registry
    }

    pub(super) fn get(&self, name: &ChannelName) -> Result<Arc<Channel>, Refusal> {
        if self.is_out_of_service() {
            return Err(Refusal::unavailable(
                "this node is not the owner of its bucket now, and serves no channels",
            ));
        }
        let new = || Arc::new(Channel::new(self.node.clone(), name.clone(), Arc::clone(&self.kept_writers)));
        Ok(Arc::clone(lock(&self.channels).entry(name.clone()).or_insert_with(new)))
    }

    fn is_out_of_service(&self) -> bool {
        !self.node.is_holder() && self.node.own_bucket_status().is_some()
    }

    /// Loads the channels of earlier runs that will expire.
    async fn find_expiring(&self) -> Result<(), Error> {
        for (name, note) in self.node.own_notes(notes::creator()).await? {
            let stays = matches!(Config::decode(&note), Ok(Some(Config { expiry: Expiry::Never, .. })));
            if !stays && let Ok(channel) = self.get(&name) {
                expire(&channel).await;
            }
        }
        Ok(())
    }

    async fn sweep(&self) {
        // Another owner may get the requests meanwhile, so idle times begin anew afterwards.
        let serves = !self.is_out_of_service();
        let due: Vec<_> = {
            let mut channels = lock(&self.channels);
            channels.retain(|_, channel| {
                let is_in_use = Arc::strong_count(channel) > 1;
                (serves && channel.tidy()) || is_in_use
            });
            channels.values().filter(|channel| serves && channel.may_have_expired()).cloned().collect()
        };
        for channel in due {
            expire(&channel).await;
        }
    }
}

async fn expire(channel: &Channel) {
    match channel.find().await {
        Err(error) if !matches!(error.kind(), ErrorKind::NoChannel | ErrorKind::Closed) => {
            tracing::warn!(channel = %channel.name, %error, "cannot check whether a channel has expired");
        }
        _ => {}
    }
}

async fn sweep_while_used(registry: Weak<Registry>) {
    let mut has_all = false;
    while let Some(registry) = registry.upgrade() {
        has_all = registry.node.is_holder() && (has_all || registry.find_expiring().await.is_ok());
        registry.sweep().await;
        drop(registry);
        sleep(SWEEP_INTERVAL).await;
    }
}
