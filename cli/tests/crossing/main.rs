//! Crosses every command and route with every kind of channel, and compares what happens with a model.
//!
//! A *use* is one main mode of a command or route. It must agree with the model, or be refused by name and leave the channel as it was. The table tries
//! each use on each kind, and `table.txt` has the results. Seeded runs try them one after another on the same channel, while an operator
//! restarts and kills the node. A failure prints a shell script that repeats it.
//!
//! | variable | effect |
//! |---|---|
//! | `NETCHAN_USE`, `NETCHAN_KIND` | only the cells whose use or kind contains this text |
//! | `UPDATE_TABLE=1` | writes `table.txt` |
//! | `NETCHAN_SEED`, `NETCHAN_SEEDS` | the first seed, and how many |
//!
//! | file | contents |
//! |---|---|
//! | `shell`, `prelude.sh`, `proxy.py` | a shell that remembers its lines; its functions; a proxy that cuts connections |
//! | `model` | what a channel holds, and what each reader may see of it |
//! | `settings`, `kinds` | the settings of channels; the columns |
//! | `world` | a node with one channel, beside its model |
//! | `uses` | the rows, and how to add one |
//! | `table`, `seeds` | the tests |
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used, reason = "a panic here is a failed test")]

mod kinds;
mod model;
#[path = "../all/program.rs"]
mod program;
mod seeds;
mod settings;
mod shell;
mod table;
mod uses;
mod world;
