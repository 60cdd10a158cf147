//! Writes records to files or a pipe, and saves where the next run continues.
//!
//! With a position file, output files have each record once, after a kill or a power failure too. A pipe may get its last 64 KiB again.
//! Writes and syncs block the calling thread.
//!
//! ```
//! use netchan::Start;
//! use netchan_pipeline::export::{Exporter, Options, Output};
//! use netchan_pipeline::{Selection, Source};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! # let node = netchan::Node::builder().data_dir(dir.path().join("data")).start().await?;
//! let (orders, file) = (node.sender("orders").open().await?, dir.path().join("orders.log"));
//! let selection = Selection::new("orders").from(Start::Earliest);
//! for order in ["tea", "milk"] {
//!     orders.send(order).await?.durable().await?;
//!
//!     let mut options = Options::new(Output::File(file.clone()));
//!     options.position = Some(dir.path().join("orders.position"));
//!     let mut exporter = Exporter::open(&selection, options, |event| eprintln!("{event:?}"))?;
//!     let mut source = Source::open(&node, &selection, exporter.saved_positions()).await?;
//!     exporter.run(&mut source).await?;
//! }
//! assert_eq!(std::fs::read_to_string(file)?, "tea\nmilk\n");
//! # Ok(())
//! # }
//! ```

mod channel_files;
mod event;
mod exporter;
mod file;
mod length;
mod options;
mod position;
mod record_files;
mod sink;
mod stream;

pub use self::event::Event;
pub use self::exporter::Exporter;
pub use self::file::is_cut_off;
pub use self::options::{Options, Output};
pub use self::position::{first_run_began, positions_in_partitions, resave_position};

#[cfg(test)]
mod tests;
