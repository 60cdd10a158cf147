//! The sender to a channel with partitions.

use netchan_node::Error;
use netchan_proto::NewRecord;

use super::Outcome;
use crate::life::coverage::{chance, options};
use crate::life::families::{Family, partitions};
use crate::life::ledger::Ack;
use crate::life::plan::Role;
use crate::life::program::Run;
use crate::life::{SECOND, pause};
use crate::runtime::{now, random};

impl Run {
    pub(super) async fn send_to_partitions(&self) -> Outcome {
        self.life.wait_for_input().await;
        if chance(40) { self.send_to_one().await } else { self.send_by_key().await }
    }

    async fn send_by_key(&self) -> Outcome {
        let builder = self.sender(Family::Parts.name());
        let builder = match chance(80) {
            true => options! { self.life, builder; => partitions(partitions().get()) },
            false => options! { self.life, builder; => partitioned() },
        };
        let opened = now();
        let sender = builder.open().await?;
        let names = partitions().all().map(|number| Ok(sender.partition(number)?.name().clone()));
        let names = names.collect::<Result<Vec<_>, Error>>()?;
        let numbers: Vec<usize> = names.iter().map(|name| self.new_sender(name, opened)).collect();
        while chance(95) {
            let since = now();
            let mut ids = Vec::new();
            for _ in 0..random(|rng| rng.pick(&[1, 3, 20])) {
                let key = random(|rng| rng.index(10)).to_string();
                let partition = usize::from(partitions().of_key(key.as_bytes()));
                let (id, payload) =
                    self.life.ledger().new_record(&names[partition], numbers[partition], None);
                ids.push(id);
                sender.send(NewRecord::new(payload).key(key)).await?;
            }
            sender.flush().await?;
            self.hear(since);
            ids.into_iter().for_each(|id| self.life.ledger().acknowledge(id, Ack::Durable));
            self.life.ledger().progressed(Role::Partitioner);
            pause(8 * SECOND).await;
            self.life.wait_for_input().await;
        }
        Ok(())
    }

    /// Sends a record without a key, which belongs to no partition in particular.
    async fn send_to_one(&self) -> Outcome {
        let since = now();
        let partition = random(|rng| rng.index(partitions().get().into()));
        let sender = self.sender(&format!("{}@{partition}", Family::Parts.name())).open().await?;
        let number = self.new_sender(sender.name(), since);
        let (id, payload) = self.life.ledger().new_record(sender.name(), number, None);
        sender.send(payload).await?.durable().await?;
        let mut ledger = self.life.ledger();
        ledger.acknowledge(id, Ack::Durable);
        ledger.opened_partition(sender.name(), since);
        Ok(())
    }
}
