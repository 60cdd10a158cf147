#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

pub mod csv;
pub mod headers;

mod encoder;
mod error;
mod escape;
mod field_path;
mod line_times;
mod loss;
mod records;
mod split;
mod template;
mod warning;

// Hidden items serve netchan's own crates, and may change in any release.
#[doc(hidden)]
pub mod encoding;
#[doc(hidden)]
pub mod fixture;
#[doc(hidden)]
pub mod json;
#[doc(hidden)]
pub mod spelling;
#[doc(hidden)]
pub mod time;

pub use self::encoder::{Encoder, Style};
#[doc(inline)]
pub use self::encoding::Utf8Reader;
pub use self::error::{Error, ErrorKind};
pub use self::escape::{Escape, is_control};
pub use self::field_path::FieldPath;
pub use self::line_times::{Counts, LineTimes, YEAR_1970, own_time};
pub use self::loss::Loss;
pub use self::records::{Built, LineFormat, RecordBuilder, RecordDefaults};
pub use self::split::{Chunk, FirstLine, Found, InputError, MAX_MEASURED, Piece, Split, Splitter};
pub use self::template::Template;
#[doc(inline)]
pub use self::time::EventTime;
pub use self::warning::Warning;
