//! Reloads the TLS configuration when certificate files change, so that renewals apply to a running client.

use super::tls::{PemContents, TlsSettings};
use crate::error::{Error, Result};
use crate::lock::Mutex;
use std::sync::Arc;
use tonic::transport::ClientTlsConfig;

/// The TLS options, and the last valid configuration built from them.
pub(crate) struct Certificates {
    settings: TlsSettings,
    state: Mutex<State>,
}

struct State {
    config: ClientTlsConfig,
    /// The file contents at the last read.
    texts: Option<PemContents>,
    /// The reason why `config` does not reflect the current files.
    refused: Option<Error>,
}

impl Certificates {
    /// Reads the files.
    ///
    /// # Errors
    /// `InvalidArgument`, as [`TlsSettings::read`] and [`TlsSettings::config`].
    pub(super) fn new(settings: TlsSettings) -> Result<Self> {
        let texts = settings.read()?;
        let state = State { config: settings.config(&texts)?, texts: Some(texts), refused: None };
        Ok(Certificates { settings, state: Mutex::new(state) })
    }

    /// Returns the configuration for a new connection: from the current files if they are valid, otherwise
    /// the last valid one.
    pub(super) async fn current(self: &Arc<Self>) -> ClientTlsConfig {
        if self.settings.has_files() {
            let certificates = self.clone();
            // If the runtime is shutting down, the connection fails anyway.
            let _ = tokio::task::spawn_blocking(move || certificates.renew()).await;
        }
        self.state.lock().config.clone()
    }

    /// Returns the reason why the current files are not in use, if any.
    pub(super) fn refusal(&self) -> Option<Error> {
        self.state.lock().refused.clone()
    }

    fn renew(&self) {
        let texts = self.settings.read();
        let mut state = self.state.lock();
        let (texts, config) = match texts {
            Ok(texts) if state.texts.as_ref() == Some(&texts) => return,
            Ok(texts) => {
                let config = self.settings.config(&texts);
                (Some(texts), config)
            }
            Err(error) => (None, Err(error)),
        };
        state.texts = texts;
        match config {
            Ok(config) => {
                tracing::info!("new connections use the renewed certificates");
                (state.config, state.refused) = (config, None);
            }
            Err(error) => {
                let is_new = state.refused.as_ref().is_none_or(|known| known.message() != error.message());
                if is_new {
                    tracing::warn!(%error, "the renewed certificates cannot be used; keeping the previous ones");
                }
                state.refused = Some(error);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tls::Pem;
    use super::*;
    use std::{fs, path::Path};

    fn write_pair(directory: &Path, certificate: bool, key: bool) {
        let pair = rcgen::generate_simple_self_signed(["client.test".to_owned()]).unwrap();
        if certificate {
            fs::write(directory.join("tls.crt"), pair.cert.pem()).unwrap();
        }
        if key {
            fs::write(directory.join("tls.key"), pair.signing_key.serialize_pem()).unwrap();
        }
    }

    #[tokio::test]
    async fn renewed_files_are_used_as_soon_as_they_fit_together() {
        let directory = tempfile::tempdir().unwrap();
        let file = |name: &str| Some(Pem::File(directory.path().join(name)));
        write_pair(directory.path(), true, true);
        let settings = TlsSettings {
            ca: file("tls.crt"),
            cert: file("tls.crt"),
            key: file("tls.key"),
            ..TlsSettings::default()
        };
        let certificates = Arc::new(Certificates::new(settings).unwrap());
        let shown = |config: ClientTlsConfig| format!("{config:?}");
        let first = shown(certificates.current().await);

        write_pair(directory.path(), true, false);
        assert_eq!(shown(certificates.current().await), first, "the key is of the former certificate");
        let refusal = certificates.refusal().unwrap().to_string();
        assert!(refusal.contains("cannot be used"), "{refusal}");
        fs::remove_file(directory.path().join("tls.key")).unwrap();
        assert_eq!(shown(certificates.current().await), first);
        assert!(certificates.refusal().unwrap().to_string().contains("tls.key"));

        write_pair(directory.path(), true, true);
        certificates.current().await;
        assert!(certificates.refusal().is_none());
        let texts = certificates.settings.read().unwrap();
        assert!(certificates.state.lock().texts.as_ref() == Some(&texts));
    }
}
