//! `netchan serve`: a node for this machine's channels, which runs until it is stopped.

mod reloads;
mod roles;

use std::net::ToSocketAddrs;
use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use netchan::{BucketOptions, ErrorKind, LogOptions, Node, Retention, Side};
use rustix::event::Timespec;
use serde_json::json;
use tokio::io::{copy_bidirectional, join, stdin, stdout};
use tokio::net::UnixStream;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use self::reloads::Reloads;
use crate::args;
use crate::commands::bucket::{linked, owned};
use crate::commands::retention::{retention, summary};
use crate::connect::holder::{self, Holder, Program};
use crate::exit::Exit;
use crate::http::{HttpPort, MetricsPort};
use crate::open_nodes;
use crate::output::closed;
use crate::settings::{defaults, node};
use crate::stop::{Stop, stop_at_end_of_input};
use crate::terminal::status::{Status, fail};
use crate::terminal::stdout::print;

/// How often to try a data directory that another program has open.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// How often the program that has the data directory open is asked, and how long its answer may take.
const HOLDER_TIME: Duration = Duration::from_secs(3);
/// With `--supervised`, how long another program may take to return the data directory or the port.
const SUPERVISED_TIME: Duration = Duration::from_secs(10);
/// With `--stdio`, how often to try a directory whose owner is just starting or stopping.
const MAX_TRIES: u32 = 50;
/// Channels whose limits are looked at on start. That opens their logs.
const MAX_CHECKED: usize = 256;
/// How long the node may take to close its connections at the end.
const SHUTDOWN: Duration = Duration::from_secs(2);
/// After this time a start or stop says that it waits for the bucket.
const SLOW: Duration = Duration::from_secs(3);

pub(crate) async fn run(args: args::Serve, status: Status) -> Result<Exit> {
    if args.keeping.limits.keys == Some(args::Keys::Latest) {
        fail(defaults::NO_LATEST);
        return Ok(Exit::Usage);
    }
    if args.stdio {
        return serve_stdio(&args).await;
    }
    let dir = args.home.data_dir()?;
    let owned = owned(&dir);
    let Ok(bucket) = args.bucket.open(owned.as_deref()).map_err(fail) else { return Ok(Exit::Usage) };
    if let Some(url) = owned
        && bucket.is_some()
        && !args.bucket.is_given()
    {
        status.tell(format_args!("going on with the bucket {url}; --bucket none declines that"));
    }
    let mut stop = Stop::listen()?;
    if args.supervised {
        stop_at_end_of_input()?;
    }
    let mut reloads = Reloads::listen(&args)?;
    let metrics = MetricsPort::bind(&args.listen).await?;
    let mut http = HttpPort::bind(&args.http, &args.listen).await?;
    let waits = bucket.as_ref().map(|_| "catching up with the bucket; `netchan top` shows the progress");
    let node = tokio::select! {
        node = mention_if_slow(start(&args, bucket.as_ref()), waits, status) => node?,
        _ = stop.wait(), if bucket.is_some() => bail!("stopped before the node had caught up with its bucket"),
    };
    if bucket.is_none()
        && !args.bucket.is_declined()
        && let Some(url) = linked(&dir)
    {
        status.warn(format_args!(
            "this directory may be a copy, so nothing is uploaded to {url}; to continue that backup, name it with --bucket"
        ));
    }
    if args.listen.advertise.is_some() && args.listen.address().is_none() && !args.cluster.is_given() {
        status.warn("--advertise has no effect without --listen, --join or --lan");
    }
    if let Err(error) = http.serve(&args.http, &node, &metrics, status) {
        node.shutdown(SHUTDOWN).await?;
        return Err(error);
    }
    let _metrics = metrics.serve(&node, status);
    let is_holder = node.hold().await.map_err(node::listen_error)?;
    if args.supervised {
        if let Err(error) = require_port_and_bucket(&node, &args, &dir).await {
            node.shutdown(SHUTDOWN).await?;
            return Err(error);
        }
        // If the parent is gone, the end of stdin stops the node in order.
        let _ = print(&[json!({"address": node.local_addr()}).to_string()]);
    }
    let has_limits = retention(&args.keeping.settings()) != Retention::default();
    let notice = has_limits.then(|| tokio::spawn(mention_unlimited(node.clone(), status)));
    if !is_holder {
        // It may have got the directory this moment.
        if !matches!(holder::holder(&dir), Holder::Some(Some(program)) if program.pid == std::process::id()) {
            mention_holder(&node, &args, bucket.is_some(), &dir, status);
        }
        let mut watch = pin!(watch_holder(&node, &dir, status));
        while !node.hold().await.map_err(node::listen_error)? {
            tokio::select! {
                () = sleep(RETRY_INTERVAL) => {}
                never = &mut watch => match never {},
                cause = reloads.wait() => reloads.reload(cause, &args, &node, &http, status),
                _ = stop.wait() => {
                    http.shutdown(SHUTDOWN).await;
                    open_nodes::shut_down(&node, SHUTDOWN).await?;
                    return Ok(Exit::Done);
                }
            }
        }
    }
    mention_kept_defaults(&node, status);
    let mut roles = pin!(roles::report(&node, &dir, status));
    let served = loop {
        tokio::select! {
            biased;
            error = &mut roles => break Err(error),
            cause = reloads.wait() => reloads.reload(cause, &args, &node, &http, status),
            _ = stop.wait() => break Ok(()),
        }
    };
    notice.inspect(JoinHandle::abort);
    status.say("stopping");
    http.shutdown(SHUTDOWN).await;
    let waits = bucket.map(|_| "uploading the rest to the bucket");
    let stopped = mention_if_slow(open_nodes::shut_down(&node, SHUTDOWN), waits, status).await;
    served?;
    if stopped.is_ok() && node.has_left_journal() {
        bail!(
            "the commit journal of {} could not be emptied. No record is lost, but earlier releases refuse the directory, and a copy \
             needs the files journal.*. Make room on the volume or mend the disk, then start and stop the node again",
            dir.display()
        );
    }
    match stopped {
        Err(error) if error.kind() == ErrorKind::Bucket => {
            bail!("the bucket may lack the newest records of {}: {error}", dir.display())
        }
        stopped => Ok(stopped.map(|()| Exit::Done)?),
    }
}

/// A parent takes the announcement to mean that its options are in effect, and may show no warning to anybody.
async fn require_port_and_bucket(node: &Node, args: &args::Serve, dir: &Path) -> Result<()> {
    let until = Instant::now() + SUPERVISED_TIME;
    loop {
        let is_holder = node.hold().await.map_err(node::listen_error)?;
        let missing = match args.listen.address() {
            _ if args.bucket.is_given() && !is_holder => {
                format!(
                    "cannot use the bucket: {} keeps {} open; stop that program",
                    holder::name(dir),
                    dir.display()
                )
            }
            Some(address) if node.local_addr().is_none() => {
                format!("cannot listen on {address}: another program has that address")
            }
            _ => return Ok(()),
        };
        if Instant::now() >= until {
            bail!(missing);
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Waits for `work`, and says what it does if that takes long.
async fn mention_if_slow<T>(work: impl Future<Output = T>, what: Option<&str>, status: Status) -> T {
    let mut work = pin!(work);
    if let Ok(done) = timeout(SLOW, &mut work).await {
        return done;
    }
    what.inspect(|what| status.tell(what));
    work.await
}

/// Starts the node. Waits a moment for a sender that has the port but not the data directory: it may be stopping.
async fn start(args: &args::Serve, bucket: Option<&BucketOptions>) -> Result<Node> {
    let until = Instant::now() + HOLDER_TIME;
    let is_busy =
        || args.listen.address().and_then(port_owner).is_some_and(|owner| owner.name == "netchan send");
    loop {
        // The sender may end between the failed start and a look after it.
        let was_busy = is_busy();
        let started = node::start_with(&args.home, &args.listen, &args.cluster, true, bucket.cloned()).await;
        match started {
            Err(_) if Instant::now() < until && (was_busy || is_busy()) => sleep(RETRY_INTERVAL).await,
            started => return started,
        }
    }
}

/// Says what this command can do while another program has the data directory open.
fn mention_holder(node: &Node, args: &args::Serve, has_bucket: bool, dir: &Path, status: Status) {
    let (holder, dir) = (holder::name(dir), dir.display());
    let waits = format!("{holder} has {dir} open, and serve takes over when that program returns it or ends");
    match node.local_addr() {
        Some(addr) => status.tell(format_args!(
            "{holder} has the data directory open: serving {dir} on {addr} through it for now. No action is needed"
        )),
        None if has_bucket => {
            status.warn(format_args!("{waits}. Until then it neither listens nor uses the bucket"));
        }
        None if args.cluster.is_given() => status.warn(format_args!(
            "{waits}. Until then it joins no cluster: to join now, give it a free address with --listen"
        )),
        None => match args.listen.address().map(|address| (address, port_owner(address))) {
            Some((address, Some(owner))) if owner.name == "netchan serve" => status.warn(format_args!(
                "{owner} serves on {address} already, with its own tokens: this command waits to replace it"
            )),
            Some((address, owner)) => status.warn(format_args!(
                "{waits}. The port of --listen is in use: {} has {address}. If that is a sender, its tokens apply until then, not \
                 those of this command; start it with --listen none",
                owner.map_or_else(|| "another program".to_owned(), |owner| owner.to_string())
            )),
            None => status.tell(waits),
        },
    }
}

/// Warns whenever the program that has the data directory open stops answering, as after Ctrl-Z: then no channel is served.
async fn watch_holder(node: &Node, dir: &Path, status: Status) -> ! {
    loop {
        sleep(HOLDER_TIME).await;
        let mut answer = pin!(node.status(""));
        if timeout(HOLDER_TIME, &mut answer).await.is_err() {
            status.warn(format_args!(
                "{} has {} open and does not answer: no channel is served until it goes on or ends",
                holder::name(dir),
                dir.display()
            ));
            let _ = answer.await;
        }
    }
}

fn port_owner(address: &str) -> Option<Program> {
    address.to_socket_addrs().ok()?.find_map(|address| holder::listener(&address))
}

/// Names a channel that keeps everything: one from before the limits has none of them.
async fn mention_unlimited(node: Node, status: Status) {
    for info in node.channel_entries("**").await.unwrap_or_default().iter().flatten().take(MAX_CHECKED) {
        let Ok(described) = node.settings(info.name.as_str()).await else { continue };
        if retention(&described.settings) == Retention::default() {
            return status.tell(format_args!(
                "the channel {} keeps everything, and others may too: the limits of serve hold for new channels. `netchan set` limits existing ones",
                info.name
            ));
        }
    }
}

/// Names the defaults that hold although this command has not given them.
fn mention_kept_defaults(node: &Node, status: Status) {
    for (pattern, settings) in node.kept_defaults() {
        if defaults::are_given(&pattern, &settings) {
            continue;
        }
        let options = settings.apply_to(&LogOptions::default());
        status.tell(format_args!(
            "by the defaults of an earlier run, a new channel that matches {pattern} keeps {}; its durability is {}{}. \
             --reset-defaults forgets them",
            summary(&settings),
            options.durability,
            if options.unsealable { ", and it cannot be sealed" } else { "" }
        ));
    }
}

/// Serves one peer over stdin and stdout: from the data directory, or through the node that has it open.
async fn serve_stdio(args: &args::Serve) -> Result<Exit> {
    let home = args::Home { token: None, token_file: None, ..args.home.clone() };
    // A peer that has all it wants leaves without reading the last frames.
    let is_peer_gone =
        || closed::stdout().is_ok_and(|stdout| closed::has_no_reader(&stdout, Some(&Timespec::default())));
    let socket = home.data_dir()?.join("socket");
    for _ in 0..MAX_TRIES {
        match open_nodes::start(args.listen.peers.apply_to(home.here(false)?)).await {
            Ok(node) => {
                let served = node.serve_stream(join(stdin(), stdout()), Side::Listener).await;
                node.shutdown(SHUTDOWN).await?;
                return match served {
                    Err(error) if error.kind() != ErrorKind::Unreachable || !is_peer_gone() => {
                        Err(error.into())
                    }
                    _ => Ok(Exit::Done),
                };
            }
            Err(error) if error.kind() != ErrorKind::Locked => return Err(error.into()),
            Err(_) => {}
        }
        if let Ok(mut node) = UnixStream::connect(&socket).await {
            let copied = copy_bidirectional(&mut join(stdin(), stdout()), &mut node).await;
            if !is_peer_gone() {
                copied.context("the connection to this machine's node broke")?;
            }
            return Ok(Exit::Done);
        }
        sleep(RETRY_INTERVAL).await;
    }
    bail!(
        "another program has {} open, and does not accept connections on its socket",
        home.data_dir()?.display()
    )
}
