//! The identity and rights of an authenticated caller.

use super::rights::{Right, Rights, StreamPattern, refusal};
use crate::error::{Class, ServerError};
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};

/// The SHA-256 hash of a token. The server does not keep the token itself.
pub(super) type Hash = [u8; 32];

/// A caller's name and rights. Cheap to clone.
#[derive(Clone, Eq)]
pub struct Principal {
    name: Arc<str>,
    rights: Rights,
    /// Hash of the token presented to this node. `None` if another node checked it, or authentication is off.
    token: Option<Hash>,
    /// The address that the call came from.
    address: Option<SocketAddr>,
}

/// A caller is the same on every connection.
impl PartialEq for Principal {
    fn eq(&self, other: &Principal) -> bool {
        (&self.name, &self.rights, &self.token) == (&other.name, &other.rights, &other.token)
    }
}

impl fmt::Debug for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Principal")
            .field("name", &self.name)
            .field("rights", &self.rights)
            .finish_non_exhaustive()
    }
}

impl Principal {
    /// Creates a principal with a name and rights.
    pub fn new(name: &str, rights: Rights) -> Principal {
        Principal { name: name.into(), rights, token: None, address: None }
    }

    /// Creates the principal for a token.
    pub(super) fn holding(token: Hash, name: &str, rights: Rights) -> Principal {
        Principal { name: name.into(), rights, token: Some(token), address: None }
    }

    pub(super) fn token(&self) -> Option<&Hash> {
        self.token.as_ref()
    }

    /// Returns the principal used when the server has no tokens. It has all rights.
    pub fn anonymous() -> Principal {
        static ANONYMOUS: LazyLock<Principal> = LazyLock::new(|| Principal::new("", Rights::ALL));
        ANONYMOUS.clone()
    }

    /// Returns the principal for a call that was not authenticated. It has no rights.
    pub fn unknown() -> Principal {
        Principal::new("unknown", Rights::none())
    }

    /// Returns the name given with the token, or the token's fingerprint if it has no name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Sets the address that the call came from.
    #[must_use]
    pub fn with_address(self, address: Option<SocketAddr>) -> Principal {
        Principal { address, ..self }
    }

    /// Returns the address that the call came from, if it is known.
    pub fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    /// Returns the caller's rights.
    pub fn rights(&self) -> &Rights {
        &self.rights
    }

    /// Checks a right on one stream, which need not exist.
    ///
    /// # Errors
    /// Returns [`Class::PermissionDenied`], naming the caller, the right and the stream.
    pub fn check(&self, right: Right, stream: &str) -> Result<(), ServerError> {
        if self.rights.allow_one(right, stream) { Ok(()) } else { Err(self.refused(right, stream)) }
    }

    /// Checks a right on all streams that match a pattern.
    ///
    /// # Errors
    /// As [`Principal::check`].
    pub fn check_all(&self, right: Right, streams: &StreamPattern) -> Result<(), ServerError> {
        if self.rights.allow(right, streams) {
            return Ok(());
        }
        let what = if streams.are_all() { "all streams".to_owned() } else { streams.to_string() };
        Err(self.refused(right, &what))
    }

    /// Checks the right to create, use and change the subscriptions and polled readers of these streams.
    ///
    /// # Errors
    /// As [`Principal::check`].
    pub fn check_consuming(&self, streams: &StreamPattern) -> Result<(), ServerError> {
        if self.rights.allow_consuming(streams) {
            return Ok(());
        }
        self.check_all(Right::Read, streams)?;
        let (right, limit) = match self.rights.allow_fetching(streams) {
            true => ("read-ack", "it only consumes from existing subscriptions, and this call needs read"),
            false => ("read-only", "subscriptions and polled readers need read, or read-ack to consume"),
        };
        let text = format!("{} has the right {right} on {streams}; {limit}", self.name);
        Err(ServerError::new(Class::PermissionDenied, text))
    }

    /// Encodes the principal for other nodes: the name and the rights, each on one line.
    pub fn to_text(&self) -> String {
        format!("{}\n{}", self.name, self.rights)
    }

    /// Decodes the output of [`Principal::to_text`]. Returns `None` if this release cannot parse the rights.
    pub fn from_text(text: &str) -> Option<Principal> {
        let (name, rights) = text.split_once('\n')?;
        Some(Principal::new(name, Rights::read(rights.split_whitespace()).ok()?))
    }

    /// Returns the error for a missing right.
    pub fn refused(&self, right: Right, what: &str) -> ServerError {
        ServerError::new(Class::PermissionDenied, format!("{} {}", self.name, refusal(right, what)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn principal_round_trips_through_text() {
        let rights = Rights::read(["read:orders-*,clicks", "manage"]).unwrap();
        for principal in [Principal::new("ingest", rights), Principal::anonymous()] {
            assert_eq!(Principal::from_text(&principal.to_text()), Some(principal));
        }
        for unknown in ["", "ingest", "ingest\n", "ingest\nfly:orders"] {
            assert_eq!(Principal::from_text(unknown), None, "{unknown:?}");
        }
    }

    #[test]
    fn refusal_names_the_principal_the_right_and_the_stream() {
        let principal = Principal::new("ingest", Rights::read(["write:clicks"]).unwrap());
        assert_eq!(principal.check(Right::Write, "clicks"), Ok(()));
        let refused = principal.check(Right::Read, "clicks").unwrap_err();
        assert_eq!(refused.to_string(), "PermissionDenied: ingest may not read clicks");
        let refused =
            principal.check_all(Right::Manage, &StreamPattern::Beginning(String::new())).unwrap_err();
        assert_eq!(refused.to_string(), "PermissionDenied: ingest may not manage all streams");
    }
}
