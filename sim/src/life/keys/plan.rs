//! The further choices of a seed with keys, and the keys of records.

use netchan_proto::batch::known_headers::DELETED;
use netchan_proto::{Keys, NewRecord};

use crate::life::SECOND;
use crate::life::coverage::chance;
use crate::life::families::{Family, Setup};
use crate::life::plan::{
    DEVICE, Fault, Flow, HUB, Order, Plan, Program, Reading, Role, draw_roles, keep_clock_for_restores,
};
use crate::rng::Rng;
use crate::runtime::random;

/// Most records have one of so many keys. The others stay live for long, so the cleaner has to move them.
const BUSY_KEYS: usize = 3;

#[derive(Clone, Copy, Debug)]
pub(in crate::life) struct KeyPlan {
    /// The number of keys that senders use.
    pub(in crate::life) count: usize,
    pub(in crate::life) accounts: usize,
    /// Some prices are too large for the reply to a lookup.
    pub(in crate::life) has_large_records: bool,
    pub(in crate::life) spoils_files: bool,
    /// The run goes on until its abandoned channels have expired.
    pub(in crate::life) is_abandoned: bool,
}

impl KeyPlan {
    /// One key is longer than an index stores.
    pub(in crate::life) fn key(number: usize) -> String {
        if number == BUSY_KEYS { "long".repeat(70) } else { number.to_string() }
    }

    /// Gives a record any key, or has it delete one. A deletion keeps its payload, by which the ledger knows it.
    pub(in crate::life) fn give_key(self, record: NewRecord, family: Family) -> NewRecord {
        if family != Family::Prices && chance(10) {
            return record;
        }
        let count = if chance(60) { BUSY_KEYS } else { self.count };
        let record = record.key(KeyPlan::key(random(|rng| rng.index(count))));
        if chance(12) { record.header(DELETED, "") } else { record }
    }
}

impl Plan {
    pub(in crate::life) fn with_keys(seed: u64) -> Plan {
        let (mut plan, rng) = (Plan::draw(seed, false), &mut Rng::new(seed.rotate_left(32) ^ 0x6b65_7973));
        plan.families.insert(Family::Accounts, Setup::any(Family::Accounts, rng));
        for setup in plan.families.values_mut() {
            setup.first.keys = Some(if rng.percent(85) { Keys::Indexed } else { Keys::None });
            setup.second.keys = Some(if rng.percent(60) { Keys::Indexed } else { Keys::None });
        }
        if rng.percent(40) {
            plan.families.insert(Family::Accounts, Setup::latest(Family::Accounts, rng));
        }
        plan.families.insert(Family::Prices, Setup::latest(Family::Prices, rng));
        // A map needs its position beside it, since a restore takes a cursor back without a word.
        plan.readings.insert(Flow::Prices, Reading { saves: true, ..Reading::any(rng) });
        plan.draw_roles_for_keys(rng);
        plan.orders.extend(rng.percent(40).then_some(Order::SwitchIndex));
        let keys = KeyPlan {
            count: rng.pick(&[5, 12, 40]),
            accounts: rng.pick(&[3, 6, 20]),
            has_large_records: rng.percent(15),
            spoils_files: rng.percent(70),
            is_abandoned: rng.percent(20),
        };
        let share = rng.pick(&[20, 40, 70]);
        plan.faults = vec![Fault::Restart];
        plan.faults
            .extend(Fault::OTHERS.into_iter().filter(|fault| *fault != Fault::Damage && rng.percent(share)));
        keep_clock_for_restores(&mut plan.faults);
        plan.faults.extend((keys.spoils_files && rng.percent(60)).then_some(Fault::Maintenance));
        Plan { keys: Some(keys), ..plan }
    }

    /// Keys meet one part of the system in each seed, which keeps the seeds cheap.
    fn draw_roles_for_keys(&mut self, rng: &mut Rng) {
        use Family::{Accounts, Copies, Derived, Events, Jobs, Logs, Prices, Rooms};
        let parts: [&[Family]; 8] = [
            &[Events, Derived],
            &[Jobs],
            &[Rooms],
            &[Logs, Copies],
            &[Accounts],
            &[Prices],
            &[Prices],
            &[Events, Accounts, Prices],
        ];
        let part = rng.pick(&parts);
        self.roles = draw_roles(rng, true);
        let further = [
            Role::Teller,
            Role::Teller,
            Role::Teller,
            Role::Sender("prices", 2 * SECOND),
            Role::Receiver(Flow::Prices),
        ];
        let further = further.into_iter().chain(rng.percent(30).then_some(Role::OneOffs("prices")));
        self.roles.extend(further.map(|role| (role, rng.pick(&Program::ALL[..4]))));
        self.roles.retain(|(role, _)| match role {
            Role::Hold => true,
            // Each of these starts a node for every few records, which costs more than all else.
            Role::OneOffs("events") => false,
            Role::Stage => part.contains(&Derived),
            _ => *role == Role::Operator(HUB) || part.iter().any(|family| role.uses(*family)),
        });
        let (on_hub, apps) = Program::ALL[..4].split_at(2);
        self.roles.extend([on_hub, apps].map(|programs| (Role::Searcher(HUB), rng.pick(programs))));
        if part.contains(&Prices) {
            self.roles.push((Role::Watcher, rng.pick(&Program::ALL[..4])));
        }
        if part.contains(&Logs) {
            self.roles.push((Role::Searcher(DEVICE), Program::Device));
        }
    }
}
