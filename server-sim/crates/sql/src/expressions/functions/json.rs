//! Functions that build and read JSON. They also read a string that contains JSON.

use super::arguments::{
    ANY, BOOLEAN, DOCUMENT, INTEGER, JSON, NUMBER, TEXT, array, check_size, integer, kernel, text, values,
};
use super::navigation::{as_text, document, find, parse_path, step};
use crate::expressions::cast::to_array;
use crate::expressions::function_entry::{Function, Kernel, Outcome};
use crate::values::{Type, Value, json, quoted};
use hstreamdb_proto::sql_error::Fault;
use std::collections::BTreeMap;

/// `x -> '$.a.b'`
pub(crate) static FIELD_OR_PATH: Function =
    Function::compiling("->$", &[ANY, TEXT.or(NUMBER)], ANY, &[1], |of| field_or_path(of, |found| Ok(found)));

/// `x ->> '$.a.b'`
pub(crate) static FIELD_OR_PATH_TEXT: Function =
    Function::compiling("->>$", &[ANY, TEXT.or(NUMBER)], TEXT, &[1], |of| field_or_path(of, as_text));

pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("IS_JSON", &[TEXT], BOOLEAN, |of| {
        Ok(Value::Boolean(Value::of_any_json(text(&of[0])?).is_some()))
    })
    .alias(&["JSON_VALID", "IS_JSON_STRING"])
    .doc("string", "Whether the string is valid JSON.")
    .example("IS_JSON('{')", "false"),
    Function::new("JSON_ARRAY_LENGTH", &[DOCUMENT], INTEGER, |of| {
        integer(document(&of[0])?.elements()?.len())
    })
    .alias(&["JSONB_ARRAY_LENGTH"])
    .doc("json", "The number of elements of an array.")
    .example("JSON_ARRAY_LENGTH('[1, [2, 3]]')", "2"),
    Function::new("JSON_BUILD_ARRAY", &[ANY], JSON, |of| array(of.iter().map(Value::to_json)))
        .optional(1)
        .variadic()
        .accepting_null()
        .alias(&["JSONB_BUILD_ARRAY", "JSON_ARRAY", "LIST_VALUE"])
        .doc("value, …", "Builds an array.")
        .example("JSON_BUILD_ARRAY(1, 'a', NULL)", r#"[1,"a",null]"#),
    Function::compiling("JSON_BUILD_OBJECT", &[ANY], JSON, &[], |of| match of.len() % 2 {
        0 => kernel(build_object),
        _ => Err("the arguments must be pairs of a name and a value".into()),
    })
    .optional(1)
    .variadic()
    .accepting_null()
    .alias(&["JSONB_BUILD_OBJECT", "JSON_OBJECT", "NAMED_STRUCT"])
    .doc("name, value, …", "Builds an object. Also written `{'name': value}`.")
    .example("JSON_BUILD_OBJECT('b', 1, 'a', NULL)", r#"{"a":null,"b":1}"#),
    Function::compiling("JSON_EXISTS", &[ANY, TEXT.or(NUMBER)], BOOLEAN, &[1], |of| {
        at_path(of, |found| Ok(Value::Boolean(!found.is_null())))
    })
    .doc("json, path", "Whether the path leads to a value other than null.")
    .example(r#"JSON_EXISTS('{"a": 1}', '$.b')"#, "false"),
    Function::compiling("JSON_EXTRACT", &[ANY, TEXT.or(NUMBER)], ANY, &[1], |of| {
        at_path(of, |found| Ok(found))
    })
    .alias(&["JSON_QUERY"])
    .doc("json, path", "The value at a path such as `$.a.b[0]`, or NULL if there is none.")
    .example(r#"JSON_EXTRACT('{"a": [7, 8]}', '$.a[1]')"#, "8"),
    Function::new("JSON_EXTRACT_PATH", &[DOCUMENT, TEXT.or(NUMBER)], ANY, at_keys)
        .variadic()
        .alias(&["JSONB_EXTRACT_PATH"])
        .doc("json, key, …", "The value that the keys and indexes lead to, or NULL if there is none.")
        .example(r#"JSON_EXTRACT_PATH('{"a": [7]}', 'a', 0)"#, "7"),
    Function::new("JSON_EXTRACT_PATH_TEXT", &[DOCUMENT, TEXT.or(NUMBER)], TEXT, |of| as_text(at_keys(of)?))
        .variadic()
        .alias(&["JSONB_EXTRACT_PATH_TEXT"])
        .doc("json, key, …", "Like `JSON_EXTRACT_PATH`, as a string.")
        .example(r#"JSON_EXTRACT_PATH_TEXT('{"a": [7]}', 'a', '0')"#, r#""7""#),
    Function::new("JSON_KEYS", &[DOCUMENT], JSON, |of| {
        array(document(&of[0])?.fields()?.map(|(name, _)| quoted(&name)))
    })
    .alias(&["MAP_KEYS"])
    .doc("json", "The sorted field names of an object.")
    .example(r#"JSON_KEYS('{"b": 1, "a": 2}')"#, r#"["a","b"]"#),
    Function::new("JSON_STRIP_NULLS", &[ANY], ANY, |of| {
        let json = without_nulls(&document(&of[0])?.to_json());
        Value::of_json(&json).map(Value::into_owned).ok_or_else(|| of[0].type_error("JSON"))
    })
    .alias(&["JSONB_STRIP_NULLS"])
    .doc("json", "Removes the fields that are null, at every level.")
    .example(r#"JSON_STRIP_NULLS('{"a": null, "b": [null, {"c": null}]}')"#, r#"{"b":[null,{}]}"#),
    Function::new("JSON_TYPEOF", &[ANY], TEXT, |of| Ok(Value::text(type_name(&of[0]))))
        .alias(&["JSONB_TYPEOF"])
        .doc(
            "value",
            "Returns `object`, `array`, `string`, `number` or `boolean`. It does not parse strings.",
        )
        .example("JSON_TYPEOF([1])", r#""array""#),
    Function::compiling("JSON_VALUE", &[ANY, TEXT.or(NUMBER)], TEXT, &[1], |of| at_path(of, as_text))
        .alias(&["JSON_EXTRACT_STRING", "EXTRACTJSONFIELD", "GET_JSON_OBJECT"])
        .doc("json, path", "Like `JSON_EXTRACT`, as a string.")
        .example(r#"JSON_VALUE('{"a": {"b": 7}}', '$.a.b')"#, r#""7""#),
    Function::new("JSONB_SET", &[DOCUMENT, DOCUMENT, ANY], JSON, |of| {
        let whole = document(&of[0])?;
        let path = to_array(&of[1])?;
        if whole.kind() != Type::Json {
            return Err(of[0].type_error("an object or an array"));
        }
        with_value(whole, &values(&path)?, &document(&of[2])?)
    })
    .doc(
        "json, path, json",
        "Replaces the value at a path such as `'{a,0}'`, or adds it if only the last step is missing.",
    )
    .example(r#"JSONB_SET('{"a": [{"b": 1}]}', '{a,0,c}', '"x"')"#, r#"{"a":[{"b":1,"c":"x"}]}"#),
    Function::new("JSON_VALUES", &[DOCUMENT], JSON, |of| {
        array(document(&of[0])?.fields()?.map(|(_, value)| value))
    })
    .alias(&["MAP_VALUES"])
    .doc("json", "The values of an object, in the order of `JSON_KEYS`.")
    .example(r#"JSON_VALUES('{"b": 1, "a": 2}')"#, "[2,1]"),
    Function::new("TO_JSON", &[ANY], TEXT, |of| Ok(Value::text(plain(&of[0])?)))
        .alias(&["TO_JSON_STRING", "JSON_STRING"])
        .doc("value", "The value as JSON text, without type labels.")
        .example("TO_JSON([1, DATE '2024-03-10'])", r#""[1,\"2024-03-10\"]""#),
    Function::new("TO_JSONB", &[ANY], ANY, |of| match &of[0] {
        value if value.is_number() => Ok(value.clone()),
        value => Value::of_any_json(&plain(value)?).ok_or_else(|| value.type_error("JSON")),
    })
    .since(0, 8)
    .doc("value", "The value as a JSON value. It does not parse strings, and times become strings.")
    .example("TO_JSONB([1, DATE '2024-03-10'])", r#"[1,"2024-03-10"]"#),
];

pub(super) fn type_name(value: &Value<'_>) -> &'static str {
    match value {
        Value::Json(json) if json.starts_with('[') => "array",
        Value::Json(_) if value.oversized_decimal().is_some() => "number",
        Value::Json(_) => "object",
        Value::Boolean(_) => "boolean",
        other if other.is_number() => "number",
        _ => "string",
    }
}

pub(super) fn at_keys<'a>(of: &[Value<'a>]) -> Outcome<'a> {
    if !DOCUMENT.may_be(of[0].kind()) {
        return Err(of[0].type_error("an object or an array"));
    }
    match of[1..].iter().find(|key| !key.is_number() && key.kind() != Type::Text) {
        Some(key) => Err(key.type_error("a field name or an index")),
        None => find(&of[0], &of[1..]),
    }
}

fn at_path(of: &[Value<'_>], finish: for<'a> fn(Value<'a>) -> Outcome<'a>) -> Result<Kernel, Fault> {
    let keys = parse_path(&of[1])?;
    kernel(move |of| finish(find(&of[0], &keys)?))
}

/// A field whose name is the whole path wins, as in the first dialect.
fn field_or_path(of: &[Value<'_>], finish: for<'a> fn(Value<'a>) -> Outcome<'a>) -> Result<Kernel, Fault> {
    let keys = parse_path(&of[1])?;
    kernel(move |of| match step(&of[0], &of[1]) {
        Ok(field) if !field.is_null() => finish(field),
        _ => finish(find(&of[0], &keys)?),
    })
}

fn without_nulls(json: &str) -> String {
    match json.as_bytes().first() {
        Some(b'[') => Value::array(json::elements(json).map(without_nulls)).to_json(),
        Some(b'{') => {
            let fields: Vec<_> = json::fields(json).filter(|(_, value)| *value != "null").collect();
            Value::object(fields.iter().map(|(name, value)| (name.as_ref(), without_nulls(value)))).to_json()
        }
        _ => json.to_owned(),
    }
}

/// Sets the value at a path. A negative index counts from the end, and an index outside the array adds an element.
fn with_value<'a>(whole: Value<'a>, path: &[Value<'_>], new: &Value<'_>) -> Outcome<'a> {
    let (Value::Json(json), [key, rest @ ..]) = (&whole, path) else { return Ok(whole) };
    if key.is_null() {
        return Err("a step of the path is NULL".into());
    }
    let changed = |old: Option<&str>| match old.and_then(Value::of_json) {
        _ if rest.is_empty() => Ok(Some(new.to_json())),
        old => old.map(|old| with_value(old, rest, new).map(|value| value.to_json())).transpose(),
    };
    if json.starts_with('{') {
        let mut fields: BTreeMap<_, _> =
            json::fields(json).map(|(name, old)| (name, old.to_owned())).collect();
        let name = key.to_text();
        fields.extend(changed(json::field(json, &name))?.map(|value| (name, value)));
        return Ok(Value::object(fields.iter().map(|(name, value)| (name.as_ref(), value.clone()))));
    }
    let index: i64 = key.to_text().parse().map_err(|_| key.type_error("an array index"))?;
    let mut elements: Vec<_> = json::elements(json).map(str::to_owned).collect();
    let position = usize::try_from(if index < 0 { index + elements.len() as i64 } else { index }).ok();
    match position.and_then(|position| elements.get_mut(position)) {
        Some(old) => *old = changed(Some(old))?.unwrap_or_else(|| old.clone()),
        None if rest.is_empty() => elements.insert(if index < 0 { 0 } else { elements.len() }, new.to_json()),
        None => {}
    }
    array(elements)
}

fn build_object<'a>(of: &[Value<'a>]) -> Outcome<'a> {
    let mut fields = BTreeMap::new();
    let mut size = 0;
    for [name, value] in of.as_chunks().0 {
        if name.is_null() {
            return Err("a field name is NULL".into());
        }
        let name = name.to_text();
        let value = value.to_json();
        size += name.len() + value.len();
        check_size(size)?;
        fields.insert(name, value);
    }
    Ok(Value::object(fields.iter().map(|(name, value)| (name.as_ref(), value.clone()))))
}

/// Writes JSON in which decimals are numbers, and times and bytes are strings.
pub(super) fn plain(value: &Value<'_>) -> Result<String, Fault> {
    let inner = |json: &str| {
        Value::of_json(json).map_or_else(|| Err(value.type_error("JSON")), |value| plain(&value))
    };
    Ok(match value {
        Value::Json(text) if !text.contains("{\"$") => text.to_string(),
        Value::Json(_) if value.oversized_decimal().is_some() => value.to_text().into_owned(),
        Value::Json(text) if text.starts_with('[') => {
            format!("[{}]", json::elements(text).map(inner).collect::<Result<Vec<_>, _>>()?.join(","))
        }
        Value::Json(text) => {
            let fields =
                json::fields(text).map(|(name, value)| Ok(format!("{}:{}", quoted(&name), inner(value)?)));
            format!("{{{}}}", fields.collect::<Result<Vec<_>, Fault>>()?.join(","))
        }
        Value::Null | Value::Boolean(_) => value.to_json(),
        _ if value.is_number() => value.to_text().into_owned(),
        _ => quoted(&value.to_text()),
    })
}
