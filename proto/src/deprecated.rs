//! Old public names of this crate, each forwarding to the one that replaced it.
#![allow(missing_docs, clippy::missing_errors_doc, clippy::must_use_candidate)] // the notes name what is documented

mod requests;

use crate::conn::Connection;
use crate::filter::{Filter, TooCostly, View};
use crate::settings::{LogOptions, Setting, Settings};

#[doc(hidden)]
#[deprecated(note = "use `conn::auth`")]
pub mod auth {
    pub use crate::conn::auth::*;
}

#[doc(hidden)]
#[deprecated(note = "use `subscription::awaited`")]
pub mod awaited {
    pub use crate::subscription::awaited::*;
}

#[doc(hidden)]
#[deprecated(note = "use `subscription::backoff`")]
pub mod backoff {
    pub use crate::subscription::backoff::*;
}

#[doc(hidden)]
#[deprecated(note = "use `batch::compression`")]
pub mod compression {
    pub use crate::batch::compression::*;
}

#[doc(hidden)]
#[deprecated(note = "use `batch::digest`")]
pub mod digest {
    pub use crate::batch::digest::*;
}

#[doc(hidden)]
#[deprecated(note = "use `batch::BatchStream`")]
pub mod inflow {
    pub type Inflow = crate::batch::BatchStream;
}

#[doc(hidden)]
#[deprecated(note = "use `batch::known_headers`")]
pub mod meaning {
    pub use crate::batch::known_headers::*;
}

#[doc(hidden)]
#[deprecated(note = "use `batch::record`")]
pub mod record {
    pub use crate::batch::record::*;
}

#[doc(hidden)]
#[deprecated(note = "use `filter::apply`")]
pub mod sift {
    pub use crate::filter::apply::{
        FilterBatchesError as SiftError, Filtered as Sifted, Skip, filter_batches as sift,
    };
}

impl Filter {
    #[doc(hidden)]
    #[deprecated(note = "use `evaluate`")]
    pub fn judge(&self, record: &View<'_>) -> (Result<bool, TooCostly>, u64) {
        self.evaluate(record)
    }
}

impl Settings {
    #[doc(hidden)]
    #[deprecated(note = "use `apply_to`")]
    pub fn over(&self, options: &LogOptions) -> LogOptions {
        self.apply_to(options)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `match_options`")]
    pub fn are_of(&self, options: &LogOptions) -> bool {
        self.match_options(options)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `set`")]
    pub fn say(&mut self, setting: Setting, value: u64) -> bool {
        self.set(setting, value)
    }
}

impl Connection {
    #[doc(hidden)]
    #[deprecated(note = "use `read_would_block`")]
    pub fn nothing_came(&mut self) {
        self.read_would_block();
    }

    #[doc(hidden)]
    #[deprecated(note = "use `is_output_full`")]
    pub fn is_clogged(&self) -> bool {
        self.is_output_full()
    }
}
