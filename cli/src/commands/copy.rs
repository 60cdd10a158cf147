//! `netchan copy`: copies a channel to another one, each record once, however often it is killed.
//!
//! The copy's producer ID belongs to the log that is copied, so the log of TO counts how many of its records it has. A
//! [`Checkpoint`] maps this count to a position in FROM. It is stored in TO too, before the records that follow it.

use std::fmt;
use std::future::poll_fn;
use std::path::Path;
use std::str::FromStr;
use std::task::Poll;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use netchan::{
    Error, ErrorKind, Event, Node, Note, Offset, Pattern, Position, Receiver, Record, Sender, Settings,
    Start, Target,
};
use netchan_formats::time::{self, When};
use netchan_proto::{ChannelName, Epoch, LogId, Partitions, ProducerId};
use sha2::{Digest, Sha256};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::args;
use crate::commands::kept_settings;
use crate::connect::existing;
use crate::connect::partitions::{has_partitions, partitions};
use crate::connect::timeout::ConnectTimeout;
use crate::exit::Exit;
use crate::stop::Stop;
use crate::terminal::events::{self, print_missing};
use crate::terminal::status::Status;
use crate::terminal::units::counted;

/// The copy of a record of this age has a time that may mislead.
const OLD: Duration = Duration::from_secs(60);

/// Records that are taken from the receiver at a time.
const BATCH: usize = 1024;
/// How long the node may take to close its connections at the end.
const SHUTDOWN: Duration = Duration::from_secs(2);

pub(crate) async fn run(args: args::Copy, status: Status) -> Result<Exit> {
    if args.from.starts_with('@') {
        bail!(
            "only one of FROM and TO can be a @PLACE, since both nodes get the same token: write {} as HOST:PORT/NAME",
            args.from
        );
    }
    if let Some(pattern) = [&args.from, &args.to].into_iter().find(|target| Pattern::is_meant(target)) {
        bail!(
            "copy takes one channel, not a pattern: run it for each channel that `netchan ls '{pattern}'` lists"
        );
    }
    let (from, to): (Target, Target) = (args.from.parse()?, args.to.parse()?);
    if args.to_data_dir.is_some() && to.remote.is_some() {
        bail!("{to} is on another node: leave out --to-data-dir, or give the NAME alone");
    }
    if args.wait.is_none() && !args.follow {
        existing::require(&args.home, &args.from)?;
    }
    let other_home = other_home(&args)?;
    if from == to && other_home.is_none() {
        bail!("{from} cannot be copied to itself");
    }
    let is_remote = from.remote.is_some() && (to.remote.is_some() || other_home.is_some());
    let builder = if is_remote { args.home.away()? } else { args.home.here(true)? };
    let mut stop = Stop::listen()?;
    let source = builder.start().await?;
    let destination = match other_home {
        Some(home) => home.here(true)?.start().await?,
        None => source.clone(),
    };
    let nodes = Nodes { source, destination };
    let exit = tokio::select! {
        exit = copy_all(&nodes, from, to, &args, status) => exit?,
        // Copied records count, even if their acknowledgement has not arrived.
        exit = stop.wait() => exit,
    };
    nodes.destination.shutdown(SHUTDOWN).await?;
    nodes.source.shutdown(SHUTDOWN).await?;
    Ok(exit)
}

/// The nodes through which the channels are reached: two if each has a data directory of its own.
#[derive(Clone)]
struct Nodes {
    source: Node,
    destination: Node,
}

/// The data directory of TO, if it is another one than that of FROM.
fn other_home(args: &args::Copy) -> Result<Option<args::Home>> {
    let Some(dir) = &args.to_data_dir else { return Ok(None) };
    let whole = |dir: &Path| dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
    let is_other = whole(dir) != whole(&args.home.data_dir()?);
    Ok(is_other.then(|| args::Home { data_dir: Some(dir.clone()), ..args.home.clone() }))
}

/// Copies the channel or, if it has partitions, each of them to the one with the same number.
async fn copy_all(
    nodes: &Nodes,
    from: Target,
    to: Target,
    args: &args::Copy,
    status: Status,
) -> Result<Exit> {
    match copy(nodes.clone(), from.clone(), to.clone(), args.clone(), status).await {
        Err(error) if error.downcast_ref().is_some_and(|error| has_partitions(error, &from)) => {}
        copied => return copied,
    }
    let count = Partitions::new(u16::try_from(partitions(&nodes.source, &from).await?.len())?)?;
    kept_settings::apply(&nodes.destination, &to, &args.keeping, Some(count.get()), status).await?;
    nodes.destination.create(to.to_string(), Settings::default().partitions(Some(count))).await?;
    let mut args = args.clone();
    args.keeping.given.clear(); // what differs was said for all partitions
    // All at a time, since none of them ends with --follow.
    let mut copies = JoinSet::new();
    for number in count.all() {
        let partition = |target: &Target| -> Result<Target> {
            Ok(Target { remote: target.remote.clone(), name: target.name.with_partition(number)? })
        };
        copies.spawn(copy(nodes.clone(), partition(&from)?, partition(&to)?, args.clone(), status));
    }
    let mut exit = Exit::Done;
    while let Some(copied) = copies.join_next().await {
        exit = exit.max(copied??);
    }
    Ok(exit)
}

async fn copy(nodes: Nodes, from: Target, to: Target, args: args::Copy, status: Status) -> Result<Exit> {
    let timeout = |target: &Target| {
        ConnectTimeout::new(&target.to_string(), args.wait, !args.follow, args.follow)
            .local(target.remote.is_none())
    };
    let receiver =
        nodes.source.receiver(from.to_string()).from(Start::Earliest).follow(args.follow).open().await?;
    let mut source = Source { receiver, timeout: timeout(&from), name: from.to_string(), status };
    // The first records tell which log it is, and so does a gap before them.
    let first = match source.next().await? {
        Err(error) if !matches!(error.kind(), ErrorKind::Gap { .. }) => return Err(error.into()),
        first => first,
    };
    let Some(Position { log, .. }) = source.receiver.position() else {
        bail!("{from}: there is no such channel")
    };

    let sender = nodes.destination.sender(to.to_string()).settings(args.keeping.settings());
    let sender = sender.producer(producer_id(&to.name, log)).open().await?;
    let copying = async {
        let is_new = sender.producer().await?.next_sequence == 0;
        let oldest = first.as_ref().ok().and_then(|records| records.first()).map(|record| record.offset);
        if let Some(oldest) = oldest.filter(|oldest| is_new && *oldest > Offset(0)) {
            status.warn(format_args!(
                "{from} has no records before offset {oldest}: the record there gets the next offset of {to}, and so on"
            ));
        }
        let is_old = |record: &Record| {
            record.event_time().is_none() && record.timestamp < When::Ago(OLD).at(time::now())
        };
        if is_new && first.iter().flatten().take(1).any(is_old) {
            status.tell(format_args!(
                "the records of {to} get the time of copying. To keep earlier times in copies, send with --event-time now"
            ));
        }
        if !args.keeping.given.is_empty() {
            kept_settings::apply(&nodes.destination, &to, &args.keeping, None, status).await?;
        }
        transfer(&mut source, first, log, &sender, &args).await
    };
    let exit = tokio::select! {
        exit = copying => exit?,
        error = connection_lost(&sender, timeout(&to), to.to_string(), status) => return Err(error),
    };
    if args.seal {
        let info = nodes.source.info(from.to_string()).await?;
        let copied = source.receiver.position().map_or(Offset(0), |position| position.offset);
        if !info.sealed || copied < info.next {
            bail!("{to} is not sealed, because {from} is not: seal {from}, then copy again");
        }
        sender.seal().await?;
        status.say(format_args!("{to} is sealed, like {from}"));
    }
    Ok(exit)
}

/// The producer ID of all copies of this log into this channel.
fn producer_id(to: &ChannelName, log: LogId) -> ProducerId {
    let mut hash = Sha256::new();
    hash.update("netchan copy\0");
    hash.update(to.as_str());
    hash.update([0]);
    hash.update(log.0);
    let digest: [u8; 32] = hash.finalize().into();
    ProducerId(std::array::from_fn(|at| digest[at]))
}

/// Copies records until the source ends and all are durable. `first` are the oldest ones, or the gap before them.
async fn transfer(
    source: &mut Source,
    first: Result<Vec<Record>, Error>,
    log: LogId,
    sender: &Sender,
    args: &args::Copy,
) -> Result<Exit> {
    let earlier = sender.producer().await?;
    let mut records = first;
    let mut checkpoint = None;
    if !earlier.note.bytes().is_empty() {
        let saved: Checkpoint = std::str::from_utf8(earlier.note.bytes())?.parse()?;
        source.receiver.seek(Start::Resume(saved.position(log, earlier.next_sequence)));
        records = source.next().await?;
        checkpoint = Some(saved);
    } else if !args.append && has_records(sender).await? {
        bail!(
            "{} has other records already, of another sender or of a source that was deleted and created again: copy to a \
             new channel, or add --append to copy all of this one after them",
            args.to
        );
    }
    let mut next = earlier.next_sequence;
    let mut exit = Exit::Done;
    loop {
        match records {
            Ok(records) if records.is_empty() => break,
            Ok(records) => {
                let epoch = source.receiver.position().map_or(Epoch(0), |position| position.epoch);
                for record in &records {
                    let found = Checkpoint { sequence: next, offset: record.offset, epoch };
                    if !checkpoint.is_some_and(|checkpoint: Checkpoint| checkpoint.leads_to(found)) {
                        sender.note(next, Note::new(found.to_string())?).await?;
                        checkpoint = Some(found);
                    }
                    sender.send(record).await?;
                    next += 1;
                }
            }
            Err(error) => match (error.kind(), checkpoint) {
                (ErrorKind::Truncated { end, .. }, Some(checkpoint)) => {
                    let lost = checkpoint.position(log, next).offset.0.saturating_sub(end.0);
                    source.status.warn(rolled_back(&source.name, end, lost, sender, &args.to).await?);
                    exit = exit.max(Exit::Truncated);
                }
                _ => exit = exit.max(print_missing(error, "", source.status)?),
            },
        }
        records = source.next().await?;
    }
    sender.flush().await?;
    let copied = counted(next - earlier.next_sequence, "record");
    source.status.say(format_args!("{copied} copied from {} to {}: durable", source.name, sender.name()));
    Ok(exit)
}

/// Says what it means for the copy that FROM has `lost` so many records from the offset `end` on.
async fn rolled_back(from: &str, end: Offset, lost: u64, sender: &Sender, to: &str) -> Result<String> {
    sender.flush().await?;
    // The token may lack the right to read.
    let place =
        sender.info().await.map(|info| format!(", before its offset {}", info.next)).unwrap_or_default();
    Ok(format!(
        "{from} was rolled back to offset {end}. {to} keeps the {} that it has from there on{place}, and gets the new ones after them. So \
         it has records twice if they were sent again, and its later offsets differ: for an exact copy, copy to a new channel",
        counted(lost, "record")
    ))
}

/// Returns whether anything was ever sent to TO.
async fn has_records(sender: &Sender) -> Result<bool> {
    match sender.info().await {
        Err(error) if error.kind() == ErrorKind::Permission => bail!(
            "{error}; besides publish (and create for a new channel), copy needs read to check that {} has no other records: \
             grant it, or add --append to skip the check",
            sender.name()
        ),
        info => Ok(info?.next > Offset(0)),
    }
}

/// Ready with an error when there was no connection to the channel `target` for too long.
pub(super) async fn connection_lost(
    sender: &Sender,
    mut timeout: ConnectTimeout,
    target: String,
    status: Status,
) -> anyhow::Error {
    loop {
        tokio::select! {
            biased;
            event = sender.next_event() => match event {
                Some(event) => {
                    timeout.see(&event, Instant::now());
                    events::print(&event, &target, status);
                }
                // The sender has ended, or is one that has no connection.
                None => match sender.flush().await {
                    Err(error) => return error.into(),
                    // No record was waiting, so only `close` tells why it has ended.
                    Ok(()) => match sender.close().await {
                        Err(error) if error.kind() != ErrorKind::Sealed => return error.into(),
                        _ => std::future::pending().await,
                    },
                },
            },
            error = timeout.expired(status) => return error,
        }
    }
}

/// The channel that is copied.
struct Source {
    receiver: Receiver,
    timeout: ConnectTimeout,
    name: String,
    status: Status,
}

enum Next {
    Event(Event),
    Records(Result<Vec<Record>, Error>),
}

impl Source {
    /// The next records, or none at the end. The inner error is the receiver's.
    ///
    /// # Errors
    /// There was no connection for too long.
    async fn next(&mut self) -> Result<Result<Vec<Record>, Error>> {
        loop {
            let receiver = &mut self.receiver;
            let next = poll_fn(|cx| {
                if let Poll::Ready(Some(event)) = receiver.poll_event(cx) {
                    return Poll::Ready(Next::Event(event));
                }
                receiver.poll_recv_batch(cx, BATCH).map(Next::Records)
            });
            tokio::select! {
                biased;
                next = next => match next {
                    Next::Records(records) => return Ok(records),
                    Next::Event(event) => {
                        self.timeout.see(&event, Instant::now());
                        events::print(&event, &self.name, self.status);
                    }
                },
                error = self.timeout.expired(self.status) => return Err(error),
            }
        }
    }
}

/// Where the record with a sequence number came from. The records after it follow one another in both channels, up to the next
/// checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Checkpoint {
    sequence: u64,
    offset: Offset,
    epoch: Epoch,
}

impl Checkpoint {
    /// Returns whether `later` follows from this one, so that it need not be stored.
    fn leads_to(self, later: Checkpoint) -> bool {
        let records = later.sequence.checked_sub(self.sequence);
        self.epoch == later.epoch && later.offset.0.checked_sub(self.offset.0) == records
    }

    /// The position of the record with the sequence number `next`.
    fn position(self, log: LogId, next: u64) -> Position {
        let copied = next.saturating_sub(self.sequence);
        Position { log, epoch: self.epoch, offset: Offset(self.offset.0.saturating_add(copied)) }
    }
}

impl fmt::Display for Checkpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "copy1 {} {} {}", self.sequence, self.offset.0, self.epoch.0)
    }
}

impl FromStr for Checkpoint {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Checkpoint> {
        let parse = || {
            let mut words = text.strip_prefix("copy1 ")?.split(' ');
            let sequence = words.next()?.parse().ok()?;
            let offset = Offset(words.next()?.parse().ok()?);
            let epoch = Epoch(words.next()?.parse().ok()?);
            words.next().is_none().then_some(Checkpoint { sequence, offset, epoch })
        };
        parse().ok_or_else(|| anyhow!("the producer's note is not one of `netchan copy`: {text:?}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_gives_the_position_of_later_records() -> Result<()> {
        let checkpoint = Checkpoint { sequence: 10, offset: Offset(500), epoch: Epoch(3) };
        assert_eq!(checkpoint.to_string().parse::<Checkpoint>()?, checkpoint);
        let position = checkpoint.position(LogId([7; 16]), 14);
        assert_eq!((position.offset, position.epoch), (Offset(504), Epoch(3)));
        let later =
            |sequence, offset, epoch| Checkpoint { sequence, offset: Offset(offset), epoch: Epoch(epoch) };
        assert!(checkpoint.leads_to(later(14, 504, 3)));
        assert!(!checkpoint.leads_to(later(14, 505, 3)), "after a gap");
        assert!(!checkpoint.leads_to(later(14, 504, 4)), "in another epoch");
        for bad in ["", "copy1 1 2", "copy1 1 2 3 4", "copy1 x 2 3", "file1 1 2 3"] {
            assert!(bad.parse::<Checkpoint>().is_err(), "{bad}");
        }
        Ok(())
    }
}
