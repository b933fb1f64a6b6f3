//! Converts the records of a declared stream for readers outside SQL.

use crate::values::declared::{DeclaredColumn, conform};
use crate::values::record::{self, Records};
use hstream_query::engine::{Cause, Conformer, Rows, Schema, SqlError};

/// See [`Engine::conformer`](hstream_query::Engine::conformer).
pub(crate) fn conformer(schema: &Schema) -> Result<Conformer, SqlError> {
    let columns: Result<Vec<_>, _> = schema.columns.iter().map(DeclaredColumn::try_from).collect();
    let columns = columns.map_err(|why| Cause::State.error(why))?;
    Ok(Box::new(move |stored, out| {
        let batch = [Rows {
            source: 0,
            shard: 0,
            lsn: 0,
            time_ms: 0,
            first: 0,
            records: std::slice::from_ref(stored),
        }];
        let mut refusal = None;
        let records = Records::read(&batch, None, |_, why| refusal = Some(why));
        match refusal {
            Some(why) => Err(format!("the record is not a JSON object: {why}")),
            None => record::write(out, "", |out| {
                conform(&columns, &records.exact_fields(0, columns.iter(), &[]), out).map_err(String::from)
            }),
        }
    }))
}
