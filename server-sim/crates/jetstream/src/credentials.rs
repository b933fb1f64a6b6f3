//! Login to NATS with a credentials file, as `nsc` writes it: the JWT of a user and the seed of its key.

use async_nats::{Auth, AuthError};
use nkeys::KeyPair;
use std::path::Path;

/// The content of a credentials file.
pub(crate) struct Credentials {
    jwt: String,
    key: KeyPair,
}

impl Credentials {
    /// Reads a file. The error never quotes its content.
    pub fn read(path: &Path) -> Result<Credentials, String> {
        let text = std::fs::read_to_string(path).map_err(|error| error.to_string())?;
        let section = |title: &str| {
            let mut lines = text.lines().map(str::trim).skip_while(|line| !line.contains(title)).skip(1);
            let value = lines.find(|line| !line.is_empty());
            value.ok_or_else(|| format!("it is not a NATS credentials file: it has no line \"{title}\""))
        };
        let jwt = section("BEGIN NATS USER JWT")?.to_owned();
        let key = KeyPair::from_seed(section("BEGIN USER NKEY SEED")?);
        Ok(Credentials { jwt, key: key.map_err(|_| "its NKEY seed is malformed")? })
    }

    /// Answers the nonce of a server. Reads the file for each connection, so a renewed JWT needs no restart.
    pub fn answer(path: &Path, nonce: &[u8]) -> Result<Auth, AuthError> {
        let failed = |reason: String| AuthError::new(format!("{}: {reason}", path.display()));
        let Credentials { jwt, key } = Credentials::read(path).map_err(failed)?;
        let mut auth = Auth::new();
        auth.signature = Some(key.sign(nonce).map_err(|error| failed(error.to_string()))?);
        auth.jwt = Some(jwt);
        Ok(auth)
    }
}
