//! Failures of requests to NATS, and the JetStream error codes.

use serde::Deserialize;
use std::fmt;

/// The error of a node that has seen data which the servers have since lost. After a restart it accepts their state.
pub(crate) const ROLLBACK_MESSAGE: &str = "the NATS servers have lost messages that they had acknowledged; start this node again to continue with the remaining data";

/// The end of the error of a request that had no effect.
pub(crate) const NOTHING_CHANGED: &str = "nothing was changed";

/// A request that got no response.
#[derive(Debug, Clone)]
pub(crate) struct NoResponse {
    /// Whether the request may have been applied, or may still be.
    pub(crate) sent: bool,
    /// The reason.
    pub(crate) why: String,
}

/// An error response of the JetStream API.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct ApiError {
    /// The HTTP-style status code.
    #[serde(default)]
    pub(crate) code: u32,
    /// The JetStream error code.
    #[serde(default)]
    pub(crate) err_code: u32,
    /// The server's description.
    #[serde(default)]
    pub(crate) description: String,
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (error {})", self.description, self.err_code)?;
        if self.err_code == MAX_BYTES_REQUIRED {
            f.write_str(MAX_BYTES_REMEDY)?;
        }
        Ok(())
    }
}

impl ApiError {
    /// Whether a retry may succeed, as when there is no leader or the servers are busy.
    pub(crate) fn is_transient(&self) -> bool {
        let stays = [NOT_ENABLED, NOT_ENABLED_FOR_ACCOUNT, NOT_CLUSTERED].contains(&self.err_code);
        (self.is_busy() || self.code >= 500) && !stays && !self.is_full()
    }

    /// Whether the request was rejected because of overload. It was not applied.
    pub(crate) fn is_busy(&self) -> bool {
        self.code == TOO_MANY_REQUESTS
    }

    /// Whether a server, the account or the stream is out of storage.
    pub(crate) fn is_full(&self) -> bool {
        FULL.contains(&self.err_code) || self.err_code == WRITE_FAILED
    }
}

/// The status with which a server reports that its replication queue is full.
const TOO_MANY_REQUESTS: u32 = 429;

/// The resource limits of the account, the cluster and the responding server. Nothing was stored.
const FULL: [u32; 3] = [10002, 10023, 10047];
/// The write failed on this server. Another replica may have stored it.
pub(crate) const WRITE_FAILED: u32 = 10077;
/// A standalone server supports only one replica.
pub(crate) const NOT_CLUSTERED: u32 = 10074;
/// Too few servers are available for the requested replicas.
pub(crate) const NO_SUITABLE_PEERS: u32 = 10005;
/// The account accepts only streams with `max_bytes`.
pub(crate) const MAX_BYTES_REQUIRED: u32 = 10113;
const MAX_BYTES_REMEDY: &str = "; HStreamDB sets no size limit on its NATS streams, because a full one would refuse trims \
    too: turn off max_bytes_required for the account and limit its total storage instead, or use another account";
pub(crate) const NOT_ENABLED: u32 = 10076;
pub(crate) const NOT_ENABLED_FOR_ACCOUNT: u32 = 10039;

/// The failure of a JetStream API request.
#[derive(Debug, Clone)]
pub(crate) enum ApiFailure {
    Lost(NoResponse),
    Refused(ApiError),
}

impl From<NoResponse> for ApiFailure {
    fn from(lost: NoResponse) -> Self {
        ApiFailure::Lost(lost)
    }
}

impl fmt::Display for ApiFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ApiFailure::Lost(lost) => f.write_str(&lost.why),
            ApiFailure::Refused(error) => error.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_error_codes_are_classified_as_transient_or_full() {
        // From nats-server's `errors.json`: status, error code, whether it is transient, whether it means full.
        for (code, err_code, passes, full) in [
            (400, 10002, false, true),
            (503, 10023, false, true),
            (500, 10047, false, true),
            (503, 10077, false, true),
            (429, 10167, true, false),
            (503, 10008, true, false),
            (400, 10054, false, false),
            (500, 10074, false, false),
            (503, 10076, false, false),
            (503, 10039, false, false),
            (400, 10071, false, false),
        ] {
            let error = ApiError { code, err_code, description: String::new() };
            assert_eq!((error.is_transient(), error.is_full()), (passes, full), "{err_code}");
        }
    }
}
