//! Decides when a node takes its data directory, leaves it to a standby, and returns it.
//!
//! ```text
//!              claimed                 taken
//!          +-------------> StandingBy -------> Holding
//!          |                                      ^
//!          |                 taken                |
//!    +--> Away -----------------------------------+
//!    |    | ^ |
//!    +----+ | |   taken, by a borrower
//!  gave_way | +------------------------> Borrowing
//!           |                                | begin_return
//!           |           returned             v
//!           +--------------------------- Returning
//! ```
//!
//! The transitions are pure: the driver passes the time and what it has seen on the disk, and performs the action that it gets back. A
//! transition that the drawing does not show changes nothing.
//!
//! The lock on the directory is what keeps two programs from holding it. These states keep one program from using a store that it is
//! closing, and from taking the directory back before the standby has had its chance.

use std::time::Duration;

use netchan_proto::Instant;

use crate::core::held::Holder;

/// A free directory is left to the standby for this time (NC-DSK-115). A shorter one could pass between two tries of the standby. A
/// longer one would stall this machine's channels when the standby is suspended, since nothing is served meanwhile.
const GIVE_WAY_TIME: Duration = Duration::from_secs(2);
/// A standby that has missed its chance gets the next one after this time, because each offer interrupts all connections. The time
/// doubles with each return.
const MIN_BACKOFF: Duration = Duration::from_secs(15);
/// The doubling ends here, so that a standby that was suspended for hours still gets the directory soon after it resumes.
const MAX_BACKOFF: Duration = Duration::from_secs(600);
/// A new node waits this long for a dropped node of the same program to close the directory. That is enough for the last syncs on a slow
/// disk, and a disk that hangs still leads to an error.
const CLOSING_TIMEOUT: Duration = Duration::from_secs(10);

/// The part that a node's settings give it among the programs that use its directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// It never takes the directory.
    Guest,
    /// It takes the directory for the replica of a bucket, and keeps it.
    Bucket,
    /// It takes the directory before all others, and keeps it.
    Standby,
    /// It gives way to a standby, and returns the directory when one waits.
    Borrower,
    /// It gives way to a standby, but keeps the directory once it has it.
    Exclusive,
}

impl Role {
    /// A standby must not give way to itself, and a node with a bucket has no standby that could do its work.
    pub(crate) fn gives_way(self) -> bool {
        matches!(self, Role::Borrower | Role::Exclusive)
    }

    /// A guest serves no peers. A node with a bucket must not pass them on, since the holder would acknowledge records without the bucket.
    pub(crate) fn may_relay(self) -> bool {
        !matches!(self, Role::Guest | Role::Bucket)
    }
}

/// The state of a node's data directory. `Claim` is the lock that makes a node the standby.
#[derive(Debug)]
pub(crate) enum Custody<Claim> {
    /// Another program holds the directory, or none does.
    Away(Offers),
    /// The same, but other programs leave the directory to this node while the claim lives.
    StandingBy(Claim),
    /// This node has the directory until it stops. With a bucket that includes the moments between two replicas.
    Holding,
    /// This node has the directory until a standby waits.
    Borrowing(Offers),
    /// The store is still open for connections that finish, but nothing new may begin to use it.
    Returning(Offers),
}

/// This node's attempts to leave the directory to the standby that waits now.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Offers {
    last: Option<Instant>,
    /// The time from the last offer until the next return.
    backoff: Duration,
}

impl Offers {
    /// The time since the last offer. Offers are forgotten when no standby waits, since the next standby is another one.
    fn age(&mut self, now: Instant, standby_waits: bool) -> Duration {
        if !standby_waits {
            *self = Offers::default();
        }
        self.last.map_or(Duration::MAX, |last| now.since(last))
    }
}

/// The action that leads to the channels of this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Seek {
    /// Report that the node has shut down.
    Fail,
    /// Ask again soon, because the directory is changing hands.
    Wait,
    /// Use the directory, which this node has.
    Serve,
    /// Connect to the socket in the directory.
    Connect,
    /// Start a replica and report [`taken`](Custody::taken), or connect if the directory is locked.
    StartReplica,
    /// Open the store and report [`taken`](Custody::taken), or connect if the directory is locked.
    Open,
    /// Open the store, close it at once and report [`gave_way`](Custody::gave_way), or connect if the directory is locked.
    Probe,
}

/// The action that follows when a node has taken the directory.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Taken<Claim> {
    /// Nothing more is needed.
    Keep,
    /// Drop the claim, and listen as soon as the earlier holder has closed the port.
    Succeed(Claim),
    /// [Look](Custody::look) for a standby from time to time.
    Watch,
}

/// The action that follows a borrower's look for a standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Look {
    /// Look again later.
    Keep,
    /// [Begin the return](Custody::begin_return), unless a log waits for disk space: closing the store would lose its records. The
    /// driver checks that only now, because it takes a visit to every channel.
    ReturnUnlessStalled,
}

impl<Claim> Custody<Claim> {
    /// A node in memory has its store from the start, and no other program could want it.
    pub(crate) fn new(has_store: bool) -> Custody<Claim> {
        if has_store { Custody::Holding } else { Custody::Away(Offers::default()) }
    }

    /// Returns true if this node has locked the directory, even if it is returning it.
    pub(crate) fn has_directory(&self) -> bool {
        self.keeps_directory() || self.is_returning()
    }

    /// Returns true if new handles and connections may use this node's store.
    pub(crate) fn keeps_directory(&self) -> bool {
        matches!(self, Custody::Holding | Custody::Borrowing(_))
    }

    pub(crate) fn is_returning(&self) -> bool {
        matches!(self, Custody::Returning(_))
    }

    pub(crate) fn is_standing_by(&self) -> bool {
        matches!(self, Custody::StandingBy(_))
    }

    /// A holder must not claim, since other programs would wait for it to take what it has.
    pub(crate) fn may_claim(&self) -> bool {
        matches!(self, Custody::Away(_))
    }

    /// Decides how to reach the channels. Each attempt decides anew, because the holder may have ended since the last one.
    pub(crate) fn seek(&mut self, role: Role, now: Instant, standby_waits: bool, is_closing: bool) -> Seek {
        match self {
            // The shutdown would not close a store that is opened after it has looked.
            _ if is_closing => Seek::Fail,
            // This store is about to close, and the next holder has no socket yet.
            Custody::Returning(_) => Seek::Wait,
            Custody::Holding | Custody::Borrowing(_) => Seek::Serve,
            _ if role == Role::Guest => Seek::Connect,
            _ if role == Role::Bucket => Seek::StartReplica,
            Custody::Away(offers) if role.gives_way() => match offers.age(now, standby_waits) {
                // Even a probe locks the directory for a moment, and could make the standby miss it.
                age if age < GIVE_WAY_TIME => Seek::Wait,
                // Only opening tells that the directory is free, and only then is there a reason to wait.
                age if standby_waits && age >= MIN_BACKOFF => Seek::Probe,
                // No standby waits, or it has just missed its chance and the channels must be served.
                _ => Seek::Open,
            },
            Custody::Away(_) | Custody::StandingBy(_) => Seek::Open,
        }
    }

    /// A probe has found the directory free, so the standby's time begins. The backoff stays, since no connection was interrupted.
    pub(crate) fn gave_way(&mut self, now: Instant) {
        if let Custody::Away(offers) = self {
            offers.last = Some(now);
        }
    }

    /// This node has become the standby. The state owns the claim, so that the claim cannot outlast the wait.
    pub(crate) fn claimed(&mut self, claim: Claim) {
        if self.may_claim() {
            *self = Custody::StandingBy(claim);
        }
    }

    /// This node has locked the directory and bound its sockets. The claim must last until then, because a borrower takes its port back
    /// as soon as no standby waits.
    pub(crate) fn taken(&mut self, role: Role) -> Taken<Claim> {
        let (next, action) = match std::mem::replace(self, Custody::Holding) {
            Custody::StandingBy(claim) => (Custody::Holding, Taken::Succeed(claim)),
            // The offers are kept, or a standby that hangs would get the directory again at the next look.
            Custody::Away(offers) if role == Role::Borrower => (Custody::Borrowing(offers), Taken::Watch),
            Custody::Away(_) => (Custody::Holding, Taken::Keep),
            held => (held, Taken::Keep),
        };
        *self = next;
        action
    }

    /// Decides whether a borrower's return is due. A new standby gets the directory at once, and one that has missed it after the backoff.
    pub(crate) fn look(&mut self, now: Instant, standby_waits: bool) -> Look {
        let Custody::Borrowing(offers) = self else { return Look::Keep };
        let age = offers.age(now, standby_waits);
        if standby_waits && age >= offers.backoff { Look::ReturnUnlessStalled } else { Look::Keep }
    }

    /// Returns true if the return has begun, and the handles must leave the store. It does not begin while something that cannot move
    /// keeps the directory, nor during a shutdown, whose publishers may need the store for their last records.
    pub(crate) fn begin_return(&mut self, is_kept: bool, is_stopping: bool) -> bool {
        match *self {
            Custody::Borrowing(offers) if !is_kept && !is_stopping => {
                *self = Custody::Returning(offers);
                true
            }
            _ => false,
        }
    }

    /// Returns true if a return may close the store now. A shutdown that has overtaken it closes the store itself, and reports the result.
    pub(crate) fn may_release(&self, is_closing: bool) -> bool {
        self.is_returning() && !is_closing
    }

    /// The store is closed. The standby's time begins only now, since it could not get the lock before.
    pub(crate) fn returned(&mut self, now: Instant) {
        if let Custody::Returning(Offers { backoff, .. }) = *self {
            let backoff = (backoff * 2).clamp(MIN_BACKOFF, MAX_BACKOFF);
            *self = Custody::Away(Offers { last: Some(now), backoff });
        }
    }
}

/// The reason why a node that does not share cannot start on a locked directory. `None` tells it to try again: a program expects that it
/// can start a node right after it has dropped the earlier one.
pub(crate) fn refusal(holder: Holder, waited: Duration) -> Option<&'static str> {
    match holder {
        Holder::Closing if waited < CLOSING_TIMEOUT => None,
        Holder::OtherProgram => Some("another program holds this data directory"),
        Holder::ThisProgram | Holder::Closing => Some(
            "this program still holds this data directory: drop the earlier Node and all its senders and \
             receivers, or call its shutdown(), which closes the directory for all of them",
        ),
    }
}

#[cfg(test)]
mod tests;
