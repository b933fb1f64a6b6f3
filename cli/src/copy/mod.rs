//! `hstream copy`: copies a stream within a cluster or to another cluster.

mod checkpoint;
mod parts;

use crate::connection::Destination;
use crate::interrupt::{INTERRUPTED, Interrupt};
use crate::progress::Progress;
use crate::read::{self, Gaps};
use crate::show::Show;
use crate::waiting;
use anstream::eprintln;
use anyhow::{Context as _, Result, bail};
use checkpoint::Checkpoint;
use clap::Args;
use hstreamdb::bindings::{DueTimes, declared::OnMisfit};
use hstreamdb::{
    Client, ErrorKind, ManyReceipt, Offset, Producer, ProducerBuilder, ReadFrom, Reader, RecordId,
    StreamOptions,
};
use parts::{Part, Schedule, next_parts};
use serde_json::json;
use std::path::PathBuf;
use std::process::ExitCode;
use tokio::sync::{mpsc, oneshot};

/// Maximum bytes that the destination has not acknowledged.
const IN_FLIGHT_BYTES: usize = 64 << 20;
/// Maximum batches that the destination has not acknowledged.
const IN_FLIGHT: usize = 64;

#[derive(Debug, Args)]
pub(crate) struct Copy {
    /// Source stream
    from_stream: String,
    /// Destination stream
    to_stream: String,
    #[command(flatten)]
    destination: Destination,
    /// Create the destination stream with the source's settings if it does not exist
    #[arg(long)]
    create: bool,
    /// Checkpoint file; a later run with the same file resumes from it
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
    /// Start position if there is no checkpoint: earliest, latest, -10m or a time
    #[arg(long, value_name = "PLACE", default_value = "earliest", allow_hyphen_values = true, value_parser = read::from)]
    from: ReadFrom,
    /// Keep copying new records until Ctrl-C
    #[arg(long, short)]
    follow: bool,
    /// Make the copies of scheduled records due immediately
    #[arg(long)]
    ignore_due_times: bool,
    /// For a record that does not fit the destination's declared columns: warn, refuse or ignore [default: refuse]
    #[arg(long, value_name = "ACTION")]
    on_misfit: Option<OnMisfit>,
}

impl Copy {
    pub(crate) async fn run(&self, client: &Client, show: Show) -> Result<ExitCode> {
        if self.from_stream == self.to_stream && self.destination.is_same() {
            bail!(
                "a stream cannot be copied into itself; name another one, or another cluster with --to-service-url"
            );
        }
        let target = self.destination.open(client).await?;
        let mut checkpoint = Checkpoint::open(self.state.clone())?;
        if self.create {
            self.create(client, &target).await?;
        }
        let reader = client
            .stream_reader(&self.from_stream)
            .from(checkpoint.read().unwrap_or_else(|| self.from.clone()));
        let reader = if self.follow { reader } else { reader.until(Offset::Latest) };
        let reader = reader.open().await?;
        // Shards that deliver no records keep their start position.
        checkpoint.begin(reader.position());
        let producer = target.producer(&self.to_stream).flow_control_bytes(IN_FLIGHT_BYTES);
        let producer = self.on_misfit.into_iter().fold(producer, ProducerBuilder::on_misfit).build().await?;
        let schedule = match self.ignore_due_times {
            true => None,
            false => {
                Some(Schedule::new(DueTimes::new(client, &self.from_stream), &target, &self.to_stream).await)
            }
        };
        let progress = Progress::new(None, false);
        let mut gaps = Gaps::default();
        let (copied, outcome) =
            copy(&reader, &mut gaps, schedule, &producer, &mut checkpoint, &progress).await;
        progress.clear();
        let code = gaps.finish(&reader);
        checkpoint.save()?;
        let next = match &self.state {
            Some(_) => "run the same command to resume",
            None => "use --state to make a copy resumable",
        };
        let interrupted = outcome.with_context(|| format!("{copied} records copied; {next}"))?;
        show.either(
            json!({"copied": copied, "interrupted": interrupted, "gaps": reader.gap_count()}),
            || format!("{copied} records copied"),
        )?;
        if interrupted && !self.follow {
            eprintln!("hstream: interrupted; {next}");
            return Ok(ExitCode::from(INTERRUPTED));
        }
        Ok(code)
    }

    async fn create(&self, client: &Client, target: &Client) -> Result<()> {
        let stream = client.get_stream(&self.from_stream).await?;
        // An existing destination may have other settings, which `if_not_exists` would compare.
        let mut options = StreamOptions::new()
            .if_not_exists(false)
            .backlog_duration_secs(stream.backlog_duration_secs)
            .shard_count(stream.shard_count);
        // A replication factor of 1 is the default, so leave the choice to the destination.
        if stream.replication_factor > 1 {
            options = options.replication_factor(stream.replication_factor);
        }
        match target.create_stream(&self.to_stream, options).await {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error.into()),
            _ => Ok(()),
        }
    }
}

/// A part in flight.
struct Sent {
    receipt: ManyReceipt,
    count: u64,
    last: RecordId,
    bytes: u64,
    /// Releases the later parts, if they wait for this one.
    on_stored: Option<oneshot::Sender<()>>,
}

/// Copies until the reader ends or the user interrupts. Returns the number of records and whether it was interrupted.
/// The first failed record stops the copy.
async fn copy(
    reader: &Reader,
    gaps: &mut Gaps,
    mut schedule: Option<Schedule>,
    producer: &Producer,
    checkpoint: &mut Checkpoint,
    progress: &Progress,
) -> (u64, Result<bool>) {
    let mut interrupt = Interrupt::listen();
    let watching = waiting::watch(producer, progress, interrupt.clone());
    let (handed_over, mut waiting) = mpsc::channel::<Sent>(IN_FLIGHT);
    let hand_over = async move {
        loop {
            let batch = tokio::select! {
                biased;
                () = interrupt.asked() => return Ok(true),
                // The half that awaits receipts has failed.
                () = handed_over.closed() => return Ok(false),
                batch = next_parts(reader, schedule.as_mut()) => batch?,
            };
            gaps.report(reader);
            let Some((parts, mut bytes)) = batch else { return Ok(false) };
            for Part { records, last, may_be_refused } in parts {
                let count = records.len() as u64;
                let bytes = std::mem::take(&mut bytes);
                let (on_stored, stored) = may_be_refused.then(oneshot::channel).unzip();
                let receipt = producer.append_many(records).await?;
                if handed_over.send(Sent { receipt, count, last, bytes, on_stored }).await.is_err() {
                    return Ok(false);
                }
                if let Some(stored) = stored
                    && stored.await.is_err()
                {
                    return Ok(false);
                }
            }
        }
    };
    let settle = async move {
        let mut copied = 0;
        while let Some(Sent { receipt, count, last, bytes, on_stored }) = waiting.recv().await {
            if let Err(error) = receipt.await.into_result() {
                let note = match on_stored {
                    Some(_) => "the next record is scheduled; --ignore-due-times makes its copy due at once",
                    None => "later records may be stored too, and would then be repeated",
                };
                return (copied, Err(error).context(note));
            }
            copied += count;
            progress.advance(bytes, copied);
            if let Err(error) = checkpoint.advance(last) {
                return (copied, Err(error));
            }
            if let Some(on_stored) = on_stored {
                let _ = on_stored.send(());
            }
        }
        (copied, Ok(()))
    };
    let (ended, (copied, settled)) = tokio::select! {
        biased;
        both = async { tokio::join!(hand_over, settle) } => both,
        never = watching => match never {},
    };
    (copied, settled.and(ended))
}
