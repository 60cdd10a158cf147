//! Atomic appends of values.

use std::borrow::Borrow;

use netchan_proto::NewRecord;

use super::Typed;
use crate::api::sender::{Append, Sender};
use crate::api::{blocking, blocking::BlockingRuntime};
use crate::typed::Form;

impl<T: 'static> Typed<Sender, T> {
    /// Stores all of these values, or none. See [`Sender::append`].
    ///
    /// # Errors
    /// Like [`Sender::append`], and [`ErrorKind::Encode`](crate::ErrorKind::Encode): nothing was stored.
    pub fn append(&self, values: impl IntoIterator<Item = impl Borrow<T>>) -> Append {
        self.append_with(values.into_iter().map(|value| (value, NewRecord::default())))
    }

    /// Like [`append`](Self::append). Each value gets the key and the headers of its record, which must not have a payload.
    pub fn append_with(&self, values: impl IntoIterator<Item = (impl Borrow<T>, NewRecord)>) -> Append {
        append(&self.handle, &self.form, values)
    }
}

impl<Rt: BlockingRuntime, T: 'static> Typed<blocking::Sender<Rt>, T> {
    /// Prepares to store all of these values, or none. See [`blocking::Sender::append`].
    pub fn append(&self, values: impl IntoIterator<Item = impl Borrow<T>>) -> blocking::Append<Rt> {
        self.append_with(values.into_iter().map(|value| (value, NewRecord::default())))
    }

    /// Like [`append`](Self::append). Each value gets the key and the headers of its record, which must not have a payload.
    pub fn append_with(
        &self,
        values: impl IntoIterator<Item = (impl Borrow<T>, NewRecord)>,
    ) -> blocking::Append<Rt> {
        append(self.handle.inner(), &self.form, values).into()
    }
}

fn append<T: 'static>(
    sender: &Sender,
    form: &Form<T>,
    values: impl IntoIterator<Item = (impl Borrow<T>, NewRecord)>,
) -> Append {
    sender.append_by(|push| {
        values.into_iter().try_for_each(|(value, with)| {
            form.encoded(value.borrow(), Some(&with), sender.name(), &mut *push)
        })
    })
}
