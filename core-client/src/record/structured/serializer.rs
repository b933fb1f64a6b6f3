//! Serialises the application's types to a `Struct`, with the data model of `serde_json`.
//!
//! With `LABELS`, values that JSON lacks get a type label. Without it, only large integers do.

use super::output::{EXACT_SOME, EXACT_TYPE, Output, Style};
use super::{encoder::StructEncoder, json, labels, refused::Refused};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use hstreamdb_proto::label::{MAX_PLAIN_INTEGER, name};
use hstreamdb_proto::sql_value::struct_codec::write_plain_record;
use serde::ser::{self, Serialize};
use std::{any::type_name, mem, ptr};

/// The start of the names with which `serde_json` marks raw values and numbers of arbitrary precision.
const SERDE_JSON_PREFIX: &str = "$serde_json::";

/// The steps of a shape, besides names.
const NULL_STEP: u64 = 1;
const SOME_STEP: u64 = 2;
const ITEM_STEP: u64 = 3;
const END_STEP: u64 = 4;

pub(super) fn serialize<T: Serialize + ?Sized>(value: &T, encoder: &mut Output) -> Written {
    Value::<false>::new(encoder, Role::Value).write(value)
}

/// Serialises a typed record.
pub(super) fn serialize_labelled<T: Serialize + ?Sized>(value: &T, encoder: &mut Output) -> Written {
    Value::<true>::new(encoder, Role::Value).write(value)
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

struct Value<'e, const LABELS: bool> {
    encoder: &'e mut Output,
    role: Role,
    /// The name of the type that is being serialised. Before `write`, it is the type that contains the value.
    rust_type: &'static str,
    /// The number of `Some`s around the value.
    somes: u8,
}

impl<'e, const LABELS: bool> Value<'e, LABELS> {
    #[inline]
    fn new(encoder: &'e mut Output, role: Role) -> Self {
        Value { encoder, role, rust_type: "", somes: 0 }
    }

    #[inline]
    fn write<T: Serialize + ?Sized>(self, value: &T) -> Written {
        if LABELS && let Some(survey) = &mut self.encoder.survey {
            survey.note_value(self.rust_type, type_name::<T>(), ptr::from_ref(value).addr());
        }
        value.serialize(Value::<LABELS> { rust_type: if LABELS { type_name::<T>() } else { "" }, ..self })
    }

    /// Notes that the value is a struct or a variant.
    #[inline]
    fn derived(self) -> Self {
        if LABELS && let Some(survey) = &mut self.encoder.survey {
            survey.note_derived();
        }
        self
    }

    /// Returns whether the value can have a label, which a key and the record itself cannot.
    #[inline]
    fn is_in_record(&self) -> bool {
        self.role == Role::Value && self.encoder.is_open()
    }

    #[inline]
    fn takes_label(&self) -> bool {
        LABELS && self.is_in_record()
    }

    #[inline]
    fn is_exact(&self) -> bool {
        self.takes_label() && self.encoder.style == Style::Exact
    }

    fn label(self, label: &str, text: &str) -> Written {
        if self.is_exact() {
            self.encoder.text(&format!("\0{label} {text}"));
            return Ok(());
        }
        let object = self.object(1)?;
        object.encoder.name(label);
        object.encoder.text(text);
        object.finish_label()
    }

    /// Returns the error for a value that cannot have its role.
    #[cold]
    fn misplaced(&self) -> Refused {
        Refused::new(match self.role {
            Role::Name => "the key of a map must be a string, a number or a boolean",
            Role::JsonText => "expected JSON text",
            Role::Value => "a structured record must be a struct or a map",
        })
    }

    /// Writes a value inside an object or a list. As the key of a map, it is formatted as JSON.
    #[inline]
    fn scalar(self, value: impl Serialize, write: impl FnOnce(&mut StructEncoder)) -> Written {
        match self.role {
            Role::Value if self.encoder.is_open() => write(self.encoder),
            Role::Name => match serde_json::to_string(&value) {
                Ok(name) if name != "null" => self.encoder.name(&name),
                _ => return Err(self.misplaced()),
            },
            _ => return Err(self.misplaced()),
        }
        Ok(())
    }

    #[inline]
    fn integer(self, number: i128) -> Written {
        if number.unsigned_abs() > MAX_PLAIN_INTEGER.into() && self.is_in_record() {
            let label = if i64::try_from(number).is_ok() { name::INTEGER } else { name::DECIMAL };
            return self.label(label, &number.to_string());
        }
        let double = i64::try_from(number).map_or_else(|_| number as f64, |number| number as f64);
        self.scalar(number, |encoder| encoder.number(double))
    }

    #[inline]
    fn float(self, number: impl Serialize + Into<f64> + Copy) -> Written {
        let double: f64 = number.into();
        if !double.is_finite() {
            return Err(Refused::new(format_args!("{double} cannot be stored; use an Option, or a string")));
        }
        if LABELS && self.encoder.style != Style::Stored && self.is_in_record() && double.fract() == 0.0 {
            // JSON has one kind of number, so `2.0` may come back as `2` in a `serde_json::Value`.
            let is_json =
                self.is_exact() && self.rust_type.trim_start_matches('&').starts_with("serde_json::");
            return if is_json {
                self.integer(double as i128)
            } else {
                self.label(name::FLOAT, &format!("{double:?}"))
            };
        }
        self.scalar(number, |encoder| encoder.number(double))
    }

    /// Begins an object or a list.
    #[inline]
    fn container(self, ends: u8, begin: impl FnOnce(&mut StructEncoder)) -> Written<Children<'e, LABELS>> {
        if self.role != Role::Value {
            return Err(self.misplaced());
        }
        if !self.encoder.can_nest() {
            return Err(Refused::too_deep());
        }
        begin(self.encoder);
        Ok(self.children(ends))
    }

    #[inline]
    fn children(self, ends: u8) -> Children<'e, LABELS> {
        Children {
            encoder: self.encoder,
            owner: self.rust_type,
            ends,
            items: 0,
            last_shape: 0,
            last_name: None,
        }
    }

    #[inline]
    fn object(self, ends: u8) -> Written<Children<'e, LABELS>> {
        self.container(ends, StructEncoder::begin_object)
    }

    fn list(self, ends: u8) -> Written<Children<'e, LABELS>> {
        if self.encoder.is_open() {
            self.container(ends, StructEncoder::begin_list)
        } else {
            Err(self.misplaced())
        }
    }

    /// Begins the object whose only field holds the content of a variant.
    fn variant(self, name: &str) -> Written<Self> {
        let Children { encoder, owner, .. } = self.derived().object(1)?;
        if LABELS {
            encoder.note_name(name);
        }
        encoder.name(name);
        Ok(Value { rust_type: owner, ..Value::new(encoder, Role::Value) })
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

impl<'e, const LABELS: bool> ser::Serializer for Value<'e, LABELS> {
    type Ok = ();
    type Error = Refused;
    type SerializeSeq = Children<'e, LABELS>;
    type SerializeTuple = Children<'e, LABELS>;
    type SerializeTupleStruct = Children<'e, LABELS>;
    type SerializeTupleVariant = Children<'e, LABELS>;
    type SerializeMap = Children<'e, LABELS>;
    type SerializeStruct = Children<'e, LABELS>;
    type SerializeStructVariant = Children<'e, LABELS>;

    integers!(
        serialize_i8: i8, serialize_i16: i16, serialize_i32: i32, serialize_i64: i64, serialize_i128: i128,
        serialize_u8: u8, serialize_u16: u16, serialize_u32: u32, serialize_u64: u64
    );

    fn serialize_u128(self, number: u128) -> Written {
        match number.try_into() {
            Ok(number) => self.integer(number),
            Err(_) if self.is_in_record() => self.label(name::DECIMAL, &number.to_string()),
            Err(_) if LABELS => self.serialize_str(&number.to_string()),
            Err(_) => Err(self.misplaced()),
        }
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
        if self.takes_label()
            && let Some((label, text)) = labels::of_string(self.rust_type, text)
        {
            return self.label(label, &text);
        }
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
        if !self.takes_label() {
            return self.collect_seq(bytes);
        }
        if self.is_exact() {
            return self.label(name::BINARY, &BASE64_STANDARD.encode(bytes));
        }
        let mut content = self.variant(name::BINARY)?.object(2)?;
        content.field(name::BASE64, &BASE64_STANDARD.encode(bytes))?;
        content.field(name::SUBTYPE, "00")?;
        content.finish_label()
    }

    fn serialize_none(self) -> Written {
        self.serialize_unit()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Written {
        if self.role != Role::Value {
            return Err(self.misplaced());
        }
        if LABELS {
            self.encoder.note(SOME_STEP);
        }
        Value::<LABELS> { somes: self.somes.saturating_add(1), ..self }.write(value)
    }

    fn serialize_unit(self) -> Written {
        if LABELS {
            self.encoder.note(NULL_STEP);
        }
        if self.somes > 0 && self.is_exact() {
            self.encoder.text(&format!("{EXACT_SOME}{}", self.somes));
            return Ok(());
        }
        self.scalar((), StructEncoder::null)
    }

    fn serialize_unit_struct(self, _: &str) -> Written {
        self.derived().serialize_unit()
    }

    fn serialize_unit_variant(self, _: &str, index: u32, variant: &str) -> Written {
        if LABELS {
            self.encoder.note_name(variant);
            self.encoder.note(index.into());
        }
        if self.is_exact() {
            // Two variants may have been renamed alike.
            return self.label(variant, &index.to_string());
        }
        self.derived().serialize_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, name: &str, value: &T) -> Written {
        if name != labels::LABEL_TYPE {
            return self.derived().write(value);
        }
        self.encoder.is_in_label = true;
        Value::<LABELS> { encoder: &mut *self.encoder, ..self }.write(value)?;
        self.encoder.is_in_label = false;
        Ok(())
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        _: u32,
        variant: &str,
        value: &T,
    ) -> Written {
        let mut object = self.derived().object(1)?;
        object.field(variant, value)?;
        object.finish()
    }

    fn serialize_seq(self, _: Option<usize>) -> Written<Children<'e, LABELS>> {
        self.list(1)
    }

    fn serialize_tuple(self, _: usize) -> Written<Children<'e, LABELS>> {
        self.list(1)
    }

    fn serialize_tuple_struct(self, _: &str, _: usize) -> Written<Children<'e, LABELS>> {
        self.derived().list(1)
    }

    fn serialize_tuple_variant(
        self,
        _: &str,
        _: u32,
        variant: &str,
        _: usize,
    ) -> Written<Children<'e, LABELS>> {
        self.variant(variant)?.list(2)
    }

    fn serialize_map(self, _: Option<usize>) -> Written<Children<'e, LABELS>> {
        self.object(1)
    }

    #[inline]
    fn serialize_struct(self, name: &str, _: usize) -> Written<Children<'e, LABELS>> {
        if self.role == Role::Value && name.starts_with(SERDE_JSON_PREFIX) {
            return Ok(self.children(0));
        }
        let object = self.derived().object(1)?;
        if LABELS && object.encoder.style == Style::Exact {
            object.encoder.name(EXACT_TYPE);
            object.encoder.text(name);
        }
        Ok(object)
    }

    fn serialize_struct_variant(
        self,
        _: &str,
        _: u32,
        variant: &str,
        _: usize,
    ) -> Written<Children<'e, LABELS>> {
        self.variant(variant)?.object(2)
    }
}

#[cold]
fn write_json(text: &str, encoder: &mut StructEncoder) -> Written {
    if !encoder.is_open() {
        return json::convert(text, write_plain_record, |mut tokens| json::copy(&mut tokens, encoder));
    }
    json::convert(&format!(r#"{{"value":{text}}}"#), write_plain_record, |tokens| {
        json::copy(&mut tokens.get(2..).unwrap_or_default(), encoder)
    })
}

/// The fields of an object or the items of a list.
struct Children<'e, const LABELS: bool> {
    encoder: &'e mut Output,
    /// The name of the container's type.
    owner: &'static str,
    /// The number of containers that end with this one: two in a variant, and none around JSON text.
    ends: u8,
    /// The number of list items so far.
    items: usize,
    /// The shape of the previous item or entry.
    last_shape: u64,
    /// The previous field of a struct, during a survey.
    last_name: Option<&'static str>,
}

impl<const LABELS: bool> Children<'_, LABELS> {
    #[inline]
    fn write<T: Serialize + ?Sized>(&mut self, role: Role, value: &T) -> Written {
        Value::<LABELS> { rust_type: self.owner, ..Value::new(self.encoder, role) }.write(value)
    }

    #[inline]
    fn field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Written {
        if self.ends == 0 {
            return self.write(Role::JsonText, value);
        }
        if LABELS {
            self.encoder.note_name(name);
        }
        self.encoder.name(name);
        self.write(Role::Value, value).map_err(|error| error.in_field(name))
    }

    #[inline]
    fn item<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
        self.items += 1;
        if LABELS {
            self.encoder.note(ITEM_STEP);
        }
        self.write(Role::Value, value).map_err(|error| error.in_item(self.items - 1))
    }

    #[inline]
    fn entry<K: Serialize + ?Sized, T: Serialize + ?Sized>(&mut self, key: &K, value: &T) -> Written {
        self.write(Role::Name, key)?;
        self.write(Role::Value, value)
            .map_err(|error| error.in_field(serde_json::to_string(key).unwrap_or_default().trim_matches('"')))
    }

    /// Writes an item of a sequence or an entry of a map. Repetitions of one shape count once, so that the length of a
    /// collection does not change the shape of the record.
    #[inline]
    fn repeated(&mut self, write: impl FnOnce(&mut Self) -> Written) -> Written {
        if !LABELS {
            return write(self);
        }
        let outer = mem::replace(&mut self.encoder.shape, ITEM_STEP);
        write(self)?;
        let shape = mem::replace(&mut self.encoder.shape, outer);
        if mem::replace(&mut self.last_shape, shape) != shape {
            self.encoder.note(shape);
        }
        Ok(())
    }

    fn finish(self) -> Written {
        if self.encoder.is_in_label {
            return self.finish_label();
        }
        (0..self.ends).try_for_each(|_| self.encoder.end_plain()).map_err(Refused::new)?;
        self.note_end()
    }

    fn finish_label(self) -> Written {
        (0..self.ends).for_each(|_| self.encoder.end());
        self.note_end()
    }

    fn note_end(self) -> Written {
        if LABELS {
            self.encoder.note(END_STEP);
            if let Some(name) = &self.encoder.repeated {
                return Err(Refused::new("two values have this name; rename one of them").in_field(name));
            }
        }
        Ok(())
    }
}

/// Implements one of serde's traits for containers, with the methods in braces.
macro_rules! container {
    ($($name:ident { $($methods:tt)* })*) => {$(
        impl<const LABELS: bool> ser::$name for Children<'_, LABELS> {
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

macro_rules! item {
    ($method:ident) => {
        fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
            self.item(value)
        }
    };
}

macro_rules! named_child {
    () => {
        #[inline]
        fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Written {
            if LABELS
                && let Some(survey) = &mut self.encoder.survey
                && let Some(last_name) = self.last_name.replace(name)
            {
                survey.note_neighbours(self.owner, last_name, name);
            }
            self.field(name, value)
        }
    };
}

container! {
    SerializeSeq {
        fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
            self.repeated(|items| items.item(value))
        }
    }
    SerializeTuple { item!(serialize_element); }
    SerializeTupleStruct { item!(serialize_field); }
    SerializeTupleVariant { item!(serialize_field); }
    SerializeMap {
        child!(serialize_key, Name);
        child!(serialize_value, Value);

        fn serialize_entry<K: Serialize + ?Sized, T: Serialize + ?Sized>(&mut self, key: &K, value: &T) -> Written {
            self.repeated(|entries| entries.entry(key, value))
        }
    }
    SerializeStruct { named_child!(); }
    SerializeStructVariant { named_child!(); }
}
