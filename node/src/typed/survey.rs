//! Walks over a value to learn what its encoding does not keep: the names and types of its parts, and floats that are no numbers.

use std::fmt::{self, Display};

use serde::ser::{self, Serialize};

use super::CodecError;

/// The findings of a walk.
#[derive(Clone, Copy, Default)]
pub(super) struct Survey {
    /// A hash of the value's fields and variants, and of the types in them (NC-VAL-030).
    pub(super) shape: u64,
    /// The value has a field or a variant.
    pub(super) has_parts: bool,
    /// It has NaN or an infinity.
    pub(super) has_non_finite: bool,
    is_human_readable: bool,
}

impl Survey {
    /// Surveys `value` as a codec sees it that is readable by people, or is not.
    #[inline]
    pub(super) fn of(value: &impl Serialize, is_human_readable: bool) -> Result<Survey, CodecError> {
        let mut survey = Survey { is_human_readable, ..Survey::default() };
        value.serialize(&mut survey).map_err(|Refusal(why)| why)?;
        Ok(survey)
    }

    /// Names are constants, so the compiler does most of this work.
    #[inline]
    fn add(&mut self, name: &str) {
        for chunk in name.as_bytes().chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.mix(u64::from_le_bytes(word));
        }
    }

    #[inline]
    fn mix(&mut self, word: u64) {
        self.shape = (self.shape.rotate_left(23) ^ word).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    }

    #[inline]
    fn add_part(&mut self, name: &str) -> &mut Survey {
        self.has_parts = true;
        self.add(name);
        self
    }

    /// The names alone would add up alike in a list whose variants the reader has in another order.
    #[inline]
    fn add_variant(&mut self, index: u32, name: &str) -> &mut Survey {
        self.mix(index.into());
        self.add_part(name)
    }

    #[inline]
    fn elements(&mut self, kind: &str) -> Elements<'_> {
        self.add(kind);
        Elements { before: self.shape, sum: 0, survey: self }
    }
}

/// The error of a value's own `serialize`.
#[derive(Debug)]
pub(super) struct Refusal(CodecError);

impl Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for Refusal {}

impl ser::Error for Refusal {
    fn custom<T: Display>(why: T) -> Refusal {
        Refusal(CodecError::new(why))
    }
}

type Walked<T = ()> = Result<T, Refusal>;

macro_rules! leaves {
    ($($method:ident($type:ty) = $name:literal,)*) => {$(
        #[inline]
        fn $method(self, _: $type) -> Walked {
            self.add($name);
            Ok(())
        }
    )*};
}

impl<'a> ser::Serializer for &'a mut Survey {
    type Ok = ();
    type Error = Refusal;
    type SerializeSeq = Elements<'a>;
    type SerializeMap = Elements<'a>;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    leaves! {
        serialize_bool(bool) = "bool",
        serialize_i8(i8) = "i8",
        serialize_i16(i16) = "i16",
        serialize_i32(i32) = "i32",
        serialize_i64(i64) = "i64",
        serialize_i128(i128) = "i128",
        serialize_u8(u8) = "u8",
        serialize_u16(u16) = "u16",
        serialize_u32(u32) = "u32",
        serialize_u64(u64) = "u64",
        serialize_u128(u128) = "u128",
        serialize_char(char) = "char",
        serialize_str(&str) = "str",
        serialize_bytes(&[u8]) = "bytes",
        serialize_unit_struct(&'static str) = "unit",
    }

    #[inline]
    fn serialize_f32(self, value: f32) -> Walked {
        self.has_non_finite |= !value.is_finite();
        self.add("f32");
        Ok(())
    }

    #[inline]
    fn serialize_f64(self, value: f64) -> Walked {
        self.has_non_finite |= !value.is_finite();
        self.add("f64");
        Ok(())
    }

    #[inline]
    fn collect_str<T: Display + ?Sized>(self, _: &T) -> Walked {
        self.serialize_str("")
    }

    #[inline]
    fn serialize_unit(self) -> Walked {
        self.serialize_unit_struct("")
    }

    #[inline]
    fn serialize_none(self) -> Walked {
        self.add("none");
        Ok(())
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Walked {
        self.add("some");
        value.serialize(self)
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Walked {
        self.has_parts = true;
        value.serialize(self)
    }

    #[inline]
    fn serialize_unit_variant(self, _: &'static str, index: u32, variant: &'static str) -> Walked {
        self.add_variant(index, variant);
        Ok(())
    }

    #[inline]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        index: u32,
        variant: &'static str,
        value: &T,
    ) -> Walked {
        value.serialize(self.add_variant(index, variant))
    }

    #[inline]
    fn serialize_seq(self, _: Option<usize>) -> Walked<Elements<'a>> {
        Ok(self.elements("seq"))
    }

    #[inline]
    fn serialize_map(self, _: Option<usize>) -> Walked<Elements<'a>> {
        Ok(self.elements("map"))
    }

    #[inline]
    fn serialize_tuple(self, _: usize) -> Walked<Self> {
        Ok(self.add_part("("))
    }

    #[inline]
    fn serialize_tuple_struct(self, _: &'static str, len: usize) -> Walked<Self> {
        self.serialize_tuple(len)
    }

    #[inline]
    fn serialize_tuple_variant(
        self,
        _: &'static str,
        index: u32,
        variant: &'static str,
        _: usize,
    ) -> Walked<Self> {
        Ok(self.add_variant(index, variant))
    }

    #[inline]
    fn serialize_struct(self, _: &'static str, len: usize) -> Walked<Self> {
        self.serialize_tuple(len)
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        _: &'static str,
        index: u32,
        variant: &'static str,
        _: usize,
    ) -> Walked<Self> {
        Ok(self.add_variant(index, variant))
    }

    #[inline]
    fn is_human_readable(&self) -> bool {
        self.is_human_readable
    }
}

macro_rules! fields {
    ($($trait:ident::$method:ident($($name:ident)?),)*) => {$(
        impl ser::$trait for &mut Survey {
            type Ok = ();
            type Error = Refusal;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Walked {
                $(self.add($name);)?
                value.serialize(&mut **self)
            }

            #[inline]
            fn end(self) -> Walked {
                self.add(")");
                Ok(())
            }
        }
    )*};
}

fields! {
    SerializeTuple::serialize_element(),
    SerializeTupleStruct::serialize_field(),
    SerializeTupleVariant::serialize_field(),
    SerializeStruct::serialize_field(name),
    SerializeStructVariant::serialize_field(name),
}

/// A sequence or a map. The shapes of its elements are added up, since a reader's hash map has them in another order.
pub(super) struct Elements<'a> {
    survey: &'a mut Survey,
    before: u64,
    sum: u64,
}

impl ser::SerializeSeq for Elements<'_> {
    type Ok = ();
    type Error = Refusal;

    #[inline]
    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Walked {
        value.serialize(&mut *self.survey)?;
        self.sum = self.sum.wrapping_add(self.survey.shape);
        self.survey.shape = self.before;
        Ok(())
    }

    #[inline]
    fn end(self) -> Walked {
        self.survey.mix(self.sum);
        Ok(())
    }
}

impl ser::SerializeMap for Elements<'_> {
    type Ok = ();
    type Error = Refusal;

    #[inline]
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Walked {
        key.serialize(&mut *self.survey)
    }

    #[inline]
    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Walked {
        ser::SerializeSeq::serialize_element(self, value)
    }

    #[inline]
    fn end(self) -> Walked {
        ser::SerializeSeq::end(self)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, HashMap};

    use super::*;

    fn shape(value: impl Serialize) -> u64 {
        Survey::of(&value, false).unwrap().shape
    }

    // NC-VAL-030
    #[test]
    fn a_shape_is_the_hash_of_the_spec() {
        assert_eq!(shape((7_u8, vec![Some("a"), None], Ok::<_, ()>(1.5_f32))), 0xcf0c_fa3b_95c5_70e9);
    }

    #[test]
    fn a_newtype_has_a_field_and_swapped_variants_differ_in_a_list() {
        struct Variant(u32, &'static str);
        impl Serialize for Variant {
            fn serialize<S: ser::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_unit_variant("Side", self.0, self.1)
            }
        }
        assert_ne!(
            shape(vec![Variant(0, "Buy"), Variant(1, "Sell")]),
            shape(vec![Variant(0, "Sell"), Variant(1, "Buy")])
        );
        let mut survey = Survey::default();
        ser::Serializer::serialize_newtype_struct(&mut survey, "Celsius", &20_u32).unwrap();
        assert!(survey.has_parts);
    }

    #[test]
    fn a_shape_has_types_and_variants_but_neither_values_nor_the_order_of_a_map() {
        assert_eq!(shape((1_u32, "a")), shape((2_u32, String::new())));
        assert_ne!(shape((1_u32, 1_i32)), shape((1_i32, 1_u32)));
        assert_ne!(shape(Ok::<u8, u8>(1)), shape(Err::<u8, u8>(1)));
        assert_ne!(shape(vec![(1_u32,)]), shape(vec![(1_i32,)]));
        let entries = (0..100).map(|key| (key, (key % 3 == 0).then_some(key)));
        assert_eq!(shape(HashMap::<_, _>::from_iter(entries.clone())), shape(BTreeMap::from_iter(entries)));
    }
}
