//! Checks appended records against the declared columns of their stream or table.

use crate::error::{Code, Result, ServerError};
use crate::node_state::access::Access;
use crate::stream::Stream;
use bytes::BytesMut;
use hstream_query::engine::Conformer;
use hstreamdb_proto::api::HStreamRecord;
use prost::Message as _;
use serde::Deserialize;
use std::fmt;
use utoipa::ToSchema;

/// The treatment of a record with a value that does not fit its declared column.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum OnMisfit {
    Refuse,
    Ignore,
}

/// The columns at the start of a request, and the buffers that its records share.
pub(super) struct ColumnCheck {
    conform: Conformer,
    encoded: BytesMut,
    converted: Vec<u8>,
}

impl ColumnCheck {
    /// Returns `None` if the stream has no declared columns.
    pub(super) async fn of(node: &Access, stream: &Stream) -> Result<Option<ColumnCheck>> {
        let conform = node.as_server().queries.conformer_of(stream).await?;
        Ok(conform.map(|conform| ColumnCheck { conform, encoded: BytesMut::new(), converted: Vec::new() }))
    }

    pub(super) fn check(&mut self, record: &HStreamRecord) -> Result<()> {
        self.converted.clear();
        self.encoded.reserve(record.encoded_len());
        record.encode_raw(&mut self.encoded);
        (self.conform)(&self.encoded.split().freeze(), &mut self.converted).map_err(|why| {
            let text = format!(
                "the record was not stored: {why}; correct it, or post it to …/records?on_misfit=ignore"
            );
            ServerError::plain(Code::InvalidArgument, text)
        })
    }
}

impl fmt::Debug for ColumnCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ColumnCheck").finish_non_exhaustive()
    }
}
