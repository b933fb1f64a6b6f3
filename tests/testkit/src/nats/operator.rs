//! Keys and JWTs for NATS servers in operator mode, where users log in with a credentials file.

use anyhow::Result;
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use nkeys::KeyPair;
use serde_json::{Value, json};

/// A NATS account that signs its own users.
#[derive(Debug)]
pub struct NatsAccount(KeyPair);

impl NatsAccount {
    /// Creates an account with a new key.
    pub fn generate() -> NatsAccount {
        NatsAccount(KeyPair::new_account())
    }

    /// Returns the lines for [`NatsOptions::further`](super::NatsOptions::further) that make a server trust this
    /// account. The account may store `tier_limit` bytes with one replica, and as many with three.
    ///
    /// # Errors
    /// If a JWT cannot be signed.
    pub fn server_configuration(&self, tier_limit: u64) -> Result<String> {
        let (operator, system) = (KeyPair::new_operator(), KeyPair::new_account());
        let mut limits = json!({
            "subs": -1, "data": -1, "payload": -1, "conn": -1, "imports": -1, "exports": -1, "wildcards": true,
        });
        let system_jwt = jwt(&operator, &system, json!({ "type": "account", "limits": limits }))?;
        let tier = json!({ "disk_storage": tier_limit, "mem_storage": -1, "streams": -1, "consumer": -1 });
        limits["tiered_limits"] = json!({ "R1": tier, "R3": tier });
        Ok(format!(
            "operator: {}\nsystem_account: {system}\nresolver: MEMORY\nresolver_preload {{ {system}: {system_jwt:?}, {}: {:?} }}",
            jwt(&operator, &operator, json!({ "type": "operator" }))?,
            self.0.public_key(),
            jwt(&operator, &self.0, json!({ "type": "account", "limits": limits }))?,
            system = system.public_key(),
        ))
    }

    /// Returns the content of the credentials file of a new user.
    ///
    /// # Errors
    /// If the JWT cannot be signed.
    pub fn new_user(&self) -> Result<String> {
        let user = KeyPair::new_user();
        let jwt = jwt(&self.0, &user, json!({ "type": "user", "subs": -1, "data": -1, "payload": -1 }))?;
        Ok(format!(
            "-----BEGIN NATS USER JWT-----\n{jwt}\n------END NATS USER JWT------\n\n*** IMPORTANT ***\n\n\
             -----BEGIN USER NKEY SEED-----\n{}\n------END USER NKEY SEED------\n",
            user.seed()?
        ))
    }
}

fn jwt(issuer: &KeyPair, subject: &KeyPair, mut nats: Value) -> Result<String> {
    nats["version"] = json!(2);
    let claims = json!({ "jti": "id", "iat": 1, "iss": issuer.public_key(), "sub": subject.public_key(), "nats": nats });
    let parts = [json!({ "typ": "JWT", "alg": "ed25519-nkey" }), claims];
    let signed = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    Ok(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(issuer.sign(signed.as_bytes())?)))
}
