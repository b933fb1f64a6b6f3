//! Converts serde types to the parameters of a statement.

use crate::{
    error::{Error, ErrorKind, Result},
    parameters::Parameters,
    record::structured::{self, Style},
};
use hstreamdb_proto::label::{SqlValue, typed_row};
use serde::Serialize;
use std::{collections::BTreeMap, fmt::Display};

impl Parameters {
    /// Creates positional values from a tuple or a slice, or named values from a struct or a map.
    ///
    /// The values get the types that [`Serde`](crate::Serde) stores, so `WHERE field = $1` finds what it has appended.
    /// Use this for decimals, UUIDs, times without a zone and integers beyond `i64`.
    ///
    /// ```
    /// use hstreamdb::Parameters;
    ///
    /// let (id, price) = (uuid::Uuid::max(), rust_decimal::Decimal::new(1250, 2));
    /// // For `WHERE id = $1 AND price > $2`.
    /// let parameters = Parameters::from_serialize(&(id, price))?;
    /// # Ok::<(), hstreamdb::Error>(())
    /// ```
    ///
    /// # Errors
    /// `InvalidArgument` for a single value, and for a value that a record cannot hold, such as NaN.
    pub fn from_serialize<T: Serialize + ?Sized>(values: &T) -> Result<Self> {
        let record = BTreeMap::from([("parameters", values)]);
        let (payload, _) = structured::encode_labelled(&record, Style::Parameters).map_err(invalid)?;
        match typed_row(&payload).map_err(invalid)?.into_iter().next() {
            Some((_, SqlValue::Array(values))) => Ok(Parameters::positional(values)),
            Some((_, SqlValue::Object(fields))) => Ok(Parameters::named(fields)),
            _ => Err(invalid(
                "the parameters must be a tuple, a slice, a struct or a map; write one value as (value,)",
            )),
        }
    }
}

fn invalid(reason: impl Display) -> Error {
    Error::new(ErrorKind::InvalidArgument, "query").with_message(reason.to_string())
}
