//! Writes a record by a template.

use std::borrow::Cow;
use std::collections::HashSet;
use std::io::Write;
use std::mem::{Discriminant, discriminant};

use base64::display::Base64Display;
use base64::prelude::BASE64_STANDARD;
use netchan_proto::limits::MAX_MATCHES;
use netchan_proto::{BorrowedRecord, ChannelName, Record, Timestamp};

use super::{Encoding, Field, Part, Template, TimeFormat, TimeOf};
use crate::csv::{quoted, without_formula};
use crate::escape::Escape;
use crate::json;
use crate::spelling::similar;
use crate::time::{self, Clock};
use crate::warning::Warning;

/// Missing fields for which another spelling is looked for. That takes long, and a field may be optional.
const MAX_MISSING: u64 = 1024;

type Listener = Box<dyn FnMut(&ChannelName, &Record, Warning) + Send>;

/// Reports the first record of each channel for each kind of warning.
#[derive(Default, derive_more::Debug)]
pub(crate) struct Warnings {
    #[debug(skip)]
    pub(crate) listener: Option<Listener>,
    reported: HashSet<(ChannelName, Discriminant<Warning>)>,
    /// Fields that were missing so far.
    missing: u64,
}

impl Warnings {
    fn report(&mut self, channel: &ChannelName, record: &BorrowedRecord<'_>, warning: Warning) {
        if let Some(listener) = &mut self.listener
            && self.reported.len() < MAX_MATCHES
            && self.reported.insert((channel.clone(), discriminant(&warning)))
        {
            listener(channel, &record.to_record(), warning);
        }
    }
}

/// The field of a JSON payload. One text in another encoding is no reason to leave out the other fields.
fn json_field(
    channel: &ChannelName,
    record: &BorrowedRecord<'_>,
    path: &[String],
    warnings: &mut Warnings,
) -> Option<Vec<u8>> {
    let text = String::from_utf8_lossy(record.payload);
    match json::first_at_path(text.as_bytes(), path) {
        Ok(Some(found)) => {
            if matches!(text, Cow::Owned(_))
                && String::from_utf8_lossy(&found).contains(char::REPLACEMENT_CHARACTER)
            {
                warnings.report(channel, record, Warning::NotUtf8);
            }
            return Some(found);
        }
        Ok(None) if warnings.missing < MAX_MISSING => {
            warnings.missing += 1;
            let similar = similar(&serde_json::from_str(text.trim_start_matches('\u{feff}')).ok()?, path)?;
            warnings.report(channel, record, Warning::Misspelt { field: path.join("."), similar });
        }
        Ok(None) => {}
        Err(why) => {
            let why =
                if text.is_empty() { "it is empty" } else { why.trim_start_matches("it is not JSON: ") };
            warnings.report(channel, record, Warning::NoObject(why.into()));
        }
    }
    None
}

/// Appends `record`, written by the template, to `out`.
pub(crate) fn push(
    format: &Template,
    out: &mut Vec<u8>,
    channel: &ChannelName,
    record: &BorrowedRecord<'_>,
    escape: Escape,
    clock: &mut Clock,
    warnings: &mut Warnings,
) {
    // Writing to a Vec cannot fail.
    for part in &format.0 {
        match part {
            Part::Literal(text) => out.extend_from_slice(text),
            Part::Field(Field::Offset, Encoding::Plain) => drop(write!(out, "{}", record.offset)),
            Part::Field(Field::Size, Encoding::Plain) => drop(write!(out, "{}", record.payload.len())),
            Part::Field(field, encoding) => {
                let found;
                let bytes = match field {
                    Field::Payload => Some(record.payload),
                    Field::Key => record.key(),
                    Field::Header(name) => record.headers().get(name),
                    Field::Channel => Some(channel.as_str().as_bytes()),
                    Field::NodeName if record.holder().is_some_and(|holder| !holder.name().is_empty()) => {
                        record.holder().map(|holder| holder.name().as_bytes())
                    }
                    Field::Node | Field::NodeName => {
                        found = record.holder().map(|holder| holder.node().to_string().into_bytes());
                        found.as_deref()
                    }
                    Field::Offset | Field::Size => {
                        let number = if *field == Field::Offset {
                            record.offset.0
                        } else {
                            record.payload.len() as u64
                        };
                        found = Some(number.to_string().into_bytes());
                        found.as_deref()
                    }
                    Field::Json(path) => {
                        found = json_field(channel, record, path, warnings);
                        found.as_deref()
                    }
                };
                push_field(*encoding, out, bytes, escape);
            }
            Part::Headers => {
                for (at, (name, value)) in record.headers().enumerate() {
                    out.extend_from_slice(if at == 0 { b"" } else { b"," });
                    escape.push(out, name.as_bytes());
                    out.push(b'=');
                    escape.push(out, value);
                }
            }
            Part::Time(which, format) => {
                let time = match which {
                    TimeOf::Log => record.timestamp,
                    TimeOf::Event => json::event_time(record),
                };
                push_time(format, out, time, clock);
            }
        }
    }
}

fn push_field(encoding: Encoding, out: &mut Vec<u8>, bytes: Option<&[u8]>, escape: Escape) {
    match (encoding, bytes) {
        (Encoding::Json, None) => out.extend_from_slice(b"null"),
        (_, None) => {}
        (Encoding::Plain, Some(bytes)) => escape.push(out, bytes),
        (Encoding::Csv, Some(bytes)) => escape.push(out, &quoted(&without_formula(bytes))),
        (Encoding::RawCsv, Some(bytes)) => escape.push(out, &quoted(bytes)),
        (Encoding::Base64, Some(bytes)) => {
            drop(write!(out, "{}", Base64Display::new(bytes, &BASE64_STANDARD)));
        }
        (Encoding::Hex, Some(bytes)) => bytes.iter().for_each(|byte| drop(write!(out, "{byte:02x}"))),
        (Encoding::Json, Some(bytes)) => {
            let mut text = Vec::new();
            json::string(&mut text, &String::from_utf8_lossy(bytes));
            escape.push_json(out, &text);
        }
    }
}

fn push_time(format: &TimeFormat, out: &mut Vec<u8>, time: Timestamp, clock: &mut Clock) {
    match format {
        TimeFormat::Rfc3339 => clock.push(out, time),
        TimeFormat::Unix(units_per_second) => {
            drop(write!(out, "{}", time.0.div_euclid(1_000_000_000 / units_per_second)));
        }
        TimeFormat::Strftime(template) => {
            out.extend_from_slice(time::strftime(time, template).unwrap_or_default().as_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use netchan_proto::NewRecord;

    use super::*;
    use crate::fixture::received;

    fn written(format: &str, sent: NewRecord) -> String {
        let mut out = Vec::new();
        let format: Template = format.parse().unwrap();
        let channel = ChannelName::new("logs/web").unwrap();
        push(
            &format,
            &mut out,
            &channel,
            &BorrowedRecord::from(&received(&[sent])[0]),
            Escape::Off,
            &mut Clock::default(),
            &mut Warnings::default(),
        );
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn a_byte_that_is_not_utf8_hides_no_field() {
        let sent = NewRecord::new(b"{\"celsius\":99,\"unit\":\"\xb0C\"}".to_vec());
        assert_eq!(written("%j{celsius} %j{unit}", sent), "99 \u{fffd}C");
    }

    #[test]
    fn each_escape_writes_its_part_of_the_record() {
        let sent = || {
            let record = NewRecord::new("pay\"load\n").key("k\u{e9}").header("kind", "paid").header("n", "1");
            record.header(netchan_proto::batch::known_headers::EVENT_TIME, "2020-02-03T04:05:06.5Z")
        };
        for (format, expected) in [
            ("", ""),
            ("%s", "pay\"load\n"),
            ("%s{base64} %s{hex}", "cGF5ImxvYWQK 706179226c6f61640a"),
            ("%s{json}", r#""pay\"load\n""#),
            ("%k|%k{hex}", "k\u{e9}|6bc3a9"),
            ("%o %S", "7 9"),
            ("%c:%o", "logs/web:7"),
            ("%h", "kind=paid,n=1,event-time=2020-02-03T04:05:06.5Z"),
            ("%h{kind}%h{none}%h{n}{hex}", "paid31"),
            ("%t", "2026-11-21T07:15:00.900000042Z"),
            ("%t{s} %t{ms} %t{us} %t{ns}", "1795245300 1795245300900 1795245300900000 1795245300900000042"),
            ("%e{ms}", "1580702706500"),
            ("%e{%Y}", "2020"),
            (r"100%%\t\x41\\\e[0m\0", "100%\tA\\\u{1b}[0m\0"),
        ] {
            assert_eq!(written(format, sent()), expected, "{format}");
        }
    }

    #[test]
    fn a_missing_field_is_empty_or_null() {
        assert_eq!(written("[%k][%h][%h{x}][%s]", NewRecord::new("")), "[][][][]");
        assert_eq!(written("%k{json} %h{x}{json} %s{json}", NewRecord::new("")), r#"null null """#);
    }

    #[test]
    fn only_text_from_senders_is_escaped() {
        let format: Template = r"\e[1m%k %s %s{json}\e[0m".parse().unwrap();
        let record = &received(&[NewRecord::new("\u{1b}c").key("\u{202e}")])[0];
        let mut out = Vec::new();
        push(
            &format,
            &mut out,
            &ChannelName::new("x").unwrap(),
            &record.into(),
            Escape::On,
            &mut Clock::default(),
            &mut Warnings::default(),
        );
        let expected = "\u{1b}[1m\\u{202e} \\u{1b}c \"\\u001bc\"\u{1b}[0m";
        assert_eq!(String::from_utf8(out).unwrap(), expected);
    }
}
