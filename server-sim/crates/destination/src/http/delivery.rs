//! Repeats requests until their records are delivered or rejected, and then echoes the states that cover them.

use super::{
    body::{JSON, Record},
    endpoint::{Attempt, Endpoint},
    input::Batch,
    retry::{self, Verdict},
};
use crate::rejected::RejectionPolicy;
use futures::{Stream, StreamExt as _};
use hstream_airbyte::{
    failure::{Failure, FailureKind, Result},
    output,
};
use std::{cell::Cell, ops::Range, pin::pin};

/// The final result of a request.
enum Outcome {
    Delivered,
    /// The receiver refuses the content.
    Rejected(String),
    /// The receiver has failed at every attempt.
    Exhausted(String),
}

/// Delivers all batches.
///
/// # Errors
/// A record can neither be delivered nor be rejected. No later state is echoed.
pub async fn run(endpoint: &Endpoint<'_>, batches: impl Stream<Item = Result<Batch>>) -> Result<()> {
    let policy = RejectionPolicy::from_env();
    let retried = Cell::new(0);
    let deliveries = batches.map(async |batch| {
        let batch = batch?;
        let failures = deliver(endpoint, policy, &batch.records, &retried).await?;
        Ok::<_, Failure>((batch, failures))
    });
    // The results arrive in the order of the input, whichever request ends first.
    let mut deliveries = pin!(deliveries.buffered(endpoint.config.concurrency));
    let mut in_a_row = 0;
    while let Some(delivery) = deliveries.next().await {
        let (Batch { records, states }, failures) = delivery?;
        for (record, failure) in records.iter().zip(failures) {
            let Some(failure) = failure else {
                in_a_row = 0;
                continue;
            };
            in_a_row += 1;
            if in_a_row > endpoint.config.max_rejections {
                let message = format!(
                    "{failure}; the {} records before it have failed too, so check the receiver, or raise \
                     \"max_rejections\"",
                    in_a_row - 1
                );
                return Err(Failure { message, ..failure });
            }
            policy.reject(record.id.as_deref(), failure)?;
        }
        states.iter().try_for_each(|state| output::send(state))?;
    }
    Ok(())
}

/// Posts records, and returns for each the reason why it is to be rejected, if there is one. A batch that the receiver
/// refuses is halved until the records at fault are alone.
async fn deliver(
    endpoint: &Endpoint<'_>,
    policy: RejectionPolicy,
    records: &[Record],
    retried: &Cell<usize>,
) -> Result<Vec<Option<Failure>>> {
    let mut failures = vec![None; records.len()];
    let mut parts: Vec<Range<usize>> =
        Some(0..records.len()).filter(|all| !all.is_empty()).into_iter().collect();
    while let Some(part) = parts.pop() {
        let (message, kind) = match post(endpoint, &records[part.clone()], retried).await? {
            Outcome::Delivered => continue,
            Outcome::Rejected(_) if part.len() > 1 => {
                let middle = part.start + part.len() / 2;
                parts.extend([middle..part.end, part.start..middle]);
                continue;
            }
            Outcome::Rejected(message) => (message, FailureKind::Config),
            Outcome::Exhausted(message) => (message, FailureKind::Transient),
        };
        if policy == RejectionPolicy::EndsTheRun {
            return Err(Failure {
                message: format!("{message}; set \"error_stream\" to skip such records"),
                kind,
            });
        }
        failures[part].fill(Some(Failure { message, kind }));
    }
    Ok(failures)
}

/// Sends one request until its result is final. `retried` counts the concurrent requests that are being repeated.
async fn post(endpoint: &Endpoint<'_>, records: &[Record], retried: &Cell<usize>) -> Result<Outcome> {
    let config = endpoint.config;
    let body = config.format().body(records);
    let subject = || match records {
        [first, _, ..] => format!("{} records from {}", records.len(), first.key),
        _ => format!("the record {}", records.first().map_or("", |record| &record.key)),
    };
    let mut attempts = 0;
    let outcome = loop {
        attempts += 1;
        let attempt = endpoint.post(&body).await;
        let (problem, retry_after) = match &attempt {
            Attempt::Answered { status, retry_after, text } => {
                let answer = || {
                    let quote = if text.is_empty() { String::new() } else { format!(" ({text})") };
                    format!("{} answered {status} to {}{quote}", config.origin(), subject())
                };
                match Verdict::of(*status, body.content_type == JSON) {
                    Verdict::Delivered => break Outcome::Delivered,
                    Verdict::Rejected => break Outcome::Rejected(answer()),
                    Verdict::Retry => (answer(), *retry_after),
                    Verdict::Misconfigured => {
                        let advice = match status.is_redirection() {
                            true => "redirects are not followed, so set \"url\" to the final address",
                            false => "check \"url\", \"headers\" and \"secret\"",
                        };
                        return Err(Failure::config(format!("{}; {advice}", answer())));
                    }
                }
            }
            Attempt::Unanswered(why) => {
                (format!("{} did not answer {}: {why}", config.origin(), subject()), None)
            }
            Attempt::Unreachable(why) => (format!("cannot connect to {}: {why}", config.origin()), None),
        };
        let problem = format!("{problem}; attempt {attempts} of {}", config.max_attempts);
        match attempt {
            _ if attempts < config.max_attempts => {}
            Attempt::Unreachable(_) => return Err(Failure::transient(problem)),
            _ => break Outcome::Exhausted(problem),
        }
        let backoff = retry::backoff(config.backoff, config.max_backoff, attempts, rand::random());
        let delay = retry_after.unwrap_or_default().max(backoff);
        let source = if delay > backoff { ", as Retry-After asks" } else { "" };
        retried.set(retried.get() + usize::from(attempts == 1));
        output::retrying(
            attempts,
            &format!("{problem}, the next is in {:.1} s{source}", delay.as_secs_f64()),
        )?;
        tokio::time::sleep(delay).await;
    };
    if attempts > 1 && retried.replace(retried.get() - 1) == 1 {
        output::recovered(&format!("the retries of {} have ended after attempt {attempts}", subject()))?;
    }
    Ok(outcome)
}
