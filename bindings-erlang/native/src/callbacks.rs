//! Functions of the application that the core asks: for tokens, and for the addresses of hosts.

use crate::listener::ListenerSender;
use hstreamdb::{AuthToken, ClientBuilder, Error, ErrorKind, Result};
use parking_lot::Mutex;
use rustler::{Encoder, Env, Resource, ResourceArc, Term};
use std::{io, time::Duration};
use tokio::sync::oneshot;

mod atoms {
    rustler::atoms! { ok, token, resolve }
}

/// Texts, and for how many milliseconds they are good (0: no end is known); or why there are none.
type Answer = Result<(Vec<String>, u64), String>;

/// A question on its way. Should the process that answers it die, the question fails with its last reference.
pub struct Question(Mutex<Option<oneshot::Sender<Answer>>>);

#[rustler::resource_impl]
impl Resource for Question {}

async fn ask(
    speaker: &ListenerSender,
    operation: &'static str,
    about: impl for<'a> FnOnce(Env<'a>) -> Term<'a>,
) -> Result<(Vec<String>, u64)> {
    let (send, answered) = oneshot::channel();
    {
        let question = ResourceArc::new(Question(Mutex::new(Some(send))));
        speaker.notify(|env| (question, about(env)).encode(env));
    }
    let failed = |reason: String| Error::new(ErrorKind::Unauthenticated, operation).with_message(reason);
    match answered.await {
        Ok(answer) => answer.map_err(failed),
        Err(_) => Err(failed("the function of the application gave no answer".into())),
    }
}

/// `token_provider`.
pub fn provide_tokens(builder: ClientBuilder, speaker: ListenerSender) -> ClientBuilder {
    builder.token_provider(move || {
        let speaker = speaker.clone();
        async move {
            let (texts, valid_ms) =
                ask(&speaker, "ask the token provider", |env| atoms::token().encode(env)).await?;
            let token = AuthToken::new(texts.concat());
            Ok(if valid_ms > 0 { token.valid_for(Duration::from_millis(valid_ms)) } else { token })
        }
    })
}

/// `name_resolver`.
pub fn resolve_names(builder: ClientBuilder, speaker: ListenerSender) -> ClientBuilder {
    builder.name_resolver(move |host| {
        let speaker = speaker.clone();
        async move {
            let asked = ask(&speaker, "resolve a host", |env| (atoms::resolve(), host).encode(env));
            let (texts, _) = asked.await.map_err(io::Error::other)?;
            let address =
                |text: String| text.parse().map_err(|_| io::Error::other(format!("{text:?} is no address")));
            texts.into_iter().map(address).collect()
        }
    })
}

/// The answer to a question; only the first counts.
#[rustler::nif(schedule = "DirtyCpu")]
fn answer<'a>(
    env: Env<'a>,
    question: ResourceArc<Question>,
    texts: Vec<String>,
    valid_ms: u64,
    problem: String,
) -> Term<'a> {
    let waiting = question.0.lock().take();
    if let Some(waiting) = waiting {
        // The call that asked may be over.
        let _ = waiting.send(if problem.is_empty() { Ok((texts, valid_ms)) } else { Err(problem) });
    }
    atoms::ok().encode(env)
}
