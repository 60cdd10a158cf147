//! `netchan copy PATTERN PREFIX/`: copies all matching channels, each to its name after the prefix.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Result, bail};
use netchan::{Error, ErrorCause, ErrorKind, PushBuilder, parse_names};

use super::SHUTDOWN;
use crate::advice::protection::with_set_command;
use crate::args;
use crate::commands::kept_settings;
use crate::connect::existing;
use crate::exit::Exit;
use crate::open_nodes;
use crate::stop::Stop;
use crate::terminal::events::print_missing;
use crate::terminal::status::Status;
use crate::terminal::units::counted;

/// The time for which a hub may refuse connections, unless `--wait` is longer, or missing beside `--follow`.
const CONNECT_TIME: Duration = Duration::from_secs(5);

pub(super) async fn run(args: args::Copy, status: Status) -> Result<Exit> {
    for (option, is_given) in
        [("--all", args.all), ("--seal", args.seal), ("--to-data-dir", args.to_data_dir.is_some())]
    {
        if is_given {
            bail!("{option} needs one channel to copy to, and {} is a prefix", args.to);
        }
    }
    if !args.follow {
        existing::require(&args.home, &args.from)?;
    }
    let is_away = parse_names(&args.from)?.0.is_some() && parse_names(&args.to)?.0.is_some();
    let mut stop = Stop::listen()?;
    let node = open_nodes::start(if is_away { args.home.away()? } else { args.home.here(true)? }).await?;

    let exit = Arc::new(Mutex::new(Exit::Done));
    let gravest = Arc::clone(&exit);
    let push = node
        .push(&args.from, &args.to)
        .follow(args.follow)
        .append(args.append)
        .settings(kept_settings::of_sender(&args.keeping));
    let push = args.cursor.iter().fold(push, |push, cursor| push.cursor(cursor.as_str()));
    let push = push.on_error(move |error| {
        let mut gravest = gravest.lock().unwrap_or_else(PoisonError::into_inner);
        *gravest = print(error, args.append, status).max(*gravest);
    });
    let patience =
        (args.wait.is_some() || !args.follow).then(|| args.wait.unwrap_or_default().max(CONNECT_TIME));
    let exit = tokio::select! {
        records = patience.into_iter().fold(push, PushBuilder::give_up_after).run() => {
            let records = counted(records.map_err(|error| with_advice(error, args.append))?, "record");
            status.say(format_args!("{records} copied from {} to {}: durable", args.from, args.to));
            *exit.lock().unwrap_or_else(PoisonError::into_inner)
        }
        exit = stop.wait() => exit,
    };
    node.shutdown(SHUTDOWN).await?;
    Ok(exit)
}

/// Prints an error after which the push goes on, and returns its exit code.
fn print(error: Error, appends: bool, status: Status) -> Exit {
    print_missing(error, "", status).unwrap_or_else(|error| {
        // Otherwise a gap has told of the records that were not pushed.
        let may_have_lost = error.why() == Some(ErrorCause::UnknownEnd);
        match error.kind() {
            ErrorKind::Unreachable => status.warn_often("lost", error),
            ErrorKind::Deleted => status.warn_often("deleted", error),
            _ => status.warn(with_advice(error, appends)),
        }
        if may_have_lost { Exit::Gap } else { Exit::Done }
    })
}

fn with_advice(error: Error, appends: bool) -> anyhow::Error {
    match error.kind() {
        ErrorKind::Exists if !appends => anyhow::anyhow!("{error}; --append copies after other records"),
        ErrorKind::Permission if !appends => {
            anyhow::anyhow!("{error}; with --append, publish and create are enough")
        }
        ErrorKind::Unprotected { .. } => anyhow::anyhow!(with_set_command(error.to_string(), &error, None)),
        _ => error.into(),
    }
}
