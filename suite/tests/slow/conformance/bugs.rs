//! Peers with one bug each, and the cases that have to catch them. Positions in payloads are those of the specification.

use std::env;

use hmac::{Hmac, KeyInit, Mac};
use netchan_conform::{Feature, Peer, Verdict};
use netchan_proto::crc::{crc32c, crc32c_seeded};
use netchan_std::Std;
use sha2::{Digest, Sha256};

use super::shim::*;
use super::{Server, TOKEN, assert_passes, driver, patient, run, server_at};

/// The position of the range in DATA and PUBLISH.
const RANGE: usize = 8;
const MESSAGE_KIND: usize = RANGE + 4;
const JOB: u8 = 1;
const DONE: u8 = 16;
const FAILED: u8 = 18;
const RETURNED: u8 = 20;
const PLENTY: [u8; 8] = u64::to_le_bytes(1 << 20);
const TRUSTS_WRITTEN: &str = "takes a written record for a durable one";
const NO_BUG: &str = "has no bug";

struct Bug {
    name: &'static str,
    /// The profile, and the statement that the bug breaks.
    cases: &'static str,
    /// A part of the reason for the failure, so that a timeout or a crash does not count as a catch.
    symptom: &'static str,
    edit: Edit,
}

const BUGS: [Bug; 22] = [
    Bug {
        name: "does not check the CRC of a frame",
        cases: "server/NC-FRM-003",
        symptom: "unexpected PONG",
        edit: |frame, _| {
            if frame.is_arriving {
                frame.has_valid_crc = true;
            }
        },
    },
    Bug {
        name: "accepts any proof",
        cases: "server/NC-HSK-020",
        symptom: "unexpected AUTH",
        edit: |frame, seen| {
            if frame.arrives(AUTH) {
                frame.put(4, &proof(TOKEN, "netchan/1 dialler", seen));
            }
        },
    },
    Bug {
        name: "ignores a receiver's credit",
        cases: "server/NC-FLW-004",
        symptom: "exceed the credit of 70",
        edit: |frame, _| {
            if frame.arrives(OPEN) {
                frame.put(32, &PLENTY);
            }
        },
    },
    Bug {
        name: "stores a repeated batch twice",
        cases: "server/NC-PUB-013",
        symptom: "next=4",
        edit: use_a_producer_per_connection,
    },
    Bug {
        name: "reports CLOSE as a seal",
        cases: "server/NC-STR-028",
        symptom: "unexpected END why=1",
        edit: |frame, _| {
            if frame.leaves(END) {
                frame.put(0, &[1]);
            }
        },
    },
    Bug {
        name: "counts a returned job as an attempt",
        cases: "server/NC-WRK-021",
        symptom: "unexpected Job number=0 detail=2",
        edit: |frame, _| {
            if frame.arrives(DATA) {
                replace_kind(frame, RETURNED, FAILED);
            }
        },
    },
    Bug {
        name: "does not compare the hash in WELCOME",
        cases: "receiver/NC-HSK-013",
        symptom: "unexpected OPEN",
        edit: |frame, seen| {
            if frame.arrives(WELCOME) {
                frame.put(37, &Sha256::digest(&seen[&HELLO]));
            }
        },
    },
    Bug {
        name: "does not check the CRC of a body",
        cases: "receiver/NC-BAT-004",
        symptom: "record 0 a",
        edit: |frame, seen| {
            if frame.arrives(DATA) {
                mend_batch(frame, &seen[&OPENED]);
            }
        },
    },
    Bug {
        name: "delivers records before the start",
        cases: "receiver/NC-STR-016",
        symptom: "record 0 a",
        edit: |frame, _| {
            if frame.arrives(OPENED) {
                frame.put(24, &[0; 8]);
                frame.put(40, &[0; 8]);
            }
        },
    },
    Bug {
        name: "asks for the latest record again after a reconnect",
        cases: "receiver/NC-MIN-003",
        symptom: "unexpected OPEN kind=1",
        edit: |frame, _| {
            if frame.leaves(OPEN) {
                frame.put(0, &[1]);
                frame.put(4, &[0; 28]);
            }
        },
    },
    Bug {
        name: "ignores the epoch in GAP",
        cases: "receiver/NC-POS-017",
        symptom: "epoch=3",
        edit: |frame, _| {
            if frame.arrives(GAP) {
                frame.put(20, &[0; 4]);
            }
        },
    },
    Bug {
        name: "takes an error for the end",
        cases: "receiver/NC-STR-027",
        symptom: "exit status: 0 instead of 1",
        edit: |frame, _| {
            if frame.arrives(ERROR) {
                (frame.kind, frame.payload) = (END, [1, 2].map(u64::to_le_bytes).concat());
            }
        },
    },
    Bug {
        name: "does not check the listener's proof",
        cases: "publisher/NC-HSK-021",
        symptom: "unexpected PUBLISH_OPEN",
        edit: |frame, seen| {
            if frame.arrives(AUTH) {
                frame.put(4, &proof(&env::var("NETCHAN_TOKEN").unwrap(), "netchan/1 listener", seen));
            }
        },
    },
    Bug {
        name: "ignores the server's credit",
        cases: "publisher/NC-FLW-004",
        symptom: "exceed the credit of 100",
        edit: |frame, _| {
            if frame.arrives(PUBLISH_OPENED) {
                frame.put(32, &PLENTY);
            }
        },
    },
    Bug {
        name: "takes a new producer id after a reconnect",
        cases: "publisher/NC-MIN-004",
        symptom: "unexpected PUBLISH_OPEN",
        edit: use_a_producer_per_connection,
    },
    Bug {
        name: "writes an epoch into its batches",
        cases: "publisher/NC-PUB-007",
        symptom: "epoch of a published batch",
        edit: |frame, seen| {
            if frame.leaves(PUBLISH) {
                frame.put(RANGE + 44, &[1]);
                mend_batch(frame, &seen[&PUBLISH_OPEN][4..]);
            }
        },
    },
    Bug {
        name: "answers PING with another token",
        cases: "publisher/NC-FRM-023",
        symptom: "unexpected PONG token=0",
        edit: |frame, _| {
            if frame.leaves(PONG) {
                frame.payload.fill(0);
            }
        },
    },
    Bug {
        name: TRUSTS_WRITTEN,
        cases: "publisher/NC-PUB-059",
        symptom: "instead of 1",
        edit: |frame, _| {
            if frame.arrives(PUBLISH_ACK) {
                frame.put(0, &[2]);
            }
        },
    },
    Bug {
        name: "asks for a lease of 0",
        cases: "worker/NC-WRK-001",
        symptom: "lease=0",
        edit: |frame, _| {
            if frame.leaves(WORK) {
                frame.put(12, &[0; 4]);
            }
        },
    },
    Bug {
        name: "ignores the reserved bytes of a message",
        cases: "worker/NC-WRK-005",
        symptom: "job 0 1",
        edit: |frame, _| {
            if frame.arrives(DATA) {
                frame.put(MESSAGE_KIND + 1, &[0; 3]);
            }
        },
    },
    Bug {
        name: "reports a failed job as done",
        cases: "worker/NC-WRK-021",
        symptom: "unexpected Done",
        edit: |frame, _| {
            if frame.leaves(DATA) {
                replace_kind(frame, FAILED, DONE);
            }
        },
    },
    Bug {
        name: "cuts the number of a job to 32 bits",
        cases: "worker/NC-WRK-027",
        symptom: "job 1 1 a",
        edit: |frame, _| {
            if frame.arrives(DATA) && frame.payload[MESSAGE_KIND] == JOB {
                frame.put(RANGE + 16, &[0; 4]);
            }
        },
    },
];

fn proof(token: &str, label: &str, seen: &Seen) -> Vec<u8> {
    let hashes = [HELLO, WELCOME].map(|kind| Sha256::digest(&seen[&kind]).to_vec()).concat();
    let hmac = Hmac::<Sha256>::new_from_slice(token.as_bytes()).unwrap();
    hmac.chain_update(label).chain_update(hashes).finalize().into_bytes().to_vec()
}

/// Computes both CRCs of the batch in a range, with the id at the beginning of `seed`.
fn mend_batch(frame: &mut Frame, seed: &[u8]) {
    let body = &frame.payload[RANGE + 64..][..length_at(frame, RANGE + 8)];
    frame.put(RANGE + 12, &crc32c(body).to_le_bytes());
    let crc = crc32c_seeded(seed.first_chunk().unwrap(), &frame.payload[RANGE + 8..RANGE + 64]);
    frame.put(RANGE + 4, &crc.to_le_bytes());
}

fn use_a_producer_per_connection(frame: &mut Frame, seen: &Seen) {
    let nonce = || &seen[&WELCOME][20..36];
    match frame.kind {
        PUBLISH_OPEN => frame.put(4, nonce()),
        PUBLISH => mend_batch(frame, nonce()),
        _ => {}
    }
}

fn replace_kind(frame: &mut Frame, old: u8, new: u8) {
    let mut message = RANGE;
    while message < frame.payload.len() {
        if frame.payload[message + 4] == old {
            frame.payload[message + 4] = new;
        }
        message += 4 + length_at(frame, message);
    }
}

fn length_at(frame: &Frame, at: usize) -> usize {
    u32::from_le_bytes(*frame.payload[at..].first_chunk().unwrap()) as usize
}

pub(super) fn edit_of(name: &str) -> Edit {
    match name {
        NO_BUG => |_, _| {},
        _ => BUGS.iter().find(|bug| bug.name == name).unwrap().edit,
    }
}

fn assert_is_caught(bug: &Bug, without_bug: &Peer, with_bug: &Peer) {
    let mut options = patient();
    options.only = vec![bug.cases.into()];
    assert_passes(without_bug, &options);
    let shows_bug =
        |verdict: &Verdict| matches!(verdict, Verdict::Failed { reason, .. } if reason.contains(bug.symptom));
    while !run(with_bug, &options).outcomes.iter().any(|outcome| shows_bug(&outcome.verdict)) {
        // On a busy machine, a peer that should wait for credit may be too slow to show that it does not.
        options.quiet *= 4;
        assert!(options.quiet < options.timeout, "{} passes a peer that {}", bug.cases, bug.name);
    }
}

#[test]
fn each_bug_of_a_server_is_caught_by_a_case_of_its_statement() {
    let server = Server::<Std>::start();
    for bug in BUGS.iter().filter(|bug| bug.cases.starts_with("server/")) {
        let [without, with] =
            [NO_BUG, bug.name].map(|name| Shim::start(server.address(), Side::Server, edit_of(name)));
        assert_is_caught(bug, &server_at(without.address), &server_at(with.address));
    }
}

#[test]
fn each_bug_of_a_client_is_caught_by_a_case_of_its_statement() {
    for bug in BUGS.iter().filter(|bug| !bug.cases.starts_with("server/")) {
        assert_is_caught(bug, &driver::client(NO_BUG), &driver::client(bug.name));
    }
}

#[test]
fn the_seeded_runs_catch_a_flush_that_ends_when_its_records_are_only_written() {
    let mut options = patient();
    options.only = vec!["append with faults".into()];
    // The shim cannot edit the frames within TLS, which only runs with a token have.
    options.without = vec![Feature::Tokens];
    let shows_bug = |verdict: &Verdict| matches!(verdict, Verdict::Failed { reason, .. } if reason.contains("NC-PUB-059"));
    let is_caught = (0..20).any(|seed| {
        options.seeds = seed..seed + 1;
        run(&driver::client(TRUSTS_WRITTEN), &options)
            .outcomes
            .iter()
            .any(|outcome| shows_bug(&outcome.verdict))
    });
    assert!(is_caught);
}
