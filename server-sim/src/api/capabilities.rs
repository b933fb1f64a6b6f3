//! The protocol extensions that this server announces in response metadata.

use hstreamdb_proto::metadata;
use std::sync::LazyLock;
use tonic::Response;
use tonic::metadata::{Ascii, MetadataValue};

/// Adds the list of this server's extensions to the upstream protocol to the response metadata.
pub(super) fn with_capabilities<T>(mut response: Response<T>) -> Response<T> {
    static CAPABILITIES: LazyLock<MetadataValue<Ascii>> = LazyLock::new(|| {
        let names = [
            metadata::CAPABILITY_PRODUCER_SEQUENCE,
            metadata::CAPABILITY_ACK_CONFIRMATION,
            metadata::CAPABILITY_SUBSCRIPTION_POLICY,
            metadata::CAPABILITY_BATCH_CREDIT,
            metadata::CAPABILITY_DELIVERY_REPORTS,
            metadata::CAPABILITY_SESSION_LEASES,
            metadata::CAPABILITY_APPEND_BATCHES,
            metadata::CAPABILITY_READ_SHARDS,
            metadata::CAPABILITY_PUSH_QUERY,
            metadata::CAPABILITY_SELECT,
            metadata::CAPABILITY_WORK_QUEUES,
            metadata::CAPABILITY_NAMED_PRODUCERS,
            metadata::CAPABILITY_HOLDS,
            metadata::CAPABILITY_ANNOTATED_APPENDS,
            metadata::CAPABILITY_EXECUTE,
            metadata::CAPABILITY_EDITION_2028,
        ];
        MetadataValue::try_from(names.join(",")).unwrap_or_else(|_| MetadataValue::from_static(""))
    });
    response.metadata_mut().insert(metadata::CAPABILITIES, CAPABILITIES.clone());
    response
}
