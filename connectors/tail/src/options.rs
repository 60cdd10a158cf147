//! The settings of a follower.

use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use netchan_formats::Split;
use netchan_formats::csv::Table;
use netchan_proto::limits::MAX_PAYLOAD;
use netchan_proto::{ChannelName, ProducerId};

use crate::mark::long_hash;
use crate::names;

/// Tells this sender's logs from those of others in the channel. It must be the same in each run.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Identity {
    /// The channel is on this machine, and knows a log by its path.
    Local,
    /// The channel knows a log by this id and its path. For an empty id, the inode and creation time of the log's directory stand in.
    Machine(String),
    /// The channel knows a log by this name and its file name, on any machine.
    Source(String),
}

impl Identity {
    /// Returns [`Machine`](Self::Machine) with the id in `/etc/machine-id`, which may be missing.
    pub fn of_machine() -> Identity {
        Identity::Machine(std::fs::read_to_string("/etc/machine-id").unwrap_or_default().trim().to_owned())
    }

    /// Returns the producer of a log. `round` counts how often the channel has forgotten it.
    pub(crate) fn producer(&self, channel: &ChannelName, log: &Path, round: u32) -> ProducerId {
        let (sender, log) = match self {
            Identity::Local => (String::new(), log.as_os_str()),
            Identity::Machine(id) => (id.clone(), log.as_os_str()),
            Identity::Source(name) => {
                (format!("--source {name}"), log.file_name().unwrap_or(log.as_os_str()))
            }
        };
        // Channels store these ids, so the words stay.
        let start = format!("netchan send --resume\0{}\0{sender}\0", channel.as_str());
        let round = if round > 0 { [&[0][..], &round.to_le_bytes()].concat() } else { Vec::new() };
        ProducerId(long_hash(&[start.as_bytes(), log.as_bytes(), &round]).to_be_bytes())
    }
}

/// The files that a [`Follower`](crate::Follower) reads, and how it reads them.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The channel that gets the records.
    pub channel: ChannelName,
    /// Any text that tells the channel from others of its name, such as its node's address. Each has its own ledgers.
    pub address: String,
    /// By default [`Identity::of_machine`].
    pub identity: Identity,
    /// Files and directories. With [`follows`](Self::follows) also patterns with `*`, and files that do not exist yet.
    pub inputs: Vec<PathBuf>,
    /// Files that the program writes itself. They are never read.
    pub excluded: Vec<PathBuf>,
    /// The directory for ledgers. Without it, a run knows only the last two files of each log, from the channel.
    pub state_dir: Option<PathBuf>,
    /// Goes on for ever, which is the default. Otherwise the run ends at the present end of the files.
    pub follows: bool,
    /// Reads the logs from their first lines, whatever was sent before.
    pub from_start: bool,
    /// By default, each line is a record.
    pub split: Split,
    /// For CSV: the table before its first row.
    pub table: Option<Table>,
    /// Bytes of the longest record.
    pub limit: usize,
    /// A last record needs no delimiter. A follower takes it when the file has been quiet for five seconds.
    pub is_complete: bool,
    /// The channel is sealed afterwards, and may be so already: only notes that records follow are stored.
    pub seals: bool,
    /// The program reads fields from the records, so a file has to be UTF-8.
    pub needs_utf8: bool,
    /// The program goes on after an invalid record.
    pub skips_invalid: bool,
    /// Any text that changes with the rules for valid records. A log without a valid record is then read again.
    pub rules: String,
    /// The name of a lock in `state_dir` that the program holds while it follows.
    #[doc(hidden)]
    pub command: Option<String>,
}

impl Options {
    /// Returns the options to follow the lines of `inputs`.
    pub fn new(channel: ChannelName, inputs: impl IntoIterator<Item = impl Into<PathBuf>>) -> Options {
        Options {
            address: String::new(),
            channel,
            identity: Identity::of_machine(),
            inputs: inputs.into_iter().map(Into::into).collect(),
            excluded: Vec::new(),
            state_dir: None,
            follows: true,
            from_start: false,
            split: Split::At(b"\n".to_vec()),
            table: None,
            limit: MAX_PAYLOAD,
            is_complete: false,
            seals: false,
            needs_utf8: false,
            skips_invalid: false,
            rules: String::new(),
            command: None,
        }
    }

    /// Returns the number that names the saved state of a path at an address.
    #[doc(hidden)]
    pub fn key_at(&self, address: &str, path: &Path) -> u128 {
        long_hash(&[address.as_bytes(), &self.identity.producer(&self.channel, path, 0).0])
    }

    pub(crate) fn key(&self, path: &Path) -> u128 {
        self.key_at(&self.address, path)
    }

    /// As one record, a compressed file stays as it is.
    pub(crate) fn unpacks(&self) -> bool {
        self.split != Split::Whole
    }

    pub(crate) fn is_table(&self, log: &Path) -> bool {
        self.split.is_rows() || names::is_table(log)
    }

    /// Returns true if it is usual that such a file is written anew.
    pub(crate) fn is_export(&self, log: &Path) -> bool {
        self.split.is_lines()
            && (self.is_table(log) || self.is_complete && !self.seals && !names::is_log(log))
    }

    /// Returns true if any edit has such a file sent again. Nobody edits a log, and it may grow fast.
    pub(crate) fn resends_edits(&self, log: &Path) -> bool {
        self.follows && (self.is_export(log) || self.split.is_lines() && names::is_json(log))
    }
}
