//! The options of a table that follows a stream, and the text of a definition whose columns have changed.

use crate::binding::scope::Binder;
use crate::expressions::Expression;
use crate::logical::table::{SourceOptions, TableColumn};
use crate::syntax::Source;
use crate::syntax::ast::Setting;
use crate::syntax::table::CreateTable;
use crate::values::change::Input;
use crate::values::declared::DeclaredColumn;
use crate::values::{Value, struct_codec};
use hstream_query::engine::{Lineage, SqlError, quoted_name};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) const INPUT: &str = "INPUT";
pub(super) const FOLLOW_SOURCE: &str = "FOLLOW_SOURCE";
const LINEAGE: &str = "LINEAGE";

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct StoredLineage {
    former_names: BTreeMap<String, String>,
    revisions: BTreeMap<String, u32>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    fills: BTreeMap<String, String>,
}

fn is_any(setting: &Setting, names: &[&str]) -> bool {
    names.iter().any(|name| name.eq_ignore_ascii_case(&setting.name))
}

pub(super) fn is_source_option(setting: &Setting) -> bool {
    is_any(setting, &[INPUT, FOLLOW_SOURCE, LINEAGE])
}

/// Whether the server writes this option.
pub(super) fn is_managed(setting: &Setting) -> bool {
    is_any(setting, &[FOLLOW_SOURCE, LINEAGE])
}

pub(super) fn setting_text(setting: &Setting, source: &Source<'_>) -> String {
    source.text(&(setting.at..setting.value.tokens.end)).to_owned()
}

/// Reads JSON text as a column would read it from a record. Returns `None` if it does not fit.
fn value_in_record(column: &DeclaredColumn, json: &str) -> Option<Value<'static>> {
    let record = format!("{{{}:{json}}}", serde_json::json!(column.name));
    let mut encoded = Vec::new();
    struct_codec::write_wanted(&mut encoded, record.as_bytes(), &|_| true).ok()?;
    struct_codec::write_exact_fields(&mut encoded, record.as_bytes(), &|_| column.keeps_digits());
    let fields = struct_codec::entries(&encoded).map_while(|entry| entry);
    column.read(fields).ok().map(Value::into_owned)
}

impl Binder<'_> {
    /// A column's fill becomes its default, which the rows and the records without that column get.
    pub(super) fn source_options(
        &mut self,
        table: &CreateTable,
        columns: &mut [TableColumn],
    ) -> Result<SourceOptions, SqlError> {
        let mut options = SourceOptions::default();
        for setting in table.options.iter().filter(|setting| is_source_option(setting)) {
            let name = setting.name.to_ascii_uppercase();
            let at = setting.value.tokens.start;
            options.is_written = true;
            match name.as_str() {
                _ if table.follows.is_none() => {
                    return Err(self.error(setting.at, format!("{name} is for a table with FROM")));
                }
                INPUT => {
                    let input = Input::parse(&self.word(setting, "'auto', 'rows' or 'changes'")?);
                    options.input =
                        input.ok_or_else(|| self.error(at, "INPUT must be 'auto', 'rows' or 'changes'"))?;
                }
                FOLLOW_SOURCE => match self.evaluated(&setting.value)? {
                    Value::Boolean(is_followed) => options.is_followed = is_followed,
                    _ => return Err(self.error(at, "FOLLOW_SOURCE must be TRUE or FALSE")),
                },
                _ => {
                    let StoredLineage { former_names, revisions, fills } =
                        serde_json::from_str(&self.word(setting, "a string")?).map_err(|_| {
                            self.error(at, "LINEAGE must be as SHOW CREATE TABLE has it, or be omitted")
                        })?;
                    options.lineage = Arc::new(Lineage { former_names, revisions, fills });
                }
            }
        }
        if options.input == Input::Rows && (options.is_followed || self.change_column.is_some()) {
            let message = "a table with INPUT = 'rows' applies no changes, so it cannot follow a source or have a CHANGE_COLUMN";
            return Err(self.error(table.tail.start, message));
        }
        for TableColumn { declared, default, .. } in columns {
            let formers = options.lineage.formers(&declared.name);
            options
                .former_columns
                .extend(formers.map(|name| DeclaredColumn { name: name.to_owned(), ..declared.clone() }));
            if let Some(fill) = options.lineage.fills.get(&declared.name).filter(|_| default.is_none()) {
                *default = value_in_record(declared, fill).map(Expression::Constant);
            }
        }
        Ok(options)
    }
}

/// Returns the text after the columns of a definition, with new values for the options that the server writes.
pub(super) fn tail(table: &CreateTable, source: &Source<'_>, is_followed: bool, lineage: &Lineage) -> String {
    let Some(stream) = table.follows.as_ref().filter(|_| is_followed || !lineage.is_empty()) else {
        return source.text(&table.tail).to_owned();
    };
    let kept = table.options.iter().filter(|setting| !is_managed(setting));
    let mut options = Vec::from_iter(kept.map(|setting| setting_text(setting, source)));
    options.extend(is_followed.then(|| format!("{FOLLOW_SOURCE} = TRUE")));
    if !lineage.is_empty() {
        let Lineage { former_names, revisions, fills } = lineage.clone();
        let json = serde_json::json!(StoredLineage { former_names, revisions, fills }).to_string();
        options.push(format!("{LINEAGE} = '{}'", json.replace('\'', "''")));
    }
    format!("FROM {} WITH ({})", quoted_name(stream), options.join(", "))
}
