//! An operator, who sets, repeats, truncates, seals and deletes. Restores are among the [faults](crate::life::faults).

use netchan_node::{Error, ErrorKind};
use netchan_proto::wire::Before;
use netchan_proto::{ChannelName, Keys, LogInfo, Offset, Settings};

use super::Outcome;
use crate::life::coverage::chance;
use crate::life::families::Family;
use crate::life::ledger::Cause;
use crate::life::plan::Order;
use crate::life::program::Run;
use crate::life::{Life, Phase, SECOND};
use crate::runtime::{Machine, now, random, sleep};

impl Run {
    pub(super) async fn operate(&self, machine: Machine) -> Outcome {
        let (life, orders) = (&self.life, &self.life.plan.orders);
        while life.phase() < Phase::Forgotten {
            sleep(random(|rng| rng.time(4 * SECOND, 8 * SECOND))).await;
            if life.phase() >= Phase::Abandoned {
                let names = life.ledger().short_lived(machine);
                for name in names.iter().filter(|_| orders.contains(&Order::Repeat)).take(3) {
                    self.repeat_settings(name).await?;
                }
                continue;
            }
            let unset = life.ledger().unset(machine);
            let full = life.ledger().full(machine);
            for name in &unset {
                self.set(
                    name,
                    life.plan.families[&Family::of(name.as_str())].first.added_to(Settings::default()),
                )
                .await?;
            }
            // Without this, a channel that may remove nothing would stop its senders for good.
            for name in full.iter().filter(|_| chance(50)) {
                self.set(name, Settings::default().ceiling(None)).await?;
            }
            // So would one that is sealed. The results of a queue are sealed with it, and go with it.
            let ended = life.ledger().ended_channels(machine);
            for (name, _) in ended.iter().filter(|(_, is_read)| chance(if *is_read { 60 } else { 15 })) {
                self.delete(name).await?;
            }
            if life.phase() == Phase::Faults && !orders.is_empty() && chance(50) {
                let since = now();
                let channels = self.node.channels(self.target("")).await?;
                self.hear(since);
                if !channels.is_empty() {
                    let (order, index) = random(|rng| (rng.pick(orders), rng.index(channels.len())));
                    // Among many short-lived channels, the queue would seldom be drawn.
                    let queue = channels.iter().find(|it| Family::of(it.name.as_str()) == Family::Jobs);
                    let channel = match queue {
                        Some(queue) if order == Order::Delete && chance(30) => queue,
                        _ => &channels[index],
                    };
                    self.carry_out(order, channel).await?;
                }
            }
        }
        std::future::pending().await
    }

    async fn carry_out(&self, order: Order, channel: &LogInfo) -> Outcome {
        let name = &channel.name;
        let setup = &self.life.plan.families[&Family::of(name.as_str())];
        // A channel that keeps the latest records refuses some orders. The ledger would see it if one took effect.
        let unless_latest = |outcome: Outcome| match outcome {
            Err(error) if error.kind() == ErrorKind::Denied && setup.first.keys == Some(Keys::Latest) => {
                Ok(())
            }
            outcome => outcome,
        };
        match order {
            Order::SwitchIndex => {
                let keys = if chance(70) { Keys::Indexed } else { Keys::None };
                unless_latest(self.set(name, Settings::default().keys(keys)).await)
            }
            Order::Set => {
                let limits = if chance(70) { setup.second } else { setup.first };
                self.set(name, limits.added_to(Settings::default().expire_at(None))).await
            }
            Order::Repeat => self.repeat_settings(name).await,
            Order::Truncate => {
                let before = Offset(random(|rng| rng.among(channel.first.0..=channel.next.0)));
                let request = self.node.truncate(self.target(name.as_str()), Before::Offset(before));
                unless_latest(self.order(Cause::Truncation(name.clone(), before), request).await.map(drop))
            }
            Order::Delete => self.delete(name).await,
            Order::Seal => self.seal(name).await,
            Order::DeleteGuestCursors => {
                let target = self.target(name.as_str());
                for cursor in self.node.cursors(&target).await? {
                    if cursor.key.cursor.as_str().starts_with("guest") {
                        let request = self.node.delete_cursor(&target, cursor.key.cursor.as_str());
                        self.order(Cause::GuestsRemoved(name.clone()), request).await?;
                    }
                }
                Ok(())
            }
        }
    }

    async fn seal(&self, name: &ChannelName) -> Outcome {
        use Family::{Derived, Events, Jobs, Logs, Rooms};
        if ![Events, Derived, Jobs, Rooms, Logs].contains(&Family::of(name.as_str())) {
            return Ok(());
        }
        let since = now();
        match self.order(Cause::Seal(name.clone()), self.node.seal(self.target(name.as_str()))).await {
            Ok(end) => self.life.ledger().sealed(name, since, end),
            Err(error)
                if error.kind() == ErrorKind::Denied && self.life.ledger().is_unsealable(name, since) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    async fn repeat_settings(&self, name: &ChannelName) -> Outcome {
        let settings = self.node.settings(self.target(name.as_str())).await?.settings;
        self.set(name, Settings::default().expire_idle(settings.expires_idle())).await
    }

    pub(super) async fn set(&self, name: &ChannelName, settings: Settings) -> Outcome {
        self.order(Cause::Change(name.clone()), self.node.change(self.target(name.as_str()), settings))
            .await
            .map(drop)
    }

    pub(super) async fn delete(&self, name: &ChannelName) -> Outcome {
        self.order(Cause::Deletion(name.clone()), self.node.delete(self.target(name.as_str()))).await
    }

    async fn order<T>(
        &self,
        cause: Cause,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let span = self.life.ledger().begin_order(cause);
        let mut pending = PendingOrder { life: &self.life, span, is_answered: false };
        let answer = request.await?;
        pending.is_answered = true;
        Ok(answer)
    }
}

/// Ends an order's span, also if its program is stopped or killed.
struct PendingOrder<'a> {
    life: &'a Life,
    span: usize,
    is_answered: bool,
}

impl Drop for PendingOrder<'_> {
    fn drop(&mut self) {
        self.life.ledger().end_order(self.span, self.is_answered);
    }
}
