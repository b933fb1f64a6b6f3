//! Resolves host names for every new connection, so that a node is found after its address changes.

use hyper_util::client::legacy::connect::dns::Name;
use std::{
    io,
    net::{IpAddr, SocketAddr},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    vec,
};
use tower::Service;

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
}

impl Service<Name> for Resolver {
    type Response = vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let host = name.as_str().to_owned();
        let given = self.0.clone();
        Box::pin(async move {
            // The connector fills in the port.
            let found: Vec<SocketAddr> = match given {
                Some(resolve) => resolve(host.clone()).await?.into_iter().map(|ip| (ip, 0).into()).collect(),
                None => tokio::net::lookup_host((host.as_str(), 0)).await?.collect(),
            };
            if found.is_empty() {
                return Err(io::Error::new(io::ErrorKind::NotFound, format!("{host:?} has no address")));
            }
            Ok(found.into_iter())
        })
    }
}
