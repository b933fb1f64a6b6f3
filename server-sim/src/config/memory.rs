//! The values of `--memory-limit` and `--max-state-size`.

use hstream_query::StateLimit;
use hstreamdb_proto::parse::size;
use serde::Deserialize;
use serde_json::Value;
use std::str::FromStr;

/// Below this, the reserve for requests and responses leaves nothing for queries.
const MIN_BYTES: usize = 128 << 20;

fn parse_bytes(text: &str) -> Result<usize, String> {
    // Kubernetes writes 512Mi.
    let bytes = size::parse(text).or_else(|error| size::parse(&format!("{text}B")).map_err(|_| error))?;
    Ok(usize::try_from(bytes).unwrap_or(usize::MAX))
}

/// A memory limit in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Value")]
pub(super) struct MemorySize(pub usize);

impl FromStr for MemorySize {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match parse_bytes(text)? {
            ..MIN_BYTES => Err(format!("it must be at least {}MiB", MIN_BYTES >> 20)),
            bytes => Ok(MemorySize(bytes)),
        }
    }
}

impl TryFrom<Value> for MemorySize {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        value.as_str().map_or_else(|| value.to_string().parse(), str::parse)
    }
}

/// The maximum size of one table or query.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Value")]
pub(super) struct StateSize(pub StateLimit);

impl FromStr for StateSize {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match StateLimit(parse_bytes(text)?) {
            limit if (StateLimit::MIN..=StateLimit::MAX).contains(&limit) => Ok(StateSize(limit)),
            _ => Err(format!("it must be between {} and {}", StateLimit::MIN, StateLimit::MAX)),
        }
    }
}

impl TryFrom<Value> for StateSize {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        value.as_str().map_or_else(|| value.to_string().parse(), str::parse)
    }
}
