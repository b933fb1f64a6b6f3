use super::*;
use crate::record::ReceivedBatch;
use futures::FutureExt as _;
use hstreamdb_proto::api;
use tokio::time::advance;

const INTERVAL: Duration = Duration::from_secs(10);
const WORK_QUEUES: Support = Support::WorkQueues { has_dead_letter_stream: true };

fn batch(records: u32) -> ReceivedBatch {
    let id = |batch_index| api::RecordId { shard_id: 1, batch_id: 5, batch_index };
    ReceivedBatch::without_content((0..records).map(id).collect())
}

fn report(directive: Directive, first: u32, last: u32) -> Report {
    (directive, Some(Run { shard_id: 1, batch_id: 5, first, last }))
}

fn started(first: u32, last: u32) -> Report {
    report(Directive::Started, first, last)
}

fn reports_of(support: Support) -> Reports {
    let reports = Reports::default();
    reports.session_began(support);
    reports
}

fn open(reports: &Reports, records: u32, max_extension: Duration) -> Arc<Cursor> {
    let cursor = Arc::new(Cursor::new(batch(records), max_extension));
    reports.open(&cursor);
    cursor
}

fn take(reports: &Reports) -> Vec<Report> {
    reports.take(INTERVAL).reports
}

#[tokio::test(start_paused = true)]
async fn a_cursor_is_reported_in_runs_and_each_record_once() {
    let reports = reports_of(Support::Attempts);
    let cursor = open(&reports, 1000, Duration::ZERO);
    cursor.handed.store(400, Ordering::Relaxed);
    assert_eq!(take(&reports), [started(0, 399)]);
    assert_eq!((take(&reports), reports.urgency()), (vec![], Urgency::Soon));
    cursor.handed.store(1000, Ordering::Relaxed);
    reports.close(&cursor);
    assert_eq!((take(&reports), reports.urgency()), (vec![started(400, 999)], Urgency::None));
}

#[tokio::test(start_paused = true)]
async fn nothing_is_kept_or_awaited_for_a_server_that_takes_no_reports() {
    let reports = reports_of(Support::Attempts);
    reports.add(Directive::Started, batch(1).ids());
    reports.session_lost();
    reports.session_began(Support::None);
    let _cursor = open(&reports, 2, Duration::ZERO);
    assert!(reports.has_received(reports.announce(batch(1).ids(), false)));
    assert_eq!(reports.urgency(), Urgency::None);
}

#[tokio::test(start_paused = true)]
async fn the_wait_for_a_receipt_ends_with_the_receipt_the_session_or_the_time() {
    let reports = reports_of(Support::Attempts);
    let first = reports.announce(batch(1).ids(), false);
    assert_eq!(reports.urgency(), Urgency::Now);
    assert_eq!(take(&reports), [started(0, 0), (Directive::Receipt(1), None)]);
    assert!(reports.received(first).now_or_never().is_none());
    reports.confirm(1);
    assert!(reports.has_received(first) && !reports.awaits_receipt());

    let (second, began) = (reports.announce(batch(1).ids(), false), Instant::now());
    reports.received(second).await;
    assert_eq!(began.elapsed(), MAX_RECEIPT_WAIT);

    let third = reports.announce(batch(1).ids(), false);
    reports.session_lost();
    assert!(reports.has_received(third));
}

#[tokio::test(start_paused = true)]
async fn only_running_records_are_extended_and_only_up_to_the_limit() {
    let reports = reports_of(WORK_QUEUES);
    let cursor = open(&reports, 5, 5 * INTERVAL / 2);
    cursor.handed.store(1, Ordering::Relaxed);
    cursor.finish();
    cursor.handed.store(2, Ordering::Relaxed);
    assert_eq!(take(&reports), [started(0, 1)]);
    let extended = vec![report(Directive::Extend, 1, 1)];
    for expected in [vec![], extended.clone(), vec![], extended, vec![], vec![]] {
        advance(INTERVAL / 2).await;
        assert_eq!(take(&reports), expected);
    }
    // The next record has its own limit, and a new session extends it at once.
    cursor.finish();
    cursor.handed.store(3, Ordering::Relaxed);
    assert_eq!(take(&reports), [started(2, 2)]);
    reports.session_began(WORK_QUEUES);
    assert_eq!(take(&reports), [report(Directive::Extend, 2, 2)]);
    reports.session_began(Support::Attempts);
    assert_eq!(take(&reports), []);
}

#[tokio::test(start_paused = true)]
async fn a_nack_follows_the_start_and_ends_the_extension() {
    let reports = reports_of(WORK_QUEUES);
    let cursor = open(&reports, 2, 10 * INTERVAL);
    cursor.handed.store(2, Ordering::Relaxed);
    reports.release(Directive::Nack(None), batch(1).ids(), "").unwrap();
    assert_eq!(reports.urgency(), Urgency::Now);
    assert_eq!(take(&reports), [started(0, 1), report(Directive::Nack(None), 0, 0)]);
    advance(INTERVAL).await;
    assert_eq!(take(&reports), [report(Directive::Extend, 1, 1)]);
}

#[tokio::test(start_paused = true)]
async fn each_reason_has_its_own_message() {
    let reports = reports_of(WORK_QUEUES);
    for reason in ["a", "a", "", "b"] {
        reports.release(Directive::Reject, batch(1).ids(), reason).unwrap();
    }
    for (count, reason, has_more) in [(2, "a", true), (1, "", true), (1, "b", false)] {
        let expected = vec![report(Directive::Reject, 0, 0); count];
        assert_eq!(
            reports.take(INTERVAL),
            ReportMessage { reports: expected, reason: Some(reason.into()), has_more }
        );
    }
}

#[tokio::test(start_paused = true)]
async fn unsent_nacks_are_bounded_and_dropped_for_an_older_node_or_another_subscription() {
    let (reports, batch) = (reports_of(WORK_QUEUES), batch(1));
    let nack = || reports.release(Directive::Nack(None), batch.ids(), "");
    (0..MAX_QUEUED_REPORTS).for_each(|_| nack().unwrap());
    assert_eq!(nack(), Err(ReportsFull));
    reports.clear();
    assert_eq!(take(&reports), []);
    nack().unwrap();
    reports.session_began(Support::Attempts);
    nack().unwrap();
    assert_eq!((reports.urgency(), take(&reports)), (Urgency::None, vec![]));
}
