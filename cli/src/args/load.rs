//! The command line of `netchan load`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use netchan::Filter;

use super::field_path::FieldPath;
use super::filter;
use super::options::{CONNECTION, Home};
use super::recv::By;
use super::units::duration_or_zero;

const LOAD_HELP: &str = "\
The table:
  A new table has the columns id and body, which is the record's JSON: SELECT body ->> 'item' FROM orders.
  For columns of your own, create the table first:
    CREATE TABLE orders (id TEXT PRIMARY KEY, item TEXT, amount REAL CHECK (amount >= 0))
  Each column gets the field of its name, in any case, and body all of them. The ID goes into the column that is named as FIELD, or \
else into id; that must be the primary key or unique. Another INTEGER PRIMARY KEY is left to SQLite. Values of CSV files are texts. A column for numbers converts them, \
and rejects a record with a text that is not a number, such as n/a; see --decimal-comma. An INTEGER column takes true and false as 1 and 0. NaN and Infinity without quotes in JSON become null.

IDs that come again:
  IDs are compared as texts, without the spaces around them: 7, \"7\", 7.0 and \"7.0\" are one ID. 007 is another, unless the column is for numbers.
  A record with the same values is a repeat, and changes nothing, even if you have deleted the row. The order of its fields and the case of their names do not matter. So that CSV matches JSON, the number 5 is the same as \"5.0\" and \"5,0\", true as \"TRUE\", and null as \"\" and as a missing field.
  A record with other values replaces the whole row, with a notice (after ten in a minute, they are only counted). Columns that neither it nor the version before has a field for keep their values. TABLE_versions keeps each version that has come.
  When `send --follow` sends a .csv or .jsonl file again whole, it says so in the header may-repeat. A row that has come from it before then undoes no correction that came from elsewhere: to change such a row back, append it. An edit of the file can be taken back by another edit. \
A copy under another name is a new file. So is one that is renamed and edited at once, and an export with a new name that has all earlier rows again. Its rows replace the earlier ones, and so does a row that differs in any field, such as the date of its export. With --file-header file, a warning names those that undo a correction.

Rejected records:
  A record that `send --mark-invalid` has marked, is no JSON object, has no ID (NULL, N/A, None, NaN, \\N, -, undefined, errors such as #REF! and a rounded 4.00638E+12 are none) or breaks a constraint of the table (foreign keys are not checked) goes into TABLE_rejects, with the reason and a warning, \
and loading goes on. Equal ones share a row there, which counts them. One with an ID, also before a damaged part, is removed when a later record changes that ID's row (with --by event-time, unless that record is the older one), or its file is sent again and has a valid line for it last; delete the others yourself once they are repaired, also one that has no ID there since it may be two records, and the entry for lines that `send` has lost, as with a rotated file that was deleted too early. Those come back if a run with other options reads the channel again. Empty records are left out.

After a crash or a restore:
  Run the same command again. The position is saved in the database (in netchan_positions), in one transaction with the rows. A database \
that is restored from a backup or deleted, and a dropped TABLE, get what they lack from the channel, also while the command runs. A running command creates the table again with its columns and indexes, but not its triggers. \
Keep the empty index netchan_TABLE_index: it tells TABLE from a new one of that name. \
While another program has the database locked, the command waits.

Exit codes:
  0 also if records were rejected, unless all were. 3 if some had been deleted before they were loaded (a gap), 4 if the channel's node lost records that \
had been loaded. On SIGTERM it exits with 143.

Examples:
  netchan load sales shop.db --key-field id
  netchan load build7:4747/sales shop.db --key-field id --table events --wait 30s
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
#[command(after_long_help = LOAD_HELP)]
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
    /// Several commands can load different channels into one table.
    #[arg(long, value_name = "TABLE", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) table: Option<String>,
    /// Keep running, and load new records as they come, until the channel is sealed
    #[arg(long)]
    pub(crate) follow: bool,
    /// Load only records that match; `netchan help recv` has the syntax
    ///
    /// A run with a new filter, --by or --decimal-comma begins with the first record. A record that does not match changes no row, so filter by fields that corrections leave as they are.
    #[arg(long = "filter", value_name = "FILTER", value_parser = filter::parse)]
    pub(crate) filters: Vec<Filter>,
    /// Timestamp by which the newest version of a row is chosen [default: time]
    ///
    /// With `--by event-time`, versions can arrive in any order. Send them with `--event-time FIELD`, where FIELD is the time of the change. Between equal times, the order of sending decides. A version without a time of its own, or with one over a day in the future, replaces those that were sent before it, and takes over their time. The database keeps the option for later runs, unless they have `--by time`.
    #[arg(long, value_name = "CLOCK", value_enum)]
    pub(crate) by: Option<By>,
    /// Accept texts such as 4,50 and 1.234,50 in columns for numbers
    ///
    /// 4.50 and 1,234.50 are still accepted. A lone comma is always the decimal sign, so 2,500 is 2.5, with a warning: load files that have commas between thousands from another channel. A record with 2.500 is rejected, since that may be 2.5 or 2500. The database keeps the option for later runs, unless they have --decimal-point: give it again after restoring an older backup.
    #[arg(long)]
    pub(crate) decimal_comma: bool,
    /// Drop the --decimal-comma of earlier runs
    #[arg(long, conflicts_with = "decimal_comma", hide_short_help = true)]
    pub(crate) decimal_point: bool,
    /// Begin with the first record again, so that deleted rows come back and new columns are filled
    ///
    /// Each field of a record is written again, also where you have edited its column. Such rows are named, and count as changed.
    #[arg(long)]
    pub(crate) from_start: bool,
    /// Time to wait for a node or channel that is missing: 30s, 5m
    ///
    /// Without it the command fails at once, or waits forever with --follow.
    #[arg(long, value_name = "TIME", value_parser = duration_or_zero, help_heading = CONNECTION)]
    pub(crate) wait: Option<Duration>,
    #[command(flatten)]
    pub(crate) home: Home,
}
