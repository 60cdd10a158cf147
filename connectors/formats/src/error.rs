//! The error for input or an option that cannot be read.

/// A piece of input is no valid record, or the text of an option is invalid. The next piece can be read all the same.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Error {
    kind: ErrorKind,
    text: String,
}

/// The cause of an [`Error`], as far as other options may avoid it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The text itself has to be corrected.
    Malformed,
    /// The field of the event time has another value.
    BadTime {
        /// The text of an [`EventTime`](crate::EventTime) with the unit that would fit it.
        meant: Option<String>,
    },
    /// The input is JSON Lines, and not CSV.
    NotCsv,
    /// A row has more fields than [`MAX_COLUMNS`](crate::csv::MAX_COLUMNS).
    TooManyFields,
    /// The names of the columns lack that of the key.
    NoKeyColumn,
    /// A row comes before the header.
    NoHeader,
    /// A row has the name of the key's column, but is taken as a title.
    Title,
    /// The key of a row shows it to be a line of totals, or a footer.
    Totals,
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, text: impl Into<String>) -> Error {
        Error { kind, text: text.into() }
    }

    pub(crate) fn malformed(text: impl Into<String>) -> Error {
        Error::new(ErrorKind::Malformed, text)
    }

    pub(crate) fn with_text(&self, text: String) -> Error {
        Error::new(self.kind.clone(), text)
    }

    /// Returns its cause.
    pub fn kind(&self) -> &ErrorKind {
        &self.kind
    }
}

#[doc(hidden)]
impl From<String> for Error {
    fn from(text: String) -> Error {
        Error::malformed(text)
    }
}

#[doc(hidden)]
impl From<&str> for Error {
    fn from(text: &str) -> Error {
        Error::malformed(text)
    }
}
