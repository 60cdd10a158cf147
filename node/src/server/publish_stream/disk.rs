//! The jobs of a publisher's stream that wait for the disk.

use std::num::NonZeroU16;
use std::ops::Range;

use netchan_proto::copy::is_checkpoint;
use netchan_proto::wire::{ErrorFrame, KnownProducers, Note, PublishOpen, PublishOpened};
use netchan_proto::{ErrorCode, Offset, Permissions, ProducerId, Rights};
use netchan_store::{AppendError, ChannelUse, Claim, Log, LogError, StateLog};

use crate::core::channels::check_protection;
use crate::core::node::{NodeCore, agree};
use crate::core::options::check_compression;
use crate::error::Error;
use crate::server::error_frame::error_frame;
use crate::server::job_result::{Claimed, OwnedClaim};

/// Opens a publisher's log, or creates it, and claims it for the producer. Blocks.
pub(in crate::server) fn claim(
    node: &NodeCore,
    open: &PublishOpen,
    window: u64,
    rights: &Rights,
) -> Result<Claimed, ErrorFrame> {
    let no_channel = || {
        let text = format!("there is no channel {}, and the publisher does not create it", open.name);
        ErrorFrame::new(ErrorCode::NO_CHANNEL, text)
    };
    let is_reserved = is_reserved(open.producer);
    if is_reserved {
        rights.refusal(Permissions::ALL, Some(&open.name)).map_or(Ok(()), Err)?;
    }
    let store = node.store().ok_or_else(no_channel)?;
    let cannot_create = rights.refusal(Permissions::CREATE, Some(&open.name));
    let (mut options, settings) = node.new_settings(&open.name, &open.settings);
    options.durability = open.durability.unwrap_or(options.durability);
    options.partitions = open.partitions.and_then(|count| NonZeroU16::new(count.get()));
    let log = match store.open_existing(&open.name).map_err(error_frame)? {
        Some(log) => {
            let may_create = open.create && cannot_create.is_none();
            match (open.partitions, log.partitions()) {
                // Creates partitions that are missing, or reports that their number is another.
                (asked, Some(_))
                    if may_create || asked.is_some_and(|asked| log.partitions() != Some(asked)) =>
                {
                    store.open_partition(&open.name, &options).map_err(error_frame)?
                }
                _ => log,
            }
        }
        None if !open.create => return Err(no_channel()),
        None => {
            cannot_create.map_or(Ok(()), Err)?;
            check_compression(&options).map_err(|error| error.of(&open.name))?;
            node.check_new_name(&open.name, &options)?;
            if open.settings.expires() {
                // An expiry that the node chooses needs no right.
                rights.refusal(Permissions::DELETE, Some(&open.name)).map_or(Ok(()), Err)?;
            }
            if settings.expires() || settings.key_mode().is_some() {
                node.open_expiring(&open.name, &options, &settings)?
            } else {
                store.create_or_open(&open.name, &options).map_err(error_frame)?
            }
        }
    };
    check_protection(&log, &open.required)?;
    if let Some(content) = &open.content {
        agree(&log, content).map_err(error_frame)?;
    }
    log.begin_changes();
    // The publisher drops its records before this sequence, so they must be durable before it is told.
    let mut claim = OwnedClaim::new(&log, open.producer);
    match log.sync() {
        Ok(_) | Err(LogError::Sealed { .. }) => {}
        Err(error) => return Err(error_frame(error)),
    }
    store.state().recall_producer(&log, &mut claim.claim).map_err(error_frame)?;
    let note = store.state().claim_note(&log, &claim).map_err(error_frame)?;
    claim.claim.is_copy = note.as_ref().is_some_and(is_checkpoint);
    // Without records before `known_from`, the producer has none.
    let is_forgotten = note.is_some() && !claim.is_known && claim.known_from > Offset::ZERO;
    if is_forgotten && store.state().has_pending_note(&log, &claim) {
        return Err(forgotten("its last note is not known either"));
    }
    let in_use =
        note.as_ref().filter(|note| has_content(note)).and_then(|_| begin_use(node, &log, open.producer));
    let sender = (open.create && !is_reserved).then(|| store.open_sender(&open.name)).flatten();
    let opened = PublishOpened {
        log: log.id(),
        epoch: log.epoch(),
        durability: log.durability(),
        next_sequence: claim.next_sequence,
        credit: window,
        note: note.unwrap_or_default(),
        partitions: log.partitions(),
        known: Some(KnownProducers { from: claim.known_from, end: claim.end }),
        rules: log.rules(),
    };
    // A reserved producer knows its place from its note, and not from its sequences.
    Ok(Claimed { log, claim, is_forgotten: is_forgotten && !is_reserved, in_use, sender, opened })
}

fn is_reserved(producer: ProducerId) -> bool {
    producer.0.starts_with(&ProducerId::RESERVED_PREFIX)
}

/// Returns false for the empty note that each named producer stores, only so that the log remembers it.
pub(in crate::server) fn has_content(note: &Note) -> bool {
    !note.bytes().is_empty()
}

/// Keeps the channel of a producer with a note from expiring as idle. The note would go with the channel, and the producer would send
/// everything again that its source still has. Blocks.
pub(in crate::server) fn begin_use(node: &NodeCore, log: &Log, producer: ProducerId) -> Option<ChannelUse> {
    // The HTTP service keeps its producers open between requests, also after one that only looks.
    node.store().filter(|_| !is_reserved(producer))?.begin_use(log.name())
}

/// Stores or withdraws a [note](StateLog::put_note), after the records before it are durable. Blocks.
pub(super) fn store_note(
    node: &NodeCore,
    log: &Log,
    claim: &Claim,
    sequences: Range<u64>,
    note: Option<Note>,
) -> Result<(), Error> {
    let Some(store) = node.store() else { return Ok(()) };
    log.sync()?;
    put_note(store.state(), log, claim, sequences, note)
}

/// Fails if the claim is not current.
pub(in crate::server) fn put_note(
    state: &StateLog,
    log: &Log,
    claim: &Claim,
    sequences: Range<u64>,
    note: Option<Note>,
) -> Result<(), Error> {
    if !state.put_note(log, claim, sequences, note)? {
        return Err(log
            .poisoned()
            .map_or(AppendError::Superseded, |why| AppendError::Poisoned { why })
            .into());
    }
    Ok(())
}

/// Saves the sequences that further producers would push out of the log's table. Blocks.
pub(in crate::server) fn save_producers(node: &NodeCore, log: &Log) -> Result<(), Error> {
    // The log's own error tells the publisher more than that of the store would.
    match log.sync() {
        Ok(_) | Err(LogError::Sealed { .. }) => {}
        Err(error) => return Err(error.into()),
    }
    Ok(node.store().map_or(Ok(()), |store| store.state().save_producers(log))?)
}

pub(super) fn forgotten(outcome: &str) -> ErrorFrame {
    let text = format!(
        "the node no longer knows which records of this producer the channel has, after an earlier release, damage or a restore; {outcome}"
    );
    ErrorFrame::new(ErrorCode::FORGOTTEN, text)
}
