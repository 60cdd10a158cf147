//! Reads the parameters and JSON bodies of our own routes. Unlike the protocol's routes, these refuse what they do not know, since a
//! misspelt `lease` would otherwise go unnoticed.

use std::borrow::Cow;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::time::Duration;

use hyper::http::request::Parts;
use netchan::CursorName;
use serde::Deserialize;

use crate::response::Refusal;

/// The parameters of a request. Each is known, and occurs once.
pub(crate) struct Parameters<'a>(Vec<(Cow<'a, str>, Cow<'a, str>)>);

impl<'a> Parameters<'a> {
    pub(crate) fn parse(request: &'a Parts, known: &[&str]) -> Result<Parameters<'a>, Refusal> {
        let mut parameters = Parameters(Vec::new());
        for (name, value) in form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes()) {
            if !known.contains(&&*name) {
                let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
                return Err(Refusal::wrong(&name, format!("no such parameter; this route has {known}")));
            }
            if parameters.get(&name).is_some() {
                return Err(Refusal::wrong(&name, "it occurs twice"));
            }
            parameters.0.push((name, value));
        }
        Ok(parameters)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(given, _)| given == name).map(|(_, value)| &**value)
    }

    pub(crate) fn number(&self, name: &str, range: RangeInclusive<u32>) -> Result<Option<u32>, Refusal> {
        let wrong = || {
            Refusal::wrong(
                name,
                format!("it must be a whole number from {} to {}", range.start(), range.end()),
            )
        };
        let parse = |text: &str| text.parse().ok().filter(|number| range.contains(number)).ok_or_else(wrong);
        self.get(name).map(parse).transpose()
    }

    pub(crate) fn seconds(
        &self,
        name: &str,
        range: RangeInclusive<u32>,
    ) -> Result<Option<Duration>, Refusal> {
        self.get(name).map(|text| seconds(name, text.parse().unwrap_or(f64::NAN), range)).transpose()
    }

    /// The name of a cursor or of a group.
    pub(crate) fn cursor(&self, name: &str) -> Result<Option<CursorName>, Refusal> {
        self.get(name).map(|text| CursorName::new(text).map_err(|why| Refusal::wrong(name, why))).transpose()
    }
}

pub(crate) fn seconds(field: &str, value: f64, range: RangeInclusive<u32>) -> Result<Duration, Refusal> {
    let (least, most) = range.into_inner();
    let time =
        Duration::try_from_secs_f64(value).ok().filter(|_| (least.into()..=most.into()).contains(&value));
    time.ok_or_else(|| {
        Refusal::wrong(field, format!("it must be a number of seconds from {least} to {most}"))
    })
}

/// Parses a body that is one JSON object.
pub(crate) fn body<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, Refusal> {
    let invalid =
        |why: &dyn Display| Refusal::invalid(format!("the body is not the expected JSON object: {why}"));
    // Serde would take an array for the fields in their order.
    if !bytes.trim_ascii_start().starts_with(b"{") {
        return Err(invalid(&"it must begin with {"));
    }
    serde_json::from_slice(bytes).map_err(|error| {
        // Keeping track of the path slows parsing down, so only an error pays for it.
        match serde_path_to_error::deserialize::<_, T>(&mut serde_json::Deserializer::from_slice(bytes)) {
            Err(found) if error.is_data() && found.path().iter().len() > 0 => {
                Refusal::wrong(&found.path().to_string(), error)
            }
            _ => invalid(&error),
        }
    })
}
