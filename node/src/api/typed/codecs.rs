//! The methods by which each builder chooses a codec.

use super::TypedBuilder;
use crate::api::{
    LookupBuilder, PartitionedBuilder, PatternBuilder, ReceiverBuilder, SenderBuilder, WorkerBuilder,
};
use crate::driver::Runtime;
use crate::typed::Codec;

macro_rules! codecs {
    ($($builder:ident),*) => {$(
        impl<Rt: Runtime> $builder<Rt> {
            /// Uses values of type `T`, encoded as [JSON](crate::typed::Json). Filters and other languages can read them, and
            /// stored values stay readable when `T` gains a field that is optional or has a default.
            #[cfg(feature = "json")]
            pub fn json<T>(self) -> TypedBuilder<$builder<Rt>, T>
            where
                T: serde::Serialize + serde::de::DeserializeOwned + 'static,
            {
                self.typed_as(crate::typed::Json)
            }

            /// Uses values of type `T`, encoded as [postcard](crate::typed::Postcard). It is the smallest and fastest codec, for
            /// types that never change. For all others use `json`, from the feature of that name.
            ///
            /// After a change of its fields, `T` refuses the stored values with [`ErrorKind::Decode`](crate::ErrorKind::Decode).
            /// An enum may gain variants at its end. Types with the serde attributes `tag`, `untagged` or `skip_serializing_if` are sent, but cannot
            /// be read.
            #[cfg(feature = "postcard")]
            pub fn typed<T>(self) -> TypedBuilder<$builder<Rt>, T>
            where
                T: serde::Serialize + serde::de::DeserializeOwned + 'static,
            {
                self.typed_as(crate::typed::Postcard)
            }

            /// Uses values of type `T`, encoded by `codec`.
            pub fn typed_as<T: 'static>(self, codec: impl Codec<T>) -> TypedBuilder<$builder<Rt>, T> {
                TypedBuilder::new(self, codec)
            }
        }
    )*};
}

codecs!(SenderBuilder, PartitionedBuilder, ReceiverBuilder, PatternBuilder, WorkerBuilder, LookupBuilder);
