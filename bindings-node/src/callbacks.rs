//! Calls from the core to application callbacks: token provider, name resolver and logger.

use std::time::Duration;
use std::{io, net::IpAddr};

use hstreamdb::{AuthToken, Error, ErrorKind};
use napi::bindgen_prelude::Unknown;
use napi_derive::napi;
use serde_json::Value as Json;
use tokio::sync::oneshot;

use crate::errors::Thrown;
use crate::port::Port;

/// A request to an application callback.
#[napi(object, object_from_js = false)]
pub struct Question {
    /// Receives the callback's result.
    pub reply: NativeReply,
    /// The host to resolve, or the lines to log.
    pub text: Option<String>,
}

/// Receives one result. If it is garbage-collected without one, the request fails.
#[napi]
pub struct NativeReply {
    sender: Option<oneshot::Sender<Result<String, Thrown>>>,
}

#[napi]
impl NativeReply {
    /// Returns the result as JSON text.
    #[napi]
    pub fn give(&mut self, answer: String) {
        self.send(Ok(answer));
    }

    /// Reports an exception.
    #[napi]
    pub fn fail(&mut self, message: String, exception: Unknown<'_>) {
        let exception = Some(napi::Error::from_unknown_without_coercion(exception));
        self.send(Err(Thrown { message, exception, action: None, is_invalid_record: false }));
    }

    fn send(&mut self, answer: Result<String, Thrown>) {
        if let Some(sender) = self.sender.take() {
            // The core may have stopped waiting.
            let _ = sender.send(answer);
        }
    }
}

/// An application callback, identified by its receiver id in TypeScript.
#[derive(Clone)]
pub struct Callback {
    port: Port,
    to: f64,
}

impl Callback {
    pub fn new(port: &Port, to: f64) -> Self {
        Callback { port: port.clone(), to }
    }

    pub fn has_port_of(&self, other: &Callback) -> bool {
        self.port.is(&other.port)
    }

    /// Calls the callback and waits for its result. `question` fills in the request.
    pub async fn ask(
        &self,
        question: impl FnOnce(Question) -> Question + Send + 'static,
    ) -> Result<String, Thrown> {
        let (sender, answer) = oneshot::channel();
        self.port.notify(self.to, move || {
            let reply = NativeReply { sender: Some(sender) };
            question(Question { reply, text: None })
        });
        answer.await.unwrap_or_else(|_| Err(Thrown::without_exception("the callback returned no result")))
    }

    /// Calls the callback as a token provider.
    pub async fn token(self) -> hstreamdb::Result<AuthToken> {
        let failed = |thrown: Thrown| {
            Error::new(ErrorKind::Unauthenticated, "ask for a token")
                .with_message(thrown.message.clone())
                .with_source(thrown)
        };
        let answer = self.ask(|question| question).await.map_err(failed)?;
        let answer: Json = serde_json::from_str(&answer).unwrap_or_default();
        let Some(token) = answer["token"].as_str() else {
            let message = "the tokenProvider must return a string, or an object with token and validForMs";
            return Err(failed(Thrown::without_exception(message)));
        };
        let valid_for = answer["validForMs"].as_f64().map(|ms| Duration::try_from_secs_f64(ms / 1000.0));
        Ok(match valid_for {
            Some(Ok(time)) => AuthToken::new(token).valid_for(time),
            _ => AuthToken::new(token),
        })
    }

    /// Calls the callback as a name resolver.
    pub async fn addresses(self, host: String) -> io::Result<Vec<IpAddr>> {
        let question = |question| Question { text: Some(host), ..question };
        let answer = self.ask(question).await.map_err(io::Error::other)?;
        let texts: Vec<String> = serde_json::from_str(&answer)
            .map_err(|_| io::Error::other("the nameResolver must return a list of addresses"))?;
        let address = |text: String| {
            text.parse().map_err(|_| {
                io::Error::other(format!("the nameResolver returned {text:?}, which is not an IP address"))
            })
        };
        texts.into_iter().map(address).collect()
    }
}
