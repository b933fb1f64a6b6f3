//! Tests of listing, finding, cancelling and retrying single jobs.

use crate::node_under_test::{TestNode, WAIT_TIMEOUT, soon};
use hstream_testkit::{eventually, simulated_test};
use hstreamdb::admin::CancelOutcome::{Cancelled, Delivered, Finished};
use hstreamdb::admin::JobState::{self, Dead, Running, Scheduled, Waiting};
use hstreamdb::admin::{CancelJobOptions, JobInfo, JobStatus, ListJobsOptions};
use hstreamdb::{
    Client, Consumer, ErrorKind, Offset, QueueOptions, Record, RecordId,
    admin::{AlterSubscriptionOptions, TrimOptions},
};
use std::time::Duration;
use tokio::time::sleep;

const MINUTE: Duration = Duration::from_secs(60);

async fn queue(options: QueueOptions) -> (TestNode, Client) {
    let node = TestNode::start().await;
    let client = node.client().await;
    client.create_queue("q", options).await.unwrap();
    (node, client)
}

async fn append(client: &Client, key: &str, delay: Duration) -> RecordId {
    client.append("q", Record::raw("job").with_key(key).with_delay(delay)).await.unwrap()
}

/// Appends jobs that share batches, and returns their ids.
async fn append_many(client: &Client, count: usize) -> Vec<RecordId> {
    let producer = client.producer("q").build().await.unwrap();
    let mut receipts = Vec::new();
    for number in 0..count {
        receipts.push(producer.append(Record::raw("job").with_key(number.to_string())).await.unwrap());
    }
    for receipt in receipts {
        receipt.await.unwrap();
    }
    ids(client, Waiting).await
}

/// Reads a whole list, in pages of two.
async fn jobs(client: &Client, state: JobState) -> Vec<JobInfo> {
    let (mut all, mut options) = (Vec::new(), ListJobsOptions::new().state(state).limit(2));
    loop {
        let page = client.list_jobs("q", options.clone()).await.unwrap();
        assert!(page.jobs.len() <= 2);
        all.extend(page.jobs);
        let Some(cursor) = page.next_cursor else { return all };
        options = options.cursor(cursor);
    }
}

async fn ids(client: &Client, state: JobState) -> Vec<RecordId> {
    jobs(client, state).await.iter().map(|job| job.id).collect()
}

async fn receive(consumer: &Consumer, count: usize) -> Vec<RecordId> {
    let mut ids = Vec::new();
    while ids.len() < count {
        ids.extend_from_slice(soon(consumer.next_batch()).await.unwrap().unwrap().ids());
    }
    ids.sort_unstable();
    ids
}

/// Returns the numbers of due, scheduled and dead jobs.
async fn numbers(client: &Client) -> (u64, u64, u64) {
    let status = client.subscription_status("q").await.unwrap();
    (client.subscription_lag("q").await.unwrap().records, status.scheduled_records, status.dead_letters)
}

async fn restart(node: &mut TestNode) -> Client {
    node.stop().await;
    node.start_again().await;
    node.client().await
}

#[simulated_test]
async fn unread_jobs_are_listed_and_stay_cancelled_after_a_restart_and_a_seek_of_another_shard() {
    let (mut node, client) = queue(QueueOptions::new().shard_count(2)).await;
    let mut due = append_many(&client, 21).await;
    assert!(due.len() == 21 && due.is_sorted_by(|one, next| one < next));
    let later = append(&client, "0", MINUTE).await;
    let job = &jobs(&client, Scheduled).await[0];
    assert_eq!((job.id, job.due_ms), (later, Some(job.appended_ms + 60_000)));
    assert_eq!(
        (job.key.as_deref(), job.payload_preview.as_deref(), job.payload_bytes),
        (Some("0"), Some("job"), 3)
    );

    let inner = due.iter().position(|id| id.shard_id == later.shard_id && id.batch_index == 1).unwrap();
    for id in [due.remove(inner), later] {
        assert_eq!(client.cancel_job("q", id).await.unwrap(), Cancelled);
        assert_eq!(client.cancel_job("q", id).await.unwrap(), Finished);
    }
    assert_eq!(numbers(&client).await, (20, 0, 0));
    let other = due.iter().find(|id| id.shard_id != later.shard_id).unwrap();
    client.seek_subscription("q", Offset::Record(*other), false).await.unwrap();
    let client = restart(&mut node).await;
    assert_eq!(numbers(&client).await, (20, 0, 0));
    sleep(2 * MINUTE).await;
    assert_eq!(ids(&client, Waiting).await, due);

    let consumer = client.consumer("q").await.unwrap();
    assert_eq!(receive(&consumer, 20).await, due);
    let marker = append(&client, "0", Duration::ZERO).await;
    assert_eq!(receive(&consumer, 1).await, [marker]);
}

#[simulated_test]
async fn a_cancelled_job_keeps_its_key_while_it_runs_and_gets_no_further_attempt() {
    let (_node, client) = queue(QueueOptions::new().order_by_key(true).max_deliveries(1)).await;
    let job = async || append(&client, "k", Duration::ZERO).await;
    let [first, second, third] = [job().await, job().await, job().await];
    let consumer = client.consumer("q").await.unwrap();
    assert_eq!(receive(&consumer, 1).await, [first]);
    eventually("a start", WAIT_TIMEOUT, async || jobs(&client, Running).await[0].attempts == 1).await;
    assert_eq!(client.cancel_job("q", first).await.unwrap(), Delivered);
    assert_eq!(client.cancel_job("q", second).await.unwrap(), Cancelled);
    let (running, waiting) = (&jobs(&client, Running).await[0], &jobs(&client, Waiting).await[0]);
    assert_eq!((&*running.stage, running.worker.is_some()), ("cancelled", true));
    assert_eq!((waiting.id, &*waiting.stage), (third, "held_back"));
    consumer.nack(&[first], None).unwrap();
    assert_eq!(receive(&consumer, 1).await, [third]);
    assert_eq!(numbers(&client).await, (1, 0, 0));
}

#[simulated_test]
async fn scheduled_and_delayed_jobs_that_were_read_are_cancelled() {
    let (mut node, client) = queue(QueueOptions::new()).await;
    let (kept, cancelled) = (append(&client, "a", 2 * MINUTE).await, append(&client, "b", MINUTE).await);
    let failed = append(&client, "c", Duration::ZERO).await;
    let consumer = client.consumer("q").await.unwrap();
    consumer.nack(&receive(&consumer, 1).await, Some(MINUTE)).unwrap();
    eventually("a delay", WAIT_TIMEOUT, async || jobs(&client, Scheduled).await.len() == 3).await;
    drop(consumer);
    let client = restart(&mut node).await;
    let delayed = &jobs(&client, Scheduled).await[2];
    assert_eq!((delayed.id, &*delayed.stage, delayed.attempts), (failed, "delayed", 1));
    assert_eq!(client.cancel_job("q", cancelled).await.unwrap(), Cancelled);
    assert_eq!(client.cancel_job("q", failed).await.unwrap(), Delivered);
    let client = restart(&mut node).await;
    sleep(3 * MINUTE).await;
    assert_eq!(numbers(&client).await, (1, 0, 0));
    assert_eq!(ids(&client, Waiting).await, [kept]);
    assert_eq!(receive(&client.consumer("q").await.unwrap(), 1).await, [kept]);
}

#[simulated_test]
async fn a_job_of_a_stopped_worker_waits_and_its_dead_letter_has_a_reason() {
    let (_node, client) = queue(QueueOptions::new().max_deliveries(1)).await;
    let id = append(&client, "a", Duration::ZERO).await;
    let consumer = client.consumer("q").await.unwrap();
    receive(&consumer, 1).await;
    drop(consumer);
    sleep(3 * MINUTE).await;
    let status = client.subscription_status("q").await.unwrap();
    assert_eq!((status.in_flight_records, status.waiting_records), (0, 1));
    assert_eq!(ids(&client, Waiting).await, [id]);

    let _consumer = client.consumer("q").await.unwrap();
    eventually("a dead letter", WAIT_TIMEOUT, async || numbers(&client).await == (0, 0, 1)).await;
    let reason = jobs(&client, Dead).await.remove(0).reason;
    assert_eq!(reason.as_deref(), Some("the worker stopped before it had finished this record"));
}

#[simulated_test]
async fn a_dead_job_is_retried_once() {
    let (mut node, client) = queue(QueueOptions::new()).await;
    let all = append_many(&client, 4).await;
    let consumer = client.consumer("q").await.unwrap();
    receive(&consumer, 4).await;
    consumer.reject(&all[..3], "bad").unwrap();
    consumer.reject(&all[3..], "worse").unwrap();
    eventually("dead letters", WAIT_TIMEOUT, async || numbers(&client).await == (0, 0, 4)).await;
    let worse = client.list_jobs("q", ListJobsOptions::new().state(Dead).reason("worse")).await.unwrap().jobs;
    assert_eq!((worse.len(), worse[0].original_id, worse[0].attempts), (1, Some(all[3]), 1));

    let (dead, mut copies) = (jobs(&client, Dead).await, Vec::new());
    for letter in &dead[1..3] {
        let (one, other) = tokio::join!(client.retry_job("q", letter.id), client.retry_job("q", letter.id));
        assert_eq!(one.clone().and(other.clone()).unwrap_err().kind(), ErrorKind::FailedPrecondition);
        copies.push(one.or(other).unwrap());
        assert_eq!(receive(&consumer, 1).await, copies[copies.len() - 1..]);
    }
    assert_eq!(copies[0].shard_id, copies[1].shard_id);
    assert_eq!(jobs(&client, Running).await[0].original_id, dead[1].original_id);
    assert_eq!(client.cancel_job("q", copies[0]).await.unwrap(), Delivered);
    drop(consumer);
    let client = restart(&mut node).await;
    assert_eq!(ids(&client, Dead).await, [dead[0].id, dead[3].id]);
    assert_eq!((numbers(&client).await, client.redrive_subscription("q").await.unwrap()), ((1, 0, 2), 2));
    assert_eq!(client.retry_job("q", dead[0].id).await.unwrap_err().kind(), ErrorKind::FailedPrecondition);
}

#[simulated_test]
async fn a_trimmed_job_is_finished_and_invalid_requests_are_refused() {
    let (_node, client) = queue(QueueOptions::new()).await;
    let id = append(&client, "a", Duration::ZERO).await;
    let RecordId { shard_id, batch_id, .. } = id;
    for unknown in
        [format!("1-{batch_id}-0"), format!("{shard_id}-{batch_id}-1"), format!("{shard_id}-{}-0", u64::MAX)]
    {
        let refusal = client.cancel_job("q", unknown.parse().unwrap()).await.unwrap_err();
        assert_eq!(refusal.kind(), ErrorKind::NotFound, "{unknown}");
    }
    let new = ListJobsOptions::new;
    for options in [new().limit(0), new().limit(1001), new().cursor("x"), new().reason("x")] {
        assert_eq!(client.list_jobs("q", options).await.unwrap_err().kind(), ErrorKind::InvalidArgument);
    }
    client.cancel_job("q", append(&client, "b", Duration::ZERO).await).await.unwrap();
    client.trim_stream_with("q", Offset::Latest, TrimOptions::new().force(true)).await.unwrap();
    let newer = append(&client, "c", Duration::ZERO).await;
    assert_eq!(client.cancel_job("q", id).await.unwrap(), Finished);
    assert_eq!((ids(&client, Waiting).await, numbers(&client).await), (vec![newer], (1, 0, 0)));
}

async fn wait_for_state(client: &Client, id: RecordId, state: JobStatus) {
    eventually(state.name(), WAIT_TIMEOUT, async || client.get_job("q", id).await.unwrap().state == state)
        .await;
}

#[simulated_test]
async fn a_job_is_followed_by_its_id_through_a_back_off_a_dead_letter_and_a_redrive() {
    let (mut node, client) = queue(QueueOptions::new().max_deliveries(2)).await;
    let later = append(&client, "later", MINUTE).await;
    let id = append(&client, "a", Duration::ZERO).await;
    wait_for_state(&client, id, JobStatus::Waiting).await;
    let consumer = client.consumer("q").await.unwrap();
    consumer.nack(&receive(&consumer, 1).await, Some(2 * MINUTE)).unwrap();
    wait_for_state(&client, id, JobStatus::Scheduled).await;
    let delayed = client.get_job("q", id).await.unwrap();
    assert_eq!((delayed.stage.as_deref(), delayed.attempts), (Some("delayed"), Some(1)));
    assert!(delayed.due_ms > client.get_job("q", later).await.unwrap().due_ms);
    for (stage, id) in [("delayed", id), ("scheduled", later)] {
        let page = client.list_jobs("q", ListJobsOptions::new().state(Scheduled).stage(stage)).await.unwrap();
        assert_eq!(Vec::from_iter(page.jobs.iter().map(|job| job.id)), [id]);
    }
    let status = client.subscription_status("q").await.unwrap();
    assert_eq!((status.failing_records, &*status.reasons[0]), (1, "records_failing"));

    assert_eq!(client.retry_job("q", later).await.unwrap_err().kind(), ErrorKind::NotFound);
    assert_eq!(client.retry_job("q", id).await.unwrap(), id);
    consumer.reject(&receive(&consumer, 1).await, "bad").unwrap();
    wait_for_state(&client, id, JobStatus::Dead).await;
    let dead = client.get_job("q", id).await.unwrap();
    assert_eq!((dead.attempts, dead.reason.as_deref()), (Some(2), Some("bad")));
    assert_eq!(client.get_job("q", dead.id).await.unwrap(), dead);
    assert_eq!(client.cancel_job("q", id).await.unwrap(), Finished);
    consumer.stop(WAIT_TIMEOUT).await.unwrap();

    assert_eq!(client.redrive_subscription("q").await.unwrap(), 1);
    client.trim_stream_with("q", Offset::Latest, TrimOptions::new().force(true)).await.unwrap();
    let client = restart(&mut node).await;
    let copy = client.get_job("q", id).await.unwrap();
    assert_eq!((copy.state, vec![copy.id]), (JobStatus::Waiting, ids(&client, Waiting).await));
    assert_eq!(client.cancel_job("q", id).await.unwrap(), Delivered);
    for form in [id, dead.id, copy.id] {
        assert_eq!(client.get_job("q", form).await.unwrap().state, JobStatus::Finished);
    }
}

#[simulated_test]
async fn a_cancelled_dead_job_is_not_redriven_after_a_restart() {
    let (mut node, client) = queue(QueueOptions::new()).await;
    let all = append_many(&client, 3).await;
    let consumer = client.consumer("q").await.unwrap();
    consumer.reject(&receive(&consumer, 3).await, "bad").unwrap();
    wait_for_state(&client, all[2], JobStatus::Dead).await;
    drop(consumer);
    let options = CancelJobOptions::new().include_dead(true);
    assert_eq!(client.cancel_job_with("q", all[1], options).await.unwrap(), Delivered);
    let client = restart(&mut node).await;
    assert_eq!(client.cancel_job_with("q", all[1], options).await.unwrap(), Finished);
    assert_eq!(client.redrive_subscription("q").await.unwrap(), 2);
    let originals = Vec::from_iter(jobs(&client, Waiting).await.iter().filter_map(|job| job.original_id));
    assert_eq!(originals, [all[0], all[2]]);
}

/// A crash of the server duplicates jobs as this seek does.
#[simulated_test]
async fn a_cancellation_ends_all_forms_of_a_job() {
    let (_node, client) = queue(QueueOptions::new()).await;
    let id = client.append("q", Record::raw("job")).await.unwrap();
    for letters in 1..=2 {
        let consumer = client.consumer("q").await.unwrap();
        consumer.reject(&receive(&consumer, 1).await, "bad").unwrap();
        let is_dead = async || (ids(&client, Dead).await.len() == letters).then_some(());
        eventually("the job is dead", WAIT_TIMEOUT, is_dead).await;
        consumer.stop(WAIT_TIMEOUT).await.unwrap();
        client.seek_subscription("q", Offset::Earliest, true).await.unwrap();
    }
    let copy = client.retry_job("q", ids(&client, Dead).await[0]).await.unwrap();
    assert_eq!(ids(&client, Waiting).await, [id, copy]);

    let options = CancelJobOptions::new().include_dead(true);
    assert_eq!(client.cancel_job_with("q", id, options).await.unwrap(), Delivered);
    assert_eq!(client.get_job("q", id).await.unwrap().state, JobStatus::Finished);
    assert_eq!(client.redrive_subscription("q").await.unwrap(), 0);
}

#[simulated_test]
async fn the_id_of_a_duplicate_is_refused_with_its_cause() {
    let (_node, client) = queue(QueueOptions::new()).await;
    let append = async || client.append("q", Record::raw("job").with_idempotency_key("k")).await.unwrap();
    let [_, duplicate] = [append().await, append().await];
    let of_get = client.get_job("q", duplicate).await.unwrap_err();
    for refusal in [of_get, client.cancel_job("q", duplicate).await.unwrap_err()] {
        assert_eq!(refusal.kind(), ErrorKind::NotFound);
        assert!(refusal.to_string().contains("for a duplicate"), "{refusal}");
    }
}

#[simulated_test]
async fn the_limit_before_a_pause_outlasts_a_second_pause_and_a_restart() {
    let (mut node, client) = queue(QueueOptions::new()).await;
    let change = AlterSubscriptionOptions::new;
    for limit in [2, 0, 0] {
        client.alter_subscription("q", change().max_unacked_records(limit)).await.unwrap();
    }
    let client = restart(&mut node).await;
    for resume in [change().resume(true).max_unacked_records(7), change().resume(true)] {
        assert_eq!(client.alter_subscription("q", resume).await.unwrap().max_unacked_records, 2);
    }
}
