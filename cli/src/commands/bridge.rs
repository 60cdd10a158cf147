//! `netchan bridge`: passes records between a channel and NATS.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use netchan::{ErrorKind, Target};
use netchan_nats::{Bridge, Error, Event, Nats, NatsBuilder};
use tokio::sync::watch;

use crate::args;
use crate::connect::existing;
use crate::exit::Exit;
use crate::open_nodes;
use crate::stop::Stop;
use crate::terminal::events::{self, print_missing};
use crate::terminal::status::{self, Status};
use crate::terminal::units::counted;

/// The longest outage with `--no-follow`.
const PATIENCE: Duration = Duration::from_secs(30);
const CONNECT_EVERY: Duration = Duration::from_millis(250);
/// The time that the node may take to close its connections at the end.
const SHUTDOWN: Duration = Duration::from_secs(2);

pub(crate) async fn run(mut args: args::Bridge, status: Status) -> Result<Exit> {
    let channel = args
        .channel()
        .context("one of FROM and TO must be nats://HOST:PORT/SUBJECT, and the other a channel")?
        .clone();
    let (server, subject) = split(if args.is_from_nats() { &args.from } else { &args.to })?;
    if let Some(why) = misplaced_option(&args) {
        status::fail(why);
        return Ok(Exit::Usage);
    }
    let target: Target = channel.parse()?;
    if args.no_follow && !args.is_from_nats() {
        existing::require(&args.home, &channel)?;
    }
    let mut stop = Stop::listen()?;
    let nats = tokio::select! {
        nats = connect(server, args.wait, status) => nats?,
        exit = stop.wait() => return Ok(exit),
    };
    let node = args.home.reach(&target).await?;

    let ((worst, exit), mut stopping) = (watch::channel(Exit::Done), stop.clone());
    let route = format!("{} to {}", args.from, args.to);
    let mut bridge = Bridge::new(&node, &channel, subject)
        .follow(!args.no_follow)
        .ids_only(args.ids_only)
        .skip(args.skip.clone())
        .until(async move { _ = stopping.wait().await })
        .on_event(move |event| {
            worst.send_modify(|exit| *exit = print(event, &route, &channel, status).max(*exit))
        });
    if let Some(time) = args.wait.or(args.no_follow.then_some(PATIENCE)) {
        bridge = bridge.give_up_after(time);
    }
    if let Some(cursor) = &args.cursor {
        bridge = bridge.cursor(cursor.as_str());
    }
    if let Some(site) = &args.site {
        bridge = bridge.site(site);
    }
    if let Some(domain) = &args.domain {
        bridge = bridge.domain(domain);
    }
    let queue = args.queue.as_deref();
    let passed = match (args.is_from_nats(), &args.stream) {
        (true, Some(stream)) => bridge.read_stream(&nats, stream).await,
        (true, None) if args.reply => bridge.answer(&nats, queue, args.group.as_str(), args.timeout).await,
        (true, None) => bridge.subscribe(&nats, queue).await,
        (false, Some(stream)) => bridge.write_stream(&nats, stream).await,
        (false, None) => bridge.publish(&nats).await,
    };
    let closed = open_nodes::shut_down(&node, SHUTDOWN).await;
    let passed = counted(passed.map_err(with_options)?, "record");
    closed?;
    status.say(format_args!("{passed} passed from {} to {}", args.from, args.to));
    Ok(stop.asked().unwrap_or(*exit.borrow()))
}

/// Splits a URL into the server and the subject. Its errors leave out the URL, which may have a secret.
fn split(url: &str) -> Result<(&str, &str)> {
    let (_, rest) = url.split_once("://").unwrap_or_default();
    let (_, subject) = rest.split_once('/').unwrap_or_default();
    // A password may have a slash, and a subject an @.
    if rest.split_once('@').is_some_and(|(before, after)| !before.contains('/') || after.contains('/')) {
        bail!("other users can see credentials in a URL: set NATS_TOKEN, or NATS_USER and NATS_PASSWORD");
    }
    if subject.is_empty() {
        bail!("the URL has no subject: write nats://HOST:PORT/SUBJECT");
    }
    Ok((&url[..url.len() - subject.len() - 1], subject))
}

fn misplaced_option(args: &args::Bridge) -> Option<&'static str> {
    match args.is_from_nats() {
        false if args.queue.is_some() || args.reply => Some("--queue and --reply are for a bridge from NATS"),
        true if args.from.contains("{key}") => {
            Some("{key} is for a bridge to NATS; to read all keys, write > in its place")
        }
        true if args.ids_only => Some("--ids-only is for a bridge to NATS"),
        true if args.cursor.is_some() => Some("--cursor is for a bridge to NATS"),
        true if args.stream.is_none() && (args.no_follow || !args.skip.is_empty()) => {
            Some("--no-follow and --skip need --stream here, since core NATS stores no messages")
        }
        true if args.stream.is_none() && args.site.is_some() => {
            Some("--site needs --stream here, since a subscription has no position")
        }
        _ => None,
    }
}

async fn connect(server: &str, wait: Option<Duration>, status: Status) -> Result<Nats> {
    let (began, mut is_reported) = (Instant::now(), false);
    loop {
        match credentials()?.connect(server).await {
            Err(Error::Unavailable(why)) if wait.is_some_and(|wait| began.elapsed() < wait) => {
                if !std::mem::replace(&mut is_reported, true) {
                    status.tell(format_args!("{why}; retrying"));
                }
                tokio::time::sleep(CONNECT_EVERY).await;
            }
            Err(Error::Refused(why)) => {
                bail!("{why}; check the NATS_ variables that `netchan bridge --help` lists")
            }
            nats => return Ok(nats?),
        }
    }
}

/// Reads the variables of the `nats` program.
fn credentials() -> Result<NatsBuilder> {
    let variable = |name| {
        let value = std::env::var_os(name).filter(|value| !value.is_empty());
        value.map(|value| value.into_string().map_err(|_| anyhow!("{name} is not UTF-8"))).transpose()
    };
    let pair = |one, other| match (variable(one)?, variable(other)?) {
        (Some(_), None) | (None, Some(_)) => bail!("set both {one} and {other}, or neither"),
        (one, other) => Ok(one.zip(other)),
    };
    let mut nats = Nats::builder();
    if let Some(token) = variable("NATS_TOKEN")? {
        nats = nats.token(token);
    }
    if let Some((name, password)) = pair("NATS_USER", "NATS_PASSWORD")? {
        nats = nats.user(name, password);
    }
    if let Some(file) = variable("NATS_CREDS")?.or(variable("NATS_NKEY")?) {
        nats = nats.credentials(file);
    }
    if let Some(file) = variable("NATS_CA")? {
        nats = nats.tls_ca(file);
    }
    if let Some((certificate, key)) = pair("NATS_CERT", "NATS_KEY")? {
        nats = nats.tls_certificate(certificate, key);
    }
    match variable("NATS_TLS_FIRST")?.as_deref() {
        None | Some("0" | "false") => Ok(nats),
        Some("1" | "true") => Ok(nats.tls_first()),
        Some(_) => bail!("NATS_TLS_FIRST must be true or false"),
    }
}

/// Adds the option that avoids an error.
fn with_options(error: Error) -> anyhow::Error {
    match error {
        Error::Channel(error) if error.kind() == ErrorKind::OtherLog => anyhow!(
            "the channel was deleted and created again: run the bridge again, and if it reads the channel, with a new --cursor"
        ),
        Error::Channel(error) if error.partitions().is_some() => {
            anyhow!("the channel has partitions: run a bridge for each, as NAME@0")
        }
        Error::Channel(error) if error.kind() == ErrorKind::Superseded => {
            anyhow!(
                "{error}; if another bridge reads a stream of this name elsewhere, give that one a --site NAME"
            )
        }
        Error::Channel(error) => error.into(),
        Error::OtherStream(why) => anyhow!("{why}; a new --site NAME reads this one from its oldest message"),
        Error::Record { offset, .. } => anyhow!(
            "{error}; unless the server or stream can be made to take it, --skip {offset} leaves it out"
        ),
        Error::Message { sequence, .. } => anyhow!("{error}; --skip {sequence} leaves it out"),
        error => error.into(),
    }
}

/// Prints an event, and returns its exit code.
fn print(event: Event, route: &str, channel: &str, status: Status) -> Exit {
    match event {
        Event::Ready => status.say(format_args!("bridging {route}")),
        Event::Connection(netchan::Event::Lost { why, .. }) => {
            status.tell_often("lost", format_args!("{channel}: {}; retrying", events::reason(&why, channel)));
        }
        Event::Connection(netchan::Event::Waiting) => status.tell(format_args!("{channel} does not exist yet: waiting for it")),
        Event::Connection(event) => events::print(&event, channel, status),
        Event::Retrying(why) => status.tell_often("nats", format_args!("{why}; retrying")),
        Event::Missing(error) => return print_missing(error, channel, status).unwrap_or(Exit::Error),
        Event::Dropped(why) => status.warn_often("dropped", why),
        Event::Deleted(sequences) => {
            let (first, last) = sequences.into_inner();
            status.warn_often("gap", format_args!(
                "the stream deleted its messages {first} to {last} before they were read; {channel} lacks any that had this subject"
            ));
            return Exit::Gap;
        }
        Event::StreamRolledBack(next) => {
            status.warn(format_args!(
                "the stream has lost messages that {channel} has, or was created again: continuing at its sequence {next}"
            ));
            return Exit::Truncated;
        }
        Event::Republishing(offset) => {
            status.warn(format_args!("the stream has lost the records from offset {offset} on: publishing them again"));
        }
        Event::FromCursor(offset) => status.warn(format_args!(
            "the stream may have deleted this bridge's last message: continuing at the cursor, offset {offset}; after a kill, records can repeat. Bridges to several servers need a --site each"
        )),
        Event::NoMatch => status.warn(
            "none of the stream's messages has this subject; if a mapping rewrites it, read the mapped subject",
        ),
        Event::ConditionsCopied => status.warn(
            "the stream has the setting republish: if another stream takes the copies, it drops most of them unless this bridge has --ids-only",
        ),
        other => status.warn(format_args!("{other:?}")),
    }
    Exit::Done
}
