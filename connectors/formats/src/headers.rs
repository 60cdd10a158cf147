//! Names of the headers that say how a record was read.

/// The header of a record that ended its input without a delimiter. Its value is empty.
pub const UNTERMINATED: &str = "unterminated";

/// The header of a record that a file of CSV or JSON Lines had when it took the place of an earlier version. Its value is the file's path.
pub const MAY_REPEAT: &str = "may-repeat";

/// The header of a JSON record whose event time is that of an earlier one. Its value is empty.
pub const TIME_INHERITED: &str = "time-inherited";

/// The header of a line that is no record as the options describe them, or of the path of a file that has none. Its value says why.
pub const INVALID: &str = "invalid-line";

/// The header of the first record after lines that may be lost. Its value is the path of their file.
pub const AFTER_LOSS: &str = "after-loss";
/// Another header of that record: about when the last line before the lost ones was written.
pub const LOST_SINCE: &str = "lost-since";
