//! Functions of the application that the core asks: for tokens, for addresses, and to handle batches.

use std::time::Duration;
use std::{io, net::IpAddr};

use hstreamdb::{AuthToken, Error, ErrorKind, FailureAction};
use napi::bindgen_prelude::{Either, Unknown};
use napi_derive::napi;
use serde_json::Value as Json;
use tokio::sync::oneshot;

use crate::batch::Batch;
use crate::errors::Thrown;
use crate::port::Port;

/// What is asked.
#[napi(object, object_from_js = false)]
pub struct Question {
    /// Where the answer goes.
    pub reply: NativeReply,
    /// A host.
    pub text: Option<String>,
    /// What is to be handled, and the how manyth try it is.
    pub batch: Option<Batch>,
    pub tries: Option<u32>,
}

/// Takes one answer. Without one, the asking fails when this is collected.
#[napi]
pub struct NativeReply(Option<oneshot::Sender<Result<String, Thrown>>>);

#[napi]
impl NativeReply {
    /// The answer as JSON text.
    #[napi]
    pub fn give(&mut self, answer: String) {
        self.send(Ok(answer));
    }

    /// The function has thrown. `action` is what to do about it: a word, or the milliseconds until the next try.
    #[napi]
    pub fn fail(&mut self, message: String, exception: Unknown<'_>, action: Option<Either<f64, String>>) {
        let exception = Some(napi::Error::from_unknown_without_coercion(exception));
        let action = action.and_then(|action| match action {
            Either::A(ms) => {
                Duration::try_from_secs_f64((ms / 1000.0).max(0.0)).ok().map(FailureAction::Retry)
            }
            Either::B(name) => FailureAction::from_name(&name),
        });
        self.send(Err(Thrown { message, exception, action }));
    }

    fn send(&mut self, answer: Result<String, Thrown>) {
        if let Some(sender) = self.0.take() {
            // The core may not wait for it any more.
            let _ = sender.send(answer);
        }
    }
}

/// A function of the application, by the number that TypeScript knows it by.
#[derive(Clone)]
pub struct Callback {
    port: Port,
    to: f64,
}

impl Callback {
    pub fn new(port: &Port, to: f64) -> Self {
        Callback { port: port.clone(), to }
    }

    /// Asks and waits for the answer. `question` fills in what is asked.
    pub async fn ask(
        &self,
        question: impl FnOnce(Question) -> Question + Send + 'static,
    ) -> Result<String, Thrown> {
        let (sender, answer) = oneshot::channel();
        self.port.notify(self.to, move || {
            question(Question { reply: NativeReply(Some(sender)), text: None, batch: None, tries: None })
        });
        answer.await.unwrap_or_else(|_| {
            Err(Thrown::without_exception("the function of the application gave no answer"))
        })
    }

    /// As a provider of tokens.
    pub async fn token(self) -> hstreamdb::Result<AuthToken> {
        let failed = |thrown: Thrown| {
            Error::new(ErrorKind::Unauthenticated, "ask for a token")
                .with_message(thrown.message.clone())
                .with_source(thrown)
        };
        let answer = self.ask(|question| question).await.map_err(failed)?;
        let answer: Json = serde_json::from_str(&answer).unwrap_or_default();
        let Some(token) = answer["token"].as_str() else {
            let message = "the tokenProvider gives a string, or an object with token and validForMs";
            return Err(failed(Thrown::without_exception(message)));
        };
        let valid_for = answer["validForMs"].as_f64().map(|ms| Duration::try_from_secs_f64(ms / 1000.0));
        Ok(match valid_for {
            Some(Ok(time)) => AuthToken::new(token).valid_for(time),
            _ => AuthToken::new(token),
        })
    }

    /// As a resolver of names.
    pub async fn addresses(self, host: String) -> io::Result<Vec<IpAddr>> {
        let question = |question| Question { text: Some(host), ..question };
        let answer = self.ask(question).await.map_err(io::Error::other)?;
        let texts: Vec<String> = serde_json::from_str(&answer)
            .map_err(|_| io::Error::other("the nameResolver gives a list of addresses"))?;
        let address = |text: String| {
            text.parse()
                .map_err(|_| io::Error::other(format!("the nameResolver gave {text:?}, which is no address")))
        };
        texts.into_iter().map(address).collect()
    }
}
