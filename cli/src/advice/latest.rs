//! Judges a filter and `--current` by the latest records of the channels. [`misspelt`](super::misspelt) and [`current`](super::current)
//! know the reasons why a command may not find what was meant.

use std::collections::{BTreeMap, BTreeSet};

use netchan::{Pattern, Record, Timestamp};
use netchan_formats::headers::UNTERMINATED;
use netchan_proto::filter::terms::Field;
use serde::de::IgnoredAny;

use super::current::{self, Unreadable};
use super::misspelt::Names;
use crate::args;
use crate::terminal::status::Notice;

/// Channels that a message names.
const MAX_NAMED: usize = 8;

/// The result of comparing the filter's fields with the latest records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Fields {
    #[default]
    Unknown,
    /// It compares only numbers, and the records have them.
    Numbers,
    /// It cannot judge any of them, for a reason that was named.
    Unfit,
}

/// A finding in the records before a channel's current value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Earlier {
    OtherKey,
    /// The one before ended with a newline, unlike the current value.
    Terminated,
}

/// Compares a command line with records.
pub(crate) struct Judge<'a> {
    args: &'a args::Recv,
    pub(crate) names: Names,
    is_quiet: bool,
    /// It names only fields that are misspelt.
    is_terse: bool,
}

impl<'a> Judge<'a> {
    /// `None` if nothing is to be said in any case.
    pub(crate) fn new(args: &'a args::Recv, is_quiet: bool) -> Option<Judge<'a>> {
        // A check that cannot fire looks like one that finds all well.
        let is_check = args.current && args.filter.is_some();
        let is_alert = !args.no_follow && args.filter.is_some();
        let is_terse = is_quiet && !is_check;
        (!is_terse || is_alert).then(|| Judge { args, names: Names::new(args), is_quiet, is_terse })
    }

    /// Returns true if a record can lead to advice.
    pub(crate) fn needs_records(&self) -> bool {
        !self.names.is_empty() || self.args.current
    }

    /// `latest` has records with the names of their channels.
    pub(crate) fn fields(&self, latest: &[(String, Record)]) -> Fields {
        let Judge { args, names, .. } = self;
        let filter = args.filter.as_ref().map_or("", |filter| filter.text());
        let is_unfit = |record| {
            names.cannot_compare(record)
                || args.current && !args.each_key && current::has_no_value(record, filter, names.terms())
        };
        if latest.iter().all(|(_, record)| is_unfit(record)) {
            Fields::Unfit
        } else if latest.iter().all(|(_, record)| names.finds_numbers_in(record)) {
            Fields::Numbers
        } else {
            Fields::Unknown
        }
    }

    /// Says what the command line expects and the `latest` records lack. Each hint comes once, with all its channels.
    pub(crate) fn notices(
        &self,
        latest: &[(String, Record)],
        earlier: &[(&str, Earlier)],
        now: Timestamp,
    ) -> Vec<Notice> {
        let mut channels_of = BTreeMap::<String, Vec<&str>>::new();
        for (channel, earlier) in earlier {
            channels_of.entry(earlier.hint().to_owned()).or_default().push(channel);
        }
        let mut seen = BTreeSet::new();
        for (channel, record) in latest {
            let is_earlier = !seen.insert(channel);
            for hint in self.hints(channel, record, latest, now) {
                let hint =
                    if is_earlier { hint.replace("latest record", "latest JSON record") } else { hint };
                let channels = channels_of.entry(hint).or_default();
                if channels.last() != Some(&channel.as_str()) {
                    channels.push(channel);
                }
            }
        }
        if channels_of.is_empty()
            && !self.args.current
            && let Some(hint) = self.names.missing_in_all(latest.iter().map(|(_, record)| record))
        {
            return vec![Notice::Tell(format!("{}: {hint}", self.args.target))];
        }
        channels_of.into_iter().map(|(hint, channels)| warning(channels, &hint)).collect()
    }

    /// The hints about one of the `latest` records.
    fn hints(
        &self,
        channel: &str,
        record: &Record,
        latest: &[(String, Record)],
        now: Timestamp,
    ) -> Vec<String> {
        if self.is_terse {
            return self.names.misspelt(record);
        }
        if self.args.current {
            return self.hints_for_current(record, now);
        }
        let is_explained =
            |(other, record): &(String, Record)| other == channel && !self.names.hints(record).is_empty();
        if is_json(record) || latest.iter().any(is_explained) {
            return self.names.hints(record);
        }
        self.hint_for_text(record, latest).into_iter().collect()
    }

    fn hints_for_current(&self, record: &Record, now: Timestamp) -> Vec<String> {
        let Judge { args, names, .. } = self;
        let mut hints = names.hints(record);
        if !args.each_key && record.key().is_none() && !Pattern::is_meant(&args.target) {
            hints.extend(names.other_sensor(record));
        }
        // Otherwise those hints say why the value is missing.
        if hints.is_empty() {
            let missing = current::missing_value(record, names.terms()).filter(|_| !args.each_key);
            hints.extend(missing.or_else(|| names.blank(record).filter(|_| args.filter.is_none())));
        }
        if args.by != Some(args::By::EventTime) {
            hints.extend(current::hints(record, names.terms(), args, self.is_quiet, now));
        }
        hints
    }

    /// For a record that is no JSON.
    fn hint_for_text(&self, record: &Record, latest: &[(String, Record)]) -> Option<String> {
        let terms = self.names.terms();
        if let Some(Unreadable { field, kind }) = current::unreadable(record, terms) {
            let what = if field == "payload" { kind } else { "JSON" };
            return Some(format!(
                "the latest record is no {what}, so that the comparison of {field} is false"
            ));
        }
        let has_json_term = terms.iter().any(|term| matches!(term.field, Field::Json(_)) && !term.is_negated);
        if !has_json_term || latest.iter().any(|(_, record)| is_json(record)) {
            return None;
        }
        let has_lines =
            record.payload.starts_with(b"{") && memchr::memmem::find(&record.payload, b"\n{").is_some();
        let hint = if has_lines {
            "the latest record has several JSON lines, and is received whole if any of them matches: a channel of the type application/json stores each as a record"
        } else {
            "the latest records are not JSON, so that they have no json.FIELD: `payload contains` searches lines"
        };
        Some(hint.into())
    }
}

impl Earlier {
    fn hint(self) -> &'static str {
        match self {
            Earlier::OtherKey => {
                "there are several keys, and --current gives only the newest record of a channel: --each-key gives that of each key"
            }
            Earlier::Terminated => {
                "the current value may be cut off: unlike the one before, it came without a newline"
            }
        }
    }
}

fn warning(mut channels: Vec<&str>, hint: &str) -> Notice {
    channels.sort_unstable();
    let (named, others) = channels.split_at(channels.len().min(MAX_NAMED));
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    Notice::Warn(format!("{}{more}: {hint}", named.join(", ")))
}

pub(crate) fn is_json(record: &Record) -> bool {
    serde_json::from_slice::<IgnoredAny>(&record.payload).is_ok()
}

pub(crate) fn is_unterminated(record: &Record) -> bool {
    record.headers().any(|(name, _)| name == UNTERMINATED)
}
