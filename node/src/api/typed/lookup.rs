//! Lookups of values.

use bytes::Bytes;
use netchan_proto::wire::Select;

use super::{Typed, TypedBuilder};
use crate::api::lookup::Found;
use crate::api::time_limit::RunInTime;
use crate::api::{History, Lookup, LookupBuilder, Newest};
use crate::driver::Runtime;
use crate::error::Error;
use crate::typed::{Form, Value};

impl<Rt: Runtime, T: 'static> TypedBuilder<LookupBuilder<Rt>, T> {
    /// Returns the handle. See [`LookupBuilder::open`].
    ///
    /// # Errors
    /// Like [`LookupBuilder::open`]. Each lookup checks the channel's codec.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn open(self) -> Rt::Output<Result<Typed<Lookup<Rt>, T>, Error>> {
        Rt::try_run(async move {
            let (builder, form, wanted) = self.formed()?;
            Ok(Typed::new(builder.wanting(wanted).opened().await?, form))
        })
    }
}

impl<Rt: Runtime, T: Send + 'static> Typed<Lookup<Rt>, T> {
    /// Returns the newest value of a key. See [`Lookup::get`].
    ///
    /// # Errors
    /// Like [`Lookup::get`]; [`ErrorKind::Content`](crate::ErrorKind::Content) if the channel has another codec;
    /// [`ErrorKind::Decode`](crate::ErrorKind::Decode).
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Rt::Output<Result<Newest<Value<T>>, Error>> {
        let form = self.form.clone();
        self.handle.find(Select::Newest(Bytes::copy_from_slice(key.as_ref())), move |mut found| {
            Ok(Newest { record: values(&form, &mut found)?.pop(), position: found.position })
        })
    }

    /// Returns the values of a key. See [`Lookup::history`].
    ///
    /// # Errors
    /// Like [`get`](Self::get).
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn history(&self, key: impl AsRef<[u8]>) -> Rt::Output<Result<History<Value<T>>, Error>> {
        let form = self.form.clone();
        self.handle.find(Select::History(Bytes::copy_from_slice(key.as_ref())), move |mut found| {
            Ok(History { records: values(&form, &mut found)?, position: found.position })
        })
    }
}

fn values<T: 'static>(form: &Form<T>, found: &mut Found) -> Result<Vec<Value<T>>, Error> {
    found
        .take_current()
        .map(|record| Ok(Value { value: form.decode(&record, &found.name)?, record }))
        .collect()
}
