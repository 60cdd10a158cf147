//! Entry points for the fuzz targets. They panic if an invariant does not hold.

use hyper::http::request::Parts;
use netchan::{Note, Start};
use netchan_proto::limits::MAX_LOOKUP_KEY;

use super::append::Append;
use super::create::Create;
use super::headers::StreamOffset;
use super::key::KeyRequest;
use super::notes::{Config, Progress};
use super::query::Query;

/// Parses a head as that of a PUT and of a POST. Whatever they accept must fit into a note, and come back from it.
pub fn write(request: &Parts) {
    if let Ok(create) = Create::parse(request) {
        assert_round_trip(&create.config);
    }
    if let Ok(Append { progress, .. }) = Append::parse(request) {
        assert_eq!(progress.encode().and_then(|note| Progress::decode(&note)).ok(), Some(Some(progress)));
    }
}

/// Parses a head as that of a GET, and returns its start and its filter.
pub fn read(request: &Parts) -> Option<(Start, Option<String>)> {
    if let Ok(asked) = KeyRequest::parse(request) {
        assert!(asked.key.len() <= MAX_LOOKUP_KEY);
    }
    let query = Query::parse(request).ok()?;
    if let Start::Resume(position) = query.start {
        let text = StreamOffset(position).to_string();
        assert_eq!(text.len(), 64, "offsets of different lengths do not sort");
        assert_eq!(StreamOffset::parse(&text).ok(), Some(position));
    }
    Some((query.start, query.filter))
}

/// Decodes a note in both forms, and encodes it again.
pub fn note(note: &Note) {
    if let Ok(Some(progress)) = Progress::decode(note) {
        assert_eq!(progress.encode().ok().as_ref(), Some(note));
    }
    if let Ok(Some(config)) = Config::decode(note) {
        assert_round_trip(&config);
    }
}

fn assert_round_trip(config: &Config) {
    let again = config.encode().and_then(|note| Config::decode(&note)).ok().flatten().expect("a valid note");
    assert_eq!((&again, &again.media_type.0), (config, &config.media_type.0));
}
