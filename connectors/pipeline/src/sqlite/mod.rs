//! Loads JSON records into a SQLite table: a row for each ID, written in one transaction with the position after its record.
//!
//! A later record of an ID replaces its row, and a deletion of its key removes it. A record that cannot be a row goes into the table `NAME_rejects`. `docs/load.md` in the
//! repository has the rules. Transactions block the calling thread.
//!
//! ```
//! use netchan_pipeline::sqlite::{Change, Event, Loader, Options, Outcome};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! # let node = netchan::Node::builder().data_dir(dir.path().join("data")).start().await?;
//! let orders = node.sender("orders").open().await?;
//! for order in [r#"{"id":7,"item":"tea"}"#, r#"{"id":"7","item":"tea"}"#, "no JSON"] {
//!     orders.send(order).await?.durable().await?;
//! }
//!
//! let mut loader = Loader::open(&Options::new("orders", dir.path().join("shop.db"), "orders", "id".parse()?))?;
//! let mut outcomes = Vec::new();
//! let on_event = |event: Event<'_>| match event {
//!     Event::Loaded { loaded, .. } => outcomes.extend(loaded.outcomes),
//!     other => eprintln!("{other:?}"),
//! };
//! loader.run(&node, on_event).await?;
//! assert!(matches!(outcomes[..], [Outcome::Taken(_, Change::New), Outcome::Taken(_, Change::Repeat), Outcome::Rejected { .. }]));
//! # Ok(())
//! # }
//! ```

// `rows` takes each record through these steps: `row` reads it, `versions` decides whether it replaces the row of its ID, `columns` converts
// its fields, and `upsert` writes it or `rejects` keeps it. `deletions` finds the rows of deleted keys.
mod column;
mod columns;
mod deletions;
mod event;
mod functions;
mod held;
mod loaded;
mod loader;
mod number;
mod positions;
mod rejects;
mod row;
mod rows;
mod run;
mod schema;
mod table;
mod upsert;
mod versions;

use netchan::Offset;
use netchan_formats::headers::MAY_REPEAT;

pub use self::event::Event;
pub use self::loaded::{Cause, Change, Doubt, Loaded, Outcome, Reason};
pub use self::loader::{Loader, Options, Resumed};
pub use self::run::unlocked;

/// The header that names the file of a record.
const FILE: &str = "file";

/// The name of an index on a table. It is dropped with that, so it tells a new table from one whose rows were deleted.
fn mark(table: &str) -> String {
    format!("netchan_{table}_index")
}

fn integer(offset: Offset) -> i64 {
    i64::try_from(offset.0).unwrap_or(i64::MAX)
}

/// The value of a header, as a text.
fn header(record: &netchan::Record, name: &str) -> Option<String> {
    record
        .headers()
        .find(|(other, _)| *other == name)
        .map(|(_, value)| String::from_utf8_lossy(value).into_owned())
}

/// Returns whether a record is of a file that is sent again.
#[doc(hidden)]
pub fn may_repeat(record: &netchan::Record) -> bool {
    record.headers().any(|(name, _)| name == MAY_REPEAT)
}

/// The file that a record was read from, if its sender has said so.
#[doc(hidden)]
pub fn file_of(record: &netchan::Record) -> Option<String> {
    header(record, FILE).or_else(|| header(record, MAY_REPEAT))
}

/// A name as an identifier of SQL.
fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
