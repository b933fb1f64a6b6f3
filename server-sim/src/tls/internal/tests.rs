//! Tests of the handshake between two transports, over real sockets.

use super::InternalTlsMode::{Prefer, Require};
use super::*;
use crate::net::{Net, NodeStream, NodeTransport as _};
use crate::tls::CertificateExpiry;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

type Authority = CertifiedIssuer<'static, KeyPair>;

fn authority(name: &str) -> Authority {
    let mut parameters = CertificateParams::default();
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    parameters.distinguished_name.push(DnType::CommonName, name);
    CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap()
}

/// The files of one node.
struct Files {
    folder: TempDir,
}

impl Files {
    fn new(issuer: &Authority, trusted: &[&Authority]) -> Files {
        let files = Files { folder: TempDir::new().unwrap() };
        files.issue(issuer, CertificateParams::default());
        files.trust(trusted);
        files
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn issue(&self, issuer: &Authority, parameters: CertificateParams) {
        let key = KeyPair::generate().unwrap();
        std::fs::write(self.path("cert"), parameters.signed_by(&key, issuer).unwrap().pem()).unwrap();
        std::fs::write(self.path("key"), key.serialize_pem()).unwrap();
    }

    fn trust(&self, authorities: &[&Authority]) {
        let text: String = authorities.iter().map(|authority| authority.pem()).collect();
        std::fs::write(self.path("ca"), text).unwrap();
    }

    fn settings(&self, mode: InternalTlsMode) -> InternalTls {
        InternalTls {
            mode,
            key: self.path("key"),
            certificate: self.path("cert"),
            authorities: self.path("ca"),
            client_authorities: None,
        }
    }

    fn transport(&self, mode: Option<InternalTlsMode>) -> InternalTransport {
        InternalTransport::new(mode.map(|mode| self.settings(mode))).unwrap()
    }
}

type Ends = (Box<dyn NodeStream>, Box<dyn NodeStream>);

/// Opens a connection and sends a byte each way. Returns both ends, or the error of the dialling node.
async fn connect(from: &InternalTransport, to: &InternalTransport) -> Result<Ends, String> {
    let net = Net::new();
    let listener = net.listen(([127, 0, 0, 1], 0).into()).unwrap();
    let address = listener.local_addr().unwrap();
    let accepting = async {
        loop {
            let (socket, _) = listener.accept().await;
            match to.accept(socket).await {
                Ok(Some(mut stream)) => {
                    let byte = stream.read_u8().await.unwrap();
                    stream.write_u8(byte).await.unwrap();
                    stream.flush().await.unwrap();
                    return Some(stream);
                }
                Ok(None) => return None,
                // Only a node with `prefer` dials again.
                Err(_) if from.certificates.as_ref().is_some_and(|own| !own.is_required()) => {}
                Err(_) => return None,
            }
        }
    };
    let dialling = async {
        let mut stream = from.dial(&net, address).await?;
        stream.write_u8(b'P').await?;
        stream.flush().await?;
        assert_eq!(stream.read_u8().await?, b'P');
        Ok::<_, std::io::Error>(stream)
    };
    let (dialled, accepted) = tokio::join!(dialling, accepting);
    Ok((dialled.map_err(|error| error.to_string())?, accepted.unwrap()))
}

fn renew(transport: &InternalTransport) -> Result<bool, String> {
    transport.certificates.as_ref().unwrap().renew().map_err(|error| error.to_string())
}

#[tokio::test]
async fn nodes_use_tls_if_both_have_it_and_plaintext_unless_one_requires_tls() {
    let nodes = authority("nodes");
    let files = Files::new(&nodes, &[&nodes]);
    // The open connections with TLS and in plaintext, and the failures of both nodes.
    for (dialling, accepting, open, failures) in [
        (None, None, (0, 1), (0, 0)),
        (None, Some(Prefer), (0, 1), (0, 0)),
        (None, Some(Require), (0, 0), (0, 1)),
        (Some(Prefer), None, (0, 1), (0, 0)),
        (Some(Prefer), Some(Prefer), (1, 0), (0, 0)),
        (Some(Prefer), Some(Require), (1, 0), (0, 0)),
        (Some(Require), None, (0, 0), (1, 0)),
        (Some(Require), Some(Prefer), (1, 0), (0, 0)),
        (Some(Require), Some(Require), (1, 0), (0, 0)),
    ] {
        let case = format!("{dialling:?} to {accepting:?}");
        let from = files.transport(dialling);
        let to = files.transport(accepting);
        let ends = connect(&from, &to).await;
        assert_eq!(ends.is_ok(), open != (0, 0), "{case}: {ends:?}");
        assert_eq!((from.failures(), to.failures()), failures, "{case}");
        assert_eq!((from.tls.open(), from.plaintext.open()), open, "{case}");
        assert_eq!((to.tls.open(), to.plaintext.open()), open, "{case}");
        drop(ends);
        assert_eq!((to.tls.open(), to.plaintext.open()), (0, 0), "{case}");
        assert_eq!((to.tls.opened(), to.plaintext.opened()), open, "{case}");
    }
}

#[tokio::test]
async fn certificate_of_another_ca_is_refused_in_both_directions_without_a_fallback() {
    let nodes = authority("nodes");
    let clients = authority("clients");
    let node = Files::new(&nodes, &[&nodes]).transport(Some(Prefer));
    let client = Files::new(&clients, &[&nodes, &clients]).transport(Some(Prefer));
    assert!(connect(&client, &node).await.is_err());
    assert_eq!(node.failures(), 1);
    let error = connect(&node, &client).await.unwrap_err();
    assert!(error.starts_with("its certificate is refused (UnknownIssuer)"), "{error}");
    assert_eq!((node.tls.opened(), node.plaintext.opened()), (0, 0));
}

#[tokio::test]
async fn ca_and_certificate_are_replaced_without_a_restart() {
    let old = authority("old");
    let new = authority("new");
    let files = Files::new(&old, &[&old]);
    let node = files.transport(Some(Require));
    let of_old = Files::new(&old, &[&old, &new]).transport(Some(Require));
    let of_new = Files::new(&new, &[&new]).transport(Some(Require));
    assert_eq!(renew(&node), Ok(false));
    assert!(connect(&node, &of_new).await.is_err());

    files.issue(&new, CertificateParams::default());
    assert!(renew(&node).unwrap_err().contains("other nodes would refuse"));
    let (mut dialled, mut accepted) = connect(&node, &of_old).await.unwrap();

    files.trust(&[&new]);
    assert_eq!(renew(&node), Ok(true));
    connect(&node, &of_new).await.unwrap();
    connect(&of_new, &node).await.unwrap();
    assert!(connect(&node, &of_old).await.is_err());
    assert!(connect(&of_old, &node).await.is_err());

    dialled.write_u8(1).await.unwrap();
    dialled.flush().await.unwrap();
    assert_eq!(accepted.read_u8().await.unwrap(), 1);
}

#[test]
fn certificate_that_other_nodes_would_refuse_is_an_error() {
    let nodes = authority("nodes");
    let files = Files::new(&nodes, &[&nodes]);
    type Change = fn(&mut CertificateParams);
    let changes: [(Change, &str); 4] = [
        (|own| own.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth], "client authentication"),
        (|own| own.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth], "server authentication"),
        (|own| own.not_after = rcgen::date_time_ymd(2000, 1, 1), "expired"),
        (|own| own.is_ca = IsCa::Ca(BasicConstraints::Unconstrained), "CaUsedAsEndEntity"),
    ];
    for (change, reason) in changes {
        let mut parameters = CertificateParams::default();
        change(&mut parameters);
        files.issue(&nodes, parameters);
        let error = InternalTransport::new(Some(files.settings(Prefer))).unwrap_err().to_string();
        assert!(error.contains("--internal-tls-cert-path") && error.contains(reason), "{error}");
    }
}

#[test]
fn ca_of_clients_cannot_be_a_ca_of_nodes() {
    let nodes = authority("nodes");
    let clients = authority("clients");
    let files = Files::new(&nodes, &[&nodes]);
    std::fs::write(files.path("clients"), clients.pem()).unwrap();
    let settings = InternalTls { client_authorities: Some(files.path("clients")), ..files.settings(Require) };
    let node = InternalTransport::new(Some(settings.clone())).unwrap();
    files.trust(&[&nodes, &clients]);
    assert!(renew(&node).unwrap_err().contains("every client could act as a node"));
    assert!(InternalTransport::new(Some(settings)).is_err());
}

#[test]
fn expiry_is_that_of_the_certificate_in_use() {
    let nodes = authority("nodes");
    let files = Files::new(&nodes, &[&nodes]);
    let node = files.transport(Some(Require));
    let expiry = CertificateExpiry { server: None, store: None, internal: node.certificates.clone() };
    let mut parameters = CertificateParams::default();
    parameters.not_after = rcgen::date_time_ymd(2100, 1, 1);
    files.issue(&nodes, parameters);
    assert_eq!(renew(&node), Ok(true));
    let [(role, validity)] = expiry.read()[..] else { panic!("one chain") };
    assert_eq!((role.label, validity.end_secs), ("internal", 4_102_444_800));
}
