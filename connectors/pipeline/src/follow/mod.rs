//! Sends the lines of files into a channel, each once: over rotations, restarts, kills and restores of the node.
//!
//! [`run`](run()) does what `netchan send --follow` does, on top of [`netchan_tail`]. `docs/files.md` in the repository has the rules and limits.
//!
//! ```
//! use std::future::pending;
//!
//! use netchan_pipeline::follow::{self, Options};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! # let node = netchan::Node::builder().data_dir(dir.path().join("data")).start().await?;
//! let log = dir.path().join("app.log");
//! let mut options = Options::new("app".parse()?, [&log]);
//! options.files.state_dir = Some(dir.path().join("journals"));
//! options.files.follows = false; // end at the present end of the files
//!
//! std::fs::write(&log, "one\n")?;
//! follow::run(&node, options.clone(), pending(), |event| eprintln!("{event:?}")).await?;
//!
//! std::fs::write(&log, "one\ntwo\n")?;
//! std::fs::rename(&log, dir.path().join("app.log.1"))?;
//! std::fs::write(&log, "three\n")?;
//! follow::run(&node, options, pending(), |event| eprintln!("{event:?}")).await?;
//! assert_eq!(node.info("app").await?.next.0, 3);
//! # Ok(())
//! # }
//! ```

// `reader` polls the follower on a thread, `logs` takes its steps, and `lines` numbers the records of each log. `sink` sends them for `run`;
// the program has a sink of its own, for its messages and options.
mod event;
mod lines;
mod logs;
mod options;
mod reader;
mod run;
mod sink;

pub use self::event::Event;
#[doc(hidden)]
pub use self::lines::Lines;
#[doc(hidden)]
pub use self::logs::{Logs, Sink};
pub use self::options::Options;
#[doc(hidden)]
pub use self::reader::{Reader, Steps};
pub use self::run::run;
pub use crate::error::InvalidLine;
