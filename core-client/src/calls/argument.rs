//! Argument types of the management calls, and their conversion from a [`Value`].

use crate::{
    admin::{
        Column, ConnectorKind, JobState, Order, ResourceKind, Schema, StartFrom, Stat, StreamOptions,
        StreamRate, SubscriptionOptions,
    },
    cluster::NodeAddress,
    error::{Error, ErrorKind, Result},
    options::{OptionScope, OptionValue, snake_case},
    reader::PolledReaderOptions,
    record::{Offset, RecordId},
    spelling::typed,
    value::{Count, Described as _, StructSpec, Value},
};
use std::{str::FromStr, time::Duration};

/// The kind of value that an argument accepts.
#[non_exhaustive]
#[derive(Debug, Clone, Copy)]
pub enum ArgumentKind {
    /// True or false.
    Bool,
    /// An integer from 0 to 2^32 - 1.
    Integer,
    /// An unsigned 64-bit id, such as a shard id.
    Id,
    /// Text.
    Text,
    /// A list of strings.
    TextList,
    /// One of these words, case-insensitive.
    Word(&'static [&'static str]),
    /// A position in a stream: a record id, a time, `earliest` or `latest`. See [`Offset`].
    Offset,
    /// A list of record ids, or a single id.
    RecordIds,
    /// A list of durations in seconds.
    Seconds,
    /// A node address, as `host:port`.
    Node,
    /// JSON text, or a map that is converted to JSON.
    Json,
    /// Named options from one scope of the [option table](crate::bindings::option_table).
    Options(OptionScope),
    /// The fields of a struct.
    Struct(&'static StructSpec),
    /// An unsigned 64-bit quantity, such as a size in bytes.
    Count,
    /// A record id, or its text.
    RecordId,
}

/// A type that an argument can have.
pub(super) trait Argument: Sized {
    /// The kind of value that the argument accepts.
    const KIND: ArgumentKind;
    /// Whether the argument may be omitted.
    const OPTIONAL: bool = false;

    /// Converts a value to this type.
    ///
    /// # Errors
    /// `InvalidArgument` if the value has the wrong kind.
    fn from_value(value: Value, name: Name) -> Result<Self>;

    /// The value of an omitted argument, or `None` if the argument is required.
    fn absent() -> Option<Self> {
        None
    }
}

/// Identifies an argument in error messages.
#[derive(Debug, Clone, Copy)]
pub(super) struct Name {
    pub call: &'static str,
    pub argument: &'static str,
}

impl Name {
    pub fn refuse(self, reason: &str) -> Error {
        Error::new(ErrorKind::InvalidArgument, "call")
            .with_resource(self.call)
            .with_message(format!("{}: {reason}", typed(self.argument)))
    }

    fn expected(self, what: &str, value: &Value) -> Error {
        self.refuse(&format!("{what} is expected, {} was given", value.kind_name()))
    }

    /// Parses `text`. An error names this argument.
    fn parse<T: FromStr<Err = Error>>(self, text: &str) -> Result<T> {
        text.parse().map_err(|error: Error| self.refuse(error.message()))
    }
}

impl<T: Argument> Argument for Option<T> {
    const KIND: ArgumentKind = T::KIND;
    const OPTIONAL: bool = true;

    fn from_value(value: Value, name: Name) -> Result<Self> {
        T::from_value(value, name).map(Some)
    }

    fn absent() -> Option<Self> {
        Some(None)
    }
}

impl Argument for bool {
    const KIND: ArgumentKind = ArgumentKind::Bool;

    fn from_value(value: Value, name: Name) -> Result<Self> {
        match value {
            Value::Bool(value) => Ok(value),
            other => Err(name.expected("true or false", &other)),
        }
    }
}

/// Returns the value as an integer, if it represents one exactly.
fn whole(value: &Value) -> Option<i128> {
    match value {
        Value::Integer(number) => Some(i128::from(*number)),
        Value::Id(number) => Some(i128::from(*number)),
        // Some languages have only floating-point numbers.
        Value::Number(number) if number.fract() == 0.0 && number.abs() <= 9e15 => Some(*number as i128),
        _ => None,
    }
}

impl Argument for u32 {
    const KIND: ArgumentKind = ArgumentKind::Integer;

    fn from_value(value: Value, name: Name) -> Result<Self> {
        let number = whole(&value).ok_or_else(|| name.expected("a whole number", &value))?;
        number.try_into().map_err(|_| name.refuse(&format!("{number} is outside 0 to {}", u32::MAX)))
    }
}

impl Argument for u64 {
    const KIND: ArgumentKind = ArgumentKind::Id;

    fn from_value(value: Value, name: Name) -> Result<Self> {
        let number = match &value {
            // In JSON, an id that does not fit a double is a string.
            Value::Text(text) => text.parse().ok(),
            other => whole(other),
        };
        let number = number.ok_or_else(|| name.expected("a whole number", &value))?;
        number.try_into().map_err(|_| name.refuse(&format!("{number} is outside 0 to {}", u64::MAX)))
    }
}

impl Argument for Count {
    const KIND: ArgumentKind = ArgumentKind::Count;

    fn from_value(value: Value, name: Name) -> Result<Self> {
        u64::from_value(value, name).map(Count::from)
    }
}

impl Argument for String {
    const KIND: ArgumentKind = ArgumentKind::Text;

    fn from_value(value: Value, name: Name) -> Result<Self> {
        match value {
            Value::Text(text) => Ok(text),
            Value::Word(word) => Ok(word.to_owned()),
            other => Err(name.expected("text", &other)),
        }
    }
}

/// Returns the items of a list. Any other value counts as a list of one item.
fn each(value: Value) -> Vec<Value> {
    match value {
        Value::List(values) => values,
        single => vec![single],
    }
}

impl Argument for Offset {
    const KIND: ArgumentKind = ArgumentKind::Offset;

    fn from_value(value: Value, name: Name) -> Result<Self> {
        match value {
            Value::RecordId(id) => Ok(Offset::Record(id)),
            Value::Text(text) => name.parse(&text),
            // Use the text parser, which tells milliseconds from seconds.
            Value::Integer(number) => name.parse(&number.to_string()),
            Value::Number(number) => name.parse(&number.to_string()),
            other => Err(name.expected("earliest, latest, a record id or a time", &other)),
        }
    }
}

impl Argument for RecordId {
    const KIND: ArgumentKind = ArgumentKind::RecordId;

    fn from_value(value: Value, name: Name) -> Result<Self> {
        match value {
            Value::RecordId(id) => Ok(id),
            Value::Text(text) => name.parse(&text),
            other => Err(name.expected("a record id", &other)),
        }
    }
}

impl Argument for Vec<RecordId> {
    const KIND: ArgumentKind = ArgumentKind::RecordIds;

    fn from_value(value: Value, name: Name) -> Result<Self> {
        each(value).into_iter().map(|value| RecordId::from_value(value, name)).collect()
    }
}

impl Argument for Vec<Duration> {
    const KIND: ArgumentKind = ArgumentKind::Seconds;

    fn from_value(value: Value, name: Name) -> Result<Self> {
        let span = |value| {
            let seconds = match &value {
                Value::Number(number) => Some(*number),
                other => whole(other).map(|number| number as f64),
            };
            let seconds = seconds.ok_or_else(|| name.expected("a number of seconds", &value))?;
            Duration::try_from_secs_f64(seconds)
                .map_err(|_| name.refuse(&format!("{seconds} is not a valid duration in seconds")))
        };
        each(value).into_iter().map(span).collect()
    }
}

impl Argument for NodeAddress {
    const KIND: ArgumentKind = ArgumentKind::Node;

    fn from_value(value: Value, name: Name) -> Result<Self> {
        name.parse(&String::from_value(value, name)?)
    }
}

/// JSON text. A map argument is serialised to text.
pub(super) struct JsonText(pub String);

impl Argument for JsonText {
    const KIND: ArgumentKind = ArgumentKind::Json;

    fn from_value(value: Value, name: Name) -> Result<Self> {
        match value {
            Value::Text(text) => Ok(JsonText(text)),
            value @ (Value::Map(_) | Value::Struct(..) | Value::Json(_)) => {
                value.check_json().map_err(|(path, reason)| name.refuse(&path.describe(&reason)))?;
                Ok(JsonText(value.into_exact_json().to_string()))
            }
            other => Err(name.expected("JSON text or a map", &other)),
        }
    }
}

/// Implements [`Argument`] for enums that are given by name. An error lists the valid names.
macro_rules! named {
    ($($type:ty, $what:literal: $words:expr;)*) => {
        $(impl Argument for $type {
            const KIND: ArgumentKind = ArgumentKind::Word($words);

            fn from_value(value: Value, name: Name) -> Result<Self> {
                let text = String::from_value(value, name)?;
                <$type>::from_name(&text.to_ascii_lowercase()).ok_or_else(|| {
                    let known = $words.join(", ");
                    name.refuse(&format!("{text:?} is not a {}; one of {known} is expected", $what))
                })
            }
        })*
    };
}

named! {
    ConnectorKind, "kind of connector": &["source", "sink"];
    JobState, "state of jobs": JobState::NAMES;
    ResourceKind, "kind of resource": ResourceKind::NAMES;
    StartFrom, "start position": StartFrom::NAMES;
    Order, "order": Order::NAMES;
    StreamRate, "rate": StreamRate::NAMES;
}

impl Argument for Vec<Stat> {
    const KIND: ArgumentKind = ArgumentKind::TextList;

    fn from_value(value: Value, name: Name) -> Result<Self> {
        let stat = |value| {
            let text = String::from_value(value, name)?;
            Stat::from_name(&text)
                .ok_or_else(|| name.refuse(&format!("{text:?} is not in the table of statistics")))
        };
        each(value).into_iter().map(stat).collect()
    }
}

impl Argument for Schema {
    const KIND: ArgumentKind = ArgumentKind::Struct(Schema::SPEC);

    fn from_value(value: Value, name: Name) -> Result<Self> {
        let mut fields = Fields::of(value, name)?;
        let column = |value| {
            let mut fields = Fields::of(value, name)?;
            let column = Column {
                index: fields.take("index")?,
                name: fields.take("name")?,
                data_type: fields.take("data_type")?,
                nullable: fields.take("nullable")?,
                hidden: fields.take("hidden")?,
            };
            fields.end().map(|()| column)
        };
        let schema = Schema {
            owner: fields.take("owner")?,
            columns: each(fields.value("columns")?).into_iter().map(column).collect::<Result<_>>()?,
        };
        fields.end().map(|()| schema)
    }
}

/// The fields of a map or struct argument that have not been taken yet.
struct Fields {
    of: Name,
    given: Vec<(String, Value)>,
}

impl Fields {
    fn of(value: Value, name: Name) -> Result<Self> {
        let given = match value {
            Value::Map(pairs) => pairs
                .into_iter()
                .map(|(field, value)| Ok((String::from_value(field, name)?, value)))
                .collect::<Result<_>>()?,
            Value::Struct(spec, values) => {
                spec.fields.iter().map(|field| field.name.to_owned()).zip(values).collect()
            }
            other => return Err(name.expected("a map", &other)),
        };
        Ok(Fields { of: name, given })
    }

    fn value(&mut self, field: &str) -> Result<Value> {
        let found_at = self.given.iter().position(|(name, _)| snake_case(name) == field);
        found_at
            .map(|found_at| self.given.swap_remove(found_at).1)
            .ok_or_else(|| self.of.refuse(&format!("{} is missing", typed(field))))
    }

    fn take<T: Argument>(&mut self, field: &'static str) -> Result<T> {
        let value = self.value(field)?;
        T::from_value(value, Name { argument: field, ..self.of })
    }

    fn end(self) -> Result<()> {
        match self.given.first() {
            None => Ok(()),
            Some((unknown, _)) => Err(self.of.refuse(&format!("{unknown:?} is not a known field"))),
        }
    }
}

/// Applies each entry of the map with `set`, which rejects unknown options.
fn set_all<T>(
    value: Value,
    name: Name,
    mut options: T,
    set: impl Fn(T, &str, OptionValue) -> Result<T>,
) -> Result<T> {
    for (option, value) in Fields::of(value, name)?.given {
        // Null selects the default.
        if matches!(value, Value::Null) {
            continue;
        }
        let value = OptionValue::try_from(value)
            .map_err(|other| Name { argument: "options", ..name }.expected("an option", &other))?;
        options = set(options, &option, value)?;
    }
    Ok(options)
}

/// Converts a value to an option value. Returns the value as the error if no option accepts its kind.
impl TryFrom<Value> for OptionValue {
    type Error = Value;

    fn try_from(value: Value) -> Result<Self, Value> {
        let text = |value| match value {
            Value::Text(text) => Ok(text),
            Value::Word(word) => Ok(word.to_owned()),
            // Items of maps and lists become text, for example a numeric header value.
            Value::Integer(number) => Ok(number.to_string()),
            Value::Bool(value) => Ok(value.to_string()),
            other => Err(other),
        };
        Ok(match value {
            Value::Bool(value) => OptionValue::Bool(value),
            Value::Integer(number) => OptionValue::Integer(number),
            Value::Id(number) => OptionValue::from(number),
            Value::Number(number) => OptionValue::Number(number),
            Value::Bytes(bytes) => OptionValue::Bytes(bytes),
            Value::RecordId(id) => OptionValue::Text(id.to_string()),
            Value::List(values) => {
                OptionValue::TextList(values.into_iter().map(text).collect::<Result<_, _>>()?)
            }
            Value::Map(pairs) => {
                let pair = |(name, value)| Ok::<_, Value>((text(name)?, text(value)?));
                let given = pairs.into_iter().filter(|(_, value)| !matches!(value, Value::Null));
                OptionValue::TextMap(given.map(pair).collect::<Result<_, _>>()?)
            }
            other => OptionValue::Text(text(other)?),
        })
    }
}

macro_rules! options {
    ($($type:ty: $scope:ident;)*) => {
        $(impl Argument for $type {
            const KIND: ArgumentKind = ArgumentKind::Options(OptionScope::$scope);
            const OPTIONAL: bool = true;

            fn from_value(value: Value, name: Name) -> Result<Self> {
                set_all(value, name, <$type>::default(), |options, option, value| options.set(option, value))
            }

            fn absent() -> Option<Self> {
                Some(<$type>::default())
            }
        })*
    };
}

options! {
    StreamOptions: Stream;
    SubscriptionOptions: Subscription;
    PolledReaderOptions: Reader;
}
