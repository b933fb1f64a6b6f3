//! Passes a client's address along with a call that a node makes on its behalf, to itself or to another node.
//!
//! The address is signed with the key of the receiving process, so a client cannot choose what the audit log says.

use hstream_cluster::ownership::{CallKey, SIGNATURE};
use std::net::SocketAddr;
use tonic::metadata::{BinaryMetadataValue, MetadataMap};

/// Metadata key for the address, followed by the signature.
const CLIENT: &str = "x-hstream-client-bin";

/// Replaces the address in the metadata of a call to the process that has `key`.
pub fn attach(keys: &mut MetadataMap, key: &CallKey, address: Option<SocketAddr>) {
    keys.remove_bin(CLIENT);
    if let Some(address) = address {
        let mut value = address.to_string().into_bytes();
        value.extend(key.sign(&signed(&value)));
        keys.insert_bin(CLIENT, BinaryMetadataValue::from_bytes(&value));
    }
}

/// Returns the address that a node has attached for this process.
pub fn attached(keys: &MetadataMap) -> Option<SocketAddr> {
    let value = keys.get_bin(CLIENT)?.to_bytes().ok()?;
    let (address, signature) = value.split_at_checked(value.len().checked_sub(SIGNATURE)?)?;
    if !CallKey::own().has_signed(&signed(address), signature) {
        return None;
    }
    std::str::from_utf8(address).ok()?.parse().ok()
}

/// The prefix keeps the signature apart from others of the same key.
fn signed(address: &[u8]) -> Vec<u8> {
    [CLIENT.as_bytes(), address].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_address_with_the_signature_for_this_process_counts() {
        let (mut keys, address) = (MetadataMap::new(), Some("[2001:db8::1]:7".parse().unwrap()));
        let other: CallKey = serde_json::from_value("0".repeat(32).into()).unwrap();
        for (key, sent, found) in
            [(other, address, None), (CallKey::own(), address, address), (other, None, None)]
        {
            attach(&mut keys, &key, sent);
            assert_eq!(attached(&keys), found);
        }
    }
}
