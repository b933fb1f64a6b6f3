//! Calls from the core to the application's token provider and name resolver.

use crate::listener::ListenerSender;
use hstreamdb::{AuthToken, ClientBuilder, Error, ErrorKind, Result};
use parking_lot::Mutex;
use rustler::{Encoder, Env, Resource, ResourceArc, Term};
use std::{io, time::Duration};
use tokio::sync::oneshot;

mod atoms {
    rustler::atoms! { ok, token, resolve }
}

/// The returned strings and their lifetime in milliseconds (0: unknown), or an error message.
type Answer = Result<(Vec<String>, u64), String>;

/// A pending request. If the serving process exits, the request fails when its last reference is dropped.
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
        Err(_) => Err(failed("the callback returned no result".into())),
    }
}

/// Sets `token_provider`.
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

/// Sets `name_resolver`.
pub fn resolve_names(builder: ClientBuilder, speaker: ListenerSender) -> ClientBuilder {
    builder.name_resolver(move |host| {
        let speaker = speaker.clone();
        async move {
            let asked = ask(&speaker, "resolve a host", |env| (atoms::resolve(), host).encode(env));
            let (texts, _) = asked.await.map_err(io::Error::other)?;
            let address = |text: String| {
                text.parse().map_err(|_| io::Error::other(format!("{text:?} is not an IP address")))
            };
            texts.into_iter().map(address).collect()
        }
    })
}

/// Completes a request. Only the first reply counts.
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
        // The requesting call may have ended.
        let _ = waiting.send(if problem.is_empty() { Ok((texts, valid_ms)) } else { Err(problem) });
    }
    atoms::ok().encode(env)
}
