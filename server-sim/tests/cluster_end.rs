//! Tests that a dropped cluster leaks nothing, whatever state its nodes were in. This test needs its own
//! process, because it counts process-wide resources.

use hstream_server::cluster::MemberState;
use hstream_server::local_cluster::TestCluster;
use hstream_testkit::eventually_blocking;
use hstreamdb::{Client, Record, StreamOptions};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const DEADLINE: Duration = hstream_testkit::HANG_TIMEOUT;

/// A process's thread counts by name and the targets of its file descriptors.
#[derive(Debug, PartialEq, Eq)]
struct ResourceCounts {
    threads: BTreeMap<String, usize>,
    sockets: usize,
    files: Vec<String>,
}

#[cfg(target_os = "linux")]
fn census() -> ResourceCounts {
    use procfs::process::{FDTarget, Process};

    let mut census = ResourceCounts { threads: BTreeMap::new(), sockets: 0, files: Vec::new() };
    let process = Process::myself().unwrap();
    // A thread that has just exited cannot be read.
    for stat in process.tasks().unwrap().filter_map(|task| task.ok()?.stat().ok()) {
        *census.threads.entry(stat.comm).or_default() += 1;
    }
    for descriptor in process.fd().unwrap().flatten() {
        match descriptor.target {
            FDTarget::Socket(_) => census.sockets += 1,
            FDTarget::Path(path) if path.to_string_lossy().contains(&of_this_process()) => {
                census.files.push(path.to_string_lossy().into_owned());
            }
            _ => {}
        }
    }
    census
}

/// Returns the substring that identifies this process's cluster folders.
fn of_this_process() -> String {
    format!("-cluster-{}-", std::process::id())
}

fn folders() -> Vec<String> {
    let names = std::fs::read_dir(std::env::temp_dir()).unwrap().filter_map(Result::ok);
    let names = names.map(|entry| entry.file_name().to_string_lossy().into_owned());
    names.filter(|name| name.contains(&of_this_process())).collect()
}

/// Runs a cluster on its own runtime, whose threads exit before the next count. If `find_dead` is set, waits until a
/// killed node is declared dead.
fn use_a_cluster(find_dead: bool) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let folders_before = folders();
        let cluster = TestCluster::start(5).await.unwrap();
        let client = Client::connect(&cluster.url()).await.unwrap();
        client.create_stream("s", StreamOptions::new().shard_count(2)).await.unwrap();
        let producer = client.producer("s").build().await.unwrap();
        producer.append(Record::raw("x")).await.unwrap().await.unwrap();
        cluster.stop(1).await.unwrap();
        cluster.kill(2).await.unwrap();
        cluster.pause(3).await.unwrap();
        cluster.partition(4).await.unwrap();
        cluster.cut_off_store(5).await.unwrap();
        if find_dead {
            cluster.await_seen_by(&[5], 2, MemberState::Down, DEADLINE).await.unwrap();
        }
        drop(cluster);
        assert_eq!(folders(), folders_before, "the drop has given up before the cluster ended");
        let _ = client.close(Duration::from_millis(100)).await;
    });
    runtime.shutdown_timeout(DEADLINE);
}

#[cfg(target_os = "linux")]
#[test]
fn dropped_cluster_leaks_no_threads_sockets_or_files() {
    // Warm up, so that resources that the process opens once and keeps are in the baseline.
    use_a_cluster(false);
    // The threads that shut a cluster down report their end just before they exit.
    let is_ending = |census: &ResourceCounts| census.threads.keys().any(|name| name.starts_with("hstream-"));
    let before = eventually_blocking("the threads have ended", DEADLINE, || {
        Some(census()).filter(|now| !is_ending(now))
    });
    use_a_cluster(true);
    let deadline = Instant::now() + DEADLINE;
    // The kernel takes a moment to remove a thread that has ended.
    while census() != before && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(10));
    }
    assert_eq!(census(), before);
}
