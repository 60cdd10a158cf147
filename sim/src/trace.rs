//! The history of a run: a hash of all events, counters, and optional output.

use std::fmt;

use netchan_proto::Instant;

/// The events of one run.
#[derive(Debug)]
pub struct Trace {
    hash: u64,
    prints: bool,
}

impl Trace {
    /// With `prints`, events are printed to stdout.
    pub fn new(prints: bool) -> Trace {
        Trace { hash: 0xcbf2_9ce4_8422_2325, prints }
    }

    /// Records an event. Each `{}` in `what` stands for one of the numbers.
    pub fn note(&mut self, now: Instant, what: &str, numbers: &[u64]) {
        self.mix(now.0);
        for eight in what.as_bytes().chunks(8) {
            let mut word = [0; 8];
            word[..eight.len()].copy_from_slice(eight);
            self.mix(u64::from_le_bytes(word));
        }
        for number in numbers {
            self.mix(*number);
        }
        if self.prints {
            println!("{:>14.6} {}", now.0 as f64 / 1e9, Filled { what, numbers });
        }
    }

    /// Prints a line that is not part of the hash.
    pub fn say(&self, now: Instant, line: impl FnOnce() -> String) {
        if self.prints {
            println!("{:>14.6} {}", now.0 as f64 / 1e9, line());
        }
    }

    /// Whether lines are printed.
    pub fn prints(&self) -> bool {
        self.prints
    }

    /// The hash of all events so far.
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// Adds a number to the hash.
    pub fn mix(&mut self, word: u64) {
        // The mixing function of wyhash.
        let wide = u128::from(self.hash ^ 0x9e37_79b9_7f4a_7c15) * u128::from(word ^ 0xe703_7ed1_a0b4_28db);
        self.hash = (wide as u64) ^ ((wide >> 64) as u64) ^ word.rotate_left(17);
    }
}

struct Filled<'a> {
    what: &'a str,
    numbers: &'a [u64],
}

impl fmt::Display for Filled<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut numbers = self.numbers.iter();
        for (index, part) in self.what.split("{}").enumerate() {
            if index > 0 {
                match numbers.next() {
                    Some(number) => write!(f, "{number}")?,
                    None => f.write_str("{}")?,
                }
            }
            f.write_str(part)?;
        }
        Ok(())
    }
}

macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident),* $(,)?) => {
        /// Statistics of a run.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct Counters {
            $($(#[$doc])* pub $name: u64,)*
        }

        impl Counters {
            /// Adds the counters of another run.
            pub fn add(&mut self, other: &Counters) {
                $(self.$name += other.$name;)*
            }

            /// All counters with their names.
            pub fn all(&self) -> Vec<(&'static str, u64)> {
                vec![$((stringify!($name), self.$name),)*]
            }
        }
    };
}

counters! {
    /// Events taken from the queue.
    events,
    /// Records that the local appender sent.
    appended,
    /// Records that publishers sent.
    published,
    /// Records that receivers received.
    received,
    /// Connections opened.
    connections,
    /// Connections interrupted with an error on both sides.
    cuts,
    /// Connections that silently stopped to transfer bytes.
    half_opens,
    /// Connections that stalled for a while in one direction.
    stalls,
    /// Connection attempts that failed.
    refused_dials,
    /// Kills of the node's process.
    kills,
    /// Power failures of the node's machine.
    power_cuts,
    /// Kills and power failures during a commit.
    mid_commit,
    /// Write and sync errors, after which the log was reopened.
    disk_failures,
    /// Crashes of receivers that resumed at their position.
    receiver_crashes,
    /// Crashes of publishers that resumed as the same producer.
    publisher_crashes,
    /// Times that a receiver did not read for a while.
    receiver_stalls,
    /// Times that a sender waited until receivers had received everything.
    done,
    /// Changes of the wall clock.
    clock_jumps,
    /// Gaps reported to receivers.
    gaps,
    /// Roll-backs reported to receivers.
    truncations,
    /// Streams that ended because retention removed a batch that was partly sent.
    trimmed_mid_batch,
    /// Streams opened at a stored position.
    resumes,
    /// Published records that were sent again.
    resends,
    /// Notes that publishers stored.
    notes,
    /// Answered commits of cursors.
    commits,
    /// Times that a receiver resumed at a committed cursor.
    resumes_by_cursor,
    /// Times that a receiver moved to another position.
    seeks,
    /// Times that a receiver skipped unwanted records.
    passed_over,
    /// Additional channels created.
    channels_made,
    /// Of those, channels created again immediately after they were deleted.
    channels_remade,
    /// Of those, channels deleted.
    channels_deleted,
    /// Channels that joined a pattern receiver.
    joined,
    /// Records that pattern receivers received.
    gathered,
    /// Gaps reported to pattern receivers.
    gathered_gaps,
    /// Times that a pattern receiver resumed at stored positions.
    resumes_by_positions,
    /// Records with a key sent to partitions.
    sent_by_key,
    /// Records that pattern receivers received from partitions.
    gathered_of_parts,
    /// Crashes of senders to partitions.
    partition_sender_crashes,
    /// Crashes of the node while it created partitions.
    deaths_in_making,
    /// Partitions deleted.
    partitions_deleted,
    /// Incomplete sets of partitions that were completed.
    completed_sets,
    /// Jobs that workers were given.
    jobs_taken,
    /// Of those, jobs that were handed out before.
    jobs_repeated,
    /// Jobs that workers have done although they had lost the connection on which they got them.
    jobs_kept,
    /// Jobs whose sender waits for the result.
    calls,
    /// Results that callers got.
    answers,
    /// Results that were lost with a connection.
    answers_lost,
    /// Crashes of workers.
    worker_crashes,
    /// Workers that left in order, and came back.
    workers_left,
    /// Crashes of the node while it stored answers, or read jobs.
    deaths_in_jobs,
    /// Channels sealed remotely.
    remote_seals,
    /// Records acknowledged as durable.
    durable_acks,
    /// Records lost in a power failure, in channels whose durability allows it.
    lost_by_power_cut,
    /// PINGs sent.
    pings,
    /// Connections that timed out.
    timeouts,
    /// Ends of the channel reported to receivers.
    seals,
}

impl fmt::Display for Counters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (name, value)) in self.all().into_iter().enumerate() {
            let gap = if index == 0 { "" } else { ", " };
            write!(f, "{gap}{} {value}", name.replace('_', " "))?;
        }
        Ok(())
    }
}
