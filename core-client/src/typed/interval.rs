//! Stores a `Duration` as an SQL interval.

use hstreamdb_proto::label::{Interval, name};
use serde::ser::{Error as _, Serializer};
use std::time::Duration;

/// Stores a field of type `Duration` as an `INTERVAL`, which SQL and the other clients read as a duration.
///
/// Without it, serde stores an object with `secs` and `nanos`. [`Serde`](crate::Serde) reads both forms.
///
/// ```
/// use hstreamdb::{Codec, ReceivedRecord, Serde};
/// use std::time::Duration;
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Lap {
///     #[serde(serialize_with = "hstreamdb::serialize_interval")]
///     time: Duration,
/// }
///
/// let record = Serde::new().encode(&Lap { time: Duration::from_millis(1500) })?;
/// assert_eq!(ReceivedRecord::from(record).to_json()?, r#"{"time":{"$interval":"PT1.5S"}}"#);
/// # Ok::<(), hstreamdb::CodecError>(())
/// ```
///
/// # Errors
/// The duration has a fraction of a microsecond, or exceeds 2^63 microseconds.
pub fn serialize_interval<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    let micros =
        i64::try_from(duration.as_micros()).ok().filter(|_| duration.subsec_nanos().is_multiple_of(1000));
    let micros = micros.ok_or_else(|| {
        S::Error::custom("an interval holds up to 2^63 whole microseconds; round the duration")
    })?;
    serializer.collect_map([(name::INTERVAL, Interval { micros, ..Interval::default() }.to_string())])
}
