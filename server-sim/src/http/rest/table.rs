//! Converts the tables of `status` and `stats`, which the upstream gateway returns as tables too.

use crate::http::problem::Problem;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// The column of a histogram table that names the node.
const NODE: &str = "server_host";

/// A table.
#[derive(Debug, PartialEq, Eq, Serialize, ToSchema)]
pub(super) struct Table {
    /// Names of the columns, in order.
    headers: Vec<String>,
    /// The rows, each a map from column name to value.
    value: Vec<BTreeMap<String, String>>,
}

/// A table as admin commands return it.
#[derive(Debug, Default, Deserialize)]
pub(super) struct Rows {
    headers: Vec<String>,
    rows: Vec<Vec<String>>,
}

impl Rows {
    /// Parses the output of an admin command.
    ///
    /// # Errors
    /// 404 with the command's message if the output is not a table.
    pub(super) fn read(answer: &str) -> Result<Rows, Problem> {
        #[derive(Deserialize)]
        #[serde(tag = "type", content = "content", rename_all = "lowercase")]
        enum Answer {
            Table(Rows),
            Plain(String),
            Error(String),
        }
        match serde_json::from_str(answer) {
            Ok(Answer::Table(rows)) => Ok(rows),
            Ok(Answer::Plain(text) | Answer::Error(text)) => Err(Problem::not_found(&text)),
            Err(error) => {
                let text = format!("the answer of a node cannot be read: {error}");
                Err(Problem::new(StatusCode::INTERNAL_SERVER_ERROR, &text))
            }
        }
    }

    pub(super) fn into_table(self) -> Table {
        let Rows { headers, rows } = self;
        let row = |row: Vec<String>| headers.iter().cloned().zip(row).collect();
        Table { value: rows.into_iter().map(row).collect(), headers }
    }

    /// Merges the tables of several nodes by summing the values of each resource.
    pub(super) fn sum(tables: impl IntoIterator<Item = Rows>) -> Table {
        let mut headers = Vec::new();
        let mut sums = BTreeMap::<String, Vec<Sum>>::new();
        for table in tables {
            for row in table.rows {
                let mut row = row.into_iter();
                let Some(name) = row.next() else { continue };
                let columns = sums.entry(name).or_default();
                for (at, value) in row.enumerate() {
                    if columns.len() == at {
                        columns.push(Sum::default());
                    }
                    columns.get_mut(at).into_iter().for_each(|sum| sum.add(&value));
                }
            }
            headers = table.headers;
        }
        let row = |(name, sums): (String, Vec<Sum>)| {
            std::iter::once(name).chain(sums.into_iter().map(Sum::text)).collect()
        };
        Rows { headers, rows: sums.into_iter().map(row).collect() }.into_table()
    }

    /// Concatenates the tables of several nodes, with a column that names the node.
    pub(super) fn concat_nodes(tables: impl IntoIterator<Item = (String, Rows)>) -> Table {
        let mut all = Rows::default();
        for (node, table) in tables {
            all.headers = std::iter::once(NODE.to_owned()).chain(table.headers).collect();
            all.rows
                .extend(table.rows.into_iter().map(|row| std::iter::once(node.clone()).chain(row).collect()));
        }
        all.into_table()
    }
}

/// A sum that keeps integers exact. Counters may exceed the precision of a double; rates are fractional.
#[derive(Debug, Default)]
struct Sum {
    whole: u128,
    part: f64,
}

impl Sum {
    fn add(&mut self, value: &str) {
        match value.parse::<u64>() {
            Ok(whole) => self.whole += u128::from(whole),
            Err(_) => self.part += value.parse::<f64>().unwrap_or_default(),
        }
    }

    fn text(self) -> String {
        match self.part == 0.0 {
            true => self.whole.to_string(),
            false => (self.whole as f64 + self.part).to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn rows(headers: &[&str], rows: &[&[&str]]) -> Rows {
        let texts = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();
        Rows { headers: texts(headers), rows: rows.iter().map(|row| texts(row)).collect() }
    }

    #[test]
    fn node_counters_are_summed_and_histograms_are_concatenated() {
        let one = rows(&["stream_name", "appends_1min"], &[&["a", "1.5"], &["b", "9007199254740993"]]);
        let other = rows(&["stream_name", "appends_1min"], &[&["a", "2.5"], &["c", "0"]]);
        let expected = json!({
            "headers": ["stream_name", "appends_1min"],
            "value": [
                {"stream_name": "a", "appends_1min": "4"},
                {"stream_name": "b", "appends_1min": "9007199254740993"},
                {"stream_name": "c", "appends_1min": "0"},
            ],
        });
        assert_eq!(serde_json::to_value(Rows::sum([one, other])).unwrap(), expected);
        let of = |p50: &str| rows(&["p50"], &[&[p50]]);
        let expected = json!({
            "headers": ["server_host", "p50"],
            "value": [{"server_host": "n1:1", "p50": "3"}, {"server_host": "n2:2", "p50": "4"}],
        });
        let table = Rows::concat_nodes([("n1:1".to_owned(), of("3")), ("n2:2".to_owned(), of("4"))]);
        assert_eq!(serde_json::to_value(table).unwrap(), expected);
    }
}
