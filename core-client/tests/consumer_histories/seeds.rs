//! Selects seeds, and simulates each in a process of its own.
//!
//! A new process makes a run independent of earlier seeds: tokio derives its randomness from a global counter.

use crate::consumer_histories::{cases, plan::Plan, report, round, server::Server};
use crate::simulation;
use hstream_testkit::sample;
use std::{
    env,
    process::{Command, Stdio},
    thread,
};

/// One seed (`17`) or a range (`0..500`).
pub const SEEDS: &str = "HSTREAM_CONSUMER_SEEDS";
/// Passes the seed, or the name of a case, to `simulate_one_seed`.
const CHILD_SEED: &str = "HSTREAM_CONSUMER_CHILD_SEED";
/// Separates the report, the history and the output of the test harness.
const MARKER: &str = "<report>";

/// Returns the seeds that the environment selects.
pub fn selected() -> Option<Vec<u64>> {
    let text = env::var(SEEDS).ok()?;
    let number =
        |text: &str| text.parse::<u64>().unwrap_or_else(|_| panic!("{SEEDS} must be like 17 or 0..500"));
    Some(match text.split_once("..") {
        Some((first, end)) => (number(first)..number(end)).collect(),
        None => vec![number(&text)],
    })
}

/// Simulates all seeds, and panics if any fails.
pub fn simulate(seeds: &[u64]) {
    // The few seeds of a sample run beside other tests. All seeds take much longer than those, and need every core.
    let workers = sample::some_or_all(1, thread::available_parallelism().map_or(1, usize::from));
    let reports = thread::scope(|scope| {
        // The threads take turns, because later seeds cost more.
        let run = move |first| {
            let part = seeds.iter().skip(first).step_by(workers);
            Vec::from_iter(part.map(|&seed| (seed, run_child(&seed.to_string()).0)))
        };
        let running = Vec::from_iter((0..workers).map(|first| scope.spawn(move || run(first))));
        running.into_iter().flat_map(|worker| worker.join().unwrap()).collect()
    });
    report::conclude(reports);
}

fn plan_of(seed_or_case: &str) -> Plan {
    seed_or_case.parse().map_or_else(|_| cases::plan(seed_or_case).with_derived_order(), Plan::new)
}

/// Simulates a plan, and returns its report and its history.
pub fn run_child(seed_or_case: &str) -> (String, String) {
    let output = Command::new(env::current_exe().unwrap())
        .args(["consumer_histories::seeds::helper::simulate_one_seed", "--exact", "--ignored", "--nocapture"])
        .env(CHILD_SEED, seed_or_case)
        .stderr(Stdio::inherit())
        .output()
        .unwrap();
    match String::from_utf8_lossy(&output.stdout).split(MARKER).collect::<Vec<_>>()[..] {
        [_, report, history, ..] => (report.to_owned(), history.to_owned()),
        _ => (
            report::describe_abort(&plan_of(seed_or_case), &format!("see stderr; {}", output.status)),
            String::new(),
        ),
    }
}

mod helper {
    use super::*;

    #[test]
    #[ignore = "the child process of a simulated seed"]
    fn simulate_one_seed() {
        let plan = || plan_of(&env::var(CHILD_SEED).expect("the parent passes a seed"));
        // tokio would hide the panic of a background task.
        let print_panic = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            print_panic(panic);
            finish(&report::describe_abort(&plan(), &panic.to_string()), "");
        }));
        let entries = simulation::run_seed(plan().seed, move || async move {
            let plan = plan();
            report::start_tracing();
            round::run(&plan, Server::simulated(&plan)).await
        });
        let history = Vec::from_iter(entries.iter().map(ToString::to_string)).join("\n");
        finish(&report::describe(&plan(), &entries), &history);
    }

    fn finish(report: &str, history: &str) -> ! {
        println!("{MARKER}{report}{MARKER}{history}{MARKER}");
        std::process::exit(0)
    }
}
