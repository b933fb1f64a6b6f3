//! Seeded histories in which jobs are looked up, cancelled and retried by the ids of their appends, while a worker
//! fails them and redrives return them. The oracle is the worker's own record of the jobs that it has received.

use crate::node_under_test::TestNode;
use crate::simulation;
use hstream_server::node::NodeConfig;
use hstream_testkit::{sample, simulated_test};
use hstreamdb::admin::{CancelJobOptions, CancelOutcome, JobStatus};
use hstreamdb::{Client, ErrorKind, QueueOptions, Record, RecordId};
use parking_lot::Mutex;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::sleep;

const SEEDS: u64 = 12;
const JOBS: usize = 12;
const OPERATIONS: usize = 25;
const OPERATORS: u64 = 3;

#[derive(Debug, Clone, Copy, Default)]
struct Job {
    /// The number of further runs that the answers so far allow.
    runs_left: Option<u32>,
    is_acknowledged: bool,
    is_cancelled: bool,
}

struct Round {
    seed: u64,
    client: Client,
    queue: String,
    ids: Vec<RecordId>,
    jobs: Mutex<[Job; JOBS]>,
}

async fn wait_up_to(ms: u64, random: &mut StdRng) {
    sleep(Duration::from_millis(random.random_range(0..ms))).await;
}

impl Round {
    fn random(&self, actor: u64) -> StdRng {
        StdRng::seed_from_u64(self.seed.wrapping_mul(16).wrapping_add(actor))
    }

    fn limit_runs(&self, number: usize, runs: u32) {
        let job = &mut self.jobs.lock()[number];
        job.runs_left = Some(job.runs_left.map_or(runs, |left| left.min(runs)));
    }

    /// Fails most attempts.
    async fn work(&self) -> Infallible {
        let random = &mut self.random(0);
        let consumer = self.client.consumer(&self.queue).await.unwrap();
        loop {
            let batch = consumer.next_batch().await.unwrap().unwrap();
            for record in batch.decoded().unwrap() {
                let number: usize = record.key.parse().unwrap();
                if let Some(left) = &mut self.jobs.lock()[number].runs_left {
                    assert!(*left > 0, "seed {}: job {number} runs although it is over", self.seed);
                    *left -= 1;
                }
                wait_up_to(10, random).await;
                match random.random_range(0..10) {
                    0 => {
                        self.jobs.lock()[number].is_acknowledged = true;
                        consumer.ack(&[record.id]).unwrap();
                    }
                    1..=3 => consumer.nack(&[record.id], Some(Duration::from_millis(300))).unwrap(),
                    _ => consumer.reject(&[record.id], "planned").unwrap(),
                }
            }
        }
    }

    async fn redrive(&self) -> Infallible {
        let random = &mut self.random(1);
        loop {
            wait_up_to(400, random).await;
            self.client.redrive_subscription(&self.queue).await.unwrap();
        }
    }

    async fn operate(&self, operator: u64) {
        let random = &mut self.random(2 + operator);
        for _ in 0..OPERATIONS {
            wait_up_to(100, random).await;
            let number = random.random_range(0..JOBS);
            match random.random_range(0..8) {
                0 => self.cancel(number).await,
                1 => self.retry(number).await,
                _ => _ = self.is_finished(number).await,
            }
        }
    }

    async fn cancel(&self, number: usize) {
        self.jobs.lock()[number].is_cancelled = true;
        let options = CancelJobOptions::new().include_dead(true);
        let outcome = self.client.cancel_job_with(&self.queue, self.ids[number], options).await.unwrap();
        // A delivery may be on its way.
        self.limit_runs(number, u32::from(outcome == CancelOutcome::Delivered));
    }

    async fn retry(&self, number: usize) {
        if let Err(error) = self.client.retry_job(&self.queue, self.ids[number]).await {
            assert!(matches!(error.kind(), ErrorKind::NotFound | ErrorKind::FailedPrecondition), "{error}");
        }
    }

    async fn is_finished(&self, number: usize) -> bool {
        if self.client.get_job(&self.queue, self.ids[number]).await.unwrap().state != JobStatus::Finished {
            return false;
        }
        self.limit_runs(number, 0);
        let job = self.jobs.lock()[number];
        assert!(job.is_acknowledged || job.is_cancelled, "seed {}: job {number} is not finished", self.seed);
        true
    }

    async fn play(&self) {
        futures::future::join_all((0..OPERATORS).map(|operator| self.operate(operator))).await;
        for number in 0..JOBS {
            self.cancel(number).await;
        }
        sleep(Duration::from_secs(2)).await;
        for number in 0..JOBS {
            assert!(self.is_finished(number).await, "seed {}: job {number} stays open", self.seed);
        }
        assert_eq!(self.client.subscription_status(&self.queue).await.unwrap().dead_letters, 0);
    }
}

#[simulated_test]
async fn no_job_runs_after_it_was_reported_as_finished_or_cancelled() {
    let node = TestNode::simulate(NodeConfig::default(), simulation::stores(Duration::from_millis(3))).await;
    let client = node.client().await;
    for seed in (0..SEEDS).map(|round| sample::seed().wrapping_add(round)) {
        let queue = format!("q{seed}");
        client.create_queue(&queue, QueueOptions::new().max_deliveries(3)).await.unwrap();
        let mut ids = Vec::new();
        for number in 0..JOBS {
            ids.push(client.append(&queue, Record::raw("job").with_key(number.to_string())).await.unwrap());
        }
        let round = Round { seed, client: client.clone(), queue, ids, jobs: Mutex::default() };
        tokio::select! {
            biased;
            () = round.play() => {}
            never = round.work() => match never {},
            never = round.redrive() => match never {},
        }
    }
}
