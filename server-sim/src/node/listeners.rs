//! Binds a node's sockets, the first step of start-up.

use super::credential_reload::CredentialReload;
use super::start_error::StartError;
use crate::connection::ListenSocket;
use crate::http::HttpSocket;
use crate::listener::{Address, Advertised, check_ports};
use crate::net::{Datagrams, Listener, Net};
use crate::node_state::config::{HttpListen, NodeConfig};
use crate::postgres::{PostgresListen, PostgresSocket};
use crate::tls::{self, CertificateExpiry, Certificates, HttpAcceptor, InternalTransport};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use tokio_rustls::TlsAcceptor;

/// Maximum accepted connections that wait to be served.
pub(super) const ACCEPT_QUEUE_LEN: usize = 64;

/// All listening sockets of a node, with its advertised addresses.
#[derive(Debug)]
pub(crate) struct NodeSockets {
    /// The client listeners, main listener first.
    clients: Vec<ListenSocket>,
    /// The address of the main listener.
    pub(crate) address: SocketAddr,
    pub(crate) advertised: Advertised,
    /// The internal port, absent without seed nodes.
    pub(crate) internal: Option<InternalSockets>,
    /// The HTTP port.
    pub(crate) http: Option<HttpSocket>,
    pub(crate) postgres: Option<PostgresSocket>,
    /// The certificates of the TLS listeners.
    certificates: Option<Arc<Certificates>>,
    /// Opens the connections to and from other nodes. It uses plaintext unless it is replaced.
    pub(super) transport: Arc<InternalTransport>,
}

/// The TCP and UDP sockets of the internal port.
#[derive(Debug)]
pub(crate) struct InternalSockets {
    pub(crate) calls: Listener,
    pub(crate) gossip: Datagrams,
    pub(crate) address: SocketAddr,
}

impl NodeSockets {
    /// Opens the main listener, the extra ones and, if there are seeds, the internal port.
    pub(crate) fn open(
        config: &NodeConfig,
        postgres: Option<PostgresListen>,
        net: &Net,
    ) -> Result<NodeSockets, StartError> {
        check_ports(config.port, &config.extra_listeners).map_err(StartError::Listeners)?;
        let of_extra = config.extra_listeners.iter().find(|extra| extra.tls);
        let wanted = if config.enable_tls {
            Some("the main listener".to_owned())
        } else {
            of_extra.map(|extra| format!("the listener {extra}"))
        };
        let tls = match (wanted, &config.tls) {
            (None, _) => None,
            (Some(_), Some(files)) => Some(Arc::new(Certificates::read(files)?)),
            (Some(listener), None) => return Err(StartError::TlsEmpty(listener)),
        };
        let grpc = tls.as_ref().map(|certificates| certificates.acceptor(tls::GRPC)).transpose()?;
        let open = |port, key, tls: Option<TlsAcceptor>| {
            let address = SocketAddr::new(config.bind_address, port);
            let failed = |source| StartError::Listen { address, source };
            let socket = net.listen(address).map_err(failed)?;
            let address = socket.local_addr().map_err(failed)?;
            Ok::<_, StartError>((ListenSocket { socket, key, tls }, address))
        };
        let (listen_socket, address) = open(config.port, None, grpc.clone().filter(|_| config.enable_tls))?;
        let host = config.advertised_address.clone().unwrap_or_else(|| {
            if !config.bind_address.is_unspecified() {
                return config.bind_address.to_string();
            }
            tracing::warn!("clients are told to connect to 127.0.0.1; set --advertised-address for others");
            Ipv4Addr::LOCALHOST.to_string()
        });
        let mut clients = vec![listen_socket];
        let mut advertised = Advertised { main: Address { host, port: address.port() }, extra: Vec::new() };
        for extra in &config.extra_listeners {
            let key = Some(extra.key.clone());
            let (listen_socket, address) = open(extra.port, key, grpc.clone().filter(|_| extra.tls))?;
            clients.push(listen_socket);
            let address = Address { host: extra.host.clone(), port: address.port() };
            advertised.extra.push((extra.key.clone(), address));
        }
        let internal = match config.cluster.seed_nodes.as_slice() {
            [] => None,
            _ => Some(InternalSockets::open(config, net)?),
        };
        let postgres = postgres.map(|listen| open_postgres(listen, tls.as_deref(), net)).transpose()?;
        let http = match &config.http {
            Some(listen) => open_http(listen, tls.as_deref().filter(|_| config.enable_tls), net)?,
            None => None,
        };
        Ok(NodeSockets {
            clients,
            address,
            advertised,
            internal,
            http,
            postgres,
            certificates: tls,
            transport: Arc::default(),
        })
    }
}

impl NodeSockets {
    /// Advertises the configured address without opening a socket.
    pub(super) fn unbound(config: &NodeConfig) -> NodeSockets {
        let address = SocketAddr::new(config.bind_address, config.port);
        let main = Address { host: config.bind_address.to_string(), port: config.port };
        let advertised = Advertised { main, extra: Vec::new() };
        NodeSockets {
            clients: Vec::new(),
            address,
            advertised,
            internal: None,
            http: None,
            postgres: None,
            certificates: None,
            transport: Arc::default(),
        }
    }

    /// Returns the credentials to reload while the node runs.
    pub(super) fn renewal(&self, config: &NodeConfig) -> CredentialReload {
        CredentialReload {
            certificates: self.certificates.clone(),
            internal: self.transport.certificates.clone(),
            tokens: config.tokens.clone(),
        }
    }

    /// Returns the certificates whose expiry the node reports.
    pub(super) fn expiry(&self, config: &NodeConfig) -> CertificateExpiry {
        let identity = config.store.as_ref().and_then(|store| store.tls_identity.clone());
        CertificateExpiry {
            server: self.certificates.clone(),
            store: identity.map(|(certificate, _)| certificate),
            internal: self.transport.certificates.clone(),
        }
    }

    /// Takes the HTTP socket.
    pub(super) fn http(&mut self) -> Option<HttpSocket> {
        self.http.take()
    }

    /// Takes the client listeners.
    pub(super) fn clients(&mut self) -> Vec<ListenSocket> {
        std::mem::take(&mut self.clients)
    }

    /// Writes the bound ports to the configuration, so that the next run of the node reuses them.
    pub(crate) fn fix_ports(&self, config: &mut NodeConfig) {
        config.port = self.address.port();
        if let Some(internal) = &self.internal {
            config.internal_port = internal.address.port();
        }
        if let (Some(listen), Some(http)) = (&mut config.http, &self.http) {
            listen.address = http.address;
        }
        for (extra, (_, address)) in config.extra_listeners.iter_mut().zip(&self.advertised.extra) {
            extra.port = address.port;
        }
    }
}

/// Opens the HTTP port, which uses TLS if the main listener does.
fn open_http(
    listen: &HttpListen,
    certificates: Option<&Certificates>,
    net: &Net,
) -> Result<Option<HttpSocket>, StartError> {
    let tls = certificates.map(HttpAcceptor::new).transpose()?;
    let opened = net.listen(listen.address).and_then(|socket| Ok((socket.local_addr()?, socket)));
    match opened {
        Ok((address, socket)) => Ok(Some(HttpSocket { socket, address, tls })),
        Err(error) if listen.is_optional => {
            tracing::warn!(
                "cannot listen on {} for HTTP: {error}. THERE ARE NO METRICS, NO REST CALLS AND NO CONSOLE PAGE; choose another \
                 --http-port, or none",
                listen.address
            );
            Ok(None)
        }
        Err(source) => Err(StartError::ListenHttp { address: listen.address, source }),
    }
}

/// Opens the PostgreSQL port, which offers TLS if any listener uses it.
fn open_postgres(
    listen: PostgresListen,
    certificates: Option<&Certificates>,
    net: &Net,
) -> Result<PostgresSocket, StartError> {
    let failed = |source| StartError::ListenPostgres { address: listen.address, source };
    let socket = net.listen(listen.address).map_err(failed)?;
    Ok(PostgresSocket {
        listen: PostgresListen { address: socket.local_addr().map_err(failed)?, ..listen },
        socket,
        tls: certificates.map(|certificates| certificates.acceptor(tls::POSTGRES)).transpose()?,
        verifies_clients: certificates.is_some_and(Certificates::verifies_clients),
    })
}

impl InternalSockets {
    fn open(config: &NodeConfig, net: &Net) -> Result<InternalSockets, StartError> {
        let address = SocketAddr::new(config.bind_address, config.internal_port);
        let failed = |source| StartError::ListenInternal { address, source };
        let (calls, gossip) = net.listen_both(address).map_err(failed)?;
        let address = calls.local_addr().map_err(failed)?;
        Ok(InternalSockets { calls, gossip, address })
    }
}
