//! Appending. Per shard one frame is under way at a time; what comes meanwhile is gathered into the next one.
//!
//! A frame is stored only if the shard's last message is the one that was expected. So whoever appends knows everything
//! before it, and a frame whose answer was lost does no harm: it has landed, and then it comes by like any other, or another
//! message takes its place, and then it never can.

use super::api::PublishError;
use super::append_queue::Admission;
use super::chunk::LoadedFrame;
use super::engine::Engine;
use super::fences::Fence;
use super::frame_header::{Frame, FrameHeader, HEADER, Mark};
use super::lane::Lane;
use super::lsn;
use super::precondition::Precondition;
use super::responses::unreachable;
use super::shard::Shard;
use crate::backoff::{REQUEST_BACKOFF, back_off};
use crate::failure::ROLLBACK_MESSAGE;
use crate::options::FRAME_OVERHEAD;
use async_nats::HeaderMap;
use bytes::{Bytes, BytesMut};
use hstream_store::{Appended, Backoff, Lsn, NewBatch, Result, StampError, StoreError, background};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// How long what others have stored may take to come by before it is asked for.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(1);

/// Pauses before a frame goes again that met another message of its shard under way.
const BUSY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(500));

/// How much longer than its time an append may take, because its batch stands in line with others.
const QUEUE_ALLOWANCE: Duration = Duration::from_millis(500);

/// What a frame is given although its batches have waited long already.
const MIN_FRAME_TIMEOUT: Duration = Duration::from_secs(1);

/// A frame on its way.
#[derive(Debug)]
struct InFlightFrame {
    /// Sequence of the shard's last message before it.
    after: u64,
    /// What the first try expects; later ones expect the shard's last message.
    expected: Precondition,
    /// Those of its producers.
    fences: Vec<Fence>,
    /// Without what it expects.
    headers: HeaderMap,
    payload: Bytes,
    deadline: Instant,
}

/// What became of a frame.
#[derive(Debug)]
enum FrameOutcome {
    /// It is stored, at this sequence, and who waits for it was answered.
    Stored(u64),
    /// Somebody else's message came first.
    Overtaken,
    /// Nothing more is tried.
    Failed(StoreError),
}

impl Engine {
    pub async fn append(self: &Arc<Self>, shard: Arc<Shard>, batch: NewBatch) -> Result<Appended> {
        let most = self.settings.max_batch_bytes;
        if batch.bytes.len() > most {
            return Err(StoreError::Io(format!(
                "a batch of {} bytes cannot be stored; the limit is {most}",
                batch.bytes.len()
            )));
        }
        let deadline = Instant::now() + self.settings.timeout;
        let accepted = self.enqueue(&shard, batch, deadline).await;
        match accepted.map_err(|error| with_outcome(error, false))? {
            Admission::Known(appended) => Ok(appended),
            Admission::Queued(answer) => match timeout_at(deadline + QUEUE_ALLOWANCE, answer).await {
                Ok(answer) => answer.unwrap_or(Err(StoreError::Closed)),
                Err(_) => Err(with_outcome(unreachable("appending", "no answer in time"), true)),
            },
        }
    }

    /// Puts a batch in line, or finds out that it is stored. If this fails, nothing was sent.
    async fn enqueue(
        self: &Arc<Self>,
        shard: &Arc<Shard>,
        batch: NewBatch,
        deadline: Instant,
    ) -> Result<Admission> {
        let crc = crc32c::crc32c(&batch.bytes);
        // True once everything that others did has been heard of.
        let mut sure = false;
        let (accepted, start) = loop {
            // Whoever polls first is first in line, also if the scheduler's budget is used up.
            let turn = match shard.turn.try_lock() {
                Ok(turn) => turn,
                Err(_) => {
                    let turn = tokio::task::unconstrained(shard.turn.lock());
                    timeout_at(deadline, turn).await.map_err(|_| crowded())?
                }
            };
            if batch.producer.is_some() {
                let loaded = timeout_at(deadline, self.load_stamps(shard)).await;
                loaded.map_err(|_| unreachable("appending", "the stamps of producers do not come"))??;
            }
            let room = timeout_at(deadline, self.room(batch.bytes.len())).await;
            let room = room.map_err(|_| crowded())??;
            let refused = {
                let mut state = shard.live()?;
                if self.is_closed() {
                    return Err(StoreError::Closed);
                }
                let time_ms = shard.time_behind(&state.known, (self.settings.clock)());
                let writer = state.writer();
                if batch.producer.is_some() && !writer.is_loaded() {
                    // Others wrote meanwhile, and more than came by.
                    continue;
                }
                if let Some(stamp) = &batch.producer {
                    shard.lane.fences.check(shard.spec.shard, stamp)?;
                }
                match writer.accept(batch.clone(), crc, room, &self.settings.producers, time_ms) {
                    Ok(accepted) => break (accepted, !std::mem::replace(&mut writer.running, true)),
                    Err(refused) => refused,
                }
            };
            drop(turn);
            // What another node has stored decides, and may not have come by yet.
            let final_word =
                matches!(refused, StoreError::Stamp(StampError::Fenced { .. } | StampError::TooOld { .. }));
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

    /// Makes sure that the last message of a shard is known.
    pub async fn hear(&self, shard: &Shard) -> Result<()> {
        if shard.known()?.is_initialised() {
            return Ok(());
        }
        shard.lane.catch_up().await?;
        if shard.known()?.is_initialised() {
            return Ok(());
        }
        // Nothing was ever purged without something in its place, so all of it went by age while no node was there. Stamps that
        // were written down outlive it.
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
            "what the servers say does not fit together",
        ))
    }

    /// Puts a mark in the place of everything up to the last message, if that is `after`; false if it is another one.
    pub async fn mark(&self, shard: &Shard, tail: Option<Lsn>, after: u64) -> Result<bool> {
        let (time_ms, stamped) = {
            let state = shard.live()?;
            (state.known.time_ms, state.known.stamped)
        };
        let mark = FrameHeader::Mark(Mark { id: rand::random(), tail, time_ms, stamped });
        let mut headers = Lane::headers(&mark, shard.spec.shard, after);
        headers.insert("Nats-Rollup", "sub");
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
                    // It may be this mark, whose answer was lost.
                    let _ = timeout(DELIVERY_TIMEOUT, shard.heard(last)).await;
                    let known = shard.known()?;
                    if known.last == after {
                        shard.lane.catch_up().await?;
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

    /// What is left of a shard is said to be nothing: it was deleted, or went by age. If so, a mark takes its place, which lands
    /// only there.
    async fn mark_if_empty(&self, shard: &Shard) -> Result<()> {
        self.directory.fresh().await?;
        if self.directory.find(shard.spec.shard).is_none() {
            return Err(shard.not_found());
        }
        shard.lane.catch_up().await?;
        let tail = shard.known()?.tail;
        self.mark(shard, Some(tail), 0).await.map(|_| ())
    }

    /// Sends one frame until its fate is known.
    async fn publish_frame(&self, shard: &Shard, sent: InFlightFrame, frame: &Frame) -> FrameOutcome {
        let InFlightFrame { after, expected, fences, headers, payload, deadline } = sent;
        let mut expected = Some(expected);
        let id = shard.spec.shard;
        let mut backoff = REQUEST_BACKOFF;
        let mut busy = BUSY_BACKOFF;
        // Whether an earlier try may have stored it.
        let mut unclear = false;
        loop {
            if !unclear {
                tokio::select! {
                    admitted = shard.lane.jetstream.quota.admit(shard.lane.id.replicas, deadline) => {
                        if let Err(reason) = admitted {
                            return FrameOutcome::Failed(StoreError::DiskFull(reason));
                        }
                    }
                    () = self.end.cancelled() => return FrameOutcome::Failed(StoreError::Closed),
                }
            }
            let (mut headers, payload) = (headers.clone(), payload.clone());
            let expected = expected.take().unwrap_or(Precondition::OfShard(after));
            expected.write_to(&mut headers);
            let sent = shard.lane.publish_behind(&fences, id, headers, payload, deadline);
            tokio::pin!(sent);
            let outcome = tokio::select! {
                outcome = &mut sent => outcome,
                // It came by before the answer did, or somebody else's did: then the answer says nothing new, unless more was
                // there and is gone again.
                () = shard.moved_on(after) => {
                    let doubts = shard.state().writer().doubts();
                    if !doubts {
                        return self.landed(shard, frame.id);
                    }
                    sent.await
                }
                () = self.end.cancelled() => return FrameOutcome::Failed(StoreError::Closed),
            };
            let reason = match outcome {
                Ok(seq) => {
                    shard.apply(seq, Some(&FrameHeader::Frame(frame.clone())));
                    shard.state().writer().stored_earlier(seq, frame);
                    return self.landed(shard, frame.id);
                }
                // It is the last message of another shard, mostly.
                Err(PublishError::Wrong(_)) if matches!(expected, Precondition::OfLane(_)) => {
                    // With copies that is no proof, as below.
                    unclear |= self.settings.replicas > 1;
                    continue;
                }
                Err(PublishError::Wrong(last)) => {
                    let looked = match last {
                        0 => self.mark_if_empty(shard).await,
                        // With fences it may be one of them that is another one.
                        _ if fences.is_empty()
                            && last > after
                            && timeout(DELIVERY_TIMEOUT, shard.heard(last)).await.is_ok() =>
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
                    // A producer has taken a higher epoch: this frame, whenever it was sent, cannot land any more.
                    if looked.is_ok() && !shard.lane.fences.stand(id, &fences) {
                        return FrameOutcome::Overtaken;
                    }
                    // Whoever led until a moment ago refuses by what was then, and its successor may take the same message.
                    unclear = true;
                    looked.err().map_or(
                        format!(
                            "they do not have the shard's last message; if that lasts, {ROLLBACK_MESSAGE}"
                        ),
                        |error| error.to_string(),
                    )
                }
                // Mostly our own last frame: a leader answers it a moment before it takes it off its list.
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
                    unclear = true;
                    reason
                }
                Err(PublishError::NotSent(reason)) => reason,
                // With copies a majority may have it; the same frame goes again, so that it cannot be there twice.
                Err(PublishError::Unsaved(reason)) if shard.lane.id.replicas > 1 => {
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
        // Who waited has been told already if it is not.
        writer.landed(id).map_or(FrameOutcome::Failed(StoreError::Closed), FrameOutcome::Stored)
    }
}

fn crowded() -> StoreError {
    unreachable("appending", "too much waits to be stored")
}

/// Adds to an error of servers that do not answer whether the batch may be stored.
pub fn with_outcome(error: StoreError, open: bool) -> StoreError {
    let outcome = if open { "it may have been stored" } else { "nothing was stored" };
    match error {
        StoreError::Unreachable(why) => StoreError::Unreachable(format!("{why}; {outcome}")),
        other => other,
    }
}

/// Sends what stands in line until nothing does.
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
            // Some of those whose stamps cannot be judged may have been in a frame before.
            let open = state.writer().waits_for_stamps();
            state.writer().fail(&with_outcome(error, open));
        }
        let id = rand::random();
        let most =
            engine.settings.frame_bytes.min(engine.jetstream.max_message().saturating_sub(FRAME_OVERHEAD));
        let (after, expected, fences, mut frame, load) = {
            let mut state = shard.state();
            if !state.known.is_initialised() && !state.writer().is_idle() {
                continue;
            }
            let frame = state.frame(id, shard.time_behind(&state.known, (engine.settings.clock)()));
            let after = state.known.last;
            let writer = state.writer();
            if writer.waits_for_stamps() {
                continue;
            }
            let mut fences = shard.lane.fences.of(shard.spec.shard);
            writer.reject_fenced(|stamp| fences.iter().try_for_each(|fence| fence.check(stamp)));
            let limits = &engine.settings.producers;
            let Some(load) = writer.start_frame(id, most, limits, frame.time_ms) else {
                writer.running = false;
                std::mem::forget(stopped);
                break;
            };
            fences.retain(|fence| fence.is_about(&load.batches));
            // Messages that are stored all or none say what each of them expects of its subject.
            let expected = match fences.is_empty() {
                true => writer.row.next(after, Instant::now()),
                false => Precondition::OfShard(after),
            };
            (after, expected, fences, frame, load)
        };
        frame.batches = load.batches;
        let frame_header = FrameHeader::Frame(frame.clone());
        let mut headers = HeaderMap::new();
        headers.insert(HEADER, frame_header.encode(shard.spec.shard));
        if frame.first {
            // The mark goes with this frame: nobody can take it for the last message any more.
            headers.insert("Nats-Rollup", "sub");
        }
        if let Some(secs) = engine.lifetime_secs(&shard) {
            headers.insert("Nats-TTL", format!("{secs}s"));
        }
        let payload = join(&load.bodies);
        let deadline = (load.since + engine.settings.timeout).max(Instant::now() + MIN_FRAME_TIMEOUT);
        let sent = InFlightFrame { after, expected, fences, headers, payload, deadline };
        match engine.publish_frame(&shard, sent, &frame).await {
            FrameOutcome::Stored(seq) => {
                engine.notice.stored();
                let now_ms = frame.time_ms;
                engine.cache.put(shard.spec.shard, LoadedFrame::of(seq, frame, load.bodies));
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
                // Those behind would be judged by what has not happened.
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

/// Whoever waits is told if the task dies.
struct WriterGuard<'a>(&'a Shard);

impl Drop for WriterGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state();
        let writer = state.writer();
        writer.running = false;
        writer.fail(&StoreError::Io(
            "the task that appends died; whether this batch is stored is not known".into(),
        ));
    }
}
