//! Calls from the core to application callbacks: token provider, name resolver, logger and handlers.

use std::time::Duration;
use std::{io, net::IpAddr};

use hstreamdb::{AuthToken, Error, ErrorKind, FailureAction, HandlerContext, bindings::decide_interruption};
use napi::bindgen_prelude::{Either, Unknown};
use napi_derive::napi;
use serde_json::Value as Json;
use tokio::sync::oneshot;

use crate::batch::Batch;
use crate::errors::Thrown;
use crate::port::Port;

/// A request to an application callback.
#[napi(object, object_from_js = false)]
pub struct Question {
    /// Receives the callback's result.
    pub reply: NativeReply,
    /// The host to resolve, or the lines to log.
    pub text: Option<String>,
    /// The batch to handle. `tries` is the attempt number.
    pub batch: Option<Batch>,
    pub tries: Option<u32>,
}

/// Receives one result. If it is garbage-collected without one, the request fails.
#[napi]
pub struct NativeReply {
    sender: Option<oneshot::Sender<Result<String, Thrown>>>,
    /// Set if the callback is a handler.
    context: Option<HandlerContext>,
}

impl NativeReply {
    pub fn of_handler(self, context: HandlerContext) -> Self {
        NativeReply { context: Some(context), ..self }
    }
}

#[napi]
impl NativeReply {
    /// Returns the result as JSON text.
    #[napi]
    pub fn give(&mut self, answer: String) {
        self.send(Ok(answer));
    }

    /// Returns whether a shutdown has interrupted the handler. Call it when the handler throws.
    #[napi]
    pub fn is_interrupted(&self, is_run_aborted: bool) -> bool {
        self.context
            .as_ref()
            .is_some_and(|context| decide_interruption(context, is_run_aborted || context.is_stopping()))
    }

    /// Reports an exception. `action` is an action name, or a retry delay in milliseconds.
    #[napi]
    pub fn fail(
        &mut self,
        message: String,
        exception: Unknown<'_>,
        action: Option<Either<f64, String>>,
        is_invalid: Option<bool>,
    ) {
        let exception = Some(napi::Error::from_unknown_without_coercion(exception));
        let action = action.and_then(|action| match action {
            Either::A(ms) => {
                Duration::try_from_secs_f64((ms / 1000.0).max(0.0)).ok().map(FailureAction::Retry)
            }
            Either::B(name) => FailureAction::from_name(&name),
        });
        self.send(Err(Thrown { message, exception, action, is_invalid_record: is_invalid.unwrap_or(false) }));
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
            let reply = NativeReply { sender: Some(sender), context: None };
            question(Question { reply, text: None, batch: None, tries: None })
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
