//! The secrets that the configurations refer to.

use hstream_testkit::nats::NatsAccount;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use std::sync::LazyLock;

/// The content of every token file.
pub const TOKEN: &str = "token-from-a-file";
pub const GOSSIP_KEY: &str = "00112233445566778899aabbccddeeff";

pub static NATS_ACCOUNT: LazyLock<NatsAccount> = LazyLock::new(NatsAccount::generate);

/// A CA, and a certificate for the loopback address that servers and clients share. All are in PEM.
pub struct Certificates {
    pub authority: String,
    pub certificate: String,
    pub key: String,
}

pub static CERTIFICATES: LazyLock<Certificates> = LazyLock::new(|| {
    let mut parameters = CertificateParams::default();
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    parameters.distinguished_name.push(rcgen::DnType::CommonName, "Test CA");
    let authority = CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let signed = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap().signed_by(&key, &authority);
    Certificates { authority: authority.pem(), certificate: signed.unwrap().pem(), key: key.serialize_pem() }
});

/// Returns the content of the file that a setting names, if the server reads that file.
pub fn file_for(setting: &str) -> Option<String> {
    Some(match setting {
        "token-path" => TOKEN.to_owned(),
        "gossip-key-path" => GOSSIP_KEY.to_owned(),
        "tls-ca-path" | "store-tls-ca-path" | "internal-tls-ca-path" => CERTIFICATES.authority.clone(),
        "tls-cert-path" | "store-tls-cert-path" | "internal-tls-cert-path" => {
            CERTIFICATES.certificate.clone()
        }
        "tls-key-path" | "store-tls-key-path" | "internal-tls-key-path" => CERTIFICATES.key.clone(),
        "store-credentials-path" => NATS_ACCOUNT.new_user().unwrap(),
        _ => return None,
    })
}
