//! Finds the JSON field that a misspelt path was meant for.

use serde_json::Value;

/// Shorter names are similar to each other by chance.
const MIN_NAME: usize = 3;

/// The path in `json` that was probably meant, if it does not have `path`.
pub fn similar(json: &Value, path: &[String]) -> Option<String> {
    let (name, rest) = path.split_first()?;
    let fields = json.as_object()?;
    if let Some(inner) = fields.get(name) {
        return Some(format!("{name}.{}", similar(inner, rest)?));
    }
    // The prefix of filters, in a format.
    if name == "json" && rest.first().is_some_and(|first| fields.contains_key(first)) {
        return Some(rest.join("."));
    }
    let is_similar = |other: &&String| {
        let distance = strsim::osa_distance(&name.to_lowercase(), &other.to_lowercase());
        let has_other_number =
            !name.chars().filter(char::is_ascii_digit).eq(other.chars().filter(char::is_ascii_digit));
        distance <= usize::from(name.len() >= MIN_NAME) && !has_other_number
    };
    let dotted = path.join(".");
    if fields.contains_key(&dotted) {
        return Some(format!("\"{dotted}\""));
    }
    let outer = || {
        fields
            .iter()
            .find(|(_, inner)| inner.get(name).is_some())
            .map(|(outer, _)| format!("{outer}.{dotted}"))
    };
    fields.keys().find(is_similar).cloned().or_else(outer)
}
