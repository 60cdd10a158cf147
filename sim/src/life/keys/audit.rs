//! The last step of a life with keys: a new program compares the readers' maps with lookups, and then expects `prices` to shrink.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use netchan_node::Error;
use netchan_proto::NewRecord;

use super::KeyPlan;
use crate::life::families::Family;
use crate::life::ledger::{Ack, Witness};
use crate::life::plan::{Flow, HUB, Program, Role};
use crate::life::program::Run;
use crate::life::{FAR_PATIENCE, Life, SECOND};
use crate::runtime::{lock, now, sleep, timeout};

/// Its line is never long.
const AUDITOR: Program = Program::App(1);
/// The records that replace each other at the end, and the words of each. They close a segment, which makes a cleaning due.
const LAST_WRITES: (usize, usize) = (10, 1000);

impl Life {
    pub(in crate::life) async fn audit(self: &Arc<Self>, keys: KeyPlan) {
        if self.plan.flows_from(Family::Prices).next().is_none() || self.ledger().has_finding() {
            return;
        }
        let life = Arc::clone(self);
        let auditor = AUDITOR.machine().start(async move {
            let (Some(run), since) = (Run::start(&life, AUDITOR).await, now()) else { return };
            if let Err(error) = run.audit(keys).await {
                let role = Some(Role::Searcher(HUB));
                life.ledger().failed(&Witness { role, ..run.witness(since) }, &error);
            }
        });
        if timeout(3 * FAR_PATIENCE, auditor.ended()).await.is_none() {
            self.ledger().violate("the audit does not end".to_owned());
        }
    }
}

impl Run {
    async fn audit(&self, keys: KeyPlan) -> Result<(), Error> {
        let since = now();
        // The receiver may be on its way through the last records.
        while let Some(difference) = self.difference(keys).await? {
            if now().since(since) > FAR_PATIENCE {
                self.life.ledger().violate(difference);
            }
            if self.life.ledger().has_finding() {
                return Ok(());
            }
            sleep(10 * SECOND).await;
        }
        self.life.ledger().report.count("maps that equal the lookups");
        let sender = self.sender(Family::Prices.pattern()).open().await?;
        let number = self.new_sender(sender.name(), since);
        for _ in 0..LAST_WRITES.0 {
            let (id, payload) = self.life.ledger().new_record(sender.name(), number, Some(LAST_WRITES.1));
            sender.append([NewRecord::new(payload).key(KeyPlan::key(0))]).await?;
            self.life.ledger().acknowledge(id, Ack::Durable);
        }
        self.life.expect(|ledger| ledger.uncleaned()).await;
        Ok(())
    }

    /// Describes a difference between a map and the lookups.
    async fn difference(&self, keys: KeyPlan) -> Result<Option<String>, Error> {
        let (lookup, mut values) = (self.lookup(Family::Prices.pattern()).await?, BTreeMap::new());
        for key in (0..keys.count).map(KeyPlan::key) {
            let newest = self.get(&lookup, &key).await?;
            values.extend(newest.record.map(|record| (Bytes::from(key), record.payload)));
        }
        let received = lock(&self.life.saved).entry(Flow::Prices).or_default().map.clone();
        let watched = lock(&self.life.watched).clone();
        Ok([("receiver", received), ("watcher", watched)].into_iter().find_map(|(reader, map)| {
            let key = map.keys().chain(values.keys()).find(|key| map.get(*key) != values.get(*key))?;
            Some(format!("the {reader}'s map and a lookup differ for the key {key:?}"))
        }))
    }
}
