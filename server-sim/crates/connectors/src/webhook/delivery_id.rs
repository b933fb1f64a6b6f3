//! Finds the id that a sender keeps when it repeats a delivery.

use super::payload::Payload;
use super::signature::standard_headers;
use crate::airbyte::PrimaryKey;
use http::{HeaderMap, HeaderName, HeaderValue};

/// The location of the delivery id in a request.
#[derive(Debug)]
pub(super) enum DeliveryId {
    Header(HeaderName),
    /// The id that a signature of Standard Webhooks covers.
    Standard,
    Field(PrimaryKey),
}

impl DeliveryId {
    /// Returns the location that the senders of a signature scheme use, if they agree on one.
    pub fn of_scheme(scheme: &str) -> Option<DeliveryId> {
        Some(match scheme {
            "github" => DeliveryId::Header(HeaderName::from_static("x-github-delivery")),
            "shopify" => DeliveryId::Header(HeaderName::from_static("x-shopify-webhook-id")),
            "standard" => DeliveryId::Standard,
            "stripe" => DeliveryId::field("id"),
            "slack" => DeliveryId::field("event_id"),
            _ => return None,
        })
    }

    /// Selects a field of the body, such as `event.id`.
    pub fn field(path: &str) -> DeliveryId {
        DeliveryId::Field(PrimaryKey::new(vec![path.split('.').map(str::to_owned).collect()]))
    }

    /// Returns the id of a request, unless it is missing, null or empty.
    pub fn read(&self, headers: &HeaderMap, payload: &Payload<'_>) -> Option<String> {
        let latin1 = |value: &HeaderValue| value.as_bytes().iter().copied().map(char::from).collect();
        let mut id = String::new();
        match (self, payload) {
            (DeliveryId::Header(name), _) => id = latin1(headers.get(name)?),
            (DeliveryId::Standard, _) => id = latin1(headers.get(standard_headers(headers)[0])?),
            (DeliveryId::Field(field), Payload::Json(text)) => field.read(text, &mut id),
            (DeliveryId::Field(_), Payload::Raw(_)) => {}
        }
        (!id.is_empty() && id != "null").then_some(id)
    }
}
