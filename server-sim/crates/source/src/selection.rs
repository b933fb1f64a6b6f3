//! Chooses tables and columns by pattern: the settings `table_pattern`, `exclude_tables` and `omit_columns`.

use crate::{
    omissions::Omissions,
    pattern::{self, Pattern},
};
use hstream_airbyte::{
    failure::{Failure, Result},
    settings::Settings,
};
use serde_json::{Value, json};

/// A schema of PostgreSQL and a database of MySQL are both called a schema here.
#[derive(Debug, Clone, Default)]
pub struct Selection {
    included: Vec<Pattern>,
    excluded: Vec<Pattern>,
    pub omitted: Omissions,
}

/// Returns the entries of these settings in the answer to `spec`.
pub fn properties() -> [(&'static str, Value); 3] {
    let list =
        |text: &str| json!({"type": ["string", "array"], "items": {"type": "string"}, "description": text});
    [
        (
            "table_pattern",
            list("Captures all tables that match, also later ones, such as sales.* or order_*"),
        ),
        ("exclude_tables", list("Tables that table_pattern leaves out, such as tmp_*")),
        ("omit_columns", list("Columns that records leave out, such as staff.picture or *.password")),
    ]
}

impl Selection {
    /// An unqualified `table_pattern` is in `schema`. Unqualified exclusions and omissions apply to every schema.
    pub fn of(settings: &Settings, schema: &str) -> Result<Selection> {
        let list = |key: &str, parts: std::ops::RangeInclusive<usize>, example: &str| {
            let Some(value) = settings.get(key) else { return Ok(Vec::new()) };
            list_text(value)
                .and_then(|text| pattern::parse_list(&text))
                .filter(|patterns| patterns.iter().all(|pattern| parts.contains(&pattern.part_count())))
                .ok_or_else(|| {
                    Failure::config(format!("{key:?} must be a list of patterns, such as {example}"))
                })
        };
        let included = list("table_pattern", 1..=2, "sales.*, order_*")?;
        let selection = Selection {
            included: included.into_iter().map(|pattern| pattern.qualified(schema)).collect(),
            excluded: list("exclude_tables", 1..=2, "tmp_*, sales.drafts")?,
            omitted: Omissions::new(list("omit_columns", 2..=3, "staff.picture, *.password")?),
        };
        if !selection.has_pattern() && !selection.excluded.is_empty() {
            return Err(Failure::config("\"exclude_tables\" needs \"table_pattern\""));
        }
        Ok(selection)
    }

    pub fn has_pattern(&self) -> bool {
        !self.included.is_empty()
    }

    /// Returns whether `table_pattern` chooses a table.
    pub fn includes(&self, schema: &str, table: &str) -> bool {
        let matches = |pattern: &Pattern| pattern.matches(&[schema, table]);
        self.included.iter().any(matches) && !self.excluded.iter().any(matches)
    }

    pub fn omits(&self, schema: &str, table: &str, column: &str) -> bool {
        self.omitted.has([schema, table, column])
    }
}

/// Returns a list setting as text with commas. It may also be a JSON list, which may itself be in a string.
pub fn list_text(value: &Value) -> Option<String> {
    let texts: Vec<String> = match value {
        Value::String(text) if text.trim_start().starts_with('[') => serde_json::from_str(text).ok()?,
        Value::String(text) => return Some(text.clone()),
        list => serde_json::from_value(list.clone()).ok()?,
    };
    Some(texts.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selection(config: Value) -> Result<Selection> {
        let spec = json!({"connectionSpecification": {"properties": Value::from_iter(properties())}});
        Selection::of(&Settings::parse(&config.to_string(), &spec)?, "public")
    }

    #[test]
    fn only_the_table_pattern_has_a_default_schema() {
        let config = json!({"table_pattern": ["*", "sales.*"], "exclude_tables": "tmp_*", "omit_columns": "*.pin, a.b"});
        let selection = selection(config).unwrap();
        assert!(selection.includes("public", "a") && selection.includes("sales", "a"));
        assert!(!selection.includes("other", "a") && !selection.includes("sales", "tmp_a"));
        assert!(selection.omits("sales", "a", "pin") && !selection.omits("sales", "pin", "a"));
        let warnings = selection.omitted.warnings(&[["sales", "a", "pin"]]);
        assert!(matches!(&warnings[..], [only] if only.starts_with("a.b ")), "{warnings:?}");
    }

    #[test]
    fn malformed_settings_are_refused() {
        for config in
            [json!({"table_pattern": "a.b.c"}), json!({"omit_columns": "a"}), json!({"exclude_tables": "a"})]
        {
            assert!(selection(config.clone()).is_err(), "{config}");
        }
    }
}
