//! Old public names of this crate, each forwarding to the one that replaced it.
#![allow(missing_docs, clippy::missing_errors_doc, clippy::must_use_candidate)] // the notes name what is documented

use std::io;
use std::task::Waker;

use netchan_proto::{ChannelName, Offset, Positions, RecordRef, Settings, Start};

use crate::disk::Disk;
use crate::{
    AppendError, Batches, ChangeCount, ChannelSettings, Claim, CreatedChannels, CreationTicket, Cursors, Lag,
    Log, LogError, RepairReport, Store, StoreError, VerifyReport,
};

#[doc(hidden)]
#[deprecated(note = "use `ChannelSettings`")]
pub type Kept = ChannelSettings;
#[doc(hidden)]
#[deprecated(note = "use `Watermark`")]
pub type Mark = crate::Watermark;
#[doc(hidden)]
#[deprecated(note = "use `Batches`")]
pub type Run = Batches;
#[doc(hidden)]
#[deprecated(note = "use `ChangeCount`")]
pub type Seen = ChangeCount;
#[doc(hidden)]
#[deprecated(note = "use `RolledBack`")]
pub type TruncatedAt = crate::RolledBack;
#[doc(hidden)]
#[deprecated(note = "use `Lag`")]
pub type Behind = Lag;
#[doc(hidden)]
#[deprecated(note = "use `BufferPool`")]
pub type Buffers = crate::BufferPool;
#[doc(hidden)]
#[deprecated(note = "use `CreatedChannels`")]
pub type Made = CreatedChannels;
#[doc(hidden)]
#[deprecated(note = "use `CreationTicket`")]
pub type MadeTicket = CreationTicket;
#[doc(hidden)]
#[deprecated(note = "use `VerifyReport`")]
pub type Verified = VerifyReport;
#[doc(hidden)]
#[deprecated(note = "use `RepairReport`")]
pub type Repaired = RepairReport;
#[doc(hidden)]
#[deprecated(note = "use `RepairStep`")]
pub type Step = crate::RepairStep;
#[doc(hidden)]
#[deprecated(note = "use `Unrepaired`")]
pub type Left = crate::Unrepaired;

#[doc(hidden)]
#[deprecated(note = "use `channel_settings`")]
pub fn kept(disk: &dyn Disk, name: &ChannelName) -> io::Result<Option<ChannelSettings>> {
    crate::channel_settings(disk, name)
}

impl Log {
    #[doc(hidden)]
    #[deprecated(note = "use `append_blocking`")]
    pub fn append_waiting(&self, record: &RecordRef<'_>) -> Result<Offset, AppendError> {
        self.append_blocking(record)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `is_current`")]
    pub fn holds(&self, claim: &Claim) -> bool {
        self.is_current(claim)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `change_count`")]
    pub fn seen(&self) -> ChangeCount {
        self.change_count()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `try_read`")]
    pub fn read_now(&self, from: Offset, into: crate::Buffer) -> Option<Batches> {
        self.try_read(from, into)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `lag`")]
    pub fn behind(&self, from: Offset) -> Lag {
        self.lag(from)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `settings`")]
    pub fn kept(&self) -> Result<ChannelSettings, StoreError> {
        self.settings()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `change_settings`")]
    pub fn change(&self, settings: &Settings) -> Result<(), StoreError> {
        self.change_settings(settings)
    }
}

impl Store {
    #[doc(hidden)]
    #[deprecated(note = "use `get_open`")]
    pub fn existing(&self, name: &ChannelName) -> Option<Log> {
        self.get_open(name)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `created_after`")]
    pub fn made_after(
        &self,
        after: u64,
        limit: usize,
        matches: impl Fn(&ChannelName) -> bool,
        ticket: &mut CreationTicket,
        waker: &Waker,
    ) -> CreatedChannels {
        self.created_after(after, limit, matches, ticket, waker)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `forget_ticket`")]
    pub fn forget_made(&self, ticket: &mut CreationTicket) {
        self.forget_ticket(ticket);
    }
}

impl Cursors {
    #[doc(hidden)]
    #[deprecated(note = "use `resolve`")]
    pub fn place(&self, log: &Log, start: &Start) -> Result<Positions, LogError> {
        self.resolve(log, start)
    }
}

impl VerifyReport {
    #[doc(hidden)]
    #[deprecated(note = "use `is_intact`")]
    pub fn holds(&self) -> bool {
        self.is_intact()
    }
}

impl RepairReport {
    #[doc(hidden)]
    #[deprecated(note = "use `is_clean`")]
    pub fn was_well(&self) -> bool {
        self.is_clean()
    }
}

impl crate::disk::SimDisk {
    #[doc(hidden)]
    #[deprecated(note = "use `has_pending_fault`")]
    pub fn is_to_fail(&self) -> bool {
        self.has_pending_fault()
    }
}

impl crate::TailRead {
    #[doc(hidden)]
    #[deprecated(note = "use `NotCached`")]
    #[allow(non_upper_case_globals)]
    pub const Cold: Self = Self::NotCached;
}

impl crate::Part {
    #[doc(hidden)]
    #[deprecated(note = "use `Batches`")]
    #[allow(non_snake_case)]
    pub fn Run(batches: Batches) -> Self {
        Self::Batches(batches)
    }
}
