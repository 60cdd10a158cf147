//! Senders and receivers of values instead of bytes.

mod append;
mod builder;
mod codecs;
mod lookup;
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
use crate::api::sender::Sender;
use crate::typed::Form;

/// A sender or receiver of values. It dereferences to the sender or receiver of bytes, for everything that
/// does not concern values: flushing, sealing, positions, events. Made by [`TypedBuilder::open`]. `H` is that sender or
/// receiver: `Typed<Receiver, Order>`.
///
/// Methods that only `H` has take and return bytes as they are stored, such as `poll_recv_batch`. If the handle encrypts, those that
/// would store bytes fail with [`ErrorKind::Content`](crate::ErrorKind::Content).
///
/// A typed sender is cheap to clone.
///
/// # Examples
/// `json` needs the feature of that name. `typed` uses postcard, a binary format that is on by default.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::Node::builder().in_memory().start().await?;
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Order {
///     item: String,
///     cents: u32,
/// }
///
/// let sender = node.sender("orders").json::<Order>().open().await?;
/// let mut receiver = node.receiver("orders").json::<Order>().open().await?;
///
/// sender.send(&Order { item: "coffee".into(), cents: 320 }).await?;
/// assert_eq!(receiver.recv().await?.ok_or("sealed")?.value.cents, 320);
/// # Ok(()) }
/// ```
pub struct Typed<H, T> {
    pub(super) handle: H,
    pub(super) form: Form<T>,
    /// If the form encrypts, the program sees this twin of `handle`, which refuses payloads.
    guarded: Option<Box<H>>,
}

impl<H, T: 'static> Typed<H, T> {
    fn new(handle: H, form: Form<T>) -> Typed<H, T> {
        Typed { handle, form, guarded: None }
    }

    /// For a handle that can store payloads. `guard` makes its twin that refuses them.
    fn guarded(handle: H, form: Form<T>, guard: impl FnOnce(&H) -> H) -> Typed<H, T> {
        Typed { guarded: form.encrypts().then(|| Box::new(guard(&handle))), handle, form }
    }

    fn of_sender(sender: &Sender, form: Form<T>) -> Typed<H, T>
    where
        H: From<Sender>,
    {
        Typed::guarded(sender.clone().into(), form, |_| sender.refusing_bytes().into())
    }

    /// Returns the sender or receiver of bytes, which neither encodes nor encrypts.
    #[must_use]
    pub fn into_inner(self) -> H {
        self.handle
    }
}

impl<H, T: 'static> Deref for Typed<H, T> {
    type Target = H;

    fn deref(&self) -> &H {
        self.guarded.as_deref().unwrap_or(&self.handle)
    }
}

impl<H, T: 'static> DerefMut for Typed<H, T> {
    fn deref_mut(&mut self) -> &mut H {
        self.guarded.as_deref_mut().unwrap_or(&mut self.handle)
    }
}

impl<H: Clone, T> Clone for Typed<H, T> {
    fn clone(&self) -> Typed<H, T> {
        Typed { handle: self.handle.clone(), form: self.form.clone(), guarded: self.guarded.clone() }
    }
}

impl<H: fmt::Debug, T: 'static> fmt::Debug for Typed<H, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Typed").field("handle", &self.handle).field("form", &self.form).finish()
    }
}
