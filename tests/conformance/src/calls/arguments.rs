//! Sample values for every kind of argument.

use anyhow::{Result, bail};
use hstreamdb::admin::Stat;
use hstreamdb::bindings::{
    ArgumentKind, CallSpec, OptionKind, OptionScope, OptionSpec, Shape, StructSpec, option_table,
};
use serde_json::{Map, Value, json};

/// Too large for a double, so it is a string in JSON.
const ID: &str = "9223372036854775813";
/// The reader options that apply to a polled reader.
const POLLED: &[&str] = &["from", "timeout_ms", "reader_id"];

/// Returns named arguments for a call: all of them, or only the required ones.
pub(super) fn of(call: &CallSpec, all: bool, node: &str) -> Result<Value> {
    let given = call.arguments.iter().filter(|argument| all || argument.is_required);
    let given =
        given.map(|argument| Ok((argument.name.to_owned(), value(argument.kind, argument.name, node)?)));
    Ok(Value::Object(given.collect::<Result<_>>()?))
}

fn value(kind: ArgumentKind, name: &str, node: &str) -> Result<Value> {
    Ok(match kind {
        ArgumentKind::Bool => true.into(),
        ArgumentKind::Integer => 7.into(),
        ArgumentKind::Id => ID.into(),
        ArgumentKind::Count => 5_000_000_000_u64.into(),
        ArgumentKind::Text => text(name),
        // Statistic names are the only string lists that calls take.
        ArgumentKind::TextList => Stat::ALL.iter().take(2).map(|stat| stat.name()).collect(),
        ArgumentKind::Word(words) => words.last().copied().into(),
        ArgumentKind::Offset => "latest".into(),
        ArgumentKind::RecordId => format!("{ID}-8-9").into(),
        ArgumentKind::RecordIds => json!([format!("{ID}-8-9"), "7-8-9"]),
        ArgumentKind::Seconds => json!([60]),
        ArgumentKind::Node => node.into(),
        ArgumentKind::Json => json!({ "a": [1, 0.5, "é", null, { "b": true }] }),
        ArgumentKind::Options(scope) => options(scope),
        ArgumentKind::Struct(spec) => described(spec)?,
        other => bail!("there is no sample of {other:?}"),
    })
}

/// Returns a name that is valid for every resource and contains a non-ASCII letter.
fn text(name: &str) -> Value {
    format!("{name}-é").into()
}

fn options(scope: OptionScope) -> Value {
    let is_taken = |row: &&OptionSpec| {
        row.scope == scope && (scope != OptionScope::Reader || POLLED.contains(&row.name))
    };
    let value = |row: &OptionSpec| match row.kind {
        OptionKind::Bool => true.into(),
        OptionKind::Integer { min, max } => 7.clamp(min, max).into(),
        OptionKind::Number => 1.5.into(),
        OptionKind::Choice(words) => words.last().copied().into(),
        OptionKind::TextMap => json!({ "a": text(row.name) }),
        OptionKind::Text | OptionKind::Bytes if row.name == "from" => "latest".into(),
        OptionKind::Text | OptionKind::Bytes => text(row.name),
    };
    let rows = option_table().iter().filter(is_taken).map(|row| (row.name.to_owned(), value(row)));
    Value::Object(rows.collect())
}

fn described(spec: &StructSpec) -> Result<Value> {
    let fields =
        spec.fields.iter().map(|field| Ok((field.name.to_owned(), shaped(field.shape, field.name)?)));
    Ok(Value::Object(fields.collect::<Result<Map<_, _>>>()?))
}

fn shaped(shape: Shape, name: &str) -> Result<Value> {
    Ok(match shape {
        Shape::Bool => true.into(),
        Shape::Integer => 7.into(),
        Shape::Id => ID.into(),
        Shape::Text => text(name),
        Shape::List(of) => json!([shaped(*of, name)?]),
        Shape::Struct(spec) => described(spec)?,
        other => bail!("there is no sample of {other:?}"),
    })
}
