//! Writes the line of a call when the call ends.

use super::change::Change;
use crate::auth::Principal;
use crate::error::{Class, ServerError};
use crate::node_state::access::Access;
use crate::routing::call::{self, LOGGED};
use crate::routing::forwarded_identity::is_forwarded;
use hstreamdb_proto::api::ErrorCode;
use hstreamdb_proto::error_body::ErrorBody;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Response, Status};

/// The target of the lines. It stays the same in all releases, because log pipelines select by it.
const TARGET: &str = "hstream_server::api::audit::entry";

/// A call in progress. It is logged as cancelled if it is dropped before its end, although its change may continue.
#[derive(Debug, Default)]
#[must_use = "dropping it logs the call as cancelled"]
pub(crate) struct Entry(Option<Box<Call>>);

#[derive(Debug)]
struct Call {
    caller: Principal,
    change: Change,
    is_forwarded: bool,
}

impl Entry {
    /// Begins a call. Without a change, the entry logs nothing and allocates nothing.
    pub(crate) fn begin(node: &Access, change: Option<Change>) -> Entry {
        let call = |change| Box::new(Call { caller: node.caller().clone(), change, is_forwarded: false });
        Entry(change.map(call))
    }

    /// Notes from the metadata of the request whether another node has forwarded the call.
    pub(crate) fn requested_with(mut self, keys: &MetadataMap) -> Entry {
        if let Some(call) = &mut self.0 {
            call.is_forwarded = is_forwarded(keys);
        }
        self
    }

    /// Adds a parameter that is known only now.
    pub(crate) fn add(&mut self, name: &str, value: impl std::fmt::Display) {
        if let Some(mut call) = self.0.take() {
            call.change = call.change.with(name, value);
            self.0 = Some(call);
        }
    }

    /// Ends a request of any protocol.
    pub(crate) fn finish<T>(mut self, routed: &call::Call, outcome: &Result<T, ServerError>) {
        let Some(call) = self.0.take() else { return };
        let error = outcome.as_ref().err();
        if routed.claim_audit_line() && error.and_then(ServerError::class) != Some(Class::WrongServer) {
            call.write(error.map_or(Code::Ok, ServerError::code));
        }
    }

    /// Ends a request that is never forwarded, and passes its outcome on.
    pub(crate) fn finish_here<T>(mut self, outcome: Result<T, ServerError>) -> Result<T, ServerError> {
        if let Some(call) = self.0.take() {
            call.write(outcome.as_ref().map_or_else(ServerError::code, |_| Code::Ok));
        }
        outcome
    }

    /// Logs a request that was refused before it began.
    pub(crate) fn refuse(node: &Access, change: Change, error: &ServerError) {
        Call { caller: node.caller().clone(), change, is_forwarded: false }.write(error.code());
    }

    /// Ends a gRPC call with its outcome, which may come from another node.
    pub(crate) fn end<T>(mut self, mut outcome: Result<Response<T>, Status>) -> Result<Response<T>, Status> {
        let Some(call) = self.0.take() else { return outcome };
        let (code, is_redirected, keys) = match &mut outcome {
            Ok(response) => (Code::Ok, false, response.metadata_mut()),
            Err(status) => {
                let body = ErrorBody::parse(status.message());
                let is_redirected = body.is_some_and(|body| body.error == ErrorCode::WrongServer as i32);
                (status.code(), is_redirected, status.metadata_mut())
            }
        };
        // A redirected client repeats the call on the right node.
        if keys.remove(LOGGED).is_none() && !is_redirected {
            call.write(code);
        }
        if call.is_forwarded {
            keys.insert(LOGGED, MetadataValue::from_static("1"));
        }
        outcome
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        if let Some(call) = &self.0 {
            call.write(Code::Cancelled);
        }
    }
}

impl Call {
    /// The outcome is only a status code, because the text of an error can quote a connector's configuration.
    fn write(&self, outcome: Code) {
        let Call { caller, change: Change { operation, resource, .. }, .. } = self;
        let parameters = self.change.parameters(outcome == Code::Ok);
        let token = caller.name();
        let client = caller.address().map(|address| address.to_string()).unwrap_or_default();
        tracing::info!(target: TARGET, token, %operation, resource, ?outcome, %parameters, client, "audit");
    }
}
