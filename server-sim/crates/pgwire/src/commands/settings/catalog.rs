//! Describes the settings for `pg_settings`.

use super::definitions;
use super::quantity::NO_UNIT;
use super::rule::{Definition, Rule};
use super::values::Settings;

/// The name and the value of each text column that is not NULL.
type Columns = Vec<(&'static str, String)>;

impl Settings {
    /// Returns the rows of `pg_settings`, each with its `enumvals`.
    pub fn catalog_rows(&self) -> impl Iterator<Item = (Columns, &'static [&'static str])> {
        self.iter().map(|(name, value, _)| match definitions::find(name) {
            Some(known) => {
                let choices = if let Rule::Choice(choices) = known.rule.base() { choices } else { &[] };
                (columns(known, value, self.initial(name)), choices)
            }
            None => (vec![("name", name.to_owned()), ("setting", value.to_owned())], &[][..]),
        })
    }
}

fn columns(known: &Definition, value: &str, initial: &str) -> Columns {
    let (kind, unit, range) = match known.rule.base() {
        Rule::Boolean => ("bool", NO_UNIT, None),
        Rule::Choice(_) => ("enum", NO_UNIT, None),
        Rule::Integer(unit, min, max) => ("integer", unit, Some([min.to_string(), max.to_string()])),
        Rule::Real(unit, min, max) => ("real", unit, Some([min, max].map(|bound| format!("{bound:?}")))),
        _ => ("string", NO_UNIT, None),
    };
    let amount = |text: &str| match unit.parse(text).filter(|_| range.is_some()) {
        Some(amount) => amount.to_string(),
        None => text.to_owned(),
    };
    let source = match (value == initial, value == known.default) {
        (false, _) => "session",
        (true, false) => "client",
        (true, true) => "default",
    };
    let context = if matches!(known.rule, Rule::ReadOnly(_)) { "internal" } else { "user" };
    let mut columns = vec![
        ("name", known.name.to_owned()),
        ("setting", amount(value)),
        ("short_desc", known.description.to_owned()),
        ("context", context.to_owned()),
        ("vartype", kind.to_owned()),
        ("source", source.to_owned()),
        ("boot_val", amount(known.default)),
        ("reset_val", amount(initial)),
    ];
    columns.extend((!unit.name.is_empty()).then(|| ("unit", unit.name.to_owned())));
    columns.extend(["min_val", "max_val"].into_iter().zip(range.into_iter().flatten()));
    columns
}
