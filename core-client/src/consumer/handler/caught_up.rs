//! Finds the moment at which a subscription has no lag.
//!
//! Only the server knows about records that are in transit, wait for a retry or are with other consumers.

use crate::client::Client;
use crate::consumer::deliveries::{Deliveries, Notice};
use crate::consumer::shared::ConsumerShared;
use crate::error::{ErrorKind, Result};
use crate::spelling::advice;
use std::time::Duration;
use tokio::time::Instant;

/// The bounds of the interval between checks. It grows while the consumer is idle.
const MIN_INTERVAL: Duration = Duration::from_millis(20);
const MAX_INTERVAL: Duration = Duration::from_millis(500);
/// How long a run waits without work before it logs the subscription's status.
const MAX_SILENT_WAIT: Duration = Duration::from_secs(10);

/// Waits until the consumer is idle and its subscription has no lag.
///
/// # Errors
/// `Unimplemented` or `PermissionDenied` if the server does not report an exact lag.
pub(super) async fn wait(shared: &ConsumerShared, client: &Client) -> Result<()> {
    let mut interval = MIN_INTERVAL;
    // The last lag, and since when the consumer has been idle with it.
    let mut unchanged: Option<(u64, Instant)> = None;
    loop {
        tokio::time::sleep(interval).await;
        let (is_busy, terms) = shared.with(|deliveries| {
            (deliveries.busy_handlers() > 0 || deliveries.has_buffered_records(), deliveries.terms())
        });
        if terms.is_some_and(|terms| !terms.kind.reports_failures()) {
            let text = advice("the server reports no exact lag; leave out {until_caught_up}");
            return Err(shared.error(ErrorKind::Unimplemented, "run consumer").with_message(text));
        }
        if is_busy {
            (interval, unchanged) = (MIN_INTERVAL, None);
            continue;
        }
        match client.subscription_lag(&shared.subscription).await {
            Ok(lag) if lag.records == 0 && !lag.is_estimate => {
                shared.with(Deliveries::notice_late_start);
                return Ok(());
            }
            Ok(lag) => {
                unchanged.take_if(|(records, _)| *records != lag.records);
                if unchanged.get_or_insert((lag.records, Instant::now())).1.elapsed() >= MAX_SILENT_WAIT {
                    shared.with(|deliveries| deliveries.notice_once(Notice::Stuck));
                }
            }
            Err(error) if matches!(error.kind(), ErrorKind::Unimplemented | ErrorKind::PermissionDenied) => {
                return Err(error);
            }
            // The session meets any other error too, and decides whether it ends the consumer.
            Err(_) => {}
        }
        interval = (interval * 2).min(MAX_INTERVAL);
    }
}
