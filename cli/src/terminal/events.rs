//! Status lines for the events of a connection, and for missing records.

use std::sync::Once;

use netchan::{ChannelName, Durability, Error, ErrorKind, Event, Remote, parse_names};

use crate::exit::Exit;
use crate::terminal::status::Status;
use crate::terminal::units::counted;

/// The node that `target` names before a channel or a pattern.
pub(crate) fn node_of(target: &str) -> Option<Remote> {
    parse_names(target).ok()?.0.filter(|_| target.contains('/'))
}

/// Names the channel of an error as the user has: the library names it without its node.
pub(crate) fn with_node(error: Error, target: &str) -> Error {
    node_of(target).into_iter().fold(error, Error::at_address)
}

/// Prints an event of the connection to `target`, as the user named it.
pub(crate) fn print(event: &Event, target: &str, status: Status) {
    match event {
        Event::Waiting => {
            status.say_often("waiting", format_args!("{target} does not exist yet: waiting for it"));
        }
        Event::Lost { why, retry_in } => {
            let why = reason(why, target);
            status.say_often("lost", format_args!("{target}: {why}; reconnecting in {retry_in:.1?}"));
        }
        Event::GoingAway { .. } => {
            status.say_often("going away", format_args!("{target}: the node is about to stop"));
        }
        Event::Opened { durability, .. } => {
            let state = match durability {
                Durability::Sync => "durable",
                _ => "written (not yet durable)",
            };
            status.say(format_args!(
                "{target}: connected; records are acknowledged and visible once they are {state}"
            ));
        }
        // For one channel, `Opened` or `Waiting` follows and says more.
        Event::Connected { .. } if target.contains('*') => {
            status.say_often("connected", format_args!("{target}: connected"));
        }
        Event::Resumed { .. } => {
            status.say_often("resumed", format_args!("{target}: reconnected"));
        }
        Event::Sealed { end } => {
            status.say(format_args!("{target}: reached the end, the channel is sealed at offset {end}"));
        }
        Event::RolledBack { from, to } => status.warn_often(
            "rolled back",
            format_args!(
                "{target}: a power cut on its node lost {} that it had acknowledged as written",
                counted(to - from, "record")
            ),
        ),
        Event::Joined { channel, .. } => {
            status.say_often("joined", format_args!("receiving from {channel}"));
        }
        Event::Unavailable { why, .. } => status.warn_often("unavailable", format_args!("{why}; retrying")),
        Event::HolderLost { holder, why, .. } => {
            let why = reason(why, target);
            status.warn_often("holder", format_args!("{target}: {holder}: {why}; retrying, while the others go on"));
        }
        Event::HolderBack { holder, .. } => status.tell_often("back", format_args!("{target}: {holder} is back")),
        Event::HolderRetired { holder, .. } => status.tell_often("retired", format_args!("{target}: {holder} has retired")),
        Event::Left { channel, is_deleted: true } => {
            status.warn_often(
                "deleted",
                format_args!(
                    "{channel} was deleted, and any unread records are gone; a new channel of \
                 that name is received from its first record"
                ),
            );
        }
        Event::Recreated { channel } => status.warn_often("deleted", format_args!(
            "{channel} was deleted and created again: receiving it from its first record; any unread records of the old one are gone"
        )),
        Event::Left { channel, .. } => {
            status.say_often("left", format_args!("receiving from {channel} ended"));
        }
        Event::OtherHolder { address, .. } => {
            let name = target.trim_start_matches("./");
            warn_of_holders(name, &format!("its address, as in {address}/{name}"), status);
        }
        // A receiver returns gaps and roll-backs in order with its records: see `print_missing`.
        _ => {}
    }
}

/// Prints the report of a deleted channel. A gap has come before it if records were not read.
pub(crate) fn print_deleted(channel: &ChannelName, is_end_known: bool, status: Status) {
    let unread = if is_end_known {
        ""
    } else {
        ", or this token may not read it any more; any unread records are gone"
    };
    status.warn_often(
        "deleted",
        format_args!(
            "{channel} was deleted{unread}; a new channel of that name is received from its first record"
        ),
    );
}

/// Warns once that other nodes have a channel of this name. `choices` says how to name one of them.
pub(crate) fn warn_of_holders(name: &str, choices: &str, status: Status) {
    static WARNED: Once = Once::new();
    WARNED.call_once(|| {
        status.warn(format_args!(
            "several nodes have a channel {name}, and only one of them is used. With --all, recv, work, copy and load use them \
             all; to choose one, write {choices}"
        ));
    });
}

/// The library's message without the node's address and the channel's name at its beginning: the caller prints `target` there.
pub(crate) fn reason(why: &Error, target: &str) -> String {
    let why = match target.split_once('/') {
        Some((node, name)) if node.contains(':') => why.clone().without(node).without(name),
        _ => why.clone().without(target),
    };
    // The operating system's words do not say what has timed out.
    with_tls_option(&why.to_string().replace(": timed out", ": the node does not answer (timed out)"))
}

/// Names the option for the library's remedy for a node without TLS. Other errors quote that one, so only its text tells it.
pub(crate) fn with_tls_option(text: &str) -> String {
    text.replace("turn TLS off", "give --tls never")
}

/// Prints a gap or a roll-back, and returns its exit code.
///
/// # Errors
/// Returns any other error.
pub(crate) fn print_missing(error: Error, target: &str, status: Status) -> Result<Exit, Error> {
    let (kind, exit) = match error.kind() {
        ErrorKind::Gap { .. } => ("gap", Exit::Gap),
        // It is the only trace of these records, so none is left out.
        ErrorKind::Retired | ErrorKind::MissedDeletions => {
            status.warn(error);
            return Ok(Exit::Gap);
        }
        ErrorKind::Truncated { .. } => ("truncated", Exit::Truncated),
        _ => return Err(error),
    };
    status.warn_often(kind, with_node(error, target));
    Ok(exit)
}
