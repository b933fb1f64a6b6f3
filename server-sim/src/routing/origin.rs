//! Reads the origin and options of a consumer's call from its metadata.

use crate::connection::Peer;
use crate::listener::ListenerKey;
use hstreamdb_proto::leases::LEASE_MS;
use hstreamdb_proto::{directives, metadata};
use std::net::SocketAddr;
use std::time::Duration;
use tonic::Request;
use tonic::metadata::{KeyAndValueRef, MetadataMap};

/// Header with the address of the client behind a proxy.
const FORWARDED_FOR: &str = "x-forwarded-for";
/// Header with the user agent of the client behind a proxy.
const PROXY_AGENT: &str = "proxy-agent";
const USER_AGENT: &str = "user-agent";

/// Maximum length of a consumer instance id in bytes. The node stores it while the consumer is attached.
const MAX_INSTANCE_BYTES: usize = 64;

/// Headers that apply to one connection and are not forwarded.
const HOP_BY_HOP_HEADERS: [&str; 4] = ["te", "content-type", "content-length", USER_AGENT];
/// Prefix of further headers that are not forwarded: each hop negotiates its own deadline and encoding.
const HOP_BY_HOP_PREFIXES: &str = "grpc-";

/// The caller as `ListConsumers` shows it, and the options requested in the call's metadata.
#[derive(Debug)]
pub(crate) struct Origin {
    pub(crate) uri: String,
    pub(crate) user_agent: String,
    /// Whether the consumer wants confirmations of durable checkpoints.
    pub(crate) confirm: bool,
    /// The subscription incarnation that the consumer's acknowledgements apply to.
    pub(crate) incarnation: Option<u64>,
    /// Distinguishes the consumer from others with the same name.
    pub(crate) instance: Option<String>,
    /// Initial credit: the number of batches that the consumer accepts before it grants more.
    pub(crate) credit: Option<u64>,
    /// Maximum records to deliver in this call. With 0, the consumer only acknowledges.
    pub(crate) record_limit: Option<u64>,
    /// Whether the consumer understands record ids encoded as runs.
    pub(crate) short_ids: bool,
    /// The highest version of delivery reports that both sides support, or 0.
    pub(crate) reports: u32,
    /// The duration of the lease that the consumer asks for, within the supported range.
    pub(crate) lease: Option<Duration>,
    /// Whether the consumer keeps the order of the keys among the records that it has.
    pub(crate) keeps_key_order: Option<bool>,
    /// The listener that received the call; `None` is the main listener.
    pub(crate) listener: Option<ListenerKey>,
    /// The metadata as received.
    keys: MetadataMap,
}

impl Origin {
    pub(crate) fn of<T>(request: &Request<T>) -> Self {
        let keys = request.metadata();
        let text = |key: &str| keys.get(key).and_then(|value| value.to_str().ok()).map(str::to_owned);
        // A proxy names the original client in these headers.
        let peer = request.extensions().get::<Peer>();
        Origin {
            uri: text(FORWARDED_FOR).or_else(|| peer.map(|peer| in_grpc(peer.address))).unwrap_or_default(),
            user_agent: text(PROXY_AGENT).or_else(|| text(USER_AGENT)).unwrap_or_default(),
            confirm: text(metadata::ACK_CONFIRMATION).as_deref() == Some("1"),
            incarnation: text(metadata::SUBSCRIPTION_INCARNATION).and_then(|text| text.parse().ok()),
            instance: text(metadata::CONSUMER_INSTANCE).filter(|text| text.len() <= MAX_INSTANCE_BYTES),
            credit: text(metadata::BATCH_CREDIT)
                .and_then(|text| text.parse::<u32>().ok())
                .filter(|credit| *credit > 0)
                .map(u64::from),
            record_limit: text(metadata::RECORD_LIMIT)
                .and_then(|text| text.parse::<u32>().ok())
                .map(u64::from),
            short_ids: text(metadata::ID_RUNS).as_deref() == Some("1"),
            reports: text(metadata::DELIVERY_REPORTS)
                .and_then(|version| version.parse::<u32>().ok())
                .map_or(0, |version| version.min(directives::VERSION)),
            lease: text(metadata::LEASE_MS)
                .and_then(|ms| ms.parse::<u64>().ok())
                .map(|ms| Duration::from_millis(ms.clamp(*LEASE_MS.start(), *LEASE_MS.end()))),
            keeps_key_order: text(metadata::KEEPS_KEY_ORDER).and_then(|keeps| keeps.parse().ok()),
            listener: peer.and_then(|peer| peer.listener.clone()),
            keys: keys.clone(),
        }
    }

    /// Builds the metadata for the next node: the client's metadata, including its token, plus its address.
    pub(crate) fn forwarded_metadata(&self) -> MetadataMap {
        let mut keys = MetadataMap::with_capacity(self.keys.len() + 2);
        for entry in self.keys.iter() {
            match entry {
                KeyAndValueRef::Ascii(key, value) => {
                    let key_text = key.as_str();
                    if !HOP_BY_HOP_HEADERS.contains(&key_text) && !key_text.starts_with(HOP_BY_HOP_PREFIXES) {
                        keys.append(key.clone(), value.clone());
                    }
                }
                KeyAndValueRef::Binary(key, value) => {
                    if !key.as_str().starts_with(HOP_BY_HOP_PREFIXES) {
                        keys.append_bin(key.clone(), value.clone());
                    }
                }
            }
        }
        // Both values came from metadata or are an address, so they are valid metadata values.
        for (key, text) in [(FORWARDED_FOR, &self.uri), (PROXY_AGENT, &self.user_agent)] {
            if let Ok(value) = text.parse() {
                keys.insert(key, value);
            }
        }
        keys
    }
}

/// Formats a peer address in gRPC notation.
fn in_grpc(address: SocketAddr) -> String {
    let family = if address.is_ipv4() { "ipv4" } else { "ipv6" };
    format!("{family}:{address}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio_util::sync::CancellationToken;
    use tonic::metadata::MetadataValue;

    fn request(keys: &[(&'static str, &str)]) -> Request<()> {
        let mut request = Request::new(());
        for (key, value) in keys {
            request.metadata_mut().append(*key, value.parse().unwrap());
        }
        let peer = Peer {
            address: "10.0.0.1:4000".parse().unwrap(),
            listener: None,
            close: CancellationToken::new(),
        };
        request.extensions_mut().insert(peer);
        request
    }

    #[test]
    fn forwarded_metadata_keeps_client_headers_and_drops_transport_headers() {
        let mut request = request(&[
            ("authorization", "Basic abc"),
            ("user-agent", "grpc-python/1.60"),
            ("te", "trailers"),
            ("content-type", "application/grpc"),
            ("grpc-timeout", "5S"),
            ("grpc-accept-encoding", "gzip"),
            ("x-hstream-ack-confirmation", "1"),
            ("x-own", "a"),
            ("x-own", "b"),
        ]);
        request.metadata_mut().insert_bin("x-own-bin", MetadataValue::from_bytes(&[0, 255]));
        let origin = Origin::of(&request);
        assert_eq!(
            (origin.uri.as_str(), origin.user_agent.as_str()),
            ("ipv4:10.0.0.1:4000", "grpc-python/1.60")
        );
        assert!(origin.confirm);
        let keys = origin.forwarded_metadata();
        let mut names: Vec<String> = keys
            .keys()
            .map(|key| match key {
                tonic::metadata::KeyRef::Ascii(key) => key.to_string(),
                tonic::metadata::KeyRef::Binary(key) => key.to_string(),
            })
            .collect();
        names.sort();
        let expected = [
            "authorization",
            "proxy-agent",
            "x-forwarded-for",
            "x-hstream-ack-confirmation",
            "x-own",
            "x-own-bin",
        ];
        assert_eq!(names, expected);
        assert_eq!(keys.get_all("x-own").iter().count(), 2);
        assert_eq!(keys.get("x-forwarded-for").unwrap(), "ipv4:10.0.0.1:4000");
        assert_eq!(keys.get("proxy-agent").unwrap(), "grpc-python/1.60");
        assert_eq!(keys.get("authorization").unwrap(), "Basic abc");
        assert_eq!(keys.get_bin("x-own-bin").unwrap().to_bytes().unwrap().as_ref(), [0, 255]);
    }

    #[test]
    fn existing_proxy_headers_are_forwarded_unchanged() {
        let request = request(&[
            ("x-forwarded-for", "ipv4:1.2.3.4:5"),
            ("proxy-agent", "java/1"),
            ("user-agent", "envoy"),
        ]);
        let keys = Origin::of(&request).forwarded_metadata();
        assert_eq!(keys.get("x-forwarded-for").unwrap(), "ipv4:1.2.3.4:5");
        assert_eq!(keys.get("proxy-agent").unwrap(), "java/1");
        assert_eq!(keys.get_all("x-forwarded-for").iter().count(), 1);
    }
}
