//! Limits on what the peers of a node may use.

use clap::Args;
use netchan::{Limits, NodeBuilder};

use super::units::size;

/// The least memory that a node accepts.
const MIN_MEMORY: u64 = 1 << 20;

/// The options for [`Limits`], and the limit of cursors.
#[derive(Clone, Debug, Args)]
pub(crate) struct PeerLimits {
    /// Accept at most this many connections at once [default: 4096]
    ///
    /// Programs that use the same data directory are counted apart, up to the same number.
    #[arg(long, value_name = "N", env = "NETCHAN_MAX_CONNECTIONS", value_parser = count, hide_short_help = true)]
    max_connections: Option<usize>,
    /// Accept at most this many connections from one address [default: 2048]
    #[arg(long, value_name = "N", env = "NETCHAN_MAX_PER_ADDRESS", value_parser = count, hide_short_help = true)]
    max_per_address: Option<usize>,
    /// Close the oldest unfinished handshake when there are more than this [default: 256]
    #[arg(long, value_name = "N", env = "NETCHAN_MAX_HANDSHAKES", value_parser = count, hide_short_help = true)]
    max_handshakes: Option<usize>,
    /// Hold at most this much memory for all connections together [default: 16M]
    ///
    /// It must be at least 1M. See docs/limits.md.
    #[arg(long, value_name = "SIZE", env = "NETCHAN_MAX_PEER_MEMORY", value_parser = memory, hide_short_help = true)]
    max_peer_memory: Option<usize>,
    /// Run at most this many disk operations for peers at once [default: 8]
    #[arg(long, value_name = "N", env = "NETCHAN_MAX_DISK_JOBS", value_parser = count, hide_short_help = true)]
    max_disk_jobs: Option<usize>,
    /// Keep at most this many cursors and groups in all channels [default: 1048576]
    #[arg(long, value_name = "N", env = "NETCHAN_MAX_CURSORS", value_parser = count, hide_short_help = true)]
    max_cursors: Option<usize>,
}

impl PeerLimits {
    pub(crate) fn apply_to(&self, builder: NodeBuilder) -> NodeBuilder {
        self.max_cursors.into_iter().fold(builder.limits(self.limits()), NodeBuilder::max_cursors)
    }

    /// The limits, with the defaults for those that are not set.
    fn limits(&self) -> Limits {
        let default = Limits::default();
        Limits {
            connections: self.max_connections.unwrap_or(default.connections),
            per_address: self.max_per_address.unwrap_or(default.per_address),
            unproven: self.max_handshakes.unwrap_or(default.unproven),
            memory: self.max_peer_memory.unwrap_or(default.memory),
            jobs: self.max_disk_jobs.unwrap_or(default.jobs),
        }
    }
}

fn count(text: &str) -> Result<usize, String> {
    text.parse().ok().filter(|count| *count > 0).ok_or_else(|| "expected a whole number of at least 1".into())
}

fn memory(text: &str) -> Result<usize, String> {
    match size(text)? {
        ..MIN_MEMORY => Err("must be at least 1M".into()),
        bytes => usize::try_from(bytes).map_err(|_| "too large for this machine".into()),
    }
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches};

    use super::*;

    #[test]
    fn each_option_sets_its_limit() {
        let limits = |line: &str| {
            let matches = PeerLimits::augment_args(Command::new("serve")).get_matches_from(line.split(' '));
            PeerLimits::from_arg_matches(&matches).unwrap().limits()
        };
        assert_eq!(
            limits("serve"),
            Limits { connections: 4096, per_address: 2048, unproven: 256, memory: 16 << 20, jobs: 8 }
        );
        let line = "serve --max-connections 1 --max-per-address 2 --max-handshakes 3 --max-peer-memory 4M --max-disk-jobs 5";
        assert_eq!(
            limits(line),
            Limits { connections: 1, per_address: 2, unproven: 3, memory: 4 << 20, jobs: 5 }
        );
    }
}
