//! The warnings of `CREATE`: the ways in which a query differs from its `SELECT` over stored records.

use super::definition::Definition;
use super::inputs::Input;
use super::manager::Queries;
use hstream_query::engine::Dialect;

impl Queries {
    /// Returns the warnings for a query that was just created or replaced.
    pub async fn advice(&self, query: &Definition) -> Vec<String> {
        let mut warnings = Vec::from_iter(query.notice.clone());
        if query.dialect() == Dialect::FIRST {
            return warnings;
        }
        if query.is_view && warnings.is_empty() {
            warnings.extend(self.skipped_records(&query.inputs()));
        }
        if let (Ok(engine), Ok((select, context))) = (self.context.engine(), self.stored(query)) {
            warnings.extend(engine.warnings(&select, &context));
        }
        warnings.extend(self.sampled_warnings(query).await);
        warnings
    }

    /// Returns the warning for a view that starts after stored records of the streams that it names.
    pub(super) fn skipped_records(&self, inputs: &[Input]) -> Option<String> {
        let log = &self.context.records;
        let skipping = inputs.iter().filter_map(Input::as_stream).filter(|stream| {
            stream
                .start
                .iter()
                .any(|(shard, start, _)| log.trim_point(*shard).is_ok_and(|first| first < *start))
        });
        let names: Vec<&str> = skipping.map(|stream| stream.name.as_str()).collect();
        (!names.is_empty()).then(|| {
            format!(
                "the view ignores the records that were already in {}; to include them, drop the view and create it WITH (START = EARLIEST)",
                names.join(" and ")
            )
        })
    }
}
