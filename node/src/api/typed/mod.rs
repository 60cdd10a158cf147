//! Senders and receivers of values instead of bytes.

mod builder;
mod pattern;
mod receive;
#[cfg(feature = "serde")]
mod run;
mod send;
mod work;

use std::fmt;
use std::ops::{Deref, DerefMut};

pub use self::builder::TypedBuilder;
pub use self::pattern::TypedPatternReceiver;
#[cfg(feature = "sink")]
pub use self::send::ValueSink;
pub use self::work::TypedJob;
use crate::typed::Form;

/// A sender or receiver of values. It dereferences to the sender or receiver of bytes, for everything that
/// does not concern values: flushing, sealing, positions, events. Made by [`TypedBuilder::open`]. `H` is that sender or
/// receiver: `Typed<Receiver, Order>`.
///
/// A typed sender is cheap to clone.
pub struct Typed<H, T> {
    pub(super) handle: H,
    pub(super) form: Form<T>,
}

impl<H, T: 'static> Typed<H, T> {
    /// Returns the sender or receiver of bytes.
    #[must_use]
    pub fn into_inner(self) -> H {
        self.handle
    }
}

impl<H, T: 'static> Deref for Typed<H, T> {
    type Target = H;

    fn deref(&self) -> &H {
        &self.handle
    }
}

impl<H, T: 'static> DerefMut for Typed<H, T> {
    fn deref_mut(&mut self) -> &mut H {
        &mut self.handle
    }
}

impl<H: Clone, T> Clone for Typed<H, T> {
    fn clone(&self) -> Typed<H, T> {
        Typed { handle: self.handle.clone(), form: self.form.clone() }
    }
}

impl<H: fmt::Debug, T: 'static> fmt::Debug for Typed<H, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Typed").field("handle", &self.handle).field("form", &self.form).finish()
    }
}
