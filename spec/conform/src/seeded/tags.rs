//! The key and the headers of a record. They follow from the number in its payload, so the models only keep payloads.

use super::model::shown;
use crate::value::{Item, NONE, Value};

pub(super) struct Tags {
    key: Option<String>,
    headers: Vec<(&'static str, String)>,
}

impl Tags {
    pub(super) fn of(payload: &str) -> Tags {
        let number: u64 = payload.trim_matches(|letter: char| !letter.is_ascii_digit()).parse().unwrap_or(0);
        let key = match number % 7 {
            1 | 2 => Some(format!("k{number}")),
            3 => Some(String::new()),
            _ => None,
        };
        let headers = match number % 5 {
            1 => vec![("id", format!("h{number}"))],
            2 => vec![("empty", String::new()), ("id", format!("h{number}"))],
            _ => Vec::new(),
        };
        Tags { key, headers }
    }

    /// Returns a RECORD or a Job with this payload and its tags.
    pub(super) fn item(name: &'static str, payload: &str) -> Item {
        let (tags, mut item) = (Tags::of(payload), Item::new(name).with("payload", payload));
        if !tags.headers.is_empty() {
            item = item.with("headers", &*tags.encoded_headers());
        }
        tags.key.iter().fold(item, |item, key| item.with("key", &**key))
    }

    fn encoded_headers(&self) -> Vec<u8> {
        let encode = |(name, value): &(&str, String)| {
            let lengths =
                [&(name.len() as u16).to_le_bytes()[..], &(value.len() as u32).to_le_bytes()].concat();
            [&lengths, name.as_bytes(), value.as_bytes()].concat()
        };
        self.headers.iter().flat_map(encode).collect()
    }

    /// The words that follow the payload in a driver's lines.
    pub(super) fn words(&self) -> Vec<String> {
        let headers = self.headers.iter().map(|(name, value)| format!("{name}:{value}"));
        self.key.iter().map(|key| format!("key={key}")).chain(headers).collect()
    }

    /// Checks the tags of a published record with this payload.
    pub(super) fn check(payload: &str, record: &Item) -> Result<(), String> {
        let tags = Tags::of(payload);
        let key = tags.key.as_deref().map_or(Value::Number(NONE), Value::from);
        let is_right = *record.get("key")? == key && record.bytes("headers")? == tags.encoded_headers();
        ensure!(is_right, "wrong: {} was stored without its tags {:?}", shown(payload), tags.words());
        Ok(())
    }

    /// Checks the tags at the end of a printed line, and returns the words before them.
    pub(super) fn strip<'a>(words: &'a [&'a str]) -> Result<&'a [&'a str], String> {
        let (["record", _, payload, printed @ ..] | ["job", _, _, payload, printed @ ..]) = words else {
            return Ok(words);
        };
        let expected = Tags::of(payload).words();
        ensure!(printed == expected, "wrong: {} was printed without its tags {expected:?}", shown(payload));
        Ok(&words[..words.len() - printed.len()])
    }
}
