//! The append path. Each shard has one frame in flight, and batches that arrive meanwhile form the next frame.
//!
//! A frame is stored only if the shard's last message is the expected one, so the appending node knows everything
//! before it. A lost acknowledgement is harmless. Either the frame was stored and the follower delivers it, or another
//! message takes its position and the frame can never be stored.

use super::api::PublishError;
use super::append_queue::{Admission, Submitted};
use super::atomic_batches::Sharing;
use super::chunk::LoadedFrame;
use super::engine::Engine;
use super::fences::Fence;
use super::frame_header::{Frame, FrameHeader, HEADER, Mark};
use super::lane::Lane;
use super::lsn;
use super::precondition::Precondition;
use super::responses::unreachable;
use super::shard::Shard;
use super::totals;
use crate::backoff::{REQUEST_BACKOFF, back_off};
use crate::failure::ROLLBACK_MESSAGE;
use crate::options::FRAME_OVERHEAD;
use async_nats::HeaderMap;
use bytes::{Bytes, BytesMut};
use hstream_store::condition::{AppendCondition, Priority};
use hstream_store::{Appended, Backoff, Lsn, NewBatch, Result, StampError, StoreError, background};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// Time to wait for the follower to deliver another node's message before using a barrier.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(1);

/// Back-off for a frame that met another in-flight message of its shard.
const BUSY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(500));

/// Extra time for an append, because its batch is queued with others.
const QUEUE_ALLOWANCE: Duration = Duration::from_millis(500);

/// Minimum timeout of a frame, even if its batches have already waited long.
const MIN_FRAME_TIMEOUT: Duration = Duration::from_secs(1);

/// A frame in flight.
#[derive(Debug)]
struct InFlightFrame {
    /// Sequence of the shard's last message before it.
    after: u64,
    /// The precondition of the first attempt. Retries use the shard precondition.
    expected: Precondition,
    /// The fences of its producers.
    fences: Vec<Fence>,
    /// The NATS headers, without the precondition.
    headers: HeaderMap,
    payload: Bytes,
    priority: Priority,
    deadline: Instant,
}

/// The outcome of a frame.
#[derive(Debug)]
enum FrameOutcome {
    /// The frame was stored at this sequence, and its appends were acknowledged.
    Stored(u64),
    /// Another node's message came first.
    Overtaken,
    /// The frame failed and is not retried.
    Failed(StoreError),
}

impl Engine {
    pub async fn append(self: &Arc<Self>, shard: Arc<Shard>, batch: NewBatch) -> Result<Appended> {
        self.append_if(shard, batch, AppendCondition::default()).await
    }

    pub async fn append_if(
        self: &Arc<Self>,
        shard: Arc<Shard>,
        batch: NewBatch,
        condition: AppendCondition,
    ) -> Result<Appended> {
        let max = self.settings.max_batch_bytes;
        if batch.bytes.len() > max {
            return Err(StoreError::Io(format!(
                "a batch of {} bytes cannot be stored; the limit is {max}",
                batch.bytes.len()
            )));
        }
        let deadline = Instant::now() + self.settings.timeout;
        let accepted = self.enqueue(&shard, batch, condition, deadline).await;
        match accepted.map_err(|error| with_outcome(error, false))? {
            Admission::Known(appended) => Ok(appended),
            Admission::Queued(answer) => match timeout_at(deadline + QUEUE_ALLOWANCE, answer).await {
                Ok(answer) => answer.unwrap_or(Err(StoreError::Closed)),
                Err(_) => Err(with_outcome(unreachable("appending", "no answer in time"), true)),
            },
        }
    }

    /// Queues a batch, or finds that it is a duplicate. On failure nothing was sent.
    async fn enqueue(
        self: &Arc<Self>,
        shard: &Arc<Shard>,
        batch: NewBatch,
        condition: AppendCondition,
        deadline: Instant,
    ) -> Result<Admission> {
        let crc = crc32c::crc32c(&batch.bytes);
        // True once the lane has been caught up.
        let mut sure = false;
        let (accepted, start) = loop {
            // Appends are queued in the order of their first poll, even if tokio's cooperative budget is exhausted.
            let write_lock = match shard.write_lock.try_lock() {
                Ok(write_lock) => write_lock,
                Err(_) => {
                    let write_lock = tokio::task::unconstrained(shard.write_lock.lock());
                    timeout_at(deadline, write_lock).await.map_err(|_| contention_error())?
                }
            };
            if batch.producer.is_some() {
                let loaded = timeout_at(deadline, self.load_stamps(shard)).await;
                loaded.map_err(|_| unreachable("appending", "loading the producer stamps timed out"))??;
            }
            let room = timeout_at(deadline, self.room(batch.bytes.len())).await;
            let room = room.map_err(|_| contention_error())??;
            let refused = {
                let mut state = shard.live()?;
                if self.is_closed() {
                    return Err(StoreError::Closed);
                }
                let time_ms = shard.time_behind(&state.known, (self.settings.clock)());
                let (writer, recent_keys) = state.writer_and_keys();
                if batch.producer.is_some() && !writer.is_loaded() {
                    // Other nodes appended meanwhile, and some of their stamps were missed.
                    continue;
                }
                if let Some(stamp) = &batch.producer {
                    shard.lane.fences.check(shard.spec.shard, stamp)?;
                }
                let submitted = Submitted { batch: batch.clone(), condition: condition.clone(), crc, room };
                match writer.accept(submitted, recent_keys, &self.settings.producers, time_ms) {
                    Ok(accepted) => break (accepted, !std::mem::replace(&mut writer.running, true)),
                    Err(refused) => refused,
                }
            };
            drop(write_lock);
            // The rejection may be due to another node's append that has not been observed yet.
            let final_word = matches!(
                refused,
                StoreError::Stamp(StampError::Fenced { .. } | StampError::TooOld { .. })
                    | StoreError::Conflict { .. }
            );
            if sure || final_word {
                return Err(refused);
            }
            shard.lane.catch_up().await?;
            sure = true;
        };
        if start {
            background::spawn(run(Arc::clone(self), Arc::clone(shard)));
        }
        Ok(accepted)
    }

    /// Ensures that the last message of a shard is known.
    pub async fn hear(&self, shard: &Shard) -> Result<()> {
        if shard.known()?.is_initialised() {
            return Ok(());
        }
        shard.lane.catch_up().await?;
        if shard.known()?.is_initialised() {
            return Ok(());
        }
        if self.keep_surviving_frames(shard).await? && shard.known()?.is_initialised() {
            return Ok(());
        }
        // Purges always leave a mark, so all messages expired while no node was running, or are lost.
        self.check_empty_shard(shard).await?;
        // Snapshots of the stamps outlive the messages.
        let covered = self.snapshots_at_leader(shard.spec.shard).await?.into_keys().next_back();
        if let Some(covered) = covered {
            let mut state = shard.live()?;
            state.known.stamped = state.known.stamped.max(lsn::seq(covered));
        }
        if self.mark(shard, None, 0).await? || shard.known()?.is_initialised() {
            return Ok(());
        }
        Err(unreachable(
            "asking for the last message of a shard",
            "the responses of the servers are inconsistent",
        ))
    }

    /// Replaces the shard's messages with a mark if the last one is `after`. Returns false otherwise.
    pub async fn mark(&self, shard: &Shard, tail: Option<Lsn>, after: u64) -> Result<bool> {
        let (time_ms, stamped) = {
            let state = shard.live()?;
            (state.known.time_ms, state.known.stamped)
        };
        let mark = FrameHeader::Mark(Mark { id: rand::random(), tail, time_ms, stamped });
        let mut headers = Lane::headers(&mark, shard.spec.shard, after);
        // An empty subject has nothing to remove. A damaged leader may take any subject for empty.
        if after > 0 {
            headers.insert("Nats-Rollup", "sub");
        }
        let subject = shard.subject();
        let deadline = Instant::now() + self.settings.timeout;
        let mut backoff = REQUEST_BACKOFF;
        loop {
            let sent = shard.lane.jetstream.publish_until(&subject, headers.clone(), Bytes::new(), deadline);
            let reason = match sent.await {
                Ok(seq) => {
                    shard.apply(seq, Some(&mark));
                    return Ok(true);
                }
                Err(PublishError::Wrong(last)) => {
                    // The last message may be this mark, if its acknowledgement was lost.
                    let _ = timeout(DELIVERY_TIMEOUT, shard.wait_until_delivered(last)).await;
                    let known = shard.known()?;
                    if known.last == after {
                        shard.lane.catch_up().await?;
                    }
                    if shard.known()?.last == after {
                        self.check_leader(shard).await?;
                    }
                    let known = shard.known()?;
                    return Ok(known.marked && known.last > after);
                }
                Err(PublishError::Busy(reason)) => reason,
                Err(PublishError::Full(reason) | PublishError::Unsaved(reason)) => {
                    return Err(StoreError::DiskFull(reason));
                }
                Err(PublishError::Refused(reason)) => return Err(StoreError::Io(reason)),
                Err(PublishError::Unclear(reason) | PublishError::NotSent(reason)) => reason,
            };
            back_off(&mut backoff, deadline).await.map_err(|()| unreachable("marking a shard", &reason))?;
        }
    }

    /// Handles a shard that the leader reports as empty because it was deleted, has expired, is lost, or is damaged in
    /// that replica. If it exists and no replica has a message, stores a mark on condition that it is still empty.
    async fn mark_if_empty(&self, shard: &Shard) -> Result<()> {
        self.directory.fresh().await?;
        if self.directory.find(shard.spec.shard).is_none() {
            return Err(shard.not_found());
        }
        shard.lane.catch_up().await?;
        if !self.check_leader(shard).await? || self.keep_surviving_frames(shard).await? {
            return Ok(());
        }
        let known = shard.known()?;
        let had_batches = !known.marked && !self.may_have_expired(shard, known.time_ms);
        if self.mark(shard, Some(known.tail), 0).await? && had_batches {
            self.record_loss(shard).await?;
        }
        Ok(())
    }

    /// Sends one frame, retrying until its outcome is known or the deadline passes.
    async fn publish_frame(&self, shard: &Shard, sent: InFlightFrame, frame: &Frame) -> FrameOutcome {
        let InFlightFrame { after, expected, fences, headers, payload, priority, deadline } = sent;
        let mut expected = Some(expected);
        let id = shard.spec.shard;
        let mut backoff = REQUEST_BACKOFF;
        let mut busy = BUSY_BACKOFF;
        // Whether an earlier attempt may have stored the frame.
        let mut unclear = false;
        let quota = &shard.lane.jetstream.quota;
        let mut admitted = None;
        loop {
            if !unclear {
                drop(admitted.take());
                tokio::select! {
                    outcome = quota.admit(shard.lane.replicas(), priority, payload.len(), deadline) => match outcome {
                        Ok(bytes) => admitted = Some(bytes),
                        Err(reason) => return FrameOutcome::Failed(StoreError::DiskFull(reason)),
                    },
                    () = self.end.cancelled() => return FrameOutcome::Failed(StoreError::Closed),
                }
            }
            let mut headers = headers.clone();
            let payload = payload.clone();
            let expected = expected.take().unwrap_or(Precondition::OfShard(after));
            expected.write_to(&mut headers);
            let sharing = if unclear { Sharing::Alone } else { Sharing::Allowed };
            let sent = shard.lane.publish_behind(&fences, id, headers, payload, sharing, deadline);
            tokio::pin!(sent);
            let outcome = tokio::select! {
                outcome = &mut sent => outcome,
                // This frame or another node's message was observed before the response. The response then matters only
                // if messages were missed.
                () = shard.moved_on(after) => {
                    let doubts = shard.state().writer().doubts();
                    if !doubts {
                        return self.landed(shard, frame.id);
                    }
                    sent.await
                }
                () = self.end.cancelled() => return FrameOutcome::Failed(StoreError::Closed),
            };
            // Other replicas may store a frame that one has failed to write.
            if matches!(outcome, Err(PublishError::Full(_)))
                || (matches!(outcome, Err(PublishError::Unsaved(_))) && shard.lane.replicas() == 1)
            {
                quota.refused();
            }
            let reason = match outcome {
                Ok(seq) => {
                    shard.apply(seq, Some(&FrameHeader::Frame(frame.clone())));
                    shard.state().writer().stored_earlier(seq, frame);
                    return self.landed(shard, frame.id);
                }
                // Usually another shard has appended to the lane.
                Err(PublishError::Wrong(_)) if matches!(expected, Precondition::OfLane(_)) => {
                    // With replicas, a rejection does not prove that the frame was not stored; see below.
                    unclear |= self.settings.replicas > 1;
                    continue;
                }
                Err(PublishError::Wrong(last)) => {
                    let looked = match last {
                        0 => self.mark_if_empty(shard).await,
                        // With fences, the failed precondition may be a fence's.
                        _ if fences.is_empty()
                            && last > after
                            && timeout(DELIVERY_TIMEOUT, shard.wait_until_delivered(last)).await.is_ok() =>
                        {
                            Ok(())
                        }
                        _ => shard.lane.catch_up().await,
                    };
                    if let Err(gone @ StoreError::ShardNotFound(_)) = looked {
                        return FrameOutcome::Failed(gone);
                    }
                    if shard.known().is_ok_and(|known| known.last != after) {
                        if last > after && !unclear {
                            shard.state().writer().is_sure();
                        }
                        return self.landed(shard, frame.id);
                    }
                    // A producer has claimed a higher epoch, so no attempt of this frame can be stored any more.
                    if looked.is_ok() && !shard.lane.fences.stand(id, &fences) {
                        return FrameOutcome::Overtaken;
                    }
                    let looked = match looked {
                        Ok(()) if last > 0 => self.check_leader(shard).await.map(drop),
                        looked => looked,
                    };
                    // A deposed leader rejects from stale state, and its successor may still store the same message.
                    unclear = true;
                    looked.err().map_or(
                        format!(
                            "the servers do not have the shard's last message; if this persists, {ROLLBACK_MESSAGE}"
                        ),
                        |error| error.to_string(),
                    )
                }
                // Usually this node's previous frame: the leader acknowledges it just before clearing its in-flight
                // entry.
                Err(PublishError::Busy(reason)) => {
                    if timeout(busy.next_delay(), shard.moved_on(after)).await.is_ok() {
                        if !unclear {
                            shard.state().writer().is_sure();
                        }
                        return self.landed(shard, frame.id);
                    }
                    if Instant::now() < deadline {
                        continue;
                    }
                    reason
                }
                Err(PublishError::Unclear(reason)) => {
                    // This is how a frame in a shared batch usually ends.
                    if shard.known().is_ok_and(|known| known.last != after)
                        && !shard.state().writer().doubts()
                    {
                        return self.landed(shard, frame.id);
                    }
                    unclear = true;
                    reason
                }
                Err(PublishError::NotSent(reason)) => reason,
                // A majority of the replicas may have the frame. Resending the same frame cannot duplicate it.
                Err(PublishError::Unsaved(reason)) if shard.lane.replicas() > 1 => {
                    unclear = true;
                    reason
                }
                Err(PublishError::Full(reason) | PublishError::Unsaved(reason)) if !unclear => {
                    return FrameOutcome::Failed(StoreError::DiskFull(reason));
                }
                Err(PublishError::Refused(reason)) if !unclear => {
                    return FrameOutcome::Failed(StoreError::Io(format!(
                        "JetStream refuses a batch: {reason}"
                    )));
                }
                Err(
                    PublishError::Full(reason)
                    | PublishError::Unsaved(reason)
                    | PublishError::Refused(reason),
                ) => reason,
            };
            if back_off(&mut backoff, deadline).await.is_err() {
                return FrameOutcome::Failed(with_outcome(unreachable("appending", &reason), unclear));
            }
        }
    }

    fn landed(&self, shard: &Shard, id: u128) -> FrameOutcome {
        let state = shard.state();
        let Some(writer) = state.writer.as_ref().filter(|writer| !writer.is_in_flight()) else {
            return FrameOutcome::Overtaken;
        };
        // If the frame was not stored, its appends have already been failed.
        writer.landed(id).map_or(FrameOutcome::Failed(StoreError::Closed), FrameOutcome::Stored)
    }
}

fn contention_error() -> StoreError {
    unreachable("appending", "the append queue is full")
}

/// Adds to an `Unreachable` error whether the batch may have been stored.
pub fn with_outcome(error: StoreError, open: bool) -> StoreError {
    let outcome = if open { "it may have been stored" } else { "nothing was stored" };
    match error {
        StoreError::Unreachable(why) => StoreError::Unreachable(format!("{why}; {outcome}")),
        other => other,
    }
}

/// Sends frames until the queue is empty.
async fn run(engine: Arc<Engine>, shard: Arc<Shard>) {
    let stopped = WriterGuard(&shard);
    loop {
        let prepared = async {
            engine.hear(&shard).await?;
            shard.compare_clocks((engine.settings.clock)()).await?;
            let waits = shard.live()?.writer().waits_for_stamps();
            if waits { engine.load_stamps(&shard).await } else { Ok(()) }
        };
        if let Err(error) = prepared.await {
            let mut state = shard.state();
            // A stamped batch that cannot be deduplicated may have been sent in an earlier frame.
            let open = state.writer().waits_for_stamps();
            state.writer().fail(&with_outcome(error, open));
        }
        let id = rand::random();
        let max =
            engine.settings.frame_bytes.min(engine.jetstream.max_message().saturating_sub(FRAME_OVERHEAD));
        // A frame is refused as a whole, so frames shrink to single batches as the account fills.
        let room = engine.jetstream.quota.room_for(shard.lane.replicas(), Priority::Normal);
        let max = room.and_then(|room| usize::try_from(room).ok()).map_or(max, |room| room.min(max));
        let (after, expected, fences, mut frame, totals, load) = {
            let mut state = shard.state();
            if !state.known.is_initialised() && !state.writer().is_idle() {
                continue;
            }
            let frame = state.frame(id, shard.time_behind(&state.known, (engine.settings.clock)()));
            let after = state.known.last;
            let totals = state.known.totals;
            let (writer, recent_keys) = state.writer_and_keys();
            if writer.waits_for_stamps() {
                continue;
            }
            let mut fences = shard.lane.fences.of(shard.spec.shard);
            writer.reject_fenced(|stamp| fences.iter().try_for_each(|fence| fence.check(stamp)));
            let limits = &engine.settings.producers;
            writer.reject_conflicts(recent_keys, limits, frame.time_ms);
            let Some(load) = writer.start_frame(id, max, limits, frame.time_ms) else {
                writer.running = false;
                std::mem::forget(stopped);
                break;
            };
            fences.retain(|fence| fence.is_about(&load.batches));
            // Messages of an atomic batch all use subject preconditions.
            let expected = match fences.is_empty() {
                true => writer.row.next(after, Instant::now()),
                false => Precondition::OfShard(after),
            };
            (after, expected, fences, frame, totals, load)
        };
        (frame.batches, frame.keys) = (load.batches, load.keys);
        let totals = totals.after(frame.amount_from(0));
        frame.totals = Some(totals);
        let frame_header = FrameHeader::Frame(frame.clone());
        let mut headers = HeaderMap::new();
        headers.insert(HEADER, frame_header.encode(shard.spec.shard));
        headers.insert(totals::HEADER, totals.encode(shard.spec.shard));
        if frame.first {
            // The frame removes the mark, so that the mark cannot become the last message again.
            headers.insert("Nats-Rollup", "sub");
        }
        if let Some(secs) = engine.lifetime_secs(&shard) {
            headers.insert("Nats-TTL", format!("{secs}s"));
        }
        let payload = join(&load.bodies);
        let priority = load.priority;
        let deadline = (load.since + engine.settings.timeout).max(Instant::now() + MIN_FRAME_TIMEOUT);
        let sent = InFlightFrame { after, expected, fences, headers, payload, priority, deadline };
        match engine.publish_frame(&shard, sent, &frame).await {
            FrameOutcome::Stored(seq) => {
                if priority == Priority::Normal {
                    engine.notice.stored();
                }
                engine.jetstream.quota.stored();
                let now_ms = frame.time_ms;
                engine.cache.put(shard.cache_key, LoadedFrame::of(seq, frame, load.bodies));
                {
                    let mut state = shard.state();
                    state.writer().row.landed(after, seq);
                    state.writer().shrink(&engine.settings.producers, now_ms);
                }
                engine.snapshot_if_due(&shard);
            }
            FrameOutcome::Overtaken => {
                let mut state = shard.state();
                let time_ms = shard.time_behind(&state.known, (engine.settings.clock)());
                state.writer().requeue(&engine.settings.producers, time_ms);
            }
            FrameOutcome::Failed(error) => {
                engine.notice.refused(&error);
                // Fail the whole queue: later batches were accepted on the assumption that these would be stored.
                shard.state().writer().fail(&error);
            }
        }
    }
}

fn join(bodies: &[Bytes]) -> Bytes {
    match bodies {
        [body] => body.clone(),
        bodies => {
            let mut joined = BytesMut::with_capacity(bodies.iter().map(Bytes::len).sum());
            bodies.iter().for_each(|body| joined.extend_from_slice(body));
            joined.freeze()
        }
    }
}

/// Fails the queued appends if the writer task dies.
struct WriterGuard<'a>(&'a Shard);

impl Drop for WriterGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state();
        let writer = state.writer();
        writer.running = false;
        writer.fail(&StoreError::Io("the append task died; this batch may have been stored".into()));
    }
}
