//! Query parameters of a read.

use serde::Deserialize;
use utoipa::IntoParams;

#[derive(Debug, Clone, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Options {
    /// Start position: `earliest`, `latest`, a relative time such as `-10m`, a time such as
    /// `2026-01-31T12:00:00Z`, milliseconds since 1970, a record id, or the `next` of a page.
    #[serde(default = "earliest")]
    #[param(default = "earliest")]
    pub(super) from: String,
    /// End position, in the same forms as `from`. Default: the current end of the stream.
    pub(super) until: Option<String>,
    /// Maximum number of records. A page has 100 by default and at most 10000; lines are unlimited.
    #[param(minimum = 1)]
    pub(super) limit: Option<i64>,
    /// Read only records with this key.
    pub(super) key: Option<String>,
    /// Read only this shard.
    #[param(pattern = "^[0-9]{1,19}$")]
    pub(super) shard: Option<String>,
    /// Keep reading new records until the client closes the connection. The response is then
    /// newline-delimited JSON.
    #[serde(default)]
    pub(super) follow: bool,
}

fn earliest() -> String {
    "earliest".to_owned()
}
