//! Stores a field of type `Duration` as an `INTERVAL`, which SQL and the other clients read as a duration.
//!
//! Without this module, serde stores an object with `secs` and `nanos`. The module reads both forms.
//!
//! ```
//! use hstreamdb::{Codec, ReceivedRecord, Serde};
//! use std::time::Duration;
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Lap {
//!     #[serde(with = "hstreamdb::interval")]
//!     time: Duration,
//!     #[serde(with = "hstreamdb::interval::option", default)]
//!     wait: Option<Duration>,
//! }
//!
//! let record = Serde::new().encode(&Lap { time: Duration::from_millis(1500), wait: None })?;
//! assert_eq!(ReceivedRecord::from(record).to_json()?, r#"{"time":{"$interval":"PT1.5S"},"wait":null}"#);
//! # Ok::<(), hstreamdb::CodecError>(())
//! ```

use crate::record::structured::{LABEL_TYPE, duration_of};
use hstreamdb_proto::label::{Interval, name};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _, ser::Error as _};
use serde_json::Value as Json;
use std::{collections::BTreeMap, time::Duration};

/// Writes a duration as an interval.
///
/// # Errors
/// The duration has a fraction of a microsecond, or exceeds 2^63 microseconds.
pub fn serialize<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    let micros =
        i64::try_from(duration.as_micros()).ok().filter(|_| duration.subsec_nanos().is_multiple_of(1000));
    let micros = micros.ok_or_else(|| {
        S::Error::custom("an interval holds up to 2^63 whole microseconds; round the duration")
    })?;
    let text = Interval { micros, ..Interval::default() }.to_string();
    serializer.serialize_newtype_struct(LABEL_TYPE, &BTreeMap::from([(name::INTERVAL, text)]))
}

/// Reads an interval, with or without its label, or an object with `secs` and `nanos`.
///
/// # Errors
/// The value is of another type, or the interval is negative or has months or a fraction of a microsecond.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    let stored = Json::deserialize(deserializer)?;
    let parts = match stored.get(name::INTERVAL).unwrap_or(&stored).as_str() {
        None => stored,
        Some(text) => {
            duration_of(text).filter(|[seconds, _]| *seconds >= 0).map(Json::from).ok_or_else(|| {
                D::Error::custom(
                    "expected an interval of whole microseconds that is not negative and has no months",
                )
            })?
        }
    };
    Duration::deserialize(parts).map_err(D::Error::custom)
}

/// The same for an `Option<Duration>`. With `#[serde(default)]`, a missing field is `None`.
pub mod option {
    use super::{AsInterval, Deserialize, Deserializer, Duration, Serialize, Serializer};

    /// Writes an interval or null.
    ///
    /// # Errors
    /// As [`interval::serialize`](super::serialize).
    pub fn serialize<S: Serializer>(duration: &Option<Duration>, serializer: S) -> Result<S::Ok, S::Error> {
        duration.map(AsInterval).serialize(serializer)
    }

    /// Reads an interval or null.
    ///
    /// # Errors
    /// As [`interval::deserialize`](super::deserialize).
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
        Ok(Option::deserialize(deserializer)?.map(|AsInterval(duration)| duration))
    }
}

struct AsInterval(Duration);

impl Serialize for AsInterval {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serialize(&self.0, serializer)
    }
}

impl<'de> Deserialize<'de> for AsInterval {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserialize(deserializer).map(AsInterval)
    }
}
