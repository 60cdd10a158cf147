//! A publisher: sends records to a channel of another node, over as many connections as it takes.
//!
//! It has two halves. [`Publisher`] is for senders: it puts records into batches, and knows which are acknowledged.
//! The task of a link drives `PublisherStream`: it sends the batches, keeps them until they are acknowledged, and sends them again
//! after a loss. The node recognises repeated records by their sequence numbers. `queue` connects the two, with one lock that is
//! held for a short time. A batch is closed when it is full or when the driver takes it, so batches grow under load, without a
//! timer. The state machines of both halves are those of [`netchan_proto::client::Publisher`].
//!
//! | file | owns |
//! |---|---|
//! | `options` | what to publish to, and how |
//! | `handle` | the half for senders |
//! | `queue`, `waiters` | records that are not acknowledged, and the tasks that wait for them |
//! | `untold` | the warning of records that may be lost |
//! | `stream`, `frames`, `patience`, `speed` | the driven half: its stream and requests, their frames, when it gives up, and whether it is fast |
//! | `link` | the connection, which publishers to one node share |
//! | `driver` | a link with one publisher, for programs that drive it themselves |

mod driver;
mod frames;
mod handle;
mod link;
#[cfg(all(test, loom))]
mod models;
mod options;
mod patience;
mod queue;
mod speed;
mod stream;
mod untold;
mod waiters;

pub use self::driver::PublisherCore;
pub use self::handle::{Publisher, Reached};
pub(crate) use self::link::{Link, Pool};
pub use self::options::PublisherOptions;
pub use self::queue::Producer;
pub(crate) use self::queue::{MemoryBudget, Refused, SendQueue};
pub(crate) use self::stream::PublisherStream;
pub(crate) use self::untold::Untold;
pub(crate) use self::waiters::Ticket;
