//! Infers the fields and types of records.
//!
//! Typed destinations silently drop undeclared fields, so every record is checked against the
//! declared columns. Types only widen: integers mixed with other numbers become numbers, and any
//! other mix becomes a string.

use super::json_fields::{Malformed, elements, members};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::collections::HashMap;

/// Maximum number of columns. With more, the field names are probably data, and no table could hold
/// them.
pub(super) const MAX_COLUMNS: usize = 1000;
/// Maximum number of individually declared fields in a nested object.
const MAX_NESTED_FIELDS: usize = 200;
/// Maximum nesting depth of individually declared fields.
const MAX_DECLARED_DEPTH: u32 = 6;

/// The type of a field. Every type is nullable.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Type {
    Boolean,
    /// A 64-bit integer.
    Integer,
    Number,
    /// A string, or values of mixed types.
    Text,
    Object(Columns),
    /// An object whose fields are not declared.
    AnyObject,
    Array(Box<Type>),
    /// An array whose elements are not declared.
    AnyArray,
    /// An array without any element so far.
    EmptyArray,
}

/// The fields of an object, in order of first appearance.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "Vec<(String, Type)>", into = "Vec<(String, Type)>")]
pub(super) struct Columns {
    columns: Vec<(String, Type)>,
    positions: HashMap<String, usize>,
}

impl From<Vec<(String, Type)>> for Columns {
    fn from(columns: Vec<(String, Type)>) -> Self {
        let positions =
            columns.iter().enumerate().map(|(position, (name, _))| (name.clone(), position)).collect();
        Columns { columns, positions }
    }
}

impl From<Columns> for Vec<(String, Type)> {
    fn from(columns: Columns) -> Self {
        columns.columns
    }
}

/// Looks up the fields of one object. It tries the next column first, because most objects have the
/// same field order.
#[derive(Debug)]
pub(super) struct Lookup<'a> {
    columns: &'a Columns,
    expected: usize,
}

impl Lookup<'_> {
    /// Returns whether the declared type covers this field's value. Null is always covered, as
    /// dropping it loses nothing.
    pub(super) fn covers(&mut self, name: &str, value: &str) -> bool {
        let Columns { columns, positions } = self.columns;
        let position = match columns.get(self.expected) {
            Some((expected, _)) if expected == name => self.expected,
            _ => match positions.get(name) {
                Some(position) => *position,
                None => return value == "null",
            },
        };
        self.expected = position + 1;
        columns.get(position).is_some_and(|(_, kind)| kind.covers(value))
    }
}

impl Columns {
    /// Creates string columns with these names.
    pub(super) fn texts(names: &[&str]) -> Columns {
        names.iter().map(|name| ((*name).to_owned(), Type::Text)).collect::<Vec<_>>().into()
    }

    /// One column that holds any object.
    pub(super) fn one_object(name: &str) -> Columns {
        vec![(name.to_owned(), Type::AnyObject)].into()
    }

    pub(super) fn lookup(&self) -> Lookup<'_> {
        Lookup { columns: self, expected: 0 }
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.positions.contains_key(name)
    }

    pub(super) fn len(&self) -> usize {
        self.columns.len()
    }

    /// Returns whether all fields of this object are declared.
    fn cover(&self, object: &str) -> Result<bool, Malformed> {
        let (mut lookup, mut covered) = (self.lookup(), true);
        members(object, |name, value| covered = covered && lookup.covers(name, value))?;
        Ok(covered)
    }

    /// Declares the fields of `object`, which must be valid JSON, except the field named `own`.
    pub(super) fn learn(&mut self, object: &str, own: &str) {
        self.widen(object, Some(own), MAX_DECLARED_DEPTH);
    }

    fn widen(&mut self, object: &str, own: Option<&str>, levels: u32) {
        // The object was validated earlier.
        let _ = members(object, |name, value| {
            if own == Some(name) {
                return;
            }
            match self.positions.get(name).and_then(|position| self.columns.get_mut(*position)) {
                Some((_, kind)) => kind.widen(value, levels),
                None => {
                    if let Some(kind) = Type::of(value, levels) {
                        self.positions.insert(name.to_owned(), self.columns.len());
                        self.columns.push((name.to_owned(), kind));
                    }
                }
            }
        });
    }

    /// Adds the columns of `more` that are not declared yet.
    pub(super) fn add(&mut self, more: Columns) {
        for (name, kind) in more.columns {
            if !self.has(&name) {
                self.positions.insert(name.clone(), self.columns.len());
                self.columns.push((name, kind));
            }
        }
    }

    /// Finishes inference. Arrays and objects that were always empty now accept any content.
    pub(super) fn settle(&mut self) {
        self.columns.iter_mut().for_each(|(_, kind)| kind.settle());
    }

    /// The `properties` of a JSON Schema.
    pub(super) fn properties(&self) -> Map<String, Value> {
        self.columns.iter().map(|(name, kind)| (name.clone(), kind.schema())).collect()
    }
}

impl Type {
    /// The type of a value; `None` for null.
    fn of(value: &str, levels: u32) -> Option<Type> {
        Some(match value.as_bytes().first()? {
            b't' | b'f' => Type::Boolean,
            b'"' => Type::Text,
            b'{' if levels == 0 => Type::AnyObject,
            b'{' => {
                let mut columns = Columns::default();
                columns.widen(value, None, levels - 1);
                if columns.len() > MAX_NESTED_FIELDS { Type::AnyObject } else { Type::Object(columns) }
            }
            b'[' if levels == 0 => Type::AnyArray,
            b'[' => {
                let mut array = Type::EmptyArray;
                array.widen(value, levels);
                array
            }
            b'n' => return None,
            _ if is_integer(value) => Type::Integer,
            _ => Type::Number,
        })
    }

    /// Returns whether a destination keeps `value` in a column of this type.
    fn covers(&self, value: &str) -> bool {
        match (self, value.as_bytes().first()) {
            (_, None | Some(b'n')) | (Type::Text, _) => true,
            (Type::Boolean, Some(b't' | b'f')) => true,
            (Type::Integer, Some(b'-' | b'0'..=b'9')) => is_integer(value),
            (Type::Number, Some(b'-' | b'0'..=b'9')) => true,
            (Type::AnyObject, Some(b'{')) | (Type::AnyArray, Some(b'[')) => true,
            (Type::Object(columns), Some(b'{')) => columns.cover(value) == Ok(true),
            (Type::Array(of), Some(b'[')) => {
                let mut covered = true;
                elements(value, |element| covered = covered && of.covers(element)) == Ok(()) && covered
            }
            _ => false,
        }
    }

    fn widen(&mut self, value: &str, levels: u32) {
        match (&mut *self, value.as_bytes().first()) {
            (_, None | Some(b'n')) | (Type::Text, _) => {}
            (Type::Boolean, Some(b't' | b'f')) | (Type::Number, Some(b'-' | b'0'..=b'9')) => {}
            (Type::AnyObject, Some(b'{')) | (Type::AnyArray, Some(b'[')) => {}
            (Type::Integer, Some(b'-' | b'0'..=b'9')) => {
                if !is_integer(value) {
                    *self = Type::Number;
                }
            }
            (Type::Object(columns), Some(b'{')) => {
                columns.widen(value, None, levels.saturating_sub(1));
                if columns.len() > MAX_NESTED_FIELDS {
                    *self = Type::AnyObject;
                }
            }
            (Type::Array(_) | Type::EmptyArray, Some(b'[')) => {
                let array = std::mem::replace(self, Type::EmptyArray);
                let mut of = if let Type::Array(of) = array { Some(*of) } else { None };
                // The array was validated earlier.
                let _ = elements(value, |element| match &mut of {
                    Some(of) => of.widen(element, levels.saturating_sub(1)),
                    None => of = Type::of(element, levels.saturating_sub(1)),
                });
                if let Some(of) = of {
                    *self = Type::Array(Box::new(of));
                }
            }
            _ => *self = Type::Text,
        }
    }

    fn settle(&mut self) {
        match self {
            Type::EmptyArray => *self = Type::AnyArray,
            Type::Array(of) => of.settle(),
            // With no declared fields, the destination would drop all later ones.
            Type::Object(columns) if columns.columns.is_empty() => *self = Type::AnyObject,
            Type::Object(columns) => columns.settle(),
            _ => {}
        }
    }

    fn schema(&self) -> Value {
        match self {
            Type::Boolean => json!({"type": ["null", "boolean"]}),
            Type::Integer => json!({"type": ["null", "integer"]}),
            Type::Number => json!({"type": ["null", "number"]}),
            Type::Text => json!({"type": ["null", "string"]}),
            Type::AnyObject => json!({"type": ["null", "object"], "additionalProperties": true}),
            Type::Object(columns) => json!({
                "type": ["null", "object"],
                "additionalProperties": true,
                "properties": columns.properties(),
            }),
            Type::AnyArray | Type::EmptyArray => json!({"type": ["null", "array"]}),
            Type::Array(of) => json!({"type": ["null", "array"], "items": of.schema()}),
        }
    }
}

/// Returns whether a JSON number is a 64-bit integer literal.
fn is_integer(number: &str) -> bool {
    let digits = number.strip_prefix('-').unwrap_or(number);
    digits.bytes().all(|byte| byte.is_ascii_digit()) && (digits.len() < 19 || number.parse::<i64>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn learned(objects: &[&str]) -> Columns {
        let mut columns = Columns::default();
        for object in objects {
            columns.learn(object, "_id");
        }
        columns.settle();
        columns
    }

    fn types(objects: &[&str]) -> Value {
        Value::Object(learned(objects).properties())
    }

    #[test]
    fn columns_are_the_union_of_all_members() {
        let expected = json!({
            "id": {"type": ["null", "integer"]},
            "name": {"type": ["null", "string"]},
            "paid": {"type": ["null", "boolean"]},
            "price": {"type": ["null", "number"]},
        });
        let objects = [r#"{"id":1,"name":"a","_id":5}"#, r#"{"id":2,"price":1.5,"paid":true,"gone":null}"#];
        assert_eq!(types(&objects), expected);
    }

    #[test]
    fn types_widen_to_what_holds_all_values() {
        for (values, kind) in [
            (["1", "-9223372036854775808"], "integer"),
            (["1", "9223372036854775808"], "number"),
            (["1", "1.0"], "number"),
            (["1e3", "null"], "number"),
            (["1", "true"], "string"),
            (["\"a\"", "1"], "string"),
            (["{}", "[]"], "string"),
            (["null", "false"], "boolean"),
        ] {
            let objects = values.map(|value| format!("{{\"a\":{value}}}"));
            let found = types(&[&objects[0], &objects[1]]);
            assert_eq!(found, json!({"a": {"type": ["null", kind]}}), "{values:?}");
            assert_eq!(types(&[&objects[1], &objects[0]]), found, "in any order");
        }
    }

    #[test]
    fn objects_and_arrays_are_declared_with_what_is_in_them() {
        let expected = json!({
            "at": {"type": ["null", "object"], "additionalProperties": true, "properties": {
                "site": {"type": ["null", "string"]},
                "floor": {"type": ["null", "integer"]},
            }},
            "tags": {"type": ["null", "array"], "items": {"type": ["null", "string"]}},
            "any": {"type": ["null", "object"], "additionalProperties": true},
            "none": {"type": ["null", "array"]},
        });
        let objects = [
            r#"{"at":{"site":"a"},"tags":[],"any":{},"none":[]}"#,
            r#"{"at":{"floor":2},"tags":[null,"x"],"any":{},"none":[null]}"#,
        ];
        assert_eq!(types(&objects), expected);
    }

    #[test]
    fn names_that_are_data_are_not_declared_one_by_one() {
        let object = |members: usize| {
            let members: Vec<_> = (0..members).map(|i| format!("\"k{i}\":1")).collect();
            format!("{{\"by\":{{{}}}}}", members.join(","))
        };
        let any = json!({"by": {"type": ["null", "object"], "additionalProperties": true}});
        assert_eq!(types(&[&object(MAX_NESTED_FIELDS + 1)]), any);
        assert_eq!(types(&[&object(1), &object(MAX_NESTED_FIELDS + 1), &object(1)]), any);
        assert_ne!(types(&[&object(MAX_NESTED_FIELDS)]), any);
        let deep = format!("{}1{}", r#"{"a":"#.repeat(50), "}".repeat(50));
        assert_eq!(types(&[&deep]).to_string().matches("properties").count(), MAX_DECLARED_DEPTH as usize);
    }

    #[test]
    fn a_record_is_covered_if_nothing_of_it_would_be_lost() {
        let columns = learned(&[r#"{"a":1,"b":"x","c":{"d":1},"e":[1],"f":[],"g":{}}"#]);
        for (object, covered) in [
            (r#"{"a":2,"b":"y"}"#, true),
            (r#"{"b":true,"a":null,"new":null}"#, true),
            (r#"{"new":0}"#, false),
            (r#"{"a":1.5}"#, false),
            (r#"{"c":{"d":2}}"#, true),
            (r#"{"c":{"new":2}}"#, false),
            (r#"{"e":[1,null]}"#, true),
            (r#"{"e":["x"]}"#, false),
            (r#"{"f":["x",1],"g":{"any":1}}"#, true),
        ] {
            assert_eq!(columns.cover(object), Ok(covered), "{object}");
        }
        assert_eq!(columns.cover("{\"a\":1"), Err(Malformed));
    }

    fn json() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            any::<f64>().prop_map(Value::from),
            "[a-c]{0,2}".prop_map(Value::from),
        ];
        leaf.prop_recursive(4, 24, 4, |inner| {
            prop_oneof![
                proptest::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
                proptest::collection::btree_map("[a-e]", inner, 0..4)
                    .prop_map(|members| Value::Object(members.into_iter().collect())),
            ]
        })
    }

    proptest! {
        #[test]
        fn what_was_learned_is_covered_and_survives_being_stored(
            objects in proptest::collection::vec(proptest::collection::btree_map("[a-e]", json(), 0..5), 1..6),
        ) {
            let objects: Vec<_> = objects.iter().map(|object| json!(object).to_string()).collect();
            let columns = learned(&objects.iter().map(String::as_str).collect::<Vec<_>>());
            let stored: Columns = serde_json::from_str(&serde_json::to_string(&columns).unwrap()).unwrap();
            prop_assert_eq!(&stored, &columns);
            for object in &objects {
                prop_assert_eq!(stored.cover(object), Ok(true), "{} by {:?}", object, columns);
            }
            // Inference is idempotent, so the same records never cause a second restart.
            let mut again = columns.clone();
            objects.iter().for_each(|object| again.learn(object, "_id"));
            again.settle();
            prop_assert_eq!(again, columns);
        }
    }
}
