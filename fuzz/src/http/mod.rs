//! Targets for `netchan-http`. All but `head` call its service directly, for a node in memory and with paused time.
//!
//! | file | contents |
//! |---|---|
//! | `request`, `site` | requests as text, and the service that answers them |
//! | `reads`, `notes` | independent readers of responses and of the stored state |
//! | `access`, `head`, `protocol`, `records` | the targets |

mod access;
mod head;
mod notes;
mod protocol;
mod reads;
mod records;
mod request;
mod site;

pub use access::http_access;
pub use head::http_head;
pub use protocol::http_protocol;
pub use records::http_records;
