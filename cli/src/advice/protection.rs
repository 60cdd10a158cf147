//! The command that gives a channel the protection which a sender has asked for.

use netchan::errors::Protection;
use netchan::{Error, ErrorKind};

/// Adds that command to the `text` of a refusal, if there is one. `target` is the channel or node that the user named.
pub(crate) fn with_set_command(text: String, error: &Error, target: Option<&str>) -> String {
    let (ErrorKind::Unprotected { lacks }, Some(name)) = (error.kind(), error.channel()) else { return text };
    let option = match lacks {
        Protection::Queue => "--queue",
        Protection::Index => "--keys indexed",
        Protection::Hold => "--hold-cursors SIZE",
        Protection::KeepBytes => "--least-size SIZE",
        Protection::KeepRecords => "--least-records RECORDS",
        _ => return text,
    };
    let name = name.base();
    match target.filter(|target| *target == name.as_str() || target.ends_with(&format!("/{name}"))) {
        Some(target) => format!("{text}. `netchan set {target} {option}` changes them"),
        None => format!("{text}. On the channel's node, `netchan set {name} {option}` changes them"),
    }
}
