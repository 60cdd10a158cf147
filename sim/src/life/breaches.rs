//! The rule that no program breaks the protocol.
//!
//! A client connects again after such a breach and tells nobody, so only the log of the node shows it.

use std::fmt::Debug;
use std::sync::{Arc, Mutex};

use netchan_proto::ErrorCode;
use tracing::field::Field;
use tracing::{Event, Level};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

use crate::runtime::{lock, note};

/// The module that logs why each connection has ended.
const LOG: &str = "netchan_node::server::log";
const BREACHES: [ErrorCode; 3] = [ErrorCode::PROTOCOL, ErrorCode::MALFORMED, ErrorCode::FLOW];

/// Calls `run`. Also returns the reason of the first connection that either side has ended for a breach.
pub(super) fn watch<T>(run: impl FnOnce() -> T) -> (T, Option<String>) {
    let first = Arc::new(Mutex::new(None));
    let filter = Targets::new().with_target(LOG, Level::INFO);
    let subscriber = tracing_subscriber::registry().with(filter).with(Watcher(Arc::clone(&first)));
    let result = tracing::subscriber::with_default(subscriber, run);
    let breach = lock(&first).take();
    (result, breach)
}

struct Watcher(Arc<Mutex<Option<String>>>);

impl<S: tracing::Subscriber> Layer<S> for Watcher {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        event.record(&mut |field: &Field, value: &dyn Debug| {
            if field.name() != "why" {
                return;
            }
            let why = format!("{value:?}");
            if BREACHES.iter().any(|code| why.contains(&format!("{code}: "))) {
                let finding = format!("a connection ends for a breach of the protocol: {why}");
                note(&format!("FINDING {finding}"));
                lock(&self.0).get_or_insert(finding);
            }
        });
    }
}
