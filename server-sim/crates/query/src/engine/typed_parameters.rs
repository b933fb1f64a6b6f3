//! The parameters of a statement in a PostgreSQL session. They become text only on their way to another node.
//!
//! That text is the one of release 0.8. One set is `{"@session":[23,0],"@values":[7,"a"]}`, with the OID of each type
//! or 0. Several sets are lines: `{"@session":[]}`, the [`Repetition`], and then the values of each set. Whenever the
//! types change, a line with `=` and the text before the first value comes first.
//!
//! `"@zone"` and `"@order"` precede the values unless they have their defaults. Release 0.8 ignores them, so it must
//! not get a zone. It refuses the literals that depend on the order.

use super::session_rules::SessionRules;
use super::zone_use::ZoneUses;
use hstream_zone::Zone;
use hstreamdb_proto::sql_value::Value;
use hstreamdb_proto::sql_value::pg_datetime::DateOrder;
use hstreamdb_proto::sql_value::pg_type::PgType;
use serde_json::value::RawValue;
use std::sync::Arc;

const START: &str = r#"{"@session":["#;
const ORDERS: [(&str, DateOrder); 2] = [("DMY", DateOrder::Dmy), ("YMD", DateOrder::Ymd)];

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
    /// It is present if the statement is only being described, so that its set has no values.
    pub described: Option<ZoneUses>,
    /// Whether the statement is the `SELECT` of an `INSERT` or an `UPDATE`.
    pub is_written: bool,
}

#[derive(serde::Deserialize)]
struct EncodedSet<'a> {
    #[serde(rename = "@session")]
    oids: Vec<u32>,
    #[serde(rename = "@zone")]
    zone: Option<&'a str>,
    #[serde(rename = "@order")]
    order: Option<&'a str>,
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

    fn write_start(&self, rules: SessionRules, out: &mut String) {
        let oids = self.types.iter().map(|known| known.map_or(0, PgType::oid).to_string());
        out.extend([START, &Vec::from_iter(oids).join(","), "]"]);
        if !rules.zone.is_utc() {
            out.extend([r#","@zone":""#, &rules.zone.to_string(), "\""]);
        }
        if let Some((name, _)) = ORDERS.into_iter().find(|(_, order)| *order == rules.date_order) {
            out.extend([r#","@order":""#, name, "\""]);
        }
        out.push_str(r#","@values":["#);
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
        TypedParameters { sets: sets.into(), repetition, described: None, is_written: false }
    }

    /// Creates the parameters of a single statement.
    pub fn one(set: ParameterSet) -> TypedParameters {
        TypedParameters::new(Repetition::Statements, [set])
    }

    /// Creates the parameters of a statement that is being described.
    pub fn described(types: &[Option<PgType>]) -> TypedParameters {
        let set = ParameterSet { types: types.into(), values: Vec::new() };
        TypedParameters { described: Some(ZoneUses::default()), ..TypedParameters::one(set) }
    }

    /// The memory of the values.
    pub fn bytes(&self) -> usize {
        self.sets.iter().map(ParameterSet::bytes).sum()
    }

    /// Encodes the parameters, and the rules that their session has chosen, for another node.
    pub fn encode(&self, rules: SessionRules) -> String {
        let mut text = String::new();
        let mut types = None;
        if let [set] = &*self.sets {
            set.write_start(rules, &mut text);
            set.write_values(&mut text);
            return text + if self.is_written { r#"],"@written":true}"# } else { "]}" };
        }
        text.extend([START, "]}\n", if self.repetition == Repetition::Rows { "rows" } else { "statements" }]);
        for set in &*self.sets {
            if types.replace(&set.types) != Some(&set.types) {
                text.push_str("\n=");
                set.write_start(rules, &mut text);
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
    pub fn decode(text: &str) -> Option<(TypedParameters, SessionRules)> {
        let mut lines = text.split('\n');
        let mut rules = SessionRules::POSTGRESQL;
        let repetition = match lines.nth(1) {
            Some("rows") => Repetition::Rows,
            Some("statements") => Repetition::Statements,
            _ => {
                let (set, is_written) = decode_set(text, &mut rules)?;
                return Some((TypedParameters { is_written, ..Self::one(set) }, rules));
            }
        };
        let mut sets = Vec::new();
        let mut types = Arc::default();
        for line in lines {
            if let Some(start) = line.strip_prefix('=') {
                types = decode_set(&[start, "]}"].concat(), &mut rules)?.0.types;
            } else {
                let values = decode_values(serde_json::from_str(&["[", line, "]"].concat()).ok()?)?;
                sets.push(ParameterSet { types: types.clone(), values });
            }
        }
        Some((TypedParameters::new(repetition, sets), rules))
    }
}

fn decode_set(text: &str, rules: &mut SessionRules) -> Option<(ParameterSet, bool)> {
    let EncodedSet { oids, zone, order, values, is_written } = serde_json::from_str(text).ok()?;
    if let Some(zone) = zone {
        rules.zone = Zone::of_setting(zone)?.0;
    }
    if let Some(order) = order {
        rules.date_order = ORDERS.iter().find(|(name, _)| *name == order)?.1;
    }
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
            let (decoded, rules) = TypedParameters::decode(text).unwrap();
            assert_eq!((decoded.sets.len(), decoded.encode(rules).as_str()), (sets, text));
        }
        assert_eq!(TypedParameters::decode(r#"{"@session":[]}"#), None);
    }
}
