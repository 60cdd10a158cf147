//! Writes records to files or a pipe, and saves where the next run continues.
//!
//! With a position file, output files have each record once, after a kill or a power failure too. A pipe may get its last 64 KiB again.
//! With a position file or a cursor, each write to a pipe lasts until the reader has read it.
//! [`run`](run()) does a whole export, and an [`Exporter`] has its parts. Writes and syncs block the calling thread.
//!
//! ```
//! use std::future::pending;
//!
//! use netchan_pipeline::export::{self, Options, Output};
//! use netchan_pipeline::Selection;
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! # let node = netchan::Node::builder().data_dir(dir.path().join("data")).start().await?;
//! let (orders, file) = (node.sender("orders").open().await?, dir.path().join("orders.log"));
//! let selection = Selection::new("orders");
//! for order in ["tea", "milk"] {
//!     orders.send(order).await?.durable().await?;
//!
//!     let mut options = Options::new(Output::File(file.clone()));
//!     options.position = Some(dir.path().join("orders.position"));
//!     export::run(&node, &selection, options, pending(), |event| eprintln!("{event:?}")).await?;
//! }
//! assert_eq!(std::fs::read_to_string(file)?, "tea\nmilk\n");
//! # Ok(())
//! # }
//! ```

mod changes;
mod channel_files;
mod commit_schedule;
mod event;
mod exporter;
mod file;
mod in_pipe;
mod length;
mod options;
mod pipe;
mod position;
mod record_files;
mod run;
mod sink;
mod steps;
mod stream;

pub use self::event::Event;
pub use self::exporter::Exporter;
pub use self::file::is_cut_off;
pub use self::options::{Options, Output};
pub use self::position::{first_run_began, positions_in_partitions, resave_position};
pub use self::run::run;
#[doc(hidden)]
pub use self::steps::{Choice, Chooser, Export, Step};

#[cfg(test)]
mod tests;
