//! Handshakes with servers whose certificates are made as administrators make them.

use super::{Encryption::*, *};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, GeneralSubtree, IsCa, KeyPair,
    NameConstraints, SigningKey as _,
};
use tokio_rustls::rustls::{
    ALL_VERSIONS, ClientConnection, Connection, ServerConfig, ServerConnection,
    pki_types::PrivateKeyDer,
    sign::{CertifiedKey, SingleCertAndKey},
};
use x509_cert::der::{Decode as _, Encode as _, asn1::BitString};

type Authority = CertifiedIssuer<'static, KeyPair>;

fn named(common_name: &str) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name.push(DnType::CommonName, common_name);
    parameters
}

fn authority(mut parameters: CertificateParams) -> Authority {
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap()
}

fn first_version(parameters: &CertificateParams, key: &KeyPair, issuer: &Authority) -> Vec<u8> {
    let mut certificate =
        x509_cert::Certificate::from_der(parameters.signed_by(key, issuer).unwrap().der()).unwrap();
    let content = &mut certificate.tbs_certificate;
    (content.version, content.extensions) = (x509_cert::Version::V1, None);
    let signature = issuer.key().sign(&content.to_der().unwrap()).unwrap();
    certificate.signature = BitString::from_bytes(&signature).unwrap();
    certificate.to_der().unwrap()
}

/// Returns whether a client connects to the host `db`, which must not depend on the version of TLS.
fn connects(mode: Encryption, trusted: Option<&Authority>, certificate: &[u8], key: &KeyPair) -> bool {
    let results = ALL_VERSIONS.iter().map(|version| {
        let key = ring::sign::any_supported_type(&PrivateKeyDer::Pkcs8(key.serialize_der().into())).unwrap();
        let identity = SingleCertAndKey::from(CertifiedKey::new(vec![certificate.to_vec().into()], key));
        let server = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_protocol_versions(&[version])
            .unwrap()
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(identity));
        let client = client_config(mode, trusted.map(|issuer| issuer.pem()).as_deref()).unwrap();
        let mut sender =
            Connection::from(ClientConnection::new(Arc::new(client), "db".try_into().unwrap()).unwrap());
        let mut receiver = Connection::from(ServerConnection::new(Arc::new(server)).unwrap());
        while sender.wants_write() {
            let mut bytes = Vec::new();
            sender.write_tls(&mut bytes).unwrap();
            receiver.read_tls(&mut &bytes[..]).unwrap();
            if receiver.process_new_packets().is_err() {
                return false;
            }
            std::mem::swap(&mut sender, &mut receiver);
        }
        !sender.is_handshaking() && !receiver.is_handshaking()
    });
    let results: Vec<bool> = results.collect();
    assert_eq!(results[0], results[1]);
    results[0]
}

#[test]
fn a_first_version_certificate_needs_its_key_its_issuer_and_its_time() {
    let [issuer, namesake] = ["ca"; 2].map(named).map(authority);
    let key = KeyPair::generate().unwrap();
    let certificate = first_version(&named("db"), &key, &issuer);
    assert!(connects(Prefer, None, &certificate, &key));
    assert!(connects(VerifyFull, Some(&issuer), &certificate, &key));
    assert!(!connects(VerifyCa, Some(&issuer), &certificate, namesake.key()));
    assert!(!connects(VerifyCa, Some(&namesake), &certificate, &key));
    let (mut expired, mut early) = (named("db"), named("db"));
    (expired.not_after, early.not_before) =
        (rcgen::date_time_ymd(2001, 1, 1), rcgen::date_time_ymd(3001, 1, 1));
    for parameters in [expired, early] {
        assert!(!connects(VerifyCa, Some(&issuer), &first_version(&parameters, &key, &issuer), &key));
    }
}

#[test]
fn a_self_signed_certificate_is_trusted_if_it_is_given() {
    let [own, namesake, other] = ["db", "db", "other"].map(named).map(authority);
    assert!(connects(VerifyFull, Some(&own), own.der(), own.key()));
    assert!(!connects(VerifyCa, Some(&namesake), own.der(), own.key()));
    assert!(connects(VerifyCa, Some(&other), other.der(), other.key()));
    assert!(!connects(VerifyFull, Some(&other), other.der(), other.key()));
}

#[test]
fn the_common_name_counts_only_without_alternative_names_and_constraints() {
    let mut constrained = named("ca");
    let permitted_subtrees = vec![GeneralSubtree::DnsName("other".to_owned())];
    constrained.name_constraints =
        Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
    let (issuer, constrained, key) =
        (authority(named("ca")), authority(constrained), KeyPair::generate().unwrap());
    let mut with_alternative = named("db");
    with_alternative.subject_alt_names.push(rcgen::SanType::DnsName("other".try_into().unwrap()));
    for (parameters, issuer, expected) in [
        (named("DB"), &issuer, true),
        (named("other"), &issuer, false),
        (with_alternative, &issuer, false),
        (named("db"), &constrained, false),
    ] {
        let certificate = parameters.signed_by(&key, issuer).unwrap();
        assert_eq!(connects(VerifyFull, Some(issuer), certificate.der(), &key), expected, "{parameters:?}");
    }
    assert!(!connects(VerifyCa, Some(&constrained), &first_version(&named("db"), &key, &constrained), &key));
}
