//! The S3 sink against MinIO.

use super::{
    duckdb::query,
    gate::Gate,
    lake::{
        MORNING_MS, appended, confirmed, deliver_with_kills, numbers, numbers_below, numbers_catalog, send,
        take_files,
    },
    minio::{Minio, PASSWORD, endpoint},
};
use crate::support::{Setup, catalog};
use hstream_testkit::{HANG_TIMEOUT, eventually_blocking};
use serde_json::{Value, json};
use std::{
    io::{BufRead as _, BufReader},
    process::{Child, ChildStdout},
    sync::mpsc::Sender,
};

/// The requests and responses of a run with one commit of two files: 5 on the manifest and 3 for each file.
const STEPS: usize = 22;

/// Keeps the spool folders of killed runs within the test's folder.
fn sink(minio: &Minio, more: Value) -> Setup {
    let mut setup = Setup::of_type("s3", minio.config(more));
    setup.environment.push(("TMPDIR".to_owned(), setup.folder.path().display().to_string()));
    setup
}

/// A run of the numbers 0 to 19 that waits at one of its requests or responses.
struct HeldRun<'a> {
    minio: &'a Minio,
    path: String,
    /// The same sink without the gate.
    setup: Setup,
    child: Child,
    output: BufReader<ChildStdout>,
    verdict: Option<Sender<bool>>,
    _gate: Gate,
}

impl HeldRun<'_> {
    fn at(step: usize, minio: &Minio) -> HeldRun<'_> {
        let (gate, path) = (Gate::at(step, minio.port.number()), format!("step-{step}"));
        let mut setup =
            sink(minio, json!({"path": path, "format": "jsonl", "endpoint": endpoint(false, gate.port)}));
        let (mut child, mut input, output) = setup.start(&numbers_catalog());
        send(&mut input, &numbers(0..20));
        drop(input);
        let verdict = eventually_blocking("the step or the exit", HANG_TIMEOUT, || {
            gate.held.try_recv().ok().map(Some).or(child.try_wait().unwrap().map(|_| None))
        });
        assert_eq!(verdict.is_some(), step < STEPS, "step {step}");
        setup.config["endpoint"] = json!(endpoint(false, minio.port.number()));
        HeldRun { minio, path, setup, child, output, verdict, _gate: gate }
    }

    fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
        self.verdict = None;
    }

    /// Decides on the held message, and returns the last confirmed number of the run.
    fn finish(&mut self, passes: bool) -> u64 {
        if let Some(verdict) = self.verdict.take() {
            let _ = verdict.send(passes);
        }
        self.child.wait().unwrap();
        (&mut self.output).lines().filter_map(|line| confirmed(&line.unwrap())).last().unwrap_or(0)
    }

    /// Takes the published files, and returns the numbers of all files that were taken so far.
    fn take(&self) -> Vec<u64> {
        numbers_below(&take_files(&self.setup, Some((self.minio, &self.path))))
    }

    /// Lets another run deliver the numbers up to 29, and checks that each arrives once.
    fn verify_next_run(&self, from: u64) {
        self.take();
        self.setup.write_all(&numbers_catalog(), &numbers(from..30));
        assert_eq!(self.take(), Vec::from_iter(0..30), "{}", self.path);
    }
}

#[test]
fn a_redirect_is_not_followed() {
    use std::{io::Write as _, net::TcpListener};
    let [server, elsewhere] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [url, location] =
        [&server, &elsewhere].map(|listener| endpoint(false, listener.local_addr().unwrap().port()));
    let answering = std::thread::spawn(move || {
        let (mut client, _) = server.accept().unwrap();
        BufReader::new(&client).lines().find(|line| line.as_ref().unwrap().is_empty());
        write!(client, "HTTP/1.1 307 Moved\r\nlocation: {location}/\r\ncontent-length: 0\r\n\r\n").unwrap();
    });
    let config = json!({"endpoint": url, "bucket": "lake", "access_key_id": "a", "secret_access_key": "b"});
    let message = Setup::of_type("s3", config).check().unwrap();
    assert!(message.contains("redirects"), "{message}");
    answering.join().unwrap();
    elsewhere.set_nonblocking(true).unwrap();
    assert!(elsewhere.accept().is_err());
}

mod extended {
    use super::*;

    #[test]
    #[ignore = "needs MinIO; run by make test-all"]
    fn a_kill_at_any_request_or_response_publishes_each_record_once_and_leaves_no_parts() {
        let minio = Minio::start(false);
        let mut abandoned = 0;
        for step in 0..=STEPS {
            let mut run = HeldRun::at(step, &minio);
            run.kill();
            abandoned += minio.unfinished_parts();
            let confirmed = run.finish(false);
            run.verify_next_run(confirmed);
            assert_eq!(minio.unfinished_parts(), 0, "step {step}");
        }
        assert!(abandoned > 0);
    }

    #[test]
    #[ignore = "needs MinIO; run by make test-all"]
    fn a_run_that_was_frozen_at_any_step_adds_nothing_when_it_resumes() {
        let minio = Minio::start(false);
        for step in 0..STEPS {
            let mut run = HeldRun::at(step, &minio);
            run.verify_next_run(0);
            run.finish(true);
            assert_eq!(run.take(), Vec::from_iter(0..30), "step {step}");
            run.verify_next_run(0);
        }
    }

    #[test]
    #[ignore = "needs MinIO; run by make test-all"]
    fn a_lost_request_or_response_does_not_end_the_run() {
        let minio = Minio::start(false);
        for step in 0..STEPS {
            let mut run = HeldRun::at(step, &minio);
            assert_eq!(run.finish(false), 20, "step {step}");
            run.verify_next_run(20);
        }
    }

    #[test]
    #[ignore = "needs MinIO; run by make test-all"]
    fn only_the_records_of_an_expired_or_damaged_upload_are_written_again() {
        for has_expired in [true, false] {
            let minio = Minio::start(false);
            // The response that confirms the decision of the commit.
            let mut run = HeldRun::at(15, &minio);
            run.kill();
            let [key] = &minio.keys(&run.path)[..] else { panic!("only the manifest is visible") };
            let mut manifest: Value = serde_json::from_slice(&minio.get(key)).unwrap();
            assert_eq!(manifest["commit"]["phase"], "decided");
            let file = &manifest["commit"]["files"][0];
            let target = format!("{}/{}", run.path, file["target"].as_str().unwrap());
            if has_expired {
                minio.abort(&target, file["upload"].as_str().unwrap());
                manifest["time_ms"] = json!(manifest["time_ms"].as_u64().unwrap() - 25 * 3_600_000);
                minio.put(key, manifest.to_string());
            } else {
                minio.damage(&target, file["upload"].as_str().unwrap());
            }
            // This run publishes the file with the odd numbers, and rewrites only a part of the other.
            let outcome = run.setup.write_all(&numbers_catalog(), &numbers(0..5));
            assert!(outcome.text.contains("its records are written again"), "{}", outcome.text);
            assert_eq!(run.take(), Vec::from_iter((0..20).filter(|n| *n < 5 || n % 2 == 1)));
            run.verify_next_run(0);
            assert_eq!(minio.unfinished_parts(), 0);
            assert!(!String::from_utf8(minio.get(key)).unwrap().contains("partial"));
        }
    }

    #[test]
    #[ignore = "needs MinIO; run by make test-all"]
    fn an_aborted_upload_is_written_again_unless_a_kill_leaves_a_doubt() {
        for is_killed in [false, true] {
            let minio = Minio::start(false);
            // The response that confirms the decision of the commit.
            let mut run = HeldRun::at(15, &minio);
            let manifest: Value = serde_json::from_slice(&minio.get(&minio.keys(&run.path)[0])).unwrap();
            let file = &manifest["commit"]["files"][0];
            let target = file["target"].as_str().unwrap();
            minio.abort(&format!("{}/{target}", run.path), file["upload"].as_str().unwrap());
            if is_killed {
                run.kill();
                let outcome = run.setup.write_all(&numbers_catalog(), &numbers(0..20));
                let warning =
                    outcome.messages.iter().find(|one| one["log"]["hstream"]["warning"] == "missing file");
                assert!(warning.unwrap()["log"]["message"].as_str().unwrap().contains(target));
            } else {
                assert_eq!(run.finish(true), 0);
                run.verify_next_run(0);
            }
        }
    }

    #[test]
    #[ignore = "needs MinIO; run by make test-all"]
    fn random_kills_neither_duplicate_nor_lose_parquet_records() {
        let minio = Minio::start(false);
        let setup = sink(&minio, json!({"path": "a b/ü+%", "file_size": "2KB"}));
        let take = || take_files(&setup, Some((&minio, "a b/ü+%")));
        assert!(deliver_with_kills(&setup, 3000, 15, || drop(take())) > 0);
        let sql =
            "SELECT count(*), count(DISTINCT n), min(n), max(n), count(DISTINCT date) FROM '**/*.parquet'";
        assert_eq!(query(&take(), [sql]), [["3000|3000|0|2999|2"]]);
    }

    #[test]
    #[ignore = "needs MinIO; run by make test-all"]
    fn a_file_of_several_parts_is_uploaded_over_tls() {
        let minio = Minio::start(true);
        let mut setup = sink(&minio, json!({"path": "/big/", "format": "jsonl", "checksums": true}));
        let record =
            |n: u64| appended(&format!("1-1-{n}"), MORNING_MS, &format!(r#""n":{n},"text":"{n:010000}""#));
        setup.write_all(&catalog(json!({}), json!({})), &(0..1200).map(record).collect::<Vec<_>>());
        assert_eq!(minio.keys("big/users").len(), 1);
        assert_eq!(numbers_below(&take_files(&setup, Some((&minio, "big")))), Vec::from_iter(0..1200));

        let other = rcgen::generate_simple_self_signed(["other".to_owned()]).unwrap().cert.pem();
        setup.config["ca_certificate"] = json!(other);
        let message = setup.check().unwrap();
        assert!(message.contains("\"ca_certificate\""), "{message}");
    }

    #[test]
    #[ignore = "needs MinIO; run by make test-all"]
    fn check_names_the_cause_and_leaves_nothing() {
        let minio = Minio::start(false);
        let mut setup = sink(&minio, json!({}));
        // Requests through this proxy would fail.
        let unused = hstream_testkit::Port::keep();
        setup.environment.extend(
            ["HTTP_PROXY", "NO_PROXY"]
                .map(str::to_owned)
                .into_iter()
                .zip([endpoint(false, unused.number()), String::new()]),
        );
        assert_eq!(setup.check(), None);
        assert_eq!((minio.keys(""), minio.unfinished_parts()), (Vec::new(), 0));

        for (change, expected) in [
            (json!({"bucket": "other"}), "the bucket does not exist"),
            (json!({"access_key_id": "other"}), "does not know \"access_key_id\""),
            (json!({"secret_access_key": format!("{PASSWORD}2")}), "\"secret_access_key\" does not belong"),
            (json!({"session_token": "other"}), "\"session_token\""),
            (json!({"region": "us-west-2"}), "set \"region\" to eu-central-1"),
            (json!({"endpoint": endpoint(false, unused.number())}), "refused"),
            (json!({"access_key_id": null}), "\"access_key_id\" is missing"),
        ] {
            setup.config = minio.config(change);
            let message = setup.check().unwrap();
            assert!(message.contains(expected) && !message.contains(PASSWORD), "{message}");
        }
        setup.config = minio.config(json!({}));
        setup.arguments.extend(["--hosts".to_owned(), format!("127.0.0.1:{}", unused.number())]);
        assert!(setup.check().unwrap().contains("allows only"));
    }
}
