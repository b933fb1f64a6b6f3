//! Small fixed plans, each for one way in which scheduling can stall. All rules apply to each.

use crate::consumer_histories::{
    history::Outcome,
    plan::{Api, BatchLimits, Exit, Incident, LinkRate, Ordering, Plan, RecordPlan, Step, WorkerPlan, ms},
    seeds,
};
use hstream_testkit::sample;

/// Defines a test for each plan, and the lookup for its child process.
macro_rules! cases {
    ($($name:ident: $plan:expr,)*) => {
        pub fn plan(name: &str) -> Plan {
            match name {
                $(stringify!($name) => $plan,)*
                _ => panic!("no case is named {name}"),
            }
        }

        $(#[test]
        fn $name() {
            let (report, _) = seeds::run_child(stringify!($name));
            assert!(report.is_empty(), "{report}");
        })*
    };
}

cases! {
    slow_link_carries_large_records_once: slow_link(2_500_000, 40, 500_000),
    slow_link_carries_small_records_once: slow_link(250_000, 200, 10_000),
    batches_are_full_on_a_shared_subscription: bulk_inserts(shared(), Api::Run, 400),
    batches_are_full_after_single_appends: bulk_inserts(by_shard(1), Api::Run, 1),
    batches_are_full_for_pulls: bulk_inserts(shared(), Api::Pull, 4),
    retries_of_postponed_records_leave_a_share: failing_records(Outcome::Postponed(ms(200))),
    retries_of_failed_records_leave_a_share: failing_records(Outcome::Failed),
    crash_keeps_keys_with_their_handlers: server_crash(false),
    crash_and_failover_keep_keys_with_their_handlers: server_crash(true),
    stopping_worker_gives_up_its_shards: stop_during_a_long_job(),
    stopping_worker_keeps_a_busy_key: stop_with_a_backlog(Api::RunRecords),
    stopping_worker_keeps_the_keys_of_a_pulled_batch: stop_with_a_backlog(Api::Pull),
    killed_worker_frees_the_window: killed_batch_worker(),
    hot_shard_leaves_room_in_the_buffer: hot_key(4, 10_000, Some(64 << 10)),
    hot_shard_leaves_room_in_the_window: hot_key(4, 40, None),
    hot_key_leaves_room_in_the_buffer: hot_key(1, 10_000, Some(64 << 10)),
    long_job_holds_up_no_record_of_a_flow: long_job(false),
    long_job_holds_up_no_record_of_a_backlog: long_job(true),
    batches_grow_after_an_outage: shared().with_outage(ms(3000), 25, 300, 1),
    batches_grow_for_a_new_worker: outage_before_a_deploy(),
    batches_without_limits_grow_after_an_outage: outage_without_batch_limits(),
    crashing_job_backs_off_and_runs_apart: shared().with_killer(ms(8000), ms(2000), 5, 1, true),
    crashing_job_takes_no_long_job_with_it: shared().with_killer(ms(45_000), ms(2000), 3, 1, false),
    short_ack_timeout_blames_only_the_crashing_job:
        shared().with_ack_timeout(ms(4000)).with_killer(ms(24_000), ms(2000), 5, 1, false),
    forced_stops_leave_long_jobs_concurrent: forced_deploy(),
    pause_starts_no_prefetched_job: pause_with_a_backlog(),
    call_that_outlasts_a_stop_keeps_its_key: ordered().with_deploy(ms(12_000), 25),
    call_that_outlasts_a_stop_is_no_dead_letter: shared().with_deploy(ms(12_000), 1),
    failing_key_leaves_room_for_one_handler: failing_key(Api::RunRecords, 1),
    failing_key_leaves_room_for_concurrent_handlers: failing_key(Api::RunRecords, 4),
    failing_key_leaves_room_for_batches: failing_key(Api::Run, 1),
    failed_keys_resume_after_an_outage: outage_of_keys(),
    failed_keys_move_without_a_later_record: join_during_failures(),
    retries_of_failing_keys_leave_a_share: slowly_failing_keys(),
    failed_batch_keeps_its_place: first_version_fails(Api::Run, Outcome::Failed),
    nacked_record_of_a_loop_keeps_its_place: first_version_fails(Api::Pull, Outcome::Nacked(None)),
    record_keeps_its_place_through_a_long_outage: long_outage(),
    record_of_a_killed_worker_keeps_its_place: kill_during_a_version(),
    joining_worker_waits_for_slow_calls: join_during_slow_calls(),
    records_without_a_key_pass_a_failed_one: failure_without_a_key(),
    batches_of_one_key_are_full: one_key_in_bulk(),
}

fn by_shard(shards: u32) -> Plan {
    let mut plan = Plan::empty(sample::seed());
    plan.shards = shards;
    plan
}

fn shared() -> Plan {
    let mut plan = by_shard(1);
    plan.subscription.shared = true;
    plan
}

fn ordered() -> Plan {
    let mut plan = shared();
    plan.subscription.strict_order = true;
    plan
}

fn add_workers(plan: &mut Plan, count: usize, concurrency: usize) {
    for _ in 0..count {
        plan.add_worker(ms(0), WorkerPlan::new(Api::RunRecords, concurrency, Ordering::None));
    }
}

/// Four workers share one link.
fn slow_link(bytes_per_second: u64, records: usize, bytes: usize) -> Plan {
    let mut plan = shared();
    (plan.rate, plan.latency) = (Some(LinkRate { bytes_per_second, is_shared: true }), ms(20));
    plan.add_records(records, |key| RecordPlan { bytes, ..RecordPlan::new(key, ms(20)) });
    plan.append_backlog(records, records);
    add_workers(&mut plan, 4, 8);
    // A record in a message of its own has about 150 bytes of framing and receipts.
    plan.target = Some(ms((records * (bytes + 150)) as u64 * 1000 / bytes_per_second).div_f64(0.9));
    plan
}

/// A call takes 100 ms, whatever the size of its batch.
fn bulk_inserts(mut plan: Plan, api: Api, appended_together: usize) -> Plan {
    plan.add_records(400, |key| RecordPlan::new(key, ms(100)));
    plan.append_backlog(400, appended_together);
    let batch = Some(BatchLimits { records: 40, bytes: 1 << 20, wait: ms(100) });
    plan.add_worker(ms(0), WorkerPlan { batch, ..WorkerPlan::new(api, 1, Ordering::None) });
    plan.target = Some(ms(1000).div_f64(0.9));
    plan
}

/// Every twentieth record fails repeatedly, and takes much longer than the others.
fn failing_records(failure: Outcome) -> Plan {
    let mut plan = shared();
    // Retries that are due at once compete most with new records.
    plan.subscription.backoff = Some((ms(1), ms(1)));
    plan.add_records(300, |key| match key % 20 {
        0 => RecordPlan { failure, failures: 12, ..RecordPlan::new(key, ms(200)) },
        _ => RecordPlan::new(key, ms(5)),
    });
    plan.append_backlog(300, 300);
    add_workers(&mut plan, 1, 2);
    plan
}

/// Nine keys have two records each. The server crashes while the first ones run, and their handlers ignore the signal.
fn server_crash(new_owner: bool) -> Plan {
    let mut plan = shared();
    (plan.subscription.strict_order, plan.exclusive_store) = (true, !new_owner);
    plan.add_records(18, |number| RecordPlan {
        first_time: (number < 9).then_some(ms(20_000)),
        ..RecordPlan::new(number % 9, ms(10))
    });
    add_workers(&mut plan, 3, 8);
    plan.steps.extend([(ms(50), Step::Append(1)); 18]);
    plan.steps.push((ms(2000), Step::Restart { exit: Exit::Crash, down: ms(0), new_owner }));
    plan
}

fn stop_during_a_long_job() -> Plan {
    let mut plan = by_shard(4);
    plan.add_records(120, |key| RecordPlan::new(key, ms(10)));
    plan.records[0].first_time = Some(ms(15_000));
    plan.appends = vec![(ms(250), 4); 30];
    let worker = WorkerPlan::new(Api::RunRecords, 8, Ordering::Key);
    plan.add_worker(ms(0), worker);
    plan.add_worker(ms(1000), worker);
    plan.steps.push((ms(2000), Step::Stop(0)));
    plan
}

/// The owner of the only shard stops during a long job, and further records of that key follow.
fn stop_with_a_backlog(api: Api) -> Plan {
    let mut plan = by_shard(1);
    plan.add_records(8, |number| RecordPlan::new(number % 2, ms(10)));
    plan.records[0].first_time = Some(ms(8000));
    plan.add_worker(ms(0), WorkerPlan::new(api, 1, Ordering::Key));
    plan.add_worker(ms(100), WorkerPlan::new(api, 1, Ordering::Key));
    plan.steps.extend(
        [Step::Append(1), Step::Append(4), Step::Stop(0), Step::Append(3)].map(|step| (ms(500), step)),
    );
    plan
}

/// The worker's running batches fill the window.
fn killed_batch_worker() -> Plan {
    let mut plan = by_shard(4);
    plan.subscription.window = 40;
    plan.add_records(200, |key| RecordPlan::new(key, ms(1000)));
    plan.append_backlog(200, 200);
    let worker = WorkerPlan::new(Api::Run, 8, Ordering::None);
    plan.add_worker(ms(0), worker);
    plan.steps.push((ms(700), Step::Crash { worker: 0, silent: false }));
    plan.add_worker(ms(0), worker);
    plan
}

/// Other keys follow a backlog of one key.
fn hot_key(shards: u32, window: u32, prefetch_bytes: Option<usize>) -> Plan {
    let mut plan = by_shard(shards);
    plan.subscription.window = window;
    plan.add_records(100, |_| RecordPlan { bytes: 2000, ..RecordPlan::new(0, ms(1000)) });
    plan.add_records(48, |key| RecordPlan { bytes: 2000, ..RecordPlan::new(key, ms(100)) });
    plan.append_backlog(100, 10);
    plan.add_worker(
        ms(0),
        WorkerPlan { prefetch_bytes, ..WorkerPlan::new(Api::RunRecords, 8, Ordering::Key) },
    );
    plan.steps.push((ms(1000), Step::Append(48)));
    plan
}

/// One of two workers meets a long job among short ones. The other one is never idle for long.
fn long_job(has_backlog: bool) -> Plan {
    let mut plan = shared();
    plan.add_records(160, |key| RecordPlan::new(key, ms(if has_backlog { 50 } else { 1 })));
    plan.records[20].first_time = Some(ms(15_000));
    if has_backlog {
        plan.append_backlog(160, 160);
    } else {
        plan.appends = vec![(ms(50), 1); 160];
    }
    add_workers(&mut plan, 2, 1);
    plan
}

/// The jobs start their last attempt after about 20 s.
fn forced_deploy() -> Plan {
    let mut plan = shared().with_forced_deploys(ms(3000), 2);
    plan.subscription.max_deliveries = Some(3);
    plan.target = Some(ms(42_000));
    plan
}

/// The first record of a key fails for a minute. That key's backlog exceeds the window, and other keys follow.
fn failing_key(api: Api, concurrency: usize) -> Plan {
    let mut plan = by_shard(1);
    plan.subscription.window = 40;
    plan.add_records(148, |number| RecordPlan::new(if number < 100 { 0 } else { number }, ms(10)));
    plan.records[0] = RecordPlan { failure: Outcome::Failed, failures: 6, ..plan.records[0] };
    plan.append_backlog(148, 10);
    plan.add_worker(ms(0), WorkerPlan::new(api, concurrency, Ordering::Key));
    plan
}

/// The fourth attempts begin after the outage.
fn outage_of_keys() -> Plan {
    let mut plan = by_shard(4);
    plan.subscription.window = 40;
    plan.incident = Some(Incident::Outage { until: ms(6000) });
    plan.add_records(300, |number| RecordPlan::new(number % 100, ms(10)));
    plan.append_backlog(300, 300);
    plan.add_worker(ms(0), WorkerPlan::new(Api::RunRecords, 8, Ordering::Key));
    plan.target = Some(ms(13_000));
    plan
}

/// A worker has nothing but failed records when half of its shards move. The next records of their keys come later.
fn join_during_failures() -> Plan {
    let mut plan = by_shard(4);
    plan.add_records(16, |key| RecordPlan {
        failure: Outcome::Failed,
        failures: 3,
        ..RecordPlan::new(key, ms(10))
    });
    plan.add_records(16, |number| RecordPlan::new(number - 16, ms(10)));
    plan.append_backlog(16, 16);
    let worker = WorkerPlan::new(Api::RunRecords, 1, Ordering::Shard);
    plan.add_worker(ms(0), worker);
    plan.add_worker(ms(1000), worker);
    plan.steps.push((ms(1200), Step::Append(16)));
    plan
}

/// The retries of eight keys could occupy the only handler.
fn slowly_failing_keys() -> Plan {
    let mut plan = by_shard(1);
    plan.add_records(8, |key| RecordPlan {
        failure: Outcome::Failed,
        failures: 5,
        ..RecordPlan::new(key, ms(300))
    });
    plan.add_records(300, |key| RecordPlan::new(key, ms(20)));
    plan.subscription.backoff = Some((ms(1), ms(1)));
    plan.append_backlog(308, 308);
    plan.add_worker(ms(0), WorkerPlan::new(Api::RunRecords, 1, Ordering::Shard));
    plan
}

/// Three versions of one key, each appended alone.
fn versions(api: Api) -> Plan {
    let mut plan = by_shard(1);
    plan.add_records(3, |_| RecordPlan::new(0, ms(10)));
    plan.add_worker(ms(0), WorkerPlan::new(api, 1, Ordering::Key));
    plan.steps.extend([(ms(100), Step::Append(1)); 3]);
    plan
}

fn first_version_fails(api: Api, failure: Outcome) -> Plan {
    let mut plan = versions(api);
    plan.records[0] = RecordPlan { failure, failures: 1, ..plan.records[0] };
    plan
}

fn failure_without_a_key() -> Plan {
    let mut plan = failing_key(Api::RunRecords, 1);
    plan.empty_key = Some(0);
    plan
}

fn long_outage() -> Plan {
    let mut plan = versions(Api::RunRecords);
    plan.records[0] = RecordPlan { failure: Outcome::Failed, failures: 70, ..plan.records[0] };
    plan.subscription.backoff = Some((ms(5000), ms(5000)));
    plan
}

fn kill_during_a_version() -> Plan {
    let mut plan = versions(Api::RunRecords);
    plan.records[0].first_time = Some(ms(8000));
    plan.steps.truncate(2);
    plan.steps.push((ms(1000), Step::Crash { worker: 0, silent: false }));
    plan.add_worker(ms(0), plan.workers[0]);
    plan.steps.push((ms(100), Step::Append(2)));
    plan
}

/// Eight keys have two versions each, and the first ones take 6 s.
fn join_during_slow_calls() -> Plan {
    let mut plan = by_shard(4);
    plan.add_records(16, |number| RecordPlan::new(number % 8, ms(if number < 8 { 6000 } else { 10 })));
    plan.append_backlog(16, 16);
    let worker = WorkerPlan::new(Api::RunRecords, 8, Ordering::Key);
    plan.add_worker(ms(0), worker);
    plan.add_worker(ms(1000), worker);
    plan
}

/// The target allows for eleven calls.
fn one_key_in_bulk() -> Plan {
    let mut plan = bulk_inserts(by_shard(1), Api::Run, 1);
    plan.workers[0].ordering = Ordering::Key;
    plan.records.iter_mut().for_each(|record| record.key = 0);
    plan
}

fn pause_with_a_backlog() -> Plan {
    let mut plan = shared();
    plan.subscription.window = 12;
    plan.add_records(12, |key| RecordPlan::new(key, ms(3000)));
    plan.append_backlog(12, 1);
    add_workers(&mut plan, 1, 4);
    plan.steps.push((ms(1000), Step::Pause(ms(10_000))));
    plan
}

fn outage_before_a_deploy() -> Plan {
    let mut plan = shared().with_outage(ms(3000), 25, 20, 1);
    plan.steps.push((ms(2500), Step::Stop(0)));
    plan.add_worker(ms(1000), plan.workers[0]);
    plan
}

/// The server forms the batches, so the prefetched ones stay small. Calls with single records would take 15 s.
fn outage_without_batch_limits() -> Plan {
    let mut plan = by_shard(1).with_outage(ms(8000), 25, 30, 1);
    (plan.workers[0].batch, plan.workers[0].prefetch_batches) = (None, Some(16));
    plan.target = Some(ms(14_000));
    plan
}
