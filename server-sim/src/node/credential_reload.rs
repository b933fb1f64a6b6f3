//! Reloads certificates and tokens when their files change, or when a signal asks for it.

use crate::auth::Tokens;
use crate::signals;
use crate::tls::{Certificates, NodeCertificates};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Interval between reads of the files. They are small, and a volume mount may replace them without a
/// notification.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The credentials to reload.
#[derive(Debug)]
pub(super) struct CredentialReload {
    pub(super) certificates: Option<Arc<Certificates>>,
    pub(super) internal: Option<Arc<NodeCertificates>>,
    pub(super) tokens: Tokens,
}

impl CredentialReload {
    /// Polls the files until the node stops. Invalid files leave the current credentials in place.
    pub(super) async fn watch(self, stop: CancellationToken) {
        if self.certificates.is_none() && self.internal.is_none() && !self.tokens.have_file() {
            return;
        }
        self.warn_of_tokens();
        let mut of_certificates = LastError::default();
        let mut of_internal = LastError::default();
        let mut of_tokens = LastError::default();
        let mut requests = signals::reloads();
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                () = tokio::time::sleep(POLL_INTERVAL) => {}
                // The operator expects an answer, so a known error is logged again.
                Ok(()) = requests.changed() => (of_certificates, of_internal, of_tokens) = Default::default(),
            }
            let certificates = self.certificates.clone();
            let internal = self.internal.clone();
            let tokens = self.tokens.clone();
            let read = move || {
                let certificates = certificates.map_or(Ok(false), |certificates| certificates.renew());
                let internal = internal.map_or(Ok(false), |internal| internal.renew());
                (certificates, internal, tokens.reload())
            };
            // Fails only when the runtime ends.
            let Ok((certificates, internal, tokens)) = tokio::task::spawn_blocking(read).await else {
                return;
            };
            if tokens == Ok(true) {
                self.warn_of_tokens();
            }
            of_certificates.report("the certificates", certificates);
            of_internal.report("the certificates for other nodes", internal);
            of_tokens.report("the tokens", tokens);
        }
    }

    fn warn_of_tokens(&self) {
        for warning in self.tokens.warnings() {
            tracing::warn!("{warning}");
        }
    }
}

/// The error of the last reload, kept so that it is logged only once.
#[derive(Debug, Default)]
struct LastError(Option<String>);

impl LastError {
    fn report(&mut self, what: &str, renewed: Result<bool, impl Display>) {
        match renewed {
            Ok(is_new) => {
                if is_new {
                    tracing::info!(
                        "{what} have changed and were read again; they apply to new connections and calls"
                    );
                }
                self.0 = None;
            }
            Err(error) => {
                let error = error.to_string();
                if self.0.as_ref() != Some(&error) {
                    tracing::error!(
                        "{what} cannot be read again, and THOSE READ BEFORE STAY IN USE: {error}"
                    );
                }
                self.0 = Some(error);
            }
        }
    }
}
