//! Tests of the rights on the dead-letter stream of a subscription, and of its deletion.

use crate::sql::TIMEOUT;
use crate::sql::lifecycle::run;
use crate::sql::with_tokens::{ADMIN, Server};
use hstream_testkit::eventually;
use hstreamdb::admin::AlterSubscriptionOptions;
use hstreamdb::{Client, Consumer, DeleteStreamOptions, ErrorKind, Record, SubscriptionOptions};
use serde_json::Value;

const ENTITLED: &str = "app name=app read:a write:a,d\nworker name=worker read:a write:e\n";
const REDUCED: &str = "app name=app read:a write:a\nworker name=worker read:a write:e\n";
const WARNING: &str = "cannot move records to the dead-letter stream";

/// Starts a server on which the token `app` has given the subscription `jobs` the dead-letter stream `d`.
async fn start(tokens: &str) -> (Server, Client) {
    let server = Server::start(tokens);
    let admin = server.client(ADMIN).await;
    run(&admin, &["CREATE STREAM a;", "CREATE STREAM d;", "CREATE STREAM e;"]).await;
    let options = SubscriptionOptions::new().dead_letter("d", 5).ack_timeout_secs(600);
    server.client("app").await.create_subscription("jobs", "a", options).await.unwrap();
    (server, admin)
}

async fn reject_one(admin: &Client, worker: &Consumer) {
    let id = admin.append("a", Record::hrecord_json("{}").unwrap()).await.unwrap();
    tokio::time::timeout(TIMEOUT, worker.next_batch()).await.unwrap().unwrap().unwrap();
    worker.acker().reject(&[id], "bad").unwrap();
}

/// Returns the number of dead letters and the lag.
async fn counts(admin: &Client) -> (usize, u64) {
    (crate::sql::results(admin, "d").await.len(), admin.subscription_lag("jobs").await.unwrap().records)
}

async fn until_dead_letters(admin: &Client, count: usize) {
    let what = format!("there are {count} dead letters and no lag");
    eventually(&what, TIMEOUT, async || (counts(admin).await == (count, 0)).then_some(())).await;
}

async fn until_check_says(admin: &Client, text: &str) {
    let says = async || admin.admin_command("server sub check").await.unwrap().contains(text).then_some(());
    eventually(&format!("`sub check` says {text:?}"), TIMEOUT, says).await;
}

async fn console(server: &Server, token: &str, path: &str) -> Value {
    serde_json::from_str(&server.http(token, &format!("GET /console/{path}"), "").await.rest().await).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letters_wait_while_their_token_lacks_the_write_right() {
    let (server, admin) = start(ENTITLED).await;
    let worker = server.client("worker").await.consumer("jobs").start().await.unwrap();
    reject_one(&admin, &worker).await;
    until_dead_letters(&admin, 1).await;

    server.set_tokens(REDUCED);
    until_check_says(&admin, "app may not write to d; give the right").await;
    let problem = console(&server, ADMIN, "subscriptions/jobs").await["dead_letter_problem"].to_string();
    assert!(problem.contains("app may not write to d"), "{problem}");
    reject_one(&admin, &worker).await;
    eventually("the log has the reason", TIMEOUT, async || server.logged(WARNING).pop()).await;
    reject_one(&admin, &worker).await;
    // The server retries every second, while it reads the token file again.
    server.set_tokens("worker name=worker read:a write:e\n");
    until_check_says(&admin, "no token of that name").await;
    assert_eq!(counts(&admin).await, (1, 2));

    server.set_tokens(ENTITLED);
    until_dead_letters(&admin, 3).await;
    until_check_says(&admin, r#""rows":[]"#).await;
    let warnings = server.logged(WARNING);
    assert!(matches!(&warnings[..], [only] if only.contains("app may not write to d")), "{warnings:?}");

    server.set_tokens(REDUCED);
    until_check_says(&admin, "app may not write to d").await;
    reject_one(&admin, &worker).await;
    eventually("the log has the reason again", TIMEOUT, async || server.logged(WARNING).get(1).cloned())
        .await;
    admin.alter_subscription("jobs", AlterSubscriptionOptions::new().dead_letter_stream("d")).await.unwrap();
    until_dead_letters(&admin, 4).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letter_policy_changes_need_the_write_right_on_the_target() {
    let (server, _) = start(ENTITLED).await;
    let (app, worker) = (server.client("app").await, server.client("worker").await);
    let change = AlterSubscriptionOptions::new;
    for (client, options, stream) in [
        (&worker, change().max_deliveries(1), "d"),
        (&worker, change().max_deliveries(0), "d"),
        (&worker, change().dead_letter_stream("e"), "d"),
        (&worker, change().backoff_base_ms(1), "d"),
        (&app, change().dead_letter_stream("e"), "e"),
    ] {
        let error = client.alter_subscription("jobs", options.clone()).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::PermissionDenied, "{options:?}: {error}");
        assert!(error.to_string().contains(&format!("may not write to {stream}")), "{options:?}: {error}");
    }
    worker.alter_subscription("jobs", change().redeliver_on_disconnect(true)).await.unwrap();
    app.alter_subscription("jobs", change().backoff_base_ms(7)).await.unwrap();
    app.alter_subscription("jobs", change().max_deliveries(2)).await.unwrap();
    let policy = worker.subscription_policy("jobs").await.unwrap();
    assert_eq!((policy.max_deliveries, policy.backoff_base_ms), (2, 7));
    assert_eq!(policy.dead_letter_stream.as_deref(), Some("d"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_letter_stream_in_use_is_deleted_only_with_force() {
    let (server, admin) = start(&format!("{ENTITLED}cleaner name=cleaner manage:d\n")).await;
    for (token, user) in [(ADMIN, "subscription jobs"), ("cleaner", "a subscription or query that")] {
        let client = server.client(token).await;
        let refusals = [
            client.delete_stream("d", DeleteStreamOptions::new()).await.unwrap_err().to_string(),
            client.admin_command("server stream delete d").await.unwrap_err().to_string(),
            client.execute("DROP STREAM d;", ()).await.unwrap_err().to_string(),
            server.try_http(token, "DELETE /v1/streams/d", "").await.err().unwrap(),
        ];
        for refusal in &refusals {
            assert!(refusal.contains(&format!("it is the dead-letter stream of {user}")), "{refusal}");
        }
        let users = console(&server, token, "streams/d").await["dead_letter_users"].to_string();
        for text in refusals.iter().chain([&users]) {
            assert_eq!(text.contains("jobs"), token == ADMIN, "{text}");
        }
    }
    admin.delete_stream("d", DeleteStreamOptions::new().force(true)).await.unwrap();
    until_check_says(&admin, "stream d was deleted; create it again").await;
    admin.delete_stream("d", DeleteStreamOptions::new().ignore_missing(true)).await.unwrap();

    run(&admin, &["CREATE STREAM d;"]).await;
    let error = admin.delete_stream("d", DeleteStreamOptions::new()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::FailedPrecondition, "{error}");
    admin.alter_subscription("jobs", AlterSubscriptionOptions::new().max_deliveries(0)).await.unwrap();
    run(&admin, &["DROP STREAM d;"]).await;
}
