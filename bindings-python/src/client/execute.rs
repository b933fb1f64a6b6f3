//! `Client.execute`: runs a finite statement and collects its result.

use super::ClientBase;
use crate::{
    codec::Codec,
    dict_decoder::DictDecoder,
    durations::{self, Seconds},
    parameters::parameters_of,
    reports, row_codec, row_values,
};
use hstreamdb::{Error, ErrorKind, ReceivedBatch, bindings::QueryDelivery};
use pyo3::{IntoPyObjectExt as _, prelude::*};

#[pymethods]
impl ClientBase {
    /// Runs any statement that ends, and returns a `QueryResult`: the list of its rows, with a `row_count`.
    ///
    /// A `SELECT` reads the stored data. A change of a table waits for its outcome, and has rows only with `RETURNING`.
    /// Use `query` for `EMIT CHANGES`, and `select` for a result that is too large for memory.
    ///
    /// `params` is a sequence for the placeholders `$1` and `?`, or a mapping for `$name` and `:name`. The server
    /// binds the values, so they need no quoting.
    ///
    /// Each row is a `dict`, or the value of the `codec`. A dict has `datetime`, `date`, `time`, `timedelta`,
    /// `Decimal` and `bytes` values.
    ///
    /// `timeout` limits the whole call, in seconds.
    ///
    /// Issues the server's warnings as `QueryWarning`. Raises the statement's error, which has a `sqlstate`,
    /// `CodecError` for an invalid row, or `OutcomeUnknownError` if a change was sent and no response arrived.
    #[pyo3(signature = (sql, params = None, *, codec = None, timeout = None))]
    fn execute<'py>(
        &self,
        py: Python<'py>,
        sql: String,
        params: Option<&Bound<'_, PyAny>>,
        codec: Option<&Bound<'_, PyAny>>,
        timeout: Option<Seconds>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let timeout = durations::timeout(timeout)?;
        let client = self.connection.get(py)?;
        let parameters = params.map(parameters_of).transpose()?.unwrap_or_default();
        let core = client.core.clone();
        let codec = Codec::of(codec)?;
        let outcome = async move {
            let result = QueryDelivery::execute(&core, &sql, &parameters).await?;
            Ok((all_batches(&result).await?, result))
        };
        client.caller.call_within(py, timeout, outcome, move |py, (batches, result)| {
            let mut warnings = Vec::new();
            for warning in result.take_warnings() {
                let warning = reports::query_warning(py, warning)?;
                py.import("warnings")?.call_method1("warn", (&warning,))?;
                warnings.push(warning);
            }
            let rows = rows_of(py, &batches, codec.as_ref())
                .inspect_err(|error| _ = error.value(py).setattr("may_have_been_applied", true))?;
            let fields = (rows, result.query().row_count(), result.query().columns(), warnings);
            py.import("hstreamdb.query_result")?.call_method1("QueryResult", fields).map(Bound::unbind)
        })
    }
}

async fn all_batches(result: &QueryDelivery) -> hstreamdb::Result<Vec<ReceivedBatch>> {
    let mut all = Vec::new();
    loop {
        let batches = result.query().next_batches(usize::MAX).await?;
        if batches.is_empty() {
            break;
        }
        all.extend(batches);
    }
    if result.query().is_closed() {
        let error = Error::new(ErrorKind::Closed, "execute").with_may_have_been_applied(true);
        return Err(
            error.with_message("the statement has run, but the client was closed before its rows were read")
        );
    }
    Ok(all)
}

fn rows_of<'py>(
    py: Python<'py>,
    batches: &[ReceivedBatch],
    codec: Option<&Codec>,
) -> PyResult<Bound<'py, PyAny>> {
    let Some(codec) = codec else { return row_values::list_of(py, batches) };
    let mut decoder = DictDecoder::new(py);
    let rows = row_codec::encoded_rows(py, batches)?.bind(py).try_iter()?;
    rows.map(|row| row_codec::decode(codec, &mut decoder, &row?))
        .collect::<PyResult<Vec<_>>>()?
        .into_bound_py_any(py)
}
