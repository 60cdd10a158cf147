//! The things that programs do, written as the guide shows them. Each draws the options of its builders.
//!
//! | file | roles |
//! |---|---|
//! | `senders` | lasting and one-off senders, and the turnover of rooms |
//! | `receivers` | the receiver of one channel, the projection, guests and latecomers |
//! | `stages` | roles that pass records on: the stage and the push |
//! | `jobs` | workers and callers |
//! | `partitions` | the sender to partitions |
//! | `operator` | sets, repeats, truncates, seals and deletes |
//! | `keys` | searchers, tellers and the watcher |

mod jobs;
mod keys;
mod operator;
mod partitions;
mod receivers;
mod senders;
mod stages;

use std::net::SocketAddr;
use std::time::Duration;

use netchan_node::Error;

pub(super) use self::receivers::Saved;
use super::SECOND;
use super::coverage::chance;
use super::plan::{HUB, Program, Role};
use super::program::Run;
use crate::runtime::sleep;

/// A handle that gives up does so only after several faults in a row, or a long silence.
const GIVE_UP: Duration = Duration::from_secs(100);

type Outcome = Result<(), Error>;

impl Run {
    /// Plays a role until it fails, or its handles have ended.
    pub(super) async fn play(&self, role: Role) -> Outcome {
        match role {
            Role::Sender(channel, most) => self.keep_sending(channel, most).await,
            Role::OneOffs(channel) => self.start_one_offs(channel).await,
            Role::Rooms(prefix) => self.replace_rooms(prefix).await,
            Role::Stage => self.stage().await,
            Role::Receiver(flow) => self.receive(flow).await,
            Role::Projection(flow) => self.project(flow).await,
            Role::Guests(pattern) => self.visit_once(pattern).await,
            Role::Latecomer => self.come_late().await,
            Role::Worker => self.work().await,
            Role::Caller => self.keep_calling().await,
            Role::Partitioner => self.send_to_partitions().await,
            Role::Push => self.push().await,
            Role::Operator(machine) => self.operate(machine).await,
            Role::Searcher(machine) => self.search(machine).await,
            Role::Teller => self.tell().await,
            Role::Watcher => self.watch().await,
            Role::Hold => {
                while !self.node.hold().await? {
                    sleep(SECOND / 2).await;
                }
                std::future::pending().await
            }
        }
    }

    fn target(&self, name: &str) -> String {
        match self.program {
            Program::App(_) => format!("{}/{name}", HUB.address()),
            _ => name.to_owned(),
        }
    }

    /// Draws whether a handle makes its own connections, with [`hub`].
    fn dials_itself(&self) -> bool {
        matches!(self.program, Program::App(_)) && chance(15)
    }
}

fn hub() -> SocketAddr {
    HUB.address()
}
