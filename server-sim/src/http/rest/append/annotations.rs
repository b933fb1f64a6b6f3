//! The idempotency key and the delivery time of a record, from its own fields or from its request.

use super::misfits::OnMisfit;
use crate::http::problem::Problem;
use crate::http::rest::input::bad_request;
use crate::http::rest::record::{GivenTime, NewRecord, raw};
use axum::http::HeaderMap;
use hstreamdb_proto::annotations::{BatchAnnotations, Digest, NO_KEY, check_key, digest, key_at};
use hstreamdb_proto::api::HStreamRecord;
use hstreamdb_proto::parse::time::{Zone, parse_delivery_time};
use serde::Deserialize;
use utoipa::IntoParams;

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct AppendParams {
    /// Key for records that have none.
    #[serde(default)]
    key: String,
    /// Delivery time for records that have no time or delay: ISO 8601, or milliseconds since 1970.
    deliver_at: Option<String>,
    /// Delay in milliseconds for records that have no time or delay.
    delay_ms: Option<u64>,
    /// `refuse` fails at a record with a value that does not fit its declared column, and `ignore` stores it.
    /// Default: `refuse`.
    #[param(inline)]
    on_misfit: Option<OnMisfit>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Header)]
#[allow(dead_code, reason = "it is there for the document")]
pub(super) struct AppendHeaders {
    /// Makes it safe to repeat the whole request within the stream's window. A record without its own
    /// `idempotency_key` is identified by this value, its position in the body and its key.
    #[serde(rename = "Idempotency-Key")]
    #[param(min_length = 1, max_length = 1024, nullable = false)]
    idempotency_key: Option<String>,
}

/// A record's entries in the annotations of its batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Annotations {
    pub(super) digest: Digest,
    /// 0 for none, a positive Unix time, or a negated delay.
    pub(super) due_ms: i64,
}

impl Annotations {
    pub(super) const NONE: Annotations = Annotations { digest: NO_KEY, due_ms: 0 };
}

/// Combines the annotations of the records of a batch.
pub(super) fn of_batch(records: impl Iterator<Item = Annotations>) -> BatchAnnotations {
    let (mut digests, mut due_ms): (Vec<Digest>, Vec<i64>) =
        records.map(|one| (one.digest, one.due_ms)).unzip();
    if digests.iter().all(|digest| *digest == NO_KEY) {
        digests.clear();
    }
    if due_ms.iter().all(|due| *due == 0) {
        due_ms.clear();
    }
    BatchAnnotations { key_digests: digests.into_flattened().into(), due_ms }
}

/// A record that is ready to join a batch.
#[derive(Debug)]
pub(super) struct Prepared {
    pub(super) record: HStreamRecord,
    pub(super) annotations: Annotations,
}

/// The values that a request gives to records without their own.
#[derive(Debug, Default)]
pub(super) struct Defaults {
    key: String,
    idempotency_key: Option<String>,
    due_ms: i64,
    pub(super) on_misfit: Option<OnMisfit>,
}

impl Defaults {
    /// # Errors
    /// 400 if a parameter or the header is invalid.
    pub(super) fn of(params: AppendParams, headers: &HeaderMap) -> Result<Defaults, Problem> {
        let due_ms = due_ms(params.deliver_at, params.delay_ms).map_err(|reason| bad_request(&reason))?;
        let idempotency_key =
            header_key(headers).map_err(|reason| bad_request(&format!("Idempotency-Key: {reason}")))?;
        Ok(Defaults {
            key: params.key,
            idempotency_key,
            due_ms: due_ms.unwrap_or(0),
            on_misfit: params.on_misfit,
        })
    }

    /// Whether the position of a record in the body is part of its identity.
    pub(super) fn counts_positions(&self) -> bool {
        self.idempotency_key.is_some()
    }

    /// Converts the record at a line or array position, from 1.
    ///
    /// # Errors
    /// A message that names the invalid field.
    pub(super) fn prepare(&self, position: u64, mut new: NewRecord) -> Result<Prepared, String> {
        let due_ms = due_ms(new.deliver_at.take().map(GivenTime::into_text), new.delay_ms)?;
        let own_key = new.idempotency_key.take();
        own_key.as_deref().map(check_key).transpose()?;
        Ok(self.complete(position, new.into_wire(&self.key)?, own_key, due_ms))
    }

    /// Converts a body that is the payload of one record.
    pub(super) fn prepare_raw(&self, payload: Vec<u8>) -> Prepared {
        self.complete(1, raw(self.key.clone(), payload), None, None)
    }

    fn complete(
        &self,
        position: u64,
        record: HStreamRecord,
        own_key: Option<String>,
        due_ms: Option<i64>,
    ) -> Prepared {
        let key = record.header.as_ref().map_or("", |header| header.key.as_str());
        let identity =
            own_key.or_else(|| self.idempotency_key.as_deref().map(|shared| key_at(shared, position)));
        let digest = identity.map_or(NO_KEY, |identity| digest(key, &identity));
        Prepared { record, annotations: Annotations { digest, due_ms: due_ms.unwrap_or(self.due_ms) } }
    }
}

fn due_ms(deliver_at: Option<String>, delay_ms: Option<u64>) -> Result<Option<i64>, String> {
    match (deliver_at, delay_ms) {
        (Some(_), Some(_)) => Err("give either deliver_at or delay_ms".to_owned()),
        (Some(text), None) => match parse_delivery_time(&text, Zone::Utc) {
            Ok(ms) => Ok(Some(ms.max(0))),
            Err(reason) => Err(format!("deliver_at: {reason}")),
        },
        (None, Some(ms)) => {
            i64::try_from(ms).map(|ms| Some(-ms)).map_err(|_| format!("delay_ms: {ms} is too large"))
        }
        (None, None) => Ok(None),
    }
}

/// Reads the header. Some libraries put its value in double quotes, and others do not.
fn header_key(headers: &HeaderMap) -> Result<Option<String>, String> {
    let mut values = headers.get_all("idempotency-key").into_iter();
    let Some(value) = values.next() else { return Ok(None) };
    if values.any(|other| other != value) {
        return Err("the request has several different values".to_owned());
    }
    let text = std::str::from_utf8(value.as_bytes()).map_err(|_| "the value is not UTF-8")?;
    let key = text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(text);
    check_key(key).map(|()| Some(key.to_owned()))
}
