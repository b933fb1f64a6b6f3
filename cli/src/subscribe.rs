//! `hstream subscribe`.

use crate::interrupt::Interrupt;
use crate::pipe::Pipe;
use crate::read::{Output, Printer};
use crate::show::Show;
use crate::stdout::{ReaderGone, reader_gone, written};
use crate::text::plain;
use anyhow::Result;
use clap::{Args, ValueEnum};
use hstreamdb::{Client, Consumer, RecordId};
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

/// How long the server may take to confirm acknowledgements.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Records that a fast reader has read before they are acknowledged together.
const MAX_DONE: usize = 100;

/// What is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Acknowledge {
    /// Records that the reader of stdout has read; on Linux a pipe holds one record at a time, elsewhere as `written`
    Read,
    /// Records that were written to stdout, also if its reader ends before it reads them; faster into a pipe
    Written,
    /// Nothing: the records come again, here or to another consumer
    None,
}

#[derive(Debug, Args)]
pub(crate) struct Subscribe {
    /// The subscription
    subscription: String,
    /// What is acknowledged
    #[arg(long, value_enum, default_value = "read")]
    ack: Acknowledge,
    /// End after so many records; others are left to other consumers
    #[arg(long, short = 'n', value_name = "NUMBER")]
    count: Option<usize>,
    /// Name of this consumer [default: a random one]
    #[arg(long)]
    name: Option<String>,
    #[command(flatten)]
    output: Output,
}

impl Subscribe {
    pub(crate) async fn run(&self, client: &Client, show: Show) -> Result<ExitCode> {
        let mut consumer = client.consumer(&self.subscription).name(self.name.as_deref().unwrap_or_default());
        if self.count.is_some() {
            // What is received and not wanted would be missing elsewhere.
            consumer = consumer.prefetch_batches(1);
        }
        let consumer = consumer.start().await?;
        let printed = self.print(&consumer, Printer::new(&self.output, show)).await;
        let report = consumer.stop(STOP_TIMEOUT).await?;
        if report.unsent_acks > 0 {
            eprintln!(
                "hstream: the server did not confirm the acknowledgement of {} records; they may come again",
                report.unsent_acks
            );
        }
        printed
    }

    async fn print(&self, consumer: &Consumer, mut printer: Printer) -> Result<ExitCode> {
        let mut interrupt = Interrupt::listen();
        let mut gone = pin!(reader_gone());
        let mut left = self.count.unwrap_or(usize::MAX);
        // Of a file or a terminal everything written is read.
        let pipe = (self.ack == Acknowledge::Read).then(Pipe::of_stdout).flatten();
        'batches: while left > 0 {
            let batch = tokio::select! {
                biased;
                () = interrupt.asked() => break,
                () = &mut gone => return Err(ReaderGone.into()),
                batch = consumer.next_batch() => batch?,
            };
            let Some(batch) = batch else { break };
            let mut done = Done { consumer, ids: Vec::new(), ack: self.ack };
            match batch.decoded() {
                Ok(records) => {
                    for record in records.iter().take(left) {
                        printer.print(record)?;
                        if let Some(pipe) = &pipe {
                            printer.flush()?;
                            if !written(pipe.is_emptied_soon())? {
                                // Its reader may work for long on what it has.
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
                    // It would come again and hold up those behind it; the error names it, and it stays in the stream.
                    eprintln!("hstream: {}", plain(&error.to_string()));
                    done.ids.extend(batch.ids());
                    left -= batch.ids().len().min(left);
                }
            }
            done.acknowledge()?;
        }
        printer.finish()?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Records that are done with and not acknowledged yet. They are when this is dropped, whatever ended the command.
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
        // The command ends with another error, or this one has been told.
        let _ = self.acknowledge();
    }
}
