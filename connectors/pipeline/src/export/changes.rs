//! The lines that follow the first one in a position file with many channels. Each has what one save has changed.
//!
//! Such a line is like the first one, but has `changed` and `removed` in place of `channels`. One that a crash has cut off is ignored,
//! with all after it. Earlier releases refuse a file that has such lines, and a run that ends as it should leaves none.

use std::collections::BTreeMap;

use serde_json::{Deserializer, Value};

/// The content of a position file as if it had been written whole, and whether it has further lines. `Null` if it is no such file.
pub(super) fn apply(text: &[u8]) -> (Value, bool) {
    let mut values = Deserializer::from_slice(text).into_iter::<Value>().peekable();
    let Some(Ok(mut content)) = values.next() else { return (Value::Null, false) };
    if values.peek().is_none() {
        return (content, false);
    }
    let Some(Value::Array(channels)) = content.get_mut("channels").map(Value::take) else {
        return (Value::Null, false);
    };
    let mut channels: BTreeMap<_, _> = channels.into_iter().map(|entry| (key(&entry), entry)).collect();
    for line in values {
        let Ok(Value::Object(mut line)) = line else { break };
        let (Some(Value::Array(removed)), Some(Value::Array(changed))) =
            (line.remove("removed"), line.remove("changed"))
        else {
            break;
        };
        removed.iter().for_each(|entry| drop(channels.remove(&key(entry))));
        channels.extend(changed.into_iter().map(|entry| (key(&entry), entry)));
        content = line.into();
    }
    content["channels"] = channels.into_values().collect();
    (content, true)
}

/// A channel has one entry, or one for each log if they name their nodes.
fn key(entry: &Value) -> (String, Option<String>) {
    (entry["channel"].to_string(), entry.get("node").map(|_| entry["log"].to_string()))
}
