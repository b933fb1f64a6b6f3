use super::*;
use crate::Port;
use std::io::{self, ErrorKind};
use std::time::Duration;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, split},
    time::{Instant, timeout},
};

/// Long enough for anything that is going to happen on loopback.
const SETTLE_TIME: Duration = Duration::from_millis(100);

/// Starts an echo server and a link to it.
async fn echo() -> Link {
    let mut listener = Listener::bind(0).unwrap();
    let port = listener.address().port();
    tokio::spawn(async move {
        while let Ok(mut socket) = listener.accept().await {
            tokio::spawn(async move {
                let (mut from, mut to) = split(&mut socket);
                let _ = tokio::io::copy(&mut from, &mut to).await;
            });
        }
    });
    Link::start(port, 7).await.unwrap()
}

async fn connect(link: &Link) -> Stream {
    Stream::connect(link.address()).await.unwrap()
}

async fn say(socket: &mut Stream, words: &[u8]) -> io::Result<Vec<u8>> {
    socket.write_all(words).await?;
    let mut back = vec![0; words.len()];
    timeout(HANG_TIMEOUT, socket.read_exact(&mut back)).await.expect("an answer")?;
    Ok(back)
}

/// Reads the socket to its end and returns the data or the error.
async fn end(socket: &mut Stream) -> Result<Vec<u8>, ErrorKind> {
    let mut rest = Vec::new();
    let read = timeout(HANG_TIMEOUT, socket.read_to_end(&mut rest)).await.expect("an end");
    read.map(|_| rest).map_err(|error| error.kind())
}

async fn is_silent(socket: &mut Stream) -> bool {
    timeout(SETTLE_TIME, socket.read_u8()).await.is_err()
}

#[tokio::test]
async fn healthy_link_forwards_all_bytes_and_both_shutdowns() {
    let link = echo().await;
    let mut socket = connect(&link).await;
    let much: Vec<u8> = (0..1_000_000u32).map(|n| n as u8).collect();
    let (mut from, mut to) = split(&mut socket);
    let (sent, back) = tokio::join!(
        async {
            to.write_all(&much).await.unwrap();
            to.shutdown().await
        },
        async {
            let mut back = Vec::new();
            from.read_to_end(&mut back).await.unwrap();
            back
        }
    );
    sent.unwrap();
    assert!(back == much);
    let stats = link.stats();
    assert_eq!((stats.accepted, stats.broken), (1, 0));
    assert_eq!((stats.to_server, stats.to_client), (1_000_000, 1_000_000));
}

#[tokio::test(start_paused = true)]
async fn latency_and_jitter_delay_each_way_and_keep_the_order() {
    net::simulate();
    let link = echo().await;
    let mut socket = connect(&link).await;
    let slow =
        Flow { latency: Duration::from_millis(60), jitter: Duration::from_millis(40), ..Flow::default() };
    link.set(Way::ToServer, slow);
    link.set(Way::ToClient, slow);
    let started = Instant::now();
    let words: Vec<u8> = (0..40).collect();
    let (mut from, mut to) = split(&mut socket);
    let mut back = vec![0; words.len()];
    let (_, read) = tokio::join!(
        async {
            for word in &words {
                to.write_all(&[*word]).await.unwrap();
                tokio::task::yield_now().await;
            }
        },
        timeout(HANG_TIMEOUT, from.read_exact(&mut back))
    );
    read.unwrap().unwrap();
    assert_eq!(back, words);
    assert!(started.elapsed() >= Duration::from_millis(120), "{:?}", started.elapsed());
}

#[tokio::test(start_paused = true)]
async fn throttle_limits_throughput() {
    net::simulate();
    let link = echo().await;
    let mut socket = connect(&link).await;
    link.set(Way::ToServer, Flow { bytes_per_second: Some(10_000), ..Flow::default() });
    let started = Instant::now();
    say(&mut socket, &[1; 3000]).await.unwrap();
    assert!(started.elapsed() >= Duration::from_millis(250), "{:?}", started.elapsed());
    link.resume();
    let started = Instant::now();
    say(&mut socket, &[1; 300_000]).await.unwrap();
    assert!(started.elapsed() < Duration::from_secs(10), "30 s when throttled");
}

#[tokio::test(start_paused = true)]
async fn connections_share_the_rate_limit() {
    net::simulate();
    let link = echo().await;
    let (mut first, mut second) = (connect(&link).await, connect(&link).await);
    link.set(Way::ToServer, Flow { bytes_per_second: Some(10_000), ..Flow::default() });
    let started = Instant::now();
    tokio::try_join!(say(&mut first, &[1; 2000]), say(&mut second, &[2; 2000])).unwrap();
    assert!(started.elapsed() >= Duration::from_millis(350), "{:?}", started.elapsed());
}

#[tokio::test]
async fn cut_resets_or_closes_connections_as_requested() {
    let link = echo().await;
    let (mut reset, mut closed) = (connect(&link).await, connect(&link).await);
    say(&mut reset, b"a").await.unwrap();
    say(&mut closed, b"a").await.unwrap();
    link.cut(Ending::Reset);
    assert_eq!(end(&mut reset).await, Err(ErrorKind::ConnectionReset));
    // Both were open.
    assert_eq!(end(&mut closed).await, Err(ErrorKind::ConnectionReset));
    let mut closed = connect(&link).await;
    say(&mut closed, b"a").await.unwrap();
    link.cut(Ending::Close);
    assert_eq!(end(&mut closed).await, Ok(Vec::new()));
    say(&mut connect(&link).await, b"new ones work").await.unwrap();
    assert_eq!(link.stats().broken, 3);
}

#[tokio::test]
async fn a_connection_ends_after_the_bytes_it_is_given() {
    let link = echo().await;
    for ending in [Ending::Reset, Ending::Close, Ending::Silence, Ending::Stall] {
        let mut socket = connect(&link).await;
        say(&mut socket, b"not counted").await.unwrap();
        link.set(Way::ToClient, Flow { ends_after: Some((5, ending)), ..Flow::default() });
        socket.write_all(b"hello world").await.unwrap();
        let mut back = [0; 5];
        timeout(HANG_TIMEOUT, socket.read_exact(&mut back)).await.unwrap().unwrap();
        assert_eq!(&back, b"hello");
        match ending {
            Ending::Reset | Ending::Orphan => {
                assert_eq!(end(&mut socket).await, Err(ErrorKind::ConnectionReset))
            }
            Ending::Close => assert_eq!(end(&mut socket).await, Ok(Vec::new())),
            Ending::Silence | Ending::Stall => assert!(is_silent(&mut socket).await),
        }
        link.resume();
    }
}

#[tokio::test]
async fn half_open_link_drops_one_direction_and_resets_on_resume() {
    let link = echo().await;
    let mut socket = connect(&link).await;
    say(&mut socket, b"a").await.unwrap();
    link.set(Way::ToClient, Flow { swallow: true, ..Flow::default() });
    let before = link.stats();
    socket.write_all(b"lost on the way back").await.unwrap();
    eventually("the bytes at the server", HANG_TIMEOUT, || async {
        (link.stats().to_server == before.to_server + 20).then_some(())
    })
    .await;
    assert!(is_silent(&mut socket).await);
    assert_eq!(link.stats().to_client, before.to_client);
    let mut untouched = connect(&link).await;
    link.resume();
    assert_eq!(end(&mut socket).await, Err(ErrorKind::ConnectionReset));
    assert_eq!(say(&mut untouched, b"x").await.unwrap(), b"x", "it had lost nothing");
}

#[tokio::test]
async fn half_open_link_does_not_forward_a_shutdown() {
    let link = echo().await;
    let mut socket = connect(&link).await;
    say(&mut socket, b"a").await.unwrap();
    link.set(Way::ToServer, Flow { swallow: true, ..Flow::default() });
    socket.shutdown().await.unwrap();
    assert!(is_silent(&mut socket).await, "the server would have ended its side");
    link.resume();
    assert!(end(&mut socket).await.is_err());
}

#[tokio::test]
async fn frozen_link_holds_all_bytes_until_resumed() {
    let link = echo().await;
    let mut old = connect(&link).await;
    say(&mut old, b"a").await.unwrap();
    link.freeze();
    old.write_all(b"b").await.unwrap();
    let mut new = connect(&link).await;
    new.write_all(b"c").await.unwrap();
    assert!(is_silent(&mut old).await && is_silent(&mut new).await);
    link.resume();
    assert_eq!(timeout(HANG_TIMEOUT, old.read_u8()).await.unwrap().unwrap(), b'b');
    assert_eq!(timeout(HANG_TIMEOUT, new.read_u8()).await.unwrap().unwrap(), b'c');
}

#[tokio::test]
async fn frozen_connections_can_be_cut() {
    let link = echo().await;
    let mut old = connect(&link).await;
    say(&mut old, b"a").await.unwrap();
    link.freeze();
    let mut new = connect(&link).await;
    eventually("the second connection", HANG_TIMEOUT, || async {
        (link.stats().accepted == 2).then_some(())
    })
    .await;
    link.cut(Ending::Reset);
    assert!(end(&mut old).await.is_err() && end(&mut new).await.is_err());
}

#[tokio::test]
async fn refusing_link_rejects_new_connections_and_keeps_its_port() {
    let link = echo().await;
    let mut open = connect(&link).await;
    say(&mut open, b"a").await.unwrap();
    link.refuse();
    eventually("a refusal", HANG_TIMEOUT, || async {
        Stream::connect(link.address())
            .await
            .err()
            .filter(|error| error.kind() == ErrorKind::ConnectionRefused)
    })
    .await;
    say(&mut open, b"still there").await.unwrap();
    link.resume();
    let mut again =
        eventually("a connection", HANG_TIMEOUT, || async { Stream::connect(link.address()).await.ok() })
            .await;
    say(&mut again, b"back").await.unwrap();
}

#[tokio::test]
async fn dead_target_fails_connections_until_the_link_is_repointed() {
    let link = echo().await;
    let other = echo().await;
    let gone = Port::keep();
    link.point_at(gone.number());
    assert!(end(&mut connect(&link).await).await.is_err());
    link.point_at(other.port());
    say(&mut connect(&link).await, b"x").await.unwrap();
}

#[tokio::test]
async fn a_stalled_reader_stops_the_sender() {
    let link = echo().await;
    let mut socket = connect(&link).await;
    link.set(Way::ToServer, Flow { bytes_per_second: Some(1000), ..Flow::default() });
    let written = timeout(Duration::from_secs(1), async {
        let mut written = 0usize;
        while written < 64 << 20 {
            written += socket.write(&[0; 65536]).await.unwrap();
        }
    });
    assert!(written.await.is_err(), "64 MiB were taken by a link that passes on 1 KB a second");
}

#[tokio::test]
async fn silent_cut_resets_only_the_server_side() {
    let mut listener = Listener::bind(0).unwrap();
    let link = Link::start(listener.address().port(), 7).await.unwrap();
    let mut client = connect(&link).await;
    let mut server = listener.accept().await.unwrap();
    client.write_all(b"x").await.unwrap();
    assert_eq!(timeout(HANG_TIMEOUT, server.read_u8()).await.unwrap().unwrap(), b'x');
    link.cut(Ending::Silence);
    assert_eq!(end(&mut server).await, Err(ErrorKind::ConnectionReset));
    client.write_all(b"into the void").await.unwrap();
    assert!(is_silent(&mut client).await);
    link.resume();
    assert!(is_silent(&mut client).await, "it is for good");
    connect(&link).await;
    timeout(HANG_TIMEOUT, listener.accept()).await.expect("new ones work").unwrap();
}

#[tokio::test]
async fn stalled_connection_keeps_both_sides_open_until_the_next_cut() {
    let mut listener = Listener::bind(0).unwrap();
    let link = Link::to(listener.address());
    let mut client = connect(&link).await;
    let mut server = listener.accept().await.unwrap();
    link.cut(Ending::Stall);
    client.write_all(b"lost").await.unwrap();
    drop(client);
    assert!(is_silent(&mut server).await);
    link.cut(Ending::Close);
    assert_eq!(end(&mut server).await, Ok(Vec::new()));
}

#[tokio::test]
async fn going_down_and_coming_back_take_effect_before_they_return() {
    let link = echo().await;
    let mut old = connect(&link).await;
    say(&mut old, b"a").await.unwrap();
    link.go_down().await;
    // Connecting would be unreliable: another test's child process has a copy of the listener until it calls `exec`.
    assert!(!link.counters.is_listening.load(Ordering::Acquire));
    assert_eq!(end(&mut old).await, Ok(Vec::new()));
    link.come_back().await;
    say(&mut connect(&link).await, b"back").await.unwrap();
}

#[tokio::test]
async fn link_counts_open_connections_and_records_each_one() {
    let link = echo().await;
    link.record();
    let (mut first, mut second) = (connect(&link).await, connect(&link).await);
    say(&mut first, b"a").await.unwrap();
    say(&mut second, b"b").await.unwrap();
    say(&mut first, b"c").await.unwrap();
    assert_eq!(link.recorded(), [&b"ac"[..], b"b"]);
    assert_eq!(link.stats().open, 2);
    drop(first);
    eventually("the end of the first connection", HANG_TIMEOUT, async || link.stats().open == 1).await;
}

#[tokio::test(start_paused = true)]
async fn orphaning_an_attached_connection_ends_only_the_client_side() {
    let (link, (far, server)) = (Link::unbound(), duplex(16));
    let (mut client, mut server) = (Stream::Memory(link.attach(Stream::Memory(far))), Stream::Memory(server));
    client.write_all(b"x").await.unwrap();
    assert_eq!(server.read_u8().await.unwrap(), b'x');
    link.cut(Ending::Orphan);
    assert_eq!(end(&mut client).await, Ok(Vec::new()));
    server.write_all(&[0; 100]).await.unwrap();
    assert!(is_silent(&mut server).await);
}
