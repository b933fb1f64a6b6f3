//! The parameters of a statement in a PostgreSQL session. They become text only on their way to another node.
//!
//! That text is the one of release 0.8. One set is `{"@session":[23,0],"@values":[7,"a"]}`, with the OID of each type
//! or 0. Several sets are lines: `{"@session":[]}`, the [`Repetition`], and then the values of each set. Whenever the
//! types change, a line with `=` and the text before the first value comes first.

use hstreamdb_proto::sql_value::Value;
use hstreamdb_proto::sql_value::pg_type::PgType;
use serde_json::value::RawValue;
use std::sync::Arc;

const START: &str = r#"{"@session":["#;

/// The meaning of several sets.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Repetition {
    /// Each set is a statement of its own. The engine may stop before any set but the first, and does so before one
    /// that fails.
    #[default]
    Statements,
    /// Each set adds rows to one `INSERT`.
    Rows,
}

/// The values for one run of a statement.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ParameterSet {
    /// A parameter without a type is read like a string literal.
    pub types: Arc<[Option<PgType>]>,
    /// The value of each parameter.
    pub values: Vec<Value<'static>>,
}

/// One or more sets. A clone shares them.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct TypedParameters {
    /// Only a change can have more than one.
    pub sets: Arc<[ParameterSet]>,
    /// Their meaning.
    pub repetition: Repetition,
    /// Whether the statement is only being described, so that its set has no values.
    pub is_described: bool,
    /// Whether the statement is the `SELECT` of an `INSERT` or an `UPDATE`.
    pub is_written: bool,
}

#[derive(serde::Deserialize)]
struct EncodedSet<'a> {
    #[serde(rename = "@session")]
    oids: Vec<u32>,
    #[serde(rename = "@values", borrow)]
    values: Vec<&'a RawValue>,
    #[serde(rename = "@written", default)]
    is_written: bool,
}

impl ParameterSet {
    /// The memory of the values.
    pub fn bytes(&self) -> usize {
        size_of::<Self>()
            + self.values.iter().map(|value| size_of_val(value) + value.text_bytes()).sum::<usize>()
    }

    fn write_types(&self, out: &mut String) {
        let oids = self.types.iter().map(|known| known.map_or(0, PgType::oid).to_string());
        out.extend([START, &Vec::from_iter(oids).join(","), r#"],"@values":["#]);
    }

    fn write_values(&self, out: &mut String) {
        for (index, value) in self.values.iter().enumerate() {
            out.push_str(if index == 0 { "" } else { "," });
            value.write_json(out);
        }
    }
}

impl TypedParameters {
    /// Creates the parameters of a run.
    pub fn new(repetition: Repetition, sets: impl Into<Arc<[ParameterSet]>>) -> TypedParameters {
        TypedParameters { sets: sets.into(), repetition, is_described: false, is_written: false }
    }

    /// Creates the parameters of a single statement.
    pub fn one(set: ParameterSet) -> TypedParameters {
        TypedParameters::new(Repetition::Statements, [set])
    }

    /// Creates the parameters of a statement that is being described.
    pub fn described(types: &[Option<PgType>]) -> TypedParameters {
        let set = ParameterSet { types: types.into(), values: Vec::new() };
        TypedParameters { is_described: true, ..TypedParameters::one(set) }
    }

    /// The memory of the values.
    pub fn bytes(&self) -> usize {
        self.sets.iter().map(ParameterSet::bytes).sum()
    }

    /// Encodes the parameters for another node.
    pub fn encode(&self) -> String {
        let (mut text, mut types) = (String::new(), None);
        if let [set] = &*self.sets {
            set.write_types(&mut text);
            set.write_values(&mut text);
            return text + if self.is_written { r#"],"@written":true}"# } else { "]}" };
        }
        text.extend([START, "]}\n", if self.repetition == Repetition::Rows { "rows" } else { "statements" }]);
        for set in &*self.sets {
            if types.replace(&set.types) != Some(&set.types) {
                text.push_str("\n=");
                set.write_types(&mut text);
            }
            text.push('\n');
            set.write_values(&mut text);
        }
        text
    }

    /// Whether a node has sent these parameters for a session.
    pub fn is_encoded(text: &str) -> bool {
        text.starts_with(START)
    }

    /// Reverses [`TypedParameters::encode`]. Returns `None` if the text or one of its values is invalid.
    pub fn decode(text: &str) -> Option<TypedParameters> {
        let mut lines = text.split('\n');
        let repetition = match lines.nth(1) {
            Some("rows") => Repetition::Rows,
            Some("statements") => Repetition::Statements,
            _ => {
                return decode_set(text)
                    .map(|(set, is_written)| TypedParameters { is_written, ..Self::one(set) });
            }
        };
        let (mut sets, mut types) = (Vec::new(), Arc::default());
        for line in lines {
            if let Some(start) = line.strip_prefix('=') {
                types = decode_set(&[start, "]}"].concat())?.0.types;
            } else {
                let values = decode_values(serde_json::from_str(&["[", line, "]"].concat()).ok()?)?;
                sets.push(ParameterSet { types: types.clone(), values });
            }
        }
        Some(TypedParameters::new(repetition, sets))
    }
}

fn decode_set(text: &str) -> Option<(ParameterSet, bool)> {
    let EncodedSet { oids, values, is_written } = serde_json::from_str(text).ok()?;
    let types = oids.into_iter().take(u16::MAX.into()).map(PgType::of_oid).collect();
    Some((ParameterSet { types, values: decode_values(values)? }, is_written))
}

fn decode_values(values: Vec<&RawValue>) -> Option<Vec<Value<'static>>> {
    values.into_iter().map(|json| Value::of_any_json(json.get())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_texts_of_release_0_8_are_read_and_written() {
        for (text, sets) in [
            (r#"{"@session":[23,0],"@values":[7,"a\n"],"@written":true}"#, 1),
            (
                "{\"@session\":[]}\nrows\n={\"@session\":[23],\"@values\":[\n1\nnull\n={\"@session\":[0],\"@values\":[\n\"=\"",
                3,
            ),
            ("{\"@session\":[]}\nstatements\n={\"@session\":[],\"@values\":[\n\n", 2),
        ] {
            let decoded = TypedParameters::decode(text).unwrap();
            assert_eq!((decoded.sets.len(), decoded.encode().as_str()), (sets, text));
        }
        assert_eq!(TypedParameters::decode(r#"{"@session":[]}"#), None);
    }
}
