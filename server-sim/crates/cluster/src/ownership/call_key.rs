//! The key that authenticates calls between nodes.
//!
//! Each process generates a key at start and stores it in its lease. Only readers of the metadata store know the key,
//! and a signature for one process is invalid for its successor.

use hmac::{Hmac, KeyInit as _, Mac as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use sha2::Sha256;
use std::fmt;
use std::sync::LazyLock;

/// Length of a signature in bytes.
pub const SIGNATURE: usize = 32;

/// The key that signs calls to one process.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct CallKey(u128);

impl CallKey {
    /// Returns the key for calls to the nodes of this process.
    pub fn own() -> CallKey {
        static OWN: LazyLock<CallKey> = LazyLock::new(|| CallKey(rand::random()));
        *OWN
    }

    /// Returns the HMAC-SHA256 signature of `content`.
    pub fn sign(&self, content: &[u8]) -> Vec<u8> {
        self.mac(content).map(|mac| mac.finalize().into_bytes().to_vec()).unwrap_or_default()
    }

    /// Whether `signature` is this key's signature of `content`.
    pub fn has_signed(&self, content: &[u8], signature: &[u8]) -> bool {
        self.mac(content).is_some_and(|mac| mac.verify_slice(signature).is_ok())
    }

    /// Never `None`: HMAC accepts keys of any length.
    fn mac(&self, content: &[u8]) -> Option<Hmac<Sha256>> {
        Some(Hmac::new_from_slice(&self.0.to_be_bytes()).ok()?.chain_update(content))
    }
}

/// 32 hexadecimal digits.
impl Serialize for CallKey {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&format!("{:032x}", self.0))
    }
}

impl<'de> Deserialize<'de> for CallKey {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let text = String::deserialize(from)?;
        let key = u128::from_str_radix(&text, 16).ok().filter(|_| text.len() == 32);
        key.map(CallKey).ok_or_else(|| de::Error::custom("not a call key"))
    }
}

impl fmt::Debug for CallKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CallKey(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_is_valid_only_for_its_key_and_message() {
        let (one, other) = (CallKey(1), CallKey(2));
        let signature = one.sign(b"who calls");
        assert_eq!(signature.len(), SIGNATURE);
        assert!(one.has_signed(b"who calls", &signature));
        assert!(
            !one.has_signed(b"who else calls", &signature) && !other.has_signed(b"who calls", &signature)
        );
        assert!(!one.has_signed(b"who calls", &[]) && !one.has_signed(b"who calls", &signature[1..]));
    }

    #[test]
    fn a_key_is_stored_as_text_and_never_shown() {
        let text = serde_json::to_string(&CallKey(255)).unwrap();
        assert_eq!(text, format!("\"{:032x}\"", 255));
        assert_eq!(serde_json::from_str::<CallKey>(&text).unwrap(), CallKey(255));
        assert!(serde_json::from_str::<CallKey>("\"ff\"").is_err());
        assert_eq!(format!("{:?}", CallKey(255)), "CallKey(..)");
    }
}
