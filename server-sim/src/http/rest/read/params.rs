//! Query parameters of a read.

use serde::Deserialize;
use utoipa::IntoParams;

#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Wanted {
    /// Where to begin: `earliest`, `latest`, back from now as `-10m`, a time as `2026-01-31T12:00:00Z`, milliseconds since 1970, or
    /// the id of a record.
    #[serde(default = "earliest")]
    #[param(default = "earliest")]
    pub(super) from: String,
    /// Where to end, written like `from`. Without it the read ends with what there is now.
    pub(super) until: Option<String>,
    /// Most records: of a page up to 10000, and 100 without it; of lines any number.
    #[param(minimum = 1)]
    pub(super) limit: Option<i64>,
    /// Only records of this key.
    pub(super) key: Option<String>,
    /// Only this shard.
    #[param(pattern = "^[0-9]{1,19}$")]
    pub(super) shard: Option<String>,
    /// Go on with what is appended from now on, until the client closes the connection. The answer comes as lines then.
    #[serde(default)]
    pub(super) follow: bool,
}

fn earliest() -> String {
    "earliest".to_owned()
}
