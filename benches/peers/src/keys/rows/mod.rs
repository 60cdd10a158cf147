//! The rows of the comparison. A wrong or missing answer fails its row.

mod appends;
mod gets;
mod large;
mod latest;
mod new_keys;

use anyhow::Result;

use self::large::Large;
use super::measure::Plan;
use super::report::Line;
use crate::server::Program;

/// The rows run in this order. `Filter` removes the index that `Restart` needs.
#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
pub enum Row {
    /// A million new keys, beside a channel without an index
    NewKeys,
    /// Conditional appends from 64 remote senders, beside JetStream
    AppendRemote,
    /// The same embedded, beside SQLite
    AppendEmbedded,
    /// Embedded lookups in small and large batches, beside SQLite
    GetEmbedded,
    /// Lookups from 16 remote clients, beside NATS KV
    GetRemote,
    /// Puts into a channel that keeps the newest record of each key, beside Redis
    Latest,
    /// Ten million keys: the first lookup after a kill, and memory
    Restart,
    /// Ten records among ten million, beside the same filter without an index
    Filter,
}

impl Row {
    pub fn program(self) -> Option<Program> {
        match self {
            Row::AppendRemote | Row::GetRemote => Some(Program::NatsSyncing),
            Row::Latest => Some(Program::RedisSyncing),
            Row::NewKeys | Row::AppendEmbedded | Row::GetEmbedded | Row::Restart | Row::Filter => None,
        }
    }
}

/// The data that one row leaves for the next.
#[derive(Default)]
pub struct Rows {
    large: Option<Large>,
}

impl Rows {
    pub async fn measure(&mut self, row: Row, plan: Plan) -> Result<Vec<Line>> {
        Ok(match row {
            Row::NewKeys => vec![new_keys::measure(plan).await?],
            Row::AppendRemote => vec![appends::remote(plan).await?],
            Row::AppendEmbedded => vec![appends::embedded(plan).await?],
            Row::GetEmbedded => gets::embedded(plan).await?,
            Row::GetRemote => vec![gets::remote(plan).await?],
            Row::Latest => vec![latest::measure(plan).await?],
            Row::Restart => {
                let (large, lines) = Large::fill().await?.restart(plan).await?;
                self.large = Some(large);
                lines
            }
            Row::Filter => match self.large.take() {
                Some(large) => vec![large.filter(plan).await?],
                None => vec![Large::fill().await?.filter(plan).await?],
            },
        })
    }
}
