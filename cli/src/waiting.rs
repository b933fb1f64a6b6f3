//! Tells the user why appends are stalled.

use crate::interrupt::Interrupt;
use crate::progress::Progress;
use crate::text::plain;
use hstreamdb::Producer;
use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Interval between checks of the pending records.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Time without progress after which the reason is printed.
const STALL_THRESHOLD: Duration = Duration::from_secs(3);
/// The producer's default. Records fail after waiting this long.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(120);
/// Time after an interrupt within which most commands finish.
const INTERRUPT_GRACE: Duration = Duration::from_secs(1);
/// Time without a response after which an interrupted command gives up.
const INTERRUPT_TIMEOUT: Duration = Duration::from_secs(10);

/// Reports stalled appends. After an interrupt, it prints the number of pending records and abandons them if there is
/// no progress for [`INTERRUPT_TIMEOUT`]. Their receipts then carry the outcome. Drop the future once all records are
/// resolved.
pub(crate) async fn watch(producer: &Producer, progress: &Progress, mut interrupt: Interrupt) -> Infallible {
    tokio::select! {
        biased;
        () = interrupt.asked() => {}
        never = explain(producer, progress) => match never {}
    }
    let asked = Instant::now();
    let mut reported = false;
    let mut waiting = 0;
    let mut since = asked;
    loop {
        sleep(POLL_INTERVAL).await;
        let now = producer.pending().records;
        if now != waiting {
            (waiting, since) = (now, Instant::now());
        }
        if waiting == 0 {
            continue;
        }
        if !reported && asked.elapsed() >= INTERRUPT_GRACE {
            reported = true;
            progress.print_line(&format!(
                "waiting for {}; giving up after {} s without a response; press Ctrl-C again to exit now",
                records(waiting),
                INTERRUPT_TIMEOUT.as_secs()
            ));
        }
        if since.elapsed() >= INTERRUPT_TIMEOUT {
            // The receipts carry the same information as the close report.
            let _ = producer.close(Duration::ZERO).await;
            return pending().await;
        }
    }
}

/// Prints the reason once per stall.
async fn explain(producer: &Producer, progress: &Progress) -> Infallible {
    let mut stuck: Option<(Instant, bool)> = None;
    loop {
        sleep(POLL_INTERVAL).await;
        let waiting = producer.pending().records;
        let Some(error) = producer.last_failure().filter(|_| waiting > 0) else {
            stuck = None;
            continue;
        };
        let (since, reported) = stuck.get_or_insert((Instant::now(), false));
        if !*reported && since.elapsed() >= STALL_THRESHOLD {
            *reported = true;
            let left = DELIVERY_TIMEOUT.saturating_sub(since.elapsed()).as_secs();
            let waiting = records(waiting);
            // The batch is being retried, so the user has nothing to check.
            let reason = plain(&error.with_may_have_been_applied(false).to_string());
            progress.print_line(&format!("{reason}; {waiting} waiting, trying again for {left} s"));
        }
    }
}

fn records(number: usize) -> String {
    if number == 1 { "1 record".to_owned() } else { format!("{number} records") }
}
