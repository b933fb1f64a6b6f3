//! [`QueryDelivery`]: the rows and warnings of a query, for bindings.

use super::{PushQuery, execute::decode_rows, handle::Streams};
use crate::{
    cancel_safe::{CancelSafe, PendingDelivery, Source},
    client::Client,
    declared::{DeclaredColumn, result_columns},
    error::{Error, ErrorKind, Result},
    lock::Mutex,
    parameters::Parameters,
    reader::{QueryWarning, StreamPosition},
    record::{PayloadKind, ReceivedBatch},
};
use hstreamdb_proto::{label::PlainRow, parse::sql::StatementKind};
use std::{collections::HashSet, fmt, pin::pin, sync::Arc, time::Duration};
use tokio::time::timeout;

/// Interval at which a waiting read checks for warnings. A query that drops every row delivers nothing else.
const WARNING_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Delivers the rows of a query cancel-safely, and each reason for a warning once. Cheap to clone. Dropping the last
/// clone ends the query.
#[derive(Clone)]
pub struct QueryDelivery {
    rows: CancelSafe<PushQuery>,
    statement: Arc<(String, Parameters)>,
    /// The identities of the warnings that were taken.
    reported: Arc<Mutex<HashSet<String>>>,
}

/// Omits the statement, which may hold secrets.
impl fmt::Debug for QueryDelivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QueryDelivery").field("rows", &self.rows).finish_non_exhaustive()
    }
}

impl QueryDelivery {
    /// Starts a query like [`Client::select`] if `stored` is set, and otherwise like [`Client::query_with`].
    ///
    /// # Errors
    /// As for those methods.
    pub async fn open(client: &Client, sql: &str, parameters: &Parameters, stored: bool) -> Result<Self> {
        let streams = if stored { Streams::Scan } else { Streams::Follow };
        Ok(Self::new(PushQuery::open(client, sql, parameters, streams).await?, sql, parameters))
    }

    /// Internal. Runs a statement like [`Client::execute`], and leaves its warnings to the binding.
    ///
    /// # Errors
    /// As for that method.
    #[doc(hidden)]
    pub async fn execute(client: &Client, sql: &str, parameters: &Parameters) -> Result<Self> {
        Ok(Self::new(client.outcome_of(sql, parameters).await?, sql, parameters))
    }

    fn new(query: PushQuery, sql: &str, parameters: &Parameters) -> Self {
        let statement = Arc::new((sql.to_owned(), parameters.clone()));
        QueryDelivery { rows: CancelSafe::new(query), statement, reported: Arc::default() }
    }

    /// Internal. Asks the server for the result columns whose types follow from declarations.
    ///
    /// # Errors
    /// `Unavailable`, `Timeout`, `Closed`.
    #[doc(hidden)]
    pub async fn declared_columns(&self) -> Result<Vec<DeclaredColumn>> {
        let (sql, parameters) = &*self.statement;
        if !StatementKind::of(sql).is_query() {
            return Ok(Vec::new());
        }
        let client = self.query().client();
        let describe = format!("DESCRIBE {sql}");
        let description = async { decode_rows(client.send_statement(&describe, parameters).await?) };
        result_columns(&client.cluster, description).await
    }

    /// Returns the query, for its columns and current warnings.
    pub fn query(&self) -> &PushQuery {
        self.rows.source()
    }

    /// Waits for the next rows. Returns `None` if there are [new warnings](Self::take_warnings), which precede the
    /// rows and the end. Cancel-safe. Needs a tokio runtime.
    pub async fn read(&self) -> Option<PendingDelivery> {
        let mut read = pin!(self.rows.read(u32::MAX));
        while !self.has_new_warnings() {
            if let Ok(delivery) = timeout(WARNING_POLL_INTERVAL, &mut read).await {
                // The next call returns a dropped delivery.
                return Some(delivery).filter(|_| !self.has_new_warnings());
            }
        }
        None
    }

    fn has_new_warnings(&self) -> bool {
        let reported = self.reported.lock();
        self.query().warnings().iter().any(|warning| !reported.contains(warning.identity()))
    }

    /// Returns the warnings whose reason no earlier call has returned.
    pub fn take_warnings(&self) -> Vec<QueryWarning> {
        let (mut reported, mut warnings) = (self.reported.lock(), self.query().warnings());
        warnings.retain(|warning| reported.insert(warning.identity().to_owned()));
        warnings
    }

    /// Checks that the result has an end, before a binding collects all of its rows.
    ///
    /// # Errors
    /// `InvalidArgument` for a push query without `LIMIT`.
    pub fn check_finite(&self) -> Result<()> {
        self.query().check_finite()
    }

    /// Discards undelivered rows and closes the query.
    ///
    /// # Errors
    /// As for [`PushQuery::close`].
    pub async fn close(&self) -> Result<()> {
        self.rows.close();
        self.query().close().await
    }
}

/// Like [`rows_of`](super::rows_of), as the text of a JSON array. The fields of each row are in column order.
///
/// # Errors
/// `Codec` if a row cannot be decoded.
pub fn rows_json(batches: &[ReceivedBatch]) -> Result<String> {
    let mut rows = Vec::new();
    for batch in batches {
        for record in batch.decoded()? {
            rows.push(plain_json(record.kind, &record.payload)?);
        }
    }
    Ok(format!("[{}]", rows.join(",")))
}

/// Like [`plain_payload`](crate::bindings::plain_payload), as JSON text. The fields of an HRecord are in stored order.
///
/// # Errors
/// `Codec` unless the payload is an HRecord, or raw bytes that are a JSON object.
pub fn plain_json(kind: PayloadKind, payload: &[u8]) -> Result<String> {
    let text = match kind {
        PayloadKind::HRecord => serde_json::to_string(&PlainRow(payload)),
        PayloadKind::Raw => serde_json::to_string(&crate::record::plain_payload(kind, payload)?),
    };
    text.map_err(|error| Error::new(ErrorKind::Codec, "read row").with_message(error.to_string()))
}

impl Source for PushQuery {
    async fn pull(&self, max_batches: u32) -> Result<Vec<ReceivedBatch>> {
        self.next_batches(usize::try_from(max_batches).unwrap_or(usize::MAX)).await
    }

    fn position(&self) -> Option<StreamPosition> {
        None
    }
}
