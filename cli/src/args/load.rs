//! The command line of `netchan load`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use netchan::Filter;
use netchan_formats::FieldPath;

use super::filter;
use super::options::{CONNECTION, Cluster, Home};
use super::recv::By;
use super::units::duration_or_zero;

const LOAD_HELP: &str = "\
The table (docs/load.md):
  A new table has the columns id and body, the record's JSON: SELECT body ->> 'item' FROM orders.
  For columns of your own, create it first. Each gets the field of its name, in any case:
    CREATE TABLE orders (id TEXT PRIMARY KEY, item TEXT, amount REAL CHECK (amount >= 0))
  A later record with the same ID replaces the row, and TABLE_versions keeps each version. A record that is no JSON \
object, has no ID or breaks a constraint goes into TABLE_rejects.

After a crash or a restore:
  Run the same command again. The position is saved in one transaction with the rows.

Exit codes (`netchan --help` has all):
  0 also if records were rejected, unless all were. 3 after a gap, 4 after a roll-back.

Examples:
  netchan load sales shop.db --key-field id
  netchan load build7:4747/sales shop.db --key-field id --table events --wait 30s
  netchan load sales shop.db --key-field id --all --join build7:4747 --cursor shop
  netchan load 'sales*' shop.db --key-field user.id --table users --follow
  netchan load sales shop.db --key-field id --table berlin --filter \"json.shop == 'Berlin'\"
  netchan load sales shop.db --key-field id --by event-time   # the newest event of an ID wins
  netchan load sales shop.db --key-field id --from-start      # brings back deleted rows
  netchan load sales shop.db --key-field id --decimal-comma
  netchan load sales shop.db --key-field id --decimal-point";

/// Load a channel's JSON records into a SQLite table, one row for each ID
///
/// Loads the records that earlier runs have not loaded, from the first one on, and ends at the current end of the channel. The database and
/// the table are created if they do not exist. `netchan send --csv` makes JSON records of the rows of a CSV file. For another database, see
/// `netchan recv --exec`.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = LOAD_HELP, mut_arg("join", |join| join.help("With --all: the cluster of the node at ADDR; can be repeated").long_help(None)))]
pub(crate) struct Load {
    /// Channel: NAME, HOST:PORT/NAME or @PLACE/NAME; a PATTERN such as 'orders/*' for several, which share their IDs
    #[arg(value_name = "CHANNEL")]
    pub(crate) target: String,
    /// File of the SQLite database
    pub(crate) database: PathBuf,
    /// Field that has the ID of a record, in any case: id, user.id
    #[arg(long, value_name = "FIELD")]
    pub(crate) key_field: FieldPath,
    /// Name of the table [default: that of the channel, with _ for / and other signs]
    ///
    /// A pattern needs it. Several commands can load different channels into one table.
    #[arg(long, value_name = "TABLE", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) table: Option<String>,
    /// Keep running, and load new records as they come, until the channel is sealed
    #[arg(long)]
    pub(crate) follow: bool,
    /// Load the channels of all nodes of the cluster. See docs/collecting.md
    #[arg(long)]
    pub(crate) all: bool,
    /// Show in this cursor how far the table is, for `netchan retire`. See docs/fleets.md
    #[arg(long, value_name = "CURSOR", value_parser = super::recv::cursor, hide_short_help = true)]
    pub(crate) cursor: Option<netchan::CursorName>,
    /// Load only records that match; docs/filters.md has the syntax
    ///
    /// A run with a new filter begins with the first record.
    #[arg(long = "filter", value_name = "FILTER", value_parser = filter::parse)]
    pub(crate) filters: Vec<Filter>,
    /// Timestamp by which the newest version of a row is chosen [default: time]
    ///
    /// Later runs keep it. See docs/load.md.
    #[arg(long, value_name = "CLOCK", value_enum)]
    pub(crate) by: Option<By>,
    /// Accept texts such as 4,50 and 1.234,50 in columns for numbers
    ///
    /// 2,500 is then 2.5, and 2.500 is rejected. Later runs keep the option. See docs/load.md.
    #[arg(long)]
    pub(crate) decimal_comma: bool,
    /// Drop the --decimal-comma of earlier runs
    #[arg(long, conflicts_with = "decimal_comma", hide_short_help = true)]
    pub(crate) decimal_point: bool,
    /// Begin with the first record again, so that deleted rows come back and new columns are filled
    ///
    /// This overwrites values that you have edited in the table.
    #[arg(long)]
    pub(crate) from_start: bool,
    /// Time to wait for a node or channel that is missing: 30s, 5m
    ///
    /// Without it the command fails at once, or waits forever with --follow.
    #[arg(long, value_name = "TIME", value_parser = duration_or_zero, help_heading = CONNECTION)]
    pub(crate) wait: Option<Duration>,
    #[command(flatten)]
    pub(crate) cluster: Cluster,
    #[command(flatten)]
    pub(crate) home: Home,
}
