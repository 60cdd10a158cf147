//! All that whole nodes never meet, with the reasons. A test checks that each other option of a builder is drawn.

/// Something that no seed draws.
#[derive(Debug)]
#[non_exhaustive]
pub struct NotDrawn {
    /// The feature, fault or combination.
    pub what: &'static str,
    /// Why it is left out, and what tests it instead.
    pub why: &'static str,
    /// The builders, each with those of its methods that are left out with it.
    pub options: &'static [(&'static str, &'static [&'static str])],
}

/// All that no seed draws.
pub const NOT_DRAWN: &[NotDrawn] = &[
    NotDrawn {
        what: "races between threads",
        why: "Blocking work is one step here. Loom tries the orders of appends, wake-ups and closing, and real threads meet the rest by chance.",
        options: &[],
    },
    NotDrawn {
        what: "HTTP, connectors, Python and the program",
        why: "They need a real runtime. The crossing test combines the program with HTTP, and the others have tests of their own.",
        options: &[("ReceiverBuilder", &["absent_at"])],
    },
    NotDrawn {
        what: "TLS",
        why: "Its random numbers do not come from the seed. The suite tests it on real sockets.",
        options: &[("NodeBuilder", &["require_tls", "tls_certificate", "tls_authorities"])],
    },
    NotDrawn {
        what: "rights",
        why: "They only refuse requests, and the oracle expects each role to get through.",
        options: &[("NodeBuilder", &["grant", "grant_on", "tokens", "token_file"])],
    },
    NotDrawn {
        what: "multicast DNS, host names and sockets of the operating system",
        why: "This runtime has none of them.",
        options: &[("NodeBuilder", &["lan", "find_through_lan", "advertise", "listen_on"])],
    },
    NotDrawn {
        what: "a node that listens only on a free port",
        why: "That only keeps a program from the port, as a running server does.",
        options: &[("NodeBuilder", &["listen_if_free"])],
    },
    NotDrawn {
        what: "streams that a program brings itself",
        why: "They only choose who makes a connection, and `connect_with` is drawn.",
        options: &[
            ("ReceiverBuilder", &["over", "accept_on"]),
            ("PatternBuilder", &["over", "accept_on"]),
            ("WorkerBuilder", &["over"]),
        ],
    },
    NotDrawn {
        what: "windows that grow",
        why: "These sockets hold less than the smallest window.",
        options: &[("NodeBuilder", &["max_window"])],
    },
    NotDrawn {
        what: "a node without a disk, and calls that are not stored",
        why: "They promise nothing across a fault.",
        options: &[("NodeBuilder", &["in_memory"])],
    },
    NotDrawn {
        what: "shared folders, and the file rules of Windows",
        why: "These disks belong to one machine each. The store's tests have both.",
        options: &[("NodeBuilder", &["only_reads"])],
    },
    NotDrawn {
        what: "defaults that change between runs",
        why: "The oracle knows one set of defaults for a whole life. The library's tests and the crossing test restart with others.",
        options: &[("NodeBuilder", &["reset_defaults"])],
    },
    NotDrawn {
        what: "typed values",
        why: "They concern the encoding of payloads, and not which records are kept.",
        options: &[
            (
                "TypedBuilder",
                &["transform", "encrypt", "origin", "trust", "wait_for_upgrade", "partitions", "partitioned"],
            ),
            ("SenderBuilder", &["encoded"]),
        ],
    },
    NotDrawn {
        what: "dead jobs",
        why: "The oracle expects every job to be done. The crossing test has them.",
        options: &[],
    },
    NotDrawn {
        what: "partitions with workers, a push, keys or a seal",
        why: "One sender and two receivers use them. The crossing test has the others.",
        options: &[],
    },
    NotDrawn {
        what: "failures of operations on directories, read-only volumes, and write-backs that fail unseen",
        why: "The oracle cannot tell which logs they hit. The store's tests fail every operation in these ways.",
        options: &[],
    },
    NotDrawn {
        what: "damage to a newest segment, a state log, or a channel with an index",
        why: "The first looks like a torn write, and the others need `repair`. The store's tests flip every bit.",
        options: &[],
    },
    NotDrawn {
        what: "a clock that is set back together with a restore",
        why: "It can hide a roll-back or a deletion from receivers, so docs/backup.md asks for a right clock.",
        options: &[],
    },
    NotDrawn {
        what: "clocks that differ between machines, or that are set forward together with a reboot",
        why: "All machines share one clock. After a reboot, only that tells how long a machine was off.",
        options: &[],
    },
    NotDrawn {
        what: "a bucket's backup mode, history and evictions, and its faults while a store blocks",
        why: "A step that blocks lets no other task run. `--bucket` has all of them, for stores alone.",
        options: &[],
    },
    NotDrawn {
        what: "a bucket together with a cluster, a shared directory, retention or a full disk",
        why: "`--takeover` has an oracle of its own, for which no record ever goes. The program's slow tests have the first two.",
        options: &[],
    },
];
