//! Members of a cluster in simulation: netchan's own state machine, a network that loses, delays and cuts, and
//! processes that die, leave, restart and are paused.
//!
//! | module | contents |
//! |---|---|
//! | `cluster` | the nodes, the network, and the event loop |
//! | `faults` | a run by seed: what happens to the nodes, and what must hold |
//! | `collecting` | a run by seed in which one receiver reads all members; `sender`: the log and the connections of one |
//! | `scale` | figures for many nodes |

mod cluster;
mod collecting;
mod faults;
mod scale;
mod sender;

pub use collecting::run_collector;
pub use faults::{Report, run};
pub use scale::measure;
