//! `netchan send`: sends the records of an input into a channel, and ends when they are durable.
//!
//! The steps: open the [input], connect to the node or be it, [send](sending), wait until all is durable, seal, serve.
//! [`failures`] ends the waiting when the [`connections`] show that it would be in vain;
//! [`full`] waits for space, and explains it.
//! [`acks`] and [`invalid`] report what was sent, and what not, as [`marked`] does to receivers.
//! [`following`] starts the library's reader with the command's [`options`], and prints its [`file_events`]. [`forgotten`] and [`followed`] refuse a command that
//! contradicts an earlier one. [`atomic`] sends deletions, and records on a condition.

mod acks;
mod atomic;
mod connections;
mod failures;
mod file_events;
mod followed;
mod following;
mod forgotten;
mod full;
mod input;
mod invalid;
mod keys;
mod marked;
mod options;
mod rate;
mod sender;
mod sending;
mod sources;

use std::future::Future;
use std::pin::{Pin, pin};
use std::time::Duration;

use anyhow::{Result, bail};
use netchan::{ErrorKind, Node, Target};
use netchan_tail::Follower;
use tokio::spawn;
use tokio::time::{Instant, sleep, timeout};

use self::connections::Connections;
use self::input::{Input, Steps, record_builder};
use self::marked::Marked;
use self::options::split;
use self::sender::{Channel, ChannelSender};
use self::sending::Sending;
use crate::advice::errors::with_outcome;
use crate::advice::order;
use crate::args;
use crate::commands::kept_settings;
use crate::connect::existing;
use crate::connect::timeout::ConnectTimeout;
use crate::exit::Exit;
use crate::http::MetricsPort;
use crate::input::kinds;
use crate::open_nodes;
use crate::settings::{node, reload, tokens};
use crate::stop::{Hangup, Stop};
use crate::terminal::status::Status;
use crate::terminal::units::counted;

/// How long a node may take to close its connections.
const SHUTDOWN: Duration = Duration::from_secs(2);

/// How long a stop may take until all that was sent is known to be durable.
const CONFIRMATION: Duration = Duration::from_secs(5);

/// The same for `--follow`, which first drains its files. Its warnings must still come within [`STOP_TIMEOUT`](crate::stop::STOP_TIMEOUT).
const FOLLOW_CONFIRMATION: Duration = Follower::DRAIN_TIME.saturating_add(Duration::from_secs(1));

/// How long a pipe is read on after a stop. Its writer may have got the same signal, and what it has written is nowhere else.
const DRAIN_TIME: Duration = Duration::from_millis(250);

/// How long a stopped command waits for this machine's node, which may have got the same signal. Without the last place, the next run begins earlier.
const LAST_PLACE: Duration = Duration::from_millis(500);

/// How long `--acks` waits for records that are under way when sending fails.
const LAST_ACKS: Duration = Duration::from_secs(1);

/// How long the input waits for another node to tell its channel's rules, by which a refused line is named and ends the command. After that,
/// lines are queued, so that a slow node does not hold up the writer of a pipe.
const RULES_TIME: Duration = Duration::from_secs(2);

/// The program is to run again with the same arguments: only a start asks the channel how far each file is.
#[derive(Debug, thiserror::Error)]
#[error("the command cannot start again by itself: run it again")]
pub(crate) struct StartAgain;

/// How sending ended.
enum End {
    /// All of the input is durable.
    Complete,
    /// Stopped, with everything durable that was sent.
    Stopped(Exit),
    /// Stopped, with records that may not be durable.
    Unconfirmed(Exit),
}

pub(crate) async fn run(args: args::Send, status: Status) -> Result<Exit> {
    status.show(order::check(&args, kinds::of_path, kinds::is_stdin_a_device())?);
    let target: Target = args.target.parse()?;
    if args.via.is_some() && target.remote.is_some() {
        bail!("--via reaches the channels of the machine where the command runs: give the NAME alone");
    }
    if args.is_atomic() {
        return atomic::run(&args, &target, status).await;
    }
    if args.in_cluster && !args.keeping.settings().is_empty() {
        status.warn("with --in-cluster the channel keeps its settings: netchan set changes them");
    }
    let builder = record_builder(&args);
    let options = options::options(&args, &target, &builder)?;
    forgotten::check_csv(&args, &target, &options)?;
    let mut input = Input::open(&options, &args, &target, status)?;
    let mut stop = Stop::listen()?;
    // A rotation may send it, though the files are found without it.
    let _hangup = Hangup::listen(args.follow)?;
    let metrics = MetricsPort::bind(&args.listen).await?;
    let node = start_node(&args, &target, status).await?;
    let _metrics = metrics.serve(&node, status);
    let is_piped = input.is_piped();
    let progress = input.progress(&args, status);
    let are_settings_known = args.keeping.settings().is_empty()
        || args.is_indirect()
        || kept_settings::apply(&node, &target, &args.keeping, args.partitions, status).await?;
    let (connections, events) = Connections::new();
    let (is_holder, limit, beginning) = (
        node.is_holder() && !args.in_cluster,
        connect_timeout(&args, &target, &node)?,
        announcement(&node, &args, &target),
    );
    let channel = Channel { node: &node, args: &args, target: &target, connections: &connections };
    // In a cluster this may wait for a takeover.
    let sender = tokio::select! {
        sender = channel.open(None) => sender?,
        exit = stop.wait(), if args.in_cluster => return Ok(exit),
    };
    let marked = if args.mark_invalid { Some(Marked::open(channel).await?) } else { None };
    let applying = (!are_settings_known).then(|| {
        spawn(apply_settings_later(node.clone(), sender.clone(), target.clone(), args.clone(), status))
    });
    let lost = failures::connection_lost(is_holder, events, &target, limit, waits_for_space(&args), status);
    let mut lost = Box::pin(lost);

    let reading = async {
        // A line that is refused after it was queued could no longer be written to the file of skipped lines.
        let may_queue = args.skip_invalid.is_none();
        tokio::select! {
            _ = sender.reached() => {}
            () = sleep(RULES_TIME), if may_queue => {}
            () = connections.first_failure(), if may_queue => {}
        }
        input.read(&sender, channel, &options, status).await
    };
    let reading = tokio::select! {
        reading = reading => reading,
        error = &mut lost => Err(with_outcome(error, "Nothing was sent")),
        exit = stop.wait() => {
            if args.follow {
                input.drain();
            }
            input.stop().await;
            status.warn("stopped before anything was sent");
            return Ok(exit);
        }
    };
    if reading.is_err() {
        input.stop().await;
    }
    let steps = reading?;
    status.say(beginning);
    let dropped = forgotten::mention(&args, &target, &options, status);

    let mut sending =
        Sending::new((sender, marked), input.wording(), &builder, (&args, &options), progress, status)?;
    let logs = sending.logs();
    let end = tokio::select! {
        biased;
        end = deliver(&mut sending, (&input, steps, is_piped), channel, &mut stop) => Ok(end),
        error = &mut lost => Err(error),
        error = full::stuck(&node, &target, logs.clone(), space_patience(&args)) => Err(error),
        never = full::report(&node, &target, logs, waits_for_space(&args), status) => match never {},
    };
    sending.hide_progress();
    if let Some(dropped) = dropped.filter(|_| !sending.is_empty()) {
        dropped.save();
    }
    let has_dropped = input.stop().await;
    if !matches!(end, Ok(Ok(End::Complete | End::Stopped(_)))) {
        // These options would mean something else the second time.
        if args.follow
            && !args.from_start
            && !args.acks
            && let Some(text) = failures::restored(sending.logs()).await
        {
            status.warn(format_args!("{target}: {text}. The command begins a new run, which counts from zero; this one has sent {}", sending.sent()));
            bail!(StartAgain);
        }
    }
    if end.is_err() {
        sending.finish_acks(LAST_ACKS).await;
    }
    let end = end.map_err(|error| with_outcome(error, sending.unconfirmed()))?;
    if let Ok(End::Complete | End::Stopped(_)) = &end {
        sending.report();
    }
    let is_guest = !args.is_remote(&target) && !node.is_holder();
    let deadline = if matches!(end, Ok(End::Stopped(_))) && is_guest { LAST_PLACE } else { SHUTDOWN };
    let done = match end {
        Ok(End::Complete) => {
            sending.remember_files(channel, &options).await;
            if let Some(applying) = applying
                && !applying.await??
            {
                kept_settings::apply(&node, &target, &args.keeping, args.partitions, status).await?;
            }
            complete(&mut sending, &args, &target, lost.as_mut(), &mut stop, status).await
        }
        Ok(End::Stopped(exit)) => {
            if node.is_holder() {
                // A node that stops takes no more places. Without them the next run begins earlier, and loses nothing.
                let _ = timeout(SHUTDOWN, sending.close()).await;
            }
            let next = match (args.follow || args.resume, is_piped) {
                (true, _) => "; the next run sends whatever is left in the files",
                (false, true) => {
                    "; later ones were not read. To send all, stop the program that writes them first"
                }
                (false, false) => "",
            };
            let lost = if sending.has_lost() || has_dropped {
                ". An earlier warning names lines that may be missing"
            } else {
                ""
            };
            let sent = match sending.is_empty() {
                true => "stopped, and this run has sent nothing".to_owned(),
                false => format!("stopped after {}, all safely in the channel", sending.sent()),
            };
            status.tell(format_args!("{sent}{next}{lost}"));
            Ok(exit)
        }
        Ok(End::Unconfirmed(exit)) => {
            sending.finish_acks(Duration::ZERO).await;
            // A shutdown would wait for these records again.
            status.warn(format_args!("stopped: {}", sending.unconfirmed()));
            return Ok(exit);
        }
        Err(error) => Err(error),
    };
    if let Ok(Exit::Done | Exit::Gap) = done {
        mention_unserved(&node, &args, &target, status);
    }
    // The node's own end is no lost connection.
    drop(lost);
    let stopped = open_nodes::shut_down(&node, deadline).await;
    // The shutdown may have delivered further records.
    sending.finish_acks(Duration::ZERO).await;
    // An error of the shutdown would hide why sending failed.
    let exit = done?;
    stopped?;
    Ok(exit)
}

/// Does what follows when all records are durable: seals the channel, and serves it.
///
/// # Errors
/// Not all was done that the command line asks for.
async fn complete(
    sending: &mut Sending,
    args: &args::Send,
    target: &Target,
    lost: Pin<&mut impl Future<Output = anyhow::Error>>,
    stop: &mut Stop,
    status: Status,
) -> Result<Exit> {
    if sending.has_only_invalid() {
        let json = if args.json { ". For plain JSON Lines, leave out --json" } else { "" };
        let next = if args.resume {
            ". The next run skips them too, unless it has other options or --from-start"
        } else {
            ""
        };
        let sent = if args.mark_invalid { "only marked records were" } else { "nothing was" };
        bail!("{target}: {sent} sent, since no {} of the input is valid{json}{next}", split(args).word());
    }
    if args.seal {
        seal(sending, target, lost, status).await?;
    }
    status.say(format_args!("{}: durable", sending.sent()));
    if let Some(error) = sending.take_acks_error() {
        return Err(error);
    }
    if args.serve {
        status.say("all records are sent; others can read them until Ctrl-C");
        stop.wait().await;
    }
    Ok(if sending.has_lost() { Exit::Gap } else { Exit::Done })
}

/// Returns whether records that the channel has no space for are sent later. A log can wait, unless the command line says otherwise.
fn waits_for_space(args: &args::Send) -> bool {
    let keeping = &args.keeping;
    let fails = keeping.has("--when-full") && keeping.limits.when_full == Some(args::WhenFull::Fail);
    args.wait.is_some() || (args.follow && !fails)
}

/// The time for which records may wait for space. `None` is for ever.
fn space_patience(args: &args::Send) -> Option<Duration> {
    if waits_for_space(args) { args.wait } else { Some(Duration::ZERO) }
}

/// Applies the settings to a channel on a node that could not be reached before the sender was open, as soon as it can be. Returns
/// whether that was possible.
///
/// # Errors
/// No channel can have these settings.
async fn apply_settings_later(
    node: Node,
    sender: ChannelSender,
    target: Target,
    args: args::Send,
    status: Status,
) -> Result<bool> {
    match sender.first_log()?.producer().await {
        Ok(_) => kept_settings::apply(&node, &target, &args.keeping, args.partitions, status).await,
        Err(_) => Ok(false), // sending reports it
    }
}

async fn start_node(args: &args::Send, target: &Target, status: Status) -> Result<Node> {
    match (&args.via, &target.remote) {
        (Some(_), _) => node::via().await,
        (None, _) if args.in_cluster => {
            Ok(open_nodes::start(existing::finder(&args.home, &args.cluster)?).await?)
        }
        (None, Some(_)) => args.home.reach(target).await,
        (None, None) => {
            // Records are not held up by a grant that is meant for `serve`.
            let grant =
                tokens::without_ended(&args.home, args.listen.grant.clone(), |warning| status.tell(warning));
            let node = node::start(&args.home, &args::Listen { grant, ..args.listen.clone() }, &args.cluster)
                .await?;
            spawn(reload::keep_current(node.clone(), args.home.clone(), status));
            if args.serve {
                node.hold().await.map_err(node::listen_error)?;
            } else if let Some(address) =
                args.listen.address().filter(|_| node.is_holder() && node.local_addr().is_none())
            {
                status.warn(format_args!(
                    "cannot listen on {address}, the address of the settings: sending without it (-v says why; --listen none hides this)"
                ));
            }
            Ok(node)
        }
    }
}

/// How long to wait for the node that has the channel.
fn connect_timeout(args: &args::Send, target: &Target, node: &Node) -> Result<ConnectTimeout> {
    let timeout = ConnectTimeout::new(&args.target, args.wait, args.via.is_some(), true);
    let has_owner = !args.is_remote(target) && !node.is_holder();
    Ok(if has_owner {
        timeout.warn_if_silent(args.home.data_dir()?)
    } else {
        timeout.local(!args.is_remote(target))
    })
}

fn announcement(node: &Node, args: &args::Send, target: &Target) -> String {
    let name = &target.name;
    match (&target.remote, node.local_addr()) {
        (Some(_), _) => format!("sending to {target}"),
        (None, _) if args.in_cluster => format!("sending to {name} in the cluster"),
        (None, Some(addr)) => format!("sending to {name}; to receive from it: netchan recv {addr}/{name}"),
        (None, None) if node.is_holder() => format!("sending to {name}"),
        (None, None) => format!("sending to {name} through this machine's node"),
    }
}

/// Says that the cluster cannot read the records after this command, if it is this machine's node.
fn mention_unserved(node: &Node, args: &args::Send, target: &Target, status: Status) {
    if args.cluster.is_given()
        && target.remote.is_none()
        && node.is_holder()
        && !args.serve
        && !args.in_cluster
    {
        status.tell(format_args!(
            "{0} is stored on this machine only, and others can read it only while a node runs here: run netchan serve {1}, or send \
             to another node with netchan send HOST:PORT/{0}",
            target.name,
            args.cluster.options()
        ));
    }
}

/// Sends all records, and waits until they are durable. A stop ends the sending or, if that is over, the waiting.
///
/// # Errors
/// Not all of the input was sent, or not all that was sent is known to be durable. The message says how much.
async fn deliver(
    sending: &mut Sending,
    (input, mut steps, is_piped): (&Input, Steps, bool),
    channel: Channel<'_>,
    stop: &mut Stop,
) -> Result<End> {
    let Channel { node, args, target, connections } = channel;
    let (closed, deleted) = (failures::closed(sending.logs()), failures::deleted(sending.logs()));
    let data_dir = args.home.data_dir().unwrap_or_default();
    let full = failures::disk_full(sending.sender().clone(), node, target, data_dir.clone(), args.wait);
    let is_direct = !args.follow && sending.sender().first_log()?.publisher().is_none();
    let mut confirmation = CONFIRMATION;
    let sent = {
        let mut all = pin!(sending.send_all(&mut steps, channel));
        tokio::select! {
            sent = &mut all => sent.map(|()| None),
            exit = stop.wait() => match is_piped {
                true => timeout(DRAIN_TIME, all).await.unwrap_or(Ok(())).map(|()| Some(exit)),
                false if args.follow => {
                    let since = Instant::now();
                    input.drain();
                    let sent = tokio::select! {
                        biased;
                        () = connections.lost() => Ok(()),
                        sent = timeout(Follower::DRAIN_TIME, all) => sent.unwrap_or(Ok(())),
                    };
                    confirmation = FOLLOW_CONFIRMATION.saturating_sub(since.elapsed());
                    sent.map(|()| Some(exit))
                }
                false => Ok(Some(exit)),
            },
            error = closed, if args.follow => return Err(error),
            error = failures::after_return(node, full), if is_direct => Err(error),
            error = deleted, if is_piped => Err(error.into()),
        }
    };
    let is_deleted =
        |error: &anyhow::Error| error.downcast_ref().map(netchan::Error::kind) == Some(ErrorKind::Deleted);
    let sent = match sent {
        Err(error) if is_deleted(&error) => {
            let outcome = "What this run has read is gone with it, and the rest is not sent. A new run creates the channel again";
            return Err(with_outcome(error, outcome));
        }
        sent => sent,
    };
    // After an error there was time enough.
    let wait = args.wait.filter(|_| sent.is_ok());
    let disk_full = failures::disk_full(sending.sender().clone(), node, target, data_dir, wait);
    let stopped = async {
        match sent {
            Ok(None) => stop.wait().await,
            Ok(Some(exit)) => {
                // The next run sends the rest. It may have begun, and a new connection would take its files away from it.
                tokio::select! {
                    () = sleep(confirmation) => {}
                    () = connections.lost(), if args.follow || args.resume => {}
                }
                exit
            }
            Err(_) => std::future::pending().await,
        }
    };
    let durable = tokio::select! {
        biased;
        durable = sending.finish(steps) => durable,
        error = disk_full => Err(error),
        exit = stopped => return Ok(End::Unconfirmed(exit)),
    };
    match (sent, durable) {
        (Ok(None), Ok(())) => Ok(End::Complete),
        (Ok(None), Err(error)) => {
            // A refused connection is reported without the number of a record.
            let refused = if sending.sender().is_unreached() {
                timeout(Duration::ZERO, sending.sender().reached()).await.ok()
            } else {
                None
            };
            let error = match refused {
                Some(Err(refused)) if refused.kind() == ErrorKind::Auth => refused.into(),
                _ => error,
            };
            Err(with_outcome(error, sending.unconfirmed()))
        }
        (Ok(Some(exit)), durable) => durable.map(|()| End::Stopped(exit)),
        // The node has lost what was durable.
        (Err(error), Ok(()))
            if error.downcast_ref().map(netchan::Error::kind) == Some(ErrorKind::Config) && args.follow =>
        {
            Err(error)
        }
        (Err(error), Ok(())) => {
            // This stores the place of an invalid line. Without it the next run begins at an earlier place, and loses nothing.
            let _ = timeout(CONFIRMATION, sending.close()).await;
            Err(with_outcome(error, sending.confirmed() + &sending.advice()))
        }
        (Err(error), Err(full)) => {
            let is_full = |error: &netchan::Error| error.kind() == ErrorKind::DiskFull;
            // The later error says which directory is full.
            let error = if error.downcast_ref().is_some_and(is_full) { full } else { error };
            Err(with_outcome(error, format!("Sent by this run: {}", sending.unconfirmed())))
        }
    }
}

/// Seals the channel after the last record.
async fn seal(
    sending: &Sending,
    target: &Target,
    lost: Pin<&mut impl Future<Output = anyhow::Error>>,
    status: Status,
) -> Result<()> {
    let name = &target.name;
    let end = tokio::select! {
        end = sending.sender().seal() => end?,
        error = lost => bail!("{error:#}. {} are durable, but {name} may not be sealed", sending.sent()),
    };
    status.say(format_args!("{name} is sealed with {}", counted(end, "record")));
    Ok(())
}
