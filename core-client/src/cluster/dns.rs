//! Resolves host names for every new connection, so that a node is found after its address changes.

use super::address::NodeAddress;
use std::{
    collections::HashSet,
    io,
    net::{IpAddr, SocketAddr},
    pin::Pin,
    sync::Arc,
};

/// Maximum number of addresses of one name that the client uses.
const MAX_ADDRESSES: usize = 64;

type ResolveFuture = Pin<Box<dyn Future<Output = io::Result<Vec<IpAddr>>> + Send>>;

/// The DNS resolver: the application's if it set one, otherwise the system's.
#[derive(Clone, Default)]
pub(crate) struct Resolver(Option<Arc<dyn Fn(String) -> ResolveFuture + Send + Sync>>);

impl Resolver {
    pub(crate) fn new<F, Fut>(resolver: F) -> Self
    where
        F: Fn(String) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = io::Result<Vec<IpAddr>>> + Send + 'static,
    {
        Resolver(Some(Arc::new(move |host| Box::pin(resolver(host)))))
    }

    /// Returns the socket addresses of a node. There is at least one.
    pub(super) async fn resolve(&self, address: &NodeAddress) -> io::Result<Vec<SocketAddr>> {
        let host = address.host();
        let port = address.port();
        if let Ok(ip) = host.parse::<IpAddr>() {
            return Ok(vec![(ip, port).into()]);
        }
        let mut found: Vec<SocketAddr> = match &self.0 {
            Some(resolve) => {
                resolve(host.to_owned()).await?.into_iter().map(|ip| (ip, port).into()).collect()
            }
            None => tokio::net::lookup_host((host, port)).await?.collect(),
        };
        let mut known = HashSet::new();
        found.retain(|target| known.insert(*target));
        if found.is_empty() {
            return Err(io::Error::new(io::ErrorKind::NotFound, format!("{host:?} has no address")));
        }
        let mut found = alternate_families(found);
        found.truncate(MAX_ADDRESSES);
        Ok(found)
    }
}

/// Alternates between IPv4 and IPv6, so that a network without one of them delays a connection only once.
fn alternate_families(found: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let prefers_ipv4 = found.first().is_some_and(SocketAddr::is_ipv4);
    let (preferred, others): (Vec<_>, Vec<_>) =
        found.into_iter().partition(|one| one.is_ipv4() == prefers_ipv4);
    let mut others = others.into_iter();
    let mut alternating = Vec::new();
    for target in preferred {
        alternating.push(target);
        alternating.extend(others.next());
    }
    alternating.extend(others);
    alternating
}
