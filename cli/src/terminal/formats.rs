//! Words the warnings and errors of `netchan_formats`, with the options that avoid them.

use netchan_formats::time::rfc3339;
use netchan_formats::{Error, ErrorKind, Loss, Warning};

use crate::terminal::status::Status;

/// Says why a line is invalid.
pub(crate) fn invalid(error: Error) -> String {
    let remedy = match error.kind() {
        ErrorKind::BadTime { .. } => " (--allow-bad-time sends such lines)",
        ErrorKind::NotCsv => ": send JSON Lines without --csv",
        ErrorKind::NoKeyColumn => ". Unless it is a title, correct --key-field or the header",
        ErrorKind::NoHeader => {
            " (--key-field). Unless it is a title, check that option and the header of the file; without a header, give --columns"
        }
        ErrorKind::Title => ". If it is the header, give it as --columns",
        ErrorKind::Totals => " (if such rows are data, leave out --key-field)",
        _ => "",
    };
    with_unit(&error) + remedy
}

fn with_unit(error: &Error) -> String {
    match error.kind() {
        ErrorKind::BadTime { meant: Some(meant) } => format!("{error}: use `--event-time '{meant}'`"),
        _ => error.to_string(),
    }
}

/// The text of a warning about `name`: a file, a line or a record.
pub(crate) fn warning(name: impl std::fmt::Display, warning: Warning) -> String {
    match warning {
        Warning::NoCarriageReturns => format!(
            "the lines of {name} end without a carriage return, so --delimiter '\\r\\n' makes one record of them: leave it out"
        ),
        Warning::NoNewlines => format!(
            "{name} has carriage returns but no newline, and becomes one record: if they end its lines, add --delimiter '\\r'"
        ),
        Warning::IndentedJson => format!(
            "{name} begins with JSON over several lines, and each line becomes a record: `jq -c .` makes one line of each object"
        ),
        Warning::NoFirstLine { pattern } => format!(
            "none of the first lines of {name} matches --multiline '{pattern}': all lines up to a match, a pause or 1 MiB become one record"
        ),
        Warning::NewHeader => {
            format!("{name}: it is taken as another header, whose names the rows after it get")
        }
        Warning::MayBeHeader => format!(
            "{name}: it is sent as values, but has the name of the key. If it is a header, the rows after it get wrong names: remove the \
             title above it, or split the file there"
        ),
        Warning::MayBeFooter { start } => {
            format!("{name}: it is sent as a row, though it may be a footer or a line of totals: {start:?}")
        }
        Warning::MayBeNextTable => format!(
            "{name}: it follows an empty row and looks like the header of another table, but it and the rows after it are sent with the \
             names above"
        ),
        Warning::MayBeStrayQuotes => format!(
            "{name}: it is sent as one row with newlines in a quoted field, but its lines look like rows. If the quotes are stray ones, \
             correct the file"
        ),
        Warning::TimeIn1970 { time, field } => format!(
            "{name}: the event time is {}: if that is wrong, the clock was not set, or the field has another unit. It is seconds unless \
             {{ms}}, {{us}} or {{ns}} follows '{field}'. A date needs its dashes",
            rfc3339(time)
        ),
        Warning::TimeInFuture(time) => format!(
            "{name}: the event time {} is in the future: if that is wrong, check the clock and the time zone of its writer",
            rfc3339(time)
        ),
        Warning::UnexpectedZone(time) => format!(
            "{name}: the word after the time is read as its zone, though earlier lines had none: the event time is {}. Later such lines \
             are not named. A space at the end of the format prevents this",
            rfc3339(time)
        ),
        Warning::UnknownZone(zone) => format!(
            "{name}: the offset of the zone {zone} is not known, so such times count as local: to name the zone, run the command with a \
             variable such as TZ=America/Chicago"
        ),
        Warning::TimeGoesBack { time, may_be_quoted } => format!(
            "{name}: the event time goes back to {}{}",
            rfc3339(time),
            if may_be_quoted {
                ". If the line only quotes that, --multiline keeps it with its entry"
            } else {
                ""
            }
        ),
        Warning::TimeOfLaterLine => format!(
            "{name}: its first line has no time in this format, so that of a later line is taken, which may only be quoted"
        ),
        Warning::NoTime { why } => format!(
            "{name}: {}: until a line has a valid time, lines are sent without an event time",
            with_unit(&why)
        ),
        Warning::TimeInherited { why, is_marked: true } => format!(
            "{name}: {}: all lines without a valid time get the last plausible one, and the header time-inherited",
            with_unit(&why)
        ),
        Warning::TimeInherited { why, .. } => {
            format!("{name}: {why}: such lines get the time of the line before")
        }
        Warning::ManyWithoutTime { lines, why } => {
            format!("{name}: the last {lines} lines have {why}: they get the time of the line before")
        }
        Warning::NoObject(why) => format!(
            "{name} is no JSON object, so that %j prints nothing for it: {why}. Later records of this channel that are no JSON object are \
             not named"
        ),
        Warning::NotUtf8 => format!(
            "{name} is not UTF-8: %j prints U+FFFD for such bytes. Later records of this channel that are not UTF-8 are not named"
        ),
        Warning::Misspelt { field, similar } => format!("{name} has no field {field}, but has {similar}"),
        other => format!("{name}: {other:?}"),
    }
}

/// Warns of lines that the sender of `channel` may have missed.
pub(crate) fn print_loss(loss: &Loss<'_>, channel: &str, status: Status) {
    status.warn_often(
        "loss",
        format_args!(
            "{channel}: its sender has warned that {}. A file was deleted or changed, or a line was too long; this warning stays if \
             they are added later",
            loss.text()
        ),
    );
}
