//! A small system of whole nodes.

mod builders;
mod cluster;
mod keys;
mod takeover;

use std::collections::BTreeSet;
use std::sync::LazyLock;

use netchan_proto::settings::Setting;
use netchan_sim::life::{Coverage, KNOWN, Outcome, excused_shares, outcome, run};
use netchan_sim::members::Report;

/// The roles that use channels.
const ROLES: [&str; 11] = [
    "Sender",
    "OneOffs",
    "Rooms",
    "Stage",
    "Receiver",
    "Projection",
    "Guests",
    "Worker",
    "Caller",
    "Push",
    "Operator",
];
/// The roles that must get each record, or be told why not.
const READERS: [&str; 5] = ["Stage", "Receiver", "Projection", "Worker", "Push"];
/// The causes for which any channel can lose records.
const REMOVALS: [&str; 11] = [
    "Age",
    "Size",
    "Count",
    "FreeSpace",
    "TrimOldest",
    "Truncate",
    "Delete",
    "Date",
    "Idle",
    "Restore",
    "PowerCut",
];

/// The results of the seeds that run in CI. Several tests judge them, and they run once.
#[derive(Default)]
struct Campaign {
    violations: Vec<String>,
    seen: BTreeSet<&'static str>,
    /// The counts of all seeds.
    total: Report,
    cut_short: usize,
    coverage: Coverage,
}

impl Campaign {
    /// Runs seeds of the simulation that `flag` selects in the program.
    fn of(flag: &str, seeds: impl IntoIterator<Item = u64>, outcome: fn(u64, bool) -> Outcome) -> Campaign {
        let mut campaign = Campaign::default();
        for seed in seeds {
            let outcome = outcome(seed, false);
            campaign.total.add_counts(&outcome.report);
            let violation = outcome
                .report
                .violation
                .map(|text| format!("{text}; replay with {flag} --seed {seed} --trace"));
            campaign.violations.extend(violation);
            campaign.cut_short +=
                KNOWN.iter().filter(|known| outcome.report.counts.contains_key(known.name)).count();
            campaign.seen.extend(outcome.report.counts.into_keys());
            campaign.coverage.add(outcome.coverage);
        }
        campaign
    }
}

/// Two further seeds aim at power cuts, whose losses meet some readers only seldom. In the last, a node only changes settings.
static CAMPAIGN: LazyLock<Campaign> =
    LazyLock::new(|| Campaign::of("--life", (0..100).chain([143, 323, 694]), outcome));

/// NC-APP-010, NC-APP-011, NC-APP-014, NC-APP-015, NC-APP-032
#[test]
fn records_arrive_once_and_programs_recover() {
    let Campaign { violations, seen, cut_short, .. } = &*CAMPAIGN;
    assert!(violations.is_empty(), "{violations:#?}");
    assert!(*cut_short < 20, "{cut_short} runs have ended at a listed finding, before their last checks");
    for what in [
        "arrivals",
        "jobs",
        "deletions",
        "reported deletions",
        "missed deletions",
        "losses of the hub",
        "gaps",
        "rollbacks",
        "guests",
        "restarts",
        "kills",
        "journals",
        "reboots with a journal",
        "full disks",
        "slow disks",
        "failures of channels",
        "failures of state logs",
        "failures of journals",
        "gaps of damaged records",
        "clocks set back",
        "clocks set forward",
        "delayed jobs",
        "jobs that were put off",
        "answered calls",
        "conflicts of offsets",
        "ends of sealed channels",
        "records in partitions",
        "channels after the start of a receiver",
        "quiet stretches",
        "slow links",
        "silences",
        "steady runs",
        "runs in which unused channels expire",
    ] {
        assert!(seen.contains(what), "no {what}");
    }
}

#[test]
fn less_than_a_third_of_wrong_outcomes_would_be_excused() {
    let shares = excused_shares(&CAMPAIGN.total);
    assert_eq!(shares.len(), 3);
    assert!(shares.iter().all(|(_, share)| *share < 1.0 / 3.0), "narrow the excuses: {shares:?}");
}

#[test]
fn each_setting_meets_each_role() {
    // Partitions have roles of their own.
    let settings =
        (0..=u8::MAX).filter_map(Setting::from_number).filter(|setting| *setting != Setting::PARTITIONS);
    let pairs = settings.flat_map(|setting| ROLES.map(|role| (setting.name(), role.to_owned())));
    let is_met = |pair: &_| [&CAMPAIGN, &keys::CAMPAIGN].iter().any(|it| it.coverage.settings.contains(pair));
    let missing: Vec<_> = pairs.filter(|pair| !is_met(pair)).collect();
    assert!(missing.is_empty(), "draw these in sim/src/life/families.rs: {missing:?}");
}

#[test]
fn each_removal_meets_each_reader() {
    let pairs = REMOVALS.into_iter().flat_map(|removal| READERS.map(|reader| (removal, reader)));
    let is_met = |(removal, reader): &(&str, &str)| {
        CAMPAIGN.coverage.removals.contains(&(removal.to_string(), reader.to_string()))
    };
    let missing: Vec<_> = pairs.chain([("Finished", "Worker")]).filter(|pair| !is_met(pair)).collect();
    assert!(missing.is_empty(), "no seed of CI has these: {missing:?}");
}

#[test]
fn each_listed_finding_still_shows() {
    for known in KNOWN {
        assert!(
            run(known.seed, false).counts.contains_key(known.name),
            "remove it, or find another seed: {known:?}"
        );
    }
}

#[test]
fn a_seed_repeats_step_for_step() {
    let hashes = || (0..10).map(|seed| outcome(seed, false).hash).collect::<BTreeSet<_>>();
    let first = hashes();
    assert_eq!(first.len(), 10);
    assert_eq!(hashes(), first);
}
