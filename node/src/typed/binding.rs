//! Traces a record back to the channel, key and headers with which its value was encoded (spec/16-values.md).
//!
//! Callers, nodes and copies move values and add headers to them, without the key that encrypting them again would take. The
//! headers are only hints: a wrong one leads to a binding with which the value does not decrypt.

use netchan_proto::batch::known_headers::{CALL, DEADLINE, MOVED, SHAPE};
use netchan_proto::batch::record::Headers;
use netchan_proto::{ChannelName, Pattern, RecordRef};

/// The most bindings that are tried for one record, since each costs a pass over its payload.
const MAX_BINDINGS: usize = 64;
/// Bytes of the two lengths before a header's name.
const HEADER_LENGTHS: usize = 6;

/// The fields of a [`Beside`](super::Beside), with a channel name of its own.
#[derive(Clone, PartialEq)]
pub(super) struct Binding<'a> {
    pub(super) channel: ChannelName,
    pub(super) key: Option<&'a [u8]>,
    pub(super) headers: &'a [u8],
    pub(super) is_result: bool,
}

/// The bindings that a record of `channel` may have, its present one first.
pub(super) fn trace<'a>(
    channel: &ChannelName,
    record: RecordRef<'a>,
    origins: &[Pattern],
) -> Vec<Binding<'a>> {
    let RecordRef { key, headers, .. } = record;
    let mut found = vec![Binding { channel: channel.clone(), key, headers, is_result: false }];
    let mut next = 0;
    while let Some(at) = found.get(next).cloned() {
        next += 1;
        if at.is_result {
            continue;
        }
        let steps = [
            at.call(),
            at.moved(),
            at.dead_job(),
            at.result(),
            at.earlier_result(origins),
            at.collected(origins),
        ];
        for step in steps.into_iter().flatten().chain(origins.iter().filter_map(|origin| at.copied(origin))) {
            if found.len() < MAX_BINDINGS && !found.contains(&step) {
                found.push(step);
            }
        }
    }
    found
}

impl<'a> Binding<'a> {
    /// NC-VAL-018. Before other headers, these labels could hide a sender's own of the same names.
    fn call(&self) -> Option<Binding<'a>> {
        let mut headers = self.headers;
        take(&mut headers, CALL);
        take(&mut headers, DEADLINE);
        let mut others = headers;
        take(&mut others, SHAPE);
        others.is_empty().then(|| Binding { headers, ..self.clone() })
    }

    /// NC-VAL-026
    fn moved(&self) -> Option<Binding<'a>> {
        let label = Headers::decode(self.headers).last().filter(|(name, _)| *name == MOVED)?;
        Some(Binding { headers: &self.headers[..self.headers.len() - encoded_len(label)], ..self.clone() })
    }

    /// NC-VAL-019
    fn dead_job(&self) -> Option<Binding<'a>> {
        let mut job = self.outcome(".dead")?;
        take(&mut job.headers, "attempts")?;
        take(&mut job.headers, "reason")?;
        Some(job)
    }

    /// NC-VAL-020
    fn result(&self) -> Option<Binding<'a>> {
        Some(Binding { is_result: true, ..self.outcome(".results")? })
    }

    /// NC-VAL-022. A job has the same binding, so the reader has to ask for it.
    fn earlier_result(&self, origins: &[Pattern]) -> Option<Binding<'a>> {
        let result = self.outcome(".results")?;
        (result.headers.is_empty() && is_origin(&result.channel, origins))
            .then_some(Binding { key: None, ..result })
    }

    /// Goes from the channel with this ending to the log of the job.
    fn outcome(&self, ending: &str) -> Option<Binding<'a>> {
        let mut channel = ChannelName::new(self.channel.as_str().strip_suffix(ending)?).ok()?;
        let (partition, headers) = split_labels(self.headers)?;
        if let Some(number) = partition {
            channel = channel.with_partition(str::from_utf8(number).ok()?.parse().ok()?).ok()?;
        }
        Some(Binding { channel, headers, ..*self })
    }

    /// NC-VAL-021, for a copy of one channel.
    fn copied(&self, origin: &Pattern) -> Option<Binding<'a>> {
        let origin = origin.as_str();
        let name = ChannelName::new(origin.strip_suffix("@*").unwrap_or(origin)).ok()?;
        let partition = self.channel.partition().and_then(|number| name.with_partition(number).ok());
        Some(Binding { channel: partition.unwrap_or(name), ..*self })
    }

    /// NC-VAL-021, for a copy of many logs.
    fn collected(&self, origins: &[Pattern]) -> Option<Binding<'a>> {
        let own = Headers::decode(self.headers).take_while(|(name, _)| *name != "from-node");
        let (headers, mut labels) = self.headers.split_at_checked(own.map(encoded_len).sum())?;
        take(&mut labels, "from-node")?;
        take(&mut labels, "from-node-name")?;
        let channel = ChannelName::new(str::from_utf8(take(&mut labels, "from-channel")?).ok()?).ok()?;
        (labels.is_empty() && is_origin(&channel, origins)).then_some(Binding { channel, headers, ..*self })
    }
}

fn is_origin(channel: &ChannelName, origins: &[Pattern]) -> bool {
    origins.iter().any(|origin| origin.matches(channel) || origin.matches(&channel.base()))
}

/// Splits off the labels of a result or a dead job. Returns the value of `partition`, and the other headers.
pub(super) fn split_labels(mut headers: &[u8]) -> Option<(Option<&[u8]>, &[u8])> {
    take(&mut headers, "job")?;
    let partition = take(&mut headers, "partition");
    take(&mut headers, "group");
    take(&mut headers, CALL);
    Some((partition, headers))
}

/// Removes the first header if it has this name, and returns its value.
fn take<'a>(headers: &mut &'a [u8], name: &str) -> Option<&'a [u8]> {
    let header = Headers::decode(headers).next().filter(|(found, _)| *found == name)?;
    *headers = headers.get(encoded_len(header)..)?;
    Some(header.1)
}

fn encoded_len((name, value): (&str, &[u8])) -> usize {
    HEADER_LENGTHS + name.len() + value.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    // NC-VAL-025
    #[test]
    fn at_most_64_bindings_are_tried() {
        let origins: Vec<_> = (0..100).map(|number| Pattern::new(&format!("c{number}")).unwrap()).collect();
        assert_eq!(trace(&ChannelName::new("copy").unwrap(), RecordRef::default(), &origins).len(), 64);
    }
}
