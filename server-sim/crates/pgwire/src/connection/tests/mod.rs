//! The behaviour that has no counterpart in PostgreSQL, or depends on time. `tests/postgresql/test_protocol.py` has the
//! rest.

mod fixture;

use fixture::*;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

#[tokio::test(start_paused = true)]
async fn pipelined_runs_share_a_batch_that_ends_at_the_first_error() {
    let cases: [(&[_], &str, &[usize]); 7] = [
        (&[runs("123")], "12nC2nC2nCZ", &[3]),
        (&[runs("1"), parse("", "insert"), runs("2")], "12nC12nCZ", &[2]),
        (&[runs("1"), parse("a", "select"), runs("2")], "12nC12nCZ", &[1, 1]),
        (&[runs("103"), parse("a", "select"), runs("4")], "12nC2n(23505)Z", &[3]),
        (&[runs("12x4")], "12nC2nC(22P02)Z", &[2]),
        (&[runs("0x")], "12n(23505)Z", &[1]),
        (&[runs(&"1".repeat(4097))], &format!("1{}Z", "2nC".repeat(4097)), &[4096, 1]),
    ];
    for (messages, response, batches) in cases {
        let mut client = Client::log_in().await;
        assert_eq!(client.ask(&[parse("", "insert"), messages.concat(), sync()]).await, response);
        assert_eq!(*client.server.batches.lock(), batches);
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_runs_without_sync() {
    let mut client = Client::log_in().await;
    client.send(&[parse("", "insert"), runs("12")]).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(*client.server.batches.lock(), [2]);
}

#[tokio::test(start_paused = true)]
async fn a_cancel_request_never_reports_a_started_write_as_cancelled() {
    let mut client = Client::log_in().await;
    for (sql, response) in [
        ("follow", "T(57014)Z"),
        ("write 1", "CZ"),
        ("write 1; write 0", "C(57014)Z"),
        ("write 9", "(40003)Z"),
    ] {
        client.send(&[query(sql)]).await;
        client.cancel();
        assert_eq!(client.response().await, response);
    }
    client.cancel();
    assert_eq!(client.ask(&[query("write 9")]).await, "CZ");
}

#[tokio::test(start_paused = true)]
async fn timeouts_end_statements_and_sessions() {
    assert_eq!(Client::connect().response().await, "");
    let mut client = Client::log_in().await;
    assert_eq!(client.ask(&[query("set statement_timeout = 50; follow")]).await, "CT(57014)Z");
    client.ask(&[query("set idle_in_transaction_session_timeout = 50; begin")]).await;
    assert_eq!(client.response().await, "(25P03)");
    let unfinished = query(&" ".repeat(100_000))[..100].to_vec();
    assert_eq!(Client::log_in().await.ask(&[unfinished]).await, "(08P01)");
}

#[tokio::test(start_paused = true)]
async fn abandoned_results_free_their_memory() {
    let mut client = Client::log_in().await;
    assert_eq!(client.ask(&[parse("", "select"), open("a"), open(""), sync()]).await, "12DDDs2DDDsZ");
    assert_eq!(client.server.held(), 0);
    client.send(&[query("follow")]).await;
    assert_eq!(client.server.held(), 1);
    drop(client.socket);
    client.task.await.unwrap();
    assert_eq!(client.server.held(), 0);
}

#[tokio::test(start_paused = true)]
async fn shutdown_waits_for_writes_and_their_commit() {
    let mut follower = Client::log_in().await;
    follower.send(&[query("follow")]).await;
    follower.server.draining.cancel();
    assert_eq!(follower.response().await, "T(57P01)");

    let mut writer = Client::log_in().await;
    writer.send(&[query("begin; write 5")]).await;
    writer.server.draining.cancel();
    assert_eq!(writer.response().await, "CCZ");
    assert_eq!(writer.ask(&[query("commit")]).await, "CZ");
    assert_eq!(writer.response().await, "(57P01)");
}

#[tokio::test(start_paused = true)]
async fn the_server_can_end_a_session_whose_client_does_not_read() {
    let mut client = Client::log_in().await;
    client.send(&[query("select")]).await;
    client.server.revoked.cancel();
    client.task.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_session_survives_its_limits() {
    let mut client = Client::log_in().await;
    assert_eq!(client.ask(&[query(&" ".repeat(MAX_MESSAGE_BYTES))]).await, "(54000)Z");
    assert_eq!(client.ask(&[query(&" ".repeat(MAX_MESSAGE_BYTES - 1))]).await, "IZ");
    let portals = (0..=1000).flat_map(|name| open(&name.to_string())).collect();
    assert!(client.ask(&[parse("", ""), portals, sync()]).await.ends_with("2I(54000)Z"));
    let statements = (0..=10_000).flat_map(|name| parse(&name.to_string(), "")).collect();
    assert!(client.ask(&[statements, sync()]).await.ends_with("1(54000)Z"));
    assert_eq!(client.ask(&[query("deallocate all")]).await, "CZ");
    assert_eq!(client.server.held(), 0);
}

#[tokio::test(start_paused = true)]
async fn startup_negotiates_encryption_and_the_version() {
    let [tls, gss] = [80877103_u32, 80877104].map(|request| untagged(&request.to_be_bytes()));
    let startup = untagged(b"\0\x03\0\x02user\0u\0_pq_.unknown\0on\0\0");
    let mut client = Client::connect();
    for (request, answer) in [(gss, b'N'), (tls.clone(), b'S')] {
        client.send(&[request]).await;
        assert_eq!(client.socket.read_u8().await.unwrap(), answer);
    }
    assert_eq!(client.ask(std::slice::from_ref(&startup)).await, "vRZ");

    let mut early = Client::connect();
    early.send(&[tls, startup]).await;
    early.socket.read_u8().await.unwrap();
    assert_eq!(early.response().await, "(08P01)");
}

#[tokio::test(start_paused = true)]
async fn damaged_messages_cause_no_panic_and_no_leak() {
    let mut random = StdRng::seed_from_u64(1);
    let messages = [
        parse("", "insert"),
        parse("", "fetch 5 a"),
        parse("", "show all"),
        query("begin; declare a cursor for select"),
        query("rollback"),
        runs("120"),
        open("a"),
        open(""),
        message(b'C', "Pa\0"),
        message(b'd', ""),
        sync(),
    ];
    for _ in 0..500 {
        let mut input =
            Vec::from_iter((0..20).flat_map(|_| messages[random.random_range(..messages.len())].clone()));
        let at = random.random_range(..input.len());
        input[at] = random.random();
        let mut client = Client::log_in().await;
        client.socket.write_all(&input).await.unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
        drop(client.socket);
        client.task.await.unwrap();
        assert_eq!(client.server.held(), 0);
    }
}
