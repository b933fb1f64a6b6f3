//! `hstream subscribe`: prints and acknowledges the records of a subscription.

mod exec;

use crate::interrupt::Interrupt;
use crate::pipe::{Pipe, is_stdout_piped};
use crate::read::{Output, Printer};
use crate::show::Show;
use crate::stdout::{ReaderGone, reader_gone, written};
use crate::text::plain;
use anstream::eprintln;
use anyhow::{Result, bail};
use clap::{Args, ValueEnum};
use exec::Exec;
use hstreamdb::{Client, Consumer, ErrorKind, RecordId};
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

/// Timeout for the server to confirm acknowledgements.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of consumed records to acknowledge together.
const MAX_DONE: usize = 100;

/// When to acknowledge a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Acknowledge {
    /// After the reader of stdout has read it; on Linux a pipe holds one record at a time, elsewhere this equals
    /// `written`
    Read,
    /// After writing it to stdout; faster with a pipe, but unread records are lost if the reader exits
    Written,
    /// Never; the records are redelivered to this or another consumer
    None,
}

#[derive(Debug, Args)]
pub(crate) struct Subscribe {
    /// Id of the subscription
    subscription: String,
    /// When to acknowledge a record; required to pipe a job queue [default: read]
    #[arg(long, value_enum)]
    ack: Option<Acknowledge>,
    /// Run this shell command for each record, which is its input; exit code 0 acknowledges the record, and any other
    /// fails it
    #[arg(long, value_name = "COMMAND", conflicts_with_all = ["ack", "count"])]
    exec: Option<String>,
    /// With --exec: stop when the stored records are processed
    #[arg(long, requires = "exec")]
    until_caught_up: bool,
    /// Stop after this many records and leave the rest to other consumers
    #[arg(long, short = 'n', value_name = "NUMBER")]
    count: Option<usize>,
    /// Name of this consumer [default: random]
    #[arg(long)]
    name: Option<String>,
    #[command(flatten)]
    output: Output,
}

impl Subscribe {
    pub(crate) async fn run(&self, client: &Client, show: Show) -> Result<ExitCode> {
        if self.exec.is_none() && self.ack.is_none() && is_stdout_piped() && self.is_job_queue(client).await?
        {
            bail!(
                "{} is a job queue, and a pipe cannot tell whether a job has succeeded; run each job with --exec COMMAND, or \
                 add --ack read to acknowledge a job as soon as it is read",
                self.subscription
            );
        }
        let mut consumer = client.consumer(&self.subscription).name(self.name.as_deref().unwrap_or_default());
        if self.count.is_some() {
            // Prefetched records that are never printed would be withheld from other consumers.
            consumer = consumer.prefetch_batches(1);
        }
        let consumer = consumer.start().await?;
        let printed = match self.exec.clone() {
            Some(command) => {
                let exec = Exec { command, output: self.output.clone(), show };
                exec.handle(&consumer, self.until_caught_up).await.map(|()| ExitCode::SUCCESS)
            }
            None => self.print(&consumer, Printer::new(&self.output, show)).await,
        };
        let report = consumer.stop(STOP_TIMEOUT).await?;
        if report.unsent_acks > 0 {
            eprintln!(
                "hstream: the server did not confirm the acknowledgement of {} records; they may come again",
                report.unsent_acks
            );
        }
        printed
    }

    async fn is_job_queue(&self, client: &Client) -> Result<bool> {
        match client.subscription_policy(&self.subscription).await {
            // Upstream's servers have no queues.
            Err(error) if error.kind() == ErrorKind::Unimplemented => Ok(false),
            policy => Ok(policy?.job_queue),
        }
    }

    async fn print(&self, consumer: &Consumer, mut printer: Printer) -> Result<ExitCode> {
        let mut interrupt = Interrupt::listen();
        let mut gone = pin!(reader_gone());
        let mut left = self.count.unwrap_or(usize::MAX);
        let ack = self.ack.unwrap_or(Acknowledge::Read);
        let mut code = ExitCode::SUCCESS;
        // With a file or a terminal, written records count as read.
        let pipe = (ack == Acknowledge::Read).then(Pipe::of_stdout).flatten();
        'batches: while left > 0 {
            let batch = tokio::select! {
                biased;
                () = interrupt.asked() => break,
                () = &mut gone => return Err(ReaderGone.into()),
                batch = consumer.next_batch() => batch?,
            };
            let Some(batch) = batch else { break };
            let mut done = Done { consumer, ids: Vec::new(), ack };
            match batch.decoded() {
                Ok(records) => {
                    for record in records.iter().take(left) {
                        printer.print(record)?;
                        if let Some(pipe) = &pipe {
                            printer.flush()?;
                            if !written(pipe.is_emptied_soon())? {
                                // Acknowledge now, because the reader may be busy for a long time.
                                done.acknowledge()?;
                                tokio::select! {
                                    biased;
                                    emptied = pipe.emptied() => written(emptied)?,
                                    () = interrupt.asked() => break 'batches,
                                }
                            }
                            done.ids.push(record.id);
                            if done.ids.len() == MAX_DONE {
                                done.acknowledge()?;
                            }
                        }
                    }
                    // Without a pipe the records of a batch are written together.
                    if pipe.is_none() {
                        printer.flush()?;
                        done.ids.extend(records.iter().take(left).map(|record| record.id));
                    }
                    left -= records.len().min(left);
                }
                Err(error) => {
                    // Report and acknowledge the record, or its redelivery would block later ones. It remains in the
                    // stream.
                    eprintln!("hstream: {}", plain(&error.to_string()));
                    code = ExitCode::FAILURE;
                    done.ids.extend(batch.ids());
                    left -= batch.ids().len().min(left);
                }
            }
            done.acknowledge()?;
        }
        printer.finish()?;
        Ok(code)
    }
}

/// Processed records that are not yet acknowledged. Dropping this acknowledges them, however the command ends.
struct Done<'a> {
    consumer: &'a Consumer,
    ids: Vec<RecordId>,
    ack: Acknowledge,
}

impl Done<'_> {
    fn acknowledge(&mut self) -> Result<()> {
        let ids = std::mem::take(&mut self.ids);
        if self.ack != Acknowledge::None {
            self.consumer.ack(&ids)?;
        }
        Ok(())
    }
}

impl Drop for Done<'_> {
    fn drop(&mut self) {
        // The command is already failing, or this error has been reported.
        let _ = self.acknowledge();
    }
}
