//! The part of a node's channels and consumers that the web page shows. Without the parameter `page`, that is all of them.

use std::cmp::Reverse;

use netchan::{ChannelName, LogInfo};

use crate::response::Refusal;

/// The channels on a page. `page/table.js` has the same number.
const PAGE: usize = 100;
/// The readers, cursors or groups beside a page: those with the most lag.
const MAX_CONSUMERS: usize = 1000;

#[derive(Debug)]
pub(super) struct Channel {
    pub(super) info: LogInfo,
    /// Its new records since the snapshot before.
    pub(super) growth: u64,
}

#[derive(Debug, Default)]
pub(super) struct Selection {
    page: Option<usize>,
    pub(super) channel: Option<String>,
    /// In lower case.
    search: String,
    /// The highest come first. Without it, they are in the order of names.
    sort: Option<fn(&Channel) -> u64>,
    is_reversed: bool,
}

impl Selection {
    pub(super) fn parse(query: &str) -> Result<Selection, Refusal> {
        let mut selection = Selection::default();
        for (key, value) in form_urlencoded::parse(query.as_bytes()) {
            match &*key {
                "page" => {
                    selection.page =
                        Some(value.parse().map_err(|_| Refusal::invalid("page must be a number"))?)
                }
                "channel" => selection.channel = Some(value.into_owned()),
                "search" => selection.search = value.trim().to_lowercase(),
                "sort" => {
                    selection.is_reversed = value.starts_with('-');
                    selection.sort = match value.trim_start_matches('-') {
                        "name" => None,
                        "rate" => Some(|channel| channel.growth),
                        "records" => Some(|channel| channel.info.records()),
                        "bytes" => Some(|channel| channel.info.bytes),
                        "last_time" => Some(|channel| channel.info.last_time.0.try_into().unwrap_or(0)),
                        _ => {
                            return Err(Refusal::invalid(
                                "sort must be name, rate, records, bytes or last_time",
                            ));
                        }
                    };
                }
                _ => {}
            }
        }
        Ok(selection)
    }

    /// Returns true if a row about this channel is wanted. The search also looks at its other `texts`.
    pub(super) fn has(&self, channel: &ChannelName, texts: &[&str]) -> bool {
        let is_found = |text: &&str| text.to_lowercase().contains(&self.search);
        self.channel.as_ref().is_none_or(|only| only == channel.as_str())
            && (self.search.is_empty() || texts.iter().chain([&channel.as_str()]).any(is_found))
    }

    /// Sorts the channels, and returns those of the page. One beyond the end is the last.
    pub(super) fn page<'a, 'b>(&self, channels: &'a mut [&'b Channel]) -> &'a [&'b Channel] {
        let Some(page) = self.page else { return channels };
        match self.sort {
            Some(key) => channels.sort_by_key(|channel| Reverse(key(channel))),
            None => channels.sort_by_cached_key(|channel| natural_key(channel.info.name.as_str())),
        }
        if self.is_reversed {
            channels.reverse();
        }
        channels.chunks(PAGE).take(page.max(1)).next_back().unwrap_or_default()
    }

    /// Keeps the consumers that are furthest behind, and returns how many it has removed.
    pub(super) fn cut<T>(&self, consumers: &mut Vec<T>, lag: impl Fn(&T) -> Option<u64>) -> usize {
        if self.page.is_none() || consumers.len() <= MAX_CONSUMERS {
            return 0;
        }
        consumers.sort_by_cached_key(|consumer| Reverse(lag(consumer)));
        consumers.drain(MAX_CONSUMERS..).len()
    }
}

/// Sorts `a9` before `a10`: each number is preceded by its length.
fn natural_key(name: &str) -> Vec<u8> {
    let mut key = Vec::with_capacity(name.len() + 4);
    for run in name.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit()) {
        if run[0].is_ascii_digit() {
            key.extend([b'0', u8::try_from(run.len()).unwrap_or(u8::MAX)]);
        }
        key.extend(run.iter().map(u8::to_ascii_lowercase));
    }
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_page_leaves_out_the_consumers_with_the_least_lag() {
        let mut lags: Vec<u64> = (0..1005).collect();
        assert_eq!(Selection::default().cut(&mut lags, |lag| Some(*lag)), 0);
        assert_eq!(Selection::parse("page=1").unwrap().cut(&mut lags, |lag| Some(*lag)), 5);
        assert_eq!((lags.len(), lags.iter().min()), (MAX_CONSUMERS, Some(&5)));
        assert!(Selection::parse("page=x").is_err() && Selection::parse("sort=x").is_err());
    }
}
