//! Passes the caller's identity along with a forwarded call.
//!
//! The forwarding node sends the caller's name and rights, signed with the key stored next to the receiving
//! node's lease in the metadata store. The caller's token never leaves the node that received it, and only
//! cluster members can make such calls.

use crate::auth::{Principal, client_address};
use crate::cluster::NodeId;
use crate::cluster::ownership::{CallKey, SIGNATURE};
use crate::error::{Class, ServerError};
use crate::node_state::context::NodeContext;
use hstream_query::engine::Dialect;
use hstream_streams::status::status;
use std::sync::Arc;
use tonic::metadata::{BinaryMetadataValue, MetadataMap};
use tonic::service::Interceptor;
use tonic::{Request, Status};

/// Metadata key for the caller's identity, followed by the signature.
const CALLER: &str = "x-hstream-caller-bin";
/// Metadata key for the default SQL dialect of the node that the client called. It is absent if that is the latest.
const SQL_DIALECT: &str = "x-hstream-sql-dialect";
const AUTHORIZATION: &str = "authorization";

/// Replaces the token with the caller's signed identity in the metadata of a call to another node. It also adds the
/// default SQL dialect, so that a statement means the same on both nodes.
///
/// # Errors
/// The reason why the call cannot be made, as a clause.
pub(crate) fn attach_identity(
    node: &NodeContext,
    to: NodeId,
    caller: &Principal,
    keys: &mut MetadataMap,
) -> Result<(), String> {
    let unknown = || "this node does not see its lease in the store yet".to_owned();
    let (_, key) = node.ownership.process(to).ok_or_else(unknown)?;
    let key = key.ok_or("its release is too old for this cluster")?;
    match default_dialect(node, keys) {
        Some(Dialect(dialect)) => keys.insert(SQL_DIALECT, dialect.into()),
        None => keys.remove(SQL_DIALECT),
    };
    keys.remove(AUTHORIZATION);
    keys.insert_bin(CALLER, encode(&key, to, caller));
    client_address::attach(keys, &key, caller.address());
    Ok(())
}

/// Returns whether another node has forwarded the call. This does not verify the identity.
pub(crate) fn is_forwarded(keys: &MetadataMap) -> bool {
    keys.contains_key(CALLER)
}

/// Returns the default SQL dialect of the node that the client called. `None` is the latest.
pub(crate) fn default_dialect(node: &NodeContext, keys: &MetadataMap) -> Option<Dialect> {
    if !is_forwarded(keys) {
        return node.as_server().queries.default_dialect();
    }
    let number = keys.get(SQL_DIALECT)?.to_str().ok()?.parse().ok()?;
    Some(Dialect(number).max(Dialect::FIRST))
}

/// Builds metadata with full rights for a call between nodes of this process.
pub(crate) fn in_process_metadata(to: NodeId) -> MetadataMap {
    let mut keys = MetadataMap::new();
    keys.insert_bin(CALLER, encode(&CallKey::own(), to, &Principal::anonymous()));
    keys
}

fn encode(key: &CallKey, to: NodeId, caller: &Principal) -> BinaryMetadataValue {
    let mut content = caller.to_text().into_bytes();
    let signature = key.sign(&signed(to, &content));
    content.extend(signature);
    BinaryMetadataValue::from_bytes(&content)
}

/// Returns the bytes to sign. They include the receiving node, because nodes of one process share a key.
fn signed(to: NodeId, content: &[u8]) -> Vec<u8> {
    [&to.0.to_be_bytes(), content].concat()
}

/// Verifies and returns the caller's identity sent by another node.
///
/// # Errors
/// UNAUTHENTICATED if the call is not from a cluster member.
pub(crate) fn verify_identity(node: &NodeContext, keys: &MetadataMap) -> Result<Principal, Status> {
    let refused = || {
        let text = "this port is for nodes of the cluster; clients call the other one";
        status(ServerError::new(Class::Unauthenticated, text))
    };
    let header = keys.get_bin(CALLER).ok_or_else(refused)?;
    let header = header.to_bytes().map_err(|_| refused())?;
    let caller = read(&CallKey::own(), node.me(), &header).ok_or_else(refused)?;
    Ok(caller.with_address(client_address::attached(keys)))
}

fn read(key: &CallKey, me: NodeId, header: &[u8]) -> Option<Principal> {
    let (content, signature) = header.split_at_checked(header.len().checked_sub(SIGNATURE)?)?;
    if !key.has_signed(&signed(me, content), signature) {
        return None;
    }
    Principal::from_text(std::str::from_utf8(content).ok()?)
}

/// Interceptor that admits only calls from other nodes.
#[derive(Debug, Clone)]
pub(crate) struct VerifyForwarded(pub(crate) Arc<NodeContext>);

impl Interceptor for VerifyForwarded {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let caller = verify_identity(&self.0, request.metadata())?;
        request.extensions_mut().insert(caller);
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarded_identity_is_valid_only_unmodified_and_at_its_target_node() {
        let (key, caller) = (CallKey::own(), Principal::anonymous());
        let written = encode(&key, NodeId(7), &caller).to_bytes().unwrap();
        assert_eq!(read(&key, NodeId(7), &written), Some(caller));
        assert_eq!(read(&key, NodeId(8), &written), None);
        for position in 0..written.len() {
            let mut changed = written.to_vec();
            changed[position] ^= 1;
            assert_eq!(read(&key, NodeId(7), &changed), None);
            assert_eq!(read(&key, NodeId(7), &written[..position]), None);
        }
    }
}
