//! Serialises the application's types to a `Struct`, with the data model of `serde_json`.

use super::{encoder::StructEncoder, tree};
use serde::ser::{self, Serialize};
use std::fmt;

/// Returns `None` if the value cannot be stored. Only then is it serialised a second time, for the error message.
pub(super) fn serialize<T: Serialize + ?Sized>(value: &T, encoder: &mut StructEncoder) -> Option<()> {
    value.serialize(Value { encoder, role: Role::Value }).ok()
}

#[derive(Debug, thiserror::Error)]
#[error("the value cannot be stored")]
struct Refused;

impl ser::Error for Refused {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Refused
    }
}

type Written<T = ()> = Result<T, Refused>;

#[derive(Clone, Copy, PartialEq)]
enum Role {
    Value,
    /// The key of a map.
    Name,
    /// The JSON text inside a `RawValue`, or inside a `Number` of arbitrary precision.
    JsonText,
}

struct Value<'e> {
    encoder: &'e mut StructEncoder,
    role: Role,
}

impl<'e> Value<'e> {
    /// Writes a value inside an object or a list. As the key of a map, it is formatted as JSON.
    #[inline]
    fn scalar(self, value: impl Serialize, write: impl FnOnce(&mut StructEncoder)) -> Written {
        match self.role {
            Role::Value if self.encoder.is_open() => write(self.encoder),
            Role::Name => match serde_json::to_string(&value) {
                Ok(name) if name != "null" => self.encoder.name(&name),
                _ => return Err(Refused),
            },
            _ => return Err(Refused),
        }
        Ok(())
    }

    #[inline]
    fn integer(self, number: i128) -> Written {
        let is_exact = i64::try_from(number).map_or_else(
            |_| u64::try_from(number).is_ok_and(|number| number as f64 as i128 == number.into()),
            |number| number.unsigned_abs() <= 1 << 53 || number as f64 as i128 == number.into(),
        );
        if !is_exact && self.role == Role::Value {
            return Err(Refused);
        }
        let double = i64::try_from(number).map_or_else(|_| number as f64, |number| number as f64);
        self.scalar(number, |encoder| encoder.number(double))
    }

    #[inline]
    fn float(self, number: impl Serialize + Into<f64> + Copy) -> Written {
        let double = number.into();
        self.scalar(
            number,
            |encoder| if double.is_finite() { encoder.number(double) } else { encoder.null() },
        )
    }

    #[inline]
    fn object(self, ends: u8) -> Written<Children<'e>> {
        (self.role == Role::Value && self.encoder.can_nest()).then_some(()).ok_or(Refused)?;
        self.encoder.begin_object();
        Ok(Children { encoder: self.encoder, ends })
    }

    fn list(self, ends: u8) -> Written<Children<'e>> {
        let is_allowed = self.role == Role::Value && self.encoder.is_open() && self.encoder.can_nest();
        is_allowed.then_some(()).ok_or(Refused)?;
        self.encoder.begin_list();
        Ok(Children { encoder: self.encoder, ends })
    }

    /// Begins the object whose only field holds the content of a variant.
    fn variant(self, name: &str) -> Written<Self> {
        let encoder = self.object(1)?.encoder;
        encoder.name(name);
        Ok(Value { encoder, role: Role::Value })
    }
}

macro_rules! integers {
    ($($method:ident: $integer:ty),*) => {$(
        #[inline]
        fn $method(self, number: $integer) -> Written {
            self.integer(number.into())
        }
    )*};
}

impl<'e> ser::Serializer for Value<'e> {
    type Ok = ();
    type Error = Refused;
    type SerializeSeq = Children<'e>;
    type SerializeTuple = Children<'e>;
    type SerializeTupleStruct = Children<'e>;
    type SerializeTupleVariant = Children<'e>;
    type SerializeMap = Children<'e>;
    type SerializeStruct = Children<'e>;
    type SerializeStructVariant = Children<'e>;

    integers!(
        serialize_i8: i8, serialize_i16: i16, serialize_i32: i32, serialize_i64: i64, serialize_i128: i128,
        serialize_u8: u8, serialize_u16: u16, serialize_u32: u32, serialize_u64: u64
    );

    fn serialize_u128(self, number: u128) -> Written {
        self.integer(number.try_into().map_err(|_| Refused)?)
    }

    #[inline]
    fn serialize_bool(self, truth: bool) -> Written {
        self.scalar(truth, |encoder| encoder.bool(truth))
    }

    fn serialize_f32(self, number: f32) -> Written {
        self.float(number)
    }

    #[inline]
    fn serialize_f64(self, number: f64) -> Written {
        self.float(number)
    }

    fn serialize_char(self, character: char) -> Written {
        self.serialize_str(character.encode_utf8(&mut [0; 4]))
    }

    #[inline]
    fn serialize_str(self, text: &str) -> Written {
        match self.role {
            Role::Value => self.scalar(text, |encoder| encoder.text(text)),
            Role::Name => {
                self.encoder.name(text);
                Ok(())
            }
            Role::JsonText => write_json(text, self.encoder),
        }
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Written {
        self.collect_seq(bytes)
    }

    fn serialize_none(self) -> Written {
        self.serialize_unit()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Written {
        if self.role == Role::Value { value.serialize(self) } else { Err(Refused) }
    }

    fn serialize_unit(self) -> Written {
        self.scalar((), StructEncoder::null)
    }

    fn serialize_unit_struct(self, _: &str) -> Written {
        self.serialize_unit()
    }

    fn serialize_unit_variant(self, _: &str, _: u32, variant: &str) -> Written {
        self.serialize_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Written {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        _: u32,
        variant: &str,
        value: &T,
    ) -> Written {
        let mut object = self.object(1)?;
        object.field(variant, value)?;
        object.finish()
    }

    fn serialize_seq(self, _: Option<usize>) -> Written<Children<'e>> {
        self.list(1)
    }

    fn serialize_tuple(self, _: usize) -> Written<Children<'e>> {
        self.list(1)
    }

    fn serialize_tuple_struct(self, _: &str, _: usize) -> Written<Children<'e>> {
        self.list(1)
    }

    fn serialize_tuple_variant(self, _: &str, _: u32, variant: &str, _: usize) -> Written<Children<'e>> {
        self.variant(variant)?.list(2)
    }

    fn serialize_map(self, _: Option<usize>) -> Written<Children<'e>> {
        self.object(1)
    }

    #[inline]
    fn serialize_struct(self, name: &str, _: usize) -> Written<Children<'e>> {
        if self.role == Role::Value && name.starts_with(tree::SERDE_JSON_PREFIX) {
            return Ok(Children { encoder: self.encoder, ends: 0 });
        }
        self.object(1)
    }

    fn serialize_struct_variant(self, _: &str, _: u32, variant: &str, _: usize) -> Written<Children<'e>> {
        self.variant(variant)?.object(2)
    }
}

#[cold]
fn write_json(text: &str, encoder: &mut StructEncoder) -> Written {
    let json: serde_json::Value = serde_json::from_str(text).map_err(|_| Refused)?;
    match json.as_number() {
        // A number of arbitrary precision would serialise as its text again.
        Some(number) => match (number.as_i128(), number.as_f64()) {
            (Some(integer), _) => Value { encoder, role: Role::Value }.integer(integer),
            (None, Some(double)) if number.is_f64() => Value { encoder, role: Role::Value }.float(double),
            _ => Err(Refused),
        },
        None => json.serialize(Value { encoder, role: Role::Value }),
    }
}

/// The fields of an object or the items of a list.
struct Children<'e> {
    encoder: &'e mut StructEncoder,
    /// The number of containers that end with this one: two in a variant, and none around JSON text.
    ends: u8,
}

impl Children<'_> {
    #[inline]
    fn write<T: Serialize + ?Sized>(&mut self, role: Role, value: &T) -> Written {
        value.serialize(Value { encoder: self.encoder, role })
    }

    #[inline]
    fn field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Written {
        if self.ends == 0 {
            return self.write(Role::JsonText, value);
        }
        self.encoder.name(name);
        self.write(Role::Value, value)
    }

    fn finish(self) -> Written {
        (0..self.ends).for_each(|_| self.encoder.end());
        Ok(())
    }
}

/// Implements one of serde's traits for containers, with the methods in braces.
macro_rules! container {
    ($($name:ident { $($methods:tt)* })*) => {$(
        impl ser::$name for Children<'_> {
            type Ok = ();
            type Error = Refused;

            $($methods)*

            fn end(self) -> Written {
                self.finish()
            }
        }
    )*};
}

macro_rules! child {
    ($method:ident, $role:ident) => {
        fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
            self.write(Role::$role, value)
        }
    };
}

macro_rules! named_child {
    () => {
        #[inline]
        fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Written {
            self.field(name, value)
        }
    };
}

container! {
    SerializeSeq { child!(serialize_element, Value); }
    SerializeTuple { child!(serialize_element, Value); }
    SerializeTupleStruct { child!(serialize_field, Value); }
    SerializeTupleVariant { child!(serialize_field, Value); }
    SerializeMap { child!(serialize_key, Name); child!(serialize_value, Value); }
    SerializeStruct { named_child!(); }
    SerializeStructVariant { named_child!(); }
}
