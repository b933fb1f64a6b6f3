//! Tests of the log under network faults, server faults and corruption.

use super::super::api::PublishError;
use super::super::frame_header::{FrameHeader, Mark};
use super::super::lane::Lane;
use super::super::lane::LaneId;
use super::super::lsn;
use super::super::shard::Shard;
use super::super::shard_state::ShardState;
use super::*;
use async_nats::HeaderMap;
use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::join_all;
use hstream_store::{Appended, Gap};
use hstream_testkit::sample;
use tokio::time::{Instant, timeout};

/// Opens a node whose link to the server can inject faults.
async fn far(nats: &Nats) -> (World, Arc<JetStreamLog>, Link) {
    let mut world = World::on(nats).await;
    world.ping = Duration::from_millis(300);
    let link = Link::start(nats.port(0), 7).await.unwrap();
    let log = world.node_at(vec![format!("nats://127.0.0.1:{}", link.port())]).await;
    log.create_shards(&[spec(1)]).await.unwrap();
    (world, log, link)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_acknowledgement_causes_no_duplicates() {
    let nats = alone();
    let (world, log, link) = far(&nats).await;
    let near = world.node().await;
    let mut tail = near.watch_tail(1).unwrap();
    let mut stored = Vec::new();
    // Cycle through the ways in which a connection can end.
    for (sequence, round) in (0..).zip(sample::every(4, 0..12)) {
        near.catch_up(&[1]).await.unwrap();
        tail.latest();
        // Delay responses, so that the connection ends between a message and its response.
        link.set(Way::ToClient, Flow { latency: Duration::from_millis(80), ..Flow::default() });
        let appending = {
            let log = Arc::clone(&log);
            tokio::spawn(async move {
                let plain = log.append(1, batch(format!("plain {round}")));
                let exact = log.append(1, stamped(format!("exact {round}"), 5, 0, sequence));
                tokio::join!(plain, exact)
            })
        };
        timeout(HANG_TIMEOUT, tail.moved()).await.unwrap().unwrap();
        link.cut([Ending::Reset, Ending::Close, Ending::Silence][round % 3]);
        link.set(Way::ToClient, Flow::default());
        link.resume();
        let (plain, exact) = timeout(HANG_TIMEOUT, appending).await.unwrap().unwrap();
        stored.push((plain.unwrap().lsn, format!("plain {round}")));
        stored.push((exact.unwrap().lsn, format!("exact {round}")));
    }
    let direct = world.node().await;
    let (gaps, batches) = read_all(&*direct, 1).await;
    let found: Vec<(u64, String)> =
        batches.iter().map(|batch| (batch.lsn, String::from_utf8_lossy(&batch.bytes).into_owned())).collect();
    stored.sort();
    assert_eq!((gaps, found), (vec![], stored));
}

#[tokio::test]
async fn appends_time_out_during_an_outage_and_resume_afterwards() {
    let nats = alone();
    let mut world = World::on(&nats).await;
    world.settings.queue_bytes = 1 << 20;
    let log = world.node().await;
    log.create_shards(&[spec(1), spec(2)]).await.unwrap();
    let before = log.append(1, batch("before")).await.unwrap();
    let other = log.append(2, batch("of another shard")).await.unwrap();
    nats.kill(0).unwrap();
    // Without a server, only timers make progress.
    tokio::time::pause();
    let asked = Instant::now();
    let appends = join_all((0..200u64).map(|number| log.append(number % 2 + 1, batch(vec![0; 20_000]))));
    let (lost, caught_up, trimmed) = tokio::join!(appends, log.catch_up(&[1]), log.trim(2, other.lsn));
    assert!(asked.elapsed() < world.settings.timeout + Duration::from_secs(9), "{:?}", asked.elapsed());
    tokio::time::resume();
    for outcome in lost {
        assert!(matches!(outcome, Err(StoreError::Unreachable(_))), "{outcome:?}");
    }
    assert!(matches!(caught_up, Err(StoreError::Unreachable(_))), "{caught_up:?}");
    assert!(matches!(trimmed, Err(StoreError::Unreachable(_))), "{trimmed:?}");
    assert_eq!(log.tail(1), Ok(before.lsn));
    nats.restart(0).unwrap();
    nats.ready().await.unwrap();
    let after =
        eventually("appends again", HANG_TIMEOUT, || async { log.append(1, batch("after")).await.ok() })
            .await;
    assert!(after.lsn > before.lsn);
    let (gaps, batches) = read_all(&*log, 1).await;
    assert_eq!((gaps.len(), batches.first().map(|batch| batch.lsn)), (0, Some(before.lsn)));
    assert_eq!(batches.last().map(|batch| batch.lsn), Some(after.lsn));
    // Watchers see it too, because the follower resumes.
    let mut watch = log.watch_tail(1).unwrap();
    watch.latest();
    let other = world.node().await;
    other.append(1, batch("of another")).await.unwrap();
    timeout(HANG_TIMEOUT, watch.moved()).await.unwrap().unwrap();
}

/// As after a power cut between two syncs, or when a backup is restored.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_rollback_is_detected_and_a_new_node_can_append() {
    let nats = alone();
    let mut world = World::on(&nats).await;
    world.settings.timeout = Duration::from_secs(3);
    let log = world.node().await;
    log.create_shards(&[spec(1)]).await.unwrap();
    let kept = log.append(1, batch("kept")).await.unwrap();
    let backup = nats.back_up(0).unwrap();
    nats.ready().await.unwrap();
    for number in 0..50 {
        eventually("appends", HANG_TIMEOUT, || async {
            log.append(1, batch(format!("lost {number}"))).await.ok()
        })
        .await;
    }
    nats.put_back(0, &backup).unwrap();
    nats.ready().await.unwrap();
    let told = eventually("it says so", HANG_TIMEOUT, || async {
        let error = log.append(1, batch("refused")).await.unwrap_err().to_string();
        error.contains("start this node again").then_some(())
    });
    told.await;
    let new = world.node().await;
    new.append(1, batch("new")).await.unwrap();
    let (gaps, batches) = read_all(&*new, 1).await;
    assert_eq!((gaps.len(), batches.len(), batches[0].lsn), (0, 2, kept.lsn));
}

/// As after the disk of a lane's only replica was replaced, or its end was lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn referenced_lsns_are_never_reused() {
    let nats = alone();
    let world = World::on(&nats).await;
    let (log, other) = (world.node().await, world.node().await);
    // 1 and 9 share a lane.
    log.create_shards(&[spec(1), spec(9)]).await.unwrap();
    eventually("the other node's knowledge", HANG_TIMEOUT, || async { other.tail(9).ok() }).await;
    let (nowhere, far) = ((77, lsn::lsn(1 << 50, 0)), lsn::lsn(3_000_000_000, 5));
    log.outgrow(&[nowhere, (1, far), (9, FIRST_LSN)]).await.unwrap();
    let first = log.append(9, batch("first")).await.unwrap().lsn;
    assert!(first > far, "the lane had no data and was moved up at once: {first}");
    // The lane now has data that must be kept.
    let further = lsn::lsn(lsn::seq(first) + 20_000, 0);
    other.outgrow(&[(1, further)]).await.unwrap();
    let (here, there) =
        (log.append(1, batch("1")).await.unwrap(), other.append(1, batch("2")).await.unwrap());
    assert!(further < here.lsn && here.lsn < there.lsn);
    let too_far = other.outgrow(&[(1, lsn::lsn(1 << 50, 0))]).await.unwrap_err();
    assert!(matches!(too_far, StoreError::Corrupt(_)), "{too_far}");
    for (shard, stored) in [(9, vec!["first"]), (1, vec!["1", "2"])] {
        assert_eq!(texts(&read_all(&*other, shard).await.1), stored);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_server_kills_lose_no_acknowledged_batch() {
    let nats =
        Nats::start(NatsOptions { sync_interval: Some("always".into()), ..NatsOptions::default() }).unwrap();
    let world = World::on(&nats).await;
    let log = world.node().await;
    log.create_shards(&[spec(1)]).await.unwrap();
    let stop = tokio_util::sync::CancellationToken::new();
    let writing = {
        let (log, stop) = (Arc::clone(&log), stop.clone());
        tokio::spawn(async move {
            let mut acknowledged = Vec::new();
            for sequence in 0.. {
                if stop.is_cancelled() {
                    return acknowledged;
                }
                let stored = log.append(1, stamped(sequence.to_string(), 3, 0, sequence)).await.unwrap();
                acknowledged.push((stored.lsn, sequence.to_string()));
            }
            acknowledged
        })
    };
    let mut tail = log.watch_tail(1).unwrap();
    for _ in 0..4 {
        for _ in 0..20 {
            tail.latest();
            timeout(HANG_TIMEOUT, tail.moved()).await.unwrap().unwrap();
        }
        nats.kill(0).unwrap();
        nats.restart(0).unwrap();
        nats.ready().await.unwrap();
    }
    stop.cancel();
    let acknowledged = timeout(HANG_TIMEOUT, writing).await.unwrap().unwrap();
    for log in [world.node().await, log] {
        let (gaps, batches) = read_all(&*log, 1).await;
        let found: Vec<(u64, String)> = batches
            .iter()
            .map(|batch| (batch.lsn, String::from_utf8_lossy(&batch.bytes).into_owned()))
            .collect();
        assert_eq!((gaps, &found), (vec![], &acknowledged));
    }
    eprintln!("{} appends through four kills", acknowledged.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_frame_is_rejected() {
    let world = World::on(Nats::shared().unwrap()).await;
    let log = world.node().await;
    log.create_shards(&[spec(1)]).await.unwrap();
    let shard = log.engine.directory.find(1).unwrap();
    // Simulate late frames that were sent to the new shard, after a frame and before a trim.
    let mut afters = vec![shard.known().unwrap().last];
    log.append(1, batch("a")).await.unwrap();
    afters.push(shard.known().unwrap().last);
    log.append(1, batch("b")).await.unwrap();
    log.trim(1, u64::MAX).await.unwrap();
    afters.push(shard.known().unwrap().last);
    log.append(1, batch("c")).await.unwrap();
    log.trim(1, u64::MAX).await.unwrap();
    log.append(1, batch("d")).await.unwrap();
    afters.push(0);
    let frame = shard.state().frame(1, 0);
    let frame_header = FrameHeader::Frame(super::super::frame_header::Frame {
        batches: vec![super::super::frame_header::Batch {
            len: 4,
            crc: crc32c::crc32c(b"late"),
            records: 1,
            stamp: None,
        }],
        ..frame
    });
    for after in afters {
        let headers = Lane::headers(&frame_header, 1, after);
        let late = log.engine.jetstream.publish(&shard.subject(), headers, Bytes::from_static(b"late")).await;
        assert!(matches!(late, Err(PublishError::Wrong(_))), "behind {after}: {late:?}");
    }
    assert_eq!(texts(&read_all(&*log, 1).await.1), ["d"]);
    // A late frame was sent to a new shard whose first frame has since been stored and has expired.
    log.create_shards(&[spec(2)]).await.unwrap();
    let shard = log.engine.directory.find(2).unwrap();
    log.catch_up(&[2]).await.unwrap();
    let after = shard.known().unwrap().last;
    let gone = log.append(2, batch("a")).await.unwrap();
    let stream = log.engine.jetstream.context().get_stream(&shard.lane.stream).await.unwrap();
    stream.delete_message(lsn::seq(gone.lsn)).await.unwrap();
    let headers = Lane::headers(&frame_header, 2, after);
    let late = log.engine.jetstream.publish(&shard.subject(), headers, Bytes::from_static(b"late")).await;
    assert_eq!(late, Err(PublishError::Wrong(0)));
}

/// A shard in a lane without a stream. The test acts as its leader.
struct Led {
    shard: Arc<Shard>,
    client: async_nats::Client,
    asked: async_nats::Subscriber,
    /// Whether the shard's last message had the lane precondition.
    expects_of_lane: bool,
}

impl Led {
    /// Creates a shard whose last message is a mark with sequence `last`.
    async fn by_test(log: &JetStreamLog, last: u64) -> Led {
        Led::with_copies(log, last, 1).await
    }

    async fn with_copies(log: &JetStreamLog, last: u64, replicas: u32) -> Led {
        let jetstream = log.engine.jetstream.clone();
        let client = jetstream.client().clone();
        let lane = Lane::new(&namespace(), LaneId { replicas, number: 0 }, jetstream);
        let mut known = ShardState::default();
        known.apply(
            last,
            &FrameHeader::Mark(Mark { id: 1, tail: Some(lsn::EMPTY_TAIL), time_ms: 0, stamped: 0 }),
        );
        let asked = client.subscribe(lane.all()).await.unwrap();
        client.flush().await.unwrap();
        Led { shard: Shard::new(spec(1), lane, known), client, asked, expects_of_lane: false }
    }

    /// Receives the header of the shard's next message. Earlier barriers are acknowledged and delivered immediately.
    async fn next(&mut self) -> (Option<FrameHeader>, async_nats::Subject) {
        loop {
            let message = self.asked.next().await.unwrap();
            let reply = message.reply.unwrap();
            if message.subject.as_str() == self.shard.subject() {
                let headers = message.headers.unwrap();
                self.expects_of_lane = headers.get("Nats-Expected-Last-Sequence").is_some();
                assert_ne!(
                    self.expects_of_lane,
                    headers.get(super::super::precondition::LAST_SUBJECT_SEQUENCE).is_some()
                );
                let frame_header = headers.get(super::super::frame_header::HEADER).unwrap();
                return (FrameHeader::decode(frame_header.as_str(), 1), reply);
            }
            self.client.publish(reply, r#"{"stream":"s","seq":50}"#.into()).await.unwrap();
            self.shard.lane.position.send_replace(50);
        }
    }

    async fn refuse(&self, reply: async_nats::Subject, code: u64, why: &str) {
        let error = serde_json::json!({ "error": { "code": 400, "err_code": code, "description": why } });
        self.client.publish(reply, error.to_string().into()).await.unwrap();
    }

    async fn store(&self, reply: async_nats::Subject, seq: u64) {
        self.client.publish(reply, format!(r#"{{"stream":"s","seq":{seq}}}"#).into()).await.unwrap();
    }
}

/// A deposed leader that was frozen answers its queued messages from stale state, and the new leader receives the same
/// messages.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejection_by_a_deposed_leader_does_not_duplicate_a_batch() {
    let world = World::on(Nats::shared().unwrap()).await;
    let log = world.node().await;
    let mut led = Led::by_test(&log, 5).await;
    let shard = Arc::clone(&led.shard);
    let leader = async {
        let (frame, reply) = led.next().await;
        led.refuse(reply, 10071, "wrong last sequence: 3").await;
        // The new leader may have stored the frame, so the node must resend the same one.
        let (again, reply) = led.next().await;
        assert_eq!(again, frame);
        led.store(reply, 7).await;
    };
    let appended = async { tokio::join!(log.engine.append(shard, batch("a")), leader) };
    assert_eq!(timeout(HANG_TIMEOUT, appended).await.unwrap().0.unwrap().lsn, lsn::lsn(7, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deposed_leader_cannot_make_a_shard_look_empty() {
    let world = World::on(Nats::shared().unwrap()).await;
    let log = world.node().await;
    log.create_shards(&[spec(1)]).await.unwrap();
    let mut led = Led::by_test(&log, 5).await;
    let shard = Arc::clone(&led.shard);
    // A stream for other subjects answers the search for the shard's frames, with none.
    let stream = &shard.lane.stream;
    let config = serde_json::json!({ "name": stream, "subjects": [stream] });
    log.engine.jetstream.api(&format!("STREAM.CREATE.{stream}"), &config).await.unwrap();
    let appends = async {
        let first = log.engine.append(Arc::clone(&shard), batch("a")).await.unwrap();
        (first, log.engine.append(Arc::clone(&shard), batch("b")).await.unwrap())
    };
    let leader = async {
        let (_, reply) = led.next().await;
        led.store(reply, 7).await;
        let (frame, reply) = led.next().await;
        led.refuse(reply, 10071, "wrong last sequence: 0").await;
        // The node checks that the shard is empty with a mark that is stored only in that case.
        let (mark, reply) = led.next().await;
        assert!(matches!(mark, Some(FrameHeader::Mark(_))), "{mark:?}");
        led.refuse(reply, 10071, "wrong last sequence: 7").await;
        let (again, reply) = led.next().await;
        assert_eq!(again, frame);
        led.store(reply, 9).await;
    };
    let ((first, second), ()) =
        timeout(HANG_TIMEOUT, async { tokio::join!(appends, leader) }).await.expect("an answer");
    assert_eq!((first.lsn, second.lsn), (lsn::lsn(7, 0), lsn::lsn(9, 0)));
    assert_eq!(shard.known().unwrap().trimmed, lsn::EMPTY_TAIL, "readers would pass over what is there");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejected_batch_is_resent_even_after_missed_messages() {
    let world = World::on(Nats::shared().unwrap()).await;
    let log = world.node().await;
    let mut led = Led::by_test(&log, 5).await;
    let shard = Arc::clone(&led.shard);
    let leader = async {
        let (frame, reply) = led.next().await;
        // Other nodes appended, trimmed and appended again. Only the last append is observed.
        let Some(FrameHeader::Frame(frame)) = frame else { panic!("{frame:?}") };
        let theirs = super::super::frame_header::Frame { id: 1, prev: lsn::lsn(8, 0), ..frame };
        led.shard.apply(9, Some(&FrameHeader::Frame(theirs)));
        led.refuse(reply, 10071, "wrong last sequence: 9").await;
        let (_, reply) = led.next().await;
        led.store(reply, 10).await;
    };
    let appended = async { tokio::join!(log.engine.append(shard, batch("a")), leader) };
    assert_eq!(timeout(HANG_TIMEOUT, appended).await.unwrap().0.unwrap().lsn, lsn::lsn(10, 0));
}

/// As above, but the first rejection reports another message in flight.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_is_resent_after_an_in_flight_conflict_and_missed_messages() {
    let world = World::on(Nats::shared().unwrap()).await;
    let log = world.node().await;
    let mut led = Led::with_copies(&log, 5, 3).await;
    let shard = Arc::clone(&led.shard);
    let leader = async {
        let (frame, reply) = led.next().await;
        let Some(FrameHeader::Frame(frame)) = frame else { panic!("{frame:?}") };
        led.refuse(reply, 10164, "wrong last sequence").await;
        // Other nodes appended, trimmed and appended again. Only the last append is observed.
        let theirs = super::super::frame_header::Frame { id: 1, prev: lsn::lsn(8, 0), ..frame };
        led.shard.apply(9, Some(&FrameHeader::Frame(theirs)));
        let (_, reply) = led.next().await;
        led.store(reply, 10).await;
    };
    let appended = async { tokio::join!(log.engine.append(shard, batch("a")), leader) };
    assert_eq!(timeout(HANG_TIMEOUT, appended).await.unwrap().0.unwrap().lsn, lsn::lsn(10, 0));
}

/// One of three servers runs out of storage while it applies a committed message.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disk_full_rejection_is_final_only_with_one_replica() {
    let world = World::on(Nats::shared().unwrap()).await;
    let log = world.node().await;
    let why = "no space left on device";
    let mut led = Led::with_copies(&log, 5, 3).await;
    let shard = Arc::clone(&led.shard);
    let leader = async {
        let (frame, reply) = led.next().await;
        led.refuse(reply, 10077, why).await;
        let (again, reply) = led.next().await;
        assert_eq!(again, frame, "another frame could stand beside this one");
        // The next leader had stored the frame.
        let Some(frame) = frame else { panic!("a frame that cannot be read") };
        led.shard.apply(6, Some(&frame));
        led.refuse(reply, 10071, "wrong last sequence: 6").await;
    };
    let appended = async { tokio::join!(log.engine.append(shard, batch("a")), leader) };
    assert_eq!(timeout(HANG_TIMEOUT, appended).await.unwrap().0.unwrap().lsn, lsn::lsn(6, 0));
    // With one replica, the rejection is final.
    let mut led = Led::by_test(&log, 5).await;
    let shard = Arc::clone(&led.shard);
    let leader = async {
        let (_, reply) = led.next().await;
        led.refuse(reply, 10077, why).await;
    };
    let appended = async { tokio::join!(log.engine.append(shard, batch("a")), leader) };
    assert_eq!(timeout(HANG_TIMEOUT, appended).await.unwrap().0, Err(StoreError::DiskFull(why.into())));
}

/// A leader of three replicas reports its last acknowledged message as in flight, once in a few hundred frames.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frame_is_resent_at_once_after_an_in_flight_conflict() {
    let world = World::on(Nats::shared().unwrap()).await;
    let log = world.node().await;
    let mut led = Led::by_test(&log, 1).await;
    let shard = Arc::clone(&led.shard);
    let leader = async {
        let (_, mut reply) = led.next().await;
        // A writer that waits for the other message takes a second for every resend. Load delays only some resends.
        let (mut conflicts, mut fastest) = (0, Duration::MAX);
        while conflicts < 12 || fastest >= Duration::from_secs(1) {
            let refused = Instant::now();
            led.refuse(reply, 10164, "wrong last sequence").await;
            (_, reply) = led.next().await;
            (conflicts, fastest) = (conflicts + 1, fastest.min(refused.elapsed()));
        }
        led.store(reply, 7).await;
    };
    let (stored, ()) = timeout(HANG_TIMEOUT, async {
        tokio::join!(log.engine.append(Arc::clone(&shard), batch("a")), leader)
    })
    .await
    .unwrap();
    assert_eq!(stored.unwrap().lsn, lsn::lsn(7, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frame_is_resent_at_once_after_a_conflict_with_another_shard() {
    let world = World::on(Nats::shared().unwrap()).await;
    let log = world.node().await;
    let mut led = Led::by_test(&log, 1).await;
    let shard = Arc::clone(&led.shard);
    let leader = async {
        let mut last = 1;
        let (frame, reply) = loop {
            let (frame, reply) = led.next().await;
            if led.expects_of_lane {
                break (frame, reply);
            }
            last += 1;
            led.store(reply, last).await;
        };
        led.refuse(reply, 10071, &format!("wrong last sequence: {}", last + 1)).await;
        let (again, reply) = led.next().await;
        assert_eq!((again, led.expects_of_lane), (frame, false));
        led.store(reply, last + 2).await;
        last + 2
    };
    let appends = async {
        let mut stored = Vec::new();
        for _ in 0..9 {
            stored.push(lsn::seq(log.engine.append(Arc::clone(&shard), batch("a")).await.unwrap().lsn));
        }
        stored
    };
    let (stored, last) = timeout(HANG_TIMEOUT, async { tokio::join!(appends, leader) }).await.unwrap();
    assert_eq!((stored, last), (vec![2, 3, 4, 5, 6, 7, 8, 9, 11], 11));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tail_of_a_fully_trimmed_shard_survives_a_full_restart() {
    let nats = alone();
    let world = World::on(&nats).await;
    let log = world.node().await;
    log.create_shards(&[spec(1), spec(2)]).await.unwrap();
    let last = log.append(1, batch("a")).await.unwrap().lsn;
    log.trim(1, last).await.unwrap();
    log.close().await;
    nats.kill(0).unwrap();
    nats.restart(0).unwrap();
    nats.ready().await.unwrap();
    let log = world.node().await;
    assert_eq!((log.tail(1), log.trim_point(1)), (Ok(last), Ok(last + 1)));
    assert_eq!(log.tail(2), Ok(FIRST_LSN - 1), "nothing was ever appended");
    let next = log.append(1, batch("b")).await.unwrap();
    assert!(next.lsn > last);
    assert_eq!(texts(&read_all(&*log, 1).await.1), ["b"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retention_removes_expired_records_and_appends_continue() {
    let mut world = World::on(Nats::shared().unwrap()).await;
    let clock = Arc::new(AtomicU64::new(1_000_000));
    let now = Arc::clone(&clock);
    world.settings.clock = Arc::new(move || now.load(Ordering::Relaxed));
    world.settings.retention_interval = Duration::from_millis(50);
    let log = world.node().await;
    log.create_shards(&[ShardSpec { retention_secs: 60, ..spec(1) }, spec(2)]).await.unwrap();
    let stored = log.append(1, stamped("a", 4, 0, 0)).await.unwrap();
    log.append(2, batch("for ever")).await.unwrap();
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert_eq!(texts(&read_all(&*log, 1).await.1), ["a"]);
    clock.fetch_add(60_000, Ordering::Relaxed);
    eventually("the record goes", HANG_TIMEOUT, || async {
        (log.trim_point(1) == Ok(stored.lsn + 1)).then_some(())
    })
    .await;
    assert_eq!(texts(&read_all(&*log, 1).await.1), [""; 0]);
    assert_eq!(log.tail(1), Ok(stored.lsn));
    assert_eq!(log.append(1, stamped("a", 4, 0, 0)).await, Ok(Appended { repeat: true, ..stored }));
    assert!(log.append(1, stamped("b", 4, 0, 1)).await.unwrap().lsn > stored.lsn);
    assert_eq!(texts(&read_all(&*log, 2).await.1), ["for ever"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tail_does_not_move_back_after_all_messages_expire_unobserved() {
    let world = World::on(Nats::shared().unwrap()).await;
    let log = world.node().await;
    log.create_shards(&[ShardSpec { retention_secs: 60, ..spec(1) }]).await.unwrap();
    let last = log.append(1, batch("a")).await.unwrap().lsn;
    let shard = log.engine.directory.find(1).unwrap();
    // Simulate expiry by TTL.
    log.engine.jetstream.purge(&shard.lane.stream, &shard.subject(), None).await.unwrap();
    let late = world.node().await;
    let tail = late.tail(1).unwrap();
    assert!(tail > last);
    assert_eq!(late.trim_point(1), Ok(tail + 1));
    let next = late.append(1, batch("b")).await.unwrap().lsn;
    assert!(next > tail);
    // The node that was running throughout can still append.
    assert!(log.append(1, batch("c")).await.unwrap().lsn > next);
    assert_eq!(texts(&read_all(&*log, 1).await.1), ["b", "c"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshotted_stamps_survive_the_expiry_of_all_frames() {
    let world = World::on(Nats::shared().unwrap()).await;
    let log = world.node().await;
    log.create_shards(&[ShardSpec { retention_secs: 60, ..spec(1) }]).await.unwrap();
    let stored = log.append(1, stamped("a", 9, 0, 0)).await.unwrap();
    let shard = log.engine.directory.find(1).unwrap();
    log.close().await;
    let late = world.node().await;
    late.engine.jetstream.purge(&shard.lane.stream, &shard.subject(), None).await.unwrap();
    let later = world.node().await;
    let repeat = later.append(1, stamped("a", 9, 0, 0)).await;
    assert_eq!(repeat, Ok(Appended { repeat: true, ..stored }));
    later.append(1, stamped("b", 9, 0, 1)).await.unwrap();
    assert_eq!(texts(&read_all(&*later, 1).await.1), ["b"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn running_node_appends_after_all_frames_expire() {
    let world = World::on(Nats::shared().unwrap()).await;
    let log = world.node().await;
    log.create_shards(&[ShardSpec { retention_secs: 60, ..spec(1) }]).await.unwrap();
    let last = log.append(1, batch("a")).await.unwrap().lsn;
    let shard = log.engine.directory.find(1).unwrap();
    log.engine.jetstream.purge(&shard.lane.stream, &shard.subject(), None).await.unwrap();
    let next = log.append(1, batch("b")).await.unwrap().lsn;
    assert!(next > last);
    assert_eq!(texts(&read_all(&*world.node().await, 1).await.1), ["b"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_frames_are_reported_and_the_rest_is_served() {
    let world = World::on(Nats::shared().unwrap()).await;
    let log = world.node().await;
    log.create_shards(&[spec(1)]).await.unwrap();
    let mut lsns = Vec::new();
    for text in ["a", "b", "c", "d", "e"] {
        lsns.push(log.append(1, batch(text)).await.unwrap().lsn);
    }
    let stream = log
        .engine
        .jetstream
        .context()
        .get_stream(&log.engine.directory.find(1).unwrap().lane.stream)
        .await
        .unwrap();
    for lost in [1, 2, 4] {
        stream.delete_message(lsn::seq(lsns[lost])).await.unwrap();
    }
    let other = world.node().await;
    let (gaps, batches) = read_all(&*other, 1).await;
    assert_eq!(texts(&batches), ["a", "d"]);
    assert!(gaps.iter().all(|gap: &Gap| gap.kind == GapKind::DataLoss), "{gaps:?}");
    let covered = |lsn: u64| gaps.iter().any(|gap| gap.from <= lsn && lsn <= gap.to);
    for (at, lsn) in lsns.iter().enumerate() {
        // Only nodes that were running observed the last frame. A later node sees no trace of it.
        assert_eq!(covered(*lsn), [1, 2].contains(&at), "{at}: {gaps:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frame_that_is_not_readable_yet_is_not_reported_as_lost() {
    let world = World::on(Nats::shared().unwrap()).await;
    let log = world.node().await;
    log.create_shards(&[spec(1)]).await.unwrap();
    log.append(1, batch("a")).await.unwrap();
    let shard = log.engine.directory.find(1).unwrap();
    let last = shard.known().unwrap().last;
    let batches = vec![super::super::frame_header::Batch {
        len: 4,
        crc: crc32c::crc32c(b"late"),
        records: 1,
        stamp: None,
    }];
    let frame_header =
        FrameHeader::Frame(super::super::frame_header::Frame { batches, ..shard.state().frame(1, 0) });
    // The frame is observed before it is readable. The sequence in between is the reader's barrier.
    shard.apply(last + 2, Some(&frame_header));
    let reading = tokio::spawn({
        let log = Arc::clone(&log);
        async move { read_all(&*log, 1).await }
    });
    // Longer than it takes to query every server.
    tokio::time::sleep(Duration::from_millis(500)).await;
    let headers = Lane::headers(&frame_header, 1, last);
    let stored = log.engine.jetstream.publish(&shard.subject(), headers, Bytes::from_static(b"late")).await;
    assert_eq!(stored, Ok(last + 2));
    let (gaps, batches) = reading.await.unwrap();
    assert_eq!((gaps, texts(&batches)), (vec![], vec!["a".to_owned(), "late".to_owned()]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flipped_bit_in_the_files_of_the_server_is_never_served() {
    let nats = alone();
    let world = World::on(&nats).await;
    let log = world.node().await;
    log.create_shards(&[spec(1)]).await.unwrap();
    let text = |number: u32| format!("record number {number} {}", "x".repeat(1000));
    let mut lsns = Vec::new();
    for number in 0..20 {
        lsns.push(log.append(1, batch(text(number))).await.unwrap().lsn);
    }
    log.close().await;
    nats.stop(0).unwrap();
    let mut flipped = 0;
    for entry in walk(&nats.data(0)) {
        let mut bytes = std::fs::read(&entry).unwrap();
        let wanted = b"record number 7 ";
        if let Some(at) = bytes.windows(wanted.len()).position(|window| window == wanted) {
            bytes[at + 100] ^= 4;
            std::fs::write(&entry, bytes).unwrap();
            flipped += 1;
        }
    }
    assert_eq!(flipped, 1);
    nats.restart(0).unwrap();
    nats.ready().await.unwrap();
    let log = world.node().await;
    let (gaps, batches) = read_all(&*log, 1).await;
    for stored in &batches {
        let number = lsns.iter().position(|lsn| *lsn == stored.lsn).expect("an LSN that was handed out");
        assert_eq!(stored.bytes, text(number as u32).as_bytes());
    }
    eprintln!(
        "of 20 batches {} are left; gaps {gaps:?}; tail {:?} of {:?}",
        batches.len(),
        log.tail(1),
        lsns.last()
    );
    assert!(batches.iter().all(|stored| stored.lsn != lsns[7]));
    // The loss is reported, unless the server truncated its file there and no message follows.
    let reported =
        gaps.iter().any(|gap| gap.kind == GapKind::DataLoss && gap.from <= lsns[7] && lsns[7] <= gap.to);
    assert!(reported || log.tail(1).unwrap() < lsns[7]);
}

fn walk(folder: &std::path::Path) -> Vec<std::path::PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap().flatten() {
        let path = entry.path();
        if path.is_dir() {
            found.extend(walk(&path));
        } else {
            found.push(path);
        }
    }
    found
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_message_is_a_gap_and_appends_continue() {
    let world = World::on(Nats::shared().unwrap()).await;
    let log = world.node().await;
    log.create_shards(&[spec(1)]).await.unwrap();
    log.append(1, batch("a")).await.unwrap();
    let shard = log.engine.directory.find(1).unwrap();
    let after = shard.known().unwrap().last;
    // One message has a foreign header, and one has a body that does not match its header.
    let mut headers =
        Lane::headers(&FrameHeader::Mark(Mark { id: 1, tail: None, time_ms: 0, stamped: 0 }), 2, after);
    let seq =
        log.engine.jetstream.publish(&shard.subject(), headers, Bytes::from_static(b"?")).await.unwrap();
    // Catch up first: an append in flight could be mistaken for that message.
    log.catch_up(&[1]).await.unwrap();
    let next = log.append(1, batch("b")).await.unwrap();
    let mut frame = shard.state().frame(1, 0);
    frame.batches = vec![super::super::frame_header::Batch { len: 3, crc: 0, records: 1, stamp: None }];
    headers = Lane::headers(&FrameHeader::Frame(frame), 1, lsn::seq(next.lsn));
    let wrong =
        log.engine.jetstream.publish(&shard.subject(), headers, Bytes::from_static(b"bad")).await.unwrap();
    log.append(1, batch("c")).await.unwrap();
    for node in [log, world.node().await] {
        let (gaps, batches) = read_all(&*node, 1).await;
        assert_eq!(texts(&batches), ["a", "b", "c"]);
        for seq in [seq, wrong] {
            let lsn = lsn::lsn(seq, 0);
            let gap = gaps.iter().find(|gap| gap.from <= lsn && lsn <= gap.to);
            assert_eq!(gap.map(|gap| gap.kind), Some(GapKind::DataLoss), "{gaps:?}");
        }
        let first = node.find_time(1, 0).await.unwrap();
        assert_eq!(first, batches[0].lsn);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreadable_trim_record_does_not_block_trimming() {
    let world = World::on(Nats::shared().unwrap()).await;
    let log = world.node().await;
    log.create_shards(&[spec(1)]).await.unwrap();
    let stored = log.append(1, batch("a")).await.unwrap();
    log.append(1, batch("b")).await.unwrap();
    let lane = log.engine.directory.find(1).unwrap().lane.clone();
    // A trim record from a later version or an external tool.
    lane.jetstream.publish(&lane.trim_subject(1), HeaderMap::new(), "?".into()).await.unwrap();
    log.trim(1, stored.lsn).await.unwrap();
    assert_eq!(world.node().await.trim_point(1), Ok(stored.lsn + 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_shard_counts_as_unlisted_while_an_entry_is_unreadable() {
    let world = World::on(Nats::shared().unwrap()).await;
    let log = world.node().await;
    log.create_shards(&[spec(1)]).await.unwrap();
    let directory = &log.engine.directory;
    assert_eq!(directory.unlisted(vec![1, 9]).await, Ok(vec![9]));
    world
        .meta
        .put("log/shards/00000000000000000009", "of a later version".into(), Expect::Absent)
        .await
        .unwrap();
    let unsure = directory.unlisted(vec![1, 9]).await;
    assert!(matches!(unsure, Err(StoreError::Corrupt(_))), "{unsure:?}");
}
