//! Why a request got no answer, or not the one it asked for.

use serde::Deserialize;
use std::fmt;

/// What a node says that knows more than the servers. Starting it again is the cure: then it takes what is there.
pub(crate) const ROLLBACK_MESSAGE: &str = "the NATS servers have lost messages that they had acknowledged; start this node again to go on with what is left";

/// No answer came.
#[derive(Debug, Clone)]
pub(crate) struct NoResponse {
    /// Whether what was asked may have been done, or may yet be.
    pub(crate) sent: bool,
    /// What happened.
    pub(crate) why: String,
}

/// What the servers say instead of doing what was asked.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct ApiError {
    /// As in HTTP.
    #[serde(default)]
    pub(crate) code: u32,
    /// Which error it is.
    #[serde(default)]
    pub(crate) err_code: u32,
    /// What it means.
    #[serde(default)]
    pub(crate) description: String,
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (error {})", self.description, self.err_code)
    }
}

impl ApiError {
    /// Whether it may be better in a moment: nobody leads, or the servers are busy.
    pub(crate) fn is_transient(&self) -> bool {
        let stays = [NOT_ENABLED, NOT_ENABLED_FOR_ACCOUNT, NOT_CLUSTERED].contains(&self.err_code);
        (self.is_busy() || self.code >= 500) && !stays && !self.is_full()
    }

    /// Whether too much was asked for at the same time; nothing was done.
    pub(crate) fn is_busy(&self) -> bool {
        self.code == TOO_MANY_REQUESTS
    }

    /// Whether there is no room for it, in a server, in the account or in the stream.
    pub(crate) fn is_full(&self) -> bool {
        FULL.contains(&self.err_code) || self.err_code == WRITE_FAILED
    }
}

/// As in HTTP; a server says so that has more to pass on to the others than it can hold.
const TOO_MANY_REQUESTS: u32 = 429;

/// Resources of the account, of all servers, of the one that answers. Nothing was stored.
const FULL: [u32; 3] = [10002, 10023, 10047];
/// Writing failed at this server. Another copy may have written it.
pub(crate) const WRITE_FAILED: u32 = 10077;
/// A lone server keeps one copy.
pub(crate) const NOT_CLUSTERED: u32 = 10074;
/// There are too few servers that can keep a copy right now.
pub(crate) const NO_SUITABLE_PEERS: u32 = 10005;
pub(crate) const NOT_ENABLED: u32 = 10076;
pub(crate) const NOT_ENABLED_FOR_ACCOUNT: u32 = 10039;

/// Why a request to the API was not granted.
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
    fn what_passes_and_what_is_full_is_told_by_the_codes_of_the_servers() {
        // As `errors.json` of the servers has them: code, number, whether it passes, whether there is no room.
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
