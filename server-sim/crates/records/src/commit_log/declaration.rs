//! Reads the facts that a source adds to the JSON Schema of a table.

use super::TableSchema;
use hstreamdb_proto::change::field::VALUE;
use serde_json::Value;

/// The member of a JSON Schema that has the database's own description.
const SOURCE: &str = "hstream_source";

/// The migrations of a column since the last snapshot, which the earlier records do not show.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ColumnHistory<'a> {
    /// The current name.
    pub name: &'a str,
    /// The JSON text of its value in the rows that are older than the column.
    pub fill: Option<&'a str>,
    /// Its earlier names. No other column has had one of them.
    pub former_names: Vec<&'a str>,
}

fn texts(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}

impl TableSchema {
    /// Lists the name and the JSON Schema of each column, in no order.
    pub fn columns(&self) -> impl Iterator<Item = (&String, &Value)> {
        self.json_schema["properties"][VALUE]["properties"].as_object().into_iter().flatten()
    }

    /// Whether the source leaves renames, drops and constant defaults to the copies.
    pub fn is_in_place(&self) -> bool {
        self.json_schema[SOURCE]["in_place"] == true
    }

    /// Lists the columns that earlier records lack, or have under another name.
    pub fn histories(&self) -> impl Iterator<Item = ColumnHistory<'_>> {
        let all = self.columns().map(|(name, column)| ColumnHistory {
            name,
            fill: column[SOURCE]["fill"].as_str(),
            former_names: texts(&column[SOURCE]["former_names"]).collect(),
        });
        all.filter(|column| column.fill.is_some() || !column.former_names.is_empty())
    }

    /// Names the selected columns that the source cannot capture, as a predicate with the remedy.
    pub fn missing_columns(&self) -> Option<String> {
        let names = Vec::from_iter(texts(&self.json_schema[SOURCE]["missing_columns"]));
        (!names.is_empty()).then(|| {
            format!(
                "lacks column {}, which the source cannot capture; compute it from the others, and list it in the \
                 source's \"omit_columns\"",
                names.join(", ")
            )
        })
    }

    /// Lists the source's warnings about values that copies compare differently.
    pub fn notes(&self) -> impl Iterator<Item = &str> {
        texts(&self.json_schema[SOURCE]["notes"])
    }
}
