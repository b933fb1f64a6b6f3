//! Queues the core's log lines for `logger`.

use crate::{
    errors::error_term,
    reply::{Reply, runtime},
    value::value_term,
};
use hstreamdb::{
    Result,
    bindings::{CancelToken, LogLevel, LogQueue, Value},
};
use rustler::{Encoder, Env, Term};
use std::sync::OnceLock;

mod atoms {
    rustler::atoms! { ok, closed }
}

/// Maximum number of queued lines. Older lines are dropped.
const CAPACITY: usize = 1000;

/// The queue of this VM.
fn queue() -> Result<LogQueue> {
    static QUEUE: OnceLock<Result<LogQueue>> = OnceLock::new();
    QUEUE
        .get_or_init(|| {
            let queue = LogQueue::new(CAPACITY, LogLevel::Info);
            queue.install().map(|()| queue)
        })
        .clone()
}

/// The next line as `{ok, {Level, Target, Message}}`.
#[rustler::nif(schedule = "DirtyCpu")]
fn next_log(env: Env<'_>) -> Term<'_> {
    let (runtime, queue) = match runtime().and_then(|runtime| Ok((runtime, queue()?))) {
        Ok(both) => both,
        Err(error) => return error_term(env, &error),
    };
    let (reply, tag) = Reply::new(env);
    let next = queue.clone();
    runtime.spawn(&CancelToken::new(), async move { Ok(next.next().await) }, move |line| match line {
        Ok(Some(line)) => {
            let sent = line.clone();
            let is_there = reply.answer(move |env| {
                let level = value_term(env, Value::Word(sent.level.name()));
                (atoms::ok(), (level, sent.target, sent.message)).encode(env)
            });
            // The application was restarted, so keep the line for the new process.
            if !is_there {
                queue.put_back(line);
            }
        }
        _ => {
            reply.answer(|env| atoms::closed().encode(env));
        }
    });
    tag
}
